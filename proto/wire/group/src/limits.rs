//! Limits of what peers can make a member or a server store or do, with their reasons.

use std::time::Duration;

/// Characters of the longest groupspec: every property, with names and passwords of some hundred
/// bytes and dozens of bootstrap peers, has less.
pub const SPEC_MAX: usize = 16 * 1024;

/// Bytes by which an old client may name its group. Known ones send some hundred.
pub const GROUP_NAME_MAX: usize = 1024;

/// Addresses of one member that are kept. Known members report at most eight.
pub const ADDRESSES_MAX: usize = 8;

/// Members in one report that are read. Known members send some thirty.
pub const REPORT_MEMBERS_MAX: usize = 256;

/// Bytes of the name of a stream.
pub const STREAM_NAME_MAX: usize = 1024;

/// Bytes of the map of a stream's fragments: a window of ten seconds at 60 Mbit/s.
pub const MAP_BYTES_MAX: usize = 10_000;

/// Posts that one message offers or requests.
pub const TALK_IDS_MAX: usize = 256;

/// Ranges of objects in one message. Those of a file of a gigabyte that arrives in any order have about
/// as many.
pub const RANGES_MAX: usize = 16 * 1024;

/// Members that one member remembers. It needs its neighbours on the ring and some at each of its
/// fractions; the others are spare.
pub const HEARD_MAX: usize = 256;

/// How long a member is remembered that nobody hears any more, as others do it.
pub const HEARD_FOR: Duration = Duration::from_secs(300);

/// The longest time for which a member that cannot be reached is left alone.
pub const DEAD_FOR: Duration = Duration::from_secs(300);

/// Neighbours of one member. It looks for 13, and for each doubling of the group one more; a few times as
/// many may have chosen it.
pub const LINKS_MAX: usize = 96;

/// Neighbours that are looked for at a time. Each is a key agreement.
pub const DIALS_MAX: usize = 16;

/// How long a member may take to answer at the addresses that others have reported. Then the server is
/// asked for it.
pub const DIAL_DIRECT: Duration = Duration::from_secs(2);

/// How long a member may take to answer when the server introduces it: hellos are repeated after 1.5 and
/// 3 seconds.
pub const DIAL_SERVER: Duration = Duration::from_secs(10);

/// How often a lost neighbour on the ring is sent a hello, so that the ring closes within two seconds after a
/// partition. Both ends do it, which keeps their NATs open, and no server takes part.
pub const DIAL_LOST: Duration = Duration::from_secs(1);

/// How long that goes on. After longer partitions, members meet at the next [`REMIND`].
pub const LOST_FOR: Duration = HEARD_FOR;

/// How often a server tells each member of the next one on the ring. Servers cannot see which members are
/// connected, and members forget those that they cannot reach.
pub const REMIND: Duration = Duration::from_secs(60);

/// Members of one place that are reminded at a time: 64,000 within [`REMIND`], with a turn every 400 ms.
pub const REMINDED_MAX: usize = 512;

/// Rates of traffic are averages over this time, or up to twice as long.
pub const TRAFFIC_WINDOW: Duration = Duration::from_secs(5);

/// How often a member checks whether it has the best neighbours.
pub const BALANCE: Duration = Duration::from_secs(10);

/// How soon it does so after it has heard of others.
pub const BALANCE_SOON: Duration = Duration::from_millis(300);

/// How often a member tells a random neighbour of others.
pub const GOSSIP: Duration = Duration::from_secs(10);

/// How often a neighbour is asked to leave.
pub const ASK_TO_LEAVE: Duration = Duration::from_secs(90);

/// Members in a report: the neighbours that its recipient looks for.
pub const REPORTED_MAX: usize = 48;

/// Round-trip times within such a step count as equal.
pub const LATENCY_STEP: Duration = Duration::from_millis(8);

/// Bytes of a post, or of a message to a neighbour. Larger data is for object replication.
pub const POST_MAX: usize = 64 * 1024;

/// Posts that are remembered, so that none arrives twice: those of some minutes in a busy chat.
pub const POSTS_KNOWN_MAX: usize = 16 * 1024;

/// Posts that were offered and have not arrived.
pub const POSTS_WANTED_MAX: usize = 4096;

/// How long a post is kept for neighbours: longer than any path through the group, and than a short
/// interruption.
pub const POST_KEPT: Duration = Duration::from_secs(30);

/// Bytes of kept posts.
pub const POSTS_BYTES_MAX: usize = 16 << 20;

