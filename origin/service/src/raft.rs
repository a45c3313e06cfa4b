//! The Raft service: a stream of messages from each origin, and separate streams for snapshots.

use fabric::GRPC_MESSAGE_MAX;
use fabric::limits::{LEDGER_MESSAGES_MAX, SNAPSHOT_BYTES_MAX, SNAPSHOT_PIECE_BYTES};
use fabric::v1::raft_server::{Raft, RaftServer};
use fabric::v1::{RaftBatch, RaftHello, RaftTaken, SnapshotPiece, SnapshotTaken};
use member::State;
use member::space::Space;
use model::NodeId;
use tokio::sync::{mpsc, oneshot};
use tonic::{Request, Response, Status, Streaming};

use super::slots::Slots;
use origin_config::limits::{HELLO_TIMEOUT, Limits, SNAPSHOTS_RECEIVED};
use origin_raft::{Input, RaftHandle};

/// The service for other origins.
#[derive(Clone)]
pub struct Service {
    raft: RaftHandle,
    exchanges: Slots,
    snapshots: Slots,
}

impl Service {
    pub fn server(raft: RaftHandle, limits: &Limits) -> RaftServer<Self> {
        let service = Self {
            raft,
            exchanges: Slots::per_link(limits),
            snapshots: Slots::new(SNAPSHOTS_RECEIVED),
        };
        RaftServer::new(service)
            .max_decoding_message_size(GRPC_MESSAGE_MAX)
            .max_encoding_message_size(GRPC_MESSAGE_MAX)
    }

    /// A caller that is no member here may belong to a cluster with another Raft log.
    fn note_stranger(&self, hello: &RaftHello) {
        let mut members = self.raft.addresses().members().into_iter();
        let is_member =
            members.any(|(node, name, _)| node.0.get() == hello.from && name == hello.name);
        if !is_member
            && hello.cluster == self.raft.cluster()
            && hello.address.len() <= ADDRESS_MAX
            && let Ok(address) = hello.address.parse()
        {
            self.raft.rivals().suspect(address);
        }
    }

    /// The sender, if the message is for this origin.
    fn check_hello(&self, hello: Option<&RaftHello>) -> Result<NodeId, Status> {
        let hello = hello.ok_or_else(|| Status::invalid_argument("the hello is missing"))?;
        self.note_stranger(hello);
        let (me, _) = self.raft.running()?;
        let from = std::num::NonZeroU64::new(hello.from)
            .map(NodeId)
            .ok_or_else(|| Status::invalid_argument("RaftHello.from is 0"))?;
        if hello.cluster != self.raft.cluster() {
            return Err(Status::failed_precondition(format!(
                "this origin belongs to cluster {:016x}, not to {:016x}",
                self.raft.cluster(),
                hello.cluster
            )));
        }
        if hello.to != me.0.get() {
            return Err(Status::failed_precondition(format!(
                "this is node {me}, not {}",
                hello.to
            )));
        }
        if from == me {
            return Err(Status::failed_precondition(format!(
                "{} has the number of this origin, {me}",
                hello.name
            )));
        }
        if hello.name.len() > model::OriginId::MAX_LEN || hello.address.len() > ADDRESS_MAX {
            return Err(Status::invalid_argument("the hello is too long"));
        }
        if !hello.address.is_empty() {
            self.raft.addresses().set_reported(from, &hello.address);
        }
        Ok(from)
    }
}

/// Received pieces of a snapshot that wait to be read, so that receiving and reading overlap.
const PIECES_AHEAD: usize = 8;

/// Bytes of an address: a DNS name, a colon and a port, or the path of a socket.
const ADDRESS_MAX: usize = 512;

async fn first_message<T>(incoming: &mut Streaming<T>) -> Result<Option<T>, Status> {
    let first = tokio::time::timeout(HELLO_TIMEOUT, incoming.message()).await;
    first.map_err(|_| Status::deadline_exceeded("no first message"))?
}

#[tonic::async_trait]
impl Raft for Service {
    async fn exchange(
        &self,
        request: Request<Streaming<RaftBatch>>,
    ) -> Result<Response<RaftTaken>, Status> {
        let _slot = self.exchanges.take()?;
        let mut incoming = request.into_inner();
        let Some(first) = first_message(&mut incoming).await? else {
            return Err(Status::invalid_argument("the hello is missing"));
        };
        let from = self.check_hello(first.hello.as_ref())?;
        tracing::info!(%from, "an origin has connected");
        let (fault, mut faults) = mpsc::channel(1);
        loop {
            let batch = tokio::select! {
                Some(status) = faults.recv() => return Err(status),
                batch = incoming.message() => batch?,
            };
            let Some(batch) = batch else {
                return Ok(Response::new(RaftTaken {}));
            };
            if batch.hello.is_some() || batch.messages.len() > LEDGER_MESSAGES_MAX {
                return Err(Status::invalid_argument(
                    "a second hello, or too many messages in one batch",
                ));
            }
            let space = Space {
                memory: batch.memory,
                is_disk_short: batch.is_disk_short,
            };
            let messages = batch.messages;
            let fault = fault.clone();
            self.raft
                .send(Input::Peer {
                    from,
                    space,
                    messages,
                    fault,
                })
                .await?;
        }
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<SnapshotPiece>>,
    ) -> Result<Response<SnapshotTaken>, Status> {
        let _slot = self.snapshots.take()?;
        let mut incoming = request.into_inner();
        let head = first_message(&mut incoming)
            .await?
            .and_then(|first| first.head)
            .ok_or_else(|| Status::invalid_argument("the head of the snapshot is missing"))?;
        let from = self.check_hello(head.hello.as_ref())?;
        if head.bytes > SNAPSHOT_BYTES_MAX {
            return Err(Status::resource_exhausted(format!(
                "a snapshot of {} bytes, at most {SNAPSHOT_BYTES_MAX} are allowed",
                head.bytes
            )));
        }
        // Data that the new state shares with the current one is not stored twice.
        let like = self.raft.state().await?;
        let (pieces, mut waiting) = mpsc::channel(PIECES_AHEAD);
        let reading = node::task::spawn_blocking(move || {
            State::read(&mut || waiting.blocking_recv(), Some(&like))
        });
        let (mut bytes, mut crc32c) = (0, 0);
        while let Some(piece) = incoming.message().await? {
            let crc = crc32c::crc32c(&piece.data);
            if piece.head.is_some()
                || piece.data.len() > SNAPSHOT_PIECE_BYTES
                || crc != piece.crc32c
            {
                return Err(Status::data_loss(format!(
                    "the piece at byte {bytes} is damaged"
                )));
            }
            bytes += piece.data.len() as u64;
            if bytes > head.bytes {
                return Err(Status::invalid_argument("more bytes than were announced"));
            }
            crc32c = crc32c::crc32c_append(crc32c, &piece.data);
            // If the reader has ended, the bytes are invalid, which is reported below.
            let _ = pieces.send(piece.data).await;
        }
        drop(pieces);
        if (bytes, crc32c) != (head.bytes, head.crc32c) {
            return Err(Status::data_loss("the snapshot is damaged"));
        }
        let state = reading.await.ok().flatten();
        let state = state.ok_or_else(|| Status::invalid_argument("the snapshot is invalid"))?;
        let (answer, reply) = oneshot::channel();
        self.raft
            .send(Input::Snapshot {
                from,
                message: head.message,
                state: Box::new(state),
                answer,
            })
            .await?;
        reply
            .await
            .map_err(|_| Status::unavailable("this origin is shutting down"))??;
        Ok(Response::new(SnapshotTaken {}))
    }
}
