//! Traces of single frames from the publisher to viewers, in a foreign collector: without a
//! gap, and as long as the clients measured.
#![allow(
    clippy::print_stdout,
    reason = "tests fail by panicking, in their helpers too"
)]

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::{Fallback, Options, Player, Publisher, Target};
use parking_lot::Mutex;
use rtmp::MessageKind;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::live::is_key;
use selvage_cluster_tests::lab::raw::{Message, Raw};
use selvage_cluster_tests::lab::{
    Cluster, Collector, Live, PLAYER, Pace, Process, SOON, Span, Viewer, http, ports, tier, until,
    until_costly,
};
use tempfile::TempDir;

/// A key frame of this size needs several chunks.
const KEY_BYTES: u32 = 12_000;

/// The permitted difference between spans and clients.
const WITHIN: Duration = Duration::from_millis(5);

/// By how much the clocks of spans and of clients may differ in nanoseconds.
const CLOCKS: i64 = 1_000_000;

/// Traced viewers per frame and shard.
const WATCHED: usize = 8;

/// The hops of a frame, in order.
const HOPS: [&str; 7] = [
    "frame.read",
    "frame.edge.queue",
    "frame.hop.origin",
    "frame.origin.backlog",
    "frame.hop.edge",
    "frame.edge.backlog",
    "frame.viewer.write",
];

struct Traced {
    collector: Collector,
    cluster: Cluster,
    _config: TempDir,
}

impl Traced {
    /// Starts a cluster that sends its spans to a collector. Edges trace one of `every` key
    /// frames.
    fn start(origins: usize, edges: usize, every: u32) -> Self {
        let collector = Collector::start();
        let told = std::fs::read_to_string(collector.config()).unwrap();
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("edge.toml");
        std::fs::write(
            &path,
            format!("shards = 1\nrtmfp.late_after = '1h'\n{told}frames = {every}\n"),
        )
        .unwrap();
        let (edge, origin) = (path.to_str().unwrap(), collector.config());
        let cluster = Cluster::start_configured(
            origins,
            &["--config", &origin],
            edges,
            &[
                "--config",
                edge,
                "--admin",
                &ports::any(),
                "--rtmfp",
                &ports::any(),
            ],
        );
        Self {
            collector,
            cluster,
            _config: folder,
        }
    }

    /// All traces of frames.
    fn traces(&self) -> Vec<Trace> {
        let spans = self.collector.spans();
        let roots = spans.iter().filter(|span| span.name == "frame");
        roots
            .map(|root| Trace {
                root: root.clone(),
                spans: spans
                    .iter()
                    .filter(|span| span.trace == root.trace && span.id != root.id)
                    .cloned()
                    .collect(),
            })
            .collect()
    }
}

/// The spans of one frame.
#[derive(Clone, Debug)]
struct Trace {
    root: Span,
    spans: Vec<Span>,
}

impl Trace {
    fn named(&self, name: &str) -> impl Iterator<Item = &Span> {
        self.spans.iter().filter(move |span| span.name == name)
    }

    /// Whether all processes have sent their spans. There is no walk if the viewer's client sent
    /// something at that moment.
    fn is_complete(&self) -> bool {
        let [most @ .., _walk, _write] = HOPS;
        let has_parent = |span: &Span| span.is_part_of(&self.root) || self.parent(span).is_some();
        most.iter().all(|hop| self.named(hop).next().is_some()) && self.spans.iter().all(has_parent)
    }

    fn parent(&self, of: &Span) -> Option<&Span> {
        self.spans.iter().find(|span| of.is_part_of(span))
    }

