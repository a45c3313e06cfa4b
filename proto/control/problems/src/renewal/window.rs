//! Renewal information (RFC 9773): when to ask for it, and which time of its window to take.

use std::ops::Range;
use std::time::Duration;

/// The time between questions, unless the authority names one.
const ASK_EVERY: Duration = Duration::from_hours(6);

/// The limits of the time that the authority names (RFC 9773, 4.3.2).
const ASK_EVERY_MIN: Duration = Duration::from_mins(1);
const ASK_EVERY_MAX: Duration = Duration::from_hours(24);

/// The pauses after failed questions.
const AFTER_FAILURE: model::Backoff = model::Backoff {
    first: ASK_EVERY_MIN,
    longest: ASK_EVERY,
};

/// The result of asking the authority when to renew a certificate.
#[derive(Clone, Debug)]
pub enum Answer {
    /// The authority suggests a period.
    Window {
        /// Seconds since 1970.
        seconds: Range<u64>,
        /// When to ask again.
        retry_after: Option<Duration>,
    },
    /// The authority has no renewal information.
    Unsupported,
    /// No valid answer has come. An earlier window stays in force.
    Failed,
}

/// What the authority has suggested for one certificate.
#[derive(Clone, Debug, Default)]
pub(super) struct Suggestion {
    time: Option<u64>,
    /// The uptime of the next question.
    ask_at: Duration,
    failures: usize,
}

impl Suggestion {
    /// When to renew, in seconds since 1970.
    pub(super) const fn time(&self) -> Option<u64> {
        self.time
    }

    pub(super) fn is_due(&self, uptime: Duration) -> bool {
        uptime >= self.ask_at
    }

    /// Returns the time of the renewal if it has changed.
    pub(super) fn handle_answer(
        &mut self,
        answer: Answer,
        seed: u64,
        uptime: Duration,
    ) -> Option<u64> {
        let before = self.time;
        let pause = match answer {
            Answer::Window {
                seconds,
                retry_after,
            } if !seconds.is_empty() => {
                self.time = Some(seconds.start + seed % (seconds.end - seconds.start));
                self.failures = 0;
                retry_after.map_or(ASK_EVERY, |it| it.clamp(ASK_EVERY_MIN, ASK_EVERY_MAX))
            }
            Answer::Unsupported => ASK_EVERY,
            Answer::Window { .. } | Answer::Failed => {
                self.failures += 1;
                AFTER_FAILURE.after(self.failures)
            }
        };
        self.ask_at = uptime + pause;
        self.time.filter(|_| self.time != before)
    }
}
