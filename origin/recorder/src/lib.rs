//! Records streams. A recorder is one more output of them, which slows only publishers that send faster than real time.
//!
//! | module | job |
//! |---|---|
//! | `capture` | turns publishes into stored segments |
//! | `store` | the folder, the object store, other origins' folders, and VOD files |
//! | [`catalog`] | the rows of recordings in the Raft log |
//! | `repair` | keeps the stores and the catalog equal; deletes and imports |
//! | `export` | files for people, and notices |
//! | `cluster_reader`, `copies`, `start` | reads from all origins; takes their copies; prepares the rows after a start |
//!
//! ```text
//!   publish ─▶ Recorder::begin ─▶ a subscription
//!   reading: twice a second, streams ─▶ segments ─▶ storing: files ─▶ copying: other origins
//!                                                                ├▶ uploading: an object store
//!                                                                └▶ catalog: the log ◀─▶ repair
//! ```
//!
//! The origin that carries a publish records it. After its loss the next one gets what the publisher's edge has kept,
//! begins with the segment that was being made, and makes the same segments from there on.
#![allow(
    missing_docs,
    reason = "only the other crates of the origin use these items"
)]

mod capture;
pub mod catalog;
mod cluster_reader;
mod copies;
mod export;
mod repair;
mod start;
mod store;

use std::io;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use model::StreamKey;
use node::problems::{LastError, Problems};
use parking_lot::Mutex;
use problems::{Code, Inspection};
use recording::quota::Level;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tracing::warn;

pub use self::capture::broadcasts::Broadcasts;
use self::capture::copying::Copying;
use self::capture::orders::Orders;
pub use self::capture::orders::{from_wire, to_wire};
use self::capture::progress::{Outcomes, SlowListing};
use self::capture::reading::Reader;
use self::capture::registry::{Shared, SubscriptionNumber};
use self::capture::storing::Storing;
use self::capture::teller::Teller;
use self::capture::uploading::Uploading;
pub use self::catalog::stream_named;
pub use self::cluster_reader::ClusterReader;
use self::export::files::Files;
use self::export::notices::{Notices, Sending};
pub use self::repair::{Reach, Repair};
pub use self::store::bucket::{Age, Bucket, Problem, Retries};
pub use self::store::folder::{Folder, Listed, Wanted};
use self::store::peers::Stores;
pub use self::store::vod_files;
use self::store::vod_files::VodFiles;
use hub::Hub;
use origin_config::Config;
use origin_config::limits::NOTES_MAX;
use origin_raft::{Leadership, RaftHandle};

/// How long the last segments may take to be written.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// How long they may take to be copied, and noted in the catalog.
const FINISH_TIMEOUT: Duration = Duration::from_secs(2);

/// What the name of a segment in the trash ends with. No scan takes such a file for a segment.
const TRASHED: &str = ".removed";

/// Clones are the same recorder.
#[derive(Clone)]
pub struct Recorder {
    shared: Arc<Shared>,
    folder: Folder,
    keep_free: u64,
    max_size: u64,
    remote: Option<Remote>,
    vod_files: Option<VodFiles>,
    threads: Arc<Mutex<Vec<JoinHandle<()>>>>,
    sending: Arc<Mutex<Option<Sending>>>,
    /// Writes files for people.
    files: Arc<Mutex<Option<JoinHandle<()>>>>,
    repair: Repair,
    token_fingerprint: Bytes,
    slow_listing: SlowListing,
    /// The repair, the follower of commands, the broadcasts, and the check for gaps.
    tasks: Arc<Mutex<JoinSet<()>>>,
    /// These end when they have copied and noted the last segment.
    finishing: Arc<Mutex<Vec<tokio::task::JoinHandle<()>>>>,
}

/// The object store, and what moves segments to it.
#[derive(Clone)]
struct Remote {
    bucket: Arc<Bucket>,
    uploading: Arc<Uploading>,
}

