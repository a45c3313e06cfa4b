//! Bounds on everything that a client or an origin can make an edge hold.

use std::time::Duration;

/// Bytes queued for one client above which it is given no more media: its lag stays in its cursor,
/// where it costs nothing. If as many bytes of responses are queued, the client is not read either.
/// A slow player is still read, because it may publish too.
pub const OUTBOX_HIGH_WATER: usize = 256 * 1024;

/// Bytes queued for one client above which it is closed. Media stops at the high-water mark and the
/// frame that crosses it; anything beyond that is responses to the client's own commands.
pub const OUTBOX_MAX: usize = 16 * 1024 * 1024;
const _: () = assert!(2 * OUTBOX_HIGH_WATER + rtmp::limits::MESSAGE_MAX < OUTBOX_MAX);

/// Bytes queued for one client above which updates of its objects are merged instead of queued.
/// Below it, all subscribers share the same encoded bytes.
pub const OBJECTS_HIGH_WATER: usize = 64 * 1024;
const _: () = assert!(OBJECTS_HIGH_WATER < OUTBOX_HIGH_WATER);

/// Bytes that the clients of a shard who may not publish share for unfinished messages, and for media that they send before the
/// gate has decided. Beyond it, a client that holds more than its share is closed. Only media needs large messages.
pub const STRANGERS_BYTES: usize = 16 << 20;

/// Bytes that the RTMFP session of a client who may not publish buffers: twice the longest command.
pub const STRANGER_FLOWS_BYTES: usize = 2 * session::limits::COMMAND_BYTES_MAX;

/// Requests of one client that wait at the gate, above which the client is not read.
pub const CLIENT_QUESTIONS_MAX: usize = 16;

// A publisher's largest message must fit into one frame of the fabric.
const _: () = assert!(rtmp::limits::MESSAGE_MAX <= fabric::limits::FRAME_PAYLOAD_MAX);

/// Slices per vectored write. Linux accepts 1,024; more than some dozens gain nothing.
pub const WRITE_SLICES: usize = 64;

/// Size of the read buffer that the clients of a shard share, and so of one read.
pub const READ_BUFFER: usize = 64 * 1024;

/// Time over which a draining edge spreads its reconnect requests, unless a quarter of the grace
/// time is shorter. Ten thousand clients then reach the other edges at 2,000 per second, which one
/// edge alone could accept.
pub const RECONNECT_SPREAD: Duration = Duration::from_secs(5);

/// A client that accepts no byte for this long while some are queued is closed.
pub const WRITE_STALL: Duration = Duration::from_secs(30);

/// Messages that a shard takes from its inbox before it writes to viewers. Bounds the delay that a
/// burst of one stream causes to the others.
pub const INBOX_BATCH: usize = 256;

/// Viewers of one shard that are watched for one traced frame: enough to tell slow viewers from a
/// slow edge, and cheap compared with writing to all of them.
pub const TRACED_VIEWERS_MAX: usize = 8;

/// Concurrent `selvage trace` requests for one publish.
pub const TRACE_REQUESTS_MAX: usize = 16;

/// Minimum interval between frames of one stream that are traced because of `trace.frames`. A
/// publisher that sends only key frames must not flood the exporter.
pub const TRACE_INTERVAL: Duration = Duration::from_millis(250);

/// How long a `selvage trace` request waits for its key frames. Nearly all encoders send one at
/// least every ten seconds.
pub const TRACE_TIMEOUT: Duration = Duration::from_secs(15);

/// Writes of one client with an open span. Only a client that does not wait for responses has
/// more; the oldest spans are then ended early.
pub const TRACED_WRITES_MAX: usize = 64;

/// Broadcast messages of one request whose delivery back to the sender is traced. Ordinary clients
/// send fewer.
pub const TRACED_MESSAGES_MAX: usize = 16;

/// Calls of unknown methods that are traced in a row; later ones only now and then. They cost a
/// client nothing, and would push other spans out of the queue.
pub const UNKNOWN_CALLS_TRACED: u32 = 64;

/// Plays of one address that are traced per second, and as many of its failures. A player retries about once a second.
pub const TRACED_PER_ADDRESS: u32 = 10;

/// The same for all addresses together. A play has a few spans, and the exporter's queue has room for 16,384.
pub const TRACED_PER_EDGE: u32 = 200;

/// The time whose spans may come at once, as at the start of a webcast.
pub const TRACED_BURST: Duration = Duration::from_secs(10);

/// Addresses whose spans are counted at a time: more than the whole budget serves.
pub const TRACED_ADDRESSES_MAX: usize = 10_000;

