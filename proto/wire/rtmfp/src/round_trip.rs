//! Round-trip times, and the timeouts derived from them (RFC 7016 §3.5.2.2).

use std::time::Duration;

/// Peers with shorter round trips are near. Those of a local network are far shorter, but
/// shorter times cannot be measured with the timestamps' resolution.
pub const NEAR: Duration = Duration::from_micros(4500);

/// The retransmission timeout before the first measurement (§3.5.2.2).
const TIMEOUT_INITIAL: Duration = Duration::from_secs(3);

/// The shortest retransmission timeout. It allows for an acknowledgement that is delayed by 200
/// ms.
pub const TIMEOUT_MIN: Duration = Duration::from_millis(250);

/// The upper limit of the exponential backoff.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(10);

/// How long the far end may delay an acknowledgement.
pub const ACKNOWLEDGEMENT_DELAY: Duration = Duration::from_millis(200);

/// The number of measurements that decide whether there is a queue. The shortest counts,
/// because a peer or a radio link may delay single packets.
const RECENT: usize = 8;

/// The tolerated delay, as a fraction of the shortest round trip. RFC 9406 ends slow start by
/// the same measure.
const QUEUE_PART: u32 = 8;

/// The least tolerated delay: two ticks of the timestamps.
const QUEUE_MIN: Duration = Duration::from_millis(8);

/// The shortest round trip is forgotten after one to two times this many measurements, because
/// a route may become longer. Video causes about 80 measurements per second, so this is six
/// minutes; RFC 6817 suggests ten.
const HISTORY: u16 = 30_000;

/// Round-trip time and the timeouts derived from it (§3.5.2.2).
#[derive(Clone, Debug)]
pub struct RoundTrip {
    smoothed: Option<Duration>,
    /// The shortest on this path.
    least: Duration,
    /// The shortest of the newest measurements, and their number, which is below [`HISTORY`].
    newer: (Duration, u16),
    recent: [Duration; RECENT],
    /// Index for the next measurement.
    next: usize,
    variance: Duration,
    measured_timeout: Duration,
    timeout: Duration,
}

impl Default for RoundTrip {
    fn default() -> Self {
        Self {
            smoothed: None,
            least: Duration::MAX,
            newer: (Duration::MAX, 0),
            recent: [Duration::MAX; RECENT],
            next: 0,
            variance: Duration::ZERO,
            measured_timeout: TIMEOUT_MIN,
            timeout: TIMEOUT_INITIAL,
        }
    }
}

impl RoundTrip {
    /// The smoothed round-trip time, once one was measured.
    #[must_use]
    pub const fn smoothed(&self) -> Option<Duration> {
        self.smoothed
    }

    /// Whether the peer is [`NEAR`].
    #[must_use]
    pub fn is_near(&self) -> bool {
        self.smoothed.is_some_and(|smoothed| smoothed < NEAR)
    }

    /// Whether packets wait in a queue: all recent round trips are longer than the path needs.
    #[must_use]
    pub fn has_queue(&self) -> bool {
        let recent = self.recent.iter().min().copied().unwrap_or_default();
        let margin = (self.least / QUEUE_PART).max(QUEUE_MIN);
        recent > self.least.saturating_add(margin)
    }

    /// The effective retransmission timeout, including backoff.
    #[must_use]
    pub const fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Adds a measurement, and ends the backoff.
    pub fn handle_sample(&mut self, sample: Duration) {
        self.least = self.least.min(sample);
        self.newer = (self.newer.0.min(sample), self.newer.1 + 1);
        if self.newer.1 == HISTORY {
            self.least = self.newer.0;
            self.newer = (Duration::MAX, 0);
        }
        self.recent[self.next] = sample;
        self.next = (self.next + 1) % RECENT;
        let smoothed = if let Some(smoothed) = self.smoothed {
            self.variance = (self.variance * 3 + smoothed.abs_diff(sample)) / 4;
            (smoothed * 7 + sample) / 8
        } else {
            self.variance = sample / 2;
            sample
        };
        self.smoothed = Some(smoothed);
        self.measured_timeout = smoothed + self.variance * 4 + ACKNOWLEDGEMENT_DELAY;
        self.timeout = self.measured_timeout.max(TIMEOUT_MIN);
    }

    /// Increases the timeout by the square root of two, because nothing was acknowledged in
    /// time.
    pub fn back_off(&mut self) {
        let longer = self.timeout * 14_142 / 10_000;
        self.timeout = longer.min(TIMEOUT_MAX).max(self.measured_timeout);
    }

    /// Ends the backoff without a measurement, after a change of the path.
    pub fn restore(&mut self) {
        self.least = Duration::MAX;
        self.newer = (Duration::MAX, 0);
        self.recent = [Duration::MAX; RECENT];
        self.timeout = self.measured_timeout.max(TIMEOUT_MIN);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longer_round_trips_show_a_queue() {
        let ms = Duration::from_millis;
        let mut trip = RoundTrip::default();
        assert!(!trip.has_queue());
        for sample in [100, 104, 160, 110, 100, 130, 111, 180] {
            trip.handle_sample(ms(sample));
            assert!(!trip.has_queue(), "{sample}");
        }
        for (count, sample) in (1..).zip([113, 120, 140, 113, 150, 180, 120, 115, 116]) {
            trip.handle_sample(ms(sample));
            assert_eq!(trip.has_queue(), count >= 7, "{count}");
        }
        trip.restore();
        trip.handle_sample(ms(300));
        assert!(!trip.has_queue(), "another path");
    }

    #[test]
    fn a_longer_route_does_not_count_as_a_queue_forever() {
        let mut trip = RoundTrip::default();
        trip.handle_sample(Duration::from_millis(20));
        for count in 1..=2 * u32::from(HISTORY) {
            trip.handle_sample(Duration::from_millis(80));
            let is_early = (10..u32::from(HISTORY) - 1).contains(&count);
            assert!(!is_early || trip.has_queue(), "{count}");
        }
        assert!(!trip.has_queue());
    }

    #[test]
    fn the_timeout_follows_measurements_and_backs_off_to_ten_seconds() {
        let mut trip = RoundTrip::default();
        assert_eq!(trip.timeout(), Duration::from_secs(3));
        trip.handle_sample(Duration::from_millis(100));
        assert_eq!(trip.timeout(), Duration::from_millis(500));
        trip.handle_sample(Duration::from_millis(180));
        assert_eq!(trip.smoothed(), Some(Duration::from_millis(110)));
        assert_eq!(trip.variance, Duration::from_micros(57_500));
        trip.back_off();
        assert_eq!(trip.timeout(), Duration::from_millis(540) * 14_142 / 10_000);
        for _ in 0..20 {
            trip.back_off();
        }
        assert_eq!(trip.timeout(), TIMEOUT_MAX);
        trip.handle_sample(Duration::from_millis(100));
        assert!(trip.timeout() < Duration::from_secs(1));
    }
}
