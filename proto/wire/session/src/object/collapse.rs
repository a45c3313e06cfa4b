//! Conflates the updates of one object for a slow subscriber.
//!
//! While a subscriber's socket is blocked, updates are merged here instead of being queued.
//! When the socket is writable again, few updates bring the subscriber to the same state as all
//! of them would have: of several values of a slot only the last is sent, and slots that a
//! Clear removes are sent without their values.
//!
//! Some events are never merged or reordered: messages from other clients
//! ([`ObjectEvent::Send`]), and everything that the subscriber may wait for:
//!
//! * `UseSuccess`, `Success`, `Sent` and `Status`;
//! * everything that is pushed as a response ([`Collapse::push_answer`]). A refusal looks like
//!   any other Change or Remove, so the caller must distinguish them. A response stays an update of its
//!   own, since clients read its status and its mark as those of the whole message;
//! * one event about each slot that was mentioned since the last response, with a Remove before
//!   a Change. A player waits for the response to one batch before it sends the next, so it
//!   gets a response for each of its slots even if the caller uses only [`Collapse::push`].

use std::collections::BTreeMap;

use model::object::{ObjectEvent, ObjectUpdate};
use model::{ObjectKind, ObjectName, SlotName, Version};

use super::{Position, is_positioned};
use crate::limits::COLLAPSE_BYTES_MAX;

/// How full the buffer is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pressure {
    /// Everything fits.
    Fine,
    /// The limit was reached, and slot updates were dropped. Push an update that begins with a
    /// Clear and contains the whole object. Until then, events that may not be dropped are
    /// still accepted, and slots are skipped.
    Resync,
    /// The events that may not be dropped exceed the limit: close the connection.
    Overflow,
}

/// The merged updates of one object for one subscriber.
#[derive(Debug)]
pub struct Collapse {
    capacity: usize,
    bytes: usize,
    head: Option<Head>,
    /// The version of the last update that was taken.
    taken_version: Version,
    /// By sequence number.
    events: BTreeMap<u64, Buffered>,
    next: u64,
    /// Before these sequence numbers an update ends, with this version.
    ends: Vec<(u64, Version)>,
    /// Events that may still be merged: the newest ones of each slot since the last barrier.
    slots: BTreeMap<SlotName, Places>,
    clear: Option<u64>,
    incomplete: bool,
    /// Of the buffered events that have one, in order. Those events are never merged or dropped.
    positions: Vec<Position>,
}

#[derive(Clone, Debug)]
struct Head {
    name: ObjectName,
    kind: ObjectKind,
    version: Version,
}

#[derive(Debug)]
struct Buffered {
    event: ObjectEvent,
    /// Whether it may be dropped when the limit is reached.
    droppable: bool,
}

/// A slot has at most a Remove, followed by a Change.
#[derive(Clone, Copy, Debug, Default)]
struct Places {
    remove: Option<u64>,
    change: Option<u64>,
}

/// Memory that an event takes besides its contents: its entries in the list and the index.
const EVENT_BYTES: usize = 128;

impl Default for Collapse {
    fn default() -> Self {
        Self::new(COLLAPSE_BYTES_MAX)
    }
}

impl Collapse {
    /// Creates an empty buffer with a limit in bytes.
    #[must_use]
    pub const fn new(capacity: usize) -> Self {
        Self {
            capacity,
            bytes: 0,
            head: None,
            taken_version: Version(0),
            events: BTreeMap::new(),
            next: 0,
            ends: Vec::new(),
            slots: BTreeMap::new(),
            clear: None,
            incomplete: false,
            positions: Vec::new(),
        }
    }

    /// Whether there is nothing to send.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    /// The size of the buffered events in bytes.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether slots were dropped and the whole object must be pushed.
    #[must_use]
    pub const fn needs_resync(&self) -> bool {
        self.incomplete
    }

    /// Adds an update for all subscribers, or the whole object.
    pub fn push(&mut self, update: ObjectUpdate) -> Pressure {
        self.admit(&update);
        for event in update.events {
            match event {
                ObjectEvent::Change { .. } | ObjectEvent::Remove { .. } if self.incomplete => {}
                ObjectEvent::Clear => {
                    self.incomplete = false;
                    self.clear();
                }
                ObjectEvent::Change { ref slot, .. } => {
                    let slot = slot.clone();
                    self.change(slot, event);
                }
                ObjectEvent::Remove { ref slot } => {
                    let slot = slot.clone();
                    self.remove(slot, event);
                }
                // Later changes must stay behind the Success of a write.
                ObjectEvent::Success { ref slot } => {
                    self.slots.remove(slot);
                    self.add(event, false);
                }
                ObjectEvent::UseSuccess => {
                    self.barrier();
                    self.add(event, false);
                }
                ObjectEvent::Send(_) | ObjectEvent::Sent { .. } | ObjectEvent::Status(_) => {
                    self.add(event, false);
                }
            }
        }
        self.pressure()
    }

    /// Adds a response to this subscriber. It is not merged, and no event is moved across it.
    pub fn push_answer(&mut self, update: ObjectUpdate) -> Pressure {
        self.end_update();
        self.admit(&update);
        self.barrier();
        for event in update.events {
            // A Clear is followed by the whole object.
            self.incomplete &= event != ObjectEvent::Clear;
            self.add(event, false);
        }
        self.end_update();
        self.pressure()
    }

