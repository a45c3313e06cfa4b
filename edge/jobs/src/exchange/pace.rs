//! When the past of a stream is sent.

use std::time::Duration;

use model::MediaTime;
use tokio::time::Instant;

/// How much faster than in real time the past of a stream is sent: members must find out who sends them what, and viewers
/// with little bandwidth must not skip it.
const SPEED: u32 = 8;

/// A longer wait is due to a clock that jumps.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// The time of the first frame, and when it was sent.
#[derive(Debug, Default)]
pub(super) struct Pace(Option<(MediaTime, Instant)>);

impl Pace {
    /// When to send a frame, if not now.
    pub(super) fn due(&mut self, time: MediaTime, now: Instant) -> Option<Instant> {
        let (first, began) = *self.0.get_or_insert((time, now));
        let passed = Duration::from_millis(time.0.saturating_sub(first.0));
        let due = began + passed / SPEED;
        if due > now + WAIT_MAX {
            self.0 = Some((time, now));
        }
        (due > now && due <= now + WAIT_MAX).then_some(due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_past_is_sent_faster_than_the_present_and_jumps_do_not_stop_the_stream() {
        let (mut pace, begin) = (Pace::default(), Instant::now());
        let mut wait = |time, at: u64| {
            let now = begin + Duration::from_millis(at);
            let due = pace.due(MediaTime(time), now);
            due.map(|due| (due - begin).as_millis())
        };
        assert_eq!(wait(5000, 0), None);
        assert_eq!(wait(5800, 10), Some(100));
        assert_eq!(wait(13_000, 990), Some(1000));
        // Live.
        assert_eq!(wait(20_000, 15_000), None);
        // The publisher's clock jumps.
        assert_eq!(wait(9_000_000, 15_040), None);
        assert_eq!(wait(9_000_080, 15_041), Some(15_050));
        assert_eq!(wait(40, 15_080), None);
    }
}
