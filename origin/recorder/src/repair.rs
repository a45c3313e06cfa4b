//! Drives the machines of [`recording::repair`], which compare the stores with the catalog in the background.
//!
//! | module | job |
//! |---|---|
//! | [`passes`], [`steps`] | run the passes on one recording |
//! | [`sweep`] | carries out the sweep over all recordings, and keeps the digests of the folder |
//! | [`scrub`] | starts the passes that verify files |
//! | [`retention`] | removes old segments, and empties the trash |
//! | [`scan`] | lists what the object store had before the catalog |
//! | [`deletion`], [`sessions`], [`leaving`] | requests of operators: deletions, imports, and the removal of origins |
//! | [`losses`] | remembers the media that the catalog knows and no store has |
//! | [`report`] | tells other origins and the operator how the recordings are |

mod days;
mod deletion;
mod leaving;
mod losses;
mod passes;
mod report;
mod retention;
mod scan;
mod scrub;
mod sessions;
mod steps;
mod sweep;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use model::StreamKey;
use node::problems::LastError;
use parking_lot::Mutex;
use recording::Recording;
use recording::repair::pass::Work;
use recording::repair::schedule::{Due, Settings};
use recording::repair::{Digest, Fault, Members, Schedule};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tonic::{Code, Status};

use self::leaving::Leaving;
use self::report::Findings;
use super::bucket::Bucket;
use super::catalog::stream_named;
use super::folder::Folder;
use super::stores::{Peer, Stores};
use origin_config::{Record, Rules};
use origin_raft::{Leadership, RaftHandle, Update};

/// How often the other origins are asked how they are.
const POLL_EVERY: Duration = Duration::from_secs(1);

/// The code of errors that are a [`Fault::Folder`].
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
    /// See [`recording::repair::Health::incarnation`].
    incarnation: u64,
    schedule: Mutex<Schedule>,
    /// Wakes the lanes of the schedule.
    changed: watch::Sender<()>,
    findings: Mutex<Findings>,
    leaving: Mutex<Option<Leaving>>,
    /// The folder of this origin; `None` until it was read. Held while it is read.
    digests: tokio::sync::Mutex<Option<BTreeMap<StreamKey, Digest>>>,
    /// One lock for each stream whose segments are being removed from the object store.
    bucket_locks: Mutex<BTreeMap<StreamKey, Weak<tokio::sync::Mutex<()>>>>,
    /// Copies that are being made of new segments, and segments that wait for the object store.
    copying: AtomicU64,
    uploading: AtomicU64,
    /// Times that the segments of a recording were listed.
    comparisons: AtomicU64,
}

impl Repair {
    pub(super) fn new(setup: Setup) -> Self {
        let settings = Settings {
            incarnation: node::random::nonzero(),
            has_bucket: setup.bucket.is_some(),
            keep_trash: setup.settings.keep_trash,
        };
        Self(Arc::new(Shared {
            setup,
            incarnation: settings.incarnation,
            schedule: Mutex::new(Schedule::new(settings, Instant::now())),
            changed: watch::Sender::default(),
            findings: Mutex::default(),
            leaving: Mutex::default(),
            digests: tokio::sync::Mutex::default(),
            bucket_locks: Mutex::default(),
            copying: AtomicU64::new(0),
            uploading: AtomicU64::new(0),
            comparisons: AtomicU64::new(0),
        }))
    }

    /// Starts the background tasks.
    pub(super) fn run(&self, tasks: &mut JoinSet<()>) {
        tasks.spawn(node::task::boxed(self.clone().watch_peers()));
        tasks.spawn(node::task::boxed(self.clone().watch_rows()));
        tasks.spawn(node::task::boxed(self.clone().repair_queued()));
        tasks.spawn(node::task::boxed(self.clone().sweep_for_ever()));
        tasks.spawn(node::task::boxed(self.clone().verify_new_files()));
        tasks.spawn(node::task::boxed(self.clone().scrub_for_ever()));
        tasks.spawn(node::task::boxed(self.clone().retain_for_ever()));
        tasks.spawn(node::task::boxed(self.clone().scan_bucket()));
        tasks.spawn(node::task::boxed(self.clone().tend_bucket()));
        tasks.spawn(node::task::boxed(self.clone().watch_losses()));
        tasks.spawn(node::task::boxed(self.clone().watch_sentinel()));
    }

