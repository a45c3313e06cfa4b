//! All processes are restarted one after the other, like in a rolling update, with viewers,
//! recorded publishers, a push, callers of a deployed script, and a client that writes to a shared object.
//!
//! The cluster starts with the previous release, and is updated to the server under test.
//!
//! The edges are behind one address ([`Front`]). Clients that follow a ReconnectRequest lose no
//! frame, neither as viewers nor as publishers, nor in recordings. Other viewers reconnect once for
//! each restart of their edge, and not for any other.
#![allow(
    clippy::print_stdout,
    reason = "tests fail by panicking, in their helpers too"
)]

mod push;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::{Connection, Error, Item, Options, PlayRequest, PlayStart, Player, Publisher, Target};
use parking_lot::Mutex;
use rtmp::MessageKind;
use selvage_cluster_tests::judge::{self, Answer, Recorder};
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::feed::video_frames;
use selvage_cluster_tests::lab::instances::{self, Call, keep_calling};
use selvage_cluster_tests::lab::objects::Member;
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::{
    Front, Process, SOON, Settings, http, ports, until, until_async, until_ok,
};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

const STREAMS: usize = 5;

/// The publisher of this stream is an encoder that does not support ReconnectRequests.
const PLAIN: usize = 4;

/// The interval of frames.
const PICTURE: Duration = Duration::from_millis(250);

/// Frames from one key frame to the next.
const KEY_EVERY: u32 = 4;

/// How long clients may stay at a draining edge, and publishes at a draining origin.
const GRACE: Duration = Duration::from_secs(8);

/// What all clients share.
struct Workload {
    front: Front,
    /// The number of the current frame of each stream.
    sent: [AtomicU32; STREAMS],
    /// The node that is being restarted: the number of an edge, or a greater one for an origin.
    phase: AtomicUsize,
    /// The number of acknowledged writes.
    writes: AtomicUsize,
    over: AtomicBool,
    /// When a plain viewer was disconnected: phase, edge and viewer.
    closed: Mutex<Vec<(usize, usize, usize)>>,
    faults: Mutex<Vec<String>>,
}

impl Workload {
    fn target(&self, stream: usize) -> Target {
        let url = format!("rtmp://{}/live/s{stream}", self.front.addr);
        url.parse().expect("an address")
    }

    fn fault(&self, what: String) {
        let mut faults = self.faults.lock();
        println!("phase {}: {what}", self.phase.load(Ordering::Relaxed));
        faults.push(what);
    }

    fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed)
    }
}

#[weight(heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_process_restarts_under_200_viewers_and_5_publishers() {
    roll(Order::EdgesFirst, 3, 200).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_update_that_begins_with_the_origins_loses_nothing() {
    roll(Order::OriginsFirst, 2, 2 * STREAMS).await;
}

/// On a busy machine, a push may skip frames that it cannot send in time.
mod timed {
    use super::{Order, STREAMS, roll};

