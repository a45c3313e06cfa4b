//! Decides when a server asks a certificate authority for its certificate, and reports a missing or overdue one.

mod window;

use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::window::Answer;
use self::window::Suggestion;
use crate::code::Code;
use crate::inspection::{Inspection, Now};

/// Let's Encrypt allows this many failed validations at once, and one more after each [`REFILL`].
const FAILURES_MAX: u32 = 5;
const REFILL: Duration = Duration::from_mins(12);

/// The attempts that retries leave: one for a restart, and one for a request that shows that port 80 is open.
const LEFT_FOR_RESTART: u32 = 2;

/// Seconds between refused orders, as long as attempts are left.
const AFTER_REFUSAL: [u64; 8] = [10, 60, 720, 720, 720, 900, 1_800, 3_600];

/// The time between renewals if the authority suggests to replace each new certificate at once.
const EARLY_RENEWALS_APART: Duration = Duration::from_hours(6);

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

impl Validity {
    /// A third of the period, in seconds.
    fn third(self) -> u64 {
        (self.not_after.saturating_sub(self.not_before) / 3).max(1)
    }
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

/// The failed orders, as they are stored for the next start. Times are milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct History {
    stored_at_ms: u64,
    /// The refusals since the last certificate.
    refusals: usize,
    cause: Option<String>,
    retry_at_ms: u64,
    held_until_ms: u64,
    refilled_at_ms: u64,
}

/// The certificate of one domain over time.
#[derive(Clone, Debug, Default)]
pub struct Renewal {
    domain: String,
    validity: Option<Validity>,
    /// When this process got the certificate; `None` if it was stored before.
    issued: Option<Now>,
    /// The certificate has replaced one that was still fresh.
    is_early: bool,
    suggestion: Suggestion,
    failure: Option<String>,
    refusals: usize,
    uncounted: usize,
    /// The uptime before which a failed order is not repeated, and the same by the wall clock.
    retry_at: Duration,
    retry_at_ms: u64,
    /// The uptime at which the authority's `Retry-After` ends.
    held_until: Duration,
    /// The uptime at which the authority allows [`FAILURES_MAX`] failures again.
    refilled_at: Duration,
    /// Whether a request at port 80 has started an order. If that order fails, further requests prove nothing.
    was_visited: bool,
}

impl Renewal {
    /// `stored` is the validity of the certificate that an earlier run has stored.
    #[must_use]
    pub fn new(domain: String, stored: Option<Validity>) -> Self {
        Self {
            domain,
            validity: stored,
            ..Self::default()
        }
    }

    /// Continues after an earlier run. The operator may have repaired something, so a start orders at once, unless that would take
    /// the last attempt. `has_order` says that an unfinished order is stored, which takes none.
    pub fn restore(&mut self, history: History, has_order: bool, now: Now) {
        // The clock may have been set back.
        let wall_ms = now.wall_ms.max(history.stored_at_ms);
        let left = |ms: u64, max| Duration::from_millis(ms.saturating_sub(wall_ms)).min(max);
        self.refusals = history.refusals.min(AFTER_REFUSAL.len());
        self.refilled_at = now.uptime + left(history.refilled_at_ms, REFILL * FAILURES_MAX);
        let held = left(history.held_until_ms, RETRY_AFTER_MAX);
        self.held_until = now.uptime + held;
        let pause = match has_order || self.attempts_left(now) >= LEFT_FOR_RESTART {
            true => held,
            false => held.max(left(history.retry_at_ms, REFILL)),
        };
        self.retry_after(pause, now);
        self.failure = history.cause.filter(|_| !pause.is_zero());
    }

    /// What to store after an order.
    #[must_use]
    pub fn history(&self, now: Now) -> History {
        let wall = |uptime: Duration| wall_ms_after(uptime.saturating_sub(now.uptime), now);
        History {
            stored_at_ms: now.wall_ms,
            refusals: self.refusals,
            cause: self.failure.clone(),
            retry_at_ms: self.retry_at_ms,
            held_until_ms: wall(self.held_until),
            refilled_at_ms: wall(self.refilled_at),
        }
    }

    /// Whether to order a certificate now.
    #[must_use]
    pub fn is_due(&self, now: Now) -> bool {
        now.uptime >= self.retry_at && self.is_wanted(now)
    }

    /// Whether there is no certificate, or the time for its renewal has come: the suggested one, or else two thirds of its validity period.
    fn is_wanted(&self, now: Now) -> bool {
        let Some(validity) = self.validity else {
            return true;
        };
        let third = validity.third();
        let usual = validity.not_after.saturating_sub(third);
        // However late the window is, a failing renewal needs time for retries.
        let latest = validity.not_after.saturating_sub(third / 3);
        let due = self.suggestion.time().map_or(usual, |it| it.min(latest));
        let wall = now.wall_ms / 1_000;
        let Some(issued) = self.issued else {
            return wall >= due;
        };
        // A wall clock that is ahead must not cause one order after another, and one that is behind must not prevent the renewal.
        let since_issue = now.wall_ms.abs_diff(issued.wall_ms) / 1_000;
        let is_repeated = self.is_early && since_issue < EARLY_RENEWALS_APART.as_secs();
        let may_renew = since_issue >= third || (wall < usual && !is_repeated);
        let age = now.uptime.saturating_sub(issued.uptime).as_secs();
        (wall >= due && may_renew) || age >= 2 * third + due.saturating_sub(usual)
    }

