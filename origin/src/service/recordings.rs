//! Recordings for edges, and copies from other origins.

use std::collections::BTreeSet;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use fabric::limits::{PIECE_DATA_BYTES, RECORDING_NAMES_MAX};
use fabric::v1::recordings_server::{Recordings, RecordingsServer};
use fabric::v1::{
    PieceData, PieceQuery, PieceStored, RecordingDeleted, RecordingList, RecordingNames,
    RecordingNamesQuery, RecordingOrders, RecordingQuery,
};
use fabric::{GRPC_MESSAGE_MAX, convert};
use model::StreamKey;
use recording::Piece;
use recording::limits::FILE_BYTES_MAX;
use tokio::sync::Semaphore;
use tokio_stream::Stream;
use tonic::{Code, Request, Response, Status, Streaming};

use crate::films::Found;
use crate::hub::Hub;
use crate::limits::{FILE_CALLS, PIECES_READ};
use crate::recorder::{Recorder, from_wire, plain, to_wire};

/// How long the object store may take to list pieces. Edges wait for 2 s.
const STORE_PATIENCE: Duration = Duration::from_millis(1_500);

/// How often the recorder is asked for the newest piece, and how long it has each time.
const NEWEST_ATTEMPTS: usize = 10;
const NEWEST_AGAIN: Duration = Duration::from_millis(10);

/// The recordings of this origin.
#[derive(Clone)]
pub(crate) struct Service {
    hub: Arc<Hub>,
    recorder: Recorder,
    /// Bounds the memory of pieces that are read.
    reads: Arc<Semaphore>,
    /// Bounds the threads that work on files.
    threads: Arc<Semaphore>,
}

type Answer<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl Service {
    pub(crate) fn server(hub: Arc<Hub>, recorder: Recorder) -> RecordingsServer<Self> {
        let reads = Arc::new(Semaphore::new(PIECES_READ));
        RecordingsServer::new(Self {
            hub,
            recorder,
            reads,
            threads: Arc::new(Semaphore::new(FILE_CALLS)),
        })
        .max_decoding_message_size(GRPC_MESSAGE_MAX)
    }

    /// What there is of the piece that is being made. The recorder prepares it for whoever asks first.
    async fn newest(&self, key: &StreamKey) -> Option<Piece> {
        for _ in 0..NEWEST_ATTEMPTS {
            if !self.recorder.records(key) {
                return None;
            }
            if let Some(newest) = self.recorder.newest(key) {
                return Some(newest);
            }
            tokio::time::sleep(NEWEST_AGAIN).await;
        }
        None
    }

    /// Runs something with the files, without holding up the runtime.
    async fn with_files<T: Send + 'static>(
        &self,
        act: impl FnOnce(&Recorder) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Status> {
        let recorder = self.recorder.clone();
        let thread = Arc::clone(&self.threads).acquire_owned().await;
        let work = move || {
            // The work goes on if the call is cancelled.
            let _held = thread;
            act(&recorder)
        };
        let done = node::task::spawn_blocking(work).await;
        done.map_err(|_| Status::internal("reading recordings failed"))?
            .map_err(|error| status(&error))
    }
}

fn status(error: &io::Error) -> Status {
    let kind = error.kind();
    if kind == io::ErrorKind::NotFound {
        return Status::not_found("there is no such piece here");
    }
    if [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded].contains(&kind) {
        return Status::resource_exhausted("there is no space");
    }
    Status::unavailable(error.to_string())
}

/// Why the object store did not do it.
fn refusal(error: object_store::Error) -> Status {
    status(&plain(error))
}

fn key(query: Option<fabric::v1::StreamKey>) -> Result<StreamKey, Status> {
    let key = convert::key(query, "key");
    key.map_err(|invalid| Status::invalid_argument(invalid.to_string()))
}

fn piece(query: PieceQuery) -> Result<(StreamKey, Piece), Status> {
    let piece = query.piece.parse::<Piece>();
    let piece = piece.map_err(|error| Status::invalid_argument(error.to_string()))?;
    if piece.bytes > FILE_BYTES_MAX {
        return Err(Status::invalid_argument("the piece is too large"));
    }
    Ok((key(query.key)?, piece))
}

fn answer<T: Send + 'static>(
    messages: impl Iterator<Item = T> + Send + 'static,
) -> Response<Answer<T>> {
    let messages = messages.map(Ok);
    Response::new(Box::pin(futures_util::stream::iter(messages)))
}

#[tonic::async_trait]
impl Recordings for Service {
    type ListStream = Answer<RecordingList>;
    type ReadStream = Answer<PieceData>;
    type NamesStream = Answer<RecordingNames>;

