//! Pauses between the attempts to follow reconnect requests.

use std::hash::{BuildHasher as _, RandomState};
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
pub(crate) struct Backoff {
    /// Attempts since the last stable connection.
    attempts: usize,
    /// Since when the last attempt's connection has been open.
    since: Option<Instant>,
}

impl Backoff {
    /// After a request of a server: the first attempt is made at once if the connection was stable.
    pub(super) fn requested(self, now: Instant) -> Self {
        if self.is_stable(now) {
            return Self::default();
        }
        self
    }

    /// After an attempt whose connection turned out to be useless. The next one waits in any case.
    pub(super) fn failed(self, now: Instant) -> Self {
        let attempts = match self.is_stable(now) {
            true => 1,
            false => self.attempts.max(1),
        };
        Self {
            attempts,
            since: None,
        }
    }

    /// Begins an attempt. Returns the pause before it, to be [`jittered`].
    pub(super) fn attempt(&mut self) -> Duration {
        let pause = PAUSES.after(self.attempts);
        self.attempts += 1;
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

/// Between half of the pause and all of it, so that clients that were rejected together do not
/// return together.
pub(super) fn jittered(pause: Duration) -> Duration {
    let share = RandomState::new().hash_one(0_u8) % 512;
    pause / 2 + pause * u32::try_from(share).unwrap_or_default() / 1024
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Makes an attempt that is accepted. Returns the pause before it.
    fn accepted(backoff: &mut Backoff, now: &mut Instant) -> Duration {
        let pause = backoff.attempt();
        *now += pause;
        backoff.accepted(*now);
        pause
    }

    #[test]
    fn each_attempt_waits_longer_whatever_caused_it() {
        let mut now = Instant::now();
        let mut backoff = Backoff::default().requested(now);
        assert_eq!(accepted(&mut backoff, &mut now), Duration::ZERO);
        // Rejected at once.
        backoff = backoff.failed(now);
        assert_eq!(accepted(&mut backoff, &mut now), FOLLOW_PAUSE);
        // Redirected at once.
        backoff = backoff.requested(now);
        assert_eq!(accepted(&mut backoff, &mut now), FOLLOW_PAUSE * 2);
        backoff = backoff.failed(now);
        // Not accepted at all.
        assert_eq!(backoff.attempt(), FOLLOW_PAUSE * 4);
        for _ in 0..10 {
            accepted(&mut backoff, &mut now);
            backoff = backoff.failed(now);
        }
        assert_eq!(backoff.attempt(), FOLLOW_PAUSE_MAX);
    }

    #[test]
    fn only_a_stable_connection_resets_the_pause() {
        let mut now = Instant::now();
        let mut backoff = Backoff::default();
        for _ in 0..3 {
            accepted(&mut backoff, &mut now);
            backoff = backoff.failed(now);
        }
        accepted(&mut backoff, &mut now);
        let short = now + FOLLOW_PAUSE_MAX - Duration::from_millis(1);
        assert_eq!(backoff.requested(short).attempt(), FOLLOW_PAUSE * 8);
        assert_eq!(backoff.failed(short).attempt(), FOLLOW_PAUSE * 8);
        let long = now + FOLLOW_PAUSE_MAX;
        assert_eq!(backoff.requested(long).attempt(), Duration::ZERO);
        assert_eq!(backoff.failed(long).attempt(), FOLLOW_PAUSE);
    }

    #[test]
    fn pauses_differ_and_are_bounded() {
        let pause = Duration::from_secs(1);
        for _ in 0..100 {
            let jittered = jittered(pause);
            assert!(jittered >= pause / 2 && jittered <= pause);
        }
    }
}
