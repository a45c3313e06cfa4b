//! One server's copy of an object, exact at its version.

use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

use bytes::Bytes;
use model::object::{MARK, ObjectEvent, ObjectStatus, ObjectUpdate};
use model::{SlotName, SlotOp, SlotValue, Version};
use session::object::Position;

use super::limits::{SENDS_KEPT_BYTES, SENDS_KEPT_MAX};

/// A server's copy of an object, built from its updates alone.
#[derive(Clone, Debug, Default)]
pub(super) struct Mirror {
    pub(super) slots: BTreeMap<SlotName, SlotValue>,
    pub(super) version: Version,
    /// The subscription is accepted.
    pub(super) live: bool,
    /// The server could not open the object.
    pub(super) has_failed: bool,
    /// When to subscribe again after that failure.
    pub(super) reopen_at: Option<Instant>,
    /// The server gets no changes from its cluster.
    pub(super) is_stalled: bool,
    /// The version went back: the object was lost and created again.
    pub(super) reborn: bool,
    /// The latest messages to all subscribers, oldest first.
    pub(super) sends: VecDeque<Bytes>,
    /// How many messages the server has delivered.
    pub(super) delivered: usize,
    /// How many messages had been reported before the subscription: it does not deliver those.
    pub(super) passed: u64,
    /// The newest position that the server has named.
    pub(super) position: Option<Position>,
    /// The server delivers every message after the position that the subscription names, or says that it cannot.
    pub(super) follows: bool,
    /// With `follows`: no message between this position and `position` was lost.
    pub(super) from: Option<Position>,
    /// Why the server will never accept the subscription.
    pub(super) refusal: Option<ObjectStatus>,
    /// When the subscription was accepted.
    pub(super) since: Option<Instant>,
}

/// The effects of an update on a mirror.
#[derive(Debug, Default)]
pub(super) struct Folded {
    /// It has a newer version than the copy.
    pub(super) grown: bool,
    /// All slots were removed first.
    pub(super) cleared: bool,
    /// The slots in it, in order.
    pub(super) named: Vec<SlotName>,
    /// The messages in it.
    pub(super) sends: Vec<Delivery>,
    /// The confirmations of our messages in it.
    pub(super) receipts: Vec<Receipt>,
    /// The subscription is accepted, by this update or an earlier one.
    pub(super) live: bool,
}

/// A message to all subscribers, as one server delivers it.
#[derive(Debug)]
pub(super) struct Delivery {
    pub(super) payload: Bytes,
    pub(super) position: Option<Position>,
}

/// A server's confirmation that our message with this number was delivered, at this position or before it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Receipt {
    pub(super) seq: u64,
    pub(super) position: Option<Position>,
    /// The message itself arrives in sequence order, perhaps after this confirmation.
    pub(super) follows: bool,
}

impl Mirror {
    /// A copy for the next server, which gets its version and sends what has changed since.
    pub(super) fn handed_on(&self) -> Self {
        // Without messages: a subscription begins with none.
        Self {
            slots: self.slots.clone(),
            version: self.version,
            ..Self::default()
        }
    }

    /// Whether the server's messages continue those up to `last` without a gap.
    pub(super) fn reaches(&self, last: Option<Position>) -> bool {
        let continues =
            |last: Position| self.from.is_some_and(|it| it.log != last.log || it <= last);
        !self.follows || last.is_none_or(continues)
    }

    /// The server has named a position. Returns whether it continues the messages up to `last`; otherwise its sequence starts over.
    pub(super) fn advance(&mut self, position: Position, last: Option<Position>) -> bool {
        let reaches = self.reaches(last);
        if !reaches || self.from.is_none() {
            self.from = Some(position);
        }
        self.position = Some(position);
        reaches
    }

