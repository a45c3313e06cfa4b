//! Changes and answers as events for a subscriber.

use std::collections::{BTreeMap, BTreeSet};

use model::object::{MARK, ObjectEvent, ObjectStatus};
use model::{ObjectKind, SlotName, SlotOp, SlotValue, Version};

use super::object::{Change, Held};

/// The current state of a slot.
pub(super) fn change((slot, value): Change) -> ObjectEvent {
    match value {
        Some(value) => ObjectEvent::Change { slot, value },
        None => ObjectEvent::Remove { slot },
    }
}

/// A subscription is accepted, by a client that has this version.
pub(super) fn accepted(held: &Held, kind: ObjectKind, version: Version) -> Vec<ObjectEvent> {
    let mut events = vec![ObjectEvent::UseSuccess];
    match held.since(kind, version) {
        Some(changes) => events.extend(changes.into_iter().map(change)),
        None => events.extend(reset(held)),
    }
    events
}

/// Every slot, after a reset.
pub(super) fn reset(held: &Held) -> impl Iterator<Item = ObjectEvent> {
    std::iter::once(ObjectEvent::Clear).chain(held.all().map(change))
}

/// A batch was applied, except for the refused places. `held` is the current state of the object,
/// which may be later; `is_writing` is true for slots that a later request of the same subscriber
/// changes, whose answer will have their state.
pub(super) fn written(
    ops: &[SlotOp],
    refused: &[u16],
    held: &Held,
    is_writing: impl Fn(&SlotName) -> bool,
) -> Vec<ObjectEvent> {
    // Nearly every batch sets one slot, which still has that value.
    if let ([SlotOp::Set { slot, value }], []) = (ops, refused)
        && held.get(slot) == Some(value)
    {
        return vec![ObjectEvent::Success { slot: slot.clone() }];
    }
    let mut events = Vec::with_capacity(ops.len());
    // The state that the subscriber has after these events, of the slots that they name.
    let mut belief: BTreeMap<&SlotName, Option<&SlotValue>> = BTreeMap::new();
    let mut unsure: BTreeSet<&SlotName> = BTreeSet::new();
    let mut order: Vec<&SlotName> = Vec::new();
    let mut all = false;
    let mut cleared = false;
    for (place, op) in ops.iter().enumerate() {
        let is_refused = refused.iter().any(|at| usize::from(*at) == place);
        match op {
            SlotOp::Set { slot, value } => {
                order.push(slot);
                if is_refused {
                    unsure.insert(slot);
                } else {
                    events.push(ObjectEvent::Success { slot: slot.clone() });
                    belief.insert(slot, Some(value));
                }
            }
            SlotOp::Remove { slot } => {
                order.push(slot);
                if is_refused {
                    unsure.insert(slot);
                } else {
                    events.push(ObjectEvent::Remove { slot: slot.clone() });
                    belief.insert(slot, None);
                }
            }
            SlotOp::Clear if is_refused => all = true,
            SlotOp::Clear => {
                events.push(ObjectEvent::Clear);
                belief.clear();
                cleared = true;
            }
        }
    }
    let mut seen = BTreeSet::new();
    for slot in order {
        if !seen.insert(slot) {
            continue;
        }
        let now = held.get(slot);
        let believed = belief.get(slot).copied().unwrap_or_default();
        let is_sure = believed == now || is_writing(slot);
        if unsure.contains(slot) || !is_sure {
            events.push(change((slot.clone(), now.cloned())));
        }
    }
    if all || cleared {
        let rest = held.all().filter(|(slot, _)| !seen.contains(slot));
        events.extend(rest.map(change));
    }
    events
}

/// A batch was not applied. `status` is the reason if it is not a conflict.
pub(super) fn refused(
    ops: &[SlotOp],
    status: ObjectStatus,
    held: Option<&Held>,
) -> Vec<ObjectEvent> {
    let mut events = vec![ObjectEvent::Status(status)];
    if let Some(held) = held {
        let places: Vec<u16> = (0..ops.len()).filter_map(|at| at.try_into().ok()).collect();
        events.extend(written(ops, &places, held, |_| false));
    } else if let Some(SlotOp::Remove { slot }) = ops.last()
        && slot.as_str() == MARK
    {
        // Without the slots, only this tells it from the refusal of a message.
        events.push(ObjectEvent::Remove { slot: slot.clone() });
    }
    events
}
