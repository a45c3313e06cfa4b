//! Events of a session.

use std::net::SocketAddr;

use bytes::Bytes;

use crate::address::Address;
use crate::flow::{Delivered, MessageId, ReceiveId, SendId};

/// An event of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The far end opened a flow. Messages are delivered in their original order, unless
    /// [`crate::session::Session::set_order`] changes that.
    FlowOpened {
        /// The flow.
        flow: ReceiveId,
        /// Its metadata, as the far end wrote it.
        metadata: Bytes,
        /// This end's flow that it responds to.
        association: Option<SendId>,
    },
    /// A message was received.
    Message {
        /// Its flow.
        flow: ReceiveId,
        /// The message.
        message: Delivered,
    },
    /// The far end closed a flow, and all of its messages were delivered.
    FlowComplete {
        /// The flow.
        flow: ReceiveId,
    },
    /// This end rejected a flow, because of a message that is too long or an unknown option.
    FlowBroken {
        /// The flow.
        flow: ReceiveId,
    },
    /// The far end rejected a flow. It is closed, and its queued messages are abandoned.
    FlowRejected {
        /// The flow.
        flow: SendId,
        /// The reason of the far end's application, 0 if there is none.
        code: u64,
    },
    /// The far end acknowledged the end of a flow that this end had closed.
    FlowFinished {
        /// The flow.
        flow: SendId,
    },
    /// A flow that refused a message has room again.
    Writable {
        /// The flow.
        flow: SendId,
    },
    /// A message was abandoned because its deadline passed. Parts of it may have been sent.
    Late {
        /// Its flow.
        flow: SendId,
        /// The message.
        message: MessageId,
    },
    /// The far end forwarded the hello of another peer that wants to open a session.
    ForwardedHello {
        /// Which endpoint the hello is for.
        discriminator: Bytes,
        /// The initiator's address.
        reply: Address,
        /// A tag to repeat in the response.
        tag: Bytes,
    },
    /// The far end's address changed, and the new one was verified.
    Moved {
        /// The old address.
        from: SocketAddr,
        /// The new address.
        to: SocketAddr,
    },
    /// The session is closed; no other event follows. It may still have packets to send and to
    /// answer: see [`crate::session::Session::is_closed`].
    Closed {
        /// The reason.
        why: Closed,
    },
}

/// Why a session closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Closed {
    /// This end closed it.
    Here,
    /// The far end closed it.
    There,
    /// No packet arrived for too long.
    Silent,
    /// Packets arrive, but sent data is not acknowledged.
    Unacknowledged,
}
