//! The recordings of an instance, as all origins have them.

mod files;
mod metadata;

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use fabric::v1::recordings_client::RecordingsClient;
use fabric::v1::{RecordingOrder, RecordingOrders, RecordingQuery};
use model::{AppInstance, StreamKey};
use node::origins::{Origin, ask_all};
use node::task::boxed;
use node_recordings::Wanted;
use parking_lot::{Mutex, MutexGuard};
use recording::Timeline;
use recording::listing::Listing;
use recording::sessions::Audience;
use tokio::sync::watch;
use tonic::Status;

use origin_raft::RaftHandle;
use origin_recorder::ClusterReader;

/// How long origins may take.
const PATIENCE: Duration = Duration::from_secs(3);

/// How often origins are asked whether a recording is complete.
const EVERY: Duration = Duration::from_millis(50);

type Client = RecordingsClient<Origin>;

/// Finds, orders and removes recordings.
#[derive(Clone)]
pub(super) struct Recordings {
    raft: RaftHandle,
    cluster: ClusterReader,
    at: AppInstance,
    /// Streams that have just ended. Scripts use their recordings at once, before the last segment is stored.
    ended: Arc<Mutex<VecDeque<(StreamKey, Instant)>>>,
    /// The newest order for each stream name. Its channel closes when it is carried out.
    orders: Arc<Mutex<HashMap<String, watch::Receiver<()>>>>,
}

/// The place of an order among those for its stream.
pub(super) struct Turn {
    after: Option<watch::Receiver<()>>,
    _open: watch::Sender<()>,
}

impl Recordings {
    pub(super) fn new(raft: RaftHandle, at: AppInstance) -> Self {
        Self {
            cluster: ClusterReader::new(raft.clone()),
            raft,
            at,
            ended: Arc::default(),
            orders: Arc::default(),
        }
    }

