//! The pauses between the attempts of a job.

use std::time::Duration;

use model::Backoff;

/// Counts failures in a row, and chooses the pause after each attempt.
#[derive(Debug)]
pub struct Retries {
    backoff: Backoff,
    /// The state of the generator for jitter.
    random: u64,
    failures: usize,
}

/// The pause after the second failure in a row. It doubles with each further one.
const FIRST_PAUSE: Duration = Duration::from_secs(1);

/// The pause after an attempt that has not failed, and after the first failure.
const BREATH: Duration = Duration::from_millis(50);

/// After an attempt of this length, earlier failures do not count.
const STABLE: Duration = Duration::from_secs(60);

/// The [`Failure::code`](crate::wire::Failure::code) of a push whose destination has another publisher under the name.
pub const BUSY: &str = "busy";

/// Whether a destination's refusal of a publish means [`BUSY`]. Servers send the same code for a wrong key, so the description
/// decides; that of nginx-rtmp is "Already publishing".
#[must_use]
pub fn is_busy(code: &str, description: &str) -> bool {
    let description = description.to_ascii_lowercase();
    let says = |words: &&str| description.contains(words);
    code == "NetStream.Publish.BadName" && ["already", "in use", "busy"].iter().any(says)
}

impl Retries {
    /// `longest` is the longest pause.
    #[must_use]
    pub const fn new(longest: Duration, seed: u64) -> Self {
        Self {
            backoff: Backoff {
                first: FIRST_PAUSE,
                longest,
            },
            random: seed,
            failures: 0,
        }
    }

    /// An attempt has ended after `lasted`. Returns the pause before the next one.
    pub fn pause(&mut self, has_failed: bool, lasted: Duration) -> Duration {
        if lasted >= STABLE || !has_failed {
            self.failures = 0;
        }
        let pause = self.backoff.after(self.failures).max(BREATH);
        self.failures += usize::from(has_failed);
        // Knuth's generator.
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        Backoff::jittered(pause, self.random.to_be_bytes()[0])
    }
}
