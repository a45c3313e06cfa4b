//! Recordings as the files under `/streams` of an application.

use fabric::segments;
use fabric::v1::SegmentQuery;
use fabric::v1::segment_query::Step;
use flv::file::Tag;
use model::{Class, Frame, StreamKey};
use node_recordings::Wanted;
use recording::sessions::Audience;
use recording::{ImportQueue, Imported, Importer};
use script::RecordingFile;
use tonic::Status;

use super::{Client, PATIENCE, Recordings};

impl Recordings {
    /// The stream at a path such as `_definst_/a`, in the application.
    fn file_key(&self, path: &str) -> Option<StreamKey> {
        StreamKey::at_path(self.at.vhost.clone(), &format!("{}/{path}", self.at.app)).ok()
    }

    #[expect(clippy::cast_precision_loss, reason = "far below 2^53")]
    pub(crate) async fn file(&self, path: &str) -> Option<RecordingFile> {
        let key = self.file_key(path)?;
        let timeline = self.public_so_far(&key).await;
        let (first, last) = (timeline.entries().first()?, timeline.entries().last()?);
        Some(RecordingFile {
            bytes: timeline.bytes() as f64,
            began_ms: first.segment.wall_ms as f64,
            ended_ms: (last.segment.wall_ms + last.segment.duration_ms) as f64,
        })
    }

    pub(crate) async fn paths(&self) -> Vec<String> {
        let own = self.keys().await.into_iter();
        let own = own.filter(|key| (&key.at.vhost, &key.at.app) == (&self.at.vhost, &self.at.app));
        own.map(|key| format!("{}/{}", key.at.instance, key.name))
            .collect()
    }

    pub(crate) async fn remove(&self, path: &str) -> bool {
        match self.file_key(path) {
            Some(key) => self.delete(&key).await,
            None => false,
        }
    }

    /// Imports one recording as another. `progress` is called for each segment.
    pub(crate) async fn copy(
        &self,
        from: &str,
        to: &str,
        progress: impl Fn(),
    ) -> Result<(), Status> {
        let keys = self.file_key(from).zip(self.file_key(to));
        let (from, to) = keys
            .filter(|(from, to)| from != to)
            .ok_or_else(|| Status::invalid_argument("the names are invalid or equal"))?;
        let listing = self.settled(&from, &Wanted::segments(0..u64::MAX)).await;
        let timeline = &listing.timeline;
        if listing.is_short() {
            return Err(Status::unavailable(
                "a store with a part of the recording does not answer",
            ));
        }
        if timeline.entries().is_empty() {
            return Err(Status::not_found("there is no such recording"));
        }
        // A copy would show hidden broadcasts, and a rename without them would lose them.
        if self.is_private(&from)
            || listing
                .grouping
                .for_audience(timeline, Audience::Viewer)
                .0
                .entries()
                != timeline.entries()
        {
            return Err(Status::failed_precondition(
                "the recording has hidden, private or trimmed broadcasts",
            ));
        }
        let mut importer =
            Importer::new(node::clock::now_ms().saturating_sub(timeline.duration_ms()));
        let mut queue = ImportQueue::default();
        for entry in timeline.entries() {
            let content = self.cluster.reader().content(&from, &entry.segment).await;
            let content = content.map_err(|why| Status::unavailable(why.to_string()))?;
            // A segment that continues another one has its configurations.
            let configs = content
                .in_force
                .iter()
                .filter(|_| entry.position_ms == 0 || entry.segment.first == 0);
            let configs = configs.map(|frame| (entry.position_ms, frame));
            let frames = content.frames.iter().filter(|it| it.at.seq >= entry.from);
            let frames = frames.map(|it| (entry.position_of(it.frame.time), &it.frame));
            for tag in configs
                .chain(frames)
                .filter_map(|(time, frame)| tag(time, frame))
            {
                let segments: Vec<_> = importer.push(tag).filter_map(|it| queue.push(it)).collect();
                for segment in segments {
                    self.store(&to, &segment).await?;
                }
            }
            progress();
        }
        let before_last = importer.end().and_then(|it| queue.push(it));
        for segment in before_last.into_iter().chain(queue.end()) {
            self.store(&to, &segment).await?;
        }
        Ok(())
    }

    /// Stores a segment at as many origins as keep the segments of a publish.
    async fn store(&self, key: &StreamKey, segment: &Imported) -> Result<(), Status> {
        let finished = &segment.finished;
        let details = SegmentQuery {
            step: if segment.is_first {
                Step::Over
            } else {
                Step::Next
            }
            .into(),
            is_last: segment.is_last,
            ..SegmentQuery::default()
        };
        let store = |origin| {
            let mut origin = Client::new(origin);
            let name = finished.segment.to_string();
            let messages = segments::store(key, name, &finished.data, details.clone());
            async move { origin.store(futures_util::stream::iter(messages)).await }
        };
        segments::store_copies(self.cluster.origins(), PATIENCE, store)
            .await
            .map(drop)
    }
}

/// A frame as a tag of a file. The import makes its own stamps.
fn tag(time: u64, frame: &Frame) -> Option<Tag> {
    (frame.class != Class::Cut).then(|| Tag {
        type_id: flv::type_id(frame.kind),
        time: u32::try_from(time & 0xffff_ffff).unwrap_or_default(),
        payload: frame.payload.clone(),
    })
}
