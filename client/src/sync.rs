//! Changes of a shared object, as a program sees them.

use std::collections::BTreeMap;

use amf::Value;
use model::{SlotName, SlotValue, Version};

pub use session::client::object::SyncCode;

/// The code that takes the place of events which a receiver has lost, because it was not read.
pub(crate) const EVENTS_SKIPPED: &str = "SharedObject.EventsSkipped";

/// All changes in one message of the server: the `list` of ActionScript's SyncEvent, and the
/// version after it.
#[derive(Clone, Debug, PartialEq)]
pub struct SyncEvent {
    /// In order. May be empty in the first event, which says that the object is ready.
    pub list: Vec<Change>,
    /// The object's version after it.
    pub version: u32,
}

/// One change of a [`SyncEvent`].
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    /// What happened.
    pub code: SyncCode,
    /// The slot; empty with [`SyncCode::Clear`].
    pub name: String,
    /// The slot's value after it; `None` if the slot was removed.
    pub value: Option<Value>,
    /// The value before. With [`SyncCode::Reject`], the value that this program tried to set.
    pub old_value: Option<Value>,
}

/// The code as ActionScript writes it: `change`.
#[must_use]
pub const fn code_name(code: SyncCode) -> &'static str {
    match code {
        SyncCode::Clear => "clear",
        SyncCode::Success => "success",
        SyncCode::Reject => "reject",
        SyncCode::Change => "change",
        SyncCode::Delete => "delete",
    }
}

/// A snapshot of an object.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Data {
    /// The slots by name.
    pub slots: BTreeMap<String, Value>,
    /// Their version; 0 before the first update.
    pub version: u32,
}

pub(crate) fn is_presence(slot: &str) -> bool {
    slot.starts_with(session::room::PRESENCE_SLOT)
}

/// Decodes a value. Undefined if it cannot be decoded.
pub(crate) fn read(value: &SlotValue) -> Value {
    session::object::decode_value(value).unwrap_or_default()
}

/// Decodes all slots.
pub(crate) fn data(version: Version, slots: &BTreeMap<SlotName, SlotValue>) -> Data {
    let slots = slots
        .iter()
        .filter(|(slot, _)| !is_presence(slot.as_str()))
        .map(|(slot, value)| (slot.as_str().to_owned(), read(value)));
    Data {
        slots: slots.collect(),
        version: version.0,
    }
}
