//! A remote SharedObject in the client role.
//!
//! [`RemoteObject`] is a state machine beside the session: it creates messages for
//! [`ClientSession::send_object`](super::ClientSession::send_object) and handles those of
//! [`Event::Object`](super::Event::Object).
//!
//! ```text
//!   use_it ─▶ Use ··· UseSuccess, Clear, Change … ··· Sync[Clear, Change …]
//!   set, remove, clear ─▶ (buffered) ─ flush ─▶ one batch ··· Sync[Success | Reject | Delete …]
//!                                                        └─▶ the next batch, if one was flushed
//!   changes by others ··· Sync[Change | Delete | Clear …]
//!   send ─▶ immediately ··· Message
//! ```
//!
//! # Value of a slot
//!
//! The last value from the server, overlaid with our own writes that it has not answered yet,
//! so a script reads its own writes. A refused write is discarded, and the value of the other
//! client appears.
//!
//! # Stop and wait
//!
//! Only one batch is in flight. Meanwhile writes are buffered, with only the last value of each
//! slot. The response for a slot is either Success, or a Change or Remove of it, which means a
//! refusal, except that the response to our Remove is a Remove.
//!
//! A Change by another client that crosses our request looks like a refusal, too. Under the
//! usual policy, first writer wins, a refusal follows anyway. A server with last writer wins
//! accepts the request nevertheless, so a Reject may be followed by a Success. For this case
//! the sent value is remembered, and the slot ends with the server's value.

mod swap;
mod update;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use amf::Value;
pub use model::object::MARK;
use model::{ObjectKind, ObjectName, SlotName};

use self::swap::Swap;
pub use self::swap::Swapped;
use super::error::Error;
use super::limits::{BATCH_BYTES_MAX, BATCH_EVENTS_MAX, SLOTS_MAX};
use crate::object::encode_value;
use crate::object::wire::{ObjectMessage, WireEvent};

/// What happened to a slot: `code` in a SyncEvent's list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncCode {
    /// All slots were removed. The first sync begins with it if the client had no version.
    Clear,
    /// Our write was accepted.
    Success,
    /// Our write was refused: another client was first, and its value applies.
    Reject,
    /// Another client set the slot.
    Change,
    /// The slot was removed, by us or by another client.
    Delete,
}

/// One entry of a SyncEvent's list.
#[derive(Clone, Debug, PartialEq)]
pub struct Sync {
    /// What happened.
    pub code: SyncCode,
    /// The slot; `None` for all.
    pub name: Option<SlotName>,
    /// The slot's previous value, as a script saw it: with `Reject`, `Change` and `Delete`.
    pub old_value: Option<Value>,
}

/// An output of an object.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Send this.
    Message(ObjectMessage),
    /// Act on this.
    Event(Event),
}

/// Something that happened to an object.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// Slots changed, or writes were answered: everything from one message. The first Sync
    /// means that the object is ready for use, and may be empty.
    Sync(Vec<Sync>),
    /// A message to all subscribers, possibly our own.
    Message {
        /// The method.
        handler: Arc<str>,
        /// Its arguments.
        args: Vec<Value>,
    },
    /// An error. With `SharedObject.Unavailable` and `SharedObject.Undecided` the same message
    /// refuses the affected writes; after the latter their outcome is unknown, and they may still arrive as a change.
    Status {
        /// `SharedObject.BadPersistence` and others.
        code: Arc<str>,
        /// `error`.
        level: Arc<str>,
    },
}

/// State of the subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Idle,
    /// Use was sent.
    Asked,
    /// The first sync has arrived.
    Used,
}

/// The requested value of a slot; `None` removes it.
type Write = Option<Value>;