    /// Applies an update. `own` are our changes without a result: the server confirms a slot, not
    /// its value.
    pub(super) fn fold(
        &mut self,
        update: &ObjectUpdate,
        positions: &[Position],
        own: &[SlotOp],
    ) -> Folded {
        if !self.follows {
            self.position = positions.last().copied().or(self.position);
        }
        let mut positions = positions.iter().copied();
        // Messages and statuses may have any version, also with the mark.
        let spoken = update.events.iter().any(|event| {
            !is_mark(event)
                && !matches!(
                    event,
                    ObjectEvent::Send(_) | ObjectEvent::Sent { .. } | ObjectEvent::Status(_)
                )
        });
        let grown = spoken && update.version > self.version;
        let mut folded = Folded {
            grown,
            ..Folded::default()
        };
        for event in &update.events {
            match event {
                ObjectEvent::UseSuccess => {
                    self.live = true;
                    // The server knew our version. With the same object it would not be behind.
                    if update.version < self.version {
                        self.reborn = true;
                        self.slots.clear();
                        folded.cleared = true;
                    }
                }
                ObjectEvent::Clear => {
                    self.slots.clear();
                    folded.cleared = true;
                    folded.named.clear();
                }
                ObjectEvent::Change { slot, value } => {
                    self.slots.insert(slot.clone(), value.clone());
                    folded.named.push(slot.clone());
                }
                ObjectEvent::Success { slot } => {
                    // Without a new version this repeats the result of an earlier request, and the
                    // copy already contains its effect.
                    if grown && let Some(value) = last_value(own, slot) {
                        self.slots.insert(slot.clone(), value.clone());
                    }
                    folded.named.push(slot.clone());
                }
                ObjectEvent::Remove { slot } => {
                    if grown || !removes(own, slot) {
                        self.slots.remove(slot);
                    }
                    folded.named.push(slot.clone());
                }
                // The message belongs to an earlier subscription. The current subscription delivers it again, in sequence order.
                ObjectEvent::Send(_) if self.follows && !self.live => {
                    positions.next();
                }
                ObjectEvent::Send(payload) => {
                    self.delivered += 1;
                    keep(&mut self.sends, payload.clone());
                    let (payload, position) = (payload.clone(), positions.next());
                    folded.sends.push(Delivery { payload, position });
                }
                &ObjectEvent::Sent { seq } => {
                    let (position, follows) = (positions.next(), self.follows);
                    let position = position.filter(|_| !follows);
                    folded.receipts.push(Receipt {
                        seq,
                        position,
                        follows,
                    });
                }
                ObjectEvent::Status(ObjectStatus::CreationFailed) => self.has_failed = !self.live,
                ObjectEvent::Status(
                    status @ (ObjectStatus::NoReadAccess | ObjectStatus::BadPersistence),
                ) => {
                    self.refusal = (!self.live).then_some(*status);
                }
                ObjectEvent::Status(_) => {}
            }
        }
        if spoken {
            self.version = update.version;
        }
        folded.live = self.live;
        folded
    }
}

/// Whether the event is the [`MARK`] of an answer.
pub(super) fn is_mark(event: &ObjectEvent) -> bool {
    matches!(event, ObjectEvent::Remove { slot } if slot.as_str() == MARK)
}

/// Adds a message to the latest ones.
pub(super) fn keep(sends: &mut VecDeque<Bytes>, payload: Bytes) {
    sends.push_back(payload);
    let mut bytes: usize = sends.iter().map(Bytes::len).sum();
    while (sends.len() > SENDS_KEPT_MAX || bytes > SENDS_KEPT_BYTES)
        && let Some(oldest) = sends.pop_front()
    {
        bytes -= oldest.len();
    }
}

fn last_value<'a>(ops: &'a [SlotOp], of: &SlotName) -> Option<&'a SlotValue> {
    ops.iter().rev().find_map(|op| match op {
        SlotOp::Set { slot, value } if slot == of => Some(value),
        SlotOp::Set { .. } | SlotOp::Remove { .. } | SlotOp::Clear => None,
    })
}

fn removes(ops: &[SlotOp], of: &SlotName) -> bool {
    ops.iter().any(|op| match op {
        SlotOp::Remove { slot } => slot == of,
        SlotOp::Set { .. } | SlotOp::Clear => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn update(version: u32, events: Vec<ObjectEvent>) -> ObjectUpdate {
        ObjectUpdate {
            name: model::ObjectName::new("o").unwrap(),
            kind: model::ObjectKind::Temporary,
            version: Version(version),
            events,
        }
    }

    fn slot(name: &str) -> SlotName {
        SlotName::new(name).unwrap()
    }

    fn value(text: &'static str) -> SlotValue {
        SlotValue(Bytes::from_static(text.as_bytes()))
    }

    #[test]
    fn a_repeated_confirmation_changes_nothing() {
        let mut mirror = Mirror::default();
        let own = [SlotOp::Set {
            slot: slot("a"),
            value: value("ours"),
        }];
        let success = || vec![ObjectEvent::Success { slot: slot("a") }];
        mirror.fold(&update(1, success()), &[], &own);
        assert_eq!(mirror.slots[&slot("a")], value("ours"));
        let (slot_a, theirs) = (slot("a"), value("theirs"));
        let change = vec![ObjectEvent::Change {
            slot: slot_a,
            value: theirs,
        }];
        mirror.fold(&update(2, change), &[], &[]);
        mirror.fold(&update(2, success()), &[], &own);
        assert_eq!(mirror.slots[&slot("a")], value("theirs"));
    }

    #[test]
    fn an_object_with_an_older_version_was_created_again() {
        let mut mirror = Mirror::default();
        let (slot, value) = (slot("a"), value("v"));
        let change = ObjectEvent::Change { slot, value };
        mirror.fold(&update(7, vec![ObjectEvent::UseSuccess, change]), &[], &[]);
        let mut next = mirror.handed_on();
        assert_eq!((next.live, next.slots.len()), (false, 1));
        next.fold(&update(1, vec![ObjectEvent::UseSuccess]), &[], &[]);
        assert!(next.reborn && next.live && next.slots.is_empty());
    }
}
