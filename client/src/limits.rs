//! Limits and timeouts of a connection.

use std::time::Duration;

/// Unsent bytes at which a publisher waits: half a second of a 2.5 Mbit/s stream, so that a
/// short stall of the network does not stop the encoder.
pub const UNSENT_MAX: usize = 160 * 1024;

/// Events waiting to be read by the program. Above this the socket is not read, and TCP slows
/// the server down.
pub const EVENTS_WAITING_MAX: usize = 1024;

/// The buffer reserved for one read. A 2.5 Mbit/s key frame is about this big.
pub const READ_SIZE: usize = 32 * 1024;

/// Slices of one vectored write; Linux takes at most 1024.
pub const SLICES_MAX: usize = 64;

/// How long a graceful close waits for the server to close its side: enough for a distant
/// server.
pub const CLOSE_PATIENCE: Duration = Duration::from_secs(2);

const _: () = assert!(SLICES_MAX <= 1024);

/// Requests waiting for a connection's task. One may be a key frame. Above this, callers wait.
pub const TURNS_MAX: usize = 16;

/// Events waiting in one receiver. Further events wait in the connection
/// ([`EVENTS_WAITING_MAX`]).
pub const EVENTS_MAX: usize = 256;

/// Timeout of an RTMFP handshake before the client falls back to TCP. Hellos are repeated after
/// 1.5 seconds, so one may be lost; the rest of three seconds is enough to connect to a distant
/// server by TCP.
pub const DATAGRAM_PATIENCE: Duration = Duration::from_millis(1800);

/// Datagrams received before other tasks get a turn.
pub const DATAGRAMS_IN_A_ROW: usize = 64;

/// The shortest keepalive interval that a server may request: RFC 7425 §5.3.4 has five seconds.
pub const KEEPALIVE_MIN: Duration = Duration::from_secs(5);

/// Bytes queued in one flow: more than [`UNSENT_MAX`], at which a publisher waits.
pub const FLOW_QUEUE: usize = 1024 * 1024;

const _: () = assert!(FLOW_QUEUE > UNSENT_MAX);

/// The default of `maxPeerConnections`, as in Flash Player.
pub const PEERS_MAX: usize = 8;

/// Streams that one peer may play or request at a time. A program has a few.
pub const PLAYS_MAX: usize = 16;

/// Streams of one connection that are exchanged with peers, in both directions.
pub const PEER_STREAMS_MAX: usize = 64;

/// Configurations of one stream that are sent to peers who join late: one per track.
pub const CONFIGS_MAX: usize = 16;

/// With other servers configured, silence after which a client sends a keepalive. Three are sent
/// within [`SILENCE_MAX`], so that one lost datagram does not matter.
pub const ASK_AFTER: Duration = Duration::from_secs(1);

/// With other servers configured, silence after which a server counts as lost. That leaves two of
/// five seconds to find another.
pub const SILENCE_MAX: Duration = Duration::from_secs(3);

/// How long one server may take to answer before the next is tried in parallel: longer than any
/// round trip, and short enough for a second server that is lost, too.
pub const SEEK_NEXT: Duration = Duration::from_millis(500);

/// While no server answers, all are resolved and tried again after this time.
pub const SEEK_ROUND: Duration = Duration::from_secs(4);

/// Servers of one connection: all edges of a large cluster.
pub const SERVERS_MAX: usize = 64;

/// Unanswered writes to objects that are traced. If a program has more in flight, the spans of the
/// oldest end early.
pub const WRITES_TRACED_MAX: usize = 64;

/// The first pause between attempts to follow a reconnect request, when all servers refuse the
/// client or send it on. Doubled each time.
pub const FOLLOW_PAUSE: Duration = Duration::from_millis(200);

/// The longest of these pauses. A connection that lasts this long resets them.
pub const FOLLOW_PAUSE_MAX: Duration = Duration::from_secs(3);

/// How long a player with two connections waits for a frame that arrives on both, before it
/// switches without one: several groups of pictures.
pub const SEAM_PATIENCE: Duration = Duration::from_secs(10);

/// Messages of the old connection that a player compares with those of the new one: about ten
/// seconds of audio and video.
pub const SEEN_MAX: usize = 2048;

/// The same limit in bytes.
pub const SEEN_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Messages of the new connection that wait for the comparison. Above this it is not read.
pub const FRESH_MAX: usize = SEEN_MAX;

/// The same limit in bytes, which the last message may exceed.
pub const FRESH_BYTES_MAX: usize = SEEN_BYTES_MAX;

/// Configurations of a publish that are repeated to the next server: as many as a server keeps of
/// a stream, enough for a ladder of tracks. Others are published, but not repeated.
pub const KEPT_CONFIGS_MAX: usize = 32;

/// The same limit in bytes, as servers have it: most have some hundred bytes, a cover picture in a
/// data frame some hundred thousand.
pub const KEPT_CONFIG_BYTES_MAX: usize = 1024 * 1024;

/// Milliseconds of the publisher's clock with audio and no video after which a publisher changes
/// servers without waiting for a key frame: the camera is off. The same holds for data without
/// audio and video. Slow cameras send a picture per second, and encoders pause for less. If the
/// old server ends first, at most this much is lost.
pub const SEAM_SILENCE_MS: u32 = 3_000;

/// Groups of one connection. A program uses a few; servers have such a limit, too.
pub const GROUPS_MAX: usize = 32;

/// Silence after which a member of a group counts as lost: two keepalives, of ten seconds with most servers. Others
/// then take its place.
pub const MEMBER_SILENCE: Duration = Duration::from_secs(30);

/// Networks of this machine on which groups use IP multicast. Machines with many containers have more.
pub const NETWORKS_MAX: usize = 16;

/// How often is looked whether the machine has other networks: a computer that is carried around finds the members
/// at its new place.
pub const NETWORKS_CHECKED: Duration = Duration::from_secs(10);

/// How many routers may pass on a stream that is sent by IP multicast: those of a large site.
pub const SITE_HOPS: u32 = 32;

/// How long the events of a shared object or a `MultiConnection` wait for the program's first read. After that, those that do not
/// fit into the receiver are skipped until it is read.
pub const FIRST_READ_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a request about a shared object waits before the server is pinged, and the pause between two such pings.
pub const PROBE_AFTER: Duration = Duration::from_secs(5);
