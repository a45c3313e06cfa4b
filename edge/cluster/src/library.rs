//! Recordings, as this edge finds them at the origins.
//!
//! Each origin has some segments of a recording, so all are asked, and the answers are joined. Segments that are played are
//! kept in memory for others. All of that happens in threads of its own: live streams do not wait for recordings.

mod files;
mod folds;
mod kept;
mod listing;
mod marks;
mod pause;

use std::collections::HashMap;
use std::fmt;
use std::hash::Hash;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use api::input::StreamPath;
use api::routes::DeleteRecording;
use api::{ApiReply, Route as _};
use bytes::BytesMut;
use fabric::v1::recordings_client::RecordingsClient;
use fabric::v1::{SegmentData, SegmentQuery};
use model::{Epoch, StreamKey};
use node::budget::{Account, Budget, Short};
use node::origins::{Origin, OriginList, ask_any};
use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
pub use recording::Entry;
use recording::broadcast::Broadcast;
use recording::limits::FILE_BYTES_MAX;
pub use recording::sessions::Audience;
use recording::sessions::{CACHED_FOR, Grouping, Session};
use recording::{Content, Damage, Segment, Timeline};
use relay::route::preference;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::{Code, Status, Streaming};
use tracing::{debug, warn};

pub use self::files::Exported;
use self::files::Files;
use self::folds::Unfolding;
use self::kept::Segments;
pub use self::kept::{InUse, Loaded};
use self::listing::Listing;
use self::marks::KnownMarks;
use super::operate::{self, CALL_TIMEOUT, Chosen};
use edge_config::limits::{CacheSize, RECORDINGS_KNOWN, TIMELINES_CACHE};
use edge_observe::trace::Fault;

/// How long an origin may take to answer.
const PATIENCE: Duration = Duration::from_secs(2);

/// How long an origin may read a VOD file, or list an object store, before it can be played.
const PREPARING_PATIENCE: Duration = Duration::from_secs(20);

/// How often the origin is asked meanwhile.
const PREPARING_AGAIN: Duration = Duration::from_millis(200);

/// How long an origin may take to begin sending a segment, and again to send all of it.
const SEGMENT_TIMEOUT: Duration = Duration::from_secs(5);

/// For how long an answer counts for others who ask.
const FRESH: Duration = CACHED_FOR;

/// How often origins are asked for all segments. Files may have been removed or added.
const WHOLE_EVERY: Duration = Duration::from_secs(60);

/// A recording, as the origins know it now.
#[derive(Clone, Debug, Default)]
pub struct Found {
    /// Its segments, with [folds](recording::Outline) if the recording is long. There is no recording if it has none.
    pub timeline: Arc<Timeline>,
    /// The same with what there is of the segment that is being made, for players that follow the recording.
    pub newest: Arc<Timeline>,
    /// Divides both into sessions.
    pub grouping: Grouping,
    /// The stream is published.
    pub is_live: bool,
    /// An origin records it.
    pub is_recorded: bool,
    /// The epoch of the stream's newest publish, which may have no recording segment yet.
    pub last_publish: Epoch,
    /// More segments will follow.
    pub is_growing: bool,
    /// There is a VOD file or recording of this name that cannot be played, and why. The timeline is empty then.
    pub unplayable: Option<Arc<str>>,
    /// The lookup has failed, and may succeed later. `unplayable` has the reason, or is `None` if no origin has answered.
    pub is_unavailable: bool,
    /// The timelines may lack segments.
    pub lack: Option<Lack>,
}

/// Why a recording may have more than was found.
#[derive(Clone, Copy, Debug)]
pub struct Lack {
    pub why: &'static str,
    /// The catalog lists a later end.
    pub is_at_end: bool,
}

/// Why a segment cannot be loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Missing {
    /// No origin has it, or it is damaged.
    Gone,
    /// An origin that may have it does not answer.
    Origin,
    /// The object store fails.
    Store,
    /// The process cannot afford it now.
    Memory(Short),
}

impl Found {
    /// Only the session that a viewer means.
    pub fn of_session(self, which: recording::sessions::Which) -> Self {
        // The two timelines end with different sessions until a new broadcast has a finished segment.
        let latest = || Some(self.grouping.find(&self.timeline, None)?.id());
        let which = which.or_else(latest);
        let of = |timeline| {
            let session = self.grouping.find(timeline, which);
            let alone = session.as_ref().map(Session::timeline).unwrap_or_default();
            (Arc::new(alone), session.is_some_and(|it| it.is_last))
        };
        let ((timeline, _), (newest, is_last)) = (of(&self.timeline), of(&self.newest));
        self.narrowed(timeline, newest, is_last)
    }

