//! Recordings as all origins have them together.

use std::time::Duration;

use fabric::v1::recordings_client::RecordingsClient;
use fabric::v1::{RecordingList, RecordingQuery, SegmentQuery};
use futures_util::TryStreamExt as _;
use model::{Epoch, StreamKey};
use node::origins::{Origin, ask_all, ask_any};
use node::task::boxed;
use recording::{Catalog, Outline, Segment, Timeline, packed};
use tonic::{Code, Status};

use origin_raft::RaftHandle;

/// How long an origin may take.
const PATIENCE: Duration = Duration::from_secs(3);

/// How long a segment may take.
const SEGMENT_PATIENCE: Duration = Duration::from_secs(30);

/// Asks all origins, this one included.
#[derive(Clone)]
pub struct Elsewhere(RaftHandle);

impl Elsewhere {
    pub const fn new(raft: RaftHandle) -> Self {
        Self(raft)
    }

    /// All members whose address is known, the silent ones last.
    pub fn origins(&self) -> Vec<Origin> {
        let (raft, members) = (&self.0, self.0.addresses().members());
        let origins = members.into_iter().filter_map(|(_, name, address)| {
            let local = || raft.addresses().local().filter(|_| name == raft.name());
            Some(raft.client().member(&name, Some(&address.or_else(local)?)))
        });
        let mut origins: Vec<_> = origins.collect();
        origins.sort_by_cached_key(Origin::is_silent);
        origins
    }

    /// The recording of a stream, without what only origins have that do not answer.
    pub async fn timeline(&self, key: &StreamKey) -> Timeline {
        self.join(key, RecordingQuery::default()).await
    }

    /// The same with [folds](Outline), and with the part of the open segment that exists so far. Use this only to measure.
    pub async fn timeline_so_far(&self, key: &StreamKey) -> Timeline {
        let query = RecordingQuery {
            follows: true,
            ..outlined()
        };
        self.join(key, query).await
    }

    async fn join(&self, key: &StreamKey, query: RecordingQuery) -> Timeline {
        let (outline, is_file) = self.lists(key, query).await;
        if is_file {
            return Timeline::new(outline.segments);
        }
        let row = super::catalog::read(&self.0, key).await.ok().flatten();
        outline.timeline(&row.map(|row| row.catalog).unwrap_or_default())
    }

    /// The segments and [folds](Outline) of a stream. Those of origins that do not answer are missing.
    pub async fn segments(&self, key: &StreamKey) -> Vec<Segment> {
        self.lists(key, outlined()).await.0.segments
    }

    /// The segments and folds of one publish that were neither deleted nor replaced.
    pub(super) async fn outline_of_publish(&self, key: &StreamKey, epoch: Epoch) -> Timeline {
        self.publish_in(key, epoch, outlined()).await
    }

    /// The same without folds.
    pub(super) async fn of_publish(&self, key: &StreamKey, epoch: Epoch) -> Timeline {
        let segments = self.segments(key).await.into_iter();
        let walls = segments.filter(|it| it.epoch == epoch).map(|it| it.wall_ms);
        let Some(since_ms) = walls.min() else {
            return Timeline::default();
        };
        let query = RecordingQuery {
            since_ms,
            ..RecordingQuery::default()
        };
        self.publish_in(key, epoch, query).await
    }

    async fn publish_in(&self, key: &StreamKey, epoch: Epoch, query: RecordingQuery) -> Timeline {
        let (listed, catalog) = tokio::join!(self.lists(key, query), self.current_catalog(key));
        let mut segments = listed.0.segments;
        segments.retain(|segment| segment.epoch == epoch);
        Timeline::new(match catalog {
            Some(catalog) => catalog.kept(segments),
            None => segments,
        })
    }

    /// Whether one of these segments of a publish was deleted or replaced.
    pub(super) async fn has_deleted(&self, key: &StreamKey, segments: &[Segment]) -> bool {
        let catalog = self.current_catalog(key).await;
        catalog.is_some_and(|it| it.kept(segments.iter().copied()).len() < segments.len())
    }

