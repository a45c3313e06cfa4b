//! The streams to the other origins.
//!
//! One task for each peer keeps an `Exchange` stream open and sends the queued messages. A message
//! that does not fit into the queue is dropped: Raft repeats it, and messages in order are worth
//! more than new ones. When a stream breaks, its queue is cleared. Snapshots have streams of their
//! own, one at a time for each peer.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fabric::GRPC_MESSAGE_MAX;
use fabric::limits::SNAPSHOT_PIECE_BYTES;
use fabric::v1::raft_client::RaftClient;
use fabric::v1::{RaftBatch, RaftHello, SnapshotHead, SnapshotPiece};
use member::Snapshot;
use member::space::Space;
use model::NodeId;
use node::failure::Failure;
use node::link::{Address, Backoff, Reconnect};
use node::metrics::Timed;
use node::origins::Client;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tracing::Level;

use super::queue::Queue;
use crate::log::measure;
use origin_config::limits::REPORTED_ADDRESSES;

/// Bytes that may be queued for one peer: what the leader may have in flight to one follower.
const WAITING_BYTES: usize = 64 << 20;

/// Messages that may be queued for one peer.
const WAITING_COUNT: usize = 8192;

/// Pieces of a snapshot that are prepared while others are sent.
const PIECES_AHEAD: usize = 8;

/// Pauses before a stream is opened again. A peer that returns must be reached within an election
/// timeout.
const BACKOFF: Backoff = Backoff {
    first: Duration::from_millis(50),
    longest: Duration::from_millis(500),
};

/// The addresses of other origins by source. The configuration precedes what origins report
/// themselves, which precedes the membership.
#[derive(Clone, Debug, Default)]
pub struct AddressBook(Arc<Mutex<Addresses>>);

#[derive(Debug, Default)]
struct Addresses {
    configured: BTreeMap<NodeId, Address>,
    reported: BTreeMap<NodeId, Address>,
    members: BTreeMap<NodeId, Address>,
    /// The names of all members, also of those without an address.
    names: BTreeMap<NodeId, String>,
    /// Where this process reaches this origin. Others may not.
    local: Option<Address>,
}

impl AddressBook {
    pub fn new(configured: BTreeMap<NodeId, Address>) -> Self {
        Self(Arc::new(Mutex::new(Addresses {
            configured,
            ..Addresses::default()
        })))
    }

    /// An origin has reported its own address, or that of another one.
    pub fn set_reported(&self, node: NodeId, address: &str) {
        if let Ok(address) = Address::from_str(address) {
            self.set_reachable(node, address);
        }
    }

    /// Forgets the configured addresses. They belong to the numbers of founders, which do not apply
    /// if this origin is none.
    pub(crate) fn forget_configured(&self) {
        self.lock().configured.clear();
    }

    /// An origin has answered at this address.
    pub(crate) fn set_reachable(&self, node: NodeId, address: Address) {
        let Addresses {
            reported, members, ..
        } = &mut *self.lock();
        if reported.len() >= REPORTED_ADDRESSES {
            reported.retain(|node, _| members.contains_key(node));
        }
        reported.insert(node, address);
    }

    /// Replaces the membership: numbers, names and addresses.
    pub fn set_members<'a>(&self, members: impl IntoIterator<Item = (NodeId, &'a str, &'a str)>) {
        let mut known = self.lock();
        (known.members, known.names) = Default::default();
        for (node, name, address) in members {
            known.names.insert(node, name.to_owned());
            if let Ok(address) = Address::from_str(address) {
                known.members.insert(node, address);
            }
        }
    }

    pub fn find(&self, node: NodeId) -> Option<Address> {
        let addresses = self.lock();
        [
            &addresses.configured,
            &addresses.reported,
            &addresses.members,
        ]
        .into_iter()
        .find_map(|known| known.get(&node).cloned())
    }

    /// The members with their names and addresses. Numbers that have left the cluster are not among them, although their
    /// addresses may be configured.
    pub fn members(&self) -> Vec<(NodeId, String, Option<Address>)> {
        let names = self.lock().names.clone();
        let member = |(node, name)| (node, name, self.find(node));
        names.into_iter().map(member).collect()
    }

    pub fn set_local(&self, address: Address) {
        self.lock().local = Some(address);
    }

    /// The pipe by which this origin calls itself. Its advertised address may be unreachable from here.
    pub fn local(&self) -> Option<Address> {
        self.lock().local.clone()
    }

    /// All known addresses.
    pub fn all(&self) -> Vec<Address> {
        let addresses = self.lock();
        let known = [
            &addresses.configured,
            &addresses.reported,
            &addresses.members,
        ];
        let mut all: Vec<_> = known
            .into_iter()
            .flat_map(|of| of.values().cloned())
            .collect();
        all.sort();
        all.dedup();
        all
    }

    fn lock(&self) -> MutexGuard<'_, Addresses> {
        self.0.lock()
    }
}

