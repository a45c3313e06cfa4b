//! Compares the stores with the catalog in the background. The crate [`recording`] decides; these modules carry it out.
//!
//! | module | job |
//! |---|---|
//! | [`sweep`] | finds the recordings that need work: when an origin starts, leaves or returns, and from time to time |
//! | [`stream`] | updates the row of one recording, and restores its copies |
//! | [`removal`] | moves deleted and replaced segments to the trash, and adopts those of other servers |
//! | [`scrub`] | verifies the files |
//! | [`retention`] | removes old segments, and empties the trash |
//! | [`leaving`] | moves recordings off origins before they are removed |
//! | [`report`] | tells other origins and the operator how the recordings are |

mod deletion;
mod leaving;
mod removal;
mod report;
mod retention;
mod scan;
mod scrub;
mod sessions;
mod stream;
mod sweep;

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::StreamExt as _;
use model::StreamKey;
use node::problems::LastError;
use parking_lot::Mutex;
use recording::Recording;
use recording::repair::Digest;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tonic::{Code, Status};

use self::leaving::Leaving;
use self::report::Findings;
use self::stream::Work;
use self::sweep::Sweeps;
use super::bucket::Bucket;
use super::catalog::stream_named;
use super::folder::Folder;
use super::stores::Stores;
use origin_config::{Record, Rules};
use origin_raft::{Leadership, RaftHandle, Update};

/// How often the other origins are asked how they are.
const POLL_EVERY: Duration = Duration::from_secs(1);

/// How often missing copies are tried again, at most.
const RETRY_EVERY: Duration = Duration::from_secs(2);

/// Work without a reason rests for this many times as long as it took.
const REST_FACTOR: u32 = 20;

/// Recordings that are handled at a time.
const STREAMS: usize = 8;

/// Recordings that wait to be handled singly. With more, all are swept.
const QUEUED_MAX: usize = 10_000;

/// The code of errors of this origin's folder. They are reported, and do not hold up other recordings.
const FOLDER_ERROR: Code = Code::DataLoss;

/// The repair of this origin. Clones are the same.
#[derive(Clone)]
pub struct Repair(Arc<Shared>);

/// What the repair works with.
pub(super) struct Setup {
    pub(super) raft: RaftHandle,
    pub(super) lead: watch::Receiver<Leadership>,
    pub(super) stores: Stores,
    pub(super) folder: Folder,
    pub(super) bucket: Option<Arc<Bucket>>,
    pub(super) rules: Arc<Rules>,
    pub(super) settings: Record,
    /// Why the folder of this origin cannot be compared with the catalog.
    pub(super) error: LastError,
    /// Why old recordings cannot be removed.
    pub(super) retention_error: LastError,
}

struct Shared {
    setup: Setup,
    /// Differs after a restart: the folder may be another one then.
    incarnation: u64,
    state: Mutex<State>,
    /// The folder of this origin; `None` until it was read. Held while it is read.
    digests: tokio::sync::Mutex<Option<BTreeMap<StreamKey, Digest>>>,
    /// One lock for each stream whose segments are being removed from the object store.
    purges: Mutex<BTreeMap<StreamKey, Weak<tokio::sync::Mutex<()>>>>,
    /// Copies that are being made of new segments, and segments that wait for the object store.
    copying: AtomicU64,
    uploading: AtomicU64,
    /// See [`recording::repair::Store::evicted_before_ms`].
    evicted_before_ms: AtomicU64,
    /// Times that the segments of a recording were listed.
    comparisons: AtomicU64,
    is_unwritable: AtomicBool,
    sweep: Notify,
    single: Notify,
    verify: Notify,
    retain: Notify,
}

#[derive(Default)]
struct State {
    queued: BTreeMap<StreamKey, Work>,
    /// Recordings that have left the queue, and whose copies are not counted yet.
    counting: usize,
    missing: BTreeMap<StreamKey, u64>,
    unverified: BTreeMap<StreamKey, u64>,
    sweeps: Sweeps,
    leaving: Option<Leaving>,
    findings: Findings,
    /// The last error of the folder since the present sweep began.
    folder_error: Option<String>,
    /// The last sweep had such an error.
    is_failing: bool,
}

/// Keeps only counts above 0. Returns whether the stream is new in `counts`.
fn set_count(counts: &mut BTreeMap<StreamKey, u64>, key: &StreamKey, count: u64) -> bool {
    if count == 0 {
        counts.remove(key);
        return false;
    }
    counts.insert(key.clone(), count).is_none()
}

impl Repair {
    pub(super) fn new(setup: Setup) -> Self {
        Self(Arc::new(Shared {
            setup,
            incarnation: node::random::nonzero(),
            state: Mutex::default(),
            digests: tokio::sync::Mutex::default(),
            purges: Mutex::default(),
            copying: AtomicU64::new(0),
            uploading: AtomicU64::new(0),
            evicted_before_ms: AtomicU64::new(0),
            comparisons: AtomicU64::new(0),
            is_unwritable: AtomicBool::new(false),
            sweep: Notify::new(),
            single: Notify::new(),
            verify: Notify::new(),
            retain: Notify::new(),
        }))
    }