    /// The catalog after a read barrier, because an origin that was paused has missed deletions. Without a majority, this
    /// origin's own state must do.
    async fn current_catalog(&self, key: &StreamKey) -> Option<Catalog> {
        let _lacks_majority = tokio::time::timeout(PATIENCE, self.0.barrier()).await;
        let row = tokio::time::timeout(PATIENCE, super::catalog::read(&self.0, key)).await;
        Some(row.ok()?.ok()??.catalog)
    }

    /// The recording segments, and whether they are those of a VOD file.
    async fn lists(&self, key: &StreamKey, mut query: RecordingQuery) -> (Outline, bool) {
        (query.key, query.packed) = (Some(key.into()), true);
        let ask = |origin| boxed(Self::list(origin, query.clone()));
        let answers = ask_all(self.origins(), PATIENCE, ask).await.into_iter();
        let (mut all, mut is_file) = (Outline::default(), false);
        for list in answers.flat_map(|(_, it)| it).flatten() {
            is_file |= list.is_file;
            all.add_listed(
                &packed::unpack(&list.packed).unwrap_or_default(),
                &list.folds,
            );
            all.segments.extend(list.newest.parse::<Segment>());
        }
        (all, is_file)
    }

    /// The segment that the origin of this name is making of a stream, if it records it.
    pub(super) async fn open_segment(
        &self,
        origin: &str,
        key: &StreamKey,
    ) -> Result<Option<Segment>, Status> {
        let mut members = self.0.addresses().members().into_iter();
        let Some((_, _, Some(address))) = members.find(|member| member.1 == origin) else {
            return Ok(None);
        };
        let query = RecordingQuery {
            key: Some(key.into()),
            since_ms: u64::MAX,
            follows: true,
            ..RecordingQuery::default()
        };
        let asked = async {
            let origin = self.0.client().origin(&address);
            let lists = RecordingsClient::new(origin).list(query).await;
            lists.ok()?.into_inner().message().await.ok()?
        };
        let list = tokio::time::timeout(PATIENCE, asked).await.ok().flatten();
        let why = || {
            Status::unavailable(format!(
                "{origin} carries the stream, and does not answer: try again"
            ))
        };
        Ok(list.ok_or_else(why)?.newest.parse().ok())
    }

    /// The file of a segment, from any origin that has it.
    pub async fn read(&self, key: &StreamKey, segment: &Segment) -> Result<Vec<u8>, Status> {
        let mut refused = Status::not_found("no origin has this segment");
        let mut answers = ask_any(self.origins(), SEGMENT_PATIENCE, |origin| {
            boxed(load(RecordingsClient::new(origin), key, segment))
        });
        while let Some(answer) = answers.next().await {
            match answer {
                Ok(file) => return Ok(file),
                Err(status) if status.code() == Code::NotFound => {}
                Err(status) => refused = status,
            }
        }
        Err(refused)
    }

    async fn list(origin: Origin, query: RecordingQuery) -> Result<Vec<RecordingList>, Status> {
        let messages = RecordingsClient::new(origin).list(query).await?;
        messages.into_inner().try_collect().await
    }
}

fn outlined() -> RecordingQuery {
    RecordingQuery {
        outline: true,
        ..RecordingQuery::default()
    }
}

/// The file of a segment from one origin.
pub(super) async fn load(
    mut origin: RecordingsClient<Origin>,
    key: &StreamKey,
    segment: &Segment,
) -> Result<Vec<u8>, Status> {
    let query = SegmentQuery {
        key: Some(key.into()),
        segment: segment.to_string(),
        ..SegmentQuery::default()
    };
    let (mut messages, mut file) = (origin.read(query).await?.into_inner(), Vec::new());
    while let Some(message) = messages.message().await? {
        file.extend_from_slice(&message.data);
    }
    Ok(file)
}
