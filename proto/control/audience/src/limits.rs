//! How often the audience is counted and stored, and how much of it is kept.

/// Milliseconds between two counts: the usual length of an HLS segment.
pub const COUNT_EVERY_MS: u64 = 2_000;

/// A count stands for the time since the previous one, up to this long. A frozen edge delays a count by 3 s.
pub const MEASURED_MAX_MS: u64 = 10_000;

/// The longest pause in counting that is filled in, if one publish has lasted through it. The lower of the counts before and after the
/// pause is used. A change of leader causes a pause of up to [`SAVE_MAX_MS`] plus an election.
pub const BRIDGED_MAX_MS: u64 = 120_000;

/// A new leader whose clock is behind by up to this much waits until it has caught up. A greater step begins a new broadcast.
pub const SKEW_MAX_MS: u64 = 60_000;

/// A smaller step of the leader's own clock leaves the dates of broadcasts as they are.
pub const STEP_MIN_MS: u64 = 2_000;

/// A beginning, an end, a new peak and the departure of the last viewer are stored this long after the row's previous write.
pub const SAVE_URGENT_MS: u64 = 3_500;

/// Other changes are stored after a tenth of the time on air, but no sooner than this.
pub const SAVE_MIN_MS: u64 = 10_000;

/// The longest interval between writes of a row, and the interval of a broadcast without viewers.
pub const SAVE_MAX_MS: u64 = 60_000;

/// The most broadcasts that are written after one count, and the most that are removed. With many streams, each broadcast is written less
/// often.
pub const WRITES_MAX: usize = 4;

/// Samples of one broadcast. A longer broadcast gets longer steps.
pub const SAMPLES_MAX: u64 = 288;

/// Protocols that a broadcast distinguishes: all that edges have, and `other`.
pub const PROTOCOLS_MAX: usize = 10;

/// Qualities that a broadcast distinguishes, including `other`. The limits of samples and names make a row fit the ledger.
pub const QUALITIES_MAX: usize = 8;

/// Bytes of the name of a protocol or a quality. A longer name counts as `other`.
pub const NAME_MAX: usize = 64;

/// Broadcasts whose audience is kept. A list of the API reads all of them. Unwatched broadcasts are removed first, then the oldest.
pub const BROADCASTS_MAX: usize = 5_000;

/// Bytes of all kept broadcasts, which every origin has in memory and in its snapshots.
pub const BYTES_MAX: usize = 16 << 20;

/// Broadcasts that the leader has in memory: those on air, those that may be continued, and those that wait for their write.
pub const TRACKED_MAX: usize = 4_096;

/// How often the table is compared with its limits while broadcasts are written.
pub const REVIEW_EVERY_MS: u64 = 30_000;

/// Seconds that the history of the totals reaches back.
pub const HISTORY_SECONDS: u64 = 30 * 86_400;
