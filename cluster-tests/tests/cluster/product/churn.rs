//! All features in turns, under ever new names. With `SELVAGE_SOAK_MINUTES`, for long enough to see whether memory grows.

use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use client::{
    Fallback, GroupSpecifier, MessageKind, NetConnection, NetGroup, ObjectKind, Options, Player,
    Publisher, SharedObject, Target,
};
use parking_lot::Mutex;
use selvage_cluster_tests::lab::feed::tags;
use selvage_cluster_tests::lab::http::{self, Request};
use selvage_cluster_tests::lab::jobs::with_ffmpeg;
use selvage_cluster_tests::lab::raw::Message;
use selvage_cluster_tests::lab::raw::kind::{AUDIO, VIDEO};
use selvage_cluster_tests::lab::{Cadence, Cluster, PLAYER, Settings, until_ok};

/// From one cycle to the next.
const PERIOD: Duration = Duration::from_millis(125);

/// Cycles after which each feature has had its turn.
const TURNS: usize = 60;

/// Cycles at a time. Some wait for a job.
const THREADS: usize = 8;

/// Messages of a publish: three segments.
const MESSAGES: usize = 400;

struct Endpoints {
    /// The edge of the publishers, and that of the viewers: RTMP and HTTP, then RTMFP.
    edges: [[SocketAddr; 2]; 2],
    /// Another server, for pushes and pulls.
    remote: SocketAddr,
    messages: Vec<Message>,
}

#[test]
fn every_feature_works_in_churn_and_memory_is_flat_in_the_second_half_of_a_soak() {
    let minutes = std::env::var("SELVAGE_SOAK_MINUTES").ok();
    let soak = minutes.map(|it| Duration::from_secs(60) * it.parse::<u32>().unwrap());
    let cycles = soak.map_or(TURNS, |it| {
        usize::try_from(it.as_millis() / PERIOD.as_millis()).unwrap()
    });
    let (remote, apps) = (
        Cluster::start(1, 1),
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../apps"),
    );
    // What is kept on purpose reaches its limit in the first minutes.
    let origin = Settings::new(&format!(
        "cluster.snapshot_entries = 10000\nrecord = {{ streams = ['live/rec*'], max_age = '1min' }}\n\
         apps = {{ folder = {apps:?}, idle = '30s' }}"
    ));
    let url = format!("url = 'rtmp://{}/{{stream}}'", remote.edges[0].addr);
    let edge = Settings::new(&format!(
        "{}[[push]]\nname = 'out'\nstreams = 'live/push*'\n{url}\n\
         [[pull]]\nname = 'in'\nstreams = 'live/pull*'\non_demand = true\n{url}\n\
         [[renditions]]\nstreams = 'live/ladder*'\ntranscode = [{{ height = 32, bitrate = '50k' }}]",
        with_ffmpeg()
    ));
    let cluster = Cluster::start_configured(1, &origin.args(), 2, &edge.args());
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("media/audio-300ms-ahead.flv");
    let endpoints = Endpoints {
        edges: [0, 1].map(|edge| [cluster.edges[edge].addr, cluster.rtmfp(edge)]),
        remote: remote.edges[0].addr,
        messages: tags(&std::fs::read(file).unwrap())
            .into_iter()
            .take(MESSAGES)
            .collect(),
    };
    let nodes: Vec<_> = cluster.origins.iter().chain(&cluster.edges).collect();
    let (next, began, cadence) = (
        AtomicUsize::new(0),
        Instant::now(),
        Mutex::new(Cadence::every(PERIOD)),
    );
    // Bytes of each node, at the beginning of each round of turns.
    let samples = Mutex::new(Vec::new());
    let work = || {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        while let number = next.fetch_add(1, Ordering::Relaxed)
            && number < cycles
        {
            cadence.lock().tick();
            if number % TURNS == 0 {
                let bytes: Vec<_> = nodes.iter().map(|it| it.process.anonymous()).collect();
                if number % (8 * TURNS) == 0 {
                    let kilobytes: Vec<_> = bytes.iter().map(|it| it / 1000).collect();
                    eprintln!("{:.0?}, {number} cycles: {kilobytes:?} kB", began.elapsed());
                }
                samples.lock().push(bytes);
            }
            let cycle = async { tokio::time::timeout(PLAYER, endpoints.cycle(number)).await };
            let done = runtime.block_on(cycle);
            assert!(matches!(done, Ok(Ok(()))), "cycle {number}: {done:?}");
        }
    };
    std::thread::scope(|scope| (0..THREADS).for_each(|_| drop(scope.spawn(work))));
    if soak.is_none() {
        return;
    }
    let samples = samples.into_inner();
    let grown = nodes.iter().enumerate().filter_map(|(index, node)| {
        let means = [0, 1, 2, 3].map(|quarter| {
            let samples = &samples[samples.len() * quarter / 4..samples.len() * (quarter + 1) / 4];
            samples.iter().map(|it| it[index] as f64 / 1e6).sum::<f64>() / samples.len() as f64
        });
        eprintln!("{}, mean MB of each quarter: {means:.1?}", node.id);
        // An edge keeps the counts of up to 20,000 instances, in a table that grows in steps.
        (means[3] > means[2] * 1.03 + 1.0).then_some(&node.id)
    });
    assert_eq!(
        grown.collect::<Vec<_>>(),
        [""; 0],
        "these have grown by over 3 % and 1 MB"
    );
}

