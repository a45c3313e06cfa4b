//! RTMFP clients follow a ReconnectRequest from a draining edge to another one, without lost or
//! repeated frames, as publishers and as viewers.
#![allow(
    clippy::print_stdout,
    reason = "tests fail by panicking, in their helpers too"
)]

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use client::{Error, Fallback, Item, Options, Player, Publisher, Scheme, Target};
use parking_lot::Mutex;
use rtmp::MessageKind;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::{SOON, Settings, ports, until, until_async};
use tokio::task::JoinHandle;

/// Viewers by RTMFP. As many use RTMP.
const VIEWERS: usize = 12;

/// The interval of frames.
const PICTURE: Duration = Duration::from_millis(40);

/// Frames from one key frame to the next.
const KEY_EVERY: u32 = 10;

/// Bytes of a key frame: enough packets for audio to overtake it.
const KEY_BYTES: usize = 60_000;

/// What all clients share.
struct Workload {
    edges: Vec<[SocketAddr; 2]>,
    /// The number of the stream's current frame.
    sent: AtomicU32,
    over: AtomicBool,
}

impl Workload {
    /// Both edges, in order.
    fn targets(&self, scheme: Scheme) -> Vec<Target> {
        let urls = self.edges.iter().map(|[rtmp, rtmfp]| {
            if scheme == Scheme::Rtmfp {
                format!("rtmfp://{rtmfp}/live/a")
            } else {
                format!("rtmp://{rtmp}/live/a")
            }
        });
        urls.map(|url| url.parse().expect("an address")).collect()
    }

    fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed)
    }
}