    /// The ID of the session that is being recorded. `None` until the present publish has a finished segment.
    pub fn current_session(&self) -> Option<Epoch> {
        let sessions = self.grouping.sessions(&self.timeline);
        let last = sessions.iter().find(|it| it.is_last)?;
        let has_ended = last.broadcast.is_some_and(Broadcast::awaits_successor);
        (self.is_recorded && last.last_epoch() == self.last_publish && !has_ended)
            .then(|| last.id())
    }

    /// Bytes of its timelines.
    pub fn memory(&self) -> u64 {
        let of = |timeline: &Timeline| size_of_val(timeline.entries()) as u64;
        of(&self.newest)
            + u64::from(!Arc::ptr_eq(&self.timeline, &self.newest)) * of(&self.timeline)
    }

    /// What an audience may get.
    fn for_audience(&self, audience: Audience) -> Self {
        let (newest, has_last) = self.grouping.for_audience(&self.newest, audience);
        let timeline = match Arc::ptr_eq(&self.timeline, &self.newest) {
            true => newest.clone(),
            false => self.grouping.for_audience(&self.timeline, audience).0,
        };
        self.clone().narrowed(timeline, newest, has_last)
    }

    /// Some sessions of the recording. Only the last session can grow.
    fn narrowed(self, timeline: Arc<Timeline>, newest: Arc<Timeline>, has_last: bool) -> Self {
        Self {
            timeline,
            newest,
            is_recorded: self.is_recorded && has_last,
            is_growing: self.is_growing && has_last,
            ..self
        }
    }

    /// Why there is nothing to play. `is_cut_off`: the edge has lost all origins.
    pub fn why_nothing(&self, is_cut_off: bool) -> Fault {
        match &self.unplayable {
            Some(why) if self.is_unavailable => Fault::new("unavailable", why.to_string()),
            Some(why) => Fault::new("unplayable", why.to_string()),
            None if is_cut_off || self.is_unavailable => Fault::CUT_OFF,
            None => Fault::NOT_RECORDED,
        }
    }
}

impl From<Missing> for Fault {
    fn from(missing: Missing) -> Self {
        match missing {
            Missing::Gone => Self::new("not_found", "No origin has this segment of the recording."),
            Missing::Origin => Self::new(
                Self::CUT_OFF.kind,
                "An origin that may have the recording does not answer.",
            ),
            Missing::Store => Self::new("unavailable", "The object store is unavailable."),
            Missing::Memory(short) => short.into(),
        }
    }
}

/// What is known of a recording.
struct Known {
    listing: Listing,
    /// With what there is of the segment that is being made.
    follows: bool,
    at: Instant,
    /// When all origins have listed all of their segments.
    whole_at: Option<Instant>,
}

/// Finds and loads recordings. Clones are the same.
#[derive(Clone)]
pub struct Library(Arc<Shelves>);

struct Shelves {
    origins: OriginList,
    /// Started with the first question.
    thread: OnceLock<Thread>,
    known: Mutex<HashMap<StreamKey, Arc<tokio::sync::Mutex<Option<Known>>>>>,
    /// Bytes by which the timelines in `known` have grown since it was last emptied, and how many they may have.
    known_bytes: AtomicU64,
    known_max: u64,
    segments: Arc<Segments>,
    files: Files,
    unfolding: Unfolding,
    marks: KnownMarks,
}

impl fmt::Debug for Library {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Library").finish_non_exhaustive()
    }
}

/// The library's runtime, which any task may drop.
struct Thread(Option<Runtime>);

impl Drop for Thread {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// What is kept counts by its bytes.
#[derive(Clone)]
pub struct Bytes;

/// A cache whose size follows the memory limit. It has one shard, because a shard keeps nothing that is larger than its part.
pub fn cache<K: Eq + Hash, V: Clone, W: Weighter<K, V> + Clone>(
    budget: &Budget,
    size: CacheSize,
    weighter: W,
) -> Cache<K, V, W> {
    let options = quick_cache::OptionsBuilder::new()
        .shards(1)
        .estimated_items_capacity(256)
        .weight_capacity(budget.cache(size.part, size.max))
        .build();
    let Ok(options) = options else {
        unreachable!("both capacities are set");
    };
    Cache::with_options(options, weighter, Default::default(), Default::default())
}

impl Library {
    /// The recordings of these origins.
    pub fn new(origins: &OriginList, budget: &Budget) -> Self {
        Self(Arc::new(Shelves {
            origins: origins.with_own_connections(),
            thread: OnceLock::new(),
            known: Mutex::default(),
            known_bytes: AtomicU64::new(0),
            known_max: budget.cache(TIMELINES_CACHE.part, TIMELINES_CACHE.max),
            segments: Arc::new(Segments::new(budget)),
            files: Files::new(budget),
            unfolding: Unfolding::new(budget),
            marks: KnownMarks::new(),
        }))
    }