    async fn list(
        &self,
        request: Request<RecordingQuery>,
    ) -> Result<Response<Self::ListStream>, Status> {
        let RecordingQuery {
            key: of,
            since_ms,
            follows,
        } = request.into_inner();
        let key = key(of)?;
        let (published, recording) = (self.hub.is_claimed(&key), self.recorder.records(&key));
        // Before the others: what is complete meanwhile is among them.
        let newest = match follows {
            true => self.newest(&key).await,
            false => None,
        };
        let newest = newest.map(|newest| newest.to_string()).unwrap_or_default();
        let of = key.clone();
        let mut pieces = self
            .with_files(move |recorder| recorder.folder().pieces(&of))
            .await?;
        let mut oldest = pieces.iter().min().copied();
        pieces.retain(|piece| piece.wall_ms >= since_ms);
        if let Some(bucket) = self.recorder.bucket() {
            let stored = tokio::time::timeout(STORE_PATIENCE, bucket.pieces(&key, since_ms)).await;
            match stored {
                Ok(Ok((stored, first))) => {
                    pieces.extend(stored);
                    oldest = oldest.into_iter().chain(first).min();
                }
                // What is here can be played.
                Ok(Err(error)) => {
                    let error = plain(error);
                    tracing::debug!(stream = %key, %error, "cannot list what is uploaded");
                }
                Err(_) => tracing::debug!(stream = %key, "the object store does not answer"),
            }
        }
        let (mut unplayable, mut preparing) = (String::new(), false);
        if let Some(films) = self.recorder.films() {
            match films.find(&key).await {
                Found::Film(film) => {
                    oldest = oldest.into_iter().chain(film.pieces().next()).min();
                    pieces.extend(film.pieces().filter(|piece| piece.wall_ms >= since_ms));
                }
                Found::Unplayable(why) => unplayable = why.to_string(),
                Found::Preparing => preparing = true,
                Found::Nothing => {}
            }
        }
        let list = |pieces: &[Piece]| RecordingList {
            newest: newest.clone(),
            pieces: pieces.iter().map(Piece::to_string).collect(),
            published,
            recording,
            oldest_ms: oldest.map_or(0, |piece| piece.wall_ms),
            unplayable: unplayable.clone(),
            preparing,
        };
        let mut lists: Vec<_> = pieces.chunks(RECORDING_NAMES_MAX).map(list).collect();
        if lists.is_empty() {
            lists.push(list(&[]));
        }
        Ok(answer(lists.into_iter()))
    }

    async fn read(
        &self,
        request: Request<PieceQuery>,
    ) -> Result<Response<Self::ReadStream>, Status> {
        let (key, piece) = piece(request.into_inner())?;
        let place = self.reads.clone().acquire_owned().await;
        let film = match self.recorder.films() {
            Some(films) => films.read(&key, piece).await,
            None => None,
        };
        let of = key.clone();
        let newest = self.recorder.read_newest(&key, &piece).map(Ok);
        let here = async {
            match film.or(newest) {
                Some(film) => film.map_err(|error| status(&error)),
                None => {
                    let read = move |recorder: &Recorder| recorder.folder().read(&of, &piece);
                    self.with_files(read).await.map(Bytes::from)
                }
            }
        };
        let mut file = match (here.await, self.recorder.bucket()) {
            (Err(status), Some(bucket)) if status.code() == Code::NotFound => {
                bucket.read(&key, &piece).await.map_err(refusal)?
            }
            (here, _) => here?,
        };
        Ok(answer(std::iter::from_fn(move || {
            let _ = &place;
            let data = file.split_to(file.len().min(PIECE_DATA_BYTES));
            (!data.is_empty()).then_some(PieceData { piece: None, data })
        })))
    }

    async fn store(
        &self,
        request: Request<Streaming<PieceData>>,
    ) -> Result<Response<PieceStored>, Status> {
        let mut messages = request.into_inner();
        let first = messages.message().await?.and_then(|first| first.piece);
        let (key, piece) = piece(first.unwrap_or_default())?;
        let _place = self.reads.clone().acquire_owned().await;
        let mut file = BytesMut::new();
        while let Some(PieceData { data, .. }) = messages.message().await? {
            if (file.len() + data.len()) as u64 > piece.bytes {
                return Err(Status::invalid_argument(
                    "the piece is longer than its name says",
                ));
            }
            file.extend_from_slice(&data);
        }
        if file.len() as u64 != piece.bytes {
            return Err(Status::invalid_argument(
                "the piece is shorter than its name says",
            ));
        }
        let file = file.freeze();
        self.with_files(move |recorder| recorder.keep_copy(&key, &piece, file))
            .await?;
        Ok(Response::new(PieceStored {}))
    }

    async fn names(
        &self,
        _: Request<RecordingNamesQuery>,
    ) -> Result<Response<Self::NamesStream>, Status> {
        let all = self.with_files(|recorder| recorder.folder().all()).await?;
        let mut all: BTreeSet<StreamKey> = all.into_iter().map(|(key, _)| key).collect();
        if let Some(bucket) = self.recorder.bucket() {
            all.extend(bucket.streams().await.map_err(refusal)?);
        }
        let keys: Vec<_> = all.iter().map(Into::into).collect();
        let names = keys.chunks(RECORDING_NAMES_MAX).map(|keys| RecordingNames {
            keys: keys.to_vec(),
        });
        let names: Vec<_> = names.collect();
        Ok(answer(names.into_iter()))
    }

    async fn delete(
        &self,
        request: Request<RecordingQuery>,
    ) -> Result<Response<RecordingDeleted>, Status> {
        let key = key(request.into_inner().key)?;
        let of = key.clone();
        let here = self.with_files(move |recorder| {
            let pieces = recorder.folder().pieces(&of)?;
            recorder.folder().remove(&of, &pieces)
        });
        let mut pieces = here.await?;
        if let Some(bucket) = self.recorder.bucket() {
            let (stored, _) = bucket.pieces(&key, 0).await.map_err(refusal)?;
            pieces += bucket.remove(&key, &stored).await.map_err(refusal)?;
        }
        tracing::info!(stream = %key, pieces, "recording deleted");
        Ok(Response::new(RecordingDeleted { pieces }))
    }

    async fn order(
        &self,
        request: Request<RecordingOrders>,
    ) -> Result<Response<RecordingOrders>, Status> {
        let orders: Vec<_> = from_wire(request.into_inner()).collect();
        let hub = self.hub.clone();
        let followed = self.with_files(move |recorder| {
            recorder.order(&hub, orders)?;
            Ok(recorder.orders())
        });
        Ok(Response::new(to_wire(&followed.await?)))
    }
}