    /// The catalog or the copies of a recording may be incomplete.
    pub fn check(&self, key: &StreamKey) {
        self.change(|it| it.queue(key, Work::Count));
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

    /// See [`Schedule::set_unwritable`].
    pub fn set_unwritable(&self, is_unwritable: bool) {
        self.change(|it| it.set_unwritable(is_unwritable));
    }

    /// Calls the schedule, and has its lanes poll again.
    fn change<T>(&self, call: impl FnOnce(&mut Schedule) -> T) -> T {
        let result = call(&mut self.0.schedule.lock());
        self.0.changed.send_replace(());
        result
    }

    /// Waits until a lane of the schedule has work.
    async fn next<T>(&self, poll: fn(&mut Schedule, Instant) -> Due<T>) -> T {
        let mut changed = self.0.changed.subscribe();
        loop {
            let due = poll(&mut self.0.schedule.lock(), Instant::now());
            match due {
                Due::Now(work) => return work,
                Due::At(at) => drop(tokio::time::timeout_at(at.into(), changed.changed()).await),
                Due::Idle => drop(changed.changed().await),
            }
        }
    }

    /// Tells the folder the name of the Raft log, which a restore changes. Returns that name.
    pub(super) async fn learn_log(&self) -> Result<u64, Status> {
        let raft = &self.0.setup.raft;
        raft.running()?;
        let name = raft.read(|ledger| ledger.name().0).await?;
        // Logs of the first release have no name.
        let name = if name == 0 { raft.cluster() } else { name };
        if self.0.setup.folder.set_log(name) {
            self.change(Schedule::handle_new_log);
        }
        Ok(name)
    }

    fn members(&self, peers: &[Peer]) -> Members {
        let setup = &self.0.setup;
        Members {
            name: setup.raft.name().to_owned(),
            node: self.node(),
            incarnation: self.0.incarnation,
            now_ms: node::clock::now_ms(),
            leads: setup.lead.borrow().here,
            copies: self.copies_of(peers.len() + 1),
            repair_after: setup.settings.repair_after,
            others: peers.iter().map(Peer::member).collect(),
        }
    }

    fn node(&self) -> u64 {
        self.0.setup.raft.running().map_or(0, |it| it.0.0.get())
    }

    /// How many of so many origins keep each segment. Segments leave the folders once the object store has them.
    fn copies_of(&self, origins: usize) -> usize {
        match self.0.setup.bucket {
            Some(_) => 1,
            None => fabric::segments::copies_of(self.0.setup.settings.copies, origins),
        }
    }

    async fn watch_peers(self) {
        loop {
            let _ = self.learn_log().await;
            let peers = self.0.setup.stores.poll().await;
            let view = peers.map_or(0, |peers| self.members(&peers).view());
            self.change(|it| it.handle_view(view));
            tokio::time::sleep(POLL_EVERY).await;
        }
    }

    async fn watch_rows(self) {
        let raft = &self.0.setup.raft;
        let mut updates = raft.updates();
        loop {
            match updates.next().await {
                Update::All => self.change(Schedule::sweep_soon),
                Update::Row(path) => {
                    if let Some(name) = path.key::<Recording>()
                        && let Some(key) = stream_named(name)
                    {
                        let row = raft.tables().get::<Recording>(name).row;
                        self.change(|it| it.handle_row(&key, row.map_or(0, |it| it.revision())));
                    }
                }
            }
        }
    }

    async fn repair_queued(self) {
        loop {
            let keys = self.next(Schedule::poll_queue).await;
            if self.repair_all(keys, Work::Tidy).await.is_err() {
                self.change(|it| it.handle_queue_failure(Instant::now()));
            }
        }
    }

    /// Works with the folder. The next sweep reports an error as a problem.
    async fn with_folder<T: Send + 'static>(
        &self,
        act: impl FnOnce(&Folder) -> std::io::Result<T> + Send + 'static,
    ) -> Result<T, Status> {
        if self.0.setup.folder.log() == 0 {
            self.learn_log().await?;
        }
        let done = self.0.setup.folder.in_thread(act).await;
        done.map_err(|error| {
            self.change(|it| it.handle_folder_error(error.to_string()));
            Status::new(FOLDER_ERROR, error.to_string())
        })
    }
}

fn fault(why: &Status) -> Fault {
    match why.code() == FOLDER_ERROR {
        true => Fault::Folder,
        false => Fault::Cluster,
    }
}

fn no_member() -> Status {
    Status::unavailable("this origin is no member")
}

#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
fn bucket_error(error: std::io::Error) -> Status {
    Status::unavailable(error.to_string())
}
