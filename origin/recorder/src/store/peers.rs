//! The folders of the other origins.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use fabric::segments;
use fabric::v1::inventory_query::Before;
use fabric::v1::recordings_client::RecordingsClient;
use fabric::v1::{
    Evacuated, Evacuation, InventoryQuery, RecordingNamesQuery, SegmentQuery, StoreHealth,
    StoreHealthQuery,
};
use futures_util::future::join_all;
use model::{NodeId, StreamKey};
use node::origins::{Client, Origin};
use parking_lot::Mutex;
use recording::repair::pass::{Extent, Inventory};
use recording::repair::{Health, Member};
use recording::{Folds, Outline, Segment, packed};
use tonic::Status;

use origin_raft::RaftHandle;

/// How long an origin may take to say how it is.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(2);

/// How long it may take to list the segments of a stream.
const LIST_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a copy may take.
const COPY_TIMEOUT: Duration = Duration::from_secs(10);

/// The other members of the cluster. Clones are the same.
#[derive(Clone)]
pub(crate) struct Stores {
    raft: RaftHandle,
    /// Copies of segments have connections of their own.
    client: Client,
    known: Arc<Mutex<BTreeMap<NodeId, Peer>>>,
}

/// Another member.
#[derive(Clone)]
pub(crate) struct Peer {
    pub(crate) node: NodeId,
    pub(crate) name: String,
    /// Its last answer; `None` if it gave none.
    pub(crate) health: Option<StoreHealth>,
    /// When it answered last, or became known.
    pub(crate) seen: Instant,
    origin: Origin,
}

impl Stores {
    pub(crate) fn new(raft: RaftHandle) -> Self {
        let (client, known) = (raft.client().with_own_connections(), Arc::default());
        Self {
            raft,
            client,
            known,
        }
    }

    /// The other members. `None` while this origin is not a member itself.
    pub(crate) fn peers(&self) -> Option<Vec<Peer>> {
        let (own, _) = self.raft.running().ok()?;
        let mut members = self.raft.addresses().members();
        members.remove(members.iter().position(|member| member.0 == own)?);
        let mut known = self.known.lock();
        known.retain(|node, _| members.iter().any(|member| member.0 == *node));
        for (node, name, address) in members {
            let origin = self.client.member(&name, address.as_ref());
            let peer = known.entry(node).or_insert_with(|| Peer {
                node,
                name,
                health: None,
                seen: Instant::now(),
                origin: origin.clone(),
            });
            peer.origin = origin;
        }
        Some(known.values().cloned().collect())
    }

    /// Asks all other members how they are, and returns them.
    pub(crate) async fn poll(&self) -> Option<Vec<Peer>> {
        self.audit(0).await
    }

    /// The same with the token of an audit. The result has the answers to this call, whatever others ask meanwhile.
    pub(crate) async fn audit(&self, audit: u64) -> Option<Vec<Peer>> {
        let ask = async |mut peer: Peer| {
            let asked = async { peer.client().health(StoreHealthQuery { audit }).await };
            let health = within(HEALTH_TIMEOUT, asked).await.ok();
            // Another origin may have its address by now.
            let health = health.map(tonic::Response::into_inner);
            let health = health.filter(|health| health.node == peer.node.0.get());
            if let Some(known) = self.known.lock().get_mut(&peer.node) {
                known.seen = health.map_or(known.seen, |_| Instant::now());
                (known.health, peer.seen) = (health, known.seen);
            }
            Peer { health, ..peer }
        };
        Some(join_all(self.peers()?.into_iter().map(ask)).await)
    }
}

impl Peer {
    fn client(&self) -> RecordingsClient<Origin> {
        RecordingsClient::new(self.origin.clone())
    }

    /// What the repair's machines know about this origin.
    pub(crate) fn member(&self) -> Member {
        let health = self.health.map(|it| Health {
            incarnation: it.incarnation,
            now_ms: it.now_ms,
            checked: it.checked,
            is_unwritable: it.is_unwritable,
            is_failing: it.is_failing,
            missing: it.missing,
            unverified: it.unverified,
            lost: it.lost,
        });
        Member {
            node: self.node.0.get(),
            name: self.name.clone(),
            health,
            unseen_for: self.seen.elapsed(),
        }
    }

    pub(crate) async fn inventory(
        &self,
        key: &StreamKey,
        before: Before,
        extent: Extent,
    ) -> Result<(Inventory, Folds), Status> {
        let query = InventoryQuery {
            key: Some(key.into()),
            before: before.into(),
            outline: extent == Extent::Outline,
            day: match extent {
                Extent::Day(day) => Some(day.0),
                Extent::All | Extent::Outline => None,
            },
        };
        let unpack = |list: &[u8]| {
            packed::unpack(list).ok_or_else(|| Status::internal("the list is damaged"))
        };
        within(LIST_TIMEOUT, async {
            let mut lists = self.client().inventory(query).await?.into_inner();
            let (mut offered, mut damaged) = (Outline::default(), Vec::new());
            while let Some(list) = lists.message().await? {
                offered.add_listed(&unpack(&list.packed)?, &list.folds);
                if !list.damaged.is_empty() {
                    damaged.extend(unpack(&list.damaged)?);
                }
            }
            let inventory = Inventory {
                offered: offered.segments,
                damaged,
            };
            Ok((inventory, offered.folds))
        })
        .await
    }

    /// The digests of its folder, by the hash of the stream.
    pub(crate) async fn digests(&self) -> Result<BTreeMap<u64, u64>, Status> {
        within(LIST_TIMEOUT, async {
            let messages = self.client().digests(RecordingNamesQuery {}).await?;
            let (mut messages, mut all) = (messages.into_inner(), BTreeMap::new());
            while let Some(some) = messages.message().await? {
                all.extend(some.streams.into_iter().zip(some.hashes));
            }
            Ok(all)
        })
        .await
    }

    pub(crate) async fn evacuate(&self, nodes: &[u64]) -> Result<Evacuated, Status> {
        let nodes = nodes.to_vec();
        let asked = async { self.client().evacuate(Evacuation { nodes }).await };
        Ok(within(HEALTH_TIMEOUT, asked).await?.into_inner())
    }

    /// Its copy of a segment.
    pub(crate) async fn read(&self, key: &StreamKey, segment: &Segment) -> Result<Bytes, Status> {
        let read = node_recordings::read_from(self.origin.clone(), key, segment);
        within(COPY_TIMEOUT, read).await.map(Bytes::from)
    }

    /// Has it keep a copy.
    pub(crate) async fn store(
        &self,
        (key, segment): (&StreamKey, &Segment),
        data: &[Bytes],
        details: SegmentQuery,
    ) -> Result<(), Status> {
        let messages = segments::store(key, segment.to_string(), data, details);
        let messages = futures_util::stream::iter(messages);
        let stored = async { self.client().store(messages).await };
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
