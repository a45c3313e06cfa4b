//! Converts updates to messages and back.

use bytes::Bytes;
use model::object::{ObjectEvent, ObjectUpdate};
use model::{ObjectName, Version};

use super::wire::{self, ObjectMessage, WireEvent, Writer};
use super::{Position, position, status, value};
use crate::encoding::ObjectEncoding;

/// Encodes the body of a message of type 19 (`Amf0`) or 16 (`Amf3`). It is the same for all
/// subscribers with that encoding, so encode it once for all of them.
///
/// For `Amf0`, AMF3 in values and messages is converted to AMF0.
#[must_use]
pub fn body(update: &ObjectUpdate, encoding: ObjectEncoding) -> Bytes {
    body_with_positions(update, encoding, std::iter::empty())
}

/// Whether the event has a [`Position`].
#[must_use]
pub const fn is_positioned(event: &ObjectEvent) -> bool {
    matches!(event, ObjectEvent::Send(_) | ObjectEvent::Sent { .. })
}

/// Like [`body`], for a client that has asked for positions. Takes one position for each event that [has one](is_positioned).
#[must_use]
pub fn body_with_positions(
    update: &ObjectUpdate,
    encoding: ObjectEncoding,
    mut positions: impl Iterator<Item = Position>,
) -> Bytes {
    let flags = wire::flags(update.kind);
    let name = super::second::public_name(&update.name);
    let mut out = Writer::new(encoding, name, update.version.0, flags);
    let readable = |bytes: &Bytes| match encoding {
        ObjectEncoding::Amf0 => value::plain(bytes),
        ObjectEncoding::Amf3 => bytes.clone(),
    };
    for event in &update.events {
        if is_positioned(event)
            && let Some(position) = positions.next()
        {
            out.status(position::CODE, &position.to_string());
        }
        match event {
            ObjectEvent::UseSuccess => out.empty(11),
            ObjectEvent::Clear => out.empty(8),
            ObjectEvent::Change { slot, value } => out.pair(4, slot, &readable(&value.0)),
            ObjectEvent::Success { slot } => out.slot(5, slot),
            ObjectEvent::Remove { slot } => out.slot(9, slot),
            ObjectEvent::Send(payload) => out.send(&readable(payload)),
            ObjectEvent::Sent { seq } => out.status(status::SENT, &seq.to_string()),
            ObjectEvent::Status(what) => out.status(status::code(*what), status::LEVEL),
        }
    }
    out.finish()
}

/// Converts a server's message to an update. Returns `None` if the object's name is invalid.
/// Events that have no place in an update are skipped: those of clients, those between servers,
/// and unknown statuses.
#[must_use]
pub fn from_message(message: &ObjectMessage) -> Option<ObjectUpdate> {
    let events = message.events.iter().filter_map(|event| match event {
        WireEvent::UseSuccess => Some(ObjectEvent::UseSuccess),
        WireEvent::Clear => Some(ObjectEvent::Clear),
        WireEvent::Change { slot, value } => Some(ObjectEvent::Change {
            slot: slot.clone(),
            value: value.clone(),
        }),
        WireEvent::Success { slot } | WireEvent::ChangeEcho { slot, .. } => {
            Some(ObjectEvent::Success { slot: slot.clone() })
        }
        WireEvent::Remove { slot } => Some(ObjectEvent::Remove { slot: slot.clone() }),
        WireEvent::Send(payload) => Some(ObjectEvent::Send(payload.clone())),
        WireEvent::Status { code, level } if code.as_ref() == status::SENT => {
            let seq = level.as_ref().parse().ok()?;
            Some(ObjectEvent::Sent { seq })
        }
        WireEvent::Status { code, .. } => status::from_code(code).map(ObjectEvent::Status),
        WireEvent::Use
        | WireEvent::Release
        | WireEvent::RequestChange { .. }
        | WireEvent::RequestRemove { .. }
        | WireEvent::RequestClear
        | WireEvent::SlotNumber { .. }
        | WireEvent::Unreadable { .. } => None,
    });
    Some(ObjectUpdate {
        name: ObjectName::new(&message.name).ok()?,
        kind: message.kind(),
        version: Version(message.version),
        events: events.collect(),
    })
}
