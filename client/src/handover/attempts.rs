//! Pauses between the attempts to follow reconnect requests.

use std::time::{Duration, Instant};

use crate::limits::{FOLLOW_PAUSE, FOLLOW_PAUSE_MAX};

const PAUSES: model::Backoff = model::Backoff {
    first: FOLLOW_PAUSE,
    longest: FOLLOW_PAUSE_MAX,
};

/// The pauses between one client's attempts. The state is passed on from each attempt to the next,
/// also to those of a later request, so that a client is slowed down by servers that accept and
/// then reject it, too.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Attempts {
    /// Attempts since the last stable connection.
    count: usize,
    /// Since when the last attempt's connection has been open.
    since: Option<Instant>,
}

impl Attempts {
    /// After a request of a server: the first attempt is made at once if the connection was stable.
    pub(super) fn requested(self, now: Instant) -> Self {
        if self.is_stable(now) {
            return Self::default();
        }
        self
    }

    /// After an attempt whose connection turned out to be useless. The next one waits in any case.
    pub(super) fn failed(self, now: Instant) -> Self {
        let count = match self.is_stable(now) {
            true => 1,
            false => self.count.max(1),
        };
        Self { count, since: None }
    }

    /// Begins an attempt. Returns the pause before it, without jitter.
    pub(super) fn begin(&mut self) -> Duration {
        let pause = PAUSES.after(self.count);
        self.count += 1;
        self.since = None;
        pause
    }

    /// The attempt was accepted.
    pub(super) const fn accepted(&mut self, now: Instant) {
        self.since = Some(now);
    }

    /// A connection is stable after the longest pause. A server that rejects its clients earlier
    /// never counts as stable, and one that does so later is not tried more often for it.
    fn is_stable(self, now: Instant) -> bool {
        let lasted = |since| now.saturating_duration_since(since);
        self.since
            .is_some_and(|since| lasted(since) >= FOLLOW_PAUSE_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Makes an attempt that is accepted. Returns the pause before it.
    fn accepted(attempts: &mut Attempts, now: &mut Instant) -> Duration {
        let pause = attempts.begin();
        *now += pause;
        attempts.accepted(*now);
        pause
    }

    #[test]
    fn each_attempt_waits_longer_whatever_caused_it() {
        let mut now = Instant::now();
        let mut attempts = Attempts::default().requested(now);
        assert_eq!(accepted(&mut attempts, &mut now), Duration::ZERO);
        // Rejected at once.
        attempts = attempts.failed(now);
        assert_eq!(accepted(&mut attempts, &mut now), FOLLOW_PAUSE);
        // Redirected at once.
        attempts = attempts.requested(now);
        assert_eq!(accepted(&mut attempts, &mut now), FOLLOW_PAUSE * 2);
        attempts = attempts.failed(now);
        // Not accepted at all.
        assert_eq!(attempts.begin(), FOLLOW_PAUSE * 4);
        for _ in 0..10 {
            accepted(&mut attempts, &mut now);
            attempts = attempts.failed(now);
        }
        assert_eq!(attempts.begin(), FOLLOW_PAUSE_MAX);
    }

    #[test]
    fn only_a_stable_connection_resets_the_pause() {
        let mut now = Instant::now();
        let mut attempts = Attempts::default();
        for _ in 0..3 {
            accepted(&mut attempts, &mut now);
            attempts = attempts.failed(now);
        }
        accepted(&mut attempts, &mut now);
        let short = now + FOLLOW_PAUSE_MAX - Duration::from_millis(1);
        assert_eq!(attempts.requested(short).begin(), FOLLOW_PAUSE * 8);
        assert_eq!(attempts.failed(short).begin(), FOLLOW_PAUSE * 8);
        let long = now + FOLLOW_PAUSE_MAX;
        assert_eq!(attempts.requested(long).begin(), Duration::ZERO);
        assert_eq!(attempts.failed(long).begin(), FOLLOW_PAUSE);
    }
}
