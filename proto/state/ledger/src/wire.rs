//! The messages between an edge and the origin that it is attached to.
//!
//! They travel as bytes in one gRPC stream, in order. Commands are encoded as in the log, so an
//! origin validates them and forwards the same bytes.

mod codec;

use bytes::Bytes;
use model::{EdgeLife, Epoch, LogIndex, NodeId, ObjectKey, StreamKey, Version};

use crate::effect::{Applied, ObjectSync, StreamState};
use crate::name::LogName;

/// The ID of a [barrier](ToOrigin::Barrier) that asks for [`ToEdge::Rooms`].
pub const ROOMS_PROBE: u64 = u64::MAX;

/// The ID of a [barrier](ToOrigin::Barrier) by which an edge of 0.5.0 asks whether it may propose removals, votes and
/// watches. That edge refuses them unless the answer is [`ToEdge::Extended`].
pub const EXTENSIONS_PROBE: u64 = u64::MAX - 1;

/// A place in the sequence of an object's messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The entry of the log.
    pub index: LogIndex,
    /// Counts the object's messages in that entry, from 1.
    pub ordinal: u32,
}

impl Place {
    /// The place after all messages of an entry.
    #[must_use]
    pub const fn end_of(index: LogIndex) -> Self {
        let ordinal = u32::MAX;
        Self { index, ordinal }
    }
}

/// From an edge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToOrigin {
    /// The first message. The origin answers [`ToEdge::Attached`] as soon as its state includes
    /// everything that the edge has seen.
    Attach {
        /// The edge.
        edge: EdgeLife,
        /// The log that it has seen.
        log: LogName,
        /// The newest entry it has seen the effects of, at any origin.
        seen: LogIndex,
        /// The objects it holds, with their versions.
        objects: Vec<(ObjectKey, Epoch, Version)>,
        /// The streams it follows.
        streams: Vec<StreamKey>,
    },
    /// A part of the lists for [`Attach`](Self::Attach), if they are too long for one message.
    Holds {
        /// Objects it holds.
        objects: Vec<(ObjectKey, Epoch, Version)>,
        /// Streams it follows.
        streams: Vec<StreamKey>,
    },
    /// A command for the log, in its canonical form.
    Propose(Bytes),
    /// A read barrier: answer with [`ToEdge::Barrier`] after the effects of everything that was
    /// acknowledged anywhere before this request.
    Barrier {
        /// Chosen by the edge.
        id: u64,
    },
    /// Send the state of this stream, now and at every change.
    Follow(StreamKey),
    /// Do not send it any longer.
    Unfollow(StreamKey),
    /// A client wants to use [operations](crate::room): enable them if all origins know them. Only after [`ToEdge::Rooms`].
    EnableRooms,
    /// Send [`ToEdge::Recalled`]. Only after [`ToEdge::Rooms`].
    Recall {
        /// The object.
        key: ObjectKey,
        /// The edge lacks the messages after this place.
        after: Place,
    },
}

/// To an edge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToEdge {
    /// The edge is attached. The effects of later entries follow.
    Attached {
        /// The log. If it is not the one that the edge named, everything that the edge has of that
        /// one is void.
        log: LogName,
        /// The newest entry that this state includes.
        index: LogIndex,
        /// Whether the ledger knows this life of the edge. If not, all objects must be opened
        /// again, and all claims are lost.
        known: bool,
        /// Objects the edge holds, brought up to date. Objects that are missing here are no longer
        /// open for the edge.
        objects: Vec<(ObjectKey, ObjectSync)>,
        /// Streams it follows.
        streams: Vec<(StreamKey, StreamState)>,
    },
    /// A part of the lists for [`Attached`](Self::Attached), if they are too long for one message.
    Holds {
        /// Objects the edge holds.
        objects: Vec<(ObjectKey, ObjectSync)>,
        /// Streams it follows.
        streams: Vec<(StreamKey, StreamState)>,
    },
    /// The edge is attached, as by [`Self::Attached`], and keeps what it has: the effects of all
    /// entries since follow. It must [follow](ToOrigin::Follow) a stream again if it began to
    /// follow it in between.
    Resumed {
        /// The newest entry that the edge has seen.
        index: LogIndex,
    },
    /// The state of a stream that the edge began to follow.
    Stream {
        /// The stream.
        key: StreamKey,
        /// Its state.
        state: StreamState,
    },
    /// The first effects of an entry, if they are too long for one message. The others follow; all
    /// of them count as one step.
    Part(Applied),
    /// The effects of an entry, as far as they concern the edge.
    Applied(Applied),
    /// The effects of everything that was acknowledged before the request have been sent.
    Barrier {
        /// The edge's number.
        id: u64,
    },
    /// The leader, as far as this origin knows; `None` while no majority is reachable.
    Leader(Option<NodeId>),
    /// This origin shuts down: attach to another.
    Leaving,
    /// The answer to [`ROOMS_PROBE`].
    Rooms {
        /// Whether edges may propose operations.
        is_enabled: bool,
        /// The effects of all entries up to this one have been sent.
        index: LogIndex,
    },
    /// The answer to [`EXTENSIONS_PROBE`].
    Extended,
    /// The answer to [`ToOrigin::Recall`]. It includes all entries whose effects have been sent.
    Recalled {
        /// As in the request.
        after: Place,
        /// Messages up to this place may be missing.
        complete_after: Place,
        /// In order.
        messages: Vec<(Place, Bytes)>,
    },
}
