//! Detects lost peers: a silent peer gets a ping, and is lost if it remains silent.

use std::time::{Duration, Instant};

/// State of one peer.
///
/// ```text
///   active ── interval ──▶ PingRequest ── timeout ──▶ lost
///     ▲                         │
///     └───── any received data ◀┘
/// ```
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ping {
    interval: Duration,
    timeout: Duration,
    state: State,
}

#[derive(Clone, Copy, Debug)]
enum State {
    /// Last received data at this time.
    Active(Instant),
    /// Sent a ping at this time; nothing received since.
    Pinged(Instant),
}

/// The action that is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Due {
    /// Nothing.
    Nothing,
    /// Send a PingRequest.
    Ping,
    /// The peer is lost.
    Lost,
}

impl Ping {
    pub(crate) const fn new(interval: Duration, timeout: Duration, now: Instant) -> Self {
        Self {
            interval,
            timeout,
            state: State::Active(now),
        }
    }

    /// Records received data. Any data proves that the peer is alive, not only a PingResponse.
    pub(crate) const fn record_activity(&mut self, now: Instant) {
        self.state = State::Active(now);
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        match self.state {
            State::Active(at) => at.checked_add(self.interval),
            State::Pinged(at) => at.checked_add(self.timeout),
        }
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) -> Due {
        if self.deadline().is_none_or(|at| now < at) {
            return Due::Nothing;
        }
        match self.state {
            State::Active(_) => {
                self.state = State::Pinged(now);
                Due::Ping
            }
            State::Pinged(_) => Due::Lost,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[allow(
        clippy::disallowed_methods,
        reason = "a test needs some instant to start from"
    )]
    fn silence_causes_one_ping_and_then_a_loss() {
        let start = Instant::now();
        let at = |secs| start + Duration::from_secs(secs);
        let mut ping = Ping::new(Duration::from_secs(10), Duration::from_secs(5), start);
        assert_eq!(ping.handle_timeout(at(9)), Due::Nothing);
        assert_eq!(ping.handle_timeout(at(10)), Due::Ping);
        assert_eq!(ping.deadline(), Some(at(15)));
        assert_eq!(ping.handle_timeout(at(14)), Due::Nothing);
        ping.record_activity(at(14));
        assert_eq!(ping.handle_timeout(at(24)), Due::Ping);
        assert_eq!(ping.handle_timeout(at(29)), Due::Lost);
    }
}
