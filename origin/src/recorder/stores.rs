//! The folders of the other origins.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use fabric::pieces;
use fabric::v1::piece_query::Purpose;
use fabric::v1::recordings_client::RecordingsClient;
use fabric::v1::{InventoryQuery, StoreHealth, StoreHealthQuery};
use futures_util::future::join_all;
use model::{NodeId, StreamKey};
use node::link::Address;
use node::metrics::Timed;
use recording::{Piece, packed};
use tonic::Status;
use tonic::transport::Channel;

use super::lock;
use crate::raft::RaftHandle;

/// How long an origin may take to say how it is.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(2);

/// How long it may take to list the segments of a stream.
const LIST_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a copy may take.
const COPY_TIMEOUT: Duration = Duration::from_secs(10);

/// The other members of the cluster. Clones are the same.
#[derive(Clone)]
pub(super) struct Stores {
    raft: RaftHandle,
    known: Arc<Mutex<BTreeMap<NodeId, Peer>>>,
}

/// Another member.
#[derive(Clone)]
pub(super) struct Peer {
    pub(super) node: NodeId,
    pub(super) name: String,
    /// Its last answer; `None` if it gave none.
    pub(super) health: Option<StoreHealth>,
    /// When it answered last, or became known.
    pub(super) seen: Instant,
    link: Option<(Address, RecordingsClient<Timed<Channel>>)>,
}

impl Stores {
    pub(super) fn new(raft: RaftHandle) -> Self {
        let known = Arc::default();
        Self { raft, known }
    }

    /// The other members. `None` while this origin is not a member itself.
    pub(super) fn peers(&self) -> Option<Vec<Peer>> {
        let (own, _) = self.raft.running().ok()?;
        let mut members = self.raft.addresses().members();
        members.remove(members.iter().position(|member| member.0 == own)?);
        let mut known = lock(&self.known);
        known.retain(|node, _| members.iter().any(|member| member.0 == *node));
        for (node, name, address) in members {
            let peer = known.entry(node).or_insert_with(|| Peer {
                node,
                name,
                health: None,
                seen: Instant::now(),
                link: None,
            });
            if peer.link.as_ref().map(|(known, _)| known) != address.as_ref() {
                peer.link = address.and_then(|address| {
                    let channel = self.raft.connector().channel(&address).ok()?;
                    Some((address, RecordingsClient::new(channel)))
                });
            }
        }
        Some(known.values().cloned().collect())
    }

    /// Asks all other members how they are, and returns them.
    pub(super) async fn poll(&self) -> Option<Vec<Peer>> {
        let ask = async |peer: Peer| {
            let asked = async { peer.client()?.health(StoreHealthQuery {}).await };
            let health = within(HEALTH_TIMEOUT, asked).await.ok();
            // Another origin may have its address by now.
            let health = health.map(tonic::Response::into_inner);
            let health = health.filter(|health| health.node == peer.node.0.get());
            if let Some(known) = lock(&self.known).get_mut(&peer.node) {
                known.seen = health.map_or(known.seen, |_| Instant::now());
                known.health = health;
            }
        };
        join_all(self.peers()?.into_iter().map(ask)).await;
        self.peers()
    }
}

impl Peer {
    fn client(&self) -> Result<RecordingsClient<Timed<Channel>>, Status> {
        let client = self.link.as_ref().map(|(_, client)| client.clone());
        client.ok_or_else(|| Status::unavailable("its address is unknown"))
    }

    /// The whole segments of a stream in its folder. With `tidy` it first removes those that were deleted or replaced.
    pub(super) async fn inventory(
        &self,
        key: &StreamKey,
        tidy: bool,
    ) -> Result<Vec<Piece>, Status> {
        let key = Some(key.into());
        within(LIST_TIMEOUT, async {
            let lists = self
                .client()?
                .inventory(InventoryQuery { key, tidy })
                .await?;
            let (mut lists, mut pieces) = (lists.into_inner(), Vec::new());
            while let Some(list) = lists.message().await? {
                let unpacked = packed::unpack(&list.packed);
                pieces.extend(unpacked.ok_or_else(|| Status::data_loss("the list is damaged"))?);
            }
            Ok(pieces)
        })
        .await
    }

    /// Has it keep a copy.
    pub(super) async fn store(
        &self,
        (key, piece): (&StreamKey, &Piece),
        data: &[Bytes],
        purpose: Purpose,
    ) -> Result<(), Status> {
        let messages = pieces::store(key, piece.to_string(), data, purpose);
        let messages = futures_util::stream::iter(messages);
        let stored = async { self.client()?.store(messages).await };
        within(COPY_TIMEOUT, stored).await.map(drop)
    }
}

async fn within<T>(
    time: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let done = tokio::time::timeout(time, call).await;
    done.unwrap_or_else(|_| Err(Status::deadline_exceeded("it takes too long")))
}