/// This origin, as it introduces itself to others.
#[derive(Clone, Debug)]
pub(crate) struct LocalOrigin {
    pub(crate) node: NodeId,
    pub(crate) cluster: u64,
    pub(crate) name: String,
    pub(crate) address: String,
}

/// The result of sending a snapshot.
#[derive(Debug)]
pub(crate) struct SnapshotSent {
    pub(crate) to: NodeId,
    /// Counts the snapshots to this peer.
    pub(crate) nth: u64,
    pub(crate) arrived: bool,
}

/// The streams to all members of the cluster to which something was sent.
pub(crate) struct Peers {
    local: LocalOrigin,
    client: Client,
    addresses: AddressBook,
    space: watch::Receiver<Space>,
    streams: BTreeMap<NodeId, Peer>,
    sent: tokio::sync::mpsc::UnboundedSender<SnapshotSent>,
}

struct Peer {
    queue: Queue,
    task: JoinHandle<()>,
    snapshot: Option<JoinHandle<()>>,
    /// Number of snapshots that were sent to it.
    snapshots: u64,
}

impl Drop for Peer {
    fn drop(&mut self) {
        self.task.abort();
        if let Some(snapshot) = &self.snapshot {
            snapshot.abort();
        }
    }
}

impl Peers {
    pub(crate) fn new(
        local: LocalOrigin,
        client: Client,
        addresses: AddressBook,
        space: watch::Receiver<Space>,
        sent: tokio::sync::mpsc::UnboundedSender<SnapshotSent>,
    ) -> Self {
        Self {
            local,
            client,
            addresses,
            space,
            streams: BTreeMap::new(),
            sent,
        }
    }

    /// Queues a message, or drops it. Returns whether it was queued.
    pub(crate) fn send(&mut self, to: NodeId, message: Bytes) -> bool {
        self.peer(to).queue.push(message).is_ok()
    }

    /// Sends a snapshot. The result follows as [`SnapshotSent`].
    pub(crate) fn send_snapshot(
        &mut self,
        to: NodeId,
        message: Bytes,
        index: u64,
        state: Arc<Snapshot>,
    ) {
        let hello = self.hello(to);
        let (addresses, client, sent) = (
            self.addresses.clone(),
            self.client.clone(),
            self.sent.clone(),
        );
        let peer = self.peer(to);
        if let Some(earlier) = peer.snapshot.take() {
            earlier.abort();
        }
        peer.snapshots += 1;
        let nth = peer.snapshots;
        peer.snapshot = Some(node::task::spawn(async move {
            tracing::info!(%to, index, "sending a snapshot");
            let delivered = match addresses.find(to) {
                Some(address) => deliver(&client, &address, hello, message, index, state).await,
                None => Err(tonic::Status::unavailable("its address is unknown")),
            };
            if let Err(status) = &delivered {
                tracing::warn!(%to, index, %status, "the snapshot was not received");
            }
            let arrived = delivered.is_ok();
            // The driver may have ended.
            let _ = sent.send(SnapshotSent { to, nth, arrived });
        }));
    }

    /// Whether it is the newest snapshot that was sent to that peer.
    pub(crate) fn is_last(&self, sent: &SnapshotSent) -> bool {
        let peer = self.streams.get(&sent.to);
        peer.is_some_and(|peer| peer.snapshots == sent.nth)
    }

    /// Closes the streams to origins that are no longer members.
    pub(crate) fn retain(&mut self, belongs: impl Fn(NodeId) -> bool) {
        self.streams.retain(|node, _| belongs(*node));
    }

    fn hello(&self, to: NodeId) -> RaftHello {
        RaftHello {
            from: self.local.node.0.get(),
            to: to.0.get(),
            cluster: self.local.cluster,
            name: self.local.name.clone(),
            address: self.local.address.clone(),
        }
    }