    /// Starts its tasks.
    pub(super) fn run(&self, tasks: &mut JoinSet<()>) {
        tasks.spawn(node::task::boxed(self.clone().watch_peers()));
        tasks.spawn(node::task::boxed(self.clone().watch_rows()));
        tasks.spawn(node::task::boxed(self.clone().handle_singles()));
        tasks.spawn(node::task::boxed(self.clone().sweep_for_ever()));
        tasks.spawn(node::task::boxed(self.clone().verify_new_files()));
        tasks.spawn(node::task::boxed(self.clone().scrub_for_ever()));
        tasks.spawn(node::task::boxed(self.clone().retain_for_ever()));
        tasks.spawn(node::task::boxed(self.clone().scan_bucket()));
        tasks.spawn(node::task::boxed(self.clone().tend_bucket()));
    }

    /// The catalog or the copies of a recording may be incomplete.
    pub fn check(&self, key: &StreamKey) {
        self.queue(key, Work::Count);
    }

    /// The counter of copies that are being made of new segments.
    pub(super) fn copying(&self) -> &AtomicU64 {
        &self.0.copying
    }

    pub fn comparisons(&self) -> u64 {
        self.0.comparisons.load(Ordering::Relaxed)
    }

    /// So many segments wait for the object store.
    pub(super) fn set_uploading(&self, segments: usize) {
        self.0.uploading.store(segments as u64, Ordering::Relaxed);
    }

    /// The folder of this origin takes no files, or does again.
    pub fn set_unwritable(&self, is_unwritable: bool) {
        if self.0.is_unwritable.swap(is_unwritable, Ordering::Relaxed) && !is_unwritable {
            self.sweep_soon();
        }
    }

    fn queue(&self, key: &StreamKey, work: Work) {
        let mut state = self.0.state.lock();
        if state.queued.len() >= QUEUED_MAX {
            drop(state);
            return self.sweep_soon();
        }
        let queued = state.queued.entry(key.clone()).or_insert(work);
        *queued = work.max(*queued);
        self.0.single.notify_one();
    }

    /// Tells the folder the name of the Raft log, which a restore changes. Returns that name.
    pub(super) async fn learn_log(&self) -> Result<u64, Status> {
        let raft = &self.0.setup.raft;
        raft.running()?;
        let name = raft.read(|ledger| ledger.name().0).await?;
        // Logs of the first release have no name.
        let name = if name == 0 { raft.cluster() } else { name };
        if self.0.setup.folder.set_log(name) {
            self.0.state.lock().sweeps.rescan();
            self.0.sweep.notify_one();
            self.0.retain.notify_one();
        }
        Ok(name)
    }

    async fn watch_peers(self) {
        let mut known = 0;
        loop {
            let _ = self.learn_log().await;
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
            let queued = self.0.state.lock().queued.clone();
            if self.handle_all(queued).await.is_err() {
                tokio::time::sleep(RETRY_EVERY).await;
                self.0.single.notify_one();
            }
        }
    }

    /// Returns the last error. A recording that fails does not hold up the others.
    async fn handle_all(
        &self,
        works: impl IntoIterator<Item = (StreamKey, Work)>,
    ) -> Result<(), Status> {
        let works: Vec<_> = works.into_iter().collect();
        let handle = |(key, work): (StreamKey, Work)| {
            let this = self.clone();
            node::task::boxed(async move { this.handle_queued(key, work).await })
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

    async fn handle_queued(&self, key: StreamKey, work: Work) -> Result<(), Status> {
        let (queued, counts) = {
            let mut state = self.0.state.lock();
            let queued = state.queued.remove(&key);
            let counts = usize::from(queued > Some(Work::Tidy));
            state.counting += counts;
            (queued, counts)
        };
        let done = self
            .handle(&key, queued.map_or(work, |it| it.max(work)))
            .await;
        let mut state = self.0.state.lock();
        state.counting -= counts;
        match (done, queued) {
            (Err(why), _) if why.code() == FOLDER_ERROR => Ok(()),
            (Err(why), Some(queued)) => {
                state.queued.entry(key).or_insert(queued);
                Err(why)
            }
            (done, _) => done,
        }
    }

    async fn with_folder<T: Send + 'static>(
        &self,
        act: impl FnOnce(&Folder) -> std::io::Result<T> + Send + 'static,
    ) -> Result<T, Status> {
        if self.0.setup.folder.log() == 0 {
            self.learn_log().await?;
        }
        let done = self.0.setup.folder.in_thread(act).await;
        done.map_err(|error| {
            self.0.state.lock().folder_error = Some(error.to_string());
            Status::new(FOLDER_ERROR, error.to_string())
        })
    }
}
