//! What an applied entry did.

use bytes::Bytes;
use model::{EdgeLife, LogIndex, SessionId};

use crate::codec::layout;
use crate::limits::{LIMIT_NAMES, MESSAGE_BYTES_MAX, TRACE_BYTES_MAX};
use crate::outcome::Outcome;
use crate::{access, claim, edge, lease, object, room, tables};

pub use crate::claim::{Decision, StreamState};
pub use crate::object::{ObjectChange, ObjectSync};
pub use crate::outcome::Audience;

/// What one entry did. An edge is sent everything in it that concerns the edge, in one step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// Which entry.
    pub index: LogIndex,
    /// The traceparent of the proposal, or empty.
    pub trace: Bytes,
    /// In order.
    pub effects: Vec<Effect>,
}

/// One effect, by the replicated type that it is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The result of a request, for the edge that made it.
    Answer {
        /// The edge.
        to: EdgeLife,
        /// The session of the request.
        session: SessionId,
        /// Its number.
        seq: u64,
        /// The result.
        answer: Answer,
    },
    /// A life of an edge ended.
    Edge(edge::Effect),
    /// A shared object changed, or its lock.
    Object(object::Effect),
    /// A stream's name changed hands.
    Claim(claim::Effect),
    /// An operator changed keys or bans.
    Access(access::Effect),
    /// An origin changed a row, or tried to.
    Tables(tables::Effect),
    /// A node renewed its leases.
    Lease(lease::Effect),
}

impl Effect {
    /// Which edges are sent it.
    #[must_use]
    pub fn audience(&self) -> Audience<'_> {
        match self {
            Self::Answer { to, .. } => Audience::Edge(to),
            Self::Edge(effect) => effect.audience(),
            Self::Object(effect) => effect.audience(),
            Self::Claim(effect) => effect.audience(),
            Self::Access(effect) => effect.audience(),
            Self::Tables(effect) => effect.audience(),
            Self::Lease(effect) => effect.audience(),
        }
    }
}

/// The result of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// It was carried out, and there is nothing more to say.
    Done,
    /// A limit of the ledger was reached; nothing happened, also not a part of a batch. If the
    /// request was [`Register`](edge::Request::Register), its number is not used up.
    Full {
        /// Which, for people.
        limit: &'static str,
    },
    /// The request was not applied, because the one before it is missing. Repeat the requests
    /// from this number on.
    OutOfOrder {
        /// The number that must come next.
        expected: u64,
    },
    /// The request was applied long ago, and its result is not remembered.
    Forgotten,
    /// The edge is not registered, or this life of it is over; the request was not applied.
    /// Register again, open what is open, repeat the request.
    UnknownEdge,
    /// The number was used up by [`Void`](super::command::Request::Void): no other request under
    /// it will be applied.
    Nothing,
    /// Results that only requests of edges have.
    Edge(edge::Answer),
    /// Results that only requests about objects have.
    Object(object::Answer),
    /// Results that only requests about claims have.
    Claim(claim::Answer),
    /// The verdicts of operations.
    Room(room::Answer),
}

/// For types that have no answers of their own.
impl From<!> for Answer {
    fn from(never: !) -> Self {
        match never {}
    }
}

impl<A: Into<Self>> From<Outcome<A>> for Answer {
    fn from(outcome: Outcome<A>) -> Self {
        match outcome {
            Outcome::Done => Self::Done,
            Outcome::Full(limit) => Self::Full { limit },
            Outcome::Answer(answer) => answer.into(),
        }
    }
}

layout! {
    struct Applied { index, trace: bytes(TRACE_BYTES_MAX), effects: several(MESSAGE_BYTES_MAX) }
    enum Effect {
        0 => Answer { to, session, seq, answer },
        // New types have tags from 13 on.
        _ => Edge(edge::Effect),
        _ => Object(object::Effect),
        _ => Claim(claim::Effect),
        _ => Access(access::Effect),
        _ => Tables(tables::Effect),
        _ => Lease(lease::Effect),
    }
    enum Answer {
        0 => Done,
        3 => Full { limit: one_of(LIMIT_NAMES) },
        12 => OutOfOrder { expected },
        13 => Forgotten,
        14 => UnknownEdge,
        16 => Nothing,
        // New types have tags from 18 on.
        _ => Edge(edge::Answer),
        _ => Object(object::Answer),
        _ => Claim(claim::Answer),
        _ => Room(room::Answer),
    }
}