/// Bytes of a text in a span that a client or a script has chosen.
pub const TRACED_TEXT_MAX: usize = 256;

/// Connections whose PROXY header has not arrived. Load balancers send it at once, so this many
/// wait only if a peer sends none. Each costs a socket and a header buffer.
pub const PROXY_HEADERS_MAX: usize = 1024;

/// Connections that the kernel has completed and the edge has not accepted yet.
pub const ACCEPT_QUEUE: u32 = 1024;

/// Bytes queued in one RTMFP flow: two seconds of a good picture. Older media is dropped as late;
/// anything beyond the queue stays in the viewer's cursor.
pub const FLOW_QUEUE: usize = 1024 * 1024;

/// Datagrams that arrived at the wrong shard and wait in the inbox of the right one. A client whose
/// address changed sends some dozen at once.
pub const FORWARDED_DATAGRAMS_MAX: usize = 1024;

/// Hellos for peers per second of each connected client, and of all other senders at one address. A
/// client that joins a group asks for some twenty peers at once.
pub const SOURCE_RATE: u32 = 100;

/// Hellos per second that are forwarded to one peer. Clients that are left out ask again, and a
/// peer could not answer more.
pub const PEER_RATE: u32 = 32;

/// Hellos per second from one address to one peer. An initiator repeats after 1.5 s; no single one
/// may use up [`PEER_RATE`].
pub const PAIR_RATE: u32 = 8;

/// Senders, and peers, whose hellos are counted at a time. A shard receives at most a thousand such
/// hellos per second, and counts are dropped after a quiet second.
pub const PEERS_RATED_MAX: usize = 1 << 16;

/// Addresses of an initiator that a peer is told: the observed one, and the first that the initiator
/// reports. The peer answers to each, and a client may report the address of a third party.
pub const FORWARDED_ADDRESSES_MAX: usize = 4;

// All hellos of a second may arrive at once.
const _: () =
    assert!(PEER_RATE as usize * FORWARDED_ADDRESSES_MAX <= rtmfp::limits::OWNERS_CHUNKS_MAX);

/// When a hello from another edge is forwarded to its peer a second time. By then the initiator has
/// been redirected and has sent something to the peer, which opened its NAT.
pub const FORWARD_AGAIN: Duration = Duration::from_millis(200);

/// Delay of a redirect behind the hello that is forwarded at another edge: longer than a busy shard
/// or client takes to handle the hello, and short for the initiator.
pub const REDIRECT_AFTER: Duration = Duration::from_millis(40);

/// Introductions with a delayed part. Beyond that the initiator has to ask again.
pub const DELAYED_MAX: usize = 1024;

const _: () = assert!(REDIRECT_AFTER.as_millis() < FORWARD_AGAIN.as_millis());

/// Groups that one client may be a member of at a time. A program uses a few.
pub const GROUPS_PER_CLIENT: usize = 32;

/// Members of groups at this edge: each of the 16,000 clients that an edge has by default in several
/// groups. A member has some 300 bytes.
pub const GROUP_MEMBERS_MAX: usize = 64_000;

/// New neighbours per second that a member of a group is told of. It opens a session with each. Of a
/// crowd that joins at once, it finds the others through those.
pub const NEIGHBOUR_RATE: u32 = 32;

/// How long a member is not told of the same neighbour again, unless that joins anew. Every origin
/// reports it, also after its restart. Connections between members survive shorter interruptions.
pub const NEIGHBOURS_TOLD_FOR: Duration = Duration::from_secs(30);

/// Neighbours that are remembered for that: those of all members. Beyond, members are told again.
pub const NEIGHBOURS_TOLD_MAX: usize = 6 * GROUP_MEMBERS_MAX;

/// Lookups of peers at origins in flight. A response takes some milliseconds.
pub const LOOKUPS_MAX: usize = 1024;

/// How long an origin may take to find a peer before the next one is asked. It takes two round trips
/// in the cluster's network; the initiator repeats its hello after 1.5 s.
pub const LOOKUP_TIMEOUT: Duration = Duration::from_millis(300);

/// How long it is cached that a peer is unknown: less than the 1.5 s after which a client repeats
/// its hello.
pub const ABSENT_TIME: Duration = Duration::from_millis(500);

/// Unknown peers that are cached.
pub const ABSENT_MAX: usize = 4096;

/// Minimum interval between updates to an origin's directory, so that clients that change often
/// cost no more than others. Changes must be known within two seconds.
pub const DIRECTORY_INTERVAL: Duration = Duration::from_millis(20);

