//! Whether a member is up to date with its cluster: it keeps asking the leader for a read index,
//! and is up to date once it has applied that.
//!
//! A read index needs a majority, so this covers every fault: there is no leader, this member is
//! cut off, it is far behind, or it was removed without being notified.

use std::time::{Duration, Instant};

/// An unanswered request is repeated after this: it can be lost.
const AGAIN: Duration = Duration::from_secs(2);

/// A member becomes up to date when it has applied an index that was requested at most this long
/// ago.
pub(crate) const FRESH_WITHIN: Duration = Duration::from_secs(1);

/// It stays up to date until the newest applied index was requested this long ago: several
/// elections, plus the time that a slow disk may take now and then.
pub(crate) const FRESH_FOR: Duration = Duration::from_secs(5);

/// Distinguishes the numbers of these requests from those of edges.
const MARK: u64 = 1 << 63;

#[derive(Debug, Default)]
pub(crate) struct Freshness {
    requests: u64,
    /// The newest request, and its time.
    asked: Option<Instant>,
    /// The time of the newest request whose index is applied.
    proved: Option<Instant>,
    fresh: bool,
}

impl Freshness {
    /// The request that is due, if one is. It counts as lost until it is sent.
    pub(crate) fn due(&mut self, now: Instant) -> Option<u64> {
        let waits = |asked| now.saturating_duration_since(asked) < AGAIN;
        if self.asked.is_some_and(waits) {
            return None;
        }
        self.requests += 1;
        self.asked = Some(now);
        Some(MARK | self.requests)
    }

    /// The request could not be sent.
    pub(crate) fn handle_unsent(&mut self) {
        self.asked = None;
    }

    /// The index of this request is applied. Returns whether the request was one of these.
    pub(crate) fn handle_answer(&mut self, request: u64, now: Instant) -> bool {
        if request & MARK == 0 {
            return false;
        }
        if request == MARK | self.requests
            && let Some(asked) = self.asked.take()
        {
            self.proved = Some(asked);
            self.fresh |= now.saturating_duration_since(asked) <= FRESH_WITHIN;
        }
        true
    }

    /// Whether the member is up to date.
    pub(crate) fn handle_time(&mut self, now: Instant) -> bool {
        let old = |proved| now.saturating_duration_since(proved) > FRESH_FOR;
        self.fresh &= !self.proved.is_none_or(old);
        self.fresh
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[allow(
        clippy::disallowed_methods,
        reason = "some instant is needed to begin with"
    )]
    fn begin() -> Instant {
        Instant::now()
    }

    fn seconds(seconds: f64) -> Duration {
        Duration::from_secs_f64(seconds)
    }

    #[test]
    fn a_member_that_applies_recent_entries_is_up_to_date_also_during_an_election() {
        let start = begin();
        let mut freshness = Freshness::default();
        assert!(!freshness.handle_time(start));
        let first = freshness.due(start).unwrap();
        assert_eq!(freshness.due(start + seconds(0.5)), None, "one at a time");
        assert!(freshness.handle_answer(first, start + seconds(0.9)));
        assert!(freshness.handle_time(start + seconds(0.9)));
        // There is no leader for four seconds.
        for tenths in 10..50 {
            let now = start + seconds(f64::from(tenths) / 10.0);
            if freshness.due(now).is_some() {
                freshness.handle_unsent();
            }
            assert!(freshness.handle_time(now));
        }
        let now = start + seconds(5.0);
        let request = freshness.due(now).unwrap();
        freshness.handle_answer(request, now + seconds(0.2));
        assert!(freshness.handle_time(start + seconds(9.9)));
        assert!(
            !freshness.handle_time(start + seconds(10.1)),
            "for too long"
        );
    }

    #[test]
    fn a_member_that_is_behind_is_not_up_to_date_before_it_has_caught_up() {
        let start = begin();
        let mut freshness = Freshness::default();
        // Receiving the state takes a minute; requests are answered after it.
        let mut requests = Vec::new();
        for second in 0..60 {
            let now = start + seconds(f64::from(second));
            requests.extend(freshness.due(now));
            assert!(!freshness.handle_time(now));
        }
        assert_eq!(requests.len(), 30);
        let now = start + seconds(60.5);
        for request in requests {
            freshness.handle_answer(request, now);
        }
        assert!(
            !freshness.handle_time(now),
            "it was behind by more than a second"
        );
        let request = freshness.due(now).unwrap();
        freshness.handle_answer(request, now + seconds(0.1));
        assert!(freshness.handle_time(now + seconds(0.1)));
    }

    #[test]
    fn read_indexes_of_edges_and_old_ones_are_ignored() {
        let start = begin();
        let mut freshness = Freshness::default();
        let old = freshness.due(start).unwrap();
        let new = freshness.due(start + AGAIN).unwrap();
        assert!(!freshness.handle_answer(1, start + AGAIN));
        assert!(freshness.handle_answer(old, start + AGAIN));
        assert!(!freshness.handle_time(start + AGAIN));
        assert!(freshness.handle_answer(new, start + AGAIN));
        assert!(freshness.handle_time(start + AGAIN));
    }
}
