//! The parts of a remote SharedObject.

use bytes::Bytes;
use smol_str::SmolStr;

use crate::key::AppInstance;
use crate::name::{NameError, name_type};

name_type! {
    /// A SharedObject's name. It may hold slashes, which form folders for access rights.
    ObjectName, max = 255, slashes = true
}

/// A slot that programs do not use. A batch that ends with its removal is answered by the one message that has this removal, so
/// another client's change cannot be taken for the answer. Accepted operations come before it in that message.
pub const MARK: &str = "\u{0}selvage.mark";

/// A SharedObject: `chat/room1/users`. Persistence is not identity: the first creator
/// fixes the kind.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("{at}/{name}")]
pub struct ObjectKey {
    /// Its name there; the first field, since it distinguishes most objects when keys are compared.
    pub name: ObjectName,
    /// Its application instance.
    pub at: AppInstance,
}

/// Whether an object outlives its clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ObjectKind {
    /// It is removed when no client in the whole cluster uses it.
    Temporary,
    /// It is kept.
    Persistent,
}

/// An object's version: one for each batch that changed something. The first is 1; a client that
/// has nothing sends 0.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display,
)]
pub struct Version(pub u32);

/// A slot's name: any text that a script can write behind `data.`, so unlike other names
/// it is only bounded, not checked.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
pub struct SlotName(SmolStr);

impl SlotName {
    /// The most bytes it may have.
    pub const MAX_LEN: usize = 1024;

    /// Makes a name.
    ///
    /// # Errors
    /// It is too long.
    pub fn new(text: &str) -> Result<Self, NameError> {
        if text.len() > Self::MAX_LEN {
            return Err(NameError::TooLong {
                len: text.len(),
                max: Self::MAX_LEN,
            });
        }
        Ok(Self(text.into()))
    }

    /// The name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// A slot's value: one AMF0 value with its marker (which may be `0x11` and an AMF3 value), without
/// references to anything outside of it. Opaque below the session: it is compared, kept and passed
/// on byte for byte.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SlotValue(pub Bytes);

/// One operation of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SlotOp {
    /// Set the slot to this value.
    Set {
        /// The slot.
        slot: SlotName,
        /// The value.
        value: SlotValue,
    },
    /// Remove the slot.
    Remove {
        /// The slot.
        slot: SlotName,
    },
    /// Remove all slots: never refused.
    Clear,
}

/// Which write wins when two clients write the same slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Policy {
    /// The first: a client that has not seen the slot's newest value is refused.
    #[default]
    Optimistic,
    /// The last.
    LastWriterWins,
}

/// One request of a client about an object, in the order of its message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ObjectAsk {
    /// Subscribe; the header's version is what the client has.
    Use,
    /// Unsubscribe.
    Release,
    /// Change slots: adjacent operations of one message are one batch.
    Write(Vec<SlotOp>),
    /// A message to all subscribers: handler and arguments as they were received, AMF values.
    Send(Bytes),
}

/// The content of one message to a subscriber.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectUpdate {
    /// The object's name.
    pub name: ObjectName,
    /// Its kind.
    pub kind: ObjectKind,
    /// Its version after the events.
    pub version: Version,
    /// In order.
    pub events: Vec<ObjectEvent>,
}

/// One event of an [`ObjectUpdate`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ObjectEvent {
    /// The subscription is accepted.
    UseSuccess,
    /// All slots are removed.
    Clear,
    /// A slot has this value: another wrote it, or the subscriber's own write of it was
    /// refused.
    Change {
        /// The slot.
        slot: SlotName,
        /// The value.
        value: SlotValue,
    },
    /// The subscriber's own write of the slot is accepted.
    Success {
        /// The slot.
        slot: SlotName,
    },
    /// A slot is removed; also the answer to the subscriber that removed it.
    Remove {
        /// The slot.
        slot: SlotName,
    },
    /// A message to all subscribers: handler and arguments, AMF values.
    Send(Bytes),
    /// The subscriber's own message was delivered. Only for clients that number their requests: the
    /// message itself does not name its sender.
    Sent {
        /// The number of the request.
        seq: u64,
    },
    /// Something failed.
    Status(ObjectStatus),
}

impl ObjectEvent {
    /// Bytes of the slot's name and value, or of the message.
    #[must_use]
    pub fn content_bytes(&self) -> usize {
        match self {
            Self::Change { slot, value } => slot.as_str().len() + value.0.len(),
            Self::Success { slot } | Self::Remove { slot } => slot.as_str().len(),
            Self::Send(payload) => payload.len(),
            Self::UseSuccess | Self::Clear | Self::Sent { .. } | Self::Status(_) => 0,
        }
    }
}

/// Errors about an object. All have the level `error`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ObjectStatus {
    /// `SharedObject.BadPersistence`: it exists with the other kind.
    BadPersistence,
    /// `SharedObject.NoReadAccess`.
    NoReadAccess,
    /// `SharedObject.NoWriteAccess`.
    NoWriteAccess,
    /// `SharedObject.ObjectCreationFailed`: a limit, or it cannot be created now.
    CreationFailed,
    /// `SharedObject.Unavailable`: the change was not made, because no majority of the origins is
    /// reachable.
    Unavailable,
    /// `SharedObject.Undecided`: the outcome is unknown. The change may have been applied, or be
    /// applied later; then the client gets it like another's change.
    Undecided,
}
