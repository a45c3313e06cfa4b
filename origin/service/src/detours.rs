//! Carries an edge's connection to another origin, which the edge cannot reach itself.
//!
//! The edge names a member, and this origin looks up the address. So a detour leads only to the link
//! port of a member, and is never passed on.

use std::num::NonZeroU64;
use std::pin::Pin;

use fabric::v1::DetourBytes;
use fabric::v1::detours_server::{Detours, DetoursServer};
use model::NodeId;
use node::link::{Address, Detour};
use node::shutdown::Drain;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt as _};
use tonic::{Request, Response, Status, Streaming};

use super::slots::Slots;
use origin_config::limits::{DETOURS_MAX, HELLO_TIMEOUT};
use origin_raft::RaftHandle;

/// Serves edges. Clones are the same.
#[derive(Clone)]
pub struct Service {
    raft: RaftHandle,
    stopped: Drain,
    slots: Slots,
}

impl Service {
    /// Serves until `stopped`.
    pub fn server(raft: RaftHandle, stopped: Drain) -> DetoursServer<Self> {
        let slots = Slots::new(DETOURS_MAX);
        DetoursServer::new(Self {
            raft,
            stopped,
            slots,
        })
    }

    /// Connects to the link port of another member.
    async fn connect(&self, name: &str) -> Result<TcpStream, Status> {
        let status = self.raft.status(false).await?;
        let mut others = status.members.iter().filter(|it| it.node != status.node);
        let node = others.find(|it| it.name == name && !name.is_empty());
        let node = node.and_then(|it| NonZeroU64::new(it.node)).map(NodeId);
        let address = node.and_then(|node| self.raft.addresses().find(node));
        let Some(Address::Tcp(address)) = address else {
            return Err(Status::not_found("no other member has this name"));
        };
        let wait = self.raft.client().settings().connect_timeout;
        let tcp = timeout(wait, TcpStream::connect(address)).await;
        let tcp = tcp.map_err(|_| Status::unavailable("the member does not answer"))??;
        tcp.set_nodelay(true)?;
        Ok(tcp)
    }
}

#[tonic::async_trait]
impl Detours for Service {
    type OpenStream = Pin<Box<dyn Stream<Item = Result<DetourBytes, Status>> + Send>>;

    async fn open(
        &self,
        request: Request<Streaming<DetourBytes>>,
    ) -> Result<Response<Self::OpenStream>, Status> {
        let slot = self.slots.take()?;
        let mut incoming = request.into_inner();
        let first = timeout(HELLO_TIMEOUT, incoming.message()).await;
        let first = first.map_err(|_| Status::deadline_exceeded("no first message"))??;
        let tcp = self.connect(&first.unwrap_or_default().origin).await?;
        let (out, outgoing) = mpsc::channel(Detour::QUEUE);
        let stopped = self.stopped.draining();
        node::task::spawn(async move {
            tokio::select! {
                () = Detour::carry(tcp, out, incoming) => {}
                () = stopped => {}
            }
        });
        Ok(slot.respond(ReceiverStream::new(outgoing).map(Ok)))
    }
}
