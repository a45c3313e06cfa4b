//! How busy the script of an instance is, for operators.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fabric::v1::ScriptFigures;

/// Counts the events of an instance.
#[derive(Default)]
pub(super) struct Load {
    queued: AtomicU64,
    handled: AtomicU64,
    refused: AtomicU64,
    waiting_most: AtomicU64,
    busy_us: AtomicU64,
    longest_us: AtomicU64,
}

impl Load {
    /// An event waits for the script.
    pub(super) fn queue(&self) {
        let queued = self.queued.fetch_add(1, Ordering::Relaxed) + 1;
        let waiting = queued.saturating_sub(self.handled.load(Ordering::Relaxed));
        self.waiting_most.fetch_max(waiting, Ordering::Relaxed);
    }

    /// An event had no room.
    pub(super) fn refuse(&self) {
        self.refused.fetch_add(1, Ordering::Relaxed);
    }

    /// How many events had no room since the last call.
    pub(super) fn take_refused(&self) -> u64 {
        self.refused.swap(0, Ordering::Relaxed)
    }

    /// The script has handled an event.
    pub(super) fn finish(&self, took: Duration) {
        let took = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.handled.fetch_add(1, Ordering::Relaxed);
        self.busy_us.fetch_add(took, Ordering::Relaxed);
        self.longest_us.fetch_max(took, Ordering::Relaxed);
    }

    pub(super) fn figures(&self) -> ScriptFigures {
        let handled = self.handled.load(Ordering::Relaxed);
        ScriptFigures {
            handled,
            busy_us: self.busy_us.load(Ordering::Relaxed),
            longest_us: self.longest_us.load(Ordering::Relaxed),
            waiting: self.queued.load(Ordering::Relaxed).saturating_sub(handled),
            waiting_most: self.waiting_most.load(Ordering::Relaxed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_wait_until_they_are_handled() {
        let load = Load::default();
        (0..3).for_each(|_| load.queue());
        load.finish(Duration::from_millis(2));
        load.finish(Duration::from_millis(1));
        load.queue();
        let figures = load.figures();
        assert_eq!((figures.waiting, figures.waiting_most), (2, 3));
        assert_eq!((figures.busy_us, figures.longest_us), (3000, 2000));
    }
}
