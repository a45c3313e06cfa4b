//! What a member returns to its owner.

use std::net::SocketAddr;
use std::time::Instant;

use bytes::Bytes;
use rtmfp::address::Address;
use rtmfp::flow::Priority;

use crate::wire::own::PostId;
use crate::{GroupAddress, PeerId};

/// A flow that the member has opened. The member assigns the number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FlowOut(pub u64);

/// A flow that a neighbour has opened. The owner assigns the number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FlowIn(pub u64);

/// An open session with a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Session {
    /// This end's nonce (RFC 7425 §4.6.5).
    pub near_nonce: [u8; 32],
    /// The far end's nonce.
    pub far_nonce: [u8; 32],
    /// The far end's address.
    pub far: SocketAddr,
}

/// What the owner must do.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Open a session with a peer, or report the one that is open. This replaces an earlier attempt.
    Connect {
        /// The peer.
        peer: PeerId,
        /// Where it may be.
        addresses: Vec<Address>,
        /// Whether to ask the server, too.
        asks_server: bool,
    },
    /// The session with a peer, or the attempt to open one, is not needed by this member any more.
    Release(PeerId),
    /// Open a flow.
    Open {
        /// Its number.
        flow: FlowOut,
        /// To whom.
        peer: PeerId,
        /// Its metadata.
        metadata: &'static [u8],
        /// The neighbour's flow that it responds to.
        association: Option<FlowIn>,
    },
    /// Send a message. If there is no room for it, it is dropped.
    Write {
        /// The flow.
        flow: FlowOut,
        /// The message.
        message: Bytes,
        /// Its priority.
        priority: Priority,
        /// When it is not worth sending any more.
        deadline: Option<Instant>,
    },
    /// Close a flow.
    Close(FlowOut),
    /// Reject a neighbour's flow.
    Reject(FlowIn),
    /// Send a datagram by IP multicast, at every address of the group.
    Cast {
        /// The datagram.
        datagram: Bytes,
        /// How far it goes.
        reach: Reach,
    },
    /// Something happened.
    Event(Event),
}

/// How far a datagram goes by IP multicast.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// To the members on the same subnet.
    Subnet,
    /// As far as routers pass it on.
    Site,
}

/// An event of a group. The comments name those of Flash Player.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// `NetGroup.Neighbor.Connect`.
    NeighborConnected(PeerId),
    /// `NetGroup.Neighbor.Disconnect`.
    NeighborDisconnected(PeerId),
    /// `NetGroup.Posting.Notify`.
    Posted {
        /// Its ID: the SHA-256 of the message.
        id: PostId,
        /// The message.
        message: Bytes,
    },
    /// `NetGroup.SendTo.Notify`.
    SentTo {
        /// The neighbour that sent it; this member itself for a message to the nearest, if there is none
        /// nearer.
        from: PeerId,
        /// The address that it was sent to, for a message to the nearest.
        nearest: Option<GroupAddress>,
        /// The message.
        message: Bytes,
    },
    /// `NetGroup.MulticastStream.PublishNotify`.
    StreamPublished(String),
    /// `NetGroup.MulticastStream.UnpublishNotify`.
    StreamUnpublished(String),
    /// A message of a stream that is played.
    Media {
        /// The stream's name.
        name: String,
        /// The message.
        media: Media,
    },
    /// `NetStream.MulticastStream.Reset`: another stream with this name is played from here on.
    StreamReset(String),
    /// A stream that is played has ended.
    StreamEnded(String),
    /// `NetGroup.Replication.Request`: a neighbour wants an object. Answer with
    /// [`Member::write_object`](super::Member::write_object) or
    /// [`Member::deny_object`](super::Member::deny_object).
    ObjectRequested {
        /// The neighbour.
        peer: PeerId,
        /// The object.
        index: u64,
    },
    /// `NetGroup.Replication.Fetch.SendNotify`: an object is requested from a neighbour.
    ObjectFetching(u64),
    /// `NetGroup.Replication.Fetch.Result`.
    ObjectFetched {
        /// The object's index.
        index: u64,
        /// The object.
        object: Bytes,
    },
    /// `NetGroup.Replication.Fetch.Failed`: a neighbour did not send an object. Others are asked.
    ObjectFailed(u64),
    /// A member sends by IP multicast whose clock differs by more than
    /// [`CLOCKS_DIFFER_MAX`](crate::limits::CLOCKS_DIFFER_MAX). What it sends is ignored.
    ClocksDiffer,
}

/// A message of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Media {
    /// The type of the RTMP message.
    pub kind: u8,
    /// Its time in milliseconds.
    pub time: u32,
    /// Its payload.
    pub payload: Bytes,
}
