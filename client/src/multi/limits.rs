//! Limits and timeouts of a facade.

use std::time::Duration;

/// Servers of one facade. Each has a connection and a copy of every object.
pub(super) const SERVERS_MAX: usize = 16;

/// Objects of one facade.
pub(super) const OBJECTS_MAX: usize = 256;

/// Pending requests. The ledger remembers the results of a session's last 64 requests; others could
/// not be repeated.
pub(super) const WINDOW: usize = 64;

/// Changes and messages that are not requested yet. While no server can be reached, further ones
/// are refused.
pub(super) const WAITING_MAX: usize = 1024;

/// Slots of one batch; the ledger takes 1024.
pub(super) const BATCH_SLOTS_MAX: usize = 256;

/// Bytes of a message, or of the names and values of one batch. Edges close the connection at 256 KiB, and would get the request
/// again after that.
pub(super) const REQUEST_BYTES_MAX: usize = 240 << 10;

const _: () =
    assert!(REQUEST_BYTES_MAX + 16 * BATCH_SLOTS_MAX < session::limits::OBJECT_ASK_BYTES_MAX);

/// Messages of an object that are kept for the loss of the primary: those that it has not delivered yet, and
/// the latest ones of each server. Enough for a busy room until the loss is noticed ([`SILENCE_MAX`]).
pub(super) const SENDS_KEPT_MAX: usize = 512;

/// The same limit in bytes.
pub(super) const SENDS_KEPT_BYTES: usize = 256 << 10;

/// How long all servers together may take to answer `connect`, as in the original.
pub(super) const SETUP_PATIENCE: Duration = Duration::from_secs(3);

/// How much longer the setup waits for slow servers if one is enough.
pub(super) const SETUP_OVERTIME: Duration = Duration::from_secs(7);

/// How long a setup that needs one server waits for the others, to see that they belong to the same cluster.
pub(super) const SETUP_GRACE: Duration = Duration::from_millis(500);

/// The pause before a server that could not open an object is asked again.
pub(super) const REOPEN_PAUSE: Duration = Duration::from_secs(2);

/// How often a server that refuses an open object is dialled with a fresh token. The pauses double, so that takes 15 s or more.
pub(super) const REFRESHES_MAX: u32 = 6;

/// Silence after which a server is pinged.
pub(super) const PING_AFTER: Duration = Duration::from_secs(1);

/// Silence after which a server that has answered pings before counts as lost. Pauses of a busy
/// machine are shorter.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(4);

/// How long a request may be pending before another server is tried, if there is one. An edge that
/// cannot get a decision reports it within this time.
pub(super) const ANSWER_PATIENCE: Duration = Duration::from_secs(10);

/// How long a change or message may take in total before its result counts as unknown.
pub(super) const SETTLE_PATIENCE: Duration = Duration::from_secs(30);

/// The pause before undecided requests are repeated. An edge lets a client resume its session once per second.
pub(super) const REPEAT_PAUSE: Duration = Duration::from_millis(1200);

/// The longest wait for an outcome. The Raft log remembers the session of a client that has left for ten minutes; a
/// request that is repeated later might be applied twice.
pub(super) const OUTCOME_WAIT_MAX: Duration = Duration::from_secs(9 * 60);

/// How long to wait for a result after another client's change to the same slot: a server may merge
/// the refusal with that change.
pub(super) const MERGED_PATIENCE: Duration = Duration::from_millis(1500);

/// The first pause before a lost server is dialled again. Doubled each time.
pub(super) const BACKOFF_MIN: Duration = Duration::from_millis(250);

/// The longest pause before a lost server is dialled again.
pub(super) const BACKOFF_MAX: Duration = Duration::from_secs(8);

const _: () = assert!(PING_AFTER.as_millis() * 2 < SILENCE_MAX.as_millis());
const _: () = assert!(ANSWER_PATIENCE.as_millis() < SETTLE_PATIENCE.as_millis());
