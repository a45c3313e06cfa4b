//! How much a script may write to the log.

use std::time::{Duration, Instant};

/// Lines that an instance may write at once.
const AT_ONCE: u64 = 1000;

/// Lines a second that it may write for longer. A script that fails at every turn writes ten thousands.
const PER_SECOND: u64 = 100;

/// What an instance may still write.
pub(super) struct Voice {
    left: u64,
    since: Instant,
    missed: u64,
}

impl Voice {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            left: AT_ONCE,
            since: now,
            missed: 0,
        }
    }

    /// Whether the next line may be written. If so, returns how many were left out before it.
    pub(super) fn admit(&mut self, now: Instant) -> Option<u64> {
        // All lines of a second come together, so that a gap is named once and not at every line.
        let seconds = now.saturating_duration_since(self.since).as_secs();
        if seconds > 0 {
            self.since += Duration::from_secs(seconds);
            self.left = AT_ONCE.min(self.left + seconds.saturating_mul(PER_SECOND));
        }
        if self.left == 0 {
            self.missed += 1;
            return None;
        }
        self.left -= 1;
        Some(std::mem::take(&mut self.missed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_that_writes_too_much_is_heard_now_and_then() {
        let began = Instant::now();
        let mut voice = Voice::new(began);
        let mut admitted = |after_ms: u64, lines: u64| {
            let now = began + Duration::from_millis(after_ms);
            let heard: Vec<u64> = (0..lines).filter_map(|_| voice.admit(now)).collect();
            (
                heard.len() as u64,
                heard.first().copied(),
                heard.iter().sum(),
            )
        };
        assert_eq!(admitted(0, AT_ONCE + 50), (AT_ONCE, Some(0), 0));
        assert_eq!(admitted(999, 10), (0, None, 0));
        assert_eq!(admitted(1500, PER_SECOND + 7), (PER_SECOND, Some(60), 60));
        assert_eq!(admitted(2000, 1), (1, Some(7), 7));
        assert_eq!(admitted(3_600_000, 2 * AT_ONCE).0, AT_ONCE);
    }
}