    /// The hops from the first to this one. Each is a child of the previous one, and starts where that ended.
    #[track_caller]
    fn back_from(&self, last: &Span) -> Vec<Span> {
        let way = std::iter::successors(Some(last), |span| self.parent(span));
        let hops = way.filter(|span| !span.name.starts_with("frame.to "));
        let mut way: Vec<_> = hops.cloned().collect();
        way.reverse();
        assert!(way[0].is_part_of(&self.root), "{self:#?}");
        assert_eq!(way[0].times.0, self.root.times.0);
        for pair in way.windows(2) {
            assert_eq!(pair[0].times.1, pair[1].times.0, "a gap in {pair:#?}");
        }
        way
    }

    /// The hops to a viewer with this protocol. They are consecutive, and contain their
    /// duration.
    #[track_caller]
    fn way(&self, write: &Span, protocol: &str) -> Option<Vec<Span>> {
        assert_eq!(
            (write.status.as_str(), write.says("network.protocol.name")),
            ("UNSET", protocol)
        );
        let way = self.back_from(write);
        let names: Vec<_> = way.iter().map(|span| span.name.as_str()).collect();
        // A viewer whose client sends something at that moment is written to earlier.
        if names.len() < HOPS.len() {
            let [start @ .., _walk, write] = HOPS;
            assert_eq!(names, [&start[..], &[write]].concat());
            return None;
        }
        assert_eq!(names, HOPS);
        let to = write.says("selvage.edge");
        let owner = way[2].says("selvage.owner");
        let nodes: Vec<_> = way.iter().map(|span| span.node.as_str()).collect();
        assert_eq!(nodes, ["edge-0", "edge-0", owner, owner, to, to, to]);
        let sum: i64 = way.iter().map(|span| length(span, span)).sum();
        assert_eq!(sum, length(&self.root, write));
        let said = write.says("selvage.frame.delay_us").parse::<i64>().unwrap();
        assert_eq!(said, sum / 1000);
        Some(way)
    }

    /// The publisher's message that the trace is about.
    fn frame<'a>(&self, sent: &'a [(Instant, Message)]) -> Option<&'a (Instant, Message)> {
        let bytes = self
            .root
            .says("selvage.frame.bytes")
            .parse::<usize>()
            .unwrap();
        let mut same = sent
            .iter()
            .filter(|(_, message)| is_key(message) && message.body.len() == bytes);
        // Two frames of the same length cannot be distinguished.
        same.next().filter(|_| same.next().is_none())
    }
}

/// The time from the publisher's socket to the viewer in nanoseconds, measured by the clients.
fn took(viewer: &Viewer, frame: &(Instant, Message)) -> Option<i64> {
    viewer.look(|seen| {
        let mut got = seen.media.iter();
        let (at, _) = got.find(|(_, got)| got.body == frame.1.body)?;
        i64::try_from(at.duration_since(frame.0).as_nanos()).ok()
    })
}

fn length(from: &Span, to: &Span) -> i64 {
    i64::try_from(to.times.1 - from.times.0).unwrap()
}

/// A viewer gets a frame while it is written to it, or later: the writer may be interrupted before its span ends.
#[track_caller]
fn assert_written_before(took: i64, root: &Span, write: &Span) {
    let written = length(root, write) - length(write, write);
    assert!(took > written - CLOCKS, "{took} ns, written at {written}");
}

fn middle(mut values: Vec<i64>) -> i64 {
    values.sort_unstable();
    values[values.len() / 2]
}

/// The number of frames that a test follows.
const FOLLOWED: usize = 6;

/// What spans and clients have measured.
struct Measured {
    /// By how much the time between the clients is longer than the spans, in nanoseconds, for
    /// each frame that came by a walk.
    differ: Vec<i64>,
    /// The lengths of the traced frames, and of all key frames, in the order of sending.
    traced: Vec<usize>,
    keys: Vec<usize>,
}

fn bytes_of(trace: &Trace) -> usize {
    trace.root.says("selvage.frame.bytes").parse().unwrap()
}

/// Small frames at twice the real rate: an edge traces a frame every 250 ms at most.
fn brisk() -> Pace {
    Pace {
        every: Duration::from_millis(20),
        ..Pace::with_key_bytes(KEY_BYTES)
    }
}