    /// Whether to ask the authority now when the certificate should be renewed.
    #[must_use]
    pub fn wants_window(&self, now: Now) -> bool {
        let is_valid = |it: Validity| now.wall_ms / 1_000 <= it.not_after;
        self.validity.is_some_and(is_valid) && self.suggestion.is_due(now.uptime)
    }

    /// The authority's answer about the certificate in use. `seed` selects a time in the window, and is the same in each call.
    /// Returns that time in seconds since 1970, if it has changed.
    pub fn handle_window(&mut self, answer: Answer, seed: u64, now: Now) -> Option<u64> {
        self.suggestion.handle_answer(answer, seed, now.uptime)
    }

    /// A request for the domain has reached port 80, so the operator may have opened the port. It may take the last attempt.
    pub fn handle_visit(&mut self, now: Now) {
        let is_waiting =
            self.refusals > 0 && (self.held_until..self.retry_at).contains(&now.uptime);
        if is_waiting && !self.was_visited && self.attempts_left(now) > 0 {
            self.was_visited = true;
            self.retry_after(Duration::ZERO, now);
        }
    }

    /// The authority has issued a certificate, and the server uses it.
    pub fn handle_issued(&mut self, validity: Validity, now: Now) {
        let is_fresh = |it: Validity| validity.not_before < it.not_before + it.third();
        *self = Self {
            issued: Some(now),
            is_early: self.validity.is_some_and(is_fresh),
            refilled_at: self.refilled_at,
            ..Self::new(std::mem::take(&mut self.domain), Some(validity))
        };
    }

    /// The same for an order of an earlier attempt, whose certificate may be old by now.
    pub fn handle_recovered(&mut self, validity: Validity, now: Now) {
        self.handle_issued(validity, now);
        self.issued = None;
    }

    /// An order has failed. Returns the time until the next one.
    pub fn handle_failed(&mut self, failed: Failed, now: Now) -> Duration {
        let (pauses, count) = match failed.is_counted {
            true => (&AFTER_REFUSAL[..], &mut self.refusals),
            false => (&AFTER_UNCOUNTED[..], &mut self.uncounted),
        };
        let mut pause = Duration::from_secs(pauses[(*count).min(pauses.len() - 1)]);
        *count += 1;
        if failed.is_counted {
            self.refilled_at = self.refilled_at.max(now.uptime) + REFILL;
            if self.attempts_left(now) <= LEFT_FOR_RESTART {
                pause = pause.max(REFILL);
            }
        }
        let held = failed.retry_after.min(RETRY_AFTER_MAX);
        self.held_until = now.uptime + held;
        self.retry_after(pause.max(held), now);
        self.failure = Some(failed.cause);
        pause.max(held)
    }

    fn retry_after(&mut self, pause: Duration, now: Now) {
        self.retry_at = now.uptime + pause;
        self.retry_at_ms = wall_ms_after(pause, now);
    }

    /// How many more failed validations the authority allows now.
    fn attempts_left(&self, now: Now) -> u32 {
        let missing = self.refilled_at.saturating_sub(now.uptime);
        let missing = missing.as_millis().div_ceil(REFILL.as_millis());
        FAILURES_MAX.saturating_sub(missing.try_into().unwrap_or(u32::MAX))
    }

    /// The last failure, and when the order is repeated.
    fn why_failed(&self, now: Now) -> Option<String> {
        let (cause, domain) = (self.failure.as_ref()?, &self.domain);
        if self.refusals == 0 && self.held_until <= now.uptime {
            return Some(format!("{cause} The next attempt follows within a minute."));
        }
        let (day, time) = model::date::date_and_time(Duration::from_millis(self.retry_at_ms));
        let left = self.attempts_left(now);
        let sooner = match self.held_until <= now.uptime {
            true if left >= LEFT_FOR_RESTART => ", or after a restart".to_owned(),
            true if left > 0 && !self.was_visited => {
                format!(", or when you open http://{domain}/ from another network")
            }
            true | false => String::new(),
        };
        let time = time.replace('-', ":");
        Some(format!(
            "{cause} The next attempt is on {day} at {time} UTC{sooner}."
        ))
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
        let cause = self.why_failed(now);
        let cause = match &cause {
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
        } else if let Some((cause, validity)) = self.why_failed(inspection.now).zip(self.validity)
            && self.is_wanted(inspection.now)
        {
            let end = date(validity);
            let cause = format!("The certificate for {domain} expires on {end}. {cause}");
            inspection.find_here(Code::RenewalFailed, domain, &cause);
        }
    }
}

