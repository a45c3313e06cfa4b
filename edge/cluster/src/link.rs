//! Links to origins: one gRPC stream each, which carries all media between the edge and the origin. To an origin in this
//! process, the same messages go by a [direct call](node::link::Call).
//!
//! A link's task connects, greets, and then writes commands in batches while it passes on what the
//! origin sends: frames to their [`Stream`], grants and credit to the publisher, everything else to the
//! placement of streams. When the stream breaks, the task connects again. Each connection has its own
//! [`LinkHandle`], so that nothing meant for the old one reaches the new one.

pub mod name_check;
mod subscription;
mod traffic;
mod uplink;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use fabric::v1::{self, media_client::MediaClient, to_edge, to_origin};
use futures_util::TryStreamExt as _;
use futures_util::stream::BoxStream;
use model::{EdgeId, Epoch, OriginId, RecordMode, StreamKey};
use node::failure::{Failure, chain};
use node::link::{Address, Backoff, Reconnect};
use node::resolve::Addresses;
use node::telemetry::{Phase, SpanPlace};
use parking_lot::Mutex;
use relay::publisher::{Demand, Grant, Uplink as _};
use relay::{
    LinkId, OnLink, Parting, PublicationId, Reason, Recording, SubscriptionId, ToPublisher, Vacancy,
};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tracing::{Instrument as _, Level, info, info_span};

pub use self::uplink::{Count, Uplink};
use crate::origins::Origins;
use edge_observe::trace::{SentSample, Spans};
use edge_runtime::mailbox::Shards;

/// A stream that this edge subscribes to.
pub type Stream = relay::Stream<Spans>;

/// Sends commands to a connected origin.
#[derive(Clone, Debug)]
pub struct LinkHandle {
    id: LinkId,
    commands: mpsc::UnboundedSender<Command>,
}

impl LinkHandle {
    /// The connection's number.
    pub fn id(&self) -> LinkId {
        self.id
    }

    /// Queues a command; a broken link drops it. The publish's credit bounds queued frames, and the
    /// number of streams at an edge everything else.
    pub fn send(&self, command: Command) {
        let _ = self.commands.send(command);
    }
}

/// A message to an origin.
#[derive(Debug)]
pub enum Command {
    /// Asks the origin to carry a publish.
    Publish {
        /// The number on the link.
        id: u32,
        /// Which publish.
        publication: PublicationId,
        /// The stream.
        key: StreamKey,
        /// The epoch that the log granted, and the next frame number.
        resume: (Epoch, u64),
        /// The earlier epoch that the frames still belong to, if the publisher has to complete one.
        completes: Option<Epoch>,
        /// The epoch from which on viewers see one stream.
        began: Epoch,
        /// The span of the origin that carried it before.
        follows: Option<SpanPlace>,
        /// Whether the client wants a recording.
        record: Option<RecordMode>,
        /// Whether the publish is a fallback.
        is_fallback: bool,
        /// Ends with the response.
        phase: Phase,
    },
    /// Frames of a granted publish.
    Frames {
        /// In wire form, with their ids.
        frames: Vec<v1::Frame>,
        /// When the oldest of them was read: microseconds since 1970.
        ingest_micros: u64,
        /// Those among them that are traced.
        traced: Vec<SentSample>,
    },
    /// Ends a publish at this origin.
    Unpublish {
        /// The number on the link.
        id: u32,
        /// What viewers are told.
        how: Parting,
    },
    /// The answer to a [`Count`].
    Count(v1::Count),
    /// The messages of one tail of a recorded publish.
    Tail(Vec<v1::Tail>),
    /// Subscribes to a stream.
    Subscribe {
        /// The number on the link.
        id: u32,
        /// Where frames go.
        stream: Arc<Stream>,
        /// How old the key frame may be at which the subscription joins.
        join: Duration,
        /// Ends with the first response.
        phase: Phase,
    },
    /// Ends a subscription.
    Unsubscribe {
        /// The number on the link.
        id: u32,
    },
    /// Returns credit of a subscription, or confirms its frames.
    Credit(v1::Credit),
    /// Tells the origin that the edge uses the link.
    Use,
}

