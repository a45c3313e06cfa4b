//! Errors of a client session, by who caused them.

use std::fmt;

/// A client session's error.
#[derive(Clone, Debug, PartialEq)]
pub enum Error {
    /// The server violated the protocol. The session cannot continue.
    PeerMisbehaved(Misbehaviour),
    /// An invalid call. Nothing was sent.
    ApiMisuse(Misuse),
    /// A value cannot be encoded.
    Unwritable(amf::Error),
    /// Too many streams, calls or slots are open.
    LimitExceeded(&'static str),
}

/// A protocol violation of the server.
#[derive(Clone, Debug, PartialEq)]
pub enum Misbehaviour {
    /// A command cannot be decoded.
    Command(amf::Error),
    /// A command has no name.
    NamelessCommand,
    /// A user control message is truncated.
    UserControl(rtmp::Error),
    /// The response to `createStream` has no stream id.
    NotAStreamId,
    /// A shared-object message cannot be decoded.
    Object(crate::object::wire::Error),
}

/// An invalid call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Misuse {
    /// The session is not connected yet.
    NotConnected,
    /// The session is over.
    Closed,
    /// The stream was not created in this session, or was deleted.
    NoSuchStream,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PeerMisbehaved(what) => write!(f, "the server misbehaved: {what}"),
            Self::ApiMisuse(what) => write!(f, "{what}"),
            Self::Unwritable(_) => f.write_str("a value cannot be written as AMF"),
            Self::LimitExceeded(what) => write!(f, "too many {what} are open"),
        }
    }
}

impl fmt::Display for Misbehaviour {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Command(_) => "a command cannot be read",
            Self::NamelessCommand => "a command has no name",
            Self::UserControl(_) => "a user control message cannot be read",
            Self::NotAStreamId => "createStream was answered without a stream id",
            Self::Object(_) => "a shared-object message cannot be read",
        })
    }
}

impl fmt::Display for Misuse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotConnected => "the session is not connected",
            Self::Closed => "the session is closed",
            Self::NoSuchStream => "the session has no such stream",
        })
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::PeerMisbehaved(Misbehaviour::Command(cause)) | Self::Unwritable(cause) => {
                Some(cause)
            }
            Self::PeerMisbehaved(Misbehaviour::UserControl(cause)) => Some(cause),
            Self::PeerMisbehaved(Misbehaviour::Object(cause)) => Some(cause),
            Self::PeerMisbehaved(Misbehaviour::NamelessCommand | Misbehaviour::NotAStreamId)
            | Self::ApiMisuse(_)
            | Self::LimitExceeded(_) => None,
        }
    }
}
