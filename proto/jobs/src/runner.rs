//! When a worker works on a job: only under its lease, and after failures with back-off.

use std::time::{Duration, Instant};

use crate::limits::HOLD;

/// Decides for one job at one worker. Call [`Self::poll`] whenever the lease changes, an attempt ends, or the time of the
/// last step has come.
#[derive(Debug)]
pub struct Runner {
    longest: Duration,
    /// The state of the generator for jitter.
    random: u64,
    /// Until when the lease was last usable; `None` if this worker has not had it.
    leased: Option<Instant>,
    /// When the attempt began.
    attempt: Option<Instant>,
    /// When the next one may begin.
    due: Option<Instant>,
    /// Failures in a row.
    failures: u32,
}

/// What is known of the lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It may be used until then.
    Until(Instant),
    /// It was not confirmed in time, but may still be.
    Suspended,
    /// It is not granted, or another worker may have had it.
    Absent,
}

/// What the worker does now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// It works on the attempt until then, and begins one if there is none.
    Work(Instant),
    /// It keeps the connections of the attempt until then, and moves no media.
    Hold(Instant),
    /// It has no attempt, until then or until the lease changes.
    Rest(Option<Instant>),
    /// It ends the attempt, gives the lease back, and requests it again.
    Reacquire,
}

/// The pause after the second failure in a row. It doubles with each further one.
const FIRST_PAUSE: Duration = Duration::from_secs(1);

/// The pause after an attempt that has not failed, and after the first failure.
const BREATH: Duration = Duration::from_millis(50);

/// After an attempt of this length, earlier failures do not count.
const STABLE: Duration = Duration::from_secs(60);

impl Runner {
    /// `longest` is the longest pause between attempts.
    #[must_use]
    pub const fn new(longest: Duration, seed: u64) -> Self {
        Self {
            longest,
            random: seed,
            leased: None,
            attempt: None,
            due: None,
            failures: 0,
        }
    }

    /// The next step.
    pub fn poll(&mut self, lease: Standing, now: Instant) -> Step {
        match (lease, self.leased) {
            (Standing::Until(until), _) if now < until => {
                self.leased = Some(until);
                if self.due.is_some_and(|due| now < due) {
                    return Step::Rest(self.due);
                }
                self.attempt.get_or_insert(now);
                Step::Work(until)
            }
            (Standing::Until(_) | Standing::Suspended, Some(until))
                if self.attempt.is_some() && now < until + HOLD =>
            {
                Step::Hold(until + HOLD)
            }
            (Standing::Absent, Some(_)) => {
                (self.leased, self.attempt) = (None, None);
                Step::Reacquire
            }
            (Standing::Until(_) | Standing::Suspended | Standing::Absent, _) => {
                self.attempt = None;
                Step::Rest(None)
            }
        }
    }

    /// The attempt has ended by itself.
    pub fn handle_end(&mut self, has_failed: bool, now: Instant) {
        let was_stable = self
            .attempt
            .take()
            .is_some_and(|began| now >= began + STABLE);
        if was_stable || !has_failed {
            self.failures = 0;
        }
        let pause = match self.failures.checked_sub(1) {
            Some(doublings) => (FIRST_PAUSE * (1 << doublings.min(10))).min(self.longest),
            None => BREATH,
        };
        self.failures += u32::from(has_failed);
        // Knuth's generator. Jobs that fail together must not return together.
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        let jitter = pause * u32::from(self.random.to_be_bytes()[0]) / 1_024;
        self.due = Some(now + pause.saturating_sub(jitter));
    }

    /// An operator has ended the attempt. The next one begins at once.
    pub fn restart(&mut self, now: Instant) {
        self.handle_end(false, now);
    }
}
