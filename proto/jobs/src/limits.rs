//! Bounds of jobs, each with its reason.

use std::time::Duration;

/// Rules in one configuration, and rules from the API. Every edge is told about all of them.
pub const RULES_MAX: usize = 1_000;

/// Jobs in a cluster. It also ends a loop through a server that does not pass on [`Via`](crate::via::Via).
pub const JOBS_MAX: usize = 4_000;

/// Bytes of a URL, and of a key. Signed URLs have some hundred.
pub const URL_MAX: usize = 2_048;

/// URLs of one pull, and entries in each list of a rule for renditions.
pub const LIST_MAX: usize = 8;

/// How often an edge reports while the cluster has rules.
pub const REPORT_EVERY: Duration = Duration::from_secs(1);

/// A worker without a report for this long may be frozen, and its jobs are offered to another one. It is longer than the
/// term of a lease.
pub const SILENT_AFTER: Duration = Duration::from_secs(3);

/// After the scheduler has changed a choice, reports of the earlier choice may arrive for this long.
pub const SETTLES_WITHIN: Duration = Duration::from_secs(3);

/// A pull on demand goes on for this long after its last viewer, who may only be reconnecting.
pub const PULL_LINGER: Duration = Duration::from_secs(10);

/// A push keeps its connection for this long after viewers were told that the stream has ended.
pub const PUSH_LINGER: Duration = Duration::from_secs(10);

/// How long a job whose lease is not confirmed keeps its connections without using them. That outlasts an election, and
/// still frees the name at a destination in time for the next worker.
pub const HOLD: Duration = Duration::from_secs(3);

/// A source, a destination or FFmpeg has failed if it makes no progress for this long.
pub const STALL: Duration = Duration::from_secs(10);

/// How long the Raft log may take to grant a free lease. An exchange that waits longer follows another edge.
pub const GRANTED_WITHIN: Duration = Duration::from_millis(200);
