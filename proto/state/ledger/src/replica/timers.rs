//! Deadlines by purpose.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use model::{ObjectKey, SessionId};

/// The purpose of a timer. Keys are boxed, because every write moves the timers of its session.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// The origin has no leader, or does not answer the attachment.
    Reattach,
    /// The cluster was full; the edge registers again.
    Register,
    /// Unanswered requests of the session are proposed again.
    Retry(SessionId),
    /// The oldest request of the session whose client is waiting.
    Due(SessionId),
    /// The oldest subscription that waits for the object.
    Uses(Box<ObjectKey>),
    /// The object has had no subscriber for long enough.
    Linger(Box<ObjectKey>),
    /// The client of the session has been gone for long enough.
    Departed(SessionId),
    /// Operations wait.
    Operations,
    /// Operations on crowded objects have gathered for long enough.
    Gathered,
    /// Sends the edge's position in the Raft log to the clients that follow an object's messages.
    Mark,
    /// The edge has followers, and no origin with a leader.
    Stall,
}

/// Timers, each at most once.
///
/// Every write starts and stops the timers of its session, and nearly none expires. So a timer that is
/// stopped or set to a later time keeps its place in the order until that place is reached.
#[derive(Debug, Default)]
pub(super) struct Timers {
    at: BTreeMap<Timer, Times>,
    order: BTreeSet<(Instant, Timer)>,
}

#[derive(Debug)]
struct Times {
    /// Its place in the order. Not after `due`.
    queued: Instant,
    /// `None` if it is stopped.
    due: Option<Instant>,
}

impl Timers {
    pub(super) fn set(&mut self, timer: Timer, at: Instant) {
        if let Some(times) = self.at.get_mut(&timer)
            && times.queued <= at
        {
            times.due = Some(at);
            return;
        }
        self.cancel(&timer);
        self.order.insert((at, timer.clone()));
        let (queued, due) = (at, Some(at));
        self.at.insert(timer, Times { queued, due });
    }

    /// Sets a timer, unless it is set.
    pub(super) fn start(&mut self, timer: Timer, at: Instant) {
        match self.at.get_mut(&timer) {
            Some(Times { due: Some(_), .. }) => {}
            Some(times) if times.queued <= at => times.due = Some(at),
            Some(_) | None => self.set(timer, at),
        }
    }

    /// Stops a timer that will be set again.
    pub(super) fn stop(&mut self, timer: &Timer) {
        if let Some(times) = self.at.get_mut(timer) {
            times.due = None;
        }
    }

    /// Stops a timer and frees its memory.
    pub(super) fn cancel(&mut self, timer: &Timer) {
        if let Some(times) = self.at.remove(timer) {
            self.order.remove(&(times.queued, timer.clone()));
        }
    }

    pub(super) fn is_set(&self, timer: &Timer) -> bool {
        self.at.get(timer).is_some_and(|times| times.due.is_some())
    }

    /// No timer expires before this time.
    pub(super) fn next(&self) -> Option<Instant> {
        self.order.first().map(|(at, _)| *at)
    }

    pub(super) fn pop_due(&mut self, now: Instant) -> Option<Timer> {
        while self.next()? <= now {
            let (queued, timer) = self.order.pop_first()?;
            match self.at.remove(&timer)?.due {
                Some(due) if due == queued => return Some(timer),
                Some(due) => self.set(timer, due),
                None => {}
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 128,
            failure_persistence: None,
            rng_seed: proptest::test_runner::RngSeed::Fixed(3),
            ..ProptestConfig::default()
        })]

        #[test]
        fn timers_expire_at_their_last_time_and_in_order(
            steps in proptest::collection::vec((0u128..6, 0u8..6, 0u64..20), 1..300),
        ) {
            #[expect(clippy::disallowed_methods, reason = "any time will do")]
            let mut now = Instant::now();
            let (mut timers, mut model) = (Timers::default(), BTreeMap::new());
            for (session, what, ms) in steps {
                let timer = Timer::Due(SessionId(session));
                let at = now + Duration::from_millis(ms);
                match what {
                    0 | 1 => {
                        timers.set(timer.clone(), at);
                        model.insert(timer.clone(), at);
                    }
                    2 => {
                        timers.start(timer.clone(), at);
                        model.entry(timer.clone()).or_insert(at);
                    }
                    3 | 4 => {
                        if what == 3 { timers.stop(&timer) } else { timers.cancel(&timer) }
                        model.remove(&timer);
                    }
                    _ => {
                        now = at;
                        let mut due: Vec<_> = model.extract_if(.., |_, at| *at <= now).collect();
                        due.sort_by_key(|(_, at)| *at);
                        let expired = std::iter::from_fn(|| timers.pop_due(now));
                        prop_assert!(expired.eq(due.into_iter().map(|(timer, _)| timer)));
                    }
                }
                prop_assert_eq!(timers.is_set(&timer), model.contains_key(&timer));
                let next = timers.next();
                prop_assert!(model.values().all(|at| next.is_some_and(|next| next <= *at)));
            }
        }
    }
}
