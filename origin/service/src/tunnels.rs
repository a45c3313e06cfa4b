//! Passes requests of RTMPT clients from the edge that a load balancer has chosen to the one that has the session.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;

use fabric::GRPC_MESSAGE_MAX;
use fabric::v1::tunnel_response::State;
use fabric::v1::tunnels_server::{Tunnels, TunnelsServer};
use fabric::v1::{TunnelMessage, TunnelResponse, tunnel_message::Body};
use node::shutdown::Drain;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_stream::{Stream, StreamExt as _};
use tonic::{Request, Response, Status, Streaming};

use super::slots::Slots;
use origin_config::limits::{HELLO_TIMEOUT, Limits, TUNNEL_MESSAGE, TUNNELS_QUEUE};

/// Serves edges. Clones are the same.
#[derive(Clone)]
pub struct Service {
    edges: Arc<Mutex<HashMap<String, Queue>>>,
    stopped: Drain,
    slots: Slots,
}

/// What waits for an edge. It is bounded by the bytes of the messages.
#[derive(Clone)]
struct Queue {
    out: mpsc::UnboundedSender<(TunnelMessage, OwnedSemaphorePermit)>,
    room: Arc<Semaphore>,
}

/// Characters of an edge's name here.
const NAME_MAX: usize = 64;

impl Service {
    /// Serves until `stopped`.
    pub fn server(stopped: Drain, limits: &Limits) -> TunnelsServer<Self> {
        let (edges, slots) = (Arc::default(), Slots::per_link(limits));
        TunnelsServer::new(Self {
            edges,
            stopped,
            slots,
        })
        .max_decoding_message_size(GRPC_MESSAGE_MAX)
        .max_encoding_message_size(GRPC_MESSAGE_MAX)
    }

    fn edges(&self) -> MutexGuard<'_, HashMap<String, Queue>> {
        self.edges.lock()
    }

    /// Passes on what an edge sends, until it ends.
    async fn read(&self, edge: &str, own: &Queue, mut incoming: Streaming<TunnelMessage>) {
        while let Ok(Some(mut message)) = incoming.message().await {
            let to = std::mem::replace(&mut message.edge, edge.to_owned());
            let (id, is_request) = (message.id, matches!(message.body, Some(Body::Request(_))));
            let next = self.edges().get(&to).cloned();
            let is_sent = next.is_some_and(|next| next.send(message));
            if !is_sent && is_request {
                let state = State::Unreachable.into();
                let data = bytes::Bytes::new();
                own.send(TunnelMessage {
                    edge: to,
                    id,
                    body: Some(Body::Response(TunnelResponse { state, data })),
                });
            }
        }
    }
}

impl Queue {
    /// Returns false if too much waits already, or the edge has left.
    fn send(&self, message: TunnelMessage) -> bool {
        let data = match &message.body {
            Some(Body::Request(request)) => request.data.len(),
            Some(Body::Response(response)) => response.data.len(),
            None => 0,
        };
        let size = u32::try_from(data + TUNNEL_MESSAGE).unwrap_or(u32::MAX);
        let room = self.room.clone().try_acquire_many_owned(size);
        room.is_ok_and(|room| self.out.send((message, room)).is_ok())
    }
}

#[tonic::async_trait]
impl Tunnels for Service {
    type PassStream = Pin<Box<dyn Stream<Item = Result<TunnelMessage, Status>> + Send>>;

    async fn pass(
        &self,
        request: Request<Streaming<TunnelMessage>>,
    ) -> Result<Response<Self::PassStream>, Status> {
        let slot = self.slots.take()?;
        let mut incoming = request.into_inner();
        let first = tokio::time::timeout(HELLO_TIMEOUT, incoming.message()).await;
        let first = first.map_err(|_| Status::deadline_exceeded("no first message"))??;
        let edge = first.map(|first| first.edge).unwrap_or_default();
        if edge.is_empty() || edge.len() > NAME_MAX {
            return Err(Status::invalid_argument("the first message names the edge"));
        }
        let (out, outgoing) = mpsc::unbounded_channel();
        let queue = Queue {
            out,
            room: Arc::new(Semaphore::new(TUNNELS_QUEUE)),
        };
        self.edges().insert(edge.clone(), queue.clone());
        let service = self.clone();
        node::task::spawn(async move {
            tokio::select! {
                () = service.read(&edge, &queue, incoming) => {}
                () = queue.out.closed() => {}
                () = service.stopped.draining() => {}
            }
            let mut edges = service.edges();
            // It may have connected again.
            if edges
                .get(&edge)
                .is_some_and(|it| it.out.same_channel(&queue.out))
            {
                edges.remove(&edge);
            }
        });
        let outgoing = UnboundedReceiverStream::new(outgoing);
        Ok(slot.respond(outgoing.map(|(message, _room)| Ok(message))))
    }
}