impl Endpoints {
    /// Publishes a stream, plays it in every way, and meets in a room.
    async fn cycle(&self, number: usize) -> Result<(), Box<dyn std::error::Error>> {
        let kind = match number % TURNS {
            0 => "ladder",
            10 | 40 => "push",
            20 | 50 => "pull",
            turn if turn % 10 == 5 => "rec",
            _ => "plain",
        };
        let (name, viewers) = (format!("live/{kind}{number}"), self.edges[1][0]);
        let url = |edge: usize, is_udp: bool, path: &str| {
            let scheme = if is_udp { "rtmfp" } else { "rtmp" };
            format!(
                "{scheme}://{}/{path}",
                self.edges[edge][usize::from(is_udp)]
            )
        };
        let remote = format!("rtmp://{}/{name}", self.remote);
        let options = Options::player()
            .with_fallback(Fallback::Never)
            .with_patience(PLAYER);

        let to = if kind == "pull" {
            remote.clone()
        } else {
            url(0, number % 4 == 1, &name)
        };
        let mut publisher =
            Publisher::open(&to.parse()?, &Options::publisher().with_patience(PLAYER)).await?;
        let (messages, (stop, stopped)) =
            (self.messages.clone(), tokio::sync::oneshot::channel::<()>());
        let publishing = tokio::spawn(async move {
            tokio::select! {
                failed = publish(&mut publisher, &messages) => failed?,
                _ = stopped => {}
            }
            publisher.close().await
        });

        let from = if kind == "push" {
            remote
        } else {
            url(1, number % 4 == 2, &name)
        };
        let mut player = Player::open(&from.parse()?, &options).await?;
        player.next_frame().await?.ok_or("the stream has ended")?;
        match number % 2 {
            0 => player.close().await?,
            _ => player.close_abruptly(),
        }
        let flv = Request::new("GET", &format!("/{name}.flv"));
        assert_eq!(
            flv.begin(TcpStream::connect(viewers)?, "1.1")?.0.status,
            200,
            "{name}"
        );
        let folder = match kind {
            "ladder" => format!("/{name}/@32p/"),
            "rec" => format!("/recordings/{name}/"),
            _ => format!("/{name}/"),
        };
        let playlist = format!(
            "{folder}{}.m3u8?viewer={number}",
            if kind == "rec" { "index" } else { "low" }
        );
        let segment = until_ok(PLAYER, || {
            let (status, text) = http::get(viewers, &playlist).map_err(|it| it.to_string())?;
            let segment = text
                .lines()
                .find(|line| status == 200 && !line.starts_with('#'));
            segment
                .map(str::to_owned)
                .ok_or(format!("{playlist}: {text}"))
        });
        http::get_bytes(viewers, &format!("{folder}{segment}"))?;
        drop(stop);
        publishing.await??;

        let (has_script, is_udp) = (number % 10 == 3, number % 4 == 3);
        let room = format!("{}/room{number}", if has_script { "chat" } else { "rooms" });
        let room = Target::connection(&url(number / 4 % 2, is_udp, &room))?;
        let (connection, _events) =
            NetConnection::connect(&room, &options.with_args(["Ada".into()])).await?;
        let (object, mut events) =
            SharedObject::connect(&connection, "score", ObjectKind::Temporary).await?;
        events.next().await?;
        object.set(&format!("slot{number}"), 1.0.into()).await?;
        events.next().await?;
        if is_udp {
            let mut group = GroupSpecifier::new(&format!("group{number}"));
            group.server_channel = true;
            NetGroup::join(&connection, &group.build()).await?;
        }
        Ok(connection.close().await?)
    }
}

/// Sends the messages at once, and then repeats their frames in real time.
async fn publish(to: &mut Publisher, messages: &[Message]) -> Result<(), client::Error> {
    let (began, length) = (Instant::now(), messages.last().unwrap().time + 100);
    let mut ticks = tokio::time::interval(Duration::from_millis(50));
    for round in 0.. {
        for message in messages.iter().filter(|it| round == 0 || it.body[1] == 1) {
            let kind = match message.kind {
                AUDIO => MessageKind::Audio,
                VIDEO => MessageKind::Video,
                _ => MessageKind::DataAmf0,
            };
            let time = round * length + message.time;
            while Duration::from_millis(time.saturating_sub(length).into()) > began.elapsed() {
                tokio::select! {
                    _ = ticks.tick() => {}
                    Err(error) = to.idle() => return Err(error),
                }
            }
            to.send(kind, time, message.body.clone().into()).await?;
        }
    }
    Ok(())
}
