//! Limits on the resources that peers use, each with its reason.
//!
//! Those in [`Limits`] are settings, with defaults for a node with 4 GiB of memory and two cores.
//! The code relies on the others.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Bytes of recordings that wait for the disk, and as many for other origins. Beyond, recorded streams keep their frames
/// for as long as their backlogs can: 16 MiB each, within the budget of all backlogs.
pub const RECORDINGS_UNWRITTEN: u64 = 64 << 20;

/// Recordings whose segments in the object store an origin remembers. For 48 hours they take 3 MB. Unused lists are dropped.
pub const STREAMS_LISTED: usize = 256;

/// The segments of all listed recordings together: about 80 MB, or four recordings of 90 days.
pub const SEGMENTS_LISTED: usize = 5_200_000;

/// Stored segments that wait to be noted in the catalog. Further ones are found by the repair.
pub const NOTES_MAX: usize = 10_000;

/// Recordings that are read from the disk at a time. Each takes the memory of a segment.
pub const SEGMENTS_READ: usize = 16;

/// How many calls may work on the files of recordings at a time, and as many on VOD files. Further calls wait. Each takes a thread of the
/// blocking pool, which the Raft log needs, too, and the allocator keeps some megabytes for each thread. So there is one for each
/// 128 MiB of the memory limit, and there are 4 to 64.
#[must_use]
pub fn file_calls() -> usize {
    let limit = node::budget::Budget::of_process(0).figures().limit;
    usize::try_from(limit >> 27)
        .unwrap_or(usize::MAX)
        .clamp(4, 64)
}

/// Snapshots that are received at a time. Each takes a thread and the memory of a state. There is
/// one leader; the others are transfers that were given up.
pub const SNAPSHOTS_RECEIVED: usize = 4;

/// Addresses that other origins have reported for themselves. Beyond, those of non-members are
/// forgotten; origins report theirs with each connection.
pub const REPORTED_ADDRESSES: usize = 256;

/// Milliseconds of media that edges can make a stream keep. They want 16 s for the playlists of HLS.
pub const PAST_MS_MAX: u32 = 30_000;

/// Connections of edges that this origin carries to other origins. An edge needs about six for each origin
/// that it cannot reach. Each holds a descriptor and the HTTP/2 window of one stream.
pub const DETOURS_MAX: usize = 256;

/// Bytes that wait for an edge which does not read what applications tell its clients.
pub const APPS_QUEUE: usize = 64 << 20;

/// What a queued message takes besides its content.
pub const APPS_MESSAGE: usize = 128;

/// Bytes of messages from scripts that may wait for one edge: a part of [`APPS_QUEUE`]. Beyond, the scripts wait for the edge.
pub const APPS_SENDING: usize = 16 << 20;

/// How long a script waits for an edge that does not read. Then the edge is disconnected, and presents its clients again.
pub const APPS_SENDING_TIMEOUT: Duration = Duration::from_secs(3);

/// Depth of the folders with an application's scripts.
pub const APP_DEPTH: usize = 8;

/// Changes and messages of an application's shared objects that the log has not answered. The script waits beyond that.
pub const APP_UNANSWERED: usize = 128;

/// The same limit in bytes.
pub const APP_UNANSWERED_BYTES: usize = 8 << 20;

/// Bytes of clients' calls and responses, and of updates of shared objects, that wait for a script. Further calls fail. The script
/// later gets all slots of an object, but not the messages that it has missed.
pub const APP_WAITING: usize = 16 << 20;

/// Bytes of connects and publishes that wait for a script: some 50,000 clients, which arrive together when another origin
/// takes their instance over. Further clients are rejected.
pub const APP_ARRIVING: usize = 32 << 20;

/// Bytes from other servers that wait for a script, including HTTP responses that are being downloaded.
pub const APP_RESPONSES: usize = 32 << 20;

/// Bytes of calls, connects and responses that wait for all instances of an origin together.
pub const APPS_WAITING: usize = 128 << 20;

/// Bytes of each kind that may wait for an instance even when [`APPS_WAITING`] is reached.
pub const APP_WAITING_ALWAYS: usize = 64 << 10;

/// HTTP requests of an instance that run at a time. Each takes a socket; further ones wait.
pub const APP_REQUESTS: usize = 128;

/// Open `XMLSocket`s of an instance. Further ones do not open.
pub const APP_SOCKETS: usize = 64;

/// The same, including closed ones that still send what was queued.
pub const APP_SOCKETS_CLOSING: usize = 4 * APP_SOCKETS;

