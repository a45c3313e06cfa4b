//! Decides how long a busy worker leaves a camera's packets in the socket, because a wake-up costs more than a frame.

use std::time::Duration;

/// A pause is this many times the rest of the thread, which grows with its load.
const RESTS: u32 = 50;

/// The longest pause. Frames are delayed by half of it on average.
const PAUSE_MAX: Duration = Duration::from_millis(130);

/// A pause ends before more bytes than this are expected, so that TCP's window stays open.
const BYTES_MAX: f64 = 48.0 * 1024.0;

/// The bit rate is measured over this time. So a connection begins without pauses, and the arrival of its first packets can
/// align audio and video.
const WINDOW: Duration = Duration::from_secs(3);

/// See the [module](self). Times count from the beginning of the connection.
#[derive(Debug, Default)]
pub struct Pauses {
    bytes: usize,
    since: Duration,
    /// How long the camera took for [`BYTES_MAX`] in the last window, up to [`PAUSE_MAX`].
    longest: Option<Duration>,
}

impl Pauses {
    /// These bytes were read.
    pub const fn count(&mut self, bytes: usize) {
        self.bytes = self.bytes.saturating_add(bytes);
    }

    /// The socket is empty. Returns how long it need not be read.
    pub fn next(&mut self, rest: Duration, now: Duration) -> Option<Duration> {
        let passed = now.saturating_sub(self.since);
        if passed >= WINDOW {
            let bytes = std::mem::take(&mut self.bytes) as f64;
            let longest = passed.mul_f64(BYTES_MAX / bytes.max(BYTES_MAX));
            (self.since, self.longest) = (now, Some(longest.min(PAUSE_MAX)));
        }
        Some(self.longest?.min(RESTS * rest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pause_ms(bits_per_second: usize, rest_ms: u64) -> u128 {
        let (mut pauses, rest) = (Pauses::default(), Duration::from_millis(rest_ms));
        pauses.count(3 * bits_per_second / 8);
        assert_eq!(pauses.next(rest, WINDOW / 2), None);
        pauses.next(rest, WINDOW).unwrap().as_millis()
    }

    #[test]
    fn a_pause_grows_with_the_load_and_shrinks_with_the_bit_rate() {
        assert_eq!(pause_ms(500_000, 1), 50);
        assert_eq!(pause_ms(500_000, 4), 130);
        assert_eq!(pause_ms(0, 4), 130);
        assert_eq!(pause_ms(16_000_000, 4), 24);
    }
}
