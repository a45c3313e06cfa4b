//! The clients of a cell. They use streams, recordings, HLS, applications and shared objects at both edges.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Instant;

use selvage_cluster_tests::judge::{self, History, Recorder, Verdict};
use selvage_cluster_tests::lab::crowd::{Crowd, Size, object_name};
use selvage_cluster_tests::lab::field::Field;
use selvage_cluster_tests::lab::instances::{Call, keep_calling};
use selvage_cluster_tests::lab::numbered::{
    self, Encoder, End, FrameId, RATE, SHORT, frames_of, has_two_copies, watched,
};
use selvage_cluster_tests::lab::objects::{Member, until_level, with_exact_versions};
use selvage_cluster_tests::lab::repeating::Repeating;
use selvage_cluster_tests::lab::{SOON, Viewer, http, until, until_costly, until_ok};
use tokio::runtime::Runtime;

use super::clients::{self, Deletion, Download, Write};

/// The recorded streams, with their publishers' edges. Rendezvous hashing places one stream of each edge at each origin.
pub(super) const STREAMS: [(&str, usize); 6] = [
    ("s2", 0),
    ("s0", 0),
    ("s1", 1),
    ("s4", 1),
    ("s3", 0),
    ("s5", 1),
];

/// The first streams, of the leader and of a follower, are also watched by HLS. Their publishers change edges after the
/// fault.
const WITH_HLS: usize = 3;

/// Recordings that are complete before the fault, one at each origin.
const KEPT: [&str; 3] = ["kept-6", "kept-0", "kept-1"];

/// The same; they are deleted during the fault.
const DELETED: [&str; 3] = ["deleted-2", "deleted-1", "deleted-0"];

/// Recordings that are made at one edge before the fault, and replaced at the other after it.
const REPLACED: [&str; 2] = ["replaced-0", "replaced-1"];

/// Application instances. Hashing places one at each origin, in this order.
const INSTANCES: [&str; 3] = ["room-11", "room-2", "room-0"];

/// The stream that several clients want to publish.
const CONTESTED: &str = "contested";

/// The fault begins within the second recording segment of each stream.
const WARM_UP: u32 = 7 * RATE;

const CROWD: Size = Size {
    clients: 6,
    facades: 0,
    objects: 2,
    each: 1,
    think: 400,
};

/// For the judge, writers and final readers are clients with numbers beyond those of the crowd.
const WRITERS_FROM: [u32; 2] = [1 << 24, 2 << 24];
const READERS_FROM: u32 = 1 << 30;

pub(super) struct Workload {
    pub(super) edges: [SocketAddr; 2],
    pub(super) streams: Vec<Stream>,
    /// Publishers of [`CONTESTED`]: one from the start at `edge-0`, one during the fault, and one after it.
    pub(super) rivals: Vec<Encoder>,
    /// A viewer of [`CONTESTED`] at each edge.
    pub(super) witnesses: [Viewer; 2],
    pub(super) kept: Vec<Recording>,
    pub(super) deleted: Vec<Recording>,
    pub(super) replaced: Vec<Recording>,
    /// The sessions that have replaced those of `replaced`.
    pub(super) replacements: Vec<Recording>,
    /// From the fault on: one for each of `kept`, at `edge-1`.
    pub(super) downloads: Vec<Repeating<Result<(), String>>>,
    /// From the fault on: one for each of `deleted`, at `edge-1`.
    pub(super) deletions: Vec<Repeating<Deletion>>,
    /// For the application instance of each origin, a caller at each edge.
    pub(super) callers: Vec<[Repeating<Call>; 2]>,
    /// A writer at each edge.
    pub(super) writers: [Repeating<Write>; 2],
    /// After [`Self::finish`]: the judgement of all requests for shared objects.
    pub(super) verdict: Verdict,
    pub(super) crowd: Crowd,
    sessions: u32,
    recorder: Recorder,
    runtime: Runtime,
}

pub(super) struct Stream {
    /// Its publishes, in order. The first one asks for `record`, the others for `append`.
    pub(super) sessions: Vec<Encoder>,
    /// A viewer at the other edge than the first publisher.
    pub(super) viewer: Viewer,
    pub(super) viewer_edge: usize,
    /// An HLS player at each edge, or none.
    pub(super) hls: Vec<Repeating<Download>>,
}

