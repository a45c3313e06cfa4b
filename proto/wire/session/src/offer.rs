//! A command that every server answers, and that an application may answer in its place.

use amf::Value;
use rtmp::StreamId;

/// The command, until [`ServerSession::settle_offer`](crate::ServerSession::settle_offer) answers it.
#[derive(Clone, Debug, PartialEq)]
pub struct Offer {
    pub(crate) stream: StreamId,
    pub(crate) transaction: Option<f64>,
    pub(crate) name: String,
    pub(crate) args: Vec<Value>,
}

impl Offer {
    /// The command, such as `FCPublish`.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The arguments after the command object.
    #[must_use]
    pub fn args(&self) -> &[Value] {
        &self.args
    }
}
