//! The dates of segments.

use crate::limits::LEAP_MS;

/// Milliseconds by which the date of a cut may be moved towards the clock of the machine.
const DRIFT_MS: u64 = 5;

/// If the clock is further ahead, it was set, or the publisher was stopped.
const BEHIND_MS: u64 = 10_000;

/// The wall clock, without its steps back: after one, it continues from the time that it had reached.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Wall {
    /// The last reading of the wall clock.
    read_ms: u64,
    /// By how much the wall clock was set back.
    offset_ms: u64,
}

impl Wall {
    /// Smaller steps than [`LEAP_MS`] remain.
    pub(super) const fn read(&mut self, now_ms: u64) -> u64 {
        let step = now_ms.abs_diff(self.read_ms);
        if step >= LEAP_MS {
            self.offset_ms = match now_ms < self.read_ms {
                true => self.offset_ms + step,
                false => self.offset_ms.saturating_sub(step),
            };
        }
        self.read_ms = now_ms;
        now_ms + self.offset_ms
    }
}

/// The date of a segment that would begin at `due_ms` if the encoder's clock were exact.
pub(super) fn date(due_ms: u64, now_ms: u64) -> u64 {
    match now_ms > due_ms + BEHIND_MS {
        true => now_ms,
        false => now_ms.clamp(due_ms.saturating_sub(DRIFT_MS), due_ms + DRIFT_MS),
    }
}
