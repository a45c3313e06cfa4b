//! Sends the messages and operations of a crowded object in batches.
//!
//! Each update costs a system call for each subscriber. So the updates of an object wait for a time that grows with its
//! audience, and leave as one. A write ends the wait, so writers are not slowed down.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use model::object::{ObjectEvent, ObjectUpdate};
use model::{ObjectKey, SlotName};

use super::interface::{Output, Position, Recipients, SubscriberId};

/// A batch takes no more events once it has this many, or [`BATCH_BYTES`]. Clients limit the size of one update.
const BATCH_EVENTS: usize = 1024;
const BATCH_BYTES: usize = 256 * 1024;

/// When and how long updates wait.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// Objects with fewer subscribers are not paced.
    pub crowd: usize,
    /// The time between two batches, for each subscriber.
    pub per_subscriber: Duration,
    /// The longest time between two batches.
    pub longest: Duration,
}

impl Default for Pace {
    /// A write to a socket takes about 10 µs, so one object takes less than half a core up to 5,000 subscribers.
    fn default() -> Self {
        Self {
            crowd: 200,
            per_subscriber: Duration::from_micros(25),
            longest: Duration::from_millis(120),
        }
    }
}

/// What the shell must do.
#[derive(Debug)]
pub enum Paced {
    /// An output of the replica.
    Output(Output),
    /// Several updates as one.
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
    /// The index of each slot's change since the last message.
    changed: BTreeMap<SlotName, usize>,
}

/// Batches the updates of crowded objects. The shell passes it every output of the replica, and handles the pacer's outputs instead.
#[derive(Debug, Default)]
pub struct Pacer {
    pace: Pace,
    rooms: BTreeMap<ObjectKey, Room>,
    outputs: VecDeque<Paced>,
}

#[derive(Debug)]
struct Room {
    due: Instant,
    interval: Duration,
    held: Vec<Paced>,
    /// Confirmations for single clients. They follow everything else, so they do not split a batch.
    answers: Vec<Output>,
}

impl Pacer {
    /// A pacer that holds nothing.
    #[must_use]
    pub fn new(pace: Pace) -> Self {
        Self {
            pace,
            ..Self::default()
        }
    }

    /// Takes an output of the replica.
    pub fn handle_output(&mut self, output: Output, now: Instant) {
        match &output {
            Output::Update { .. } => return self.handle_update(output, now),
            Output::Mark { key, .. } => {
                if let Some(room) = self.rooms.get_mut(key) {
                    return room.held.push(Paced::Output(output));
                }
            }
            Output::Operated { key, .. } => {
                if let Some(room) = self.rooms.get_mut(key) {
                    return room.answers.push(output);
                }
            }
            // The holder of a lock must have all earlier changes, and the answer does not name its object.
            Output::CallAnswer { .. } | Output::Dismiss(_) | Output::SessionLost(_) => {
                for room in self.rooms.values_mut() {
                    room.flush(&mut self.outputs);
                }
            }
            Output::ToOrigin(_)
            | Output::Limited { .. }
            | Output::Claim { .. }
            | Output::Challenged { .. }
            | Output::Stream { .. }
            | Output::Reattach => {}
        }
        self.outputs.push_back(Paced::Output(output));
    }

    fn handle_update(&mut self, output: Output, now: Instant) {
        let Output::Update {
            to,
            key,
            update,
            position,
            is_operation,
        } = &output
        else {
            return;
        };
        let is_batchable = match &update.events[..] {
            [ObjectEvent::Send(_)] => true,
            [ObjectEvent::Clear, ..] => false,
            _ => *is_operation,
        };
        let audience = match to {
            Recipients::Many {
                subscribers,
                except: None,
            } if is_batchable => Some(subscribers),
            Recipients::Many { .. } | Recipients::One(_) => None,
        };
        let crowd = audience.filter(|all| all.len() >= self.pace.crowd);
        let interval = crowd.map(|all| self.pace.interval(all.len()));
        match (self.rooms.get_mut(key), audience, &update.events[..]) {
            (Some(room), Some(audience), _) => {
                room.interval = interval.unwrap_or(room.interval);
                return room.add(key, audience, update, *position);
            }
            (Some(room), None, [ObjectEvent::Sent { .. }]) => return room.answers.push(output),
            (Some(room), None, [ObjectEvent::UseSuccess, ..]) => {
                return room.held.push(Paced::Output(output));
            }
            (Some(room), None, _) => room.flush(&mut self.outputs),
            // The first update after a pause leaves at once.
            (None, ..) => {
                let room = interval.map(|interval| Room {
                    due: now + interval,
                    interval,
                    held: Vec::new(),
                    answers: Vec::new(),
                });
                self.rooms.extend(room.map(|room| (key.clone(), room)));
            }
        }
        self.outputs.push_back(Paced::Output(output));
    }

    /// When [`handle_timeout`](Self::handle_timeout) must be called.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        self.rooms.values().map(|room| room.due).min()
    }

    /// Releases the batches that are due.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.rooms.retain(|_, room| {
            if now < room.due {
                return true;
            }
            let is_busy = room.held.iter().any(|it| matches!(it, Paced::Batch(_)));
            room.due = now + room.interval;
            room.flush(&mut self.outputs);
            is_busy
        });
    }

    /// What the shell must do next. Call this until there is nothing.
    pub fn poll_output(&mut self) -> Option<Paced> {
        self.outputs.pop_front()
    }
}

impl Pace {
    fn interval(&self, subscribers: usize) -> Duration {
        let count = u32::try_from(subscribers).unwrap_or(u32::MAX);
        self.per_subscriber.saturating_mul(count).min(self.longest)
    }
}

impl Room {
    fn flush(&mut self, outputs: &mut VecDeque<Paced>) {
        outputs.extend(self.held.drain(..));
        outputs.extend(self.answers.drain(..).map(Paced::Output));
    }

    fn add(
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
            Paced::Batch(batch) if batch.has_room() => {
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

    /// Adds an event. A change replaces an earlier one of its slot, unless a message came between them.
    fn push(&mut self, event: ObjectEvent, position: Position) {
        let events = &mut self.update.events;
        self.bytes += bytes(&event);
        if let ObjectEvent::Change { slot, .. } | ObjectEvent::Remove { slot } = &event {
            let at = *self.changed.entry(slot.clone()).or_insert(events.len());
            if let Some(earlier) = events.get_mut(at) {
                self.bytes -= bytes(earlier);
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

fn bytes(event: &ObjectEvent) -> usize {
    match event {
        ObjectEvent::Change { slot, value } => slot.as_str().len() + value.0.len(),
        ObjectEvent::Remove { slot } | ObjectEvent::Success { slot } => slot.as_str().len(),
        ObjectEvent::Send(payload) => payload.len(),
        ObjectEvent::UseSuccess
        | ObjectEvent::Clear
        | ObjectEvent::Sent { .. }
        | ObjectEvent::Status(_) => 0,
    }
}
