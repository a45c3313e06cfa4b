//! Records streams. A recorder is one more output of them, so it costs publishers and viewers nothing.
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

mod broadcasts;
mod bucket;
pub mod catalog;
mod cluster_reader;
mod commands;
mod copies;
mod copying;
mod files;
mod folder;
mod gaps;
mod notices;
mod orders;
mod progress;
mod reading;
mod repair;
mod start;
mod stores;
mod storing;
mod tails;
mod teller;
mod traces;
mod uploading;
pub mod vod_files;

use std::collections::{BTreeMap, HashMap, VecDeque, btree_map};
use std::io;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread::{JoinHandle, Thread};
use std::time::{Duration, Instant};

use bytes::Bytes;
use fabric::v1::recorded::State;
use media::Cursor;
use model::{Epoch, RecordMode, StreamKey};
use node::problems::{LastError, Problems};
use parking_lot::Mutex;
use problems::{Code, Inspection};
use recording::{Finished, Gaps, Segment};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tracing::{info, warn};

pub use self::broadcasts::Broadcasts;
pub use self::bucket::{Age, Bucket, Problem, Retries};
use self::catalog::Note;
pub use self::catalog::stream_named;
pub use self::cluster_reader::ClusterReader;
use self::copying::Copying;
use self::files::Files;
pub use self::folder::{Folder, Listed, Wanted};
use self::notices::{Event, Notices, Sending};
use self::orders::Orders;
pub use self::orders::{from_wire, to_wire};
use self::progress::{Counts, Outcomes, SlowListing};
use self::reading::Reader;
pub use self::repair::Repair;
use self::stores::Stores;
use self::storing::Storing;
use self::teller::Teller;
use self::uploading::Uploading;
use crate::vod_files::VodFiles;
use hub::Hub;
use hub::stream::{OnLink, Output, OutputId, SharedStream, SubscribeRequest, SubscriberId};
use origin_config::limits::{NOTES_MAX, PAST_MS_MAX};
use origin_config::{Config, Rules};
use origin_raft::{Leadership, RaftHandle};

/// How long the last segments may take to be written.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// How long they may take to be copied, and noted in the catalog.
const FINISH_TIMEOUT: Duration = Duration::from_secs(2);

/// How long the newest segment of a recording is shown after an edge has asked for it.
const FOLLOWED_TIME: Duration = Duration::from_secs(5);

/// How many states of the newest segment can be read: edges ask for one within 2 s. They share their memory.
const NEWEST_KEPT: usize = 4;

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

/// The number of a recorded stream.
type SubscriptionNumber = u32;

/// What the threads and the links share. The registry is locked before the hub, and `ready` after it.
struct Shared {
    output: OutputId,
    on_request: bool,
    rules: Arc<Rules>,
    orders: Orders,
    /// See [`Recorder::has_started`].
    has_started: watch::Sender<bool>,
    broadcasts: Broadcasts,
    notes: mpsc::WeakSender<(StreamKey, Note)>,
    notices: Mutex<Option<Notices>>,
    registry: Mutex<BTreeMap<StreamKey, Entry>>,
    /// The publishes that are fallbacks.
    fallbacks: Mutex<BTreeMap<StreamKey, Epoch>>,
    /// How many complete segments of a stream are being written, and cannot be listed yet. Locked last.
    unwritten: Mutex<BTreeMap<StreamKey, usize>>,
    ready: Mutex<Ready>,
    /// Tails that the reading thread has yet to take.
    tails: Mutex<Vec<tails::Tail>>,
    last: AtomicU32,
    is_over: AtomicBool,
    reader: Mutex<Option<Thread>>,
    outcomes: Outcomes,
    gaps: Mutex<Gaps>,
}

/// A stream that is recorded.
struct Entry {
    id: SubscriptionNumber,
    /// It is recorded no longer, and the thread has yet to end it.
    is_stopped: bool,
    /// When an edge asked last for what there is of the newest segment, and that, a few times.
    followed_at: Option<Instant>,
    newest: VecDeque<Finished>,
    /// How each publish continues the recording.
    modes: BTreeMap<Epoch, RecordMode>,
    /// The publication that is told about it, and what it was told.
    by: OnLink,
    told: State,
    counts: Counts,
}

