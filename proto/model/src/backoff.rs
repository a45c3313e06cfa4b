//! Pauses between attempts that keep failing.

use std::time::Duration;

/// Exponential backoff. The caller counts the failures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    /// The pause after the first failure. It doubles with each further failure.
    pub first: Duration,
    /// The longest pause.
    pub longest: Duration,
}

impl Backoff {
    /// The pause after this many failures in a row; zero if there was none.
    #[must_use]
    pub fn after(&self, failures: usize) -> Duration {
        let Some(doublings) = failures.checked_sub(1) else {
            return Duration::ZERO;
        };
        let doublings = u32::try_from(doublings).unwrap_or(u32::MAX);
        let factor = 1_u32.checked_shl(doublings).unwrap_or(u32::MAX);
        self.first.saturating_mul(factor).min(self.longest)
    }

    /// A pause that is up to a quarter shorter, depending on `random`, so that those who fail together do not return together.
    #[must_use]
    pub fn jittered(pause: Duration, random: u8) -> Duration {
        pause - pause * u32::from(random) / 1_024
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_doubles_up_to_the_longest_and_never_overflows() {
        let backoff = Backoff {
            first: Duration::from_secs(1),
            longest: Duration::from_secs(5),
        };
        let pauses = [0, 1, 2, 3, 4, 33, usize::MAX].map(|it| backoff.after(it).as_secs());
        assert_eq!(pauses, [0, 1, 2, 4, 5, 5, 5]);
    }

    #[test]
    fn jitter_is_bounded() {
        let pauses = [0, 128, 255].map(|random| Backoff::jittered(Duration::from_secs(1), random));
        assert_eq!(pauses.map(|pause| pause.as_millis()), [1_000, 875, 750]);
    }
}