/// A remote SharedObject with its unanswered writes.
#[derive(Debug)]
pub struct RemoteObject {
    name: ObjectName,
    kind: ObjectKind,
    phase: Phase,
    version: u32,
    /// As the server reported them.
    slots: BTreeMap<SlotName, Value>,
    /// Sent, without a response yet.
    pending: BTreeMap<SlotName, Write>,
    pending_clear: bool,
    /// Sent, and apparently refused. Needed if a Success follows.
    refused: BTreeMap<SlotName, Write>,
    /// Written, but not sent.
    dirty: BTreeMap<SlotName, Write>,
    dirty_clear: bool,
    /// Flush as soon as the pending batch is answered.
    flush: bool,
    swap: Option<Swap>,
    output: VecDeque<Output>,
}

impl RemoteObject {
    /// Creates an object without data or subscription.
    #[must_use]
    pub const fn new(name: ObjectName, kind: ObjectKind) -> Self {
        Self {
            name,
            kind,
            phase: Phase::Idle,
            version: 0,
            slots: BTreeMap::new(),
            pending: BTreeMap::new(),
            pending_clear: false,
            refused: BTreeMap::new(),
            dirty: BTreeMap::new(),
            dirty_clear: false,
            flush: false,
            swap: None,
            output: VecDeque::new(),
        }
    }

    /// Its name.
    #[must_use]
    pub const fn name(&self) -> &ObjectName {
        &self.name
    }

    /// Whether it is persistent.
    #[must_use]
    pub const fn kind(&self) -> ObjectKind {
        self.kind
    }

    /// The version of the slots; 0 if there is none.
    #[must_use]
    pub const fn version(&self) -> u32 {
        self.version
    }

    /// Whether the subscription is active.
    #[must_use]
    pub fn is_used(&self) -> bool {
        self.phase == Phase::Used
    }

    /// Whether a batch is in flight.
    #[must_use]
    pub fn is_waiting(&self) -> bool {
        self.pending_clear || !self.pending.is_empty() || matches!(self.swap, Some(Swap::Sent(..)))
    }

    /// Whether a write that concerns the slot has no answer yet.
    #[must_use]
    pub fn is_writing(&self, slot: &SlotName) -> bool {
        self.dirty_clear
            || self.pending_clear
            || self.dirty.contains_key(slot)
            || self.pending.contains_key(slot)
            || matches!(&self.swap, Some(Swap::Sent(ours, _)) if ours == slot)
    }

    /// Whether there are writes that have not been sent.
    #[must_use]
    pub fn is_dirty(&self) -> bool {
        self.dirty_clear || !self.dirty.is_empty()
    }

    /// The value of a slot, including our own writes.
    #[must_use]
    pub fn get(&self, slot: &SlotName) -> Option<&Value> {
        if let Some(write) = self.dirty.get(slot) {
            return write.as_ref();
        }
        if self.dirty_clear {
            return None;
        }
        if let Some(write) = self.pending.get(slot) {
            return write.as_ref();
        }
        if self.pending_clear {
            return None;
        }
        self.slots.get(slot)
    }

    /// All slots and their values, including our own writes, by name.
    pub fn slots(&self) -> impl Iterator<Item = (&SlotName, &Value)> {
        let names: BTreeSet<&SlotName> = self
            .slots
            .keys()
            .chain(self.pending.keys())
            .chain(self.dirty.keys())
            .collect();
        names
            .into_iter()
            .filter_map(|name| Some((name, self.get(name)?)))
    }

