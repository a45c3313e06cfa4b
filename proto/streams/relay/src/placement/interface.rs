//! What comes out of a [`Placement`](super::Placement).

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use ledger::Replica;
use media::{Backlog, TailOf};
use model::{Epoch, OriginId, RecordMode, StreamKey};

use crate::link::{LinkId, Parting, Recording};
use crate::publication::{Priority, PublicationId, ToPublisher};
use crate::stream::Stream;
use crate::telemetry::Traces;

/// What the shell must do, in order.
#[derive(Debug)]
pub enum Action<T: Traces> {
    /// Send a message to the replicated log.
    ToLog(ToLog),
    /// Send a command on a link. If the link is down, drop it.
    ToLink {
        /// The link.
        link: LinkId,
        /// The command.
        command: Command<T>,
    },
    /// Send a message to a publisher. After [`ToPublisher::Ended`] the publication is forgotten here.
    ToPublisher {
        /// The publisher.
        publication: PublicationId,
        /// The message.
        message: ToPublisher,
    },
    /// Tell a publisher whether it is recorded.
    Recording(PublicationId, Recording),
    /// The set of origins that streams can be placed at has changed.
    Reachable(BTreeSet<OriginId>),
    /// Tell the operator.
    Notice(Notice),
}

/// A client's request to publish.
#[derive(Clone, Debug)]
pub struct Request<T: Traces> {
    /// The name.
    pub key: StreamKey,
    /// Identifies the publisher, or empty. Another with the same token stands by for it.
    pub token: Bytes,
    /// The client's address. An encoder that lost its connection usually returns from the same one.
    pub client: IpAddr,
    /// Span context of the request.
    pub span: Option<T::Span>,
    /// Whether the client wants a recording.
    pub record: Option<RecordMode>,
    /// A source with a priority stands by while another one has the name, whatever their tokens are.
    pub priority: Option<Priority>,
    /// The source begins on standby, and claims a free name only once its frames flow.
    pub must_wait: bool,
}

/// How long things are kept and waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// A subscription without outputs is kept for this time.
    pub linger: Duration,
    /// How long viewers wait for a publisher that was lost or moves.
    pub interrupted: Duration,
    /// How long viewers wait for the next publisher after one that ended its stream.
    pub republish: Duration,
    /// How old the key frame may be at which a subscription joins.
    pub join: Duration,
}

/// A message to an origin. The order of commands on a link must be kept.
#[derive(Debug)]
pub enum Command<T: Traces> {
    /// Asks the origin to carry a publish.
    Publish {
        /// The number on the link.
        id: u32,
        /// Which publish.
        publication: PublicationId,
        /// The stream.
        key: StreamKey,
        /// The epoch that the log granted.
        epoch: Epoch,
        /// The earlier epoch that the frames still belong to, if the publisher has to complete one.
        completes: Option<Epoch>,
        /// The number of the publisher's next frame.
        next: u64,
        /// The epoch from which on viewers see one stream.
        began: Epoch,
        /// Span context of the request to publish.
        span: Option<T::Span>,
        /// Span context of the origin that carried the publish before.
        follows: Option<T::Span>,
        /// Whether the client wants a recording.
        record: Option<RecordMode>,
        /// Whether the publish is a fallback, which is never recorded.
        is_fallback: bool,
    },
    /// Ends a publish at this origin.
    Unpublish {
        /// The number on the link.
        id: u32,
        /// What viewers are told.
        how: Parting,
    },
    /// Has the origin store the tail of a recorded publish. Answered by [`handle_tail_answer`](super::Placement::handle_tail_answer).
    Tail {
        /// The number on the link.
        id: u32,
        /// The publish.
        of: TailOf,
        /// `None` for the origin that carried the publish, which should have the frames.
        frames: Option<Arc<Backlog>>,
    },
    /// Subscribes to a stream. The link sends [`Stream::resume`] with it, and pushes into the stream
    /// what the origin sends.
    Subscribe {
        /// The number on the link.
        id: u32,
        /// Where frames go.
        stream: Arc<Stream<T>>,
        /// How old the key frame may be at which the subscription joins.
        join: Duration,
        /// Span context of the first request for the stream.
        span: Option<T::Span>,
    },
    /// Ends a subscription.
    Unsubscribe {
        /// The number on the link.
        id: u32,
    },
}

/// A message to the replicated log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToLog {
    /// Claims the name for a publish. Answered by [`handle_claim`](super::Placement::handle_claim).
    Claim {
        /// The publish.
        publication: PublicationId,
        /// The name.
        key: StreamKey,
        /// Identifies the publisher, or empty. Another with the same token stands by for it.
        token: Bytes,
        /// The granted epoch must be greater.
        above: Epoch,
    },
    /// A challenged publisher is alive.
    Affirm(PublicationId),
    /// An origin does not accept the publish of this epoch: ask whether it still holds its name.
    /// Answered by [`handle_claim`](super::Placement::handle_claim).
    Verify(PublicationId, Epoch),
    /// A publish is over.
    Release(PublicationId),
    /// The media of a publish is at this origin.
    Place(PublicationId, OriginId),
    /// A subscription begins: report the state of the stream now and at every change, see
    /// [`handle_stream_state`](super::Placement::handle_stream_state).
    Follow(StreamKey),
    /// The subscription is over.
    Unfollow(StreamKey),
}

impl ToLog {
    /// Passes the message to the edge's replica of the log. `trace` is the trace context of a claim,
    /// or empty.
    pub fn apply(self, replica: &mut Replica, trace: Bytes, now: Instant) {
        match self {
            Self::Claim {
                publication,
                key,
                token,
                above,
            } => replica.claim(publication.0, key, token, above, trace, now),
            Self::Affirm(publication) => replica.affirm(publication.0, now),
            Self::Verify(publication, epoch) => replica.verify(publication.0, epoch, now),
            Self::Release(publication) => replica.release(publication.0, now),
            Self::Place(publication, origin) => replica.place(publication.0, origin, now),
            Self::Follow(key) => replica.follow(key, now),
            Self::Unfollow(key) => replica.unfollow(&key, now),
        }
    }
}

/// An event for the operator's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// An origin drains: its streams move.
    OriginDrains(OriginId),
    /// An origin's folder for recordings takes segments again (`true`), or no longer.
    OriginRecords(OriginId, bool),
    /// No origin is reachable: publishers and viewers wait.
    NoOrigin,
    /// An origin is reachable again.
    OriginReachable,
    /// A running publish starts again under another epoch.
    PublishRestarts {
        /// The stream.
        key: StreamKey,
        /// The new epoch.
        epoch: Epoch,
        /// Whether it takes over from another publisher.
        takeover: bool,
    },
    /// The log lost a publish, which is claimed again.
    ClaimLost(StreamKey),
    /// Viewers wait for a stream that is not published.
    NotPublished(StreamKey),
    /// A publisher left, and viewers wait for the next one.
    Awaiting {
        /// The stream.
        key: StreamKey,
        /// Whether the publisher was lost; otherwise it ended the stream.
        lost: bool,
        /// How long they wait.
        wait: Duration,
    },
    /// No publisher followed in time: viewers are told that the stream is over.
    Over(StreamKey),
    /// The origin that carried a recorded publish has not stored its end.
    Tail(TailOf, TailState),
}

/// The state of a tail that its first origin has not stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TailState {
    /// The edge offers the tail to other origins.
    Waiting,
    /// An origin has stored the tail.
    Stored,
    /// The edge has dropped the tail.
    Lost,
}
