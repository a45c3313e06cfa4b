//! Streams that the cluster exchanges with groups, with real members at several edges.
#![allow(
    clippy::print_stdout,
    reason = "tests fail by panicking, in their helpers too"
)]

use std::net::UdpSocket;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use client::{
    GroupSpec, MessageKind, NetGroup, NetStream, PlayRequest, StreamEvent, StreamSettings,
};
use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::netstream::is_picture;
use selvage_cluster_tests::lab::peer::{self, Decoded, Ffmpeg};
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::{
    Cluster, PLAYER, Process, SOON, Viewer, http, ports, until, until_async, until_costly,
    until_some,
};
use tempfile::TempDir;

/// A cluster that feeds `live/film` into a group, and publishes the group's `home` as `live/home`, which it records.
struct GroupCluster {
    cluster: Cluster,
    spec: String,
    folder: TempDir,
}

impl GroupCluster {
    fn set(edges: usize) -> Self {
        Self::with(edges, 0, "")
    }

    /// `port` is that of the edge that feeds the group, and `for_origins` is further configuration.
    fn with(edges: usize, port: u16, for_origins: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut make = selvage();
        make.args([
            "group",
            "make",
            "hall",
            "--unique",
            "--publish-password",
            "film",
        ]);
        let made = Process::spawn("make", &make).wait(SOON).well("make");
        // The first one allows publishing.
        let spec = made.stdout.lines().next().unwrap().to_owned();
        let file = folder.path().join("groupspec");
        std::fs::write(&file, format!("{spec}\n")).unwrap();
        let exchange = |direction, stream| {
            let file = file.display();
            format!(
                "[[groups]]\ngroupspec_file = '{file}'\ndirection = '{direction}'\nstream = '{stream}'\n"
            )
        };
        let text = exchange("into-group", "live/film")
            + &format!("port = {port}\n")
            + &exchange("from-group", "live/home");
        let config = folder.path().join("edge.toml");
        std::fs::write(&config, text).unwrap();
        let record = folder.path().join("origin.toml");
        std::fs::write(
            &record,
            format!("[record]\nstreams = ['live/home']\n{for_origins}"),
        )
        .unwrap();
        let cluster = Cluster::start_configured(
            2,
            &["--config", record.to_str().unwrap()],
            edges,
            &[
                "--config",
                config.to_str().unwrap(),
                "--admin",
                &ports::any(),
            ],
        );
        let this = Self {
            cluster,
            spec,
            folder,
        };
        until("each exchange has an edge", SOON, || {
            (0..edges)
                .map(|edge| this.metric(edge, ACTIVE))
                .sum::<u64>()
                == 2
        });
        this
    }

