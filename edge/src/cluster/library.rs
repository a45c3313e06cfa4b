//! Recordings, as this edge finds them at the origins.
//!
//! Each origin has some pieces of a recording, so all are asked, and the answers are joined. Pieces that are played are
//! kept in memory for others. All of that happens in a thread of its own: live streams do not wait for recordings.

mod files;
mod operators;

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::BytesMut;
use fabric::v1::recordings_client::RecordingsClient;
use fabric::v1::{PieceQuery, RecordingQuery};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use model::StreamKey;
use node::link::Address;
use node::metrics::{Calls, Timed};
use node::resolve::Addresses;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use recording::limits::FILE_BYTES_MAX;
use recording::{Content, Damage, Exporter, File, Format, Piece, Reel, Timeline};
use relay::route::preference;
use tokio::runtime::Runtime;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tracing::{debug, warn};

use crate::limits::{FILES_BYTES, FILES_INDEXED, PIECES_BYTES, RECORDINGS_KNOWN};

/// How long other origins may take after the first has answered.
const OTHERS_PATIENCE: Duration = Duration::from_millis(250);

/// How long the first may take.
const PATIENCE: Duration = Duration::from_secs(2);

/// How long a film may be read by an origin before it can be played: a large FLV file takes some seconds.
const PREPARING_PATIENCE: Duration = Duration::from_secs(20);

/// How often the origin is asked meanwhile.
const PREPARING_AGAIN: Duration = Duration::from_millis(200);

/// How long a piece may take.
const PIECE_TIMEOUT: Duration = Duration::from_secs(5);

/// For how long an answer counts for others who ask.
const FRESH: Duration = Duration::from_secs(1);

/// A refresh asks for pieces that began up to this long before the newest known one, in milliseconds. Copies may arrive late.
const LATE_MS: u64 = 60_000;

/// How often origins are asked for all pieces. Files may have been removed or added.
const WHOLE_EVERY: Duration = Duration::from_secs(60);

/// After a publish ends, its last piece may take this long to be written, in milliseconds.
const WRITTEN_MS: u64 = 3_000;

/// A recording, as the origins know it now.
#[derive(Clone, Debug, Default)]
pub(crate) struct Found {
    /// Its pieces. There is no recording if it has none.
    pub(crate) timeline: Arc<Timeline>,
    /// The same with what there is of the piece that is being made, for players that follow the recording.
    pub(crate) newest: Arc<Timeline>,
    /// The stream is published.
    pub(crate) is_live: bool,
    /// An origin records it.
    pub(crate) is_recorded: bool,
    /// More pieces will follow.
    pub(crate) is_growing: bool,
    /// There is a film of this name that cannot be played, and why.
    pub(crate) unplayable: Option<Arc<str>>,
    /// There is a film of this name that an origin still reads.
    is_preparing: bool,
}

/// What is known of a recording.
struct Known {
    found: Found,
    /// With what there is of the piece that is being made.
    follows: bool,
    at: Instant,
    /// When all origins have listed all of their pieces.
    whole_at: Option<Instant>,
}

/// How origins are reached.
pub(crate) struct Dialling {
    pub(crate) settings: node::link::Settings,
    pub(crate) tls: Option<node::link::ClientTls>,
    pub(crate) calls: Calls,
}

/// Finds and loads recordings. Clones are the same.
#[derive(Clone)]
pub(crate) struct Library(Arc<Shelves>);

struct Shelves {
    dialling: Dialling,
    addresses: watch::Receiver<Addresses>,
    /// Started with the first question.
    thread: OnceLock<Thread>,
    channels: Mutex<BTreeMap<Address, Client>>,
    known: Mutex<HashMap<StreamKey, Arc<tokio::sync::Mutex<Option<Known>>>>>,
    pieces: Cache<(StreamKey, Piece), Arc<Content>, Bytes>,
    files: Files,
    /// The indexes of recordings that grow, for the next request.
    growing: Cache<(StreamKey, Format), Arc<Exporter>, Bytes>,
    /// Files whose index is being made: their recordings are read from the beginning to the end.
    indexing: Semaphore,
}

/// Recordings as single files, by the bytes of their pieces: these change when the recording does.
pub(crate) type Files = Cache<(StreamKey, Format, u64), Arc<File>, Bytes>;