/// How long a neighbour may take to send a post before the next one is asked.
pub const POST_ANSWER: Duration = Duration::from_millis(500);

/// Bytes of an object. Sixteen are queued in one flow, of a megabyte.
pub const OBJECT_MAX: usize = 64 * 1024;

/// Objects that are requested from one neighbour at a time, so that it always has something to send.
pub const REQUESTS_PER_NEIGHBOR: usize = 8;

/// Objects that are requested at a time.
pub const REQUESTS_MAX: usize = 128;

const _: () = assert!(2 * REQUESTS_PER_NEIGHBOR * OBJECT_MAX <= 1 << 20);

/// How long a neighbour may take to send an object.
pub const OBJECT_ANSWER: Duration = Duration::from_secs(10);

/// How often neighbours are told of new objects.
pub const HAVE_INTERVAL: Duration = Duration::from_millis(100);

/// The greatest number of a fragment. No stream lasts that long, and sums with numbers of neighbours stay below
/// 64 bits.
pub const FRAGMENT_ID_MAX: u64 = u64::MAX / 2;

/// Bytes of a fragment's payload, as all members have it: it fits one packet.
pub const FRAGMENT_MAX: usize = 959;

/// Streams of one membership that are published, played or passed on.
pub const STREAMS_MAX: usize = 32;

/// Streams that one neighbour may announce without being asked for them.
pub const OFFERS_MAX: usize = 32;

/// Bytes of the fragments that are kept of one stream: ten seconds at 50 Mbit/s.
pub const STREAM_BYTES_MAX: usize = 64 << 20;

/// How often a stream is looked after.
pub const STREAM_TICK: Duration = Duration::from_millis(100);

/// A stream without new fragments is forgotten after this time, as others do it.
pub const STREAM_IDLE: Duration = Duration::from_secs(300);

/// Another stream with the same name is played if the first one has nothing new for this long.
pub const SWITCH_AFTER: Duration = Duration::from_secs(3);

/// How far a fragment may be ahead of the newest one: a window at 50 Mbit/s.
pub const AHEAD_MAX: u64 = 64 * 1024;

/// Fragments that are looked for at a time.
pub const MISSING_MAX: u64 = 4096;

/// Fragments that are requested in one tick.
pub const PULLS_MAX: usize = 64;

/// How much later than those behind it a fragment may come without being requested.
pub const GAP_GRACE: Duration = Duration::from_millis(300);

/// How much later it may come by IP multicast, where all fragments take one way.
pub const CAST_GRACE: Duration = Duration::from_millis(50);

/// How long a neighbour may send nothing of a class of which there is something new.
pub const CLASS_SILENT: Duration = Duration::from_secs(1);

/// How often another neighbour is tried for a class.
pub const PROBE: Duration = Duration::from_secs(2);

/// Addresses of IP multicast of one group. One for each version of IP is usual.
pub const IP_MULTICAST_ADDRESSES_MAX: usize = 4;

/// How often a member tells the subnet that it is there, in a group of a hundred. In larger ones it does so
/// less often, so that all together send ten datagrams a second.
pub const PRESENCE: Duration = Duration::from_secs(10);

/// How often it does so without neighbours.
pub const PRESENCE_ALONE: Duration = Duration::from_secs(1);

/// How far the clocks of members may differ. Older datagrams may be replayed by an attacker.
pub const CLOCKS_DIFFER_MAX: Duration = Duration::from_secs(300);

/// How often a publisher announces a stream by IP multicast.
pub const BEACON: Duration = Duration::from_secs(1);

/// How often it does so in the first second, so that nobody misses the beginning.
pub const BEACON_FIRST: Duration = Duration::from_millis(200);

/// Datagrams that are sent by IP multicast at a time. A socket with the usual buffer has room for 90 of this
/// length.
pub const CAST_BURST: usize = 32;

/// The pause between two bursts: 130 Mbit/s.
pub const CAST_PAUSE: Duration = Duration::from_millis(2);

/// Datagrams that wait to be sent by IP multicast: some of the largest messages. Members request the others from
/// each other.
pub const CASTS_WAITING_MAX: usize = 1024;

/// IP multicast is judged each time after this number of fragments. If more than a quarter of them is missing,
/// neighbours are asked for the stream.
pub const CASTS_JUDGED: u64 = 512;

/// How long neighbours are asked then.
pub const CASTS_DISTRUSTED: Duration = Duration::from_secs(30);
