//! The rate of a simulated peer: an encoder's frames, a slow reader, a stream of requests.

use std::time::{Duration, Instant};

/// Runs the steps of a loop at a fixed rate. A late step is not delayed, so the loop catches up.
///
/// It shapes load. To wait for a state, use [`until`](super::until()); to check that a state lasts,
/// use [`stays`](super::stays).
#[derive(Debug)]
pub struct Cadence {
    period: Duration,
    next: Instant,
}

impl Cadence {
    /// The first step is due at once.
    #[must_use]
    pub fn every(period: Duration) -> Self {
        let next = Instant::now();
        Self { period, next }
    }

    /// Blocks until the next step is due.
    pub fn tick(&mut self) {
        std::thread::sleep(self.advance().saturating_duration_since(Instant::now()));
    }

    /// Like [`Self::tick`], in a task.
    pub async fn tick_async(&mut self) {
        tokio::time::sleep_until(self.advance().into()).await;
    }

    fn advance(&mut self) -> Instant {
        let due = self.next;
        self.next += self.period;
        due
    }
}
