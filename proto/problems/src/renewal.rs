//! Decides when a server asks a certificate authority for its certificate, and reports a missing or overdue one.

use std::time::Duration;

use crate::code::Code;
use crate::inspection::{Inspection, Now};

/// Seconds between refused orders. Let's Encrypt allows five failed validations at once, and then one in twelve minutes.
const AFTER_REFUSAL: [u64; 8] = [5, 15, 60, 240, 900, 900, 1_800, 3_600];

/// Seconds between attempts that count against no rate limit, such as those that do not reach the authority.
const AFTER_UNCOUNTED: [u64; 6] = [1, 2, 5, 10, 30, 60];

/// The longest `Retry-After` that is honoured.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(24 * 3_600);

/// The validity period of a certificate, in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// Its first second.
    pub not_before: u64,
    /// Its last second.
    pub not_after: u64,
}

/// Why an order has failed.
#[derive(Clone, Debug)]
pub struct Failed {
    /// Sentences that say what has happened, and what to check.
    pub cause: String,
    /// Whether the authority may count the attempt against its rate limits.
    pub is_counted: bool,
    /// How long the authority wants the server to wait.
    pub retry_after: Duration,
}

/// The certificate of one domain over time.
#[derive(Debug)]
pub struct Renewal {
    domain: String,
    validity: Option<Validity>,
    /// When this process got the certificate; `None` if it was stored before.
    issued: Option<Now>,
    failure: Option<String>,
    refusals: usize,
    uncounted: usize,
    /// The uptime before which a failed order is not repeated.
    retry_at: Duration,
}

impl Renewal {
    /// `stored` is the validity of the certificate that an earlier run has stored.
    #[must_use]
    pub const fn new(domain: String, stored: Option<Validity>) -> Self {
        Self {
            domain,
            validity: stored,
            issued: None,
            failure: None,
            refusals: 0,
            uncounted: 0,
            retry_at: Duration::ZERO,
        }
    }

    /// Whether to order a certificate now: there is none, or two thirds of its validity period have passed.
    #[must_use]
    pub fn is_due(&self, now: Now) -> bool {
        if now.uptime < self.retry_at {
            return false;
        }
        let Some(validity) = self.validity else {
            return true;
        };
        let third = validity.not_after.saturating_sub(validity.not_before) / 3;
        let third = third.max(1);
        let is_old = now.wall_ms / 1_000 >= validity.not_after.saturating_sub(third);
        let Some(issued) = self.issued else {
            return is_old;
        };
        // A wall clock that is ahead must not cause one order after another, and one that is behind must not prevent the renewal.
        let is_fresh = now.wall_ms.abs_diff(issued.wall_ms) / 1_000 < third;
        let age = now.uptime.saturating_sub(issued.uptime).as_secs();
        (is_old && !is_fresh) || age >= 2 * third
    }

    /// The authority has issued a certificate, and the server uses it.
    pub fn handle_issued(&mut self, validity: Validity, now: Now) {
        *self = Self {
            issued: Some(now),
            ..Self::new(std::mem::take(&mut self.domain), Some(validity))
        };
    }

    /// An order has failed. Returns the time until the next one.
    pub fn handle_failed(&mut self, failed: Failed, now: Now) -> Duration {
        let (pauses, count) = match failed.is_counted {
            true => (&AFTER_REFUSAL[..], &mut self.refusals),
            false => (&AFTER_UNCOUNTED[..], &mut self.uncounted),
        };
        let pause = Duration::from_secs(pauses[(*count).min(pauses.len() - 1)]);
        *count += 1;
        let pause = pause.max(failed.retry_after.min(RETRY_AFTER_MAX));
        self.retry_at = now.uptime + pause;
        self.failure = Some(failed.cause);
        pause
    }

    /// Whether the last order has failed.
    #[must_use]
    pub const fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    /// Why clients cannot use TLS, if they cannot.
    #[must_use]
    pub fn why_missing(&self, now: Now) -> Option<String> {
        let domain = &self.domain;
        let state = match self.validity {
            Some(it) if now.wall_ms / 1_000 <= it.not_after => return None,
            Some(it) => format!("The certificate for {domain} expired on {}.", date(it)),
            None => format!("There is no certificate for {domain}."),
        };
        let cause = match &self.failure {
            Some(cause) => cause,
            None if self.is_due(now) => "The certificate authority has not issued one yet.",
            None => "It was just issued, so check the clock of this machine.",
        };
        Some(format!("{state} {cause}"))
    }