    fn metric(&self, edge: usize, name: &str) -> u64 {
        let (_, text) = http::get(self.cluster.edges[edge].http, "/metrics").unwrap();
        let line = text.lines().find_map(|line| line.strip_prefix(name));
        line.map_or(0, |value| value.trim().parse().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// The address of a stream for members at this edge.
    fn door(&mut self, edge: usize, name: &str) -> String {
        let edge = &mut self.cluster.edges[edge];
        format!("rtmfp://{}/hall/{name}", edge.listener("rtmfp"))
    }

    fn member(&mut self, edge: usize, words: &[&str], file: &Path, name: &str) -> Process {
        let mut command: Command = selvage();
        command.args(words).arg(file).args(["--group", &self.spec]);
        Process::spawn(words[0], command.arg(self.door(edge, name)))
    }

    fn player(&mut self, edge: usize, file: &str) -> (Process, PathBuf) {
        let path = self.path(file);
        let words = ["play", "--linger", "1", "-o"];
        (self.member(edge, &words, &path, "film"), path)
    }

    /// The edge that exchanges this stream with the group.
    fn edge_for(&self, stream: &str) -> usize {
        until_some("an edge exchanges the stream", SOON, || {
            let does = |edge: &usize| {
                let log = self.cluster.edges[*edge].process.stderr();
                log.lines()
                    .any(|line| line.contains("exchanging") && line.contains(stream))
            };
            (0..self.cluster.edges.len()).find(does)
        })
    }
}

/// With this configuration of origins, only an edge that hands its streams over is replaced in time.
const ENDLESS_LEASE: &str = "[cluster]\nedge_lease = '1h'\n";

const ACTIVE: &str = "selvage_group_exchanges{what=\"active\"} ";
const SENT: &str = "selvage_group_exchange_bytes_total{what=\"sent\"} ";

fn source() -> Decoded {
    peer::decode_file(Ffmpeg::Legacy, &Fixture::H264.path())
}

#[test]
fn members_play_what_an_encoder_publishes_by_rtmp() {
    let free = ports::free(1)[0];
    let mut setup = GroupCluster::with(2, free.port(), "");
    until("the member has the port that is configured", SOON, || {
        UdpSocket::bind(free).is_err()
    });
    let players = [0, 1, 2].map(|number| setup.player(number % 2, &format!("{number}.flv")));
    for (player, _) in &players {
        player.until_waiting();
    }
    let url = setup.cluster.url(0, "live", "film");
    peer::publish_once(Fixture::H264, &url)
        .wait(PLAYER)
        .well("the encoder");
    let source = source();
    for (player, file) in players {
        player.wait(PLAYER).well("a player");
        assert_eq!(peer::decode_file(Ffmpeg::Legacy, &file), source);
    }
    for edge in &setup.cluster.edges {
        let log = edge.process.stderr() + &edge.process.stdout();
        assert!(!log.contains(&setup.spec[..40]), "the groupspec is secret");
    }
}

#[test]
fn rtmp_and_hls_play_what_a_member_publishes() {
    let mut setup = GroupCluster::set(2);
    let words = ["publish", "--loop"];
    let _publisher = setup.member(1, &words, &Fixture::H264.path(), "home");
    let source = source();
    let witness = Viewer::play(setup.cluster.edges[0].addr, "live", "home");
    until("the stream is on air", PLAYER, || witness.count() > 0);
    // The witness is the only client over RTMP: the edge publishes without a session.
    let sessions = |edge| setup.metric(edge, "selvage_connections{protocol=\"rtmp\"}");
    assert_eq!([sessions(0), sessions(1)], [1, 0]);
    let other = 1 - setup.edge_for("live/home");
    let hls = format!(
        "http://{}/live/home/index.m3u8",
        setup.cluster.edges[other].addr
    );
    let players = [setup.cluster.url(0, "live", "home"), hls]
        .map(|url| std::thread::spawn(move || peer::decode(Ffmpeg::Legacy, &url, 8)));
    for player in players {
        let played = player.join().unwrap();
        played.shows(&source);
        assert!(played.video.len() >= 190, "{played:?}");
    }
}

/// The edge that feeds a member ends. Returns for how long the member gets nothing.
fn replace_feeder(end: fn(&mut Process), for_origins: &str) -> Duration {
    let mut setup = GroupCluster::with(3, 0, for_origins);
    let feeder = setup.edge_for("live/film");
    let [near, far] = [1, 2].map(|step| (feeder + step) % 3);
    let (player, file) = setup.player(near, "film.flv");
    let mut encoder = peer::publish(Fixture::H264, &setup.cluster.url(far, "live", "film"));
    until("the member plays", PLAYER, || length(&file) > 200_000);
    end(&mut setup.cluster.edges[feeder].process);
    let (mut played, mut since) = (length(&file), Instant::now());
    let (all, mut pause) = (played + 600_000, Duration::ZERO);
    until("another edge feeds the member", PLAYER, || {
        let now = length(&file);
        if now > played {
            pause = pause.max(since.elapsed());
            (played, since) = (now, Instant::now());
        }
        now > all
    });
    encoder.terminate();
    player.wait(PLAYER).well("the player");
    // Without a gap, and without a repetition.
    let shown = peer::decode_file(Ffmpeg::Legacy, &file);
    shown.but_the_last(3).shows(&source());
    pause
}

#[test]
fn members_miss_nothing_when_the_edge_that_feeds_them_is_killed() {
    let pause = replace_feeder(Process::kill, "");
    println!("killed: the member got nothing for {pause:?}");
}

#[test]
fn members_miss_nothing_when_the_edge_that_feeds_them_drains() {
    let pause = replace_feeder(Process::terminate, ENDLESS_LEASE);
    println!("drained: the member got nothing for {pause:?}");
}

/// The pictures in an FLV file.
fn pictures(file: &Path) -> Vec<Vec<u8>> {
    let file = std::fs::read(file).unwrap();
    let (mut pictures, mut rest) = (Vec::new(), &file[13..]);
    while let Some((head, behind)) = rest.split_first_chunk::<11>() {
        let len = u32::from_be_bytes([0, head[1], head[2], head[3]]) as usize;
        if head[0] == 9 && behind[1] == 1 {
            pictures.push(behind[..len].to_vec());
        }
        rest = &behind[len + 4..];
    }
    pictures
}

/// Checks that the pictures of the repeated file are there without a gap. Once, the last second may begin again, with its key
/// frame. Returns how many are repeated.
#[track_caller]
fn assert_whole(shown: &[Vec<u8>], file: &[Vec<u8>]) -> usize {
    let number = |picture| file.iter().position(|it| it == picture).unwrap();
    let numbers: Vec<_> = shown.iter().map(number).collect();
    let mut repeated = Vec::new();
    for (index, pair) in numbers.windows(2).enumerate() {
        let next = (pair[0] + 1) % file.len();
        if pair[1] != next {
            let again = (next + file.len() - pair[1]) % file.len();
            let is_key = file[pair[1]][0] == 0x17;
            assert!(
                is_key && again <= 25,
                "{pair:?} at {index} of {}",
                shown.len()
            );
            repeated.push(again);
        }
    }
    assert!(repeated.len() <= 1, "{repeated:?}");
    repeated.iter().sum()
}

/// The edge that publishes what a member publishes in the group ends. Returns for how long viewers get nothing.
fn replace_publisher(end: fn(&mut Process), for_origins: &str) -> Duration {
    let mut setup = GroupCluster::with(3, 0, for_origins);
    let taker = setup.edge_for("live/home");
    let [near, far] = [1, 2].map(|step| (taker + step) % 3);
    let words = ["publish", "--loop"];
    let _publisher = setup.member(near, &words, &Fixture::H264.path(), "home");
    let viewer = Viewer::play(setup.cluster.edges[far].addr, "live", "home");
    let file = pictures(&Fixture::H264.path());
    until("the viewer is within a group of pictures", PLAYER, || {
        viewer.look(|seen| {
            let last = seen.media.iter().rfind(|(_, it)| is_picture(it));
            let number = last.and_then(|(_, it)| file.iter().position(|body| *body == it.body));
            seen.media.len() > 300 && number.is_some_and(|number| (8..18).contains(&(number % 25)))
        })
    });
    end(&mut setup.cluster.edges[taker].process);
    let old = &mut setup.cluster.edges[taker].process;
    until("the edge has ended", PLAYER, || old.ended().is_some());
    let seen = viewer.count();
    until("another edge publishes the stream", PLAYER, || {
        viewer.count() > seen + 600
    });
    let (shown, pause) = viewer.look(|seen| {
        let all = seen.media.iter().filter(|(_, it)| is_picture(it));
        let shown: Vec<_> = all.collect();
        let pauses = shown.windows(2).map(|pair| pair[1].0 - pair[0].0);
        (
            shown.iter().map(|it| it.1.clone()).collect::<Vec<_>>(),
            pauses.max().unwrap(),
        )
    });
    let bodies: Vec<_> = shown.iter().map(|it| it.body.clone()).collect();
    let repeated = assert_whole(&bodies, &file);
    // The clock of the stream goes on.
    let time = shown[shown.len() - 1].time - shown[0].time;
    let expected = 40 * u32::try_from(shown.len() - 1 - repeated).unwrap();
    assert!(time.abs_diff(expected) <= 200, "{time} ms, not {expected}");
    let times: Vec<_> = shown.iter().map(|it| it.time).collect();
    assert!(times.is_sorted_by(|one, next| one < next), "{times:?}");

    let name = setup.cluster.edges[far].id.clone();
    let admin = setup.cluster.edges[far].process.listening(&name, "admin");
    let copy = setup.path("recorded.flv");
    until_costly("the recording has all that was shown", PLAYER, || {
        let mut export = selvage();
        export.args([
            "record",
            "export",
            "live/home",
            "--admin",
            &admin.to_string(),
        ]);
        let export = Process::spawn("export", export.arg(&copy));
        export.wait(PLAYER).well("export");
        let recorded = pictures(&copy);
        std::fs::remove_file(&copy).unwrap();
        assert_whole(&recorded, &file);
        (recorded.len() >= bodies.len()).then_some(())
    });
    println!("{} pictures, {repeated} of them again", shown.len());
    pause
}

#[test]
fn viewers_and_recordings_miss_nothing_when_the_edge_that_publishes_for_a_member_is_killed() {
    let pause = replace_publisher(Process::kill, "");
    println!("killed: viewers got nothing for {pause:?}");
}

#[test]
fn viewers_and_recordings_miss_nothing_when_the_edge_that_publishes_for_a_member_drains() {
    let pause = replace_publisher(Process::terminate, ENDLESS_LEASE);
    println!("drained: viewers got nothing for {pause:?}");
}

fn length(file: &Path) -> u64 {
    std::fs::metadata(file).map_or(0, |file| file.len())
}

/// A member of the client library that counts the bytes of pictures and sound.
async fn view(url: &str, spec: &GroupSpec) -> Arc<AtomicU64> {
    // The keys of members of other vendors.
    let nc = super::connect(url, client::PeerKeys::Old).await;
    let (group, _) = NetGroup::join(&nc, spec).await.unwrap();
    let settings = StreamSettings::default();
    let (stream, mut events) = NetStream::open_in_group(&group, settings).await.unwrap();
    stream.play("film", PlayRequest::default()).await.unwrap();
    let bytes = Arc::<AtomicU64>::default();
    let count = bytes.clone();
    tokio::spawn(async move {
        let _all = (nc, group, stream);
        while let Ok(event) = events.next().await {
            if let StreamEvent::Message(arrival) = event
                && arrival.message.kind != MessageKind::DataAmf0
            {
                count.fetch_add(arrival.message.payload.len() as u64, Relaxed);
            }
        }
    });
    bytes
}

/// Members: SELVAGE_GROUP_MEMBERS sets another number.
fn members() -> usize {
    let number = std::env::var("SELVAGE_GROUP_MEMBERS");
    number
        .ok()
        .and_then(|number| number.parse().ok())
        .unwrap_or(30)
}

mod timed {
    use super::*;

    /// Members that fall behind on a busy machine request from the edge what their neighbours lack.
    #[tokio::test(flavor = "multi_thread")]
    async fn the_upload_does_not_grow_with_the_audience() {
        /// The bytes of the stream during which the upload is measured.
        const MEASURED: u64 = 500_000;
        let mut setup = tokio::task::block_in_place(|| GroupCluster::set(3));
        let spec: GroupSpec = setup.spec.parse().unwrap();
        let doors: Vec<_> = (0..3)
            .map(|edge| setup.door(edge, "").trim_end_matches('/').to_owned())
            .collect();
        let mut viewers = Vec::new();
        for number in 0..members() {
            viewers.push(view(&doors[number % 3], &spec).await);
        }
        let url = setup.cluster.url(0, "live", "film");
        let _encoder = tokio::task::block_in_place(|| peer::publish(Fixture::H264, &url));
        let played = || viewers.iter().map(|bytes| bytes.load(Relaxed));
        until_async("all members play", PLAYER, || {
            played().all(|bytes| bytes > 200_000)
        })
        .await;
        let sent = || -> u64 { (0..3).map(|edge| setup.metric(edge, SENT)).sum() };
        let (before, sent_before) = (played().collect::<Vec<_>>(), sent());
        until_async("half of the members have played enough", PLAYER, || {
            let enough = played()
                .zip(&before)
                .filter(|(now, then)| now - *then >= MEASURED);
            enough.count() * 2 > viewers.len()
        })
        .await;
        let sent = sent() - sent_before;
        let mut bytes: Vec<_> = played().zip(before).map(|(now, then)| now - then).collect();
        bytes.sort_unstable();
        let (least, median) = (bytes[0], bytes[bytes.len() / 2]);
        let times = sent as f64 / median as f64;
        println!(
            "{} members: the cluster sent {times:.1} times the stream; the members got {least} to {} bytes",
            bytes.len(),
            bytes[bytes.len() - 1]
        );
        assert!(least * 10 > median * 7, "somebody misses much: {bytes:?}");
        assert!(times <= 6.0, "{times}");
    }
}
