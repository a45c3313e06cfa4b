//! The outputs of the machine.

use bytes::Bytes;
use model::object::{ObjectAsk, ObjectStatus};
use model::{ObjectKind, ObjectName, SlotName, SlotValue, Version};
use session::client::operations::{Call, Outcome};
use session::object::Position;

/// Identifies a change or message of the program until its result.
pub(in crate::multi) type Ticket = u64;

/// How many servers must be connected for the setup to succeed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Need {
    /// All, within three seconds; otherwise the facade is closed. This is what the original did.
    #[default]
    All,
    /// One, within ten seconds. The others are dialled until they are connected.
    One,
}

/// What the driver must do.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::multi) enum Output {
    /// Connect to the server; then call [`Machine::up`] or [`Machine::down`].
    Dial(usize),
    /// Close the server's connection or stop dialling it.
    HangUp(usize),
    /// Use a new session from the next [`Self::Dial`] on.
    Renew,
    /// Ping the server.
    Ping(usize),
    /// Send the number of the next request to the server; then call [`Machine::resumed`].
    Resume { server: usize, next: u64 },
    /// Send a request about an object to the server.
    Ask {
        server: usize,
        object: ObjectName,
        kind: ObjectKind,
        version: Version,
        ask: ObjectAsk,
    },
    /// Subscribe to an object, and to its messages after a position.
    Follow {
        server: usize,
        object: ObjectName,
        kind: ObjectKind,
        version: Version,
        after: Option<Position>,
    },
    /// Make the call of an operation; then call [`Machine::operated`].
    Operate { server: usize, call: Call },
    /// An operation has its result.
    Operated(Ticket, Outcome),
    /// Notify the program.
    Notify(Notice),
    /// A change or message has its result.
    Settle(Ticket, Settled),
}

/// A notification for the program.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::multi) enum Notice {
    Setup {
        complete: bool,
    },
    Server {
        server: usize,
        state: ServerState,
    },
    Sync {
        object: ObjectName,
        version: Version,
        steps: Vec<Step>,
    },
    Send {
        object: ObjectName,
        payload: Bytes,
    },
    Status {
        object: ObjectName,
        server: usize,
        status: ObjectStatus,
    },
    /// Some messages may be missing.
    Missed {
        object: ObjectName,
        server: usize,
    },
    /// The object has stopped or resumed getting changes. It stops while the primary has no origin with a leader.
    Stalled {
        object: ObjectName,
        server: usize,
        is_stalled: bool,
    },
}

impl Notice {
    /// The object that it is about.
    pub(super) const fn object(&self) -> Option<&ObjectName> {
        match self {
            Self::Setup { .. } | Self::Server { .. } => None,
            Self::Sync { object, .. }
            | Self::Send { object, .. }
            | Self::Status { object, .. }
            | Self::Stalled { object, .. }
            | Self::Missed { object, .. } => Some(object),
        }
    }
}

/// The state of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerState {
    /// It is being connected.
    Dialling,
    /// It is connected, and on standby.
    Standby,
    /// It receives the writes, and its updates are reported.
    Primary,
    /// The connection failed, for this reason; it is dialled again after a pause.
    Lost(String),
    /// It is connected, but does not support numbered requests: writes that were pending when
    /// another server was lost may be applied twice.
    Unnumbered(String),
    /// It is closed.
    Closed,
}

/// One change of a sync event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::multi) struct Step {
    pub(in crate::multi) code: StepCode,
    pub(in crate::multi) slot: Option<SlotName>,
    pub(in crate::multi) value: Option<SlotValue>,
    pub(in crate::multi) old: Option<SlotValue>,
}

/// The kind of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::multi) enum StepCode {
    Clear,
    Success,
    Reject,
    Change,
    Delete,
}

/// The result of a change or message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::multi) enum Settled {
    /// It is applied; the object's version after it.
    Success(Version),
    /// Another client changed the slot first; the slot's value.
    Reject(Option<SlotValue>),
    /// The server refused it with this status. It is not applied.
    Refused(ObjectStatus),
    /// Its outcome is unknown. It may have been applied, or be applied later; then it arrives as a change.
    Undecided,
    /// It was not sent, because no server could be reached.
    Unreachable,
    /// It was not sent, because this program changed the slot again.
    Replaced,
}

/// Too many changes and messages are queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::multi) struct Full;