#[derive(Default)]
struct Ready {
    streams: HashMap<SubscriptionNumber, Arc<SharedStream>>,
    ids: Vec<SubscriptionNumber>,
    /// How often each stream has had something to read.
    reads: HashMap<SubscriptionNumber, u64>,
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
        let bucket = bucket.transpose().map_err(bucket::plain)?.map(Arc::new);
        // They were validated.
        let rules = Arc::new(config.record.rules().unwrap_or_default());
        let stores = Stores::new(raft.clone());
        let repair = Repair::new(repair::Setup {
            raft: raft.clone(),
            lead: lead.clone(),
            stores: stores.clone(),
            folder: folder.clone(),
            bucket: bucket.clone(),
            rules: rules.clone(),
            settings: config.record.clone(),
            retention_error: watched(Code::RepairFailed, "retention"),
            error: watched(Code::RepairFailed, "repair"),
        });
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
            orders: Orders::open(raft.clone(), config.folder().join("record-orders"))?,
            broadcasts: Broadcasts::new(raft.clone(), hub.clone(), folder.clone(), gap_ms),
            has_started: watch::Sender::default(),
            notes: notes.downgrade(),
            registry: Mutex::default(),
            fallbacks: Mutex::default(),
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
                .then(|| VodFiles::new(config.vod.folder.clone(), config.apps.folder.clone())),
            threads: Arc::new(Mutex::new(vec![thread, writer])),
            sending: Arc::new(Mutex::new(Some(sending))),
            files: Arc::new(Mutex::new(writer_of_files)),
            repair,
            token_fingerprint: config.admin.fingerprint().into(),
            slow_listing: SlowListing::default(),
            tasks: Arc::default(),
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
                broadcasts.rehearse_for_ever(lead.clone()),
                broadcasts.prune_for_ever(lead)
            );
        }));
        self.repair.run(&mut tasks);
    }

    /// Compares the progress of recordings and of their copies with the clock.
    pub fn inspect(&self, hub: &Hub, inspection: &mut Inspection) {
        let shared = &self.shared;
        shared
            .outcomes
            .inspect(|key| hub.publication(key).is_some(), inspection);
        shared.inspect_gaps(inspection);
        self.repair.inspect(inspection);
        self.slow_listing.inspect(inspection);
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

    /// This origin carries a publish from now on. Records it if its publisher wants that, the configuration, or an
    /// operator.
    fn begin(
        &self,
        hub: &Hub,
        key: &StreamKey,
        epoch: Epoch,
        by: OnLink,
        wanted: Option<RecordMode>,
    ) {
        if key.is_rendition() || self.is_fallback(key, epoch) {
            return;
        }
        let shared = &self.shared;
        match shared.orders.about(key) == Some(false)
            && (wanted.is_some() || shared.rules.of(key).is_recorded)
            && !shared.orders.has_channel(key)
        {
            true => shared.outcomes.turned_off(key),
            false => shared.outcomes.reconsider(key),
        }
        let mode = match (self.mode_for(key, wanted), wanted) {
            (Some(mode), _) => mode,
            (None, Some(_)) => return hub.links().notify_recorded(by, State::Off),
            (None, None) => return,
        };
        shared.broadcasts.note_recorded(key, epoch);
        let mut registry = shared.registry.lock();
        if let Some(entry) = registry.get_mut(key)
            && !entry.is_stopped
        {
            // An operator may want what is recorded already.
            if let btree_map::Entry::Vacant(new) = entry.modes.entry(epoch) {
                new.insert(mode);
                shared.notify(key, epoch, Event::Begin);
            }
            entry.by = by;
            return hub.links().notify_recorded(by, entry.told);
        }
        let id = shared.last.fetch_add(1, Ordering::Relaxed);
        let subscriber = SubscriberId {
            output: shared.output,
            id,
        };
        let request = SubscribeRequest {
            resume: None,
            join: Cursor::from_tail(),
            past_ms: PAST_MS_MAX.into(),
            // The thread reads everything, or is too slow and skips.
            credit: u64::MAX,
        };
        let output: Arc<dyn Output> = shared.clone();
        let state = match hub.subscribe(subscriber, key.clone(), &request, output) {
            Ok(_) => State::Recording,
            Err(refusal) => {
                warn!(stream = %key, why = refusal.text, "cannot record");
                drop(registry);
                shared.outcomes.refused(key, refusal.text);
                return hub.links().notify_recorded(by, State::Failed);
            }
        };
        info!(stream = %key, replaces = mode == RecordMode::Replace, "recording");
        let entry = Entry {
            id,
            is_stopped: false,
            followed_at: None,
            newest: VecDeque::new(),
            modes: BTreeMap::from([(epoch, mode)]),
            by,
            told: state,
            counts: Counts::default(),
        };
        registry.insert(key.clone(), entry);
        shared.notify(key, epoch, Event::Begin);
        hub.links().notify_recorded(by, state);
        shared.wake_reader();
    }

    /// What there is of the segment that is being made, for players that follow a recording.
    pub fn newest(&self, key: &StreamKey) -> Option<Segment> {
        let mut registry = self.shared.registry.lock();
        let entry = registry.get_mut(key)?;
        entry.followed_at = Some(Instant::now());
        let newest = entry.newest.back().map(|newest| newest.segment);
        if newest.is_none() {
            self.shared.ready.lock().ids.push(entry.id);
            self.shared.wake_reader();
        }
        newest
    }

    /// The file of such a segment.
    pub fn read_newest(&self, key: &StreamKey, segment: &Segment) -> Option<Bytes> {
        let registry = self.shared.registry.lock();
        let mut known = registry.get(key)?.newest.iter();
        let found = known.find(|it| it.segment == *segment)?.clone();
        drop(registry);
        Some(found.data.concat().into())
    }

    /// Whether a recording keeps its old segments. A bucket may have a lifecycle rule.
    pub fn keeps_all(&self, key: &StreamKey) -> bool {
        let max_age = self.repair().max_age(key);
        max_age.is_zero() && self.max_size == 0 && self.remote.is_none()
    }

    /// Whether a stream is being recorded.
    pub fn records(&self, key: &StreamKey) -> bool {
        let registry = self.shared.registry.lock();
        registry.get(key).is_some_and(|entry| !entry.is_stopped)
    }

    /// Whether a recording has ended, and its last segments cannot be listed yet.
    pub fn is_finishing(&self, key: &StreamKey) -> bool {
        match self.shared.registry.lock().get(key) {
            Some(entry) => entry.is_stopped,
            None => self.shared.unwritten.lock().contains_key(key),
        }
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
            if tokio::time::timeout(files::STOP_TIMEOUT, ended)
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

impl Shared {
    fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    fn wake_reader(&self) {
        if let Some(reader) = &*self.reader.lock() {
            reader.unpark();
        }
    }

    fn notify(&self, key: &StreamKey, epoch: Epoch, event: Event) {
        if let Some(notices) = &*self.notices.lock() {
            notices.push(key, epoch, event);
        }
    }

    /// Tells a publisher whether it is recorded, if that has changed. `failure` says why it is not.
    fn tell(&self, hub: &Hub, key: &StreamKey, state: State, failure: Option<String>) {
        let mut registry = self.registry.lock();
        let Some(entry) = registry.get_mut(key) else {
            return;
        };
        entry.counts.failure = failure;
        if std::mem::replace(&mut entry.told, state) != state {
            hub.links().notify_recorded(entry.by, state);
        }
    }

    /// Whether players follow a recording.
    fn is_followed(&self, key: &StreamKey) -> bool {
        let mut registry = self.registry.lock();
        let Some(entry) = registry.get_mut(key) else {
            return false;
        };
        let is_followed = entry
            .followed_at
            .is_some_and(|at| at.elapsed() < FOLLOWED_TIME);
        if !is_followed {
            entry.newest.clear();
        }
        is_followed
    }

    /// A complete segment is about to be written.
    fn note_complete(&self, key: &StreamKey) {
        *self.unwritten.lock().entry(key.clone()).or_default() += 1;
    }

    /// Such a segment is written, or cannot be.
    fn note_handled(&self, key: &StreamKey) {
        let mut registry = self.registry.lock();
        if let Some(entry) = registry.get_mut(key) {
            entry.counts.handled += 1;
        }
        let mut unwritten = self.unwritten.lock();
        match unwritten.get_mut(key) {
            Some(count @ 2..) => *count -= 1,
            Some(_) | None => drop(unwritten.remove(key)),
        }
    }

    /// There is more of the newest segment. It is not shown before the one in front of it is written: players would leave that
    /// out.
    fn show(&self, key: &StreamKey, newest: Finished) {
        let mut registry = self.registry.lock();
        if let Some(entry) = registry.get_mut(key)
            && !self.unwritten.lock().contains_key(key)
        {
            if entry.newest.len() >= NEWEST_KEPT {
                entry.newest.pop_front();
            }
            entry.newest.push_back(newest);
        }
    }

    /// The streams with something to read.
    fn take_ready(&self) -> Vec<(SubscriptionNumber, Arc<SharedStream>)> {
        let mut ready = self.ready.lock();
        let ids = std::mem::take(&mut ready.ids);
        ids.into_iter()
            .filter_map(|id| Some((id, ready.streams.get(&id)?.clone())))
            .collect()
    }

    /// How a publish continues the recording; `None` if it is not recorded.
    fn mode(&self, key: &StreamKey, epoch: Epoch) -> Option<RecordMode> {
        let mut registry = self.registry.lock();
        let modes = &mut registry.get_mut(key)?.modes;
        // Older ones are over.
        *modes = modes.split_off(&epoch);
        modes.get(&epoch).copied()
    }

    /// Records a stream no longer.
    fn stop(&self, hub: &Hub, key: &StreamKey) {
        let mut registry = self.registry.lock();
        if let Some(entry) = registry.get_mut(key) {
            entry.is_stopped = true;
            hub.links().notify_recorded(entry.by, State::Off);
            self.ready.lock().ids.push(entry.id);
            self.wake_reader();
        }
    }

    /// Ends a subscription if the stream is not published any more, or an operator has stopped its recording. Returns
    /// whether it ended.
    fn leave(&self, hub: &Hub, stream: &Arc<SharedStream>, by: SubscriberId) -> bool {
        let mut registry = self.registry.lock();
        let entry = registry.get(stream.key()).filter(|entry| entry.id == by.id);
        if entry.is_some_and(|entry| !entry.is_stopped) && hub.is_held(stream) {
            return false;
        }
        if entry.is_some() {
            registry.remove(stream.key());
        }
        hub.unsubscribe(stream, by);
        true
    }

    /// Whether an operator has stopped this recording.
    fn is_stopped(&self, key: &StreamKey, id: SubscriptionNumber) -> bool {
        let registry = self.registry.lock();
        let entry = registry.get(key).filter(|entry| entry.id == id);
        entry.is_none_or(|entry| entry.is_stopped)
    }
}

impl Output for Shared {
    fn attached(&self, id: u32, stream: Arc<SharedStream>) {
        let mut ready = self.ready.lock();
        ready.streams.insert(id, stream);
        ready.reads.insert(id, 0);
    }

    fn ready(&self, id: u32) {
        let mut ready = self.ready.lock();
        ready.ids.push(id);
        if let Some(reads) = ready.reads.get_mut(&id) {
            *reads += 1;
        }
    }

    fn hurry(&self) {
        self.wake_reader();
    }

    fn is_link(&self) -> bool {
        false
    }

    fn detached(&self, id: u32) {
        let mut ready = self.ready.lock();
        ready.streams.remove(&id);
        ready.reads.remove(&id);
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