/// Peers per update to an origin's directory.
pub const DIRECTORY_BATCH: usize = 256;
const _: () = assert!(DIRECTORY_BATCH <= fabric::limits::PEER_NEWS_MAX);

/// Concurrent responses that carry a stream over HTTP. They share the connections of the HTTP port
/// with probes and scrapers, which must always get one.
pub const HTTP_STREAMS_MAX: usize = 48;
const _: () = assert!(HTTP_STREAMS_MAX + 16 <= node::limits::HTTP_CONNECTIONS);

/// Bytes of the query of an HTTP request. A playlist repeats it in each URL. Tokens of identity providers have up to 2 kB. A longer
/// query gets 414, so send a longer token in `Authorization`. The query of a playlist is counted percent-encoded, and may have 128
/// more bytes of `_HLS_` parameters.
pub const HTTP_QUERY_MAX: usize = 4096;

/// HTTP requests for streams and recordings that are answered at a time, for each connection that the edge or an address may have.
/// A player of low-latency HLS has up to three. A further request gets 429.
pub const HTTP_REQUESTS_PER_CONNECTION: usize = 4;

/// Streams that the HLS players of one address wait for and that nobody publishes. Each is a subscription at an origin. The oldest
/// is given up first: a published stream arrives within milliseconds. The players of a stream that is given up get 404.
pub const ABSENT_STREAMS_MAX: usize = 1024;

/// The size of a cache: one `part` of the process's memory limit, and at most `max` bytes.
#[derive(Clone, Copy, Debug)]
pub struct CacheSize {
    /// The limit is divided by this.
    pub part: u64,
    /// In bytes.
    pub max: u64,
}

/// Posters of channels, of up to 1 MiB each.
pub const POSTERS_CACHE: CacheSize = CacheSize {
    part: 64,
    max: 16 << 20,
};

/// Playlists of recordings that are kept for other players. One of 48 hours has 2 MB.
pub const PLAYLISTS_CACHE: CacheSize = CacheSize {
    part: 64,
    max: 16 << 20,
};

/// Bytes of playlist text that is kept with its compressed form, for other players with the same query.
pub const COMPRESSED_BYTES: u64 = 16 << 20;

/// Segments of recordings that are kept in memory for other viewers: up to 100 of 2.5 Mbit/s.
pub const SEGMENTS_CACHE: CacheSize = CacheSize {
    part: 16,
    max: 192 << 20,
};

/// Files that are indexed at a time: their recordings are read from the beginning to the end.
pub const FILES_INDEXED: usize = 2;

/// Downloads whose version is remembered for clients that send no validator: two entries of some 300 bytes for each.
pub const FILES_BEGUN: usize = 8_192;

/// Indexes of files that are kept for further requests. Without its index, each range of a file reads the whole recording.
pub const FILES_CACHE: CacheSize = CacheSize {
    part: 8,
    max: 64 << 20,
};

/// The beginnings of such indexes, for recordings that grow, and as much for plans.
pub const GROWING_CACHE: CacheSize = CacheSize {
    part: 32,
    max: 64 << 20,
};

/// Milliseconds of a recording whose files have an index of every frame. That takes 4 MB for each hour, and 14 MB while it is
/// made. Longer ones have an index of their segments.
pub const INDEXED_MS_MAX: u64 = 12 * 3_600_000;

/// Recordings whose segments are known. One of 48 hours takes 4 MB.
pub const RECORDINGS_KNOWN: usize = 256;

/// The names of the segments behind the folds of long recordings. A day has 1 MB.
pub const FOLDS_CACHE: CacheSize = CacheSize {
    part: 64,
    max: 8 << 20,
};

/// The timelines of those recordings.
pub const TIMELINES_CACHE: CacheSize = CacheSize {
    part: 32,
    max: 256 << 20,
};

/// Instances of applications whose clients are counted: more than an edge has clients by default. Beyond, those without
/// clients are forgotten.
pub const TALLIED_MAX: usize = 20_000;

/// Bytes of a text that a client says of itself, such as its version, which are kept for operators. Usual ones are shorter.
pub const CLIENT_TEXT_MAX: usize = 256;

/// Bytes of the clients in an answer to an origin: 20,000 usual ones.
pub const CLIENTS_LISTED_BYTES: usize = 6 << 20;

/// Bytes of the instances in such an answer: 15,000 usual ones.
pub const INSTANCES_LISTED_BYTES: usize = 2 << 20;
const _: () = assert!(
    CLIENTS_LISTED_BYTES + INSTANCES_LISTED_BYTES + (256 << 10) <= fabric::GRPC_MESSAGE_MAX
);