    /// A library without origins.
    #[cfg(any(test, feature = "testing"))]
    pub fn unreachable() -> Self {
        let calls = node::metrics::Calls::made(&node::metrics::Metrics::new("edge", "edge-0"));
        let client = node::origins::Client::new(node::link::Settings::default(), None, calls);
        let addresses = tokio::sync::watch::channel(node::link::Addresses::default()).1;
        Self::new(&OriginList::new(client, addresses), &Budget::unlimited())
    }

    /// The recording of a stream; an empty one if there is none.
    pub async fn find(&self, key: &StreamKey, audience: Audience) -> Found {
        self.look_up(key, audience, false).await
    }

    /// The same, with what there is of the segment that is being made.
    pub async fn find_newest(&self, key: &StreamKey, audience: Audience) -> Found {
        self.look_up(key, audience, true).await
    }

    async fn look_up(&self, key: &StreamKey, audience: Audience, follows: bool) -> Found {
        let known = {
            let mut known = self.0.known.lock();
            if known.len() >= RECORDINGS_KNOWN
                || self.0.known_bytes.load(Ordering::Relaxed) > self.0.known_max
            {
                self.0.known_bytes.store(0, Ordering::Relaxed);
                // Those that nobody asks about at this moment.
                known.retain(|_, found| Arc::strong_count(found) > 1);
            }
            known.entry(key.clone()).or_default().clone()
        };
        // Whoever comes meanwhile waits for the same answer.
        let mut known = known.lock().await;
        if let Some(known) = &*known
            && known.at.elapsed() < FRESH
            && (known.follows || !follows)
        {
            return known.listing.found_by(audience);
        }
        let whole_at = known.as_ref().and_then(|known| known.whole_at);
        let whole_at = whole_at.filter(|at| at.elapsed() < WHOLE_EVERY);
        let mut before = known.as_ref().map(|known| known.listing.clone());
        let until = Instant::now() + PREPARING_PATIENCE;
        let listing = loop {
            let asked = self.ask({
                let (library, key, before) = (self.clone(), key.clone(), before.take());
                let is_whole = whole_at.is_none();
                async move { library.ask_all(&key, before, is_whole, follows).await }
            });
            let listing = asked.await.unwrap_or_default();
            if !listing.is_preparing || Instant::now() >= until {
                break listing;
            }
            tokio::time::sleep(PREPARING_AGAIN).await;
        };
        let (now, found) = (Instant::now(), listing.found_by(audience));
        let had = known
            .as_ref()
            .map_or(0, |known| known.listing.found.memory());
        self.0.known_bytes.fetch_add(
            listing.found.memory().saturating_sub(had),
            Ordering::Relaxed,
        );
        *known = Some(Known {
            follows,
            at: now,
            whole_at: listing.is_complete.then(|| whole_at.unwrap_or(now)),
            listing,
        });
        found
    }

    /// The content of a recording segment. `account` pays for it, unless another viewer uses it.
    pub async fn load(
        &self,
        key: &StreamKey,
        segment: &Segment,
        account: &Account,
    ) -> Result<Loaded, Missing> {
        let place = (key.clone(), *segment);
        let reserved = self.0.segments.reserve(&place, account)?;
        if reserved.loaded().is_none() {
            // The task keeps the permit if the viewer leaves: the origin goes on reading.
            let (library, reserved) = (self.clone(), reserved.clone());
            self.run(async move {
                let (key, segment) = &place;
                let fetch = library.fetch(key, segment, |file| Content::read(segment, file));
                library
                    .0
                    .segments
                    .fill(place.clone(), &reserved, fetch)
                    .await;
            })
            .await;
        }
        reserved.loaded().unwrap_or(Err(Missing::Origin))
    }

    /// The content of a segment that was the newest one for a while: a longer one may have taken its place.
    pub async fn load_part(
        &self,
        key: &StreamKey,
        segment: &Segment,
        account: &Account,
    ) -> Result<Loaded, Missing> {
        let missing = match self.load(key, segment, account).await {
            found @ (Ok(_) | Err(Missing::Memory(_))) => return found,
            Err(missing) => missing,
        };
        let found = self.find_newest(key, Audience::Operator).await;
        let has_all = |longer: &Segment| {
            let frames = longer.first..=longer.next;
            longer.epoch == segment.epoch
                && frames.contains(&segment.first)
                && frames.contains(&segment.next)
        };
        let segments = found.newest.entries().iter().filter(|it| !it.is_fold());
        let mut segments = segments.map(|entry| entry.segment);
        let longer = segments.find(|other| other != segment && has_all(other));
        let loaded = self.load(key, &longer.ok_or(missing)?, account).await?;
        let content = Arc::new(loaded.until(segment.next));
        Ok(Loaded { content, ..loaded })
    }

