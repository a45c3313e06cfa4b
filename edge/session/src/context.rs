//! What the clients of one shard share. Only the shard's thread uses it, so nothing is locked.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use model::SessionId;
use relay::PublicationId;

use super::client::Paused;
use super::strangers::Strangers;
use edge_access::Gate;
use edge_cluster::apps::Apps;
use edge_cluster::replica;
use edge_config as config;
use edge_egress::Recordings;
use edge_egress::viewers::Viewers;
use edge_http::Routes;
use edge_ingest as ingest;
use edge_observe::metrics::{EdgeMetrics, ShardMetrics};
use edge_runtime::ids::Numbers;

/// How clients are served.
#[derive(Clone, Debug)]
pub struct Settings {
    /// How far behind the live point a viewer may join.
    pub join_age: Duration,
    /// Streams whose recording is not played in place of the live stream.
    pub live_only: Arc<[access::Pattern]>,
    /// Chunk size towards clients.
    pub chunk_size: u32,
    /// Publishes streams.
    pub ingest: ingest::Setup,
    /// Streams that clients of one shard may publish.
    pub publications_max: usize,
    /// Shared objects.
    pub objects: Arc<config::Objects>,
    /// Who may publish, play, read and write.
    pub gate: Gate,
    /// Recordings.
    pub recordings: Recordings,
    /// What browsers find at the ports for RTMP, if anything.
    pub http: Option<Routes>,
    /// Whether clients may use RTMPE.
    pub rtmpe: bool,
    /// The key that RTMFP clients must present, if any.
    pub developer_key: Option<Arc<node::config::Secret>>,
    /// By this the edge recognises its own members of groups.
    pub pass: Arc<node::config::Secret>,
    /// Where they connect to, if the edge serves RTMFP.
    pub door: Option<std::net::SocketAddr>,
    /// Timeouts and limits of RTMP sessions.
    pub session: session::ServerSetup,
    /// The Raft log that the edge follows; 0 until it has reached an origin.
    pub log: Arc<std::sync::atomic::AtomicU64>,
    /// Whether clients may send a trace context.
    pub trace_clients: bool,
}

/// See the [module](self).
pub struct Context {
    pub settings: Settings,
    /// Shared objects.
    pub replica: replica::Handle,
    /// Applications with scripts.
    pub apps: Apps,
    /// Plays streams.
    pub viewers: Viewers,
    pub metrics: Rc<ShardMetrics>,
    pub edge_metrics: EdgeMetrics,
    /// See [`Transport::poll_read`](edge_transport::Transport::poll_read).
    pub(crate) read_buffer: RefCell<BytesMut>,
    /// The edge drains: clients that can are asked to connect elsewhere.
    pub is_draining: Cell<bool>,
    /// The drain is over, and the shard closes its remaining clients.
    pub(crate) is_closing: Cell<bool>,
    /// Input of clients who may not publish.
    pub(super) strangers: Strangers,
    pub(super) paused: Paused,
    numbers: Numbers,
    random: RandomState,
    /// The client of each publish.
    publishers: RefCell<HashMap<PublicationId, u64>>,
}

impl Context {
    /// The context of the shard with this index.
    pub fn new(
        shard: usize,
        settings: Settings,
        (replica, apps): (replica::Handle, Apps),
        viewers: Viewers,
        metrics: Rc<ShardMetrics>,
        edge_metrics: EdgeMetrics,
    ) -> Self {
        Self {
            settings,
            replica,
            apps,
            viewers,
            metrics,
            edge_metrics,
            read_buffer: RefCell::default(),
            is_draining: Cell::new(false),
            is_closing: Cell::new(false),
            strangers: Strangers::default(),
            paused: Paused::default(),
            numbers: Numbers::new(shard),
            random: RandomState::new(),
            publishers: RefCell::default(),
        }
    }

    /// Whether new clients are accepted.
    pub(crate) const fn is_accepting(&self) -> bool {
        !self.is_draining.get() && !self.is_closing.get()
    }

    /// A number for a client.
    pub(crate) fn draw_number(&self) -> u64 {
        self.numbers.draw()
    }

    /// A session ID that cannot be guessed.
    pub(crate) fn draw_session(&self) -> SessionId {
        let half = |salt: u8| u128::from(self.random.hash_one((self.numbers.draw(), salt)));
        SessionId(half(0) << 64 | half(1))
    }

    /// A position in an order that clients cannot know.
    pub(crate) fn shuffle(&self, number: u64) -> u64 {
        self.random.hash_one(number)
    }

    // ----- publishes

    /// Registers a publish of a client; `None` if the shard has as many as it may.
    pub(crate) fn begin_publish(&self, client: u64) -> Option<PublicationId> {
        let mut publishers = self.publishers.borrow_mut();
        if publishers.len() >= self.settings.publications_max {
            return None;
        }
        let publication = PublicationId(self.numbers.draw());
        publishers.insert(publication, client);
        Some(publication)
    }

    /// A publish is over.
    pub(crate) fn end_publish(&self, publication: PublicationId) {
        self.publishers.borrow_mut().remove(&publication);
    }

    /// The client that publishes.
    pub fn publisher(&self, publication: PublicationId) -> Option<u64> {
        self.publishers.borrow().get(&publication).copied()
    }

    /// Publishes requested or granted.
    pub(crate) fn publications(&self) -> usize {
        self.publishers.borrow().len()
    }
}