#[test]
fn the_spans_of_a_frame_join_without_a_gap_and_take_as_long_as_it_did() {
    follow_by_rtmp();
}

/// Also returns the time to deliver a frame in milliseconds, by metrics and by traces.
fn follow_by_rtmp() -> (Measured, [f64; 2]) {
    let traced = Traced::start(2, 2, 1);
    let edges = [traced.cluster.edges[0].addr, traced.cluster.edges[1].addr];
    let live = Live::publish(edges[0], "live", "a", brisk());
    let viewer = Viewer::play(edges[1], "live", "a");
    let crowd: Vec<_> = (0..WATCHED * 2)
        .map(|_| Viewer::play(edges[0], "live", "a"))
        .collect();
    until("everybody watches", SOON, || {
        viewer.count() > 40 && crowd.iter().all(|viewer| viewer.count() > 40)
    });
    let from = live.count();

    // Only complete traces, while no viewer joins.
    let (traces, sent) = until_costly("enough key frames are traced", PLAYER, || {
        let (mut traces, sent) = (traced.traces(), live.sent_when().split_off(from));
        traces.retain(|trace| {
            let has_come = trace
                .frame(&sent)
                .is_some_and(|frame| took(&viewer, frame).is_some());
            has_come
                && trace.is_complete()
                && trace.named("frame.viewer.write").count() == WATCHED + 1
        });
        (traces.len() >= FOLLOWED).then_some((traces, sent))
    });
    let (mut differ, mut walked) = (Vec::new(), Vec::new());
    for trace in &traces {
        let root = &trace.root;
        assert_eq!(root.says("selvage.stream.key"), "live/_definst_/a");
        assert_eq!((root.node.as_str(), root.parent.as_str()), ("edge-0", ""));
        assert_eq!(root.links.len(), 1, "its publish: {root:?}");
        for write in trace.named("frame.viewer.write") {
            let Some(way) = trace.way(write, "rtmp") else {
                continue;
            };
            let to = write.says("selvage.edge");
            let sum = length(root, write);
            if to == "edge-1" {
                let frame = trace.frame(&sent).expect("it was sent");
                let took = took(&viewer, frame).expect("the viewer has it");
                println!(
                    "{} us in spans, {} us between clients",
                    sum / 1000,
                    took / 1000
                );
                assert_written_before(took, root, write);
                differ.push(took - sum);
                walked.push(length(root, &way[5]));
            }
        }
    }
    assert!(!differ.is_empty(), "no frame came by a walk");

    // The histogram counts the oldest frame of every batch. For these streams, that is a key
    // frame.
    let (_, page) = http::get(traced.cluster.edges[1].http, "/metrics").unwrap();
    let figure = |name: &str| {
        let name = format!("selvage_media_delivery_seconds_{name} ");
        let mut lines = page.lines();
        let value = lines
            .find_map(|line| line.strip_prefix(&name))
            .expect("a figure");
        value.parse::<f64>().unwrap()
    };
    let mean_ms = figure("sum") / figure("count") * 1e3;
    let traced_ms = middle(walked) as f64 / 1e6;
    let keys = sent.iter().filter(|(_, message)| is_key(message));
    let measured = Measured {
        differ,
        traced: traces.iter().map(bytes_of).collect(),
        keys: keys.map(|(_, message)| message.body.len()).collect(),
    };
    (measured, [mean_ms, traced_ms])
}

/// The number of video frames between two key frames by RTMFP.
const KEY_EVERY: usize = 10;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn by_rtmfp_the_spans_of_a_frame_join_and_take_as_long_as_it_did() {
    follow_by_rtmfp().await;
}

