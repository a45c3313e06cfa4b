//! Changes of shared objects, as scripts learn them.

use amf::Value;
use model::object::{ObjectEvent, ObjectUpdate};
use script::ObjectChange;

use crate::host::read;

/// What a script learns of an update. Answers to its own changes are told apart from changes of others.
pub(super) fn changes(update: &ObjectUpdate, is_answer: bool) -> Vec<ObjectChange> {
    let mut changes = Vec::with_capacity(update.events.len());
    // The slots in the answer to a clear are those that others have set since.
    let is_cleared = is_answer && update.events.first() == Some(&ObjectEvent::Clear);
    for event in &update.events {
        match event {
            ObjectEvent::Clear if is_cleared => changes.push(ObjectChange::Cleared),
            ObjectEvent::Clear => changes.push(ObjectChange::Clear),
            ObjectEvent::Change { slot, value } => {
                if is_answer && !is_cleared {
                    changes.push(ObjectChange::Written(slot.to_string()));
                }
                changes.push(ObjectChange::Set(slot.to_string(), read(&value.0)));
            }
            ObjectEvent::Success { slot } => changes.push(ObjectChange::Written(slot.to_string())),
            ObjectEvent::Remove { slot } if is_answer => {
                changes.push(ObjectChange::Written(slot.to_string()));
            }
            ObjectEvent::Remove { slot } => changes.push(ObjectChange::Remove(slot.to_string())),
            ObjectEvent::Send(payload) => {
                let mut values = amf::amf0::read_all(payload).unwrap_or_default().into_iter();
                if let Some(method) = values.next().as_ref().and_then(Value::as_str) {
                    changes.push(ObjectChange::Send(method.to_owned(), values.collect()));
                }
            }
            ObjectEvent::Status(status) => {
                changes.push(ObjectChange::Status(
                    session::object::status::code(*status).to_owned(),
                ));
            }
            ObjectEvent::UseSuccess | ObjectEvent::Sent { .. } => {}
        }
    }
    changes
}