/// The configurable limits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Limits {
    /// The memory that the process may use. Instances of scripts are charged to its
    /// [budget](docs/reference/limits.md#the-memory-budget). `0` takes the limit of its control group, or else the machine's
    /// memory.
    #[serde(with = "node::config::bytes")]
    pub memory: u64,
    /// The maximum number of media connections from edges. An edge needs one; the rest is room for dead connections
    /// that are not detected yet.
    pub links: usize,
    /// The maximum number of streams that are published at this origin. At 100 kbit/s each, the default adds up to 1
    /// Gbit/s. In addition, viewers may wait for as many unpublished names, which cost some hundred bytes each.
    pub streams: usize,
    /// The maximum number of streams that one edge publishes at this origin. The default equals `limits.streams`,
    /// because one edge may have all publishers.
    pub publications_per_link: usize,
    /// The maximum number of streams that one edge receives from this origin. At the limit, a published stream replaces
    /// an unpublished name that viewers wait for.
    pub subscriptions_per_link: usize,
    /// The maximum number of queued control messages for one edge. An edge that sends requests without reading the
    /// answers is disconnected. Normal bursts stay below the default, such as all streams reconnecting after a failure.
    pub control_per_link: usize,
    /// The maximum size of one stream's backlog. 16 MiB hold 13 s at 10 Mbit/s, which is enough for a key frame
    /// interval of 10 s.
    #[serde(with = "node::config::bytes")]
    pub backlog_bytes: usize,
    /// How long frames stay in the backlog. The newest key frame and the frames after it may stay longer, for viewers
    /// who join.
    #[serde(with = "node::config::duration")]
    pub backlog_time: Duration,
    /// With more published streams than this, the origin saves memory and CPU: backlogs and replays keep only the frames that
    /// subscribers have not confirmed, and streams without viewers arrive in batches. With fewer streams, the first HLS player of a
    /// stream finds several segments at once. With more streams, that player waits until a segment is complete.
    pub many_streams: usize,
    /// The maximum size of the backlogs of all streams together. At the limit, streams with more than the average drop
    /// their backlogs, and their lagging or new subscribers wait for the next key frame.
    #[serde(with = "node::config::bytes")]
    pub backlog_total: usize,
    /// The maximum payload that an edge has in flight to this origin for one publish.
    #[serde(with = "node::config::bytes")]
    pub publication_credit: u64,
}

impl Default for Limits {
    fn default() -> Self {
        let hub = hub::Limits::default();
        Self {
            memory: 0,
            links: hub.links,
            streams: hub.streams,
            publications_per_link: hub.publications_per_link,
            subscriptions_per_link: hub.subscriptions_per_link,
            control_per_link: hub.control_per_link,
            many_streams: hub.many_streams,
            backlog_total: hub.backlog_total,
            publication_credit: hub.publication_credit,
            backlog_bytes: hub.backlog.bytes,
            backlog_time: Duration::from_millis(hub.backlog.time_ms),
        }
    }
}

impl Limits {
    /// Open calls of each streaming method: one for each link, as many again for dead calls that
    /// are not yet detected, and some for other origins and for operators.
    #[must_use]
    pub const fn calls(&self) -> usize {
        self.links.saturating_mul(2).saturating_add(16)
    }

    /// The limits of streams and links.
    #[must_use]
    pub fn of_hub(&self) -> hub::Limits {
        hub::Limits {
            links: self.links,
            streams: self.streams,
            publications_per_link: self.publications_per_link,
            subscriptions_per_link: self.subscriptions_per_link,
            control_per_link: self.control_per_link,
            many_streams: self.many_streams,
            backlog_total: self.backlog_total,
            publication_credit: self.publication_credit,
            backlog: media::Limits {
                bytes: self.backlog_bytes,
                time_ms: u64::try_from(self.backlog_time.as_millis()).unwrap_or(u64::MAX),
                ..media::Limits::DEFAULT
            },
        }
    }
}

/// Queued bytes for one attached edge. An edge that attaches may be sent all the objects that it
/// has open. One that lags further is cheaper to attach again.
pub const ATTACHMENT_BYTES: usize = 64 << 20;

// All objects of an edge that attaches are queued at once, and the changes applied meanwhile.
const _: () = assert!(
    ledger::limits::ATTACHED_BYTES_MAX + 2 * ledger::limits::MESSAGE_BYTES_MAX < ATTACHMENT_BYTES
);
// A message of the ledger fits into one of the link.
const _: () = assert!(ledger::limits::MESSAGE_BYTES_MAX + 1024 <= fabric::GRPC_MESSAGE_MAX);

/// Queued messages for one attached edge.
pub const ATTACHMENT_MESSAGES: usize = 256 << 10;

/// Timeout for the first message of a call.
pub const HELLO_TIMEOUT: Duration = Duration::from_secs(5);

/// Traced commands in flight, each with some 200 bytes: as many as an edge has in flight for
/// sixteen busy clients. Beyond, the traces of the oldest stay incomplete.
pub const TRACED_COMMANDS_MAX: usize = 1024;

/// Runs of uncommitted entries that a leader measures. It writes one in each turn, and few turns
/// wait for a majority. Beyond, the oldest are not measured.
pub const COMMITS_MAX: usize = 4096;

/// RTMFP peers in the directory: those of thirty edges with the maximum of clients. An entry has
/// some 300 bytes, so all have 150 MB.
pub const PEERS_MAX: usize = 500_000;

/// RTMFP peers of one edge: four times the default limit of clients.
pub const PEERS_PER_EDGE: usize = 64_000;

/// Members of RTMFP groups: as many as there can be peers. A member has some 300 bytes.
pub const GROUP_MEMBERS_MAX: usize = PEERS_MAX;

/// Members of RTMFP groups at one edge.
pub const GROUP_MEMBERS_PER_EDGE: usize = PEERS_PER_EDGE;

/// Introductions that edges have not answered yet. They answer within milliseconds.
pub const INTRODUCTIONS_MAX: usize = 4096;

/// Timeout for such an answer. The edge that asked stops waiting earlier.
pub const INTRODUCTION_TIME: Duration = Duration::from_secs(1);

/// Queued messages of the directory for one edge. Beyond, messages are dropped: clients repeat
/// their requests.
pub const PEERS_QUEUE: usize = 1024;

/// Bytes of RTMPT that wait for one edge: a quarter of a second at 500 Mbit/s. Beyond, requests fail, and their clients
/// connect again.
pub const TUNNELS_QUEUE: usize = 16 << 20;

/// What a message of RTMPT counts besides its bytes.
pub const TUNNEL_MESSAGE: usize = 256;
