//! Messages of the server about an object.

use amf::Value;
use model::SlotName;

use super::{Event, MARK, Output, Phase, RemoteObject, Sync, SyncCode};
use crate::client::error::Error;
use crate::client::limits::SLOTS_MAX;
use crate::object::wire::{ObjectMessage, WireEvent};
use crate::object::{decode_value, status};

/// The effects of one message.
#[derive(Default)]
struct Changes {
    /// Not reported yet.
    list: Vec<Sync>,
    /// The message is about slots, so that its version applies.
    slots: bool,
    /// There were more slots than allowed.
    too_many: bool,
    /// There was an error status.
    failed: bool,
}

impl RemoteObject {
    /// Handles a message of the server. Messages about other objects are ignored.
    ///
    /// # Errors
    /// The server sent too many slots; those above the limit are ignored.
    pub fn handle_update(&mut self, update: &ObjectMessage) -> Result<(), Error> {
        if *update.name != *self.name.as_str() {
            return Ok(());
        }
        let was_used = self.is_used();
        let mut changes = Changes::default();
        self.settle_swap(update, &mut changes.list);
        for event in &update.events {
            self.handle_event(event, &mut changes);
        }
        // Messages and statuses have arbitrary versions.
        if changes.slots {
            self.version = update.version;
        }
        // A refused Clear has no slot to answer for; a status reports it.
        if changes.failed {
            self.pending_clear = false;
            if self.phase == Phase::Asked {
                self.phase = Phase::Idle;
            }
        }
        let mut list = changes.list;
        let is_first = !was_used && self.is_used();
        if is_first && list.is_empty() {
            self.output.push_back(Output::Event(Event::Sync(list)));
        } else {
            self.emit_sync(&mut list);
        }
        if self.flush {
            self.flush();
        }
        if changes.too_many {
            return Err(Error::LimitExceeded("slots"));
        }
        Ok(())
    }

    fn handle_event(&mut self, event: &WireEvent, changes: &mut Changes) {
        match event {
            WireEvent::UseSuccess => {
                self.phase = Phase::Used;
                changes.slots = true;
            }
            WireEvent::Clear => {
                self.cleared(&mut changes.list);
                changes.slots = true;
            }
            WireEvent::Change { slot, value } => {
                if let Ok(value) = decode_value(value) {
                    changes.too_many |= !self.changed(slot, value, &mut changes.list);
                    changes.slots = true;
                }
            }
            WireEvent::Success { slot } | WireEvent::ChangeEcho { slot, .. } => {
                self.succeeded(slot, &mut changes.list);
                changes.slots = true;
            }
            WireEvent::Remove { slot } if slot.as_str() == MARK => changes.slots = true,
            WireEvent::Remove { slot } => {
                self.removed(slot, &mut changes.list);
                changes.slots = true;
            }
            WireEvent::Send(payload) => {
                self.emit_sync(&mut changes.list);
                self.message(payload);
            }
            WireEvent::Status { code, .. } if code.as_ref() == status::SENT => {}
            WireEvent::Status { code, level } => {
                changes.failed = true;
                self.output.push_back(Output::Event(Event::Status {
                    code: code.clone(),
                    level: level.clone(),
                }));
            }
            WireEvent::Use
            | WireEvent::Release
            | WireEvent::RequestChange { .. }
            | WireEvent::RequestRemove { .. }
            | WireEvent::RequestClear
            | WireEvent::SlotNumber { .. }
            | WireEvent::Unreadable { .. } => {}
        }
    }

    fn emit_sync(&mut self, list: &mut Vec<Sync>) {
        if !list.is_empty() {
            let list = std::mem::take(list);
            self.output.push_back(Output::Event(Event::Sync(list)));
        }
    }

    /// Pending writes remain: their responses are still to come.
    fn cleared(&mut self, list: &mut Vec<Sync>) {
        self.slots.clear();
        self.pending_clear = false;
        list.push(Sync {
            code: SyncCode::Clear,
            name: None,
            old_value: None,
        });
    }

    /// Returns false if there are too many slots.
    fn changed(&mut self, slot: &SlotName, value: Value, list: &mut Vec<Sync>) -> bool {
        let old_value = self.get(slot).cloned();
        let code = if self.refuse(slot) {
            SyncCode::Reject
        } else {
            SyncCode::Change
        };
        if self.slots.len() >= SLOTS_MAX && !self.slots.contains_key(slot) {
            return false;
        }
        self.slots.insert(slot.clone(), value);
        list.push(Sync {
            code,
            name: Some(slot.clone()),
            old_value,
        });
        true
    }

    fn succeeded(&mut self, slot: &SlotName, list: &mut Vec<Sync>) {
        let write = self.pending.remove(slot);
        let apparently_refused = self.refused.remove(slot);
        match write.or(apparently_refused) {
            Some(Some(value)) => {
                self.slots.insert(slot.clone(), value);
            }
            Some(None) => {
                self.slots.remove(slot);
            }
            None => return,
        }
        list.push(Sync {
            code: SyncCode::Success,
            name: Some(slot.clone()),
            old_value: None,
        });
    }

    fn removed(&mut self, slot: &SlotName, list: &mut Vec<Sync>) {
        let old_value = self.get(slot).cloned();
        let ours = self.pending.get(slot).is_some_and(Option::is_none);
        let code = if self.refuse(slot) && !ours {
            SyncCode::Reject
        } else {
            SyncCode::Delete
        };
        let old_value = if code == SyncCode::Delete {
            // Our own removal has hidden the value already.
            old_value.or_else(|| self.slots.get(slot).cloned())
        } else {
            old_value
        };
        self.slots.remove(slot);
        list.push(Sync {
            code,
            name: Some(slot.clone()),
            old_value,
        });
    }

    /// Returns whether a write of the slot was pending, and marks it as refused.
    fn refuse(&mut self, slot: &SlotName) -> bool {
        let Some(write) = self.pending.remove(slot) else {
            return false;
        };
        // A server that owes this many responses will not send them.
        if self.refused.len() >= SLOTS_MAX {
            self.refused.clear();
        }
        self.refused.insert(slot.clone(), write);
        true
    }

    fn message(&mut self, payload: &[u8]) {
        let Ok(values) = amf::amf0::read_all(payload) else {
            return;
        };
        let mut values = values.into_iter();
        if let Some(Value::String(handler)) = values.next() {
            self.output.push_back(Output::Event(Event::Message {
                handler,
                args: values.collect(),
            }));
        }
    }
}
