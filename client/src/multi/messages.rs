//! Merges the messages that all servers deliver for one object into one sequence.
//!
//! The primary sets the pace, so that messages keep their order with the changes of slots. Each message has a [`Position`], and
//! only a later position than the last one is reported. Messages from other servers wait until the primary has passed them: they
//! fill its gaps, and the time between its failure and the next primary.

mod align;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use session::object::Position;

use super::limits::{SENDS_KEPT_BYTES, SENDS_KEPT_MAX};
use super::mirror::{self, Delivery, Mirror};

/// Raft logs whose last positions are remembered. After a cluster was founded anew, some edges still deliver the old log.
const LOGS_MAX: usize = 4;

/// The messages of one object. Methods return the messages that are to be reported, in order.
#[derive(Debug, Default)]
pub(super) struct Messages {
    /// The last position that was passed in each log, the current log last.
    passed: VecDeque<Position>,
    /// Messages of later positions, from servers on standby.
    early: BTreeMap<Position, Bytes>,
    early_bytes: usize,
    /// The latest reported message had no position, so `passed` is outdated and messages are matched by their content.
    is_inexact: bool,
    /// The latest reported messages.
    reported: VecDeque<Bytes>,
    /// How many messages were reported.
    count: u64,
    /// Reported messages that the primary will deliver again, judging by their content.
    awaited: VecDeque<Bytes>,
}

impl Messages {
    /// How many messages were reported.
    pub(super) const fn count(&self) -> u64 {
        self.count
    }

    /// The position up to which everything was reported, if it is known.
    pub(super) fn last(&self) -> Option<Position> {
        self.passed.back().copied().filter(|_| !self.is_inexact)
    }

    /// Sets the first position of a subscription that does not resume an earlier one. Drops the messages that standby servers have
    /// delivered up to this position, because a gap could follow them.
    pub(super) fn begin_at(&mut self, position: Position) {
        if self.passed.is_empty() {
            self.early.retain(|at, _| *at > position);
            self.early_bytes = self.early.values().map(Bytes::len).sum();
        }
    }

    /// A server on standby delivers a message. If too many wait for the primary, the oldest are reported without it.
    pub(super) fn handle_standby(&mut self, delivery: &Delivery) -> Vec<Bytes> {
        let mut news = Vec::new();
        self.hold(delivery);
        while (self.early.len() > SENDS_KEPT_MAX || self.early_bytes > SENDS_KEPT_BYTES)
            && let Some((&oldest, _)) = self.early.first_key_value()
        {
            news.extend(self.pass(oldest));
        }
        news
    }

    /// The primary delivers a message.
    pub(super) fn handle_primary(&mut self, delivery: &Delivery) -> Vec<Bytes> {
        if let Some(position) = delivery.position {
            if self.has_passed(position) {
                return Vec::new();
            }
            if !self.is_inexact {
                self.hold(delivery);
                return self.pass(position);
            }
            self.pass(position);
        }
        // A message that is not awaited was missed, or the awaited ones do not arrive. In both
        // cases it is better reported late than never.
        if let Some(at) = self.awaited.iter().position(|it| *it == delivery.payload) {
            self.awaited.drain(..=at);
            return Vec::new();
        }
        self.record(delivery);
        vec![delivery.payload.clone()]
    }

    /// The primary has delivered or skipped everything up to this position.
    pub(super) fn pass(&mut self, position: Position) -> Vec<Bytes> {
        if self.has_passed(position) {
            return Vec::new();
        }
        self.passed.retain(|it| it.log != position.log);
        self.passed.push_back(position);
        if self.passed.len() > LOGS_MAX {
            self.passed.pop_front();
        }
        let first = Position {
            log: position.log,
            ..Position::default()
        };
        let due = self.early.extract_if(first..=position, |_, _| true);
        let due: Vec<Bytes> = due.map(|(_, payload)| payload).collect();
        self.early_bytes -= due.iter().map(Bytes::len).sum::<usize>();
        if self.is_inexact {
            // These messages may have been reported without their positions.
            return Vec::new();
        }
        due.iter().for_each(|payload| self.keep(payload));
        due
    }

    /// Whether the messages that are kept of a server on standby reach back to the reported ones.
    pub(super) fn overlaps(&self, mirror: &Mirror) -> bool {
        let has_all = mirror.delivered == mirror.sends.len();
        let has_positions = mirror.position.is_some() && !self.is_inexact;
        has_all
            || has_positions
            || self
                .reported
                .back()
                .is_some_and(|it| mirror.sends.contains(it))
    }

    /// Another server becomes the primary.
    pub(super) fn switch(&mut self, to: &Mirror) -> Vec<Bytes> {
        if to.follows && self.last().is_some() {
            self.awaited.clear();
            let position = to.position.filter(|_| to.reaches(self.last()));
            return position.map(|it| self.pass(it)).unwrap_or_default();
        }
        // A subscription does not deliver messages from before it began.
        let since = usize::try_from(self.count - to.passed).unwrap_or(usize::MAX);
        let over = self.reported.len().saturating_sub(since);
        let reported = self.reported.iter().skip(over).cloned().collect();
        let joint = align::align(&reported, &to.sends);
        self.awaited = joint.awaited;
        if let Some(position) = to.position {
            let due = self.pass(position);
            if !self.is_inexact {
                return due;
            }
        }
        self.is_inexact |= !joint.missed.is_empty();
        joint.missed.iter().for_each(|payload| self.keep(payload));
        joint.missed
    }

    /// Records a message that is reported, at the position that was passed last.
    pub(super) fn record(&mut self, delivery: &Delivery) {
        self.is_inexact = delivery.position.is_none();
        self.keep(&delivery.payload);
    }

    fn hold(&mut self, delivery: &Delivery) {
        if let Some(position) = delivery.position.filter(|it| !self.has_passed(*it))
            && !self.early.contains_key(&position)
        {
            self.early_bytes += delivery.payload.len();
            self.early.insert(position, delivery.payload.clone());
        }
    }

    fn has_passed(&self, position: Position) -> bool {
        let mut passed = self.passed.iter();
        passed.any(|it| it.log == position.log && *it >= position)
    }

    fn keep(&mut self, payload: &Bytes) {
        self.count += 1;
        mirror::keep(&mut self.reported, payload.clone());
    }
}
