//! Recordings for edges, and copies from other origins.

mod listing;

use std::io;
use std::pin::Pin;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use fabric::limits::{RECORDING_NAMES_MAX, SEGMENT_DATA_BYTES};
use fabric::v1::recordings_server::{Recordings, RecordingsServer};
use fabric::v1::segment_query::{Purpose, Step};
use fabric::v1::{
    CaughtUp, Evacuated, Evacuation, InventoryQuery, RecordingDeleted, RecordingDigests,
    RecordingList, RecordingNames, RecordingNamesQuery, RecordingOrders, RecordingQuery,
    SegmentData, SegmentQuery, SegmentStored, StoreHealth, StoreHealthQuery,
};
use fabric::{GRPC_MESSAGE_MAX, convert};
use model::StreamKey;
use recording::limits::FILE_BYTES_MAX;
use recording::repair::pass::{Extent, Inventory};
use recording::{Day, ImportStep, Outline, Recording, Segment, packed};
use tokio::sync::Semaphore;
use tokio_stream::Stream;
use tonic::{Code, Request, Response, Status, Streaming};

use hub::Hub;
use origin_config::limits::{SEGMENTS_READ, file_calls};
use origin_raft::RaftHandle;
use origin_recorder::{Reach, Recorder, from_wire};

/// The recordings of this origin.
#[derive(Clone)]
pub struct Service {
    raft: RaftHandle,
    hub: Arc<Hub>,
    recorder: Recorder,
    /// Bounds the memory of segments that are read.
    reads: Arc<Semaphore>,
    /// Bounds the threads that work on files.
    threads: Arc<Semaphore>,
}

