//! Errors of a client session, by who caused them.

/// A client session's error.
#[derive(Clone, Debug, PartialEq, derive_more::Display)]
pub enum Error {
    /// The server violated the protocol. The session cannot continue.
    #[display("the server misbehaved: {_0}")]
    PeerMisbehaved(Misbehaviour),
    /// An invalid call. Nothing was sent.
    #[display("{_0}")]
    ApiMisuse(Misuse),
    /// A value cannot be encoded.
    #[display("a value cannot be written as AMF")]
    Unwritable(amf::Error),
    /// Too many streams, calls or slots are open.
    #[display("too many {_0} are open")]
    LimitExceeded(&'static str),
}

/// A protocol violation of the server.
#[derive(Clone, Debug, PartialEq, derive_more::Display)]
pub enum Misbehaviour {
    /// A command cannot be decoded.
    #[display("a command cannot be read")]
    Command(amf::Error),
    /// A command has no name.
    #[display("a command has no name")]
    NamelessCommand,
    /// A user control message is truncated.
    #[display("a user control message cannot be read")]
    UserControl(rtmp::Error),
    /// The response to `createStream` has no stream id.
    #[display("createStream was answered without a stream id")]
    NotAStreamId,
    /// A shared-object message cannot be decoded.
    #[display("a shared-object message cannot be read")]
    Object(crate::object::wire::Error),
}

/// An invalid call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Misuse {
    /// The session is not connected yet.
    #[display("the session is not connected")]
    NotConnected,
    /// The session is over.
    #[display("the session is closed")]
    Closed,
    /// The stream was not created in this session, or was deleted.
    #[display("the session has no such stream")]
    NoSuchStream,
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
