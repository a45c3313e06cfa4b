//! The history of one object, as reported to the program from all servers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Instant;

use bytes::Bytes;
use model::{ObjectKind, SlotName, SlotValue, Version};
use session::limits::OBJECT_VALUE_BYTES_MAX;

use super::limits::{BATCH_SLOTS_MAX, REQUEST_BYTES_MAX};
use super::machine::{Step, StepCode, Ticket};
use super::messages::Messages;
use super::mirror::Mirror;

/// What was reported of an object, and what is still to be requested.
#[derive(Debug)]
pub(super) struct History {
    pub(super) kind: ObjectKind,
    /// The program's setups of the object, minus its closes. At 0 the object stays until its requests are answered.
    pub(super) users: usize,
    pub(super) reported: BTreeMap<SlotName, SlotValue>,
    pub(super) version: Version,
    /// The first sync event was reported.
    pub(super) begun: bool,
    /// The program was last notified that this object gets no changes.
    pub(super) is_stalled: bool,
    /// The primary's copy is older than what was reported: nothing is reported until it catches up.
    pub(super) behind: bool,
    /// Results that arrived meanwhile.
    held: Vec<Verdict>,
    pub(super) messages: Messages,
    /// Changes to be requested; the last of each slot.
    pub(super) dirty: Vec<Dirty>,
    /// Messages to be sent.
    pub(super) queue: VecDeque<Queued>,
}

/// A change that is not requested yet.
#[derive(Clone, Debug)]
pub(super) struct Dirty {
    pub(super) slot: SlotName,
    /// `None` removes the slot.
    pub(super) value: Option<SlotValue>,
    pub(super) expected: Expected,
    pub(super) ticket: Ticket,
    pub(super) since: Instant,
}

impl Dirty {
    /// The size of its name and value.
    pub(super) fn bytes(&self) -> usize {
        self.slot.as_str().len() + self.value.as_ref().map_or(0, |value| value.0.len())
    }
}

/// The value that a change was computed from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Expected {
    /// None: the change does not depend on it.
    Any,
    /// The change is only requested while the slot has this value.
    Value(Option<SlotValue>),
}

/// A message that is not sent yet.
#[derive(Clone, Debug)]
pub(super) struct Queued {
    pub(super) payload: Bytes,
    pub(super) ticket: Ticket,
    pub(super) since: Instant,
}

/// The result of a change.
#[derive(Clone, Debug)]
pub(super) struct Verdict {
    pub(super) slot: SlotName,
    /// The requested value; `None` removes the slot.
    pub(super) wanted: Option<SlotValue>,
    pub(super) accepted: bool,
}

impl History {
    pub(super) fn new(kind: ObjectKind) -> Self {
        Self {
            kind,
            users: 1,
            reported: BTreeMap::new(),
            version: Version(0),
            begun: false,
            is_stalled: false,
            behind: true,
            held: Vec::new(),
            messages: Messages::default(),
            dirty: Vec::new(),
            queue: VecDeque::new(),
        }
    }

    /// How many changes and messages are not requested yet.
    pub(super) fn waiting(&self) -> usize {
        self.dirty.len() + self.queue.len()
    }

    /// Drops those changes and messages, and returns their tickets.
    pub(super) fn take_waiting(&mut self) -> impl Iterator<Item = Ticket> {
        let dirty = self.dirty.drain(..).map(|it| it.ticket);
        dirty.chain(self.queue.drain(..).map(|it| it.ticket))
    }

    /// Switches to another primary. Returns the messages that the last one did not deliver.
    pub(super) fn switch(&mut self, to: &Mirror) -> Vec<Bytes> {
        self.behind = true;
        self.messages.switch(to)
    }