    /// Records the positions of an update that is pushed, for a subscriber that has asked for positions.
    pub fn note_positions(
        &mut self,
        update: &ObjectUpdate,
        positions: impl Iterator<Item = Position>,
    ) {
        let events = update.events.iter().filter(|event| is_positioned(event));
        self.positions.extend(positions.take(events.count()));
    }

    /// Takes the positions that belong to the updates of [`Self::take`].
    pub fn take_positions(&mut self) -> Vec<Position> {
        std::mem::take(&mut self.positions)
    }

    /// Takes everything.
    pub fn take(&mut self) -> Vec<ObjectUpdate> {
        let Some(head) = self.head.clone().filter(|_| !self.events.is_empty()) else {
            return Vec::new();
        };
        self.barrier();
        self.bytes = 0;
        // After dropped slots, the subscriber must not assume that it has the newest version.
        let version = if self.incomplete {
            self.taken_version
        } else {
            head.version
        };
        self.taken_version = version;
        let mut events = std::mem::take(&mut self.events).into_iter().peekable();
        let ends = self.ends.drain(..).chain([(self.next, version)]);
        let updates = ends.map(|(end, version)| ObjectUpdate {
            name: head.name.clone(),
            kind: head.kind,
            version,
            events: std::iter::from_fn(|| events.next_if(|(at, _)| *at < end))
                .map(|(_, buffered)| buffered.event)
                .collect(),
        });
        updates.filter(|it| !it.events.is_empty()).collect()
    }

    /// Later events go into another update. Not while slots are missing, since no version is true then.
    fn end_update(&mut self) {
        if let Some(head) = self.head.as_ref().filter(|_| !self.incomplete) {
            self.ends.push((self.next, head.version));
        }
    }

    /// Messages and statuses do not change the object, and some have no version.
    fn admit(&mut self, update: &ObjectUpdate) {
        let changes = update.events.iter().any(|event| match event {
            ObjectEvent::UseSuccess
            | ObjectEvent::Clear
            | ObjectEvent::Change { .. }
            | ObjectEvent::Success { .. }
            | ObjectEvent::Remove { .. } => true,
            ObjectEvent::Send(_) | ObjectEvent::Sent { .. } | ObjectEvent::Status(_) => false,
        });
        let known = self.head.as_ref().map_or(Version(0), |head| head.version);
        self.head = Some(Head {
            name: update.name.clone(),
            kind: update.kind,
            version: if changes {
                update.version
            } else {
                known.max(update.version)
            },
        });
    }

    fn change(&mut self, slot: SlotName, event: ObjectEvent) {
        let mut places = self.slots.get(&slot).copied().unwrap_or_default();
        if let Some(at) = places.change {
            self.replace(at, event);
        } else {
            places.change = Some(self.add(event, true));
        }
        self.slots.insert(slot, places);
    }

    fn remove(&mut self, slot: SlotName, event: ObjectEvent) {
        let mut places = self.slots.get(&slot).copied().unwrap_or_default();
        match (places.remove, places.change.take()) {
            (Some(_), Some(change)) => self.discard(change),
            (Some(_), None) => {}
            (None, Some(change)) => {
                self.replace(change, event);
                places.remove = Some(change);
            }
            (None, None) => places.remove = Some(self.add(event, true)),
        }
        self.slots.insert(slot, places);
    }

    /// Replaces the slots' events by Removes, because the subscriber may wait for them.
    fn clear(&mut self) {
        let mut slots = std::mem::take(&mut self.slots);
        for (slot, places) in &mut slots {
            match (places.remove, places.change.take()) {
                (Some(_), Some(change)) => self.discard(change),
                (None, Some(change)) => {
                    self.replace(change, ObjectEvent::Remove { slot: slot.clone() });
                    places.remove = Some(change);
                }
                (Some(_) | None, None) => {}
            }
        }
        self.slots = slots;
        if let Some(before) = self.clear.take() {
            self.discard(before);
        }
        self.clear = Some(self.add(ObjectEvent::Clear, true));
    }

    fn barrier(&mut self) {
        self.slots.clear();
        self.clear = None;
    }

    fn add(&mut self, event: ObjectEvent, droppable: bool) -> u64 {
        let at = self.next;
        self.next += 1;
        self.bytes += cost(&event);
        self.events.insert(at, Buffered { event, droppable });
        at
    }

    fn replace(&mut self, at: u64, event: ObjectEvent) {
        if let Some(buffered) = self.events.get_mut(&at) {
            self.bytes = self.bytes + cost(&event) - cost(&buffered.event);
            buffered.event = event;
        }
    }

    fn discard(&mut self, at: u64) {
        if let Some(buffered) = self.events.remove(&at) {
            self.bytes -= cost(&buffered.event);
        }
    }

    fn pressure(&mut self) -> Pressure {
        if self.bytes > self.capacity {
            self.incomplete = true;
            self.ends.clear();
            self.barrier();
            self.events.retain(|_, buffered| !buffered.droppable);
            self.bytes = self
                .events
                .values()
                .map(|buffered| cost(&buffered.event))
                .sum();
        }
        if self.bytes > self.capacity {
            Pressure::Overflow
        } else if self.incomplete {
            Pressure::Resync
        } else {
            Pressure::Fine
        }
    }
}

fn cost(event: &ObjectEvent) -> usize {
    EVENT_BYTES + event.content_bytes()
}
