//! Errors of a server session, by who caused them.

use rtmp::StreamId;

use crate::event::RequestId;

/// Why a `handle_*` failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The peer violated the protocol. The session is over: write what is queued, then close
    /// the connection.
    #[error("the peer misbehaved: {0}")]
    PeerMisbehaved(Misbehaviour),
    /// The peer exceeded a limit. The session is over, as above.
    #[error("the peer exceeded a limit: {0}")]
    LimitExceeded(Limit),
    /// The shell made an invalid call. The session is unchanged.
    #[error("the session was misused: {0}")]
    ApiMisuse(Misuse),
}

/// A protocol violation of the peer.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Misbehaviour {
    /// Another message came before `connect`.
    #[display("{what} before connect")]
    BeforeConnect {
        /// The command, or the message kind.
        what: String,
    },
    /// A second `connect`.
    #[display("connect for the second time")]
    SecondConnect,
    /// The client still sends media long after its publish was refused or ended.
    #[display("media go on after the publish was refused or ended")]
    DoesNotListen,
    /// The body of a command cannot be decoded.
    #[display("unreadable command on stream {}: {cause}", stream.0)]
    MalformedCommand {
        /// Its message stream.
        stream: StreamId,
        /// The decoder's error.
        cause: String,
    },
    /// A shared-object message cannot be decoded.
    #[display("unreadable shared-object message: {cause}")]
    MalformedObject {
        /// The decoder's error.
        cause: crate::object::wire::Error,
    },
}

/// The limit that was exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Limit {
    /// The size of a command.
    #[display(
        "a command has {len} bytes, at most {} are allowed",
        crate::limits::COMMAND_BYTES_MAX
    )]
    CommandBytes {
        /// The command's size in bytes.
        len: usize,
    },
    /// The number or total size of the commands that arrived before `connect` was decided.
    #[display(
        "more than {} messages or {} bytes before the answer to connect",
        crate::limits::WAITING_MESSAGES_MAX,
        crate::limits::WAITING_BYTES_MAX
    )]
    WaitingForConnect,
    /// The size of a shared-object message.
    #[display(
        "a shared-object message has {len} bytes, at most {} are allowed",
        crate::limits::OBJECT_ASK_BYTES_MAX
    )]
    ObjectBytes {
        /// The message's size in bytes.
        len: usize,
    },
    /// The number of events in a shared-object message.
    #[display(
        "a shared-object message has more than {} events",
        crate::limits::OBJECT_ASK_EVENTS_MAX
    )]
    ObjectEvents,
}

/// An invalid call of the shell.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Misuse {
    /// A reply to a request that was never made.
    #[display("request {} was never made", _0.0)]
    UnknownRequest(RequestId),
    /// A reply of a kind that the request does not take.
    #[display("request {} does not take this kind of reply", _0.0)]
    WrongReply(RequestId),
    /// The session is not connected, or closed.
    #[display("the session is not connected")]
    NotConnected,
    /// A value cannot be encoded in AMF.
    #[display("the value cannot be written in AMF")]
    Unwritable,
}
