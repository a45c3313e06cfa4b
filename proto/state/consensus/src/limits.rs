//! Limits on what a node keeps, sends and accepts.

/// Bytes of one message between nodes. It has room for [`APPEND_BYTES`] of entries, or for one
/// entry of the greatest size, and their headers.
pub const MESSAGE_BYTES_MAX: usize = 4 << 20;

/// Bytes of one entry's data. A command of the ledger has at most half of it.
pub const ENTRY_BYTES_MAX: usize = 1 << 20;

/// Entries of one message. [`APPEND_BYTES`] of the smallest commands are fewer; without this limit
/// a message of empty entries would take fifty times its size when it is decoded.
pub const MESSAGE_ENTRIES_MAX: usize = 1 << 16;

/// A message is closed when its entries have this many bytes: large enough that a follower's disk
/// limits how fast it catches up, small enough that a heartbeat does not wait.
pub const APPEND_BYTES: usize = 1 << 20;

/// Unacknowledged messages with entries to one follower. Times [`APPEND_BYTES`], that is what one
/// slow follower can make the leader's sockets hold.
pub const INFLIGHT_MAX: usize = 64;

/// Bytes of uncommitted proposals in the leader's log. Above it proposals are dropped, so that a
/// leader without a majority does not fill its memory and its disk.
pub const UNCOMMITTED_BYTES: usize = 16 << 20;

/// With up to this many uncommitted entries a leader appends a proposal at once, so a few writers never
/// wait for each other.
pub const UNCOLLECTED_MAX: u64 = 16;

/// Bytes of proposals from which on a leader does not collect more: copying them costs more than the batch.
pub const COLLECTED_BYTES: usize = 256 << 10;

/// Bytes of committed entries that are applied in one step, so that replaying a long log does not
/// copy all of it at once.
pub const APPLY_BYTES: usize = 4 << 20;

/// Read index requests that wait for a majority at the leader. Dropped ones are repeated.
pub const READS_MAX: usize = 4096;

/// Nodes of a cluster, voters and learners. A vote asks all voters, an entry goes to all.
pub const MEMBERS_MAX: usize = 64;

/// Numbers of removed nodes that are remembered, so that none is used twice. 8 bytes each in every
/// snapshot; at the limit no more nodes can be removed.
pub const REMOVED_MAX: usize = 4096;

/// Removed nodes whose data is remembered: those with the greatest numbers, so that a node that
/// returns can be notified, and removing one twice is no error. With [`ABOUT_BYTES_MAX`] each they
/// are 64 KiB in every snapshot.
pub const DEPARTED_MAX: usize = 64;

/// Bytes of a node's data in the membership: its name and its address.
pub const ABOUT_BYTES_MAX: usize = 1024;

/// The greatest index and term. They are counted up from 0, so greater ones are forged or damaged;
/// below the limit sums do not overflow.
pub const NUMBER_MAX: u64 = 1 << 62;

const _: () = assert!(APPEND_BYTES + ENTRY_BYTES_MAX < MESSAGE_BYTES_MAX);
const _: () = assert!(UNCOMMITTED_BYTES >= APPEND_BYTES + ENTRY_BYTES_MAX);
