//! The body of a shared-object message: an object's name, its version, and events.
//!
//! ```text
//!   [00]                        type 16 only: the format of names (00 plain, 03 AMF3 strings)
//!   name     u16 length, UTF-8
//!   version  u32                client: its version (0 none); server: the version after the events
//!   flags    u32                2: persistent
//!   reserved u32                0
//!   events   { type u8, length u32, data }*
//! ```
//!
//! Values are AMF0 in both message types; the marker 0x11 introduces an AMF3 value. Each value
//! has its own reference tables.

mod read;
mod write;

use std::sync::Arc;

use bytes::Bytes;
use model::{ObjectKind, SlotName, SlotValue};

use crate::limits::{
    OBJECT_ASK_BYTES_MAX, OBJECT_ASK_EVENTS_MAX, OBJECT_NAME_BYTES_MAX, OBJECT_UPDATE_BYTES_MAX,
    OBJECT_UPDATE_EVENTS_MAX,
};

pub(crate) use write::Writer;

/// The flag of a persistent object.
pub const PERSISTENT: u32 = 2;

/// A message: a batch of events about one object.
#[derive(Clone, Debug, PartialEq)]
pub struct ObjectMessage {
    /// The object's name. Only its length was checked.
    pub name: Arc<str>,
    /// From a client: the version it has. From a server: the version after the events.
    pub version: u32,
    /// [`PERSISTENT`]; unknown bits are kept and ignored.
    pub flags: u32,
    /// The events, in order.
    pub events: Vec<WireEvent>,
}

/// An event, with its type on the wire.
#[derive(Clone, Debug, PartialEq)]
pub enum WireEvent {
    /// 1: subscribe.
    Use,
    /// 2: unsubscribe.
    Release,
    /// 3: set the slot.
    RequestChange {
        /// The slot.
        slot: SlotName,
        /// Its new value.
        value: SlotValue,
    },
    /// 4: the slot was set.
    Change {
        /// The slot.
        slot: SlotName,
        /// Its value.
        value: SlotValue,
    },
    /// 5: the client's change of the slot was accepted.
    Success {
        /// The slot.
        slot: SlotName,
    },
    /// 6: a message to all subscribers: handler and arguments as AMF values.
    Send(Bytes),
    /// 7: an error.
    Status {
        /// `SharedObject.BadPersistence` and others.
        code: Arc<str>,
        /// `error`.
        level: Arc<str>,
    },
    /// 8: all slots were removed.
    Clear,
    /// 9: the slot was removed.
    Remove {
        /// The slot.
        slot: SlotName,
    },
    /// 10: remove the slot.
    RequestRemove {
        /// The slot.
        slot: SlotName,
    },
    /// 11: the client is subscribed.
    UseSuccess,
    /// 12: between servers, a number for a slot. Its meaning is unknown.
    SlotNumber {
        /// The slot.
        slot: SlotName,
        /// The number.
        number: u32,
    },
    /// 13: between servers, [`Self::Success`] with the value.
    ChangeEcho {
        /// The slot.
        slot: SlotName,
        /// Its value.
        value: SlotValue,
    },
    /// 14: remove all slots. Adobe's servers use it among themselves; ours accept it from
    /// clients.
    RequestClear,
    /// An event of type 3, 4, 11 or 13 whose value cannot be decoded or is too large. The rest
    /// of the event was skipped. It is never encoded.
    Unreadable {
        /// The type on the wire.
        event: u8,
        /// The slot.
        slot: SlotName,
    },
}

/// Why a body cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The body ends in the middle of a field.
    #[error("the body is truncated")]
    Truncated,
    /// The first byte of a type 16 is neither 0 nor 3.
    #[error("{0} is not a format of names")]
    Format(u8),
    /// The object's name exceeds [`OBJECT_NAME_BYTES_MAX`].
    #[error("the object's name has {len} bytes, at most {OBJECT_NAME_BYTES_MAX} are allowed")]
    NameTooLong {
        /// Its size in bytes.
        len: usize,
    },
    /// A slot's name exceeds [`SlotName::MAX_LEN`].
    #[error(
        "a slot's name has {len} bytes, at most {} are allowed",
        SlotName::MAX_LEN
    )]
    SlotTooLong {
        /// Its size in bytes.
        len: usize,
    },
    /// A name refers to an unknown earlier name (format 3).
    #[error("a name refers to an unknown earlier name")]
    NoSuchName,
    /// The body is too large.
    #[error("the body has {len} bytes, which is too many")]
    TooLong {
        /// Its size in bytes.
        len: usize,
    },
    /// The body has too many events.
    #[error("the body has too many events")]
    TooManyEvents,
}

/// Limits for decoding a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// Size of the body in bytes.
    pub bytes: usize,
    /// Number of events; each name or pair counts.
    pub events: usize,
}

impl Bounds {
    /// For messages of clients.
    pub const ASKS: Self = Self {
        bytes: OBJECT_ASK_BYTES_MAX,
        events: OBJECT_ASK_EVENTS_MAX,
    };

    /// For messages of servers.
    pub const UPDATES: Self = Self {
        bytes: OBJECT_UPDATE_BYTES_MAX,
        events: OBJECT_UPDATE_EVENTS_MAX,
    };
}

impl ObjectMessage {
    /// Creates a message without events.
    #[must_use]
    pub fn new(name: &str, kind: ObjectKind, version: u32) -> Self {
        Self {
            name: name.into(),
            version,
            flags: flags(kind),
            events: Vec::new(),
        }
    }

    /// The object's kind according to the flags.
    #[must_use]
    pub const fn kind(&self) -> ObjectKind {
        if self.flags & PERSISTENT == 0 {
            ObjectKind::Temporary
        } else {
            ObjectKind::Persistent
        }
    }
}

/// The flags of an object of this kind.
pub(crate) const fn flags(kind: ObjectKind) -> u32 {
    match kind {
        ObjectKind::Temporary => 0,
        ObjectKind::Persistent => PERSISTENT,
    }
}
