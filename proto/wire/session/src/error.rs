//! Errors of a server session, by who caused them.

use std::fmt;

use rtmp::StreamId;

use crate::event::RequestId;

/// Why a `handle_*` failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// The peer violated the protocol. The session is over: write what is queued, then close
    /// the connection.
    PeerMisbehaved(Misbehaviour),
    /// The peer exceeded a limit. The session is over, as above.
    LimitExceeded(Limit),
    /// The shell made an invalid call. The session is unchanged.
    ApiMisuse(Misuse),
}

impl Error {
    /// Whether the session is over.
    #[must_use]
    pub const fn is_fatal(&self) -> bool {
        match self {
            Self::PeerMisbehaved(_) | Self::LimitExceeded(_) => true,
            Self::ApiMisuse(_) => false,
        }
    }
}

/// A protocol violation of the peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Misbehaviour {
    /// Another message came before `connect`.
    BeforeConnect {
        /// The command, or the message kind.
        what: String,
    },
    /// A second `connect`.
    SecondConnect,
    /// The client still sends media long after its publish was refused or ended.
    DoesNotListen,
    /// The body of a command cannot be decoded.
    MalformedCommand {
        /// Its message stream.
        stream: StreamId,
        /// The decoder's error.
        cause: String,
    },
    /// A shared-object message cannot be decoded.
    MalformedObject {
        /// The decoder's error.
        cause: crate::object::wire::Error,
    },
}

/// The limit that was exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// The size of a command.
    CommandBytes {
        /// The command's size in bytes.
        len: usize,
    },
    /// The number or total size of the commands that arrived before `connect` was decided.
    WaitingForConnect,
    /// The size of a shared-object message.
    ObjectBytes {
        /// The message's size in bytes.
        len: usize,
    },
    /// The number of events in a shared-object message.
    ObjectEvents,
}

/// An invalid call of the shell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Misuse {
    /// A reply to a request that was never made.
    UnknownRequest(RequestId),
    /// A reply of a kind that the request does not take.
    WrongReply(RequestId),
    /// The session is not connected, or closed.
    NotConnected,
    /// A value cannot be encoded in AMF.
    Unwritable,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PeerMisbehaved(what) => write!(f, "the peer misbehaved: {what}"),
            Self::LimitExceeded(what) => write!(f, "the peer exceeded a limit: {what}"),
            Self::ApiMisuse(what) => write!(f, "the session was misused: {what}"),
        }
    }
}

impl fmt::Display for Misbehaviour {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BeforeConnect { what } => write!(f, "{what} before connect"),
            Self::SecondConnect => f.write_str("connect for the second time"),
            Self::DoesNotListen => {
                f.write_str("media go on after the publish was refused or ended")
            }
            Self::MalformedCommand { stream, cause } => {
                write!(f, "unreadable command on stream {}: {cause}", stream.0)
            }
            Self::MalformedObject { cause } => {
                write!(f, "unreadable shared-object message: {cause}")
            }
        }
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CommandBytes { len } => write!(
                f,
                "a command has {len} bytes, at most {} are allowed",
                crate::limits::COMMAND_BYTES_MAX
            ),
            Self::WaitingForConnect => write!(
                f,
                "more than {} messages or {} bytes before the answer to connect",
                crate::limits::WAITING_MESSAGES_MAX,
                crate::limits::WAITING_BYTES_MAX
            ),
            Self::ObjectBytes { len } => write!(
                f,
                "a shared-object message has {len} bytes, at most {} are allowed",
                crate::limits::OBJECT_ASK_BYTES_MAX
            ),
            Self::ObjectEvents => write!(
                f,
                "a shared-object message has more than {} events",
                crate::limits::OBJECT_ASK_EVENTS_MAX
            ),
        }
    }
}

impl fmt::Display for Misuse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnknownRequest(request) => write!(f, "request {} was never made", request.0),
            Self::WrongReply(request) => {
                write!(f, "request {} does not take this kind of reply", request.0)
            }
            Self::NotConnected => f.write_str("the session is not connected"),
            Self::Unwritable => f.write_str("the value cannot be written in AMF"),
        }
    }
}

impl std::error::Error for Error {}
