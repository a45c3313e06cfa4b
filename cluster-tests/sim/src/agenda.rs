//! The future events of a simulation.

use std::collections::BTreeMap;
use std::time::Duration;

/// Events by their simulated time. Events with the same time keep the order in which they were added.
pub(crate) struct Agenda<E> {
    events: BTreeMap<(Duration, u64), E>,
    added: u64,
}

impl<E> Agenda<E> {
    pub(crate) fn new() -> Self {
        Self {
            events: BTreeMap::new(),
            added: 0,
        }
    }

    pub(crate) fn add(&mut self, at: Duration, event: E) {
        self.added += 1;
        self.events.insert((at, self.added), event);
    }

    pub(crate) fn next_time(&self) -> Option<Duration> {
        self.events.keys().next().map(|(at, _)| *at)
    }

    pub(crate) fn pop(&mut self) -> Option<E> {
        self.events.pop_first().map(|(_, event)| event)
    }
}