    #[weight(light)]
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_push_loses_no_frame_in_an_update_except_when_it_moves() {
        let edges = 2;
        let destination = roll(Order::OriginsFirst, edges, 2 * STREAMS).await;
        destination.judge(edges);
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    EdgesFirst,
    OriginsFirst,
}

/// Returns the destination of the push, which has received new frames after each restart.
async fn roll(order: Order, edges: usize, viewers: usize) -> push::Destination {
    let started = Instant::now();
    let grace = format!("drain_grace = '{}s'\n", GRACE.as_secs());
    let recording = Settings::new(&format!("{grace}[record]\nstreams = ['live/*']\n"));
    let destination = push::Destination::start();
    let draining = Settings::new(&(grace + &destination.rule()));
    let mut nodes = Nodes::start(&recording.args(), edges, &draining.args());
    nodes.deploy();
    let doors = nodes.edges.iter().map(|edge| (edge.addr, edge.http));
    let workload = Arc::new(Workload {
        front: Front::start(doors).await,
        sent: Default::default(),
        phase: AtomicUsize::new(0),
        writes: AtomicUsize::new(0),
        over: AtomicBool::new(false),
        closed: Mutex::default(),
        faults: Mutex::default(),
    });
    let publishers: Vec<_> = (0..STREAMS)
        .map(|stream| tokio::spawn(publish(Arc::clone(&workload), stream)))
        .collect();
    until_async("all publish", SOON, || {
        let mut sent = workload.sent.iter();
        sent.all(|sent| sent.load(Ordering::Relaxed) > KEY_EVERY)
    })
    .await;
    let viewers: Vec<_> = (0..viewers)
        .map(|number| Viewer::start(&workload, number))
        .collect();
    until_async("all watch", SOON, || {
        viewers.iter().all(|viewer| viewer.newest() > 0)
    })
    .await;
    destination.watch(&workload);
    destination.until_past(0).await;
    let recorder = Recorder::new("rolling", 0);
    let edges: Vec<_> = nodes.edges.iter().map(|edge| edge.addr).collect();
    let writer = tokio::spawn(write(
        Arc::clone(&workload),
        edges.clone(),
        recorder.clone(),
    ));
    let callers: Vec<_> = edges.iter().map(|it| keep_calling(*it, "room")).collect();
    println!("all are there after {:?}", started.elapsed());

    let mut phases: Vec<usize> = (0..edges.len() + nodes.origins.len()).collect();
    if order == Order::OriginsFirst {
        phases.rotate_left(edges.len());
    }
    for phase in phases {
        workload.phase.store(phase, Ordering::Relaxed);
        nodes.restart(phase).await;
        // Every client has noticed this restart before the next one begins.
        let ends = workload
            .sent
            .each_ref()
            .map(|sent| sent.load(Ordering::Relaxed));
        let writes = workload.writes.load(Ordering::Relaxed);
        until_async("the writer goes on", SOON, || {
            workload.writes.load(Ordering::Relaxed) >= writes + 5
        })
        .await;
        for viewer in &viewers {
            let (number, stream, end) = (viewer.number, viewer.stream, ends[viewer.stream]);
            let what = format!(
                "viewer {number} of s{stream} (follows: {}) goes from {} past {end}",
                viewer.follows,
                viewer.newest()
            );
            until_async(&what, SOON, || viewer.newest() > end).await;
        }
        destination.until_past(ends[0]).await;
        let since = Instant::now();
        let is_new = |call: &Call| call.is_answered() && call.asked > since;
        until_async("the script answers at every edge", SOON, || {
            let mut callers = callers.iter();
            callers.all(|it| it.look(|calls| calls.last().is_some_and(is_new)))
        })
        .await;
    }

    workload.over.store(true, Ordering::Relaxed);
    for publisher in publishers {
        publisher.await.expect("no publisher panics");
    }
    writer.await.expect("the writer does not panic");
    let writes = workload.writes.load(Ordering::Relaxed);
    // The judge takes the final version from the connections that are still open.
    let mut readers = Vec::new();
    for (edge, number) in edges.iter().zip(1_000..) {
        let reader = Member::join_kept(*edge, "board", number, &recorder);
        readers.push(reader.await.expect("every edge has the object"));
    }
    judge::demand(&recorder.history());
    let closed = workload.closed.lock().clone();
    judge_closed(&closed, nodes.edges.len());
    let mut pictures = 0;
    for viewer in &viewers {
        pictures += viewer.judge();
    }
    let faults = workload.faults.lock().clone();
    assert!(faults.is_empty(), "{faults:#?}");
    let calls = callers.iter().flat_map(|it| it.look(<[Call]>::to_vec));
    let overlap = instances::overlap(&calls.collect::<Vec<_>>());
    assert_eq!(overlap, None, "two origins ran the instance");
    until_ok(SOON, || {
        let errors = (0..STREAMS).filter_map(|stream| {
            let last = workload.sent[stream].load(Ordering::Relaxed);
            judge_recording(edges[0], stream, last, &viewers).err()
        });
        let errors = errors.collect::<Vec<_>>().join("; ");
        errors.is_empty().then_some(()).ok_or(errors)
    });
    println!(
        "{pictures} pictures at {} viewers, {} times a plain one was closed, {} connections \
         in all, {writes} writes acknowledged, after {:?}",
        viewers.len(),
        closed.len(),
        workload.front.taken(),
        started.elapsed()
    );
    destination
}

/// A recording has every frame up to `last`, once and in order. That of the plain publisher, which loses frames when it is
/// disconnected, has at least those that a viewer has received.
fn judge_recording(
    edge: SocketAddr,
    stream: usize,
    last: u32,
    viewers: &[Viewer],
) -> Result<(), String> {
    let file = http::get_bytes(edge, &format!("/recordings/live/s{stream}.flv"));
    let file = file.map_err(|error| format!("the recording of s{stream}: {error}"))?;
    let recorded: Vec<u32> = video_frames(&file).iter().map(|it| number_of(it)).collect();
    let mut expected: BTreeSet<u32> = (0..=last).collect();
    if stream == PLAIN {
        expected = BTreeSet::from([last]);
        for viewer in viewers.iter().filter(|viewer| viewer.stream == stream) {
            let seen = viewer.seen.lock();
            expected.extend(seen.iter().flatten().map(|(number, _)| *number));
        }
    }
    expected.retain(|number| !recorded.contains(number));
    let disorder = recorded.windows(2).find(|pair| pair[0] >= pair[1]);
    match (expected.is_empty(), disorder) {
        (true, None) => Ok(()),
        (false, None) => Err(format!("the recording of s{stream} lacks {expected:?}")),
        (_, Some(pair)) => Err(format!("the recording of s{stream} has {pair:?} in a row")),
    }
}

/// The number in the body of a video frame.
fn number_of(body: &[u8]) -> u32 {
    u32::from_be_bytes(body[5..9].try_into().unwrap())
}

/// Plain viewers are disconnected only by a restart of their own edge, and once.
#[track_caller]
fn judge_closed(closed: &[(usize, usize, usize)], edges: usize) {
    let mut times = BTreeMap::new();
    for (phase, edge, viewer) in closed {
        assert_eq!(
            phase, edge,
            "viewer {viewer} at edge {edge} was closed in phase {phase}; phases from {edges} on \
             restart origins"
        );
        *times.entry((phase, viewer)).or_insert(0) += 1;
    }
    let more = times.iter().find(|(_, times)| **times > 1);
    assert_eq!(more, None, "a viewer came back more than once");
    assert!(!closed.is_empty(), "no plain viewer was at any edge");
}

struct Nodes {
    origins: Vec<Node>,
    edges: Vec<Node>,
}

impl Nodes {
    #[track_caller]
    fn start(origin_args: &[&str], edges: usize, edge_args: &[&str]) -> Self {
        let earlier = Launch::earlier();
        let addrs = ports::free(3);
        let origins: Vec<_> = (0..3)
            .map(|number| Node::founding_as(&earlier, number, &addrs, origin_args))
            .collect();
        let admin = ports::any();
        let operated = [edge_args, &["--admin", &admin]].concat();
        let edges: Vec<_> = (0..edges)
            .map(|number| Node::lasting_edge_as(&earlier, number, &addrs, &operated))
            .collect();
        for node in origins.iter().chain(&edges) {
            until("every process is ready", SOON, || node.is_ready());
        }
        for edge in &edges {
            until("every edge has a link to every origin", SOON, || {
                edge.links() >= addrs.len()
            });
        }
        Self { origins, edges }
    }

