//! The limit that the script of an application sets on the media that a client is sent.

use std::time::{Duration, Instant};

/// A client may be sent as much at once as the limit allows in this time: it begins with a key frame.
const AT_ONCE: Duration = Duration::from_secs(1);

/// See the [module](self). What exceeds the limit waits, and is skipped in the end, as for a client with a slow network.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// Bytes a second; 0 for any number.
    limit: u64,
    /// When everything that was sent is paid for.
    paid: Option<Instant>,
    /// Media wait until then.
    waits: Option<Instant>,
}

impl Pace {
    /// Sets the limit. 0 removes it.
    pub(super) fn set(&mut self, limit: u64, now: Instant) {
        *self = Self {
            limit,
            paid: now.checked_sub(AT_ONCE),
            waits: None,
        };
    }

    pub(super) const fn is_set(&self) -> bool {
        self.limit > 0
    }

    /// Something was sent.
    pub(super) fn spend(&mut self, bytes: u64, now: Instant) {
        if self.is_set() {
            let nanos = u128::from(bytes) * 1_000_000_000 / u128::from(self.limit);
            let cost = Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
            let oldest = now.checked_sub(AT_ONCE);
            let paid = self.paid.max(oldest).unwrap_or(now);
            self.paid = paid.checked_add(cost);
        }
    }

    /// Media are looked for again.
    pub(super) const fn begin(&mut self) {
        self.waits = None;
    }

    /// Whether more may be sent now.
    pub(super) fn admit(&mut self, now: Instant) -> bool {
        self.waits = self.paid.filter(|paid| self.is_set() && *paid > now);
        self.waits.is_none()
    }

    /// When media that wait may be sent.
    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.waits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_more_is_sent_than_the_limit_allows() {
        let start = Instant::now() + AT_ONCE;
        let mut pace = Pace::default();
        // Offers 100 bytes every millisecond, and counts how often they may be sent.
        let mut sent = |limit: Option<u64>, from: u64, for_ms: u64| {
            let at = |ms| start + Duration::from_millis(ms);
            if let Some(limit) = limit {
                pace.set(limit, at(from));
            }
            let mut count = 0;
            for now in (from..from + for_ms).map(at) {
                if pace.admit(now) {
                    pace.spend(100, now);
                    count += 1;
                }
            }
            count
        };
        assert_eq!(sent(None, 0, 1000), 1000);
        // Those of one second at once, and 10 a second.
        assert_eq!(sent(Some(1000), 1000, 5000), 60);
        assert_eq!(sent(None, 6000, 1000), 10);
        // Silence does not save up more than one second.
        assert_eq!(sent(None, 100_000, 1000), 20);
        // Another limit counts at once.
        assert_eq!(sent(Some(1), 200_000, 1000), 1);
        assert_eq!(sent(Some(10_000), 201_000, 1000), 200);
        assert_eq!(sent(Some(0), 202_000, 1000), 1000);
    }
}
