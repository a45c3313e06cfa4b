//! Remote SharedObjects on the wire, for both roles.
//!
//! A message of type 19 (AMF0) or 16 (AMF3) is a batch of events about one object ([`wire`]).
//! For a server it becomes an [`ObjectRequest`]. Updates for subscribers are
//! [`model::object::ObjectUpdate`]s, encoded by [`body`]. Slot values pass through as bytes.
//!
//! A client gets type 16 if it has `objectEncoding` 3 and has sent a message of type 16 itself,
//! as every AMF3 player does with its first Use. Otherwise it gets type 19, which contains no
//! AMF3.
//!
//! The session only checks names and the number of objects per client
//! ([`OBJECTS_PER_CLIENT_MAX`](crate::limits::OBJECTS_PER_CLIENT_MAX)), and responds itself if
//! they are invalid. The shell decides everything else.

pub(crate) mod access;
pub(crate) mod ask;
pub mod collapse;
mod limiting;
mod position;
mod progress;
pub mod second;
pub mod status;
mod update;
mod value;
pub mod wire;

use model::object::ObjectAsk;
use model::{ObjectKind, ObjectName, Version};

pub use collapse::{Collapse, Pressure};
pub use limiting::{InFlight, Resumes};
pub use position::{Follow, Position};
pub use progress::Progress;
pub use update::{body, body_with_positions, from_message, is_positioned};
pub(crate) use value::is_readable;
pub use value::{decode as decode_value, encode as encode_value};
pub use wire::{Bounds, ObjectMessage, WireEvent};

/// The requests about one object in one message of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectRequest {
    /// The object.
    pub name: ObjectName,
    /// Whether the client expects a persistent object.
    pub kind: ObjectKind,
    /// The version that the client has; 0 if none.
    pub version: Version,
    /// The client's permissions. Forbidden requests are passed on as well: their refusal
    /// contains the current values, which the session does not know.
    pub access: ObjectAccess,
    /// The requests, in order.
    pub asks: Vec<ObjectAsk>,
    /// Whether the subscription among them wants every message.
    pub follow: Option<Follow>,
}

impl ObjectRequest {
    /// A subscription that the server makes by itself: read-only, and from the object's whole state on.
    #[must_use]
    pub fn to_read(name: ObjectName, kind: ObjectKind) -> Self {
        Self {
            name,
            kind,
            version: Version(0),
            access: ObjectAccess {
                read: true,
                write: false,
            },
            asks: vec![ObjectAsk::Use],
            follow: None,
        }
    }
}

/// What a client may do with an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObjectAccess {
    /// Subscribe.
    pub read: bool,
    /// Change it, and send messages through it. Also false for a request with a value that
    /// cannot be decoded or is too large, which is refused in the same way.
    pub write: bool,
}
