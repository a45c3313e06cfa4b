//! Events of a client session.

use amf::Value;
use rtmp::{Message, StreamId};

use crate::cause::Cause;
use crate::event::{Capabilities, ObjectEncoding, RequestId};
use crate::object::ObjectMessage;

/// The transaction id of an open call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub u32);

/// An output of a client session. Drain them after every call of a method.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Write this to the server, in order.
    Message(Message),
    /// Act on this.
    Event(Event),
}

/// Something that the server did.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// `connect` was accepted.
    Connected(Box<Welcome>),
    /// `connect` was refused. `Closed` follows.
    Rejected(Box<Rejection>),
    /// `createStream` succeeded.
    StreamReady {
        /// The call.
        call: CallId,
        /// The message stream to publish or play on.
        stream: StreamId,
    },
    /// `onStatus` of a message stream or of the connection (stream 0). Also `onPlayStatus`,
    /// which the server sends as a data message and which is emitted as a message, too.
    Status {
        /// The message stream.
        stream: StreamId,
        /// The status.
        status: Box<Status>,
    },
    /// Audio, video or data on a message stream, unchanged.
    Message(Message),
    /// A message about a shared object, for [`RemoteObject`](super::object::RemoteObject).
    Object(Box<ObjectMessage>),
    /// The state of a message stream changed (user control 0, 1, 2 and 4).
    Progress {
        /// The message stream.
        stream: StreamId,
        /// Its state.
        progress: Progress,
    },
    /// The response `_result` to a call.
    Result {
        /// The call.
        call: CallId,
        /// The first argument; `Undefined` if there is none.
        value: Value,
    },
    /// The response `_error` to a call.
    Failed {
        /// The call.
        call: CallId,
        /// The info object.
        status: Box<Status>,
    },
    /// The server calls a method. Respond with `ClientSession::answer` if there is a `request`.
    Call {
        /// Identifies the call; absent if the server expects no response (transaction id 0).
        request: Option<RequestId>,
        /// The method's name.
        name: String,
        /// The arguments after the command object.
        args: Vec<Value>,
    },
    /// The session is over: write what is queued, then close the connection.
    Closed {
        /// The reason.
        reason: Closed,
    },
}

/// The response to an accepted `connect`.
#[derive(Clone, Debug, PartialEq)]
pub struct Welcome {
    /// The properties object (`fmsVer`, `capabilities`, ...).
    pub properties: Value,
    /// The info object (`code`, `description`, `data`, ...).
    pub info: Value,
    /// The AMF version that the server agreed to.
    pub encoding: ObjectEncoding,
    /// The capabilities of an enhanced-RTMP server.
    pub capabilities: Capabilities,
}

/// The response to a refused `connect`.
#[derive(Clone, Debug, PartialEq)]
pub struct Rejection {
    /// The info object.
    pub status: Status,
    /// The `application` value of a server-side script; `Undefined` if there is none.
    pub application: Value,
    /// The address to connect to instead (`ex.code` 302).
    pub redirect: Option<String>,
}

/// An info object.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Status {
    /// `NetStream.Play.Start` and others; empty if missing.
    pub code: String,
    /// `status`, `warning` or `error`; empty if missing.
    pub level: String,
    /// Human-readable.
    pub description: String,
    /// The whole object.
    pub info: Value,
}

impl Status {
    pub(super) fn of(info: Value) -> Self {
        let text = |key| {
            info.get(key)
                .and_then(Value::as_str)
                .unwrap_or_default()
                .to_owned()
        };
        Self {
            code: text("code"),
            level: text("level"),
            description: text("description"),
            info,
        }
    }

    /// Whether it says that the application's script has rejected or disconnected the client.
    #[must_use]
    pub fn is_dismissal(&self) -> bool {
        Cause::of(&self.info) == Some(Cause::Dismissed)
    }

    /// Whether it reports an error.
    #[must_use]
    pub fn is_error(&self) -> bool {
        self.level == "error"
    }
}

/// The state of a message stream at the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The stream is ready for use.
    Begin,
    /// Playback has ended.
    Eof,
    /// There are no data at the moment.
    Dry,
    /// The stream is a recording.
    Recorded,
}

/// Why a client session ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Closed {
    /// The client closed it.
    Here,
    /// The server refused `connect`.
    Rejected,
    /// The server closed it, by `close` or a status, with this code.
    ByServer(String),
    /// `connect` was not answered in time.
    ConnectTimeout,
}
