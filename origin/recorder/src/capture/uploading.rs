//! Moves segments from the folder to the object store. While that fails for a stream, its segments stay in the folder.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use model::StreamKey;
use node::problems::LastError;
use parking_lot::Mutex;
use recording::Segment;
use recording::manifest::Manifest;
use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinHandle;
use tracing::{info, warn};

use crate::catalog::{self, Row};
use crate::repair::Repair;
use crate::store::bucket::{Age, Bucket, LATE_MS, may_be_indexed};
use crate::store::folder::Folder;
use origin_raft::RaftHandle;

/// How long a stream waits after a failure.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// How often the log is tried while this origin starts.
const STARTING_PAUSE: Duration = Duration::from_millis(200);

/// How many segments are uploaded at a time. Each is in memory.
const UPLOADS: usize = 8;

/// Segments of one stream in a round. A stream with a backlog does not hold up the others for longer.
const ROUND: usize = 64;

/// The index of a recording is brought up to date once in so many milliseconds of media.
const INDEX_EVERY_MS: u64 = 3_600_000;

/// Uploads until it is stopped.
pub(crate) struct Uploading {
    mover: Arc<Mover>,
    task: Mutex<Option<JoinHandle<()>>>,
}

struct Mover {
    raft: RaftHandle,
    folder: Folder,
    bucket: Arc<Bucket>,
    repair: Repair,
    uploads: Semaphore,
    wake: Notify,
    /// The streams whose last upload failed, and when.
    failed: Mutex<BTreeMap<StreamKey, Instant>>,
    error: LastError,
}

impl Uploading {
    /// Must be called in a tokio runtime.
    pub(crate) fn start(
        raft: RaftHandle,
        folder: Folder,
        bucket: Arc<Bucket>,
        repair: Repair,
        error: LastError,
    ) -> Self {
        let mover = Arc::new(Mover {
            raft,
            folder,
            bucket,
            repair,
            uploads: Semaphore::new(UPLOADS),
            wake: Notify::new(),
            failed: Mutex::default(),
            error,
        });
        let task = node::task::spawn(mover.clone().run());
        Self {
            mover,
            task: Mutex::new(Some(task)),
        }
    }

    /// There is a new segment in the folder.
    pub(crate) fn wake(&self) {
        self.mover.wake.notify_one();
    }

    /// Uploads what is left, and ends.
    pub(crate) async fn finish(&self) {
        let task = self.task.lock().take();
        if let Some(task) = task {
            task.abort();
        }
        self.mover.failed.lock().clear();
        while self.mover.round().await > 0 {}
        if !self.mover.failed.lock().is_empty() {
            let folder = self.mover.folder.path().display();
            warn!(%folder, "the last recording segments are uploaded after the next start");
        }
    }
}

impl Mover {
    async fn run(self: Arc<Self>) {
        // The catalog says what must not be uploaded.
        while self.raft.running().is_err() {
            tokio::time::sleep(STARTING_PAUSE).await;
        }
        loop {
            if self.round().await == 0 {
                let _ = tokio::time::timeout(RETRY_AFTER, self.wake.notified()).await;
            }
        }
    }

    /// Returns how many segments were moved.
    async fn round(&self) -> usize {
        let mut all = self.folder.in_thread(Folder::all).await.unwrap_or_default();
        for (key, segments) in &mut all {
            // The repair decides about the others.
            if let Ok(Some(row)) = catalog::read(&self.raft, key).await {
                *segments = row.catalog.kept(segments.drain(..));
            }
        }
        all.retain(|(_, segments)| !segments.is_empty());
        let waiting: usize = all.iter().map(|(_, segments)| segments.len()).sum();
        self.repair.report.set_uploading(waiting);
        {
            let mut failed = self.failed.lock();
            failed.retain(|key, _| all.binary_search_by(|it| it.0.cmp(key)).is_ok());
            if failed.is_empty() {
                self.error.set(None);
            }
            all.retain(|(key, _)| failed.get(key).is_none_or(|at| at.elapsed() >= RETRY_AFTER));
        }
        let streams = all.into_iter().map(|(key, segments)| {
            node::task::boxed(async move {
                let (moved, result) = self.upload_stream(&key, segments).await;
                self.note(&key, result);
                moved
            })
        });
        let streams: Vec<_> = streams.collect();
        join_all(streams).await.into_iter().sum()
    }

    /// Only changes are logged.
    fn note(&self, key: &StreamKey, result: io::Result<()>) {
        let (mut failed, folder) = (self.failed.lock(), self.folder.path().display());
        if let Err(error) = &result {
            self.error.set(Some(format!(
                "Segments cannot be uploaded to the object store: {error}."
            )));
        }
        match result {
            Err(error) if failed.insert(key.clone(), Instant::now()).is_none() => {
                warn!(stream = %key, %folder, %error, "cannot upload recordings: they stay in the folder until it is possible");
            }
            Ok(()) if failed.remove(key).is_some() => {
                info!(stream = %key, %folder, "recordings are uploaded again");
            }
            Ok(()) | Err(_) => {}
        }
    }

