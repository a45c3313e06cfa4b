//! Limits on streams and links, each with its reason.

use std::time::Duration;

/// The limits that an origin's configuration sets. The keys of the table `limits` there describe them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the configuration describes the fields")]
pub struct Limits {
    pub links: usize,
    pub streams: usize,
    pub publications_per_link: usize,
    pub subscriptions_per_link: usize,
    pub control_per_link: usize,
    pub backlog: media::Limits,
    pub many_streams: usize,
    pub backlog_total: usize,
    pub publication_credit: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            links: 256,
            streams: 10_000,
            publications_per_link: 10_000,
            subscriptions_per_link: 10_000,
            control_per_link: 32_768,
            backlog: media::Limits::DEFAULT,
            many_streams: 8,
            backlog_total: 2 << 30,
            publication_credit: messages::LINK_CREDIT,
        }
    }
}

/// Unread frames after which the recorder does not wait for its next round. In real time a round has some 50.
pub const HURRY_FRAMES: u64 = 128;

/// The recorder is also woken early when its unread bytes exceed the backlog's limit divided by this number.
pub const HURRY_PARTS: u64 = 4;

/// Publishes of one stream that are kept until all subscribers have read them to the end. If a
/// publisher reconnects faster than they read, the oldest is dropped.
pub const INCARNATIONS_MAX: usize = 4;

/// Batches whose time of receipt is kept for each publish. At 30 batches a second they span the 8 s
/// of the backlog; subscribers that lag further measure no latency.
pub const INGEST_TIMES_MAX: usize = 256;

/// Bytes that a frame counts in addition to its payload where subscriptions take turns: about the
/// size of its header on the wire. Without it, a stream of empty frames would never end its turn.
pub const FRAME_OVERHEAD: usize = 64;

/// Bytes that one subscription reads before the next one. A quarter of a batch: four busy streams
/// share each batch, and a lock is taken once for tens of frames.
pub const QUANTUM: usize = messages::BATCH_BYTES / 4;

/// How long the last frames of a publish are accepted after the log has freed its name. The log and the
/// link are separate paths between an edge and its origin, and a congested link is seconds behind.
pub const LAST_FRAMES_GRACE: Duration = Duration::from_secs(10);

/// As [`LAST_FRAMES_GRACE`], once the log has a later publish of the name: viewers are waiting for that one.
pub const SUPERSEDED_GRACE: Duration = Duration::from_secs(1);

const _: () = assert!(QUANTUM > 0 && QUANTUM <= messages::BATCH_BYTES);