async fn follow_by_rtmfp() -> Measured {
    let mut traced = Traced::start(2, 2, 1);
    let target = |edge: &mut Node| -> Target {
        let id = edge.id.clone();
        let addr = edge.process.listening(&id, "rtmfp");
        format!("rtmfp://{addr}/live/a").parse().unwrap()
    };
    let targets = traced.cluster.edges.iter_mut().map(target);
    let [near, far] = &targets.collect::<Vec<_>>()[..] else {
        panic!("two edges")
    };
    let only = |options: Options| options.with_fallback(Fallback::Never);
    let mut player = Player::open(far, &only(Options::player())).await.unwrap();
    let got = Arc::new(Mutex::new(Vec::new()));
    let kept = Arc::clone(&got);
    tokio::spawn(async move {
        while let Ok(Some(arrival)) = player.next_message().await {
            let mut kept = kept.lock();
            kept.push((arrival.at, arrival.message.payload));
        }
    });
    let options = only(Options::publisher());
    let mut publisher = Publisher::open(near, &options).await.unwrap();
    let avc = Bytes::from_static(&[0x17, 0, 0, 0, 0, 1, 2, 3, 4]);
    publisher.send(MessageKind::Video, 0, avc).await.unwrap();
    let mut sent = Vec::new();
    let mut due = tokio::time::interval(Duration::from_millis(40));
    // Of the key frames in a burst, only one would be traced.
    due.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let (mut traces, started) = (Vec::new(), Instant::now());
    for (number, time) in (0..).zip((0..).step_by(40)) {
        if number % KEY_EVERY == KEY_EVERY / 2 {
            let got = |trace: &Trace| {
                let got = got.lock();
                got.iter().any(|(_, it)| it.len() == bytes_of(trace))
            };
            traces = traced.traces();
            traces.retain(|trace| {
                got(trace) && trace.is_complete() && trace.named("frame.viewer.write").count() == 1
            });
            if traces.len() >= FOLLOWED {
                break;
            }
            assert!(
                started.elapsed() < PLAYER,
                "only {} frames are traced",
                traces.len()
            );
        }
        tokio::select! {
            biased;
            ended = publisher.idle() => match ended.unwrap() {},
            _ = due.tick() => {}
        }
        let is_key = number % KEY_EVERY == 0;
        let mut picture = vec![if is_key { 0x17 } else { 0x27 }, 1, 0, 0, 0];
        // Every key frame has another length.
        picture.resize(if is_key { 12_000 + number } else { 1_200 }, 0x5a);
        let picture = Bytes::from(picture);
        sent.push((Instant::now(), picture.clone()));
        let done = publisher.send(MessageKind::Video, time, picture).await;
        done.unwrap();
    }
    publisher.flush().await.unwrap();

    let mut differ = Vec::new();
    for trace in &traces {
        let write = trace.named("frame.viewer.write").next().unwrap();
        let Some(way) = trace.way(write, "rtmfp") else {
            continue;
        };
        let of = bytes_of(trace);
        let (began, frame) = sent.iter().find(|(_, it)| it.len() == of).unwrap();
        let got = got.lock();
        let (ended, _) = got.iter().find(|(_, it)| it == frame).unwrap();
        let took = i64::try_from(ended.duration_since(*began).as_nanos()).unwrap();
        let sum = length(&trace.root, write);
        let hops: Vec<_> = way.iter().map(|span| length(span, span) / 1000).collect();
        println!(
            "{} us in spans {hops:?}, {} us between clients",
            sum / 1000,
            took / 1000
        );
        assert_written_before(took, &trace.root, write);
        differ.push(took - sum);
    }
    publisher.close().await.unwrap();
    assert!(!differ.is_empty(), "no frame came by a walk");
    Measured {
        differ,
        traced: traces.iter().map(bytes_of).collect(),
        keys: sent
            .iter()
            .step_by(KEY_EVERY)
            .map(|(_, it)| it.len())
            .collect(),
    }
}