impl Stream {
    pub(super) fn name(&self) -> &str {
        &self.sessions[0].name
    }

    pub(super) fn newest(&self) -> &Encoder {
        self.sessions.last().unwrap()
    }
}

/// A recording with one short session.
#[derive(Clone, Copy)]
pub(super) struct Recording {
    pub(super) name: &'static str,
    pub(super) session: u32,
}

impl Recording {
    pub(super) fn frames(&self) -> Vec<FrameId> {
        frames_of(self.session, SHORT)
    }
}

impl Workload {
    /// Starts all clients, and returns when there is something to lose at every origin.
    pub(super) fn start(field: &Field, folders: &[PathBuf], seed: u64) -> Self {
        let edges = [field.edges[0].addr, field.edges[1].addr];
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let recorder = Recorder::new("guarantees", seed);
        let crowd = runtime.block_on(async { Crowd::start(CROWD, edges.into(), &recorder, seed) });
        let writer = |edge: usize| {
            let (recorder, runtime) = (recorder.clone(), runtime.handle().clone());
            clients::keep_writing(edges[edge], WRITERS_FROM[edge], recorder, runtime)
        };
        let mut this = Self {
            edges,
            streams: Vec::new(),
            rivals: Vec::new(),
            witnesses: edges.map(|edge| Viewer::play(edge, "live", CONTESTED)),
            kept: Vec::new(),
            deleted: Vec::new(),
            replaced: Vec::new(),
            replacements: Vec::new(),
            downloads: Vec::new(),
            deletions: Vec::new(),
            callers: Vec::new(),
            writers: [0, 1].map(writer),
            verdict: Verdict::default(),
            crowd,
            sessions: 0,
            recorder,
            runtime,
        };
        this.start_streams();
        this.contest(0);
        let callers = INSTANCES.map(|instance| edges.map(|edge| keep_calling(edge, instance)));
        this.callers = callers.into();
        this.kept = this.record(KEPT.map(|name| (0, name)));
        this.deleted = this.record(DELETED.map(|name| (0, name)));
        this.replaced = this.record([(0, REPLACED[0]), (1, REPLACED[1])]);

        let complete = [&this.kept, &this.deleted, &this.replaced];
        let complete = complete.into_iter().flatten().flat_map(Recording::frames);
        let complete: Vec<FrameId> = complete.collect();
        until_ok(SOON, || has_two_copies(folders, &complete));
        until("all clients are served", SOON, || this.is_warm());
        for origin in &field.origins {
            let load = ["selvage_origin_streams_published", "selvage_app_instances"];
            until_ok(SOON, || {
                match load.map(|name| http::metric(origin.http, name)) {
                    [Some(2..), Some(1)] => Ok(()),
                    load => Err(format!("streams and instances of {}: {load:?}", origin.id)),
                }
            });
        }
        this
    }

    fn start_streams(&mut self) {
        for (number, (name, edge)) in STREAMS.into_iter().enumerate() {
            let viewer = Viewer::play(self.edges[1 - edge], "live", name);
            let session = self.next_session();
            let players = self.edges.iter().filter(|_| number < WITH_HLS);
            self.streams.push(Stream {
                sessions: vec![Encoder::start(self.edges[edge], name, "record", session)],
                viewer,
                viewer_edge: 1 - edge,
                hls: players.map(|it| clients::watch_hls(*it, name)).collect(),
            });
        }
    }

    fn is_warm(&self) -> bool {
        let is_watched = |stream: &Stream| {
            let mut players = stream.hls.iter();
            stream.newest().count() >= WARM_UP
                && stream.viewer.count() > 0
                && players.all(|it| it.look(|files| files.iter().any(|it| it.is_segment)))
        };
        let mut callers = self.callers.iter().flatten();
        self.streams.iter().all(is_watched)
            && self.rivals[0].is_publishing()
            && callers.all(|it| it.look(|calls| calls.iter().any(Call::is_answered)))
    }

    fn next_session(&mut self) -> u32 {
        self.sessions += 1;
        self.sessions
    }

