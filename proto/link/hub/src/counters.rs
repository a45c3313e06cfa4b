//! The counters of an origin.

use std::sync::atomic::{AtomicU64, Ordering};

/// The counters of one origin.
#[derive(Debug, Default)]
pub struct Counters {
    /// Frames added to a backlog.
    pub frames_in: Counter,
    /// Bytes of payload received in frames, including ignored ones.
    pub bytes_in: Counter,
    /// Frames of unknown or ended publications, and duplicates.
    pub frames_ignored: Counter,
    /// Frames sent, configurations in force included.
    pub frames_out: Counter,
    /// Bytes of payload sent.
    pub bytes_out: Counter,
    /// Frames that subscriptions skipped because they lagged.
    pub frames_skipped: Counter,
    /// Batches sent.
    pub batches_out: Counter,
    /// Backlogs dropped because the memory limit was reached.
    pub backlogs_shed: Counter,
    /// Bytes of recordings that were written.
    pub recorded_bytes: Counter,
    /// Links closed because the edge violated the protocol.
    pub links_faulted: Counter,
}

/// A number that only grows.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds to it.
    pub fn add(&self, n: u64) {
        self.0.fetch_add(n, Ordering::Relaxed);
    }

    /// The sum so far.
    #[must_use]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