#[test]
fn a_trace_continues_with_a_link_when_the_owner_is_lost() {
    let mut traced = Traced::start(3, 2, 1);
    let edges = [traced.cluster.edges[0].addr, traced.cluster.edges[1].addr];
    let live = Live::publish(edges[0], "live", "a", Pace::with_key_bytes(KEY_BYTES));
    let viewer = Viewer::play(edges[1], "live", "a");
    until("the viewer watches", SOON, || viewer.count() > 100);
    let whole = |trace: &Trace| {
        let write = trace.named("frame.viewer.write").next().cloned();
        write.filter(|_| trace.is_complete())
    };
    let before = until_costly("a frame is traced", SOON, || {
        traced
            .traces()
            .into_iter()
            .find(|trace| whole(trace).is_some())
    });
    let lost = before.back_from(&whole(&before).unwrap())[2]
        .says("selvage.owner")
        .to_owned();
    let owner = traced
        .cluster
        .origins
        .iter_mut()
        .find(|origin| origin.id == lost)
        .unwrap();

    // It receives frames, but does not process them.
    owner.process.freeze();
    let frozen = live.count();
    live.go_on(100);
    owner.process.kill();
    let killed = live.count();
    let lost_keys = |sent: &[(Instant, Message)]| -> Vec<(Instant, Message)> {
        let lost = sent[frozen + 10..killed - 10].iter();
        lost.filter(|(_, message)| is_key(message))
            .cloned()
            .collect()
    };
    assert!(!lost_keys(&live.sent_when()).is_empty());
    live.go_on(300);
    viewer.until_got(&live.sent().pop().unwrap());

    let sent = live.sent_when();
    let again = until_costly(
        "a frame that was lost is traced to its viewer",
        SOON,
        || {
            let mut traces = traced.traces().into_iter();
            traces.find(|trace| {
                trace.frame(&lost_keys(&sent)).is_some()
                    && trace.named("frame.edge.resend").next().is_some()
                    && whole(trace).is_some()
            })
        },
    );
    let write = whole(&again).unwrap();
    let way = again.back_from(&write);
    let names: Vec<_> = way.iter().map(|span| span.name.as_str()).collect();
    let [first, second, rest @ ..] = HOPS;
    assert_eq!(
        names,
        [&[first, second, "frame.edge.resend"], &rest[..]].concat()
    );
    assert!(way[2].is_linked_to(&way[1]), "{:?}", way[2]);
    assert_eq!(way[1].says("selvage.owner"), lost);
    let heir = way[2].says("selvage.owner").to_owned();
    assert_ne!(heir, lost);
    assert_eq!(way[3].node, heir);
    let frame = again.frame(&sent).expect("it was sent");
    let (sum, took) = (length(&again.root, &write), took(&viewer, frame).unwrap());
    println!(
        "{} us in spans, {} us between clients",
        sum / 1000,
        took / 1000
    );
    assert_written_before(took, &again.root, &write);

    // The first frame that only the new owner received is linked to the last one of the old
    // owner.
    let next = until_costly("a new frame is traced", SOON, || {
        let mut traces = traced.traces().into_iter();
        traces.find(|trace| trace.root.says("selvage.publish.reattached") == "true")
    });
    let linked = until_costly("it is linked to a frame before it", SOON, || {
        let mut traces = traced.traces().into_iter();
        traces.find(|trace| next.root.is_linked_to(&trace.root))
    });
    assert!(linked.root.times < next.root.times);
}