/// A client that follows ReconnectRequests, and never changes its protocol.
fn following(options: Options, others: &[Target]) -> Options {
    let options = options.with_fallback(Fallback::Never).following();
    options.with_others(others.iter().cloned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rtmfp_clients_move_from_edge_to_edge_without_loss_or_duplicates() {
    // An edge ends in time only if all its clients have left.
    let settings = Settings::new("drain_grace = '1h'\nrtmfp.late_after = '1h'");
    let (origin, mut edges) = nodes(&settings);
    let at = |edge: &mut Node| {
        let id = edge.id.clone();
        [edge.addr, edge.process.listening(&id, "rtmfp")]
    };
    let workload = Arc::new(Workload {
        edges: edges.iter_mut().map(at).collect(),
        sent: AtomicU32::new(0),
        over: AtomicBool::new(false),
    });
    let publisher = tokio::spawn(publish(Arc::clone(&workload)));
    until_async("it publishes", SOON, || {
        workload.sent.load(Ordering::Relaxed) > KEY_EVERY
    })
    .await;
    let viewers: Vec<_> = (0..VIEWERS)
        .flat_map(|_| [Scheme::Rtmfp, Scheme::Rtmp])
        .map(|scheme| Viewer::start(&workload, scheme))
        .collect();
    let reach = async |what: &str, number: u32| {
        until_async(what, SOON, || {
            viewers.iter().all(|viewer| viewer.newest() >= number)
        })
        .await;
    };
    reach("all watch", 1).await;
    let joined = workload.sent.load(Ordering::Relaxed);

    // From the first edge to the second, and back.
    for edge in &mut edges {
        edge.process.terminate();
        until_async("it has ended", SOON, || edge.process.ended().is_some()).await;
        let now = workload.sent.load(Ordering::Relaxed);
        reach("all watch elsewhere", now + KEY_EVERY).await;
        edge.start_again();
        until_async("it is ready again", SOON, || edge.is_ready()).await;
        until_async("it has its link", SOON, || edge.links() >= 1).await;
    }

    reach("all have watched for a while", joined + 110).await;
    workload.over.store(true, Ordering::Relaxed);
    let (sent, scheme) = publisher.await.expect("the publisher does not panic");
    assert_eq!(scheme, Scheme::Rtmfp);
    reach("all have seen the end", sent - 1).await;
    let mut all = [0, 0];
    let mut faults = Vec::new();
    for (number, viewer) in viewers.iter().enumerate() {
        let [pictures, sounds] = viewer.judge(number, &mut faults);
        all = [all[0] + pictures, all[1] + sounds];
    }
    assert!(faults.is_empty(), "{faults:#?}");
    println!(
        "{sent} pictures sent, {} and {} sounds at {} viewers",
        all[0],
        all[1],
        viewers.len()
    );
    drop(origin);
}

fn nodes(settings: &Settings) -> (Node, Vec<Node>) {
    let addrs = ports::free(1);
    let origin = Node::founding(0, &addrs, &[]);
    until("the origin is ready", SOON, || origin.is_ready());
    let edge = |number: usize| {
        let rtmfp = ports::free(1)[0].to_string();
        let args = [settings.args(), ["--rtmfp", &rtmfp]].concat();
        Node::lasting_edge(number, &[origin.addr], &args)
    };
    let edges: Vec<_> = (0..2).map(edge).collect();
    for edge in &edges {
        until("every edge is ready", SOON, || edge.is_ready());
        until("every edge has its link", SOON, || edge.links() >= 1);
    }
    (origin, edges)
}

/// Numbers and times.
type Seen = Vec<(u32, u32)>;

struct Viewer {
    scheme: Scheme,
    /// Video and audio.
    seen: Arc<Mutex<[Seen; 2]>>,
    error: Arc<Mutex<Option<String>>>,
    _task: JoinHandle<()>,
}

impl Viewer {
    fn start(workload: &Arc<Workload>, scheme: Scheme) -> Self {
        let seen = Arc::<Mutex<[Seen; 2]>>::default();
        let error = Arc::<Mutex<Option<String>>>::default();
        let targets = workload.targets(scheme);
        let (kept, told) = (Arc::clone(&seen), Arc::clone(&error));
        let task = async move {
            let [first, others @ ..] = &targets[..] else {
                return;
            };
            let options = following(Options::player(), others);
            let error: Error = match Player::open(first, &options).await {
                Ok(player) => watch(player, &kept).await,
                Err(error) => error,
            };
            *told.lock() = Some(error.to_string());
        };
        Self {
            scheme,
            seen,
            error,
            _task: tokio::spawn(task),
        }
    }

    #[track_caller]
    fn newest(&self) -> u32 {
        let error = self.error.lock().clone();
        assert_eq!(error, None, "a viewer by {:?}", self.scheme);
        let [pictures, _] = &*self.seen.lock();
        pictures.last().map_or(0, |(number, _)| *number)
    }

    /// Checks that all video and audio frames were received once, in order and at their times.
    /// Adds violations to `faults`, and returns the numbers of frames.
    #[track_caller]
    fn judge(&self, viewer: usize, faults: &mut Vec<String>) -> [usize; 2] {
        let seen = self.seen.lock();
        let step = u32::try_from(PICTURE.as_millis()).unwrap();
        for (what, seen) in ["picture", "sound"].iter().zip(&*seen) {
            for pair in seen.windows(2) {
                let [(before, then), (after, now)] = *pair else {
                    continue;
                };
                if after != before + 1 || now.wrapping_sub(then) != step {
                    let scheme = self.scheme;
                    faults.push(format!(
                        "viewer {viewer} by {scheme:?} had {what} {after} at {now} ms after \
                         {before} at {then} ms"
                    ));
                }
            }
        }
        let counts = seen.each_ref().map(Vec::len);
        assert!(counts[1] > 100, "{counts:?}");
        counts
    }
}

/// Records what a viewer receives until the connection ends. Returns the reason.
async fn watch(mut player: Player, seen: &Mutex<[Seen; 2]>) -> Error {
    loop {
        let message = match player.next().await {
            Ok(Item::Message(arrival)) => arrival.message,
            Ok(_) => continue,
            Err(error) => return error,
        };
        let kinds = [MessageKind::Video, MessageKind::Audio];
        let Some(place) = kinds.iter().position(|kind| *kind == message.kind) else {
            continue;
        };
        if message.payload.get(1) == Some(&1) {
            let number = message.payload.get(5..9).unwrap();
            let number = u32::from_be_bytes(number.try_into().unwrap());
            seen.lock()[place].push((number, message.time));
        }
    }
}

/// Publishes numbered video and audio frames until the test ends. Returns their number, and the
/// last protocol.
async fn publish(workload: Arc<Workload>) -> (u32, Scheme) {
    let targets = workload.targets(Scheme::Rtmfp);
    let options = following(Options::publisher(), &targets[1..]);
    let mut publisher = Publisher::open(&targets[0], &options).await.unwrap();
    let step = u32::try_from(PICTURE.as_millis()).unwrap();
    let avc = Bytes::from_static(&[0x17, 0, 0, 0, 0, 1, 0x42, 0, 0x1f, 0xff, 0xe0, 0]);
    let aac = Bytes::from_static(&[0xaf, 0, 0x12, 0x10]);
    publisher.send(MessageKind::Video, 0, avc).await.unwrap();
    publisher.send(MessageKind::Audio, 0, aac).await.unwrap();
    let mut due = tokio::time::interval(PICTURE);
    due.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut number = 0;
    while !workload.is_over() {
        tokio::select! {
            biased;
            ended = publisher.idle() => match ended.unwrap() {},
            _ = due.tick() => {}
        }
        let is_key = number % KEY_EVERY == 0;
        let mut picture = vec![if is_key { 0x17 } else { 0x27 }, 1, 0, 0, 0];
        picture.extend(u32::to_be_bytes(number));
        picture.resize(if is_key { KEY_BYTES } else { 300 }, 0x5a);
        let mut sound = vec![0xaf, 1, 0x21, 0, 3];
        sound.extend(u32::to_be_bytes(number));
        for (kind, body) in [(MessageKind::Video, picture), (MessageKind::Audio, sound)] {
            let sent = publisher.send(kind, number * step, body.into()).await;
            sent.unwrap();
        }
        workload.sent.store(number, Ordering::Relaxed);
        number += 1;
    }
    publisher.flush().await.unwrap();
    let scheme = publisher.connection().scheme();
    publisher.close().await.unwrap();
    (number, scheme)
}