impl fmt::Debug for Library {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Library").finish_non_exhaustive()
    }
}

type Client = RecordingsClient<Timed<Channel>>;

/// The runtime of one thread. It may be dropped by any task.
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
pub(crate) struct Bytes;

impl Weighter<(StreamKey, Format, u64), Arc<File>> for Bytes {
    fn weight(&self, _: &(StreamKey, Format, u64), file: &Arc<File>) -> u64 {
        (file.head.len() + file.reels.len() * size_of::<Reel>()) as u64
    }
}

impl Weighter<(StreamKey, Format), Arc<Exporter>> for Bytes {
    fn weight(&self, _: &(StreamKey, Format), exporter: &Arc<Exporter>) -> u64 {
        exporter.memory().max(1) as u64
    }
}

impl Weighter<(StreamKey, Piece), Arc<Content>> for Bytes {
    fn weight(&self, _: &(StreamKey, Piece), content: &Arc<Content>) -> u64 {
        content.bytes.max(1)
    }
}

impl Library {
    /// Recordings of the origins at these addresses.
    pub(crate) fn new(dialling: Dialling, addresses: watch::Receiver<Addresses>) -> Self {
        Self(Arc::new(Shelves {
            dialling,
            addresses,
            thread: OnceLock::new(),
            channels: Mutex::default(),
            known: Mutex::default(),
            pieces: Cache::with_weighter(1_000, PIECES_BYTES, Bytes),
            files: Cache::with_weighter(100, FILES_BYTES, Bytes),
            growing: Cache::with_weighter(100, FILES_BYTES, Bytes),
            indexing: Semaphore::new(FILES_INDEXED),
        }))
    }

    /// A library without origins.
    #[cfg(test)]
    pub(crate) fn unreachable() -> Self {
        let dialling = Dialling {
            settings: node::link::Settings::default(),
            tls: None,
            calls: Calls::made(&node::metrics::Metrics::new("edge", "edge-0")),
        };
        Self::new(dialling, watch::channel(Addresses::default()).1)
    }

    /// The indexes of files.
    pub(crate) fn files(&self) -> &Files {
        &self.0.files
    }

    /// The recording of a stream; an empty one if there is none.
    pub(crate) async fn find(&self, key: &StreamKey) -> Found {
        self.look_up(key, false).await
    }

    /// The same, with what there is of the piece that is being made.
    pub(crate) async fn find_newest(&self, key: &StreamKey) -> Found {
        self.look_up(key, true).await
    }

    async fn look_up(&self, key: &StreamKey, follows: bool) -> Found {
        let known = {
            let mut known = lock(&self.0.known);
            if known.len() >= RECORDINGS_KNOWN {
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
            return known.found.clone();
        }
        let whole_at = known.as_ref().and_then(|known| known.whole_at);
        let whole_at = whole_at.filter(|at| at.elapsed() < WHOLE_EVERY);
        let before = known.as_ref().filter(|_| whole_at.is_some());
        let before = before.map(|known| known.found.timeline.clone());
        let until = Instant::now() + PREPARING_PATIENCE;
        let (found, is_complete) = loop {
            let asked = self.run({
                let (library, key, before) = (self.clone(), key.clone(), before.clone());
                async move { library.ask_all(&key, before, follows).await }
            });
            let (found, is_complete) = asked.await.unwrap_or_default();
            let is_ready = !found.timeline.entries().is_empty() || !found.is_preparing;
            if is_ready || Instant::now() >= until {
                break (found, is_complete);
            }
            tokio::time::sleep(PREPARING_AGAIN).await;
        };
        let now = Instant::now();
        *known = Some(Known {
            found: found.clone(),
            follows,
            at: now,
            whole_at: is_complete.then(|| whole_at.unwrap_or(now)),
        });
        found
    }

    /// The content of a piece; `None` if no origin has it, or it is damaged.
    pub(crate) async fn load(&self, key: &StreamKey, piece: &Piece) -> Option<Arc<Content>> {
        let load = async {
            let (library, key, piece) = (self.clone(), key.clone(), *piece);
            let loaded = self.run(async move {
                let read = |file| Content::read(&piece, file);
                library.fetch(&key, &piece, read).await
            });
            loaded.await.flatten().map(Arc::new).ok_or(())
        };
        let pieces = &self.0.pieces;
        let place = (key.clone(), *piece);
        pieces.get_or_insert_async(&place, load).await.ok()
    }

    /// The content of a piece that was the newest one for a while: a longer one may have taken its place.
    pub(crate) async fn load_part(&self, key: &StreamKey, piece: &Piece) -> Option<Arc<Content>> {
        if let Some(content) = self.load(key, piece).await {
            return Some(content);
        }
        let found = self.find(key).await;
        let has_all = |longer: &Piece| {
            let frames = longer.first..=longer.next;
            longer.epoch == piece.epoch
                && frames.contains(&piece.first)
                && frames.contains(&piece.next)
        };
        let mut pieces = found.timeline.entries().iter().map(|entry| entry.piece);
        let content = self.load(key, &pieces.find(has_all)?).await?;
        Some(Arc::new(content.until(piece.next)))
    }

    /// Runs something in the library's thread. `None` if it ends.
    async fn run<T: Send + 'static>(
        &self,
        act: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let thread = self.0.thread.get_or_init(|| {
            let runtime = tokio::runtime::Builder::new_multi_thread()
                .worker_threads(1)
                .thread_name("library")
                .enable_all()
                .build();
            if let Err(error) = &runtime {
                warn!(%error, "cannot play recordings");
            }
            Thread(runtime.ok())
        });
        thread.0.as_ref()?.spawn(node::task::boxed(act)).await.ok()
    }

