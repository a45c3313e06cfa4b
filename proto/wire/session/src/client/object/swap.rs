//! A write whose outcome is exact, for read-modify-write.

use std::sync::Arc;

use amf::Value;
use model::SlotName;
use model::object::MARK;

use super::{Error, RemoteObject, Sync, SyncCode, Write};
use crate::object::encode_value;
use crate::object::wire::{ObjectMessage, WireEvent};

/// The outcome of [`RemoteObject::swap`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Swapped {
    /// The slot was written.
    Done,
    /// Another client was first.
    Conflict,
    /// The server's status. After `SharedObject.Undecided` the outcome is unknown.
    Refused(Arc<str>),
}

#[derive(Debug)]
pub(super) enum Swap {
    Sent(SlotName, Write),
    Ended(Swapped),
}

impl RemoteObject {
    /// Writes a slot if it still has the value `expected`; null and undefined remove it. The new value is visible once it is
    /// accepted. [`Self::take_swapped`] has the outcome. With other writes under way, the outcome is a conflict at once.
    ///
    /// # Errors
    /// The value cannot be encoded.
    pub fn swap(
        &mut self,
        slot: SlotName,
        expected: Option<&Value>,
        value: Value,
    ) -> Result<(), Error> {
        if matches!(self.swap, Some(Swap::Sent(..))) {
            return Err(Error::LimitExceeded("updates"));
        }
        // NaN differs from itself, but its encoding does not.
        let encode = |value: Option<&Value>| {
            value
                .map(encode_value)
                .transpose()
                .map_err(Error::Unwritable)
        };
        let write = (!value.is_nothing()).then_some(value);
        let request = match encode(write.as_ref())? {
            Some(value) => WireEvent::RequestChange {
                slot: slot.clone(),
                value,
            },
            None => WireEvent::RequestRemove { slot: slot.clone() },
        };
        if self.is_waiting()
            || self.is_dirty()
            || encode(self.slots.get(&slot))? != encode(expected)?
        {
            self.swap = Some(Swap::Ended(Swapped::Conflict));
            return Ok(());
        }
        let mark = SlotName::new(MARK).map(|slot| WireEvent::RequestRemove { slot });
        self.emit(std::iter::once(request).chain(mark).collect());
        self.swap = Some(Swap::Sent(slot, write));
        Ok(())
    }

    /// The outcome of the last [`Self::swap`], once it has one.
    pub fn take_swapped(&mut self) -> Option<Swapped> {
        match self.swap.take_if(|it| matches!(it, Swap::Ended(_)))? {
            Swap::Ended(outcome) => Some(outcome),
            Swap::Sent(..) => None,
        }
    }

    pub(super) fn end_swap(&mut self, outcome: Swapped) {
        if matches!(self.swap, Some(Swap::Sent(..))) {
            self.swap = Some(Swap::Ended(outcome));
        }
    }

    /// Looks for the answer in a message, before its events are handled.
    pub(super) fn settle_swap(&mut self, update: &ObjectMessage, list: &mut Vec<Sync>) {
        let is_mark = |event: &WireEvent| matches!(event, WireEvent::Remove { slot } if slot.as_str() == MARK);
        let (Some(Swap::Sent(ours, write)), Some(mark)) =
            (&self.swap, update.events.iter().position(is_mark))
        else {
            return;
        };
        let before = update.events.get(..mark).unwrap_or_default();
        let is_ours = |event: &WireEvent| matches!((event, write), (WireEvent::Success { slot }, Some(_)) | (WireEvent::Remove { slot }, None) if slot == ours);
        let outcome = if let Some(WireEvent::Status { code, .. }) = before.first() {
            Swapped::Refused(code.clone())
        } else if before.last().is_some_and(is_ours) {
            if let Some(value) = write {
                self.slots.insert(ours.clone(), value.clone());
                list.push(Sync {
                    code: SyncCode::Success,
                    name: Some(ours.clone()),
                    old_value: None,
                });
            }
            Swapped::Done
        } else {
            Swapped::Conflict
        };
        self.end_swap(outcome);
    }
}
