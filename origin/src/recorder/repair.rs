//! Compares the stores with the catalog in the background: restores missing copies, removes what was deleted or replaced, and
//! lists what the catalog lacks. [`recording::repair`] decides; [`stream`] carries it out for one recording.
//!
//! All recordings are swept when an origin starts, leaves or returns, and from time to time. Single ones are handled when
//! their row changes, or a copy fails.

mod deletion;
mod scan;
mod stream;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::num::NonZeroU64;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use fabric::v1::{Copies, StoreHealth};
use futures_util::StreamExt as _;
use model::StreamKey;
use node::problems::LastError;
use problems::Inspection;
use problems::recording::CopiesWatch;
use recording::Recording;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tonic::Status;
use tracing::{debug, info, warn};

use self::stream::Work;
use super::bucket::Bucket;
use super::catalog::stream_named;
use super::folder::Folder;
use super::lock;
use super::stores::{Peer, Stores};
use crate::config::Rules;
use crate::raft::{Leadership, RaftHandle, Update};

/// How often the other origins are asked how they are.
const POLL_EVERY: Duration = Duration::from_secs(1);

/// How often all recordings are swept without a reason, at most. People may add or remove files.
const SWEEP_EVERY: Duration = Duration::from_secs(60);

/// How often missing copies are tried again, at most.
const RETRY_EVERY: Duration = Duration::from_secs(2);

/// Work without a reason rests for this many times as long as it took.
const REST_FACTOR: u32 = 20;

/// Recordings that are handled at a time.
const STREAMS: usize = 8;

/// Recordings that wait to be handled singly. With more, all are swept.
const QUEUED_MAX: usize = 10_000;

/// The repair of this origin. Clones are the same.
#[derive(Clone)]
pub(crate) struct Repair(Arc<Shared>);

/// What the repair works with.
pub(super) struct Setup {
    pub(super) raft: RaftHandle,
    pub(super) lead: watch::Receiver<Leadership>,
    pub(super) stores: Stores,
    pub(super) folder: Folder,
    pub(super) bucket: Option<Arc<Bucket>>,
    pub(super) rules: Arc<Rules>,
    pub(super) copies: Option<NonZeroU64>,
    /// How long an origin may be away before its copies are made again.
    pub(super) after: Duration,
    /// Why the folder of this origin cannot be compared with the catalog.
    pub(super) error: LastError,
}

struct Shared {
    setup: Setup,
    /// Differs after a restart: the folder may be another one then.
    incarnation: u64,
    state: Mutex<State>,
    /// Copies that are being made of new segments, and segments that wait for the object store.
    copying: AtomicU64,
    uploading: AtomicU64,
    /// Segments that began before this wall time were removed for lack of space.
    evicted_ms: AtomicU64,
    /// Everything must be swept.
    is_stale: AtomicBool,
    is_unwritable: AtomicBool,
    sweep: Notify,
    single: Notify,
}

#[derive(Default)]
struct State {
    queued: BTreeMap<StreamKey, Work>,
    missing: BTreeMap<StreamKey, u64>,
    /// The [`view`] of the last complete sweep.
    checked: u64,
    watch: CopiesWatch,
    /// The last error of the folder since the present sweep began.
    folder_error: Option<String>,
}

impl Repair {
    pub(super) fn new(setup: Setup) -> Self {
        Self(Arc::new(Shared {
            setup,
            incarnation: crate::chance(),
            state: Mutex::default(),
            copying: AtomicU64::new(0),
            uploading: AtomicU64::new(0),
            evicted_ms: AtomicU64::new(0),
            is_stale: AtomicBool::new(true),
            is_unwritable: AtomicBool::new(false),
            sweep: Notify::new(),
            single: Notify::new(),
        }))
    }

    /// Starts its tasks.
    pub(super) fn run(&self, tasks: &mut JoinSet<()>) {
        tasks.spawn(node::task::boxed(self.clone().watch_peers()));
        tasks.spawn(node::task::boxed(self.clone().watch_rows()));
        tasks.spawn(node::task::boxed(self.clone().handle_singles()));
        tasks.spawn(node::task::boxed(self.clone().sweep_for_ever()));
        tasks.spawn(node::task::boxed(self.clone().scan_bucket()));
    }

    /// The catalog or the copies of a recording may be incomplete.
    pub(crate) fn check(&self, key: &StreamKey) {
        self.queue(key, Work::Count);
    }

    /// The counter of copies that are being made of new segments.
    pub(super) fn copying(&self) -> &AtomicU64 {
        &self.0.copying
    }

    /// So many segments wait for the object store.
    pub(super) fn set_uploading(&self, segments: usize) {
        self.0.uploading.store(segments as u64, Ordering::Relaxed);
    }

    /// Segments up to this wall time were removed for lack of space, and are not wanted back.
    pub(super) fn note_evicted(&self, wall_ms: u64) {
        self.0.evicted_ms.store(wall_ms + 1, Ordering::Relaxed);
    }

