//! Limits on what one edge keeps for its clients.

use std::time::Duration;

/// Requests of one client that are pending. A player waits for each answer, so this allows some for
/// each of its objects; further ones are refused.
pub const REQUESTS_MAX: usize = 256;

/// Their bytes.
pub const REQUEST_BYTES_MAX: usize = 2 * 1024 * 1024;

/// Numbers of one client's own session that are to be used up, including those of refused requests.
/// While no majority is reachable, a client that keeps asking is refused for minutes before it
/// reaches this; then it is disconnected.
pub const NUMBERS_MAX: usize = 4096;

/// Objects that one client subscribes to, or has asked to. Each costs the edge an entry in the
/// object's list.
pub const OBJECTS_PER_SUBSCRIBER_MAX: usize = 256;

/// Objects that an edge holds or opens. Each has up to a mebibyte, but usually a few bytes; the
/// cluster's limit is not much higher.
pub const OBJECTS_HELD_MAX: usize = crate::limits::HELD_MAX;

/// How many of these objects are kept for clients that may write, because a reader can invent any number of names.
pub const OBJECTS_FOR_WRITERS: usize = OBJECTS_HELD_MAX / 8;

/// Subscriptions that wait for an answer: all clients of an edge may reconnect at once.
pub const USES_WAITING_MAX: usize = 65_536;

/// Pending requests of the edge itself: some for each object and publication, while no origin is
/// reachable.
pub const OWN_REQUESTS_MAX: usize = 131_072;

/// Pending requests of the edge itself from which on objects wait to be opened or closed. The edge's requests are decided in order,
/// so a publisher's claim would otherwise wait behind every object that viewers have invented.
pub const OWN_REQUESTS_AHEAD: usize = 256;

/// Publications that claim or hold a name at this edge.
pub const PUBLICATIONS_MAX: usize = 65_536;

/// Streams that are followed at this edge.
pub const FOLLOWED_MAX: usize = 65_536;

/// How long the session of a client that numbers its requests is kept after the client left: as
/// long as a client may try to reconnect.
pub const DEPARTED_KEPT: Duration = Duration::from_secs(600);

/// Such sessions. More than the clients that one edge has at once.
pub const DEPARTED_MAX: usize = 65_536;

/// Sessions that end by one request, so that a thousand clients that leave at once make few
/// entries.
pub const ENDS_PER_REQUEST: usize = 256;

/// Pauses before unanswered requests are proposed again. The first is longer than some elections, so
/// that a new leader gets the requests first from the origins that already have them.
pub const RETRY: model::Backoff = model::Backoff {
    first: Duration::from_secs(1),
    longest: Duration::from_secs(8),
};

/// How long an origin may be without a leader, or not answer an attachment, before another is
/// tried.
pub const REATTACH_AFTER: Duration = Duration::from_secs(1);

/// How long an origin has to answer an attachment; it waits 2 s itself to catch up.
pub const ATTACH_WAIT: Duration = Duration::from_secs(3);

/// The pause before the shell is asked again for another origin.
pub const REATTACH_AGAIN: Duration = Duration::from_secs(5);

/// Bytes of the operations that wait at one edge.
pub const OPERATION_BYTES_MAX: usize = 16 * 1024 * 1024;

/// An entry takes no more operations once they have this many bytes.
pub const ENTRY_BYTES: usize = crate::limits::COMMAND_BYTES_MAX / 2;

/// Appends and removals of one entry. Each rewrites a slot of up to 64 KiB, while the origins apply nothing else.
pub const ENTRY_APPENDS: usize = 16;

/// How often operations that wait for a lock, or for the cluster to enable them, are tried again.
pub const OPERATIONS_TICK: Duration = Duration::from_millis(50);

/// The least time between two entries with operations on crowded objects, for each subscriber at this edge. That is about half
/// of the time for which the answers wait in the [pacer](super::Pacer) anyway.
pub const GATHER_PER_SUBSCRIBER: Duration = Duration::from_micros(20);

/// The longest time for which [`GATHER_PER_SUBSCRIBER`] delays an entry.
pub const GATHER_MAX: Duration = Duration::from_millis(100);

/// Operations on an object with fewer subscribers at this edge do not wait.
pub const GATHER_FROM: usize = 1_000;

/// How long a client that may reconnect stays present after its connection has ended.
pub const PRESENCE_KEPT: Duration = Duration::from_secs(5);

/// How long the edge may lack an origin with a leader before its followers are told. An election or a change of origins takes less time.
pub const STALL_AFTER: Duration = Duration::from_secs(5);

/// How often the edge's position is sent to followers.
pub const MARK_EVERY: Duration = Duration::from_secs(10);