impl Recorder {
    /// Starts the threads. Files are written when there is something to record.
    pub fn start(
        config: &Config,
        hub: &Arc<Hub>,
        raft: &RaftHandle,
        lead: &watch::Receiver<Leadership>,
        problems: &Problems,
    ) -> io::Result<Self> {
        let watched = |code, key: &str| {
            let error = LastError::default();
            problems.watch_error(code, key.to_owned(), error.clone());
            error
        };
        let folder = Folder::new(config.recordings(), config.record.clone());
        let bucket = config.record.store.as_deref().map(Bucket::open);
        let bucket = bucket
            .transpose()
            .map_err(store::bucket::plain)?
            .map(Arc::new);
        // They were validated.
        let rules = Arc::new(config.record.rules().unwrap_or_default());
        let stores = Stores::new(raft.clone());
        let mut tasks = JoinSet::new();
        let setup = repair::Setup {
            raft: raft.clone(),
            lead: lead.clone(),
            stores: stores.clone(),
            folder: folder.clone(),
            bucket: bucket.clone(),
            rules: rules.clone(),
            settings: config.record.clone(),
            retention_error: watched(Code::RepairFailed, "retention"),
            error: watched(Code::RepairFailed, "repair"),
        };
        let repair = Repair::start(setup, &mut tasks);
        let former_rules = config.record.rules_for_undecided().unwrap_or_default();
        let deciding = capture::undecided::decide_all(raft.clone(), former_rules.clone());
        tasks.spawn(node::task::boxed(deciding));
        let remote = bucket.map(|bucket| {
            let uploading = Uploading::start(
                raft.clone(),
                folder.clone(),
                bucket.clone(),
                repair.clone(),
                watched(Code::UploadFailed, "record.store"),
            );
            let uploading = Arc::new(uploading);
            Remote { bucket, uploading }
        });
        let (notes, queue) = mpsc::channel(NOTES_MAX);
        let checking = repair.clone();
        let noting = node::task::spawn(catalog::write_notes(raft.clone(), queue, move |key| {
            checking.check(key);
        }));
        // Segments are safe in the store.
        let copies = config.record.copies;
        let copies = copies.or(remote.as_ref().map(|_| NonZeroU64::MIN));
        let (notices, sending) = Notices::start(
            config.record.notify_url.clone(),
            ClusterReader::new(raft.clone()),
        )
        .map_err(io::Error::other)?;
        let (copying, copier) = Copying::start(copies, stores, repair.clone());
        let gap_ms = u64::try_from(config.record.session_gap.as_millis()).unwrap_or(u64::MAX);
        let shared = Arc::new(Shared {
            notices: Mutex::new(Some(notices.clone())),
            output: hub.links().number_output(),
            on_request: config.record.on_request,
            rules: rules.clone(),
            orders: Orders::open(
                raft.clone(),
                config.folder().join("record-orders"),
                former_rules,
            )?,
            broadcasts: Broadcasts::new(raft.clone(), hub.clone(), folder.clone(), gap_ms),
            has_started: watch::Sender::default(),
            notes: notes.downgrade(),
            registry: Mutex::default(),
            fallbacks: Mutex::default(),
            held: Mutex::default(),
            unwritten: Mutex::default(),
            ready: Mutex::default(),
            tails: Mutex::default(),
            last: AtomicU32::new(0),
            is_over: AtomicBool::new(false),
            reader: Mutex::default(),
            outcomes: Outcomes::new(problems.clone()),
            gaps: Mutex::default(),
        });
        let (files, writer_of_files) = Files::start(
            rules,
            config.folder().join("record-files"),
            ClusterReader::new(raft.clone()),
            notices,
            watched(Code::FileFailed, "record.files"),
        )?;
        let told = Teller {
            files,
            shared: shared.clone(),
            hub: hub.clone(),
            copying,
            notes,
            repair: repair.clone(),
            remote: remote.clone(),
        };
        let (storing, writer) = Storing::start(folder.clone(), config.record.keep_free, told)?;
        let reader = Reader {
            shared: shared.clone(),
            hub: hub.clone(),
            storing,
        };
        let thread = std::thread::Builder::new().name("recorder".into());
        let thread = thread.spawn(move || reader.run())?;
        *shared.reader.lock() = Some(thread.thread().clone());
        let this = Self {
            shared,
            folder,
            keep_free: config.record.keep_free,
            max_size: config.record.max_size,
            remote,
            vod_files: (config.vod.folder.is_some() || config.apps.folder.is_some())
                .then(|| VodFiles::new(config)),
            threads: Arc::new(Mutex::new(vec![thread, writer])),
            sending: Arc::new(Mutex::new(Some(sending))),
            files: Arc::new(Mutex::new(writer_of_files)),
            repair,
            token_fingerprint: config.admin.fingerprint().into(),
            slow_listing: SlowListing::default(),
            tasks: Arc::new(Mutex::new(tasks)),
            finishing: Arc::new(Mutex::new(vec![copier, noting])),
        };
        this.start_tasks(hub, raft, lead.clone());
        Ok(this)
    }

    fn start_tasks(&self, hub: &Arc<Hub>, raft: &RaftHandle, lead: watch::Receiver<Leadership>) {
        let follow = self.clone().follow_orders(hub.clone(), raft.clone());
        let check = self
            .shared
            .clone()
            .check_gaps(ClusterReader::new(raft.clone()));
        let mut tasks = self.tasks.lock();
        tasks.spawn(node::task::boxed(self.clone().catch_up(raft.clone())));
        tasks.spawn(node::task::boxed(follow));
        tasks.spawn(node::task::boxed(check));
        let this = self.clone();
        tasks.spawn(node::task::boxed(async move {
            let broadcasts = this.broadcasts();
            tokio::join!(
                broadcasts.store_for_ever(&this.repair),
                broadcasts.prune_for_ever(lead)
            );
        }));
    }