    /// The folder of this origin takes no files, or does again.
    pub(crate) fn set_unwritable(&self, is_unwritable: bool) {
        self.0.is_unwritable.store(is_unwritable, Ordering::Relaxed);
    }

    /// Reports copies that are missing and are not being made.
    pub(super) fn inspect(&self, inspection: &mut Inspection) {
        let has_missing = !lock(&self.0.state).missing.is_empty();
        let peers = has_missing.then(|| self.0.setup.stores.peers()).flatten();
        let is_origin_away = peers.iter().flatten().any(|it| it.health.is_none());
        let State { missing, watch, .. } = &mut *lock(&self.0.state);
        watch.inspect(
            missing.values().sum(),
            missing.len(),
            is_origin_away,
            inspection,
        );
    }

    /// How the store of this origin is.
    pub(crate) fn health(&self) -> StoreHealth {
        let state = lock(&self.0.state);
        let under_way = [&self.0.copying, &self.0.uploading].map(|it| it.load(Ordering::Relaxed));
        let unchecked = state.queued.values().any(|work| *work != Work::Tidy);
        StoreHealth {
            node: self.0.setup.raft.running().map_or(0, |it| it.0.0.get()),
            incarnation: self.0.incarnation,
            missing: state.missing.values().chain(&under_way).sum(),
            checked: if unchecked { 0 } else { state.checked },
            evicted_ms: self.0.evicted_ms.load(Ordering::Relaxed),
            is_unwritable: self.0.is_unwritable.load(Ordering::Relaxed),
        }
    }

    /// The copies in the whole cluster. With `is_fresh` the other origins are asked now.
    pub(crate) async fn copies(&self, is_fresh: bool) -> Copies {
        let stores = &self.0.setup.stores;
        let peers = match is_fresh {
            true => stores.poll().await,
            false => stores.peers(),
        };
        let (own, peers) = (self.health(), peers.unwrap_or_default());
        let view = self.view(&peers);
        let name = self.0.setup.raft.name();
        let all = peers.iter().map(|peer| (peer.name.as_str(), peer.health));
        let all: Vec<_> = all.chain([(name, Some(own))]).collect();
        let missing = all.iter().filter_map(|it| Some(it.1?.missing)).sum();
        let is_behind =
            |it: &&(&str, Option<StoreHealth>)| it.1.is_some_and(|it| it.checked != view);
        let unsettled = if let Some((name, _)) = all.iter().find(|it| it.1.is_none()) {
            format!("{name} does not answer")
        } else if let Some((name, _)) = all
            .iter()
            .find(|it| it.1.is_some_and(|it| it.is_unwritable))
        {
            format!("{name} cannot write to its folder for recordings")
        } else if let Some((name, _)) = all.iter().find(is_behind) {
            format!("{name} has not compared its recordings with the others yet")
        } else if missing > 0 {
            format!("{missing} copies of recording segments are missing")
        } else {
            String::new()
        };
        Copies { missing, unsettled }
    }

    /// A hash of the members, and of the processes that answer for them. It is the same at all origins that reach each other.
    fn view(&self, peers: &[Peer]) -> u64 {
        let own = self.health();
        let members = peers.iter().map(|peer| {
            let incarnation = peer.health.map_or(0, |health| health.incarnation);
            (peer.node.0.get(), incarnation)
        });
        let members = members.chain([(own.node, own.incarnation)]);
        let hashes = members.map(|(node, incarnation)| (node ^ incarnation).wrapping_mul(node | 1));
        hashes.fold(0, u64::wrapping_add).max(1)
    }

    fn queue(&self, key: &StreamKey, work: Work) {
        let mut state = lock(&self.0.state);
        if state.queued.len() >= QUEUED_MAX {
            return self.sweep_soon();
        }
        let queued = state.queued.entry(key.clone()).or_insert(work);
        *queued = work.max(*queued);
        self.0.single.notify_one();
    }

    fn sweep_soon(&self) {
        self.0.is_stale.store(true, Ordering::Relaxed);
        self.0.sweep.notify_one();
    }

    async fn watch_peers(self) {
        let mut known = 0;
        loop {
            let peers = self.0.setup.stores.poll().await;
            let view = peers.map_or(0, |peers| self.view(&peers));
            if std::mem::replace(&mut known, view) != view {
                self.sweep_soon();
            }
            tokio::time::sleep(POLL_EVERY).await;
        }
    }

    async fn watch_rows(self) {
        let raft = &self.0.setup.raft;
        let mut updates = raft.updates();
        let mut revisions: HashMap<String, u64> = HashMap::new();
        loop {
            match updates.next().await {
                Update::All => self.sweep_soon(),
                Update::Row(path) => {
                    let Some(name) = path.key::<Recording>() else {
                        continue;
                    };
                    if revisions.len() >= QUEUED_MAX {
                        revisions.clear();
                    }
                    let row = raft.tables().get::<Recording>(name).row;
                    let revision = row.map_or(0, |row| row.revision());
                    if revisions.insert(name.to_owned(), revision) != Some(revision)
                        && let Some(key) = stream_named(name)
                    {
                        self.queue(&key, Work::Tidy);
                    }
                }
                Update::Deployments => {}
            }
        }
    }

