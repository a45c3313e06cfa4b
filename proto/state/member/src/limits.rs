//! Limits on what a member keeps for others, and on how long it waits for them.

use std::time::Duration;

/// Commands that wait to be proposed, while there is no leader or the leader is busy. An edge has
/// 64 requests of each session pending, and repeats them.
pub const WAITING_MAX: usize = 16 * 1024;

/// Bytes of these commands.
pub const WAITING_BYTES_MAX: usize = 8 << 20;

/// Bytes of entries that are kept in memory for members that are behind, if the state is not much
/// larger: some seconds of heavy writing. Members that need older ones are sent the state.
pub const TAIL_BYTES: usize = 64 << 20;

/// Of a large state this fraction is kept as entries, if that is more than [`TAIL_BYTES`]: entries
/// that are written while a member receives the state must be kept, or it would need the next state
/// at once. In total a member should use less than one and a half times the state.
pub const TAIL_PART: usize = 8;

/// A large state is saved when this fraction of it was written since the last time. More often
/// would be more work than the writes themselves; less often, a longer log on the disk and at a
/// start.
pub const SAVED_PART: usize = 4;

/// Memory that the program needs without any state.
pub const PROGRAM_BYTES: u64 = 128 << 20;

/// Shared objects get one part in so many of an origin's remaining memory. Posters, deployments and the state of scripts are accepted
/// until the tables have as much, and channels, keys and links until the tables have half as much again. The origin with the least
/// memory sets these shares for the cluster.
pub const SHARE_PARTS: u64 = 8;

/// The least size of such a share.
pub const SHARE_BYTES_MIN: u64 = 4 << 20;

/// The approximate bytes that an object takes in memory besides its slots.
pub const OBJECT_COST: usize = 512;

/// The approximate bytes that the session of a client takes in memory.
pub const SESSION_COST: usize = 256;

/// Edges in one list of contacts: as many as one origin can have attached.
pub const CONTACTS_MAX: usize = 16 * 1024;

/// A learner becomes a voter when it lacks no more entries than this: a voter may lack as many at
/// the usual rate of writes.
pub const PROMOTE_LAG: u64 = 64;

/// A state that is on its way for longer than this, plus the time for its size, is given up and
/// sent again: meanwhile its receiver gets nothing else. Many times what a healthy receiver takes
/// to read its queue.
pub const STATE_PATIENCE: Duration = Duration::from_secs(10);

/// The lowest rate at which a state arrives, in bytes per second. A slower connection cannot carry
/// the log either.
pub const STATE_BYTES_PER_SECOND: u64 = 1 << 20;

/// The pause after a state could not be saved. Each attempt may take all free space of the disk for a moment.
pub const SAVE_AGAIN: Duration = Duration::from_secs(30);

/// The state is saved when a start would need this long to repeat the [work](ledger::Ledger::take_work) since the last time.
pub const REPLAY_MAX: Duration = Duration::from_millis(200);

/// The rate at which a start reads a saved state. A state that takes longer than [`REPLAY_MAX`] is saved after as much work.
pub const READ_BYTES_PER_MS: usize = 256 << 10;

/// The same for the objects and sessions of the state, apart from their bytes.
pub const READ_ROWS_PER_MS: usize = 500;

/// The state is saved at least this often. Removed data leaves the disk with the third state that is saved after the removal,
/// and so within a day.
pub const SAVE_EVERY: Duration = Duration::from_secs(6 * 3_600);

/// The same after a start, because the age of the saved state is unknown.
pub const SAVE_AFTER_START: Duration = Duration::from_secs(600);
