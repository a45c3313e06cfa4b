//! The outputs that wait for one group of an object's subscribers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use model::object::{ObjectEvent, ObjectUpdate};
use model::{ObjectKey, SlotName};

use crate::replica::interface::{Output, Position, SubscriberId};

/// A batch takes no more events once it has this many, or [`BATCH_BYTES`]. Clients limit the size of one update.
const BATCH_EVENTS: usize = 1024;
const BATCH_BYTES: usize = 256 * 1024;

/// An output of the pacer, which the edge delivers.
#[derive(Debug)]
pub enum Paced {
    /// An output of the replica.
    Output(Output),
    /// Several updates of one object, combined into one.
    Batch(Batch),
}

/// Messages and changes for the same subscribers.
#[derive(Debug)]
pub struct Batch {
    /// The object.
    pub key: ObjectKey,
    /// The subscribers, ascending.
    pub to: Arc<[SubscriberId]>,
    /// The events.
    pub update: ObjectUpdate,
    /// One position for each message in the update.
    pub positions: Vec<Position>,
    bytes: usize,
    /// The group has missed a later update, so a new subscriber would get outdated slots from this batch.
    is_outdated: bool,
    /// For each slot that has changed since the batch's last message, the index of that change in `update.events`.
    changed: BTreeMap<SlotName, usize>,
}

#[derive(Debug, Default)]
pub(super) struct Group {
    pub(super) held: Vec<Paced>,
    /// Confirmations for single clients. They are sent after `held`, so that a confirmation never splits a batch.
    pub(super) answers: Vec<Output>,
}

impl Group {
    pub(super) fn has_batch(&self) -> bool {
        self.held.iter().any(|it| matches!(it, Paced::Batch(_)))
    }

    /// An update passes the group by, because the group has no subscriber now.
    pub(super) fn skip(&mut self) {
        for held in &mut self.held {
            if let Paced::Batch(batch) = held {
                batch.is_outdated = true;
            }
        }
    }

    pub(super) fn flush(&mut self, outputs: &mut VecDeque<Paced>) {
        outputs.extend(self.held.drain(..));
        outputs.extend(self.answers.drain(..).map(Paced::Output));
    }

    pub(super) fn add(
        &mut self,
        key: &ObjectKey,
        to: &Arc<[SubscriberId]>,
        update: &ObjectUpdate,
        position: Position,
    ) {
        let is_message = matches!(update.events[..], [ObjectEvent::Send(_)]);
        let newest = self
            .held
            .iter()
            .rposition(|it| matches!(it, Paced::Batch(_)));
        let continued = newest.filter(|at| match &self.held[*at] {
            Paced::Batch(batch) if batch.has_room() && !batch.is_outdated => {
                let is_last = at + 1 == self.held.len() && Arc::ptr_eq(&batch.to, to);
                // Changes alone can move past the first states of new subscribers, who then get some of them twice. A
                // change goes to all subscribers, so nobody who needs the earlier ones is left out.
                is_last || (!is_message && batch.positions.is_empty())
            }
            Paced::Batch(_) | Paced::Output(_) => false,
        });
        let mut batch = match continued.map(|at| self.held.remove(at)) {
            Some(Paced::Batch(batch)) => batch,
            Some(Paced::Output(_)) | None => Batch {
                key: key.clone(),
                to: to.clone(),
                update: ObjectUpdate {
                    name: update.name.clone(),
                    events: Vec::new(),
                    ..*update
                },
                positions: Vec::new(),
                bytes: 0,
                is_outdated: false,
                changed: BTreeMap::new(),
            },
        };
        batch.to = to.clone();
        batch.update.version = update.version;
        for event in &update.events {
            batch.push(event.clone(), position);
        }
        self.held.push(Paced::Batch(batch));
    }
}

impl Batch {
    const fn has_room(&self) -> bool {
        self.update.events.len() < BATCH_EVENTS && self.bytes < BATCH_BYTES
    }

    /// Adds an event to the batch. A change replaces the earlier change of the same slot, unless a message lies between the two.
    fn push(&mut self, event: ObjectEvent, position: Position) {
        let events = &mut self.update.events;
        self.bytes += event.content_bytes();
        if let ObjectEvent::Change { slot, .. } | ObjectEvent::Remove { slot } = &event {
            let at = *self.changed.entry(slot.clone()).or_insert(events.len());
            if let Some(earlier) = events.get_mut(at) {
                self.bytes -= earlier.content_bytes();
                *earlier = event;
                return;
            }
        } else {
            self.changed.clear();
            self.positions.push(position);
        }
        events.push(event);
    }
}