    /// The origins, in an order that depends on the stream.
    fn origins(&self, key: &StreamKey) -> Vec<Client> {
        let text = key.to_string();
        let mut addresses: Vec<Address> = self.0.addresses.borrow().iter().cloned().collect();
        addresses.sort_by_cached_key(|address| preference(&text, &address.to_string()));
        self.clients(addresses)
    }

    fn all_origins(&self) -> Vec<Client> {
        self.clients(self.0.addresses.borrow().iter().cloned().collect())
    }

    fn clients(&self, addresses: Vec<Address>) -> Vec<Client> {
        let mut channels = lock(&self.0.channels);
        channels.retain(|address, _| addresses.contains(address));
        let clients = addresses.into_iter().filter_map(|address| {
            if let Some(client) = channels.get(&address) {
                return Some(client.clone());
            }
            let Dialling {
                settings,
                tls,
                calls,
            } = &self.0.dialling;
            let channel = node::link::connect_tls(&address, settings, tls.as_ref());
            let client = RecordingsClient::new(calls.timed(channel.ok()?))
                .max_decoding_message_size(fabric::GRPC_MESSAGE_MAX);
            channels.insert(address, client.clone());
            Some(client)
        });
        clients.collect()
    }

    /// The recording, and whether all origins have answered. If it is known, they are asked for what is new.
    async fn ask_all(
        &self,
        key: &StreamKey,
        before: Option<Arc<Timeline>>,
        follows: bool,
    ) -> (Found, bool) {
        let before = before.map(|timeline| {
            let pieces = timeline.entries().iter().map(|entry| entry.piece);
            pieces.collect::<Vec<_>>()
        });
        let newest = before.iter().flatten().map(|piece| piece.wall_ms).max();
        let since_ms = newest.unwrap_or_default().saturating_sub(LATE_MS);
        let asked = self.origins(key).into_iter();
        let asked = asked.map(|origin| list(origin, key, since_ms, follows));
        let mut answers: FuturesUnordered<_> = asked.collect();
        let mut until = Instant::now() + PATIENCE;
        let (mut pieces, mut found) = (Vec::new(), Found::default());
        let mut missing = answers.len();
        let mut oldest_ms = u64::MAX;
        let mut newest_piece = None;
        while let Ok(Some(answer)) = tokio::time::timeout_at(until, answers.next()).await {
            match answer {
                Ok(answer) => {
                    pieces.extend(answer.pieces);
                    newest_piece = newest_piece.max(answer.newest);
                    found.is_live |= answer.is_live;
                    found.is_recorded |= answer.is_recorded;
                    found.is_preparing |= answer.is_preparing;
                    if !answer.unplayable.is_empty() {
                        found.unplayable = Some(answer.unplayable.into());
                    }
                    oldest_ms = oldest_ms.min(answer.oldest_ms);
                    missing -= 1;
                    until = until.min(Instant::now() + OTHERS_PATIENCE);
                }
                // Origins of an earlier release have none.
                Err(status) if status.code() == Code::Unimplemented => missing -= 1,
                Err(status) => {
                    debug!(stream = %key, why = status.message(), "an origin does not say what it has recorded");
                }
            }
        }
        if missing > 0 {
            oldest_ms = 0;
        }
        let mut before = before.unwrap_or_default();
        before.retain(|piece| (oldest_ms..since_ms).contains(&piece.wall_ms));
        pieces.extend(before);
        let newest = pieces
            .iter()
            .map(|piece: &Piece| piece.wall_ms + piece.duration_ms);
        let is_new = newest.max().is_some_and(|end| now_ms() < end + WRITTEN_MS);
        found.is_growing = found.is_recorded || is_new;
        let with_newest = newest_piece.map(|newest| {
            let all = pieces.iter().copied().chain([newest]);
            Arc::new(Timeline::new(all))
        });
        found.timeline = Arc::new(Timeline::new(pieces));
        found.newest = with_newest.unwrap_or_else(|| found.timeline.clone());
        (found, missing == 0)
    }