    /// Deletes a recording, by the admin API of an origin. `None` if the edge ends.
    pub async fn delete(&self, key: &StreamKey) -> Option<ApiReply> {
        let stream = StreamPath(key.path());
        let (library, key) = (self.clone(), key.clone());
        self.run(async move {
            let call = DeleteRecording { stream }.call();
            let delete = async { Chosen::among(&library.0.origins).await?.call(call).await };
            let reply = operate::within(CALL_TIMEOUT, delete).await;
            library.forget(&key);
            reply
        })
        .await
    }

    /// Drops what is in memory of a recording that may have been deleted. Otherwise the URLs of its segments would still work.
    pub fn forget(&self, key: &StreamKey) {
        self.0.known.lock().remove(key);
        self.0.segments.forget(key);
    }

    /// Runs something to its end in the library's thread. `None` if the thread ends.
    async fn run<T: Send + 'static>(
        &self,
        act: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        self.runtime()?.spawn(node::task::boxed(act)).await.ok()
    }

    /// Runs something in the library's threads, for as long as the caller waits. A viewer who leaves must not leave a question behind.
    pub async fn ask<T: Send + 'static>(
        &self,
        question: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let mut task = JoinSet::new();
        task.spawn_on(node::task::boxed(question), self.runtime()?.handle());
        task.join_next().await?.ok()
    }

    fn runtime(&self) -> Option<&Runtime> {
        let thread = self.0.thread.get_or_init(|| {
            let runtime = tokio::runtime::Builder::new_multi_thread()
                // One thread may be busy with a very long playlist or file.
                .worker_threads(2)
                .thread_name("library")
                .enable_all()
                .build();
            if let Err(error) = &runtime {
                warn!(%error, "cannot play recordings");
            }
            if let Ok(runtime) = &runtime {
                runtime.spawn(node::task::boxed(self.0.segments.clone().expire()));
            }
            Thread(runtime.ok())
        });
        thread.0.as_ref()
    }

    /// The origins, in an order that depends on the stream.
    fn origins(&self, key: &StreamKey) -> Vec<Origin> {
        let text = key.to_string();
        let mut origins = self.0.origins.all();
        origins.sort_by_cached_key(|origin| preference(&text, origin.name()));
        origins
    }

    /// Loads a segment from the first origin with a file that can be read.
    async fn fetch<T>(
        &self,
        key: &StreamKey,
        segment: &Segment,
        parse: impl Fn(BytesMut) -> Result<T, Damage>,
    ) -> Result<T, Missing> {
        let mut missing = Missing::Gone;
        if segment.bytes > FILE_BYTES_MAX {
            return Err(missing);
        }
        let query = SegmentQuery {
            key: Some(key.into()),
            segment: segment.to_string(),
            ..SegmentQuery::default()
        };
        // Origins compete only until one responds, because the viewer has paid for one copy.
        let mut responses = ask_any(self.origins(key), SEGMENT_TIMEOUT, |origin| {
            let query = query.clone();
            node::task::boxed(async move { client(origin).read(query).await })
        });
        while let Some(response) = responses.next().await {
            let read = async { read(response?.into_inner(), segment).await };
            let read = tokio::time::timeout(SEGMENT_TIMEOUT, read).await;
            let file = match read.unwrap_or_else(|_| Err(Status::deadline_exceeded("too slow"))) {
                Ok(file) => file,
                Err(status) if status.code() == Code::NotFound => continue,
                Err(status) => {
                    debug!(stream = %key, %segment, why = status.message(), "an origin does not send a segment");
                    missing = missing.max(match status.code() == Code::FailedPrecondition {
                        true => Missing::Store,
                        false => Missing::Origin,
                    });
                    continue;
                }
            };
            match parse(file) {
                Ok(content) => return Ok(content),
                Err(damage) => {
                    warn!(stream = %key, %segment, %damage, "a segment of a recording is damaged");
                }
            }
        }
        Err(missing)
    }
}

fn client(origin: Origin) -> RecordingsClient<Origin> {
    RecordingsClient::new(origin).max_decoding_message_size(fabric::GRPC_MESSAGE_MAX)
}

async fn read(mut messages: Streaming<SegmentData>, segment: &Segment) -> Result<BytesMut, Status> {
    let mut file = BytesMut::with_capacity(usize::try_from(segment.bytes).unwrap_or_default());
    while let Some(message) = messages.message().await? {
        if (file.len() + message.data.len()) as u64 > segment.bytes {
            return Err(Status::data_loss(
                "the segment is longer than its name says",
            ));
        }
        file.extend_from_slice(&message.data);
    }
    Ok(file)
}