    /// Compares the progress of recordings and of their copies with the clock.
    pub fn inspect(&self, hub: &Hub, inspection: &mut Inspection) {
        let shared = &self.shared;
        shared
            .outcomes
            .inspect(|key| hub.publication(key).is_some(), inspection);
        shared.inspect_gaps(inspection);
        self.repair.report.inspect(inspection);
        self.slow_listing.inspect(inspection);
        self.inspect_quota(inspection);
        let mut registry = shared.registry.lock();
        let reads = shared.ready.lock().reads.clone();
        let unwritten = shared.unwritten.lock();
        for (key, entry) in registry.iter_mut().filter(|(_, it)| !it.is_stopped) {
            let (reads, waiting) = (reads.get(&entry.id), unwritten.get(key));
            entry.counts.inspect(
                key,
                *reads.unwrap_or(&0),
                *waiting.unwrap_or(&0),
                inspection,
            );
        }
    }

    fn inspect_quota(&self, inspection: &mut Inspection) {
        let level = self.folder.quota().level();
        let (code, how_far, effect) = match level {
            Level::Roomy => return,
            Level::NearlyFull => (Code::DiskLow, "nearly reached", "will stop"),
            Level::Full => (Code::DiskFull, "reached", "has stopped"),
        };
        let limit = node::config::format_bytes(self.max_size);
        let cause = format!(
            "The recordings have {how_far} record.max_size, which is {limit}. Recording {effect} at this origin."
        );
        inspection.find_here(code, "record.max_size", &cause);
    }

    /// Keeps the stores and the catalog equal.
    pub const fn repair(&self) -> &Repair {
        &self.repair
    }

    /// The publishes that this origin carries, with their broadcasts.
    pub fn broadcasts(&self) -> &Broadcasts {
        &self.shared.broadcasts
    }

    /// Identifies this origin's admin token, by which edges check tickets.
    pub fn token_fingerprint(&self) -> Bytes {
        self.token_fingerprint.clone()
    }

    /// Lists the folder of a stream for a reader. Blocks.
    pub fn listing(&self, key: &StreamKey, wanted: &Wanted) -> io::Result<Listed> {
        let began = Instant::now();
        let listed = self.folder.listing(key, wanted);
        self.slow_listing.note(key, began.elapsed());
        listed
    }

    /// The files.
    pub const fn folder(&self) -> &Folder {
        &self.folder
    }

    /// The VOD files, if there is a folder for them.
    pub const fn vod_files(&self) -> Option<&VodFiles> {
        self.vod_files.as_ref()
    }

    /// The object store, if there is one.
    pub fn bucket(&self) -> Option<&Arc<Bucket>> {
        self.remote.as_ref().map(|remote| &remote.bucket)
    }

    /// Whether a recording keeps its old segments. A bucket may have a lifecycle rule.
    pub fn keeps_all(&self, key: &StreamKey) -> bool {
        let max_age = self.repair().context.max_age(key);
        max_age.is_zero() && self.remote.is_none()
    }

    /// Writes what there is, and ends.
    pub async fn stop(self) {
        std::mem::take(&mut *self.tasks.lock());
        self.shared.is_over.store(true, Ordering::Relaxed);
        self.shared.wake_reader();
        let threads = std::mem::take(&mut *self.threads.lock());
        let ended = node::task::spawn_blocking(move || {
            for thread in threads {
                let _ = thread.join();
            }
        });
        if tokio::time::timeout(STOP_TIMEOUT, ended).await.is_err() {
            warn!("the disk is too slow: the last seconds of recordings are lost");
        }
        let finishing = std::mem::take(&mut *self.finishing.lock());
        let finished = futures_util::future::join_all(finishing);
        // The repair makes up for what is left.
        let _ = tokio::time::timeout(FINISH_TIMEOUT, finished).await;
        let files = self.files.lock().take();
        if let Some(thread) = files {
            let ended = node::task::spawn_blocking(move || thread.join());
            if tokio::time::timeout(export::files::STOP_TIMEOUT, ended)
                .await
                .is_err()
            {
                warn!("the last files of recordings are written after the next start");
            }
        }
        // Nobody has more to tell.
        self.shared.notices.lock().take();
        let sending = self.sending.lock().take();
        if let Some(sending) = sending
            && tokio::time::timeout(STOP_TIMEOUT, sending.finish())
                .await
                .is_err()
        {
            warn!("record.notify_url was not told about the last recordings");
        }
        if let Some(remote) = self.remote {
            let finished = tokio::time::timeout(STOP_TIMEOUT, remote.uploading.finish());
            if finished.await.is_err() {
                warn!("the last segments of recordings are uploaded after the next start");
            }
        }
    }
}

/// A name for the files about a stream. The name of one stream may be a prefix of another.
fn hashed_name(key: &StreamKey) -> String {
    let hash = access::issued::hash(&key.to_string());
    format!(
        "{:032x}",
        hash.first_chunk().copied().map_or(0, u128::from_be_bytes)
    )
}