/// What the placement of streams learns from links.
#[derive(Debug)]
pub enum LinkEvent {
    /// A link is connected.
    Up {
        /// Sends commands.
        link: LinkHandle,
        /// The origin's name.
        origin: OriginId,
    },
    /// A link is broken.
    Down {
        /// Which.
        link: LinkId,
    },
    /// The origin drains: it must get nothing more.
    Draining {
        /// Which.
        link: LinkId,
    },
    /// Whether the origin's folder for recordings takes segments.
    Store {
        /// Which.
        link: LinkId,
        /// Whether it does.
        is_writable: bool,
    },
    /// The origin could not store a segment of a publish.
    SegmentRefused {
        /// The link.
        link: LinkId,
        /// Which publish.
        publication: PublicationId,
    },
    /// The origin reports whether it records a publish.
    Recording {
        /// The link, and the number on it.
        at: OnLink,
        /// Which publish.
        publication: PublicationId,
        /// Whether it does.
        state: Recording,
    },
    /// The origin carries a publish. The publisher has been given the [`Uplink`].
    Granted {
        /// The link.
        link: LinkId,
        /// The number on it.
        id: u32,
        /// Which publish.
        publication: PublicationId,
        /// The origin's span of the publish.
        span: Option<SpanPlace>,
    },
    /// The origin refuses a publish.
    Refused {
        /// The link.
        link: LinkId,
        /// The number on it.
        id: u32,
        /// Which publish.
        publication: PublicationId,
        /// Why.
        reason: Reason,
    },
    /// The origin ends a granted publish.
    Ended {
        /// The link.
        link: LinkId,
        /// The number on it.
        id: u32,
        /// Which publish.
        publication: PublicationId,
        /// Why.
        reason: Reason,
    },
    /// The origin answers for a tail.
    TailAnswer {
        /// The link, and the ID of the answered request.
        at: OnLink,
        /// Whether the edge may drop the tail.
        is_stored: bool,
    },
    /// A subscribed stream is published at this origin. The stream already knows.
    Published {
        /// The link.
        link: LinkId,
        /// Which subscription.
        subscription: SubscriptionId,
        /// The epoch that the origin has reported.
        epoch: Epoch,
    },
    /// A subscribed stream is not, or no longer, published at this origin.
    Vacant {
        /// The link.
        link: LinkId,
        /// Which subscription.
        subscription: SubscriptionId,
        /// The epoch that the origin reported last.
        epoch: Epoch,
        /// Why.
        how: Vacancy,
    },
}

/// What a publisher at one of the shards learns of its publish.
#[derive(Debug)]
pub enum PublishEvent {
    /// An origin carries it.
    Granted(
        Uplink,
        Grant,
        /// The payload of the last cut of the stream, or empty.
        Bytes,
    ),
    /// The origin returns credit.
    Credit {
        /// Which link.
        link: LinkId,
        /// How many bytes.
        bytes: u64,
    },
    /// The origin on this link says what it needs, and which stream may get the frames by local delivery.
    Demand(LinkId, Demand, Option<Arc<Stream>>),
    /// The origin asks for the position of the next frame.
    Count(Count),
    /// Whether the origin records it.
    Recorded(Recording),
    /// A decision of the placement.
    Placement(ToPublisher),
}

impl PublishEvent {
    /// The publisher is gone: a grant is returned. Viewers continue to wait for the publisher, because an
    /// encoder that reconnects over a bad network may need several attempts.
    pub fn reject(self) {
        if let Self::Granted(uplink, ..) = self {
            uplink.unpublish(Parting::Lost);
        }
    }
}

/// The publishers of all shards.
pub type Publishers = Shards<(PublicationId, PublishEvent)>;

/// What all links of an edge share.
#[derive(Clone, Debug)]
pub struct LinkSetup {
    /// This edge.
    pub edge: EdgeId,
    /// Drawn once per process.
    pub incarnation: u64,
    /// Connects to origins.
    pub client: node::origins::Client,
    /// Learns which origin is at which address, and why a link fails.
    pub origins: Origins,
}

/// The receivers of what origins send.
#[derive(Clone)]
pub struct Receivers {
    /// The placement of streams.
    pub events: mpsc::UnboundedSender<LinkEvent>,
    /// The publishers.
    pub publishers: Arc<Publishers>,
}

/// The first and the longest pause between two attempts to connect.
const BACKOFF: Backoff = Backoff {
    first: Duration::from_millis(50),
    longest: Duration::from_secs(1),
};

/// An origin must greet within this time after it has accepted the stream.
const WELCOME_TIMEOUT: Duration = Duration::from_secs(3);

/// gRPC messages queued in front of HTTP/2. A long queue would hide latency.
const OUT_QUEUE: usize = 8;

/// Commands taken at once.
const COMMAND_BATCH: usize = 256;

/// Keeps a link to one address until the future is dropped, or until the link is down and the address
/// is no longer listed.
pub async fn keep(
    setup: LinkSetup,
    address: Address,
    listed: watch::Receiver<Addresses>,
    ids: Arc<AtomicU64>,
    receivers: Receivers,
) {
    let reconnect = Reconnect {
        link: "media",
        level: Level::WARN,
        backoff: BACKOFF,
        timeout: setup.client.settings().connect_timeout + WELCOME_TIMEOUT,
    };
    let candidates = || {
        let listed = listed.borrow().get(&address).cloned();
        listed.filter(|_| !receivers.events.is_closed())
    };
    reconnect
        .run(
            candidates,
            |_| async {
                let connected = connect_to_member(&setup, &address).await;
                connected
                    .inspect_err(|error| setup.origins.set_problem(&address, Some(chain(&**error))))
            },
            |connection| serve(&setup, &address, connection, &ids, &receivers),
        )
        .await;
}

/// A connection to an origin that has greeted.
struct Connection {
    origin: OriginId,
    members: Option<v1::Members>,
    out: mpsc::Sender<v1::ToOrigin>,
    incoming: Incoming,
    /// The origin is in this process.
    is_direct: bool,
}

type Incoming = BoxStream<'static, Result<v1::ToEdge, tonic::Status>>;