    /// Loads a piece from the first origin with a file that can be read.
    async fn fetch<T>(
        &self,
        key: &StreamKey,
        piece: &Piece,
        parse: impl Fn(BytesMut) -> Result<T, Damage>,
    ) -> Option<T> {
        if piece.bytes > FILE_BYTES_MAX {
            return None;
        }
        for origin in self.origins(key) {
            let read = tokio::time::timeout(PIECE_TIMEOUT, read(origin, key, piece)).await;
            let file = match read.unwrap_or_else(|_| Err(Status::deadline_exceeded("too slow"))) {
                Ok(file) => file,
                Err(status) if status.code() == Code::NotFound => continue,
                Err(status) => {
                    debug!(stream = %key, %piece, why = status.message(), "an origin does not send a piece");
                    continue;
                }
            };
            match parse(file) {
                Ok(content) => return Some(content),
                Err(damage) => {
                    warn!(stream = %key, %piece, %damage, "a piece of a recording is damaged");
                }
            }
        }
        None
    }
}

struct Listed {
    pieces: Vec<Piece>,
    oldest_ms: u64,
    is_live: bool,
    is_recorded: bool,
    is_preparing: bool,
    unplayable: String,
    newest: Option<Piece>,
}

async fn list(
    mut origin: Client,
    key: &StreamKey,
    since_ms: u64,
    follows: bool,
) -> Result<Listed, Status> {
    let query = RecordingQuery {
        key: Some(key.into()),
        since_ms,
        follows,
    };
    let mut lists = origin.list(query).await?.into_inner();
    let mut listed = Listed {
        pieces: Vec::new(),
        oldest_ms: u64::MAX,
        is_live: false,
        is_recorded: false,
        is_preparing: false,
        unplayable: String::new(),
        newest: None,
    };
    while let Some(list) = lists.message().await? {
        let pieces = list
            .pieces
            .iter()
            .filter_map(|name| name.parse::<Piece>().ok());
        listed.pieces.extend(pieces);
        if list.oldest_ms > 0 {
            listed.oldest_ms = list.oldest_ms;
        }
        listed.is_live |= list.published;
        listed.is_recorded |= list.recording;
        listed.is_preparing |= list.preparing;
        listed.unplayable = list.unplayable;
        listed.newest = list.newest.parse().ok();
    }
    Ok(listed)
}

async fn read(mut origin: Client, key: &StreamKey, piece: &Piece) -> Result<BytesMut, Status> {
    let query = PieceQuery {
        key: Some(key.into()),
        piece: piece.to_string(),
    };
    let mut messages = origin.read(query).await?.into_inner();
    let mut file = BytesMut::with_capacity(usize::try_from(piece.bytes).unwrap_or_default());
    while let Some(message) = messages.message().await? {
        if (file.len() + message.data.len()) as u64 > piece.bytes {
            return Err(Status::data_loss("the piece is longer than its name says"));
        }
        file.extend_from_slice(&message.data);
    }
    Ok(file)
}

/// Milliseconds since 1970.
fn now_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    u64::try_from(now.unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // No change can leave them inconsistent.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
