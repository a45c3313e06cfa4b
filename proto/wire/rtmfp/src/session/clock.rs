//! Timestamps and their echoes (RFC 7016 §3.5.2.2).

use std::time::{Duration, Instant};

/// The resolution of timestamps.
const TICK_MS: u128 = 4;

/// An echo of an older timestamp would be ambiguous.
const ECHO_FOR: Duration = Duration::from_secs(128);

/// This end's clock, and the far end's last timestamp.
#[derive(Debug)]
pub(super) struct Clock {
    origin: Instant,
    /// The far end's newest timestamp, and when it arrived.
    far: Option<(u16, Instant)>,
    last_echo: Option<u16>,
}

impl Clock {
    /// Starts the clock at `origin`.
    pub(super) const fn new(origin: Instant) -> Self {
        Self {
            origin,
            far: None,
            last_echo: None,
        }
    }

    /// The timestamp of a packet sent at `now`.
    pub(super) fn timestamp(&self, now: Instant) -> u16 {
        ticks(now.saturating_duration_since(self.origin))
    }

    /// The echo in a packet sent at `now`. Every packet has one; the far end measures only when
    /// it changes.
    pub(super) fn echo(&self, now: Instant) -> Option<u16> {
        let (timestamp, at) = self.far?;
        let elapsed = now.saturating_duration_since(at);
        (elapsed <= ECHO_FOR).then(|| timestamp.wrapping_add(ticks(elapsed)))
    }

    /// Handles the timestamp of a received packet.
    pub(super) fn handle_timestamp(&mut self, timestamp: u16, now: Instant) {
        let known = self
            .far
            .filter(|(_, at)| now.saturating_duration_since(*at) <= ECHO_FOR);
        if known.is_none_or(|(last, _)| last != timestamp) {
            self.far = Some((timestamp, now));
        }
    }

    /// Handles the echo in a received packet. Returns the round-trip time.
    pub(super) fn handle_echo(&mut self, echo: u16, now: Instant) -> Option<Duration> {
        if self.last_echo == Some(echo) {
            return None;
        }
        self.last_echo = Some(echo);
        let ticks = self.timestamp(now).wrapping_sub(echo);
        // A larger difference means an echo from the future.
        (ticks <= 0x7fff).then(|| Duration::from_millis(u64::from(ticks) * 4))
    }
}

fn ticks(elapsed: Duration) -> u16 {
    u16::try_from((elapsed.as_millis() / TICK_MS) & 0xffff).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[allow(
        clippy::disallowed_methods,
        reason = "a test needs some instant to start from"
    )]
    fn start() -> Instant {
        Instant::now()
    }

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn an_echo_includes_the_time_since_the_timestamp() {
        let start = start();
        let mut clock = Clock::new(start);
        assert_eq!(clock.echo(start), None);
        clock.handle_timestamp(0xfffe, start + ms(10));
        assert_eq!(clock.echo(start + ms(13)), Some(0xfffe));
        assert_eq!(clock.echo(start + ms(26)), Some(2), "it wraps around");
        clock.handle_timestamp(0xfffe, start + ms(30));
        assert_eq!(clock.echo(start + ms(30)), Some(3), "the same one again");
        assert_eq!(clock.echo(start + ms(128_011)), None);
    }

    #[test]
    fn an_echo_measures_the_round_trip_once() {
        let start = start();
        let mut clock = Clock::new(start);
        let sent = clock.timestamp(start + ms(400));
        assert_eq!(sent, 100);
        assert_eq!(clock.handle_echo(sent, start + ms(480)), Some(ms(80)));
        assert_eq!(clock.handle_echo(sent, start + ms(900)), None);
        assert_eq!(clock.handle_echo(300, start + ms(900)), None, "the future");
    }

    #[test]
    fn timestamps_wrap_after_262_seconds() {
        let start = start();
        let mut clock = Clock::new(start);
        assert_eq!(clock.timestamp(start + ms(262_143)), 0xffff);
        assert_eq!(clock.timestamp(start + ms(262_144)), 0);
        let sent = clock.timestamp(start + ms(262_140));
        assert_eq!(clock.handle_echo(sent, start + ms(262_240)), Some(ms(100)));
    }
}