    /// Deploys the application of [`instances`].
    #[track_caller]
    fn deploy(&mut self) {
        let folder = tempfile::tempdir().unwrap();
        let admin = self.edges[0].listener("admin");
        let mut deploy = Launch::earlier().command();
        deploy.args(["app", "deploy", "--admin", &admin.to_string()]);
        deploy.arg(instances::write_app(folder.path()));
        Process::spawn("deploy", &deploy).wait(SOON).well("deploy");
    }

    /// Requests the end of a process, and starts the server under test in its place. Edges have the first numbers.
    async fn restart(&mut self, phase: usize) {
        let edges = self.edges.len();
        let node = match phase.checked_sub(edges) {
            None => &mut self.edges[phase],
            Some(origin) => &mut self.origins[origin],
        };
        let asked = Instant::now();
        // The last edge is drained by a command, the others by a signal.
        if phase + 1 == edges {
            let id = node.id.clone();
            let admin = node.process.listening(&id, "admin").to_string();
            Process::selvage("drain", ["drain", "--admin", &admin, "--wait", "1s"]).wait(SOON);
        } else {
            node.process.terminate();
        }
        let what = format!("{} has ended", node.id);
        until_async(&what, GRACE + SOON, || node.process.ended().is_some()).await;
        let took = asked.elapsed();
        let status = node.process.ended();
        assert!(
            status.is_some_and(|status| status.success()),
            "{status:?}: {}",
            node.process.tail()
        );
        node.start_again_as(&Launch::default());
        until_async("it is ready again", SOON, || node.is_ready()).await;
        println!(
            "{} ended after {took:?} and was ready again after {:?}",
            node.id,
            asked.elapsed()
        );
    }
}

/// Numbers and times of the received frames, for each of a viewer's connections.
type Seen = Vec<Vec<(u32, u32)>>;

/// What one viewer received.
struct Viewer {
    stream: usize,
    number: usize,
    follows: bool,
    seen: Arc<Mutex<Seen>>,
    _task: JoinHandle<()>,
}

impl Viewer {
    fn start(workload: &Arc<Workload>, number: usize) -> Self {
        let stream = number % STREAMS;
        // Half of each stream's viewers follow ReconnectRequests.
        let follows = (number / STREAMS).is_multiple_of(2);
        let seen = Arc::default();
        let (workload, kept) = (Arc::clone(workload), Arc::clone(&seen));
        let task = async move {
            while !workload.is_over() {
                let (place, error) = if follows {
                    let options = Options::player().following();
                    match Player::open(&workload.target(stream), &options).await {
                        Ok(player) => (0, watch(player, &kept).await),
                        Err(error) => (0, error),
                    }
                } else {
                    plain(&workload, stream, &kept).await
                };
                if workload.is_over() {
                    return;
                }
                if follows {
                    workload.fault(format!("viewer {number} of s{stream}: {error}"));
                } else {
                    let phase = workload.phase.load(Ordering::Relaxed);
                    println!("phase {phase}: plain viewer {number} at edge {place}: {error}");
                    let mut closed = workload.closed.lock();
                    closed.push((phase, place, number));
                }
            }
        };
        Self {
            stream,
            number,
            follows,
            seen,
            _task: tokio::spawn(task),
        }
    }