#[test]
fn an_operator_follows_the_next_frames_of_a_stream() {
    let mut traced = Traced::start(1, 2, 0);
    let addr = traced.cluster.edges[0].addr;
    let heavy = Pace {
        every: Duration::from_millis(20),
        key_bytes: 300_000,
        ..Pace::default()
    };
    let live = Live::publish(addr, "live", "a", heavy);
    let viewer = Viewer::play(addr, "live", "a");
    // A viewer that does not read lags by the size of its buffers.
    let mut stalled = Raw::connect(addr, "live").unwrap();
    let stream = stalled.create_stream().unwrap();
    assert_eq!(stalled.play(stream, "a").unwrap(), "NetStream.Play.Start");
    until("the viewer watches", SOON, || viewer.count() > 1_500);
    assert!(traced.traces().is_empty(), "nobody asked");

    let admin = |traced: &mut Traced, edge: usize| {
        let id = traced.cluster.edges[edge].id.clone();
        traced.cluster.edges[edge]
            .process
            .listening(&id, "admin")
            .to_string()
    };
    let at = admin(&mut traced, 0);
    let ask = |stream: &str, frames: &str, at: &str| {
        let args = ["trace", stream, "--frames", frames, "--admin", at];
        Process::selvage("trace", args).wait(SOON)
    };
    let told = ask("live/a", "6", &at).well("trace");
    let numbers: Vec<_> = told.stdout.lines().map(str::to_owned).collect();
    assert_eq!(numbers.len(), 6, "{}", told.stdout);
    let traces = until_costly("the frames are traced", SOON, || {
        let traces = traced.traces();
        let written = |trace: &&Trace| trace.named("frame.viewer.write").count() >= 1;
        let stuck = traces.iter().flat_map(|trace| &trace.spans);
        let stuck = stuck.filter(|span| span.status == "ERROR").count();
        (traces.iter().filter(written).count() == 6 && stuck > 0).then_some(traces)
    });
    let mut found: Vec<_> = traces
        .iter()
        .map(|trace| trace.root.trace.clone())
        .collect();
    let mut numbers = numbers;
    found.sort();
    numbers.sort();
    assert_eq!(found, numbers);
    let mut lagging = traces.iter().flat_map(|trace| &trace.spans);
    let lagging = lagging.find(|span| span.status == "ERROR").unwrap();
    assert_eq!(lagging.name, "frame.viewer.write");

    live.go_on(200);
    assert_eq!(traced.traces().len(), 6, "no more than were asked for");
    let elsewhere = admin(&mut traced, 1);
    let unknown = ask("live/a", "1", &elsewhere);
    assert_eq!(unknown.status.code(), Some(1), "{}", unknown.stderr);
    assert!(
        unknown.stderr.contains("not published at edge-1"),
        "{}",
        unknown.stderr
    );
    let none = ask("live/a", "0", &at);
    assert!(none.stderr.contains("1 to 100"), "{}", none.stderr);
}

mod timed {
    use super::*;

    /// Key frames are traced one after the other, and their spans are as long as the clients measured.
    #[track_caller]
    fn agrees(
        Measured {
            differ,
            traced,
            keys,
        }: Measured,
    ) {
        // Frames of the same length cannot be distinguished, so they are not followed.
        let is_unique = |key: &&usize| keys.iter().filter(|other| other == key).count() == 1;
        let keys: Vec<_> = keys.iter().filter(is_unique).copied().collect();
        let at = |bytes: &usize| keys.iter().position(|key| key == bytes).unwrap();
        let numbers: Vec<_> = traced.iter().map(at).collect();
        let range = numbers.iter().max().unwrap() - numbers.iter().min().unwrap();
        assert!(range <= traced.len(), "traced key frames: {numbers:?}");
        assert!(differ.len() * 2 > traced.len(), "most come by a walk");
        let differ = Duration::from_nanos(middle(differ).unsigned_abs());
        tier::within("the time outside of spans", WITHIN, differ);
    }

    #[test]
    fn spans_clients_and_metrics_measure_the_same() {
        let (measured, [mean_ms, traced_ms]) = follow_by_rtmp();
        agrees(measured);
        let differ = Duration::from_secs_f64((mean_ms - traced_ms).abs() / 1e3);
        tier::within("metrics against traces", Duration::from_millis(15), differ);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn by_rtmfp_spans_and_clients_measure_the_same() {
        agrees(follow_by_rtmfp().await);
    }
}