type Answer<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl Service {
    pub fn new(raft: RaftHandle, hub: Arc<Hub>, recorder: Recorder) -> Self {
        Self {
            raft,
            hub,
            recorder,
            reads: Arc::new(Semaphore::new(SEGMENTS_READ)),
            threads: Arc::new(Semaphore::new(file_calls())),
        }
    }

    pub fn server(self) -> RecordingsServer<Self> {
        RecordingsServer::new(self).max_decoding_message_size(GRPC_MESSAGE_MAX)
    }

    /// Stores the file of a segment here.
    pub async fn keep(
        &self,
        key: StreamKey,
        segment: Segment,
        file: Bytes,
        details: SegmentQuery,
    ) -> Result<(), Status> {
        let (of, received) = (key.clone(), file.clone());
        let checksum = self
            .with_files(move |it| it.verify(&of, &segment, &received))
            .await?;
        let is_import = details.purpose() == Purpose::Unspecified && segment.is_imported();
        let is_repair = details.purpose() == Purpose::Repair;
        let (repair, is_last, of) = (self.recorder.repair(), details.is_last, key.clone());
        if is_import {
            repair
                .edits
                .import(&key, &segment, import_step(details.step()))
                .await?;
        }
        self.with_files(move |it| it.keep_copy((&of, &segment), (file, checksum), &details))
            .await?;
        if is_repair {
            repair.passes.tidy_if_deleted(&key, segment).await;
        }
        match is_import && is_last {
            true => repair.edits.finish_import(&key, &segment).await,
            false => Ok(()),
        }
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

const fn import_step(step: Step) -> ImportStep {
    match step {
        Step::Unspecified | Step::Unmarked => ImportStep::Unmarked,
        Step::First => ImportStep::First,
        Step::Over => ImportStep::Over,
        Step::Next => ImportStep::Next,
    }
}

fn status(error: &io::Error) -> Status {
    let kind = error.kind();
    if kind == io::ErrorKind::InvalidInput {
        return Status::invalid_argument(format!("the segment is damaged: {error}"));
    }
    if kind == io::ErrorKind::NotFound {
        return Status::not_found("there is no such segment here");
    }
    if [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded].contains(&kind) {
        return Status::resource_exhausted(format!("there is no space: {error}"));
    }
    Status::unavailable(error.to_string())
}

/// Why the object store did not do it.
fn refusal(error: io::Error) -> Status {
    if error.kind() == io::ErrorKind::NotFound {
        return status(&error);
    }
    Status::failed_precondition(error.to_string())
}

fn key(query: Option<fabric::v1::StreamKey>) -> Result<StreamKey, Status> {
    let key = convert::key(query, "key");
    key.map_err(|invalid| Status::invalid_argument(invalid.to_string()))
}

fn segment(query: SegmentQuery) -> Result<(StreamKey, Segment), Status> {
    let segment = query.segment.parse::<Segment>();
    let segment = segment.map_err(|error| Status::invalid_argument(error.to_string()))?;
    if segment.bytes > FILE_BYTES_MAX {
        return Err(Status::invalid_argument("the segment is too large"));
    }
    Ok((key(query.key)?, segment))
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
    type ReadStream = Answer<SegmentData>;
    type NamesStream = Answer<RecordingNames>;
    type InventoryStream = Answer<RecordingList>;
    type DigestsStream = Answer<RecordingDigests>;

    async fn list(
        &self,
        request: Request<RecordingQuery>,
    ) -> Result<Response<Self::ListStream>, Status> {
        let query = request.into_inner();
        let key = key(query.key.clone())?;
        Ok(answer(self.lists(&key, &query).await?.into_iter()))
    }

    async fn inventory(
        &self,
        request: Request<InventoryQuery>,
    ) -> Result<Response<Self::InventoryStream>, Status> {
        let query = request.into_inner();
        let extent = match query.day {
            Some(day) => Extent::Day(Day(day)),
            None if query.outline => Extent::Outline,
            None => Extent::All,
        };
        let (before, key) = (query.before(), key(query.key)?);
        let _thread = self.threads.acquire().await;
        let (held, folds) = self
            .recorder
            .repair()
            .passes
            .inventory(&key, before, extent)
            .await?;
        let Inventory {
            offered,
            mut damaged,
        } = Inventory::of(&held);
        let offered = Outline {
            segments: offered,
            folds,
        };
        let mut lists = listing::in_messages(&RecordingList::default(), &offered, true);
        damaged.truncate(listing::PACKED_MAX);
        lists[0].damaged = packed::pack(&damaged).into();
        Ok(answer(lists.into_iter()))
    }

    async fn health(
        &self,
        query: Request<StoreHealthQuery>,
    ) -> Result<Response<StoreHealth>, Status> {
        Ok(Response::new(
            self.recorder.repair().report.health(query.get_ref().audit),
        ))
    }

    async fn digests(
        &self,
        _: Request<RecordingNamesQuery>,
    ) -> Result<Response<Self::DigestsStream>, Status> {
        Ok(answer(
            self.recorder.repair().digests.offer().await?.into_iter(),
        ))
    }

    async fn evacuate(&self, request: Request<Evacuation>) -> Result<Response<Evacuated>, Status> {
        Ok(Response::new(
            self.recorder
                .repair()
                .removal
                .evacuate(request.into_inner().nodes),
        ))
    }

    async fn read(
        &self,
        request: Request<SegmentQuery>,
    ) -> Result<Response<Self::ReadStream>, Status> {
        let query = request.into_inner();
        let generation = query.generation;
        let (key, segment) = segment(query)?;
        // An origin that has just returned may have missed the deletion of this segment.
        if settings::erasure::generation(&self.raft.tables(), &key).0 < generation {
            self.raft.barrier().await?;
        }
        let place = self.reads.clone().acquire_owned().await;
        let vod = match self.recorder.vod_files() {
            Some(vod_files) => vod_files.read(&key, segment).await,
            None => None,
        };
        // A viewer may know the name of a deleted segment, and its file may still exist.
        let listed = self.raft.tables().get::<Recording>(&key.to_string()).row;
        if vod.is_none() && listed.is_some_and(|row| row.has_ended(&segment)) {
            return Err(status(&io::ErrorKind::NotFound.into()));
        }
        let of = key.clone();
        let newest = self.recorder.read_newest(&key, &segment).map(Ok);
        let here = async {
            match vod.or(newest) {
                Some(vod) => vod.map_err(|error| status(&error)),
                None => self.with_files(move |it| it.read_file(&of, &segment)).await,
            }
        };
        let mut file = match (here.await, self.recorder.bucket()) {
            (Err(status), Some(bucket)) if status.code() == Code::NotFound => {
                let file = bucket.read(&key, &segment).await.map_err(refusal)?;
                self.with_files(move |it| it.check_object(&key, &segment, file))
                    .await?
            }
            (here, _) => here?,
        };
        Ok(answer(std::iter::from_fn(move || {
            let _ = &place;
            let data = file.split_to(file.len().min(SEGMENT_DATA_BYTES));
            (!data.is_empty()).then_some(SegmentData {
                segment: None,
                data,
            })
        })))
    }

    async fn store(
        &self,
        request: Request<Streaming<SegmentData>>,
    ) -> Result<Response<SegmentStored>, Status> {
        let mut messages = request.into_inner();
        let first = messages.message().await?.and_then(|first| first.segment);
        let first = first.unwrap_or_default();
        let (key, segment) = segment(first.clone())?;
        let _place = self.reads.clone().acquire_owned().await;
        let mut file = BytesMut::new();
        while let Some(SegmentData { data, .. }) = messages.message().await? {
            if (file.len() + data.len()) as u64 > segment.bytes {
                return Err(Status::invalid_argument(
                    "the segment is longer than its name says",
                ));
            }
            file.extend_from_slice(&data);
        }
        if file.len() as u64 != segment.bytes {
            return Err(Status::invalid_argument(
                "the segment is shorter than its name says",
            ));
        }
        self.keep(key, segment, file.freeze(), first).await?;
        Ok(Response::new(SegmentStored {}))
    }

    async fn names(
        &self,
        _: Request<RecordingNamesQuery>,
    ) -> Result<Response<Self::NamesStream>, Status> {
        let all = self.streams().await?;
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
        let query = request.into_inner();
        let reach = if query.spares_new_publish {
            Reach::SparesNewPublish
        } else {
            Reach::AllFrames
        };
        let key = key(query.key)?;
        let segments = self.recorder.repair().edits.delete(&key, reach).await?;
        Ok(Response::new(RecordingDeleted { segments }))
    }

    async fn catch_up(
        &self,
        request: Request<RecordingQuery>,
    ) -> Result<Response<CaughtUp>, Status> {
        let key = key(request.into_inner().key)?;
        self.recorder.until_received(&self.hub, &key).await?;
        Ok(Response::new(CaughtUp {}))
    }

    async fn order(
        &self,
        request: Request<RecordingOrders>,
    ) -> Result<Response<RecordingOrders>, Status> {
        let orders: Vec<_> = from_wire(request.into_inner()).collect();
        self.raft.running()?;
        self.recorder.order(&self.hub, &orders).await?;
        Ok(Response::new(RecordingOrders::default()))
    }
}
