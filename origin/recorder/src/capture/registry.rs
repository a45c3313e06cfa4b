//! The streams that this origin records, as the hub, the threads and the readers share them.

use std::collections::{BTreeMap, HashMap, VecDeque, btree_map};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread::Thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use fabric::v1::recorded::State;
use media::Cursor;
use model::{Epoch, RecordMode, StreamKey};
use parking_lot::Mutex;
use recording::{Finished, Gaps, Segment};
use tokio::sync::{mpsc, watch};
use tracing::{info, warn};

use crate::capture::orders::Orders;
use crate::capture::progress::{Counts, Outcomes};
use crate::capture::tails::Tail;
use crate::catalog::Note;
use crate::export::notices::{Event, Notices};
use crate::{Broadcasts, Recorder};
use hub::Hub;
use hub::stream::{OnLink, Output, OutputId, SharedStream, SubscribeRequest, SubscriberId};
use origin_config::Rules;
use origin_config::limits::PAST_MS_MAX;

/// How long the newest segment of a recording is shown after an edge has asked for it.
const FOLLOWED_TIME: Duration = Duration::from_secs(5);

/// How many states of the newest segment can be read: edges ask for one within 2 s. They share their memory.
const NEWEST_KEPT: usize = 4;

/// The number of a recorded stream.
pub(crate) type SubscriptionNumber = u32;

/// What the threads and the links share. The registry is locked before the hub, and `ready` after it.
pub(crate) struct Shared {
    pub(crate) output: OutputId,
    pub(crate) on_request: bool,
    pub(crate) rules: Arc<Rules>,
    pub(crate) orders: Orders,
    /// See [`Recorder::has_started`].
    pub(crate) has_started: watch::Sender<bool>,
    pub(crate) broadcasts: Broadcasts,
    pub(crate) notes: mpsc::WeakSender<(StreamKey, Note)>,
    pub(crate) notices: Mutex<Option<Notices>>,
    pub(crate) registry: Mutex<BTreeMap<StreamKey, Entry>>,
    /// The publishes that are fallbacks.
    pub(crate) fallbacks: Mutex<BTreeMap<StreamKey, Epoch>>,
    /// The streams that are not read until a read barrier is over, each with the number of such barriers. Locked after the registry.
    pub(crate) held: Mutex<BTreeMap<StreamKey, usize>>,
    /// How many complete segments of a stream are being written, and cannot be listed yet. Locked last.
    pub(crate) unwritten: Mutex<BTreeMap<StreamKey, usize>>,
    pub(crate) ready: Mutex<Ready>,
    /// Tails that the reading thread has yet to take.
    pub(crate) tails: Mutex<Vec<Tail>>,
    pub(crate) last: AtomicU32,
    pub(crate) is_over: AtomicBool,
    pub(crate) reader: Mutex<Option<Thread>>,
    pub(crate) outcomes: Outcomes,
    pub(crate) gaps: Mutex<Gaps>,
}

/// A stream that is recorded.
pub(crate) struct Entry {
    pub(crate) id: SubscriptionNumber,
    /// It is recorded no longer, and the thread has yet to end it.
    pub(crate) is_stopped: bool,
    /// The stop came while the stream was [held](Recorder::hold), so the unread frames may be from after the stop.
    pub(crate) drops_unread: bool,
    /// When an edge asked last for what there is of the newest segment, and that, a few times.
    pub(crate) followed_at: Option<Instant>,
    pub(crate) newest: VecDeque<Finished>,
    /// How each publish continues the recording.
    pub(crate) modes: BTreeMap<Epoch, RecordMode>,
    /// The publication that is told about it, and what it was told.
    pub(crate) by: OnLink,
    pub(crate) told: State,
    pub(crate) counts: Counts,
}

#[derive(Default)]
pub(crate) struct Ready {
    pub(crate) streams: HashMap<SubscriptionNumber, Arc<SharedStream>>,
    pub(crate) ids: Vec<SubscriptionNumber>,
    /// How often each stream has had something to read.
    pub(crate) reads: HashMap<SubscriptionNumber, u64>,
}

impl Recorder {
    /// This origin carries a publish from now on. Records it if its publisher wants that, the configuration, or an
    /// operator.
    pub(crate) fn begin(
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
            drops_unread: false,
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
}

impl Shared {
    pub(crate) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    pub(crate) fn wake_reader(&self) {
        if let Some(reader) = &*self.reader.lock() {
            reader.unpark();
        }
    }

    pub(crate) fn notify(&self, key: &StreamKey, epoch: Epoch, event: Event) {
        if let Some(notices) = &*self.notices.lock() {
            notices.push(key, epoch, event);
        }
    }

    /// Tells a publisher whether it is recorded, if that has changed. `failure` says why it is not.
    pub(crate) fn tell(&self, hub: &Hub, key: &StreamKey, state: State, failure: Option<String>) {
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
    pub(crate) fn is_followed(&self, key: &StreamKey) -> bool {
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
    pub(crate) fn note_complete(&self, key: &StreamKey) {
        *self.unwritten.lock().entry(key.clone()).or_default() += 1;
    }

    /// Such a segment is written, or cannot be.
    pub(crate) fn note_handled(&self, key: &StreamKey) {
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
    pub(crate) fn show(&self, key: &StreamKey, newest: Finished) {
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
    pub(crate) fn take_ready(&self) -> Vec<(SubscriptionNumber, Arc<SharedStream>)> {
        let mut ready = self.ready.lock();
        let ids = std::mem::take(&mut ready.ids);
        ids.into_iter()
            .filter_map(|id| Some((id, ready.streams.get(&id)?.clone())))
            .collect()
    }

    /// How a publish continues the recording; `None` if it is not recorded.
    pub(crate) fn mode(&self, key: &StreamKey, epoch: Epoch) -> Option<RecordMode> {
        let mut registry = self.registry.lock();
        let modes = &mut registry.get_mut(key)?.modes;
        // Older ones are over.
        *modes = modes.split_off(&epoch);
        modes.get(&epoch).copied()
    }

    /// Records a stream no longer.
    pub(crate) fn stop(&self, hub: &Hub, key: &StreamKey) {
        let mut registry = self.registry.lock();
        if let Some(entry) = registry.get_mut(key) {
            entry.is_stopped = true;
            entry.drops_unread |= self.is_held(key);
            hub.links().notify_recorded(entry.by, State::Off);
            self.ready.lock().ids.push(entry.id);
            self.wake_reader();
        }
    }

    /// Ends a subscription if the stream is not published any more, or an operator has stopped its recording. Returns
    /// whether it ended.
    pub(crate) fn leave(&self, hub: &Hub, stream: &Arc<SharedStream>, by: SubscriberId) -> bool {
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

    /// See [`Recorder::hold`].
    pub(crate) fn is_held(&self, key: &StreamKey) -> bool {
        self.held.lock().contains_key(key)
    }

    /// See [`Entry::drops_unread`].
    pub(crate) fn drops_unread(&self, key: &StreamKey, id: SubscriptionNumber) -> bool {
        let registry = self.registry.lock();
        (registry.get(key)).is_some_and(|entry| entry.id == id && entry.drops_unread)
    }

    /// Whether an operator has stopped this recording.
    pub(crate) fn is_stopped(&self, key: &StreamKey, id: SubscriptionNumber) -> bool {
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
