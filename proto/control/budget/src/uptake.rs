//! Tells a client that does not read from one that does.

use std::time::Duration;

/// How often [`Uptake::has_stopped`] must be called while the client is under pressure.
pub const CHECK_EVERY: Duration = Duration::from_millis(500);

/// Checks without progress after which a client is closed: 2 s, in which TCP recovers from a loss on a mobile network.
const CHECKS: u8 = 4;

/// Bytes that count as progress, for each response that waits: 128 kbit/s. Single bytes must not keep a response alive.
const PROGRESS: u64 = 32 * 1024;

/// The progress of one connection.
#[derive(Clone, Copy, Debug, Default)]
pub struct Uptake {
    taken: u64,
    checks: u8,
}

impl Uptake {
    /// `taken` is all that the client has ever taken, in bytes. `waiting` is the number of responses that wait for it to take more.
    pub const fn has_stopped(&mut self, taken: u64, waiting: u64) -> bool {
        if taken.saturating_sub(self.taken) >= PROGRESS * waiting {
            *self = Self { taken, checks: 0 };
        } else {
            self.checks = self.checks.saturating_add(1);
        }
        self.checks >= CHECKS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The check at which a client with this many bytes for each check is closed.
    fn closed_at(bytes: u64, waiting: u64) -> Option<u64> {
        let mut uptake = Uptake::default();
        (1..100).find(|check| uptake.has_stopped(check * bytes, waiting))
    }

    #[test]
    fn only_a_client_that_is_waited_for_and_takes_almost_nothing_is_closed() {
        assert_eq!(closed_at(0, 0), None);
        assert_eq!(closed_at(8192, 1), None);
        assert_eq!(closed_at(0, 1), Some(4));
        assert_eq!(closed_at(1000, 1), Some(4));
        assert_eq!(
            closed_at(8192, 64),
            Some(4),
            "one response does not keep the others"
        );
    }
}