    fn newest(&self) -> u32 {
        let seen = self.seen.lock();
        let last = seen.last().and_then(|seen| seen.last());
        last.map_or(0, |(number, _)| *number)
    }

    /// Checks that each connection received every frame once, at its time. Returns their
    /// number.
    #[track_caller]
    fn judge(&self) -> usize {
        let seen = self.seen.lock();
        assert!(!self.follows || seen.len() == 1, "it had one connection");
        let who = format!(
            "viewer {} of s{}, which {}",
            self.number,
            self.stream,
            if self.follows { "follows" } else { "is plain" }
        );
        for seen in seen.iter() {
            for pair in seen.windows(2) {
                let [(before, then), (after, now)] = *pair else {
                    continue;
                };
                if self.stream == PLAIN {
                    assert!(after > before, "{who} was shown {after} after {before}");
                    continue;
                }
                assert_eq!(after, before + 1, "{who} was shown {after} after {before}");
                let step = u32::try_from(PICTURE.as_millis()).unwrap();
                assert_eq!(now.wrapping_sub(then), step, "{who}: the time of {after}");
            }
        }
        seen.iter().map(Vec::len).sum()
    }
}

/// Plays like a client without support for ReconnectRequests, until it is disconnected. Returns
/// the edge and the reason.
async fn plain(workload: &Workload, stream: usize, seen: &Mutex<Seen>) -> (usize, Error) {
    let place = AtomicUsize::new(usize::MAX);
    let played = async {
        let target = workload.target(stream);
        let socket = TcpStream::connect(workload.front.addr)
            .await
            .map_err(Error::Io)?;
        let from = socket.local_addr().map_err(Error::Io)?;
        let connection = Connection::over(Box::new(socket), &target, &Options::player()).await?;
        place.store(workload.front.edge_of(from).unwrap(), Ordering::Relaxed);
        // While the plain publisher is away, the default would play its recording.
        let live = PlayRequest {
            start: PlayStart::Live,
            ..PlayRequest::default()
        };
        connection.play(target.stream()?, live).await
    };
    let error = match played.await {
        Ok(player) => watch(player, seen).await,
        Err(error) => error,
    };
    (place.into_inner(), error)
}

/// Records what a viewer receives until the connection ends. Returns the reason.
async fn watch(mut player: Player, seen: &Mutex<Seen>) -> Error {
    let place = {
        let mut seen = seen.lock();
        seen.push(Vec::new());
        seen.len() - 1
    };
    loop {
        let message = match player.next().await {
            Ok(Item::Message(arrival)) => arrival.message,
            Ok(_) => continue,
            Err(error) => return error,
        };
        if message.kind == MessageKind::Video && message.payload.get(1) == Some(&1) {
            let number = number_of(&message.payload);
            seen.lock()[place].push((number, message.time));
        }
    }
}

/// Publishes numbered frames until the test ends.
async fn publish(workload: Arc<Workload>, stream: usize) {
    let mut options = Options::publisher();
    if stream != PLAIN {
        options = options.following();
    }
    let mut number = 0;
    let mut tries = 0;
    while !workload.is_over() {
        tries += 1;
        let published = async {
            let mut publisher = Publisher::open(&workload.target(stream), &options).await?;
            publish_on(&workload, stream, &mut publisher, &mut number).await?;
            publisher.close().await
        };
        if let Err(error) = published.await {
            if stream != PLAIN {
                workload.fault(format!("the publisher of s{stream}: {error}"));
            } else {
                println!("the plain publisher: {error}");
            }
        }
    }
    println!("s{stream} was published {tries} times and has {number} pictures");
}

async fn publish_on(
    workload: &Workload,
    stream: usize,
    publisher: &mut Publisher,
    number: &mut u32,
) -> Result<(), Error> {
    let time = |number: u32| u32::try_from(PICTURE.as_millis()).unwrap() * number;
    let config = Bytes::from_static(&[0x17, 0, 0, 0, 0, 1, 0x42, 0, 0x1f, 0xff, 0xe0, 0]);
    publisher
        .send(MessageKind::Video, time(*number), config)
        .await?;
    // Late viewers receive nothing before the next key frame anyway.
    *number = number.next_multiple_of(KEY_EVERY);
    let mut due = tokio::time::interval(PICTURE);
    due.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    while !workload.is_over() {
        tokio::select! {
            biased;
            ended = publisher.idle() => match ended? {},
            _ = due.tick() => {}
        }
        let is_key = number.is_multiple_of(KEY_EVERY);
        let mut picture = vec![if is_key { 0x17 } else { 0x27 }, 1, 0, 0, 0];
        picture.extend(number.to_be_bytes());
        picture.resize(if is_key { 2_000 } else { 300 }, 0x5a);
        publisher
            .send(MessageKind::Video, time(*number), picture.into())
            .await?;
        // Silence, the same each time.
        publisher
            .send(
                MessageKind::Audio,
                time(*number),
                Bytes::from_static(&[0xaf, 1, 0x21, 0, 3]),
            )
            .await?;
        workload.sent[stream].store(*number, Ordering::Relaxed);
        *number += 1;
    }
    Ok(())
}

/// Writes to one object, one value after the other, at any edge that accepts the client.
async fn write(workload: Arc<Workload>, edges: Vec<SocketAddr>, recorder: Recorder) {
    let mut round = 0;
    let mut pause = tokio::time::interval(Duration::from_millis(100));
    let mut seats = (0_u32..).zip(edges.iter().cycle());
    while !workload.is_over() {
        let Some((seat, edge)) = seats.next() else {
            break;
        };
        pause.tick().await;
        let Ok(member) = Member::join_kept(*edge, "board", seat, &recorder).await else {
            continue;
        };
        while !workload.is_over() && member.over().is_none() {
            pause.tick().await;
            let answer = member.set("slot", &round.to_string()).await;
            let made = usize::from(matches!(answer, Answer::Written { .. }));
            workload.writes.fetch_add(made, Ordering::Relaxed);
            round += 1;
        }
    }
}
