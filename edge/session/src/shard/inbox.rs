//! A shard's inbox: the events of all parts of the edge.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use relay::PublicationId;
use tokio::sync::mpsc;

use super::query::Query;
use edge_cluster::apps;
use edge_cluster::link::PublishEvent;
use edge_cluster::peers::Introduce;
use edge_cluster::replica;
use edge_egress::viewers;
use edge_runtime::mailbox::Mailbox;
use edge_transport::Accepted;
use edge_transport::accept::Worker;
use edge_transport::rtmfp::ForwardedDatagram;

/// An event for a shard.
#[derive(derive_more::From)]
pub enum ToShard {
    /// A client has connected.
    #[from]
    Accepted(Box<Accepted>),
    /// An offer of WHIP or WHEP.
    Offer(Box<edge_access::offers::Arrival>),
    /// A stream that viewers watch.
    #[from]
    Stream(viewers::Event),
    /// A publish of a client.
    Publish(PublicationId, PublishEvent),
    /// Shared objects.
    #[from]
    Object(replica::ClientEvent),
    /// The script of an application.
    #[from]
    Application(apps::ClientEvent),
    /// An introduction for the RTMFP listener to send.
    #[from]
    Introduce(Introduce),
    /// A datagram for the RTMFP listener.
    #[from]
    Datagram(ForwardedDatagram),
    /// A question about the shard.
    #[from]
    Query(Query),
    /// The edge drains: ask clients that can to connect elsewhere, all of them within this time.
    Drain(Duration),
    /// The drain is half over: HLS players are to take their next requests to other edges.
    ReleaseHttp,
    /// Close the clients that publish nothing.
    CloseViewers,
    /// Close every connection with a status, then end.
    Close,
}

impl std::fmt::Debug for ToShard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ToShard")
    }
}

impl From<(PublicationId, PublishEvent)> for ToShard {
    fn from((publication, event): (PublicationId, PublishEvent)) -> Self {
        Self::Publish(publication, event)
    }
}

/// Sends events to a shard.
#[derive(Clone, Debug)]
pub struct ShardHandle {
    index: usize,
    inbox: mpsc::UnboundedSender<ToShard>,
    clients: Arc<AtomicUsize>,
}

/// The receiving end, for [`start`](super::start).
pub struct Inbox {
    pub(super) handle: ShardHandle,
    pub(super) events: mpsc::UnboundedReceiver<ToShard>,
}

/// The inbox of the shard with this index.
pub fn channel(index: usize) -> (ShardHandle, Inbox) {
    let (inbox, events) = mpsc::unbounded_channel();
    let handle = ShardHandle {
        index,
        inbox,
        clients: Arc::default(),
    };
    (handle.clone(), Inbox { handle, events })
}

/// The credit of subscriptions bounds media in the inbox, permits bound accepted connections, and other
/// events are small and few per stream.
impl<E: Into<ToShard>> Mailbox<E> for ShardHandle {
    fn send(&self, event: E) {
        let _ = self.inbox.send(event.into());
    }
}

impl Worker for ShardHandle {
    fn clients(&self) -> usize {
        Self::clients(self)
    }

    fn serve(&self, accepted: Accepted) {
        self.add_client();
        self.send(Box::new(accepted));
    }
}

impl ShardHandle {
    /// The shard's index.
    pub(crate) const fn index(&self) -> usize {
        self.index
    }

    /// Queues an event of the edge's own life cycle.
    pub fn send_control(&self, event: ToShard) {
        let _ = self.inbox.send(event);
    }

    /// Clients of the shard, or on their way to it.
    pub fn clients(&self) -> usize {
        self.clients.load(Ordering::Relaxed)
    }

    /// Counts a client before it is sent.
    pub(crate) fn add_client(&self) {
        self.clients.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn remove_client(&self) {
        self.clients.fetch_sub(1, Ordering::Relaxed);
    }
}
