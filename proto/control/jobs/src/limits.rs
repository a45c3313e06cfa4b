//! Bounds of jobs, each with its reason.

use std::time::Duration;

/// Rules in one configuration, and rules from the API. Every edge is told about all of them. A further rule is refused.
pub const RULES_MAX: usize = 1_000;

/// Jobs in a cluster that viewers cause, and again as many others. Further jobs wait, and raise a problem. The limit also ends a
/// loop through a server that does not pass on the `Via` of a stream.
pub const JOBS_MAX: usize = 4_000;

/// Trials that one address may cause at a time. A trial is a pull under a pattern that has delivered no media yet. A wall of
/// cameras comes up in groups of this size.
pub const TRIALS_PER_ADDRESS: usize = 8;

/// Trials of one rule. Each is a connection to the rule's source.
pub const TRIALS_PER_RULE: usize = 32;

/// Trials at one worker. Each may be a child process. It is more than one rule can take.
pub const TRIALS_PER_WORKER: usize = 48;

/// A trial that fails keeps its slot until this long after its beginning, and its worker begins no other attempt for this long.
pub const TRIAL_PAUSE: Duration = Duration::from_secs(4);

/// Names whose failure the scheduler remembers, and again as many that have delivered.
pub const NAMES_REMEMBERED: usize = 4_096;

/// Streams without a pull that an edge reports for one address.
pub const WAITING_PER_ADDRESS: usize = 128;

/// Streams without a pull that an edge reports in all.
pub const WAITING_MAX: usize = 1_024;

/// Bytes of a URL, and of a key. Signed URLs have some hundred.
pub const URL_MAX: usize = 2_048;

/// URLs of one pull, and entries in each list of a job rule for qualities.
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

/// After the leader has answered a report, a worker does not renew its leases for this long. If the next answer is missing,
/// two requests to the Raft log still fit in before [`SILENT_AFTER`].
pub const REST_AFTER_ANSWER: Duration = Duration::from_millis(1_500);

/// A job that needs a new connection reports the error `lease` if the Raft log has not confirmed its lease within this time.
pub const CONFIRMED_WITHIN: Duration = Duration::from_secs(5);

/// The pause of a push whose destination has another publisher, such as the dead connection of a lost worker.
pub const BUSY_PAUSE: Duration = Duration::from_secs(2);

/// A source, a destination or FFmpeg has failed if it makes no progress for this long.
pub const STALL: Duration = Duration::from_secs(10);

/// How long the Raft log may take to grant a free lease. An exchange that waits longer follows another edge.
pub const GRANTED_WITHIN: Duration = Duration::from_millis(200);
