//! Flows: sequences of messages in one direction of a session (RFC 7016 §3.6).
//!
//! A message is split into fragments only when it is its turn to be sent. So fragments fill
//! packets, and a message that expires before that takes a single sequence number. Messages are
//! delivered in the order in which they were written, or in the order of their arrival if the
//! receiver prefers that.

mod fragment;
mod outstanding;
mod queue;
mod receive;
mod seen;
mod send;

pub use fragment::Payload;
pub(crate) use outstanding::{Lost, Outstanding};
pub use receive::{Delivered, Order};
pub(crate) use receive::{End, Receive};
pub(crate) use send::{Filled, Send};

/// A sending flow. This end assigns the number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("sending flow {_0}")]
pub struct SendId(pub u64);

/// A receiving flow. The far end assigns the number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("receiving flow {_0}")]
pub struct ReceiveId(pub u64);

/// A message of a flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MessageId(pub u64);

/// Properties of a new flow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// The far end's flow that this one responds to. It must be open.
    pub association: Option<ReceiveId>,
    /// Whether the flow carries real-time data. Its packets are marked as such, other sessions
    /// yield to this one, and losses reduce its rate less.
    pub time_critical: bool,
}

/// Counters of a sending flow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SendStats {
    /// Messages that were acknowledged completely.
    pub delivered: u64,
    /// Bytes of the messages that wait or are in flight.
    pub queued_bytes: usize,
}

/// Order in which the flows of a session are sent. A flow has the priority of its next message;
/// flows of the same priority alternate packet by packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Priority {
    /// Data without urgency.
    Background,
    /// Data and shared objects.
    Data,
    /// Video frames that no other frame depends on.
    Delta,
    /// Video frames that others depend on.
    Key,
    /// Audio: small, and gaps are audible.
    Audio,
    /// Commands: few and small.
    Control,
}

impl Priority {
    /// All priorities, the most urgent first.
    pub const ALL: [Self; 6] = [
        Self::Control,
        Self::Audio,
        Self::Key,
        Self::Delta,
        Self::Data,
        Self::Background,
    ];

    pub(crate) const fn index(self) -> usize {
        self as usize
    }
}