    /// Makes recordings, each at an edge, all at once.
    fn record<const N: usize>(&mut self, names: [(usize, &'static str); N]) -> Vec<Recording> {
        std::thread::scope(|scope| {
            let recordings = names.map(|(edge, name)| {
                let (edge, session) = (self.edges[edge], self.next_session());
                scope.spawn(move || numbered::record(edge, name, "record", session));
                Recording { name, session }
            });
            recordings.into()
        })
    }

    /// Lets another client ask for the contested stream.
    pub(super) fn contest(&mut self, edge: usize) {
        let session = self.next_session();
        let rival = Encoder::start(self.edges[edge], CONTESTED, "live", session);
        self.rivals.push(rival);
    }

    /// Begins to download and to delete the complete recordings. No edge has them in memory yet.
    pub(super) fn use_recordings(&mut self) {
        let edge = self.edges[1];
        let download = |it: &Recording| clients::download(edge, it.name, it.frames());
        self.downloads = self.kept.iter().map(download).collect();
        let delete = |it: &Recording| clients::delete(edge, it.name);
        self.deletions = self.deleted.iter().map(delete).collect();
    }

    /// Connects the publishers and viewers of `edge-0` again, after its restart.
    pub(super) fn reconnect(&mut self) {
        for number in 0..self.streams.len() {
            let stream = &mut self.streams[number];
            if stream.viewer_edge == 0 {
                stream.viewer = Viewer::play(self.edges[0], "live", stream.name());
            } else {
                self.append(number, self.edges[0]);
            }
        }
    }

    /// Continues some streams, and replaces some recordings, at the other edge than before.
    pub(super) fn change_edges(&mut self) {
        for number in 0..WITH_HLS {
            finish(&self.streams[number..=number]);
            self.append(number, self.edges[self.streams[number].viewer_edge]);
        }
        self.replacements = self.record([(1, REPLACED[0]), (0, REPLACED[1])]);
    }

    /// Starts another session of a stream. Like an encoder, it tries again if the name is not free yet.
    fn append(&mut self, stream: usize, edge: SocketAddr) {
        let encoder = until_costly("the publisher has returned", SOON, || {
            let session = self.next_session();
            let encoder = Encoder::start(edge, self.streams[stream].name(), "append", session);
            until("the edge answers", SOON, || {
                encoder.count() > 0 || encoder.end().is_some()
            });
            (!matches!(encoder.end(), Some(End::Refused(_)))).then_some(encoder)
        });
        self.streams[stream].sessions.push(encoder);
    }

    /// Ends all publishes and writes, reads every object at both edges, and judges the history of the objects. Returns that history.
    pub(super) fn finish(&mut self) -> History {
        finish(&self.streams);
        self.writers.iter_mut().for_each(Repeating::stop);
        let (crowd, recorder) = (&mut self.crowd, &self.recorder);
        let objects = (0..CROWD.objects).map(object_name);
        let objects = objects.chain(WRITERS_FROM.map(clients::own_object));
        let history = self.runtime.block_on(async {
            let remaining = crowd.stop(SOON).await.unwrap();
            let mut readers = Vec::new();
            for name in objects {
                for (edge, client) in self.edges.into_iter().zip(READERS_FROM..) {
                    let reader = Member::join_kept(edge, &name, client, recorder);
                    readers.push(reader.await.expect("every edge has the object"));
                }
                let members = remaining.members.get(&name).into_iter().flatten();
                let members = members.chain(readers.iter().filter(|it| it.object() == name));
                let members: Vec<&Member> = members.filter(|it| it.over().is_none()).collect();
                until_level(&members).await;
            }
            recorder.history()
        });
        let history = with_exact_versions(history);
        self.verdict = judge::judge(&history);
        history
    }
}

/// Ends publishes once their last frames have reached an origin: an edge drops what it has buffered when its client leaves.
/// If a viewer does not get its last frame, the checks report that.
fn finish(streams: &[Stream]) {
    let lasts: Vec<_> = streams
        .iter()
        .map(|it| it.newest().stop_sending())
        .collect();
    let started = Instant::now();
    for (stream, last) in streams.iter().zip(lasts) {
        until("the viewer has the last frame", SOON * 2, || {
            watched(&stream.viewer).pop() == last || started.elapsed() > SOON
        });
        stream.newest().finish();
    }
}