    /// Returns the next output.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.output.pop_front()
    }

    /// Subscribes, with the version that we have. Also after [`Self::lost`], on a new
    /// connection to the same or another server.
    pub fn use_it(&mut self) {
        self.phase = Phase::Asked;
        self.emit(vec![WireEvent::Use]);
    }

    /// Unsubscribes. The slots keep their values; pending writes get no response.
    pub fn release(&mut self) {
        self.lost();
        self.phase = Phase::Idle;
        self.emit(vec![WireEvent::Release]);
    }

    /// The connection was lost, and with it the responses to the pending writes. They are
    /// written again, unless they were overwritten since. Their version lets the server refuse
    /// them if another client was first.
    pub fn lost(&mut self) {
        self.phase = Phase::Idle;
        self.refused.clear();
        self.end_swap(Swapped::Refused("SharedObject.Undecided".into()));
        let dirty = std::mem::take(&mut self.dirty);
        let clear = std::mem::take(&mut self.pending_clear);
        if self.dirty_clear {
            self.pending.clear();
        }
        self.dirty_clear |= clear;
        self.dirty = std::mem::take(&mut self.pending);
        self.dirty.extend(dirty);
        self.flush = self.is_dirty();
    }

    /// Sets a slot. Null and undefined remove it, as in a script.
    ///
    /// # Errors
    /// The value cannot be encoded, or there are too many slots. Nothing has changed.
    pub fn set(&mut self, slot: SlotName, value: Value) -> Result<(), Error> {
        if value.is_nothing() {
            return self.remove(slot);
        }
        encode_value(&value).map_err(Error::Unwritable)?;
        self.write(slot, Some(value))
    }

    /// Removes a slot.
    ///
    /// # Errors
    /// There are too many slots. Nothing has changed.
    pub fn remove(&mut self, slot: SlotName) -> Result<(), Error> {
        self.write(slot, None)
    }

    /// Removes all slots. Only our servers accept this request from a client.
    pub fn clear(&mut self) {
        self.dirty.clear();
        self.dirty_clear = true;
    }

    /// Sends the writes since the last flush as one batch, or as consecutive batches if they
    /// exceed the server's limits. Waits until the object is subscribed and the previous batch
    /// is answered.
    pub fn flush(&mut self) {
        if !self.is_dirty() {
            return;
        }
        if self.phase != Phase::Used || self.is_waiting() {
            self.flush = true;
            return;
        }
        self.flush = false;
        let mut events = Vec::new();
        let mut bytes = 0;
        self.pending_clear = std::mem::take(&mut self.dirty_clear);
        if self.pending_clear {
            events.push(WireEvent::RequestClear);
        }
        while let Some((slot, write)) = self.dirty.pop_first() {
            // `set` has refused values that cannot be encoded.
            let value = write.as_ref().and_then(|value| encode_value(value).ok());
            bytes += slot.as_str().len() + value.as_ref().map_or(0, |value| value.0.len());
            let full = events.len() >= BATCH_EVENTS_MAX || bytes > BATCH_BYTES_MAX;
            if full && !events.is_empty() {
                self.dirty.insert(slot, write);
                self.flush = true;
                break;
            }
            events.push(match value {
                Some(value) => WireEvent::RequestChange {
                    slot: slot.clone(),
                    value,
                },
                None => WireEvent::RequestRemove { slot: slot.clone() },
            });
            self.pending.insert(slot, write);
        }
        self.emit(events);
    }

    /// Calls a method of the object at all subscribers, including ourselves. Messages are
    /// neither buffered nor merged.
    ///
    /// # Errors
    /// An argument cannot be encoded.
    pub fn send(
        &mut self,
        handler: &str,
        args: impl IntoIterator<Item = Value>,
    ) -> Result<(), Error> {
        let values: Vec<Value> = std::iter::once(handler.into()).chain(args).collect();
        let payload = amf::amf0::write_all(&values).map_err(Error::Unwritable)?;
        self.emit(vec![WireEvent::Send(payload)]);
        Ok(())
    }

    fn write(&mut self, slot: SlotName, write: Write) -> Result<(), Error> {
        if self.dirty.len() >= SLOTS_MAX && !self.dirty.contains_key(&slot) {
            return Err(Error::LimitExceeded("slots"));
        }
        self.dirty.insert(slot, write);
        Ok(())
    }

    fn emit(&mut self, events: Vec<WireEvent>) {
        let mut message = ObjectMessage::new(self.name.as_str(), self.kind, self.version);
        message.events = events;
        self.output.push_back(Output::Message(message));
    }
}