    fn orders(&self) -> MutexGuard<'_, HashMap<String, watch::Receiver<()>>> {
        let mut orders = self.orders.lock();
        orders.retain(|_, order| order.has_changed().is_ok());
        orders
    }

    /// Queues an [order](Self::order).
    pub(super) fn take_turn(&self, name: &str) -> Turn {
        let (open, done) = watch::channel(());
        let after = self.orders().insert(name.to_owned(), done);
        Turn { after, _open: open }
    }

    /// Waits until the orders that were given so far are carried out.
    async fn until_ordered(&self) {
        let orders: Vec<_> = self.orders().values().cloned().collect();
        for mut order in orders {
            let _ = order.changed().await;
        }
    }

    fn ended(&self) -> MutexGuard<'_, VecDeque<(StreamKey, Instant)>> {
        let mut ended = self.ended.lock();
        while ended
            .pop_front_if(|(_, at)| at.elapsed() > PATIENCE)
            .is_some()
        {}
        ended
    }

    /// A stream is no longer published, or no longer recorded.
    pub(super) fn note_end(&self, name: &str) {
        self.ended()
            .extend(self.key(name).map(|key| (key, Instant::now())));
    }

    /// Lists a recording once the origins have carried out the script's orders, and have stored the end of this stream.
    async fn settled(&self, key: &StreamKey, wanted: &Wanted) -> Listing {
        self.until_ordered().await;
        self.until_stored(key).await;
        self.cluster.list(key, wanted).await
    }

    /// If a stream has just ended, waits for its last segment.
    async fn until_stored(&self, key: &StreamKey) {
        let has_ended = || self.ended().iter().any(|(ended, _)| ended == key);
        while has_ended() && self.is_recorded(key).await {
            tokio::time::sleep(EVERY).await;
        }
    }

    async fn is_recorded(&self, key: &StreamKey) -> bool {
        let answers = self.cluster.reader().ask(key, &Wanted::STATE).await;
        answers.state.is_recorded
    }

    /// Asks all origins, and returns the successful answers.
    async fn everywhere<T: Send, F>(&self, ask: impl Fn(Client) -> F) -> Vec<T>
    where
        F: Future<Output = Result<T, Status>> + Send,
    {
        let answers = ask_all(self.cluster.origins(), PATIENCE, move |it| {
            boxed(ask(Client::new(it)))
        });
        answers.await.into_iter().flat_map(|(_, it)| it).collect()
    }

    fn key(&self, name: &str) -> Option<StreamKey> {
        let path = format!("{}/{name}", self.at);
        StreamKey::at_path(self.at.vhost.clone(), &path).ok()
    }

    /// Whether the stream belongs to a private channel. Viewers without a link get nothing of its recording.
    fn is_private(&self, key: &StreamKey) -> bool {
        let tables = self.raft.tables();
        let source = settings::rendition::source(&tables, key).map(|name| name.stream());
        settings::broadcast::audience(&tables, source.as_ref().unwrap_or(key)) != Audience::Viewer
    }

    /// What viewers without a link get of a recording so far. Scripts pass on to viewers what they learn.
    async fn public_so_far(&self, key: &StreamKey) -> Arc<Timeline> {
        let listing = self.settled(key, &Wanted::OUTLINE.with_open()).await;
        if self.is_private(key) {
            return Arc::default();
        }
        listing
            .grouping
            .for_audience(&listing.newest, Audience::Viewer)
            .0
    }

    /// Seconds and bytes of a recording; `None` if there is none.
    pub(super) async fn measure(&self, name: &str) -> Option<(f64, f64)> {
        let key = self.key(name)?;
        let timeline = self.public_so_far(&key).await;
        timeline.entries().first()?;
        #[expect(clippy::cast_precision_loss, reason = "far below 2^53")]
        let (seconds, bytes) = (
            timeline.duration_ms() as f64 / 1000.0,
            timeline.bytes() as f64,
        );
        Some((seconds, bytes))
    }

    /// Starts recording all publishes of a stream, or stops if `mode` is empty. Returns code and level of the script's status.
    pub(super) async fn order(
        &self,
        mut turn: Turn,
        name: &str,
        mode: &str,
    ) -> Option<(&'static str, &'static str)> {
        const FAILED: (&str, &str) = ("NetStream.Record.Failed", "error");
        if let Some(earlier) = &mut turn.after {
            let _ = earlier.changed().await;
        }
        let Some(key) = self.key(name) else {
            return Some(FAILED);
        };
        // The command before may come from a clock that is ahead.
        let _ = self.raft.barrier().await;
        let before = settings::record::of(&self.raft.tables(), &key);
        let (record, was_ordered) = (!mode.is_empty(), before.as_ref().is_some_and(|it| it.is_on));
        // A script that starts again after a takeover repeats its order, and must not lose what it has recorded.
        if mode == "record" && !was_ordered {
            self.until_stored(&key).await;
            let earlier = self.cluster.timeline_so_far(&key).await;
            if !earlier.entries().is_empty() && !self.is_recorded(&key).await {
                self.delete(&key).await;
            }
        }
        let at_ms = settings::record::Command::after(before, record, node::clock::now_ms()).at_ms;
        let orders = RecordingOrders {
            orders: vec![RecordingOrder {
                key: Some((&key).into()),
                record,
                at_ms,
            }],
        };
        let confirmed = self.everywhere(|mut client| {
            let orders = orders.clone();
            async move { client.order(orders).await }
        });
        if confirmed.await.is_empty() {
            return Some(FAILED);
        }
        if record {
            self.ended().retain(|(ended, _)| *ended != key);
            return Some(("NetStream.Record.Start", "status"));
        }
        self.note_end(name);
        was_ordered.then_some(("NetStream.Record.Stop", "status"))
    }

    /// The streams of the cluster that have a recording.
    async fn keys(&self) -> BTreeSet<StreamKey> {
        self.cluster.reader().streams().await.0
    }

    /// Returns whether an origin has confirmed it.
    async fn delete(&self, key: &StreamKey) -> bool {
        let answers = ask_all(self.cluster.origins(), PATIENCE, |origin| {
            // An open connection would deliver the call after a partition, when the stream may have a later recording.
            let mut client = Client::new(origin.with_own_connection());
            let query = RecordingQuery {
                key: Some(key.into()),
                spares_new_publish: true,
                ..RecordingQuery::default()
            };
            boxed(async move { client.delete(query).await })
        });
        answers.await.iter().any(|(_, it)| it.is_ok())
    }

    /// Removes the recordings that a pattern stands for. Returns whether there were any.
    pub(super) async fn clear(&self, pattern: &str) -> bool {
        self.until_ordered().await;
        let ended: Vec<_> = self.ended().iter().map(|(key, _)| key.clone()).collect();
        for key in ended.iter().filter(|key| self.means(pattern, key)) {
            self.until_stored(key).await;
        }
        let mut meant = self.keys().await;
        meant.retain(|key| self.means(pattern, key));
        for key in &meant {
            self.delete(key).await;
        }
        !meant.is_empty()
    }

    /// Whether a pattern stands for a stream: `/` for all of the instance, `/a`, `/rooms/*`, `/cam?`.
    fn means(&self, pattern: &str, key: &StreamKey) -> bool {
        let (whole, path) = (key.to_string(), key.path());
        let (instance, app) = (format!("{}/", self.at), format!("{}/", self.at.app));
        let is_usual = self.at.instance == model::InstanceName::default_instance();
        let short = path.strip_prefix(&app).filter(|_| is_usual);
        let Some(name) = whole.strip_prefix(&instance).or(short) else {
            return false;
        };
        let pattern = pattern.split_once(':').map_or(pattern, |(_format, it)| it);
        script::pattern::names(pattern, name)
    }
}