    async fn handle_singles(self) {
        loop {
            self.0.single.notified().await;
            let queued = lock(&self.0.state).queued.clone();
            if self.handle_all(queued).await.is_err() {
                tokio::time::sleep(RETRY_EVERY).await;
                self.0.single.notify_one();
            }
        }
    }

    async fn sweep_for_ever(self) {
        let (mut sweep_at, mut was_missing) = (Instant::now(), false);
        loop {
            let began = Instant::now();
            if self.0.is_stale.swap(false, Ordering::Relaxed) || sweep_at <= began {
                let swept = self.sweep().await;
                // Other failures, such as a lost majority, have problems of their own.
                let failed = lock(&self.0.state)
                    .folder_error
                    .take()
                    .filter(|_| swept.is_err());
                let folder = self.0.setup.folder.path().display();
                let cause = |why| {
                    format!("The recordings in {folder} cannot be checked or repaired: {why}.")
                };
                self.0.setup.error.set(failed.map(cause));
                sweep_at = match swept {
                    Ok(()) => Instant::now() + SWEEP_EVERY.max(REST_FACTOR * began.elapsed()),
                    Err(why) => {
                        debug!(why = why.message(), "the recordings are compared later");
                        Instant::now() + RETRY_EVERY.max(began.elapsed())
                    }
                };
            }
            let count = || lock(&self.0.state).missing.values().sum::<u64>();
            let (began, before) = (Instant::now(), count());
            let short: Vec<_> = lock(&self.0.state).missing.keys().cloned().collect();
            let _ = self
                .handle_all(short.into_iter().map(|key| (key, Work::Copy)))
                .await;
            let missing = count();
            match (std::mem::replace(&mut was_missing, missing > 0), missing) {
                (false, 1..) => warn!(missing, "copies of recording segments are missing"),
                (true, 0) => info!("all recording segments have their copies again"),
                (true, 1..) | (false, 0) => {}
            }
            let rest = if missing < before { 0 } else { REST_FACTOR };
            let retry_at = Instant::now() + RETRY_EVERY.max(rest * began.elapsed());
            let next = if missing > 0 {
                sweep_at.min(retry_at)
            } else {
                sweep_at
            };
            let _ = tokio::time::timeout_at(next.into(), self.0.sweep.notified()).await;
        }
    }

    /// Counts the copies of all recordings. They are made afterwards, so that the count is known early.
    async fn sweep(&self) -> Result<(), Status> {
        let setup = &self.0.setup;
        let tables = setup.raft.tables();
        tables.enabled().ok_or_else(crate::raft::not_enabled)?;
        super::catalog::note_start(&setup.raft).await?;
        let peers = setup.stores.poll().await;
        let view = self.view(&peers.ok_or_else(|| Status::unavailable("it is no member"))?);
        let mut streams: BTreeSet<StreamKey> = self.with_folder(Folder::streams).await?;
        streams.extend(lock(&self.0.state).missing.keys().cloned());
        if setup.lead.borrow().here {
            // Recordings that may have no file in any folder.
            let is_local = setup.bucket.is_none();
            let is_due = |row: &Recording| match is_local {
                true => row.summary().is_some(),
                false => row.has_garbage,
            };
            let rows = tables.rows::<Recording>().filter(|(_, row)| is_due(row));
            streams.extend(rows.filter_map(|(name, _)| stream_named(name)));
        }
        self.handle_all(streams.into_iter().map(|key| (key, Work::Count)))
            .await?;
        self.mark_scanned(setup.raft.name(), "").await?;
        lock(&self.0.state).checked = view;
        Ok(())
    }

    /// Returns the last error. A recording that fails does not hold up the others.
    async fn handle_all(
        &self,
        works: impl IntoIterator<Item = (StreamKey, Work)>,
    ) -> Result<(), Status> {
        let works: Vec<_> = works.into_iter().collect();
        let handle = |(key, work): (StreamKey, Work)| {
            let this = self.clone();
            node::task::boxed(async move {
                let queued = lock(&this.0.state).queued.remove(&key);
                let done = this
                    .handle(&key, queued.map_or(work, |it| it.max(work)))
                    .await;
                if let (Err(_), Some(queued)) = (&done, queued) {
                    lock(&this.0.state).queued.entry(key).or_insert(queued);
                }
                done
            })
        };
        let mut handled = futures_util::stream::iter(works)
            .map(handle)
            .buffer_unordered(STREAMS);
        let mut result = Ok(());
        while let Some(done) = handled.next().await {
            result = done.and(result);
        }
        result
    }

    async fn with_folder<T: Send + 'static>(
        &self,
        act: impl FnOnce(&Folder) -> std::io::Result<T> + Send + 'static,
    ) -> Result<T, Status> {
        let done = self.0.setup.folder.in_thread(act).await;
        done.map_err(|error| {
            lock(&self.0.state).folder_error = Some(error.to_string());
            Status::unavailable(error.to_string())
        })
    }
}