/// Connects, unless the origin has another Raft log than this edge follows.
async fn connect_to_member(setup: &LinkSetup, address: &Address) -> Result<Connection, Failure> {
    let (connected, origins) = (connect(setup, address.clone()).await, &setup.origins);
    match &connected {
        Ok(Connection {
            origin,
            members: Some(members),
            ..
        }) => origins.handle_members(address, origin, members)?,
        Ok(_) | Err(_) => origins.handle_silence(address),
    }
    connected.inspect(|it| info!(origin = %it.origin, %address, "link to origin is up"))
}

async fn connect(setup: &LinkSetup, address: Address) -> Result<Connection, Failure> {
    let (out, outgoing) = mpsc::channel(OUT_QUEUE);
    out.send(v1::ToOrigin {
        body: Some(to_origin::Body::Hello(v1::Hello {
            edge: setup.edge.to_string(),
            incarnation: setup.incarnation,
            wants_members: true,
        })),
    })
    .await?;
    let direct = match &address {
        Address::Duplex(origin) => origin.call(outgoing),
        Address::Tcp(_) | Address::Unix(_) => Err(outgoing),
    };
    let is_direct = direct.is_ok();
    let channel = match direct {
        Ok(incoming) => Ok(incoming),
        Err(outgoing) => Err((setup.client.dial(&address).await?, outgoing)),
    };
    // The span covers the greeting, not the life of the link.
    let span = info_span!("fabric.link", otel.kind = "client", edge = %setup.edge, %address);
    let greet = async {
        let mut incoming: Incoming = match channel {
            Ok(incoming) => Box::pin(ReceiverStream::new(incoming)),
            Err((channel, outgoing)) => {
                // On this link the edge learns of other logs, so it names none.
                let mut client = MediaClient::new(channel.for_any_log())
                    .max_decoding_message_size(fabric::GRPC_MESSAGE_MAX)
                    .max_encoding_message_size(fabric::GRPC_MESSAGE_MAX);
                let mut request = tonic::Request::new(ReceiverStream::new(outgoing));
                node::telemetry::inject(request.metadata_mut());
                Box::pin(client.link(request).await?.into_inner())
            }
        };
        let first = incoming.try_next().await?.and_then(|m| m.body);
        let Some(to_edge::Body::Welcome(welcome)) = first else {
            return Err(Failure::from("the origin did not greet"));
        };
        Ok((OriginId::new(&welcome.origin)?, welcome, incoming))
    };
    let (origin, welcome, incoming) = greet.instrument(span).await?;
    Ok(Connection {
        origin,
        members: welcome.members,
        out,
        incoming,
        is_direct,
    })
}

/// Passes on commands and messages until the link breaks.
async fn serve(
    setup: &LinkSetup,
    address: &Address,
    connection: Connection,
    ids: &AtomicU64,
    receivers: &Receivers,
) -> Result<(), Failure> {
    let Connection {
        origin,
        out,
        mut incoming,
        is_direct,
        ..
    } = connection;
    let (commands, mut inbox) = mpsc::unbounded_channel();
    let id = LinkId(ids.fetch_add(1, Ordering::Relaxed));
    let link = LinkHandle { id, commands };
    link.send(Command::Use);
    receivers.events.send(LinkEvent::Up {
        link: link.clone(),
        origin: origin.clone(),
    })?;
    let linked = setup.origins.link_up(address, origin.clone());
    let routes = Mutex::new(traffic::Routes::default());
    let ends = traffic::Ends {
        edge: setup.edge.clone(),
        origin,
        address: address.clone(),
        is_direct,
    };
    let result = tokio::select! {
        result = traffic::write(&mut inbox, &out, &routes, &link, &ends) => result,
        result = traffic::read(&mut incoming, &routes, &link, &ends, receivers, &setup.origins) => result,
        () = linked.forgotten() => Ok(()),
        why = setup.origins.following().until_foreign(address) => Err(why),
    };
    if let Err(error) = &result {
        setup.origins.set_problem(address, Some(chain(&**error)));
    }
    receivers.events.send(LinkEvent::Down { link: id })?;
    result
}

/// Reads the reason for which an origin refuses or ends a publish.
fn reason(wire: v1::refused::Reason) -> Reason {
    match wire {
        v1::refused::Reason::InUse => Reason::InUse,
        v1::refused::Reason::Superseded => Reason::Superseded,
        v1::refused::Reason::Limit => Reason::Limit,
        v1::refused::Reason::Draining => Reason::Draining,
        v1::refused::Reason::Invalid => Reason::Invalid,
        v1::refused::Reason::Unspecified => Reason::Unspecified,
    }
}

/// A reason as spans name it.
pub fn reason_name(reason: Reason) -> &'static str {
    let wire = match reason {
        Reason::InUse => v1::refused::Reason::InUse,
        Reason::Superseded => v1::refused::Reason::Superseded,
        Reason::Limit => v1::refused::Reason::Limit,
        Reason::Draining => v1::refused::Reason::Draining,
        Reason::Invalid => v1::refused::Reason::Invalid,
        Reason::Unspecified => v1::refused::Reason::Unspecified,
    };
    wire.as_str_name()
}