    /// Reports a missing certificate, or a failed renewal.
    pub fn inspect(&self, inspection: &mut Inspection) {
        let domain = &self.domain;
        if let Some(cause) = self.why_missing(inspection.now) {
            // The first order of a start takes a few seconds.
            if self.has_failed() || inspection.now.uptime >= inspection.settings.stall {
                let finding = inspection.find_here(Code::CertificateMissing, domain, &cause);
                finding.confirm = Duration::ZERO;
            }
        } else if let Some((cause, validity)) = self.failure.as_ref().zip(self.validity) {
            let end = date(validity);
            let cause = format!("The certificate for {domain} expires on {end}. {cause}");
            inspection.find_here(Code::RenewalFailed, domain, &cause);
        }
    }
}

fn date(validity: Validity) -> String {
    model::date::date_and_time(Duration::from_secs(validity.not_after)).0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inspection::Settings;

    const DAY: u64 = 24 * 3_600;

    /// The day on which the certificate begins.
    const FIRST: u64 = 20_000;

    const NINETY_DAYS: Validity = Validity {
        not_before: FIRST * DAY,
        not_after: (FIRST + 90) * DAY,
    };

    fn at(uptime_days: u64, day: u64) -> Now {
        Now {
            uptime: Duration::from_secs(uptime_days * DAY),
            wall_ms: day * DAY * 1_000,
        }
    }

    fn failed(is_counted: bool, retry_after: u64) -> Failed {
        Failed {
            cause: "Check port 80.".into(),
            is_counted,
            retry_after: Duration::from_secs(retry_after),
        }
    }

    fn codes(renewal: &Renewal, now: Now) -> Vec<Code> {
        let mut inspection = Inspection {
            node: "edge-0".into(),
            settings: Settings::default(),
            now,
            findings: Vec::new(),
        };
        renewal.inspect(&mut inspection);
        inspection.findings.iter().map(|it| it.code).collect()
    }

    #[test]
    fn a_failing_renewal_is_a_warning_until_the_certificate_expires() {
        let mut renewal = Renewal::new("tv".into(), Some(NINETY_DAYS));
        assert!(!renewal.is_due(at(0, FIRST + 59)));
        assert!(renewal.is_due(at(1, FIRST + 60)));
        assert_eq!(codes(&renewal, at(1, FIRST + 89)), []);
        renewal.handle_failed(failed(true, 0), at(1, FIRST + 60));
        assert_eq!(codes(&renewal, at(2, FIRST + 61)), [Code::RenewalFailed]);
        let expired = at(32, FIRST + 91);
        assert_eq!(codes(&renewal, expired), [Code::CertificateMissing]);
        let next = Validity {
            not_before: (FIRST + 91) * DAY,
            not_after: (FIRST + 181) * DAY,
        };
        renewal.handle_issued(next, expired);
        assert_eq!(codes(&renewal, expired), []);
    }

    #[test]
    fn the_first_order_is_a_problem_as_soon_as_it_fails_or_takes_long() {
        let mut renewal = Renewal::new("tv".into(), None);
        assert_eq!(codes(&renewal, at(0, FIRST)), []);
        assert_eq!(codes(&renewal, at(1, FIRST)), [Code::CertificateMissing]);
        renewal.handle_failed(failed(true, 0), at(0, FIRST));
        assert_eq!(codes(&renewal, at(0, FIRST)), [Code::CertificateMissing]);
    }

    #[test]
    fn a_wrong_clock_neither_repeats_orders_nor_prevents_the_renewal() {
        for (clock, due) in [(FIRST, 60), (FIRST + 400, 30), (FIRST - 400, 60)] {
            let mut renewal = Renewal::new("tv".into(), None);
            renewal.handle_issued(NINETY_DAYS, at(0, clock));
            let first = (0..90).find(|day| renewal.is_due(at(*day, clock + day)));
            assert_eq!(first, Some(due));
        }
    }

    #[test]
    fn a_machine_that_was_suspended_renews_by_the_wall_clock() {
        let mut renewal = Renewal::new("tv".into(), None);
        renewal.handle_issued(NINETY_DAYS, at(0, FIRST));
        assert!(renewal.is_due(at(1, FIRST + 70)));
    }

    #[test]
    fn refused_orders_stay_within_the_limit_of_lets_encrypt() {
        let (mut renewal, mut now) = (Renewal::new("tv".into(), None), at(0, FIRST));
        for orders in 1..100 {
            assert!(renewal.is_due(now));
            assert!(orders <= 5 + now.uptime.as_secs() / (12 * 60));
            let pause = renewal.handle_failed(failed(true, 0), now);
            assert!(!renewal.is_due(now) && pause.as_secs() <= 3_600);
            now.uptime += pause;
        }
        let mut pause = |failed| renewal.handle_failed(failed, now).as_secs();
        assert_eq!(pause(failed(false, 0)), 1);
        assert_eq!(pause(failed(true, 7_200)), 7_200);
        assert_eq!(pause(failed(true, u64::MAX)), DAY);
    }
}