    async fn upload_stream(
        &self,
        key: &StreamKey,
        mut segments: Vec<Segment>,
    ) -> (usize, io::Result<()>) {
        let row = match self.prepare(key, &mut segments).await {
            Ok(row) => row,
            Err(error) => return (0, Err(error)),
        };
        let (mut moved, mut result) = (Vec::new(), Ok(()));
        for some in segments.chunks(UPLOADS) {
            let before = moved.len();
            for uploaded in join_all(some.iter().map(|segment| self.upload(key, *segment))).await {
                match uploaded {
                    Ok(segment) => moved.extend(segment),
                    Err(error) => result = Err(error),
                }
            }
            if result.is_err() && moved.len() == before {
                break;
            }
        }
        if let Some(row) = row.filter(|_| !moved.is_empty()) {
            self.follow_up(key, row, moved.clone());
        }
        (moved.len(), result)
    }

    /// Chooses the segments of this round, and sees to it that others will find them.
    async fn prepare(
        &self,
        key: &StreamKey,
        segments: &mut Vec<Segment>,
    ) -> io::Result<Option<Row>> {
        let failed = |status: tonic::Status| io::Error::other(status.message().to_owned());
        segments.sort();
        let Some(mut row) = catalog::read(&self.raft, key).await.map_err(failed)? else {
            segments.truncate(ROUND);
            return Ok(None);
        };
        if row.catalog.recording.summary().is_none() && !segments.is_empty() {
            // Nobody looks in the store for a recording that the catalog lacks.
            row = catalog::adopt(&self.raft, key, segments)
                .await
                .map_err(failed)?;
        }
        segments.truncate(ROUND);
        self.claim(key, segments).await?;
        let recording = &row.catalog.recording;
        if let (true, Some(summary), Some(oldest)) = (
            may_be_indexed(recording),
            recording.summary(),
            segments.first().copied(),
        ) {
            let of = key.clone();
            let age = self
                .folder
                .in_thread(move |folder| folder.age(&of, &oldest));
            let has_waited = age
                .await
                .is_ok_and(|age| age.as_millis() > (LATE_MS / 2).into());
            if has_waited || oldest.wall_ms + LATE_MS / 2 < summary.ended_ms {
                self.bucket.write_index(key, segments, false).await?;
            }
        }
        Ok(Some(row))
    }

    /// Carries the claims of the folder over to the bucket. Leaves out the files that the repair has not claimed.
    async fn claim(&self, key: &StreamKey, segments: &mut Vec<Segment>) -> io::Result<()> {
        let log = self.repair.context.learn_log().await;
        let log = log.map_err(|status| io::Error::other(status.message().to_owned()))?;
        let (of, mut all) = (key.clone(), segments.clone());
        let sorted = self.folder.in_thread(move |folder| {
            let mut unsealed = all.clone();
            unsealed.retain(|it| folder.sealed_by(&of, it) != Some(log));
            let manifest = match unsealed.is_empty() {
                true => Manifest::default(),
                false => folder.manifest(&of)?,
            };
            all.retain(|it| !unsealed.contains(it) || manifest.has(it));
            unsealed.retain(|it| manifest.has(it));
            Ok((all, unsealed))
        });
        let (ours, claimed) = sorted.await?;
        if ours.len() < segments.len() {
            self.repair.check(key);
        }
        *segments = ours;
        self.bucket.claim(key, log, &claimed).await
    }

    /// Returns the segment if it was moved.
    async fn upload(&self, key: &StreamKey, segment: Segment) -> io::Result<Option<Segment>> {
        let _turn = self.uploads.acquire().await;
        let of = key.clone();
        let file = match self
            .folder
            .in_thread(move |folder| folder.read(&of, &segment))
            .await
        {
            // It was deleted.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                // The repair reports it.
                self.repair.check(key);
                return Ok(None);
            }
            read => Bytes::from(read?),
        };
        self.bucket.put(key, segment, file).await?;
        let of = key.clone();
        let removed = self
            .folder
            .in_thread(move |folder| folder.remove(&of, &[segment]));
        removed.await.map(|_| Some(segment))
    }

    /// The recording may have been deleted during the upload, after which the store was already purged.
    fn follow_up(&self, key: &StreamKey, row: Row, moved: Vec<Segment>) {
        let (raft, repair) = (self.raft.clone(), self.repair.clone());
        let (bucket, key) = (self.bucket.clone(), key.clone());
        node::task::spawn(async move {
            let now = async { raft.barrier().await.and(catalog::read(&raft, &key).await) };
            let recording = &row.catalog.recording;
            let is_same = |now: Row| now.catalog.recording.revision() == recording.revision();
            let hour = |time: u64| time / INDEX_EVERY_MS;
            let ends_hour = |it: &Segment| hour(it.wall_ms) != hour(it.wall_ms + it.duration_ms);
            if !now.await.ok().flatten().is_some_and(is_same) {
                repair.check(&key);
            } else if may_be_indexed(recording) && moved.iter().any(ends_hour) {
                bucket.list(&key, Some(recording), Age::Now).await;
            }
        });
    }
}