    /// Reports the differences between the primary's copy and what was reported: of the named
    /// slots, or of all. Slots with a pending change of our own are left to its result.
    ///
    /// `None` if there is nothing to report.
    pub(super) fn follow(
        &mut self,
        mirror: &Mirror,
        named: Option<&[SlotName]>,
        cleared: bool,
        verdicts: Vec<Verdict>,
        open: &BTreeSet<SlotName>,
    ) -> Option<Vec<Step>> {
        self.held.extend(verdicts);
        let mut named = named;
        let mut cleared = cleared;
        if self.behind {
            let reborn = mirror.reborn && mirror.version < self.version;
            if !mirror.live || (mirror.version < self.version && !reborn) {
                return None;
            }
            self.behind = false;
            named = None;
            // For a program that has seen the object, another server's copy is no reset.
            cleared = reborn;
        }
        let mut steps = Vec::new();
        let first = !self.begun;
        if first || cleared {
            self.begun = true;
            self.reported.clear();
            named = None;
            steps.push(Step {
                code: StepCode::Clear,
                slot: None,
                value: None,
                old: None,
            });
        }
        for verdict in std::mem::take(&mut self.held) {
            steps.push(self.settle(mirror, &verdict));
        }
        match named {
            Some(named) => {
                for slot in named {
                    self.compare(mirror, slot, open, &mut steps);
                }
            }
            None => {
                let all: BTreeSet<SlotName> = self
                    .reported
                    .keys()
                    .chain(mirror.slots.keys())
                    .cloned()
                    .collect();
                for slot in &all {
                    self.compare(mirror, slot, open, &mut steps);
                }
            }
        }
        self.version = mirror.version;
        (first || !steps.is_empty()).then_some(steps)
    }

    fn settle(&mut self, mirror: &Mirror, verdict: &Verdict) -> Step {
        let slot = verdict.slot.clone();
        let before = self.reported.get(&slot).cloned();
        let (code, value, old) = match (verdict.accepted, &verdict.wanted) {
            (true, Some(wanted)) => (StepCode::Success, Some(wanted.clone()), before),
            (true, None) => (StepCode::Delete, None, before),
            // The program sees its own value replaced.
            (false, wanted) => {
                let now = mirror.slots.get(&slot).cloned();
                (StepCode::Reject, now, wanted.clone())
            }
        };
        match &value {
            Some(value) => self.reported.insert(slot.clone(), value.clone()),
            None => self.reported.remove(&slot),
        };
        Step {
            code,
            slot: Some(slot),
            value,
            old,
        }
    }

    fn compare(
        &mut self,
        mirror: &Mirror,
        slot: &SlotName,
        open: &BTreeSet<SlotName>,
        steps: &mut Vec<Step>,
    ) {
        let now = mirror.slots.get(slot);
        if open.contains(slot) || self.reported.get(slot) == now {
            return;
        }
        let (code, old) = match now {
            Some(value) => (
                StepCode::Change,
                self.reported.insert(slot.clone(), value.clone()),
            ),
            None => (StepCode::Delete, self.reported.remove(slot)),
        };
        steps.push(Step {
            code,
            slot: Some(slot.clone()),
            value: now.cloned(),
            old,
        });
    }

    /// Takes the changes of the next batch: at most one of each slot. Updates whose slot has changed since they were computed
    /// come second, with the slot's value. A change that `is_held` waits, and so do the later ones.
    pub(super) fn take_batch(
        &mut self,
        is_held: impl Fn(&Dirty) -> bool,
    ) -> (Vec<Dirty>, Vec<(Ticket, Option<SlotValue>)>) {
        let (mut batch, mut stale, mut slots) = (Vec::new(), Vec::new(), BTreeSet::new());
        let mut bytes = 0;
        for dirty in std::mem::take(&mut self.dirty) {
            let current = self.reported.get(&dirty.slot);
            // An edge refuses the whole batch with a value that is too large, so that one goes alone.
            let size = match dirty.bytes() {
                size if size > OBJECT_VALUE_BYTES_MAX => REQUEST_BYTES_MAX + 1,
                size => size,
            };
            if !self.dirty.is_empty()
                || batch.len() >= BATCH_SLOTS_MAX
                || !batch.is_empty() && bytes + size > REQUEST_BYTES_MAX
                || slots.contains(&dirty.slot)
                || is_held(&dirty)
            {
                self.dirty.push(dirty);
            } else if matches!(&dirty.expected, Expected::Value(it) if it.as_ref() != current) {
                stale.push((dirty.ticket, current.cloned()));
            } else {
                slots.insert(dirty.slot.clone());
                bytes += size;
                batch.push(dirty);
            }
        }
        (batch, stale)
    }

    /// Queues a change, and returns the ticket of the one it replaces. Updates neither replace nor are replaced.
    pub(super) fn want(&mut self, change: Dirty) -> Option<Ticket> {
        let last = self.dirty.iter_mut().rfind(|d| d.slot == change.slot);
        match last.filter(|d| d.expected == Expected::Any && change.expected == Expected::Any) {
            Some(before) => Some(std::mem::replace(before, change).ticket),
            None => {
                self.dirty.push(change);
                None
            }
        }
    }
}
