//! Converts a client's message to requests.

use bytes::Bytes;
use model::object::ObjectAsk;
use model::{SlotName, SlotOp};

use super::wire::{ObjectMessage, WireEvent};
use super::{Follow, status, value};

/// The requests in a client's message.
#[derive(Debug, Default)]
pub(crate) struct Asks {
    pub(crate) asks: Vec<ObjectAsk>,
    /// Slots whose new value cannot be decoded or is too large. They need a response like the
    /// others, or the client waits forever.
    pub(crate) unreadable: Vec<SlotName>,
    /// Messages to all subscribers that cannot be decoded or are too large.
    pub(crate) unreadable_sends: usize,
    pub(crate) follow: Option<Follow>,
}

impl Asks {
    /// Merges adjacent changes into one batch. Skips events that only servers send.
    ///
    /// Setting a slot to null removes it, as players expect. So does undefined: for a script,
    /// an undefined slot and a missing one are the same, and the client gets its response.
    pub(crate) fn of(message: ObjectMessage) -> Self {
        let mut all = Self::default();
        for event in message.events {
            match event {
                WireEvent::Use => all.asks.push(ObjectAsk::Use),
                WireEvent::Release => all.asks.push(ObjectAsk::Release),
                WireEvent::RequestChange { slot, value } if value::is_nothing(&value) => {
                    all.write(SlotOp::Remove { slot });
                }
                WireEvent::RequestChange { slot, value } => all.write(SlotOp::Set { slot, value }),
                WireEvent::RequestRemove { slot } => all.write(SlotOp::Remove { slot }),
                WireEvent::RequestClear => all.write(SlotOp::Clear),
                WireEvent::Send(payload) if value::is_call(&payload) => {
                    all.asks.push(ObjectAsk::Send(payload));
                }
                WireEvent::Unreadable { event: 3, slot } => all.unreadable.push(slot),
                WireEvent::Send(_) => all.unreadable_sends += 1,
                WireEvent::Status { code, level } if &*code == status::FOLLOW => {
                    all.follow = Some(Follow::parse(&level));
                }
                WireEvent::Unreadable { .. }
                | WireEvent::Change { .. }
                | WireEvent::Success { .. }
                | WireEvent::Status { .. }
                | WireEvent::Clear
                | WireEvent::Remove { .. }
                | WireEvent::UseSuccess
                | WireEvent::SlotNumber { .. }
                | WireEvent::ChangeEcho { .. } => {}
            }
        }
        all
    }

    /// Returns the requests that are passed on, and those that are to be refused.
    ///
    /// A client that numbers its requests has counted each batch and each message once. So its batch is refused as a whole, and
    /// its message is refused instead of dropped.
    pub(crate) fn split(mut self, is_numbered: bool) -> (Vec<ObjectAsk>, Vec<ObjectAsk>) {
        let mut refused = Vec::new();
        if !self.unreadable.is_empty() {
            // They only name the slots.
            let slots = self.unreadable.into_iter();
            let mut batch: Vec<_> = slots.map(|slot| SlotOp::Remove { slot }).collect();
            if is_numbered {
                self.asks.retain_mut(|ask| match ask {
                    ObjectAsk::Write(ops) => {
                        batch.append(ops);
                        false
                    }
                    ObjectAsk::Use | ObjectAsk::Release | ObjectAsk::Send(_) => true,
                });
            }
            refused.push(ObjectAsk::Write(batch));
        }
        if is_numbered {
            refused.extend(vec![ObjectAsk::Send(Bytes::new()); self.unreadable_sends]);
        }
        (self.asks, refused)
    }

    fn write(&mut self, op: SlotOp) {
        if let Some(ObjectAsk::Write(batch)) = self.asks.last_mut() {
            batch.push(op);
        } else {
            self.asks.push(ObjectAsk::Write(vec![op]));
        }
    }
}