fn wall_ms_after(pause: Duration, now: Now) -> u64 {
    now.wall_ms
        .saturating_add(pause.as_millis().try_into().unwrap_or(u64::MAX))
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
    fn an_old_certificate_from_a_stored_order_is_renewed_at_once() {
        let mut renewal = Renewal::new("tv".into(), None);
        renewal.handle_recovered(NINETY_DAYS, at(0, FIRST + 70));
        assert!(renewal.is_due(at(0, FIRST + 70)));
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

    fn after(now: Now, seconds: u64) -> Now {
        Now {
            uptime: now.uptime + Duration::from_secs(seconds),
            wall_ms: now.wall_ms + seconds * 1_000,
        }
    }

    fn restart(renewal: &mut Renewal, now: &mut Now) {
        let history = renewal.history(*now);
        (*renewal, now.uptime) = (Renewal::new("tv".into(), None), Duration::ZERO);
        renewal.restore(history, false, *now);
    }

    #[test]
    fn retries_leave_an_attempt_for_a_restart_and_restarts_leave_one_for_a_visit() {
        for restart_every in [u64::MAX, 1, 7, 100, 700, 5_000] {
            let (mut renewal, mut now) = (Renewal::new("tv".into(), None), at(0, FIRST));
            // The authority's bucket, in seconds of refill.
            let (mut bucket, mut orders) = (3_600, 0);
            for second in 1..20_000 {
                if renewal.is_due(now) {
                    (bucket, orders) = (bucket - 720, orders + 1);
                    renewal.handle_failed(failed(true, 0), now);
                }
                let reserve = if restart_every == u64::MAX { 2 } else { 1 };
                assert!(bucket >= reserve * 720, "{restart_every}: {second}");
                (now, bucket) = (after(now, 1), (bucket + 1).min(3_600));
                if second % restart_every == 0 {
                    restart(&mut renewal, &mut now);
                }
            }
            assert!(orders > 8);
        }
    }

    #[test]
    fn the_cause_says_when_and_how_the_next_attempt_comes() {
        let (mut renewal, mut now) = (Renewal::new("tv".into(), None), at(0, FIRST));
        for pause in [0, 10, 60] {
            now = after(now, pause);
            assert!(renewal.is_due(now));
            renewal.handle_failed(failed(true, 0), now);
        }
        let ends = |renewal: &Renewal, now, end: &str| {
            let cause = renewal.why_missing(now).unwrap();
            assert!(cause.ends_with(end) && !renewal.is_due(now), "{cause}");
        };
        ends(
            &renewal,
            now,
            "on 2024-10-04 at 00:13:10 UTC, or after a restart.",
        );
        restart(&mut renewal, &mut now);
        assert!(renewal.is_due(now) && !renewal.has_failed());
        renewal.handle_failed(failed(true, 0), now);
        restart(&mut renewal, &mut now);
        ends(&renewal, now, "open http://tv/ from another network.");
        renewal.handle_visit(now);
        assert!(renewal.is_due(now));
        renewal.handle_failed(failed(true, 0), now);
        renewal.handle_visit(after(now, 700));
        ends(&renewal, after(now, 700), "00:13:10 UTC.");
    }

    #[test]
    fn retry_after_outlasts_restarts_and_visits_and_a_clock_that_was_set_back_does_not_extend_it() {
        let (mut renewal, mut now) = (Renewal::new("tv".into(), None), at(0, FIRST));
        renewal.handle_failed(failed(true, 7_200), now);
        restart(&mut renewal, &mut now);
        renewal.handle_visit(now);
        assert!(!renewal.is_due(after(now, 7_199)) && renewal.is_due(after(now, 7_200)));
        let earlier = at(0, FIRST - 400);
        renewal.restore(renewal.history(now), false, earlier);
        assert!(renewal.is_due(after(earlier, 7_200)));
    }

    fn window(days: std::ops::Range<u64>) -> Answer {
        Answer::Window {
            seconds: (FIRST + days.start) * DAY..(FIRST + days.end) * DAY,
            retry_after: Some(Duration::from_secs(1)),
        }
    }

    #[test]
    fn the_suggested_window_moves_the_renewal() {
        for (days, due) in [(10..14, 11), (70..72, 71), (100..102, 80), (20..20, 60)] {
            let mut renewal = Renewal::new("tv".into(), None);
            renewal.handle_issued(NINETY_DAYS, at(0, FIRST));
            renewal.handle_window(window(days), DAY, at(0, FIRST));
            renewal.handle_window(Answer::Failed, DAY, at(0, FIRST));
            let first = (0..90).find(|day| renewal.is_due(at(*day, FIRST + day)));
            assert_eq!(first, Some(due));
        }
    }

    #[test]
    fn windows_in_the_past_cause_neither_a_flood_of_orders_nor_of_questions() {
        let (mut renewal, mut now) = (Renewal::new("tv".into(), None), at(0, FIRST + 2));
        let (mut orders, mut questions) = (0, 0);
        for _ in 0..3_600 {
            if renewal.wants_window(now) {
                questions += 1;
                renewal.handle_window(window(0..1), 0, now);
            }
            if renewal.is_due(now) {
                orders += 1;
                renewal.handle_issued(NINETY_DAYS, now);
            }
            now = after(now, 1);
        }
        assert_eq!((orders, questions), (2, 61));
        assert!(!renewal.wants_window(at(91, FIRST + 91)));
    }
}
