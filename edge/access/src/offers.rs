//! What the routes for WHIP and WHEP pass to the shard that runs a WebRTC session, and what they get back.

use access::Peer;
use model::{Secret, StreamKey};
use tokio::sync::{mpsc, oneshot};
use webrtc::{Answer, Identity, Offer};

use crate::{Caller, Details, Permission, Refusal};
use edge_observe::trace::Fault;

/// An offer on its way to a shard.
pub struct Arrival {
    pub wish: Wish,
    pub offer: Offer,
    pub identity: Identity,
    /// Another edge has answered the offer, so the client cannot be sent elsewhere.
    pub is_taken_over: bool,
    /// The session drops this when it ends.
    pub commands: mpsc::Receiver<Command>,
    /// Gets the answer once access and claim are decided. The session ends if nobody waits for it.
    pub answer: oneshot::Sender<Result<Accepted, Rejection>>,
}

/// The reply to an accepted SDP offer.
pub struct Accepted {
    pub answer: Answer,
    /// The stream of a publisher. A key or a webhook may have replaced the name in the URL.
    pub published: Option<StreamKey>,
}

/// The request of an offer, for the gate.
pub struct Wish {
    pub peer: Peer,
    pub stream: StreamKey,
    /// The URL has no name, and the last part of `stream` is the client's key. The gate must replace it.
    pub is_named_by_key: bool,
    pub query: Secret,
    pub caller: Caller,
    pub details: Details,
}

/// A command for a session.
pub enum Command {
    /// The answer has these addresses.
    Announced(String),
    /// The client has ended the session.
    End,
    /// The client has reached another edge. The session ends, and replies, if it has had no check and this one is signed.
    HandOver {
        check: Vec<u8>,
        reply: oneshot::Sender<(Identity, Option<Permission>)>,
    },
}

/// Why an offer gets no answer.
#[derive(Clone)]
pub enum Rejection {
    Gate(Refusal),
    /// The offer is no SDP.
    Invalid(Fault),
    /// Client and stream have nothing in common.
    Unplayable(Fault),
    /// The offer conflicts with the stream's state: a publisher finds the name in use, or a viewer finds no publisher.
    Conflict(Fault),
    /// The client may try again.
    Unavailable(Fault),
}

impl From<webrtc::Refusal> for Rejection {
    fn from(refusal: webrtc::Refusal) -> Self {
        match refusal {
            webrtc::Refusal::Invalid(why) => Self::Invalid(Fault::new("bad_request", why)),
            webrtc::Refusal::Unsupported(why) => Self::Unplayable(Fault::new("bad_request", why)),
        }
    }
}

impl Rejection {
    pub fn fault(&self) -> Fault {
        match self {
            Self::Gate(refusal) => refusal.into(),
            Self::Invalid(fault)
            | Self::Unplayable(fault)
            | Self::Conflict(fault)
            | Self::Unavailable(fault) => fault.clone(),
        }
    }
}