    fn peer(&mut self, to: NodeId) -> &mut Peer {
        let hello = self.hello(to);
        self.streams.entry(to).or_insert_with(|| {
            let queue = Queue::new(WAITING_BYTES, WAITING_COUNT);
            let stream = keep_open(
                self.addresses.clone(),
                self.client.clone(),
                to,
                hello,
                self.space.clone(),
                queue.clone(),
            );
            Peer {
                queue,
                task: node::task::spawn(stream),
                snapshot: None,
                snapshots: 0,
            }
        })
    }
}

async fn keep_open(
    addresses: AddressBook,
    client: Client,
    to: NodeId,
    hello: RaftHello,
    space: watch::Receiver<Space>,
    queue: Queue,
) {
    let reconnect = Reconnect {
        link: "raft",
        level: Level::INFO,
        backoff: BACKOFF,
        // The channel's own timeout is shorter, and its error is more precise.
        timeout: client.settings().connect_timeout * 2,
    };
    let connect = |to| {
        let (addresses, client, queue) = (&addresses, &client, &queue);
        async move {
            let connected = match addresses.find(to) {
                Some(address) => client.dial(&address).await.map_err(Failure::from),
                None => Err("its address is unknown".into()),
            };
            connected.inspect_err(|_| queue.clear())
        }
    };
    let serve = |channel| {
        let (hello, space, queue) = (hello.clone(), space.clone(), queue.clone());
        async move {
            let result = exchange(channel, hello, space, queue.clone()).await;
            queue.clear();
            result
        }
    };
    reconnect.run(|| [to], connect, serve).await;
}

/// Sends the queue's messages until the stream ends.
async fn exchange(
    channel: Timed<Channel>,
    hello: RaftHello,
    space: watch::Receiver<Space>,
    queue: Queue,
) -> Result<(), Failure> {
    let mut client = RaftClient::new(channel)
        .max_decoding_message_size(GRPC_MESSAGE_MAX)
        .max_encoding_message_size(GRPC_MESSAGE_MAX);
    let hello = RaftBatch {
        hello: Some(hello),
        ..RaftBatch::default()
    };
    let batches = futures_util::stream::unfold((queue, space), |(queue, space)| async {
        let messages = queue.next().await?.ok()?;
        let Space {
            memory,
            is_disk_short,
        } = *space.borrow();
        let batch = RaftBatch {
            hello: None,
            messages,
            memory,
            is_disk_short,
        };
        Some((batch, (queue, space)))
    });
    let batches = tokio_stream::once(hello).chain(batches);
    match client.exchange(batches).await {
        Ok(_) => Ok(()),
        Err(status) => Err(format!("{:?}: {}", status.code(), status.message()).into()),
    }
}

async fn deliver(
    client: &Client,
    address: &Address,
    hello: RaftHello,
    message: Bytes,
    index: u64,
    state: Arc<Snapshot>,
) -> Result<(), tonic::Status> {
    // The head has the length and checksum of all bytes. The snapshot is serialized twice, so that
    // it need not be held in memory as a whole.
    let measured = Arc::clone(&state);
    let measured =
        node::task::spawn_blocking(move || measure(measured.as_ref(), &mut || Ok(()))).await;
    let Ok(Ok((bytes, crc32c))) = measured else {
        return Err(tonic::Status::aborted("this origin is shutting down"));
    };
    let mut client = RaftClient::new(client.origin(address).with_own_connection());
    let head = SnapshotHead {
        hello: Some(hello),
        message,
        index,
        bytes,
        crc32c,
    };
    let first = SnapshotPiece {
        head: Some(head),
        ..SnapshotPiece::default()
    };
    let (pieces, sent) = tokio::sync::mpsc::channel(PIECES_AHEAD);
    node::task::spawn_blocking(move || {
        // It fails if the call has ended, which returns the reason.
        let _ = state.write::<()>(&mut |part| {
            for data in part.chunks(SNAPSHOT_PIECE_BYTES) {
                let piece = SnapshotPiece {
                    head: None,
                    crc32c: crc32c::crc32c(data),
                    data: Bytes::copy_from_slice(data),
                };
                pieces.blocking_send(piece).map_err(|_| ())?;
            }
            Ok(())
        });
    });
    let pieces = tokio_stream::once(first).chain(ReceiverStream::new(sent));
    client.snapshot(pieces).await.map(|_| ())
}
