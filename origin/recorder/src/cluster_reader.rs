//! The [`Reader`] as an origin uses it: it asks all members, and takes the rows of broadcasts from this origin's tables.

use std::sync::Arc;
use std::time::Duration;

use model::{Epoch, StreamKey};
use node::origins::Origin;
use node_recordings::{Reader, Wanted};
use recording::listing::Listing;
use recording::{Catalog, Segment, Timeline};
use tonic::Status;

use origin_raft::RaftHandle;

/// How long a read of the catalog waits for the Raft log.
const LOG_TIMEOUT: Duration = Duration::from_secs(3);

/// See the [module](self).
#[derive(Clone)]
pub struct ClusterReader(RaftHandle);

impl ClusterReader {
    pub const fn new(raft: RaftHandle) -> Self {
        Self(raft)
    }

    /// All members: this origin first, and the silent ones last.
    pub fn origins(&self) -> Vec<Origin> {
        let (raft, members) = (&self.0, self.0.addresses().members());
        let origins = members.into_iter().map(|(_, name, address)| {
            let local = raft.addresses().local().filter(|_| name == raft.name());
            raft.client().member(&name, local.or(address).as_ref())
        });
        let mut origins = Vec::from_iter(origins);
        origins.sort_by_cached_key(|origin| (origin.is_silent(), origin.name() != raft.name()));
        origins
    }

    pub fn reader(&self) -> Reader {
        Reader::new(self.origins())
    }

    /// The recording, with all its broadcasts.
    pub async fn list(&self, key: &StreamKey, wanted: &Wanted) -> Listing {
        let answers = self
            .reader()
            .ask_indexed(key, wanted, Reader::INDEX_TIMEOUT)
            .await;
        answers.join(&settings::broadcast::rows(&self.0.tables(), key))
    }

    /// The recording with folds, and with the part of the open segment that exists so far. Use this only to measure.
    pub async fn timeline_so_far(&self, key: &StreamKey) -> Arc<Timeline> {
        self.list(key, &Wanted::OUTLINE.with_open()).await.newest
    }

    /// The stored segments and folds of a stream, including deleted ones.
    pub(super) async fn segments(&self, key: &StreamKey) -> Vec<Segment> {
        self.reader()
            .ask(key, &Wanted::OUTLINE)
            .await
            .outline
            .segments
    }

    /// The segments and folds of one publish that were neither deleted nor replaced.
    pub(super) async fn outline_of_publish(&self, key: &StreamKey, epoch: Epoch) -> Timeline {
        self.publish_in(key, epoch, &Wanted::OUTLINE).await
    }

    /// The same without folds.
    pub(super) async fn of_publish(&self, key: &StreamKey, epoch: Epoch) -> Timeline {
        let segments = self.segments(key).await.into_iter();
        let own = segments.filter(|segment| segment.epoch == epoch);
        let Some(since_ms) = own.map(|segment| segment.wall_ms).min() else {
            return Timeline::default();
        };
        self.publish_in(key, epoch, &Wanted::segments(since_ms..u64::MAX))
            .await
    }

    async fn publish_in(&self, key: &StreamKey, epoch: Epoch, wanted: &Wanted) -> Timeline {
        let reader = self.reader();
        let (listed, catalog) = tokio::join!(reader.ask(key, wanted), self.current_catalog(key));
        let mut segments = listed.outline.segments;
        segments.retain(|segment| segment.epoch == epoch);
        Timeline::new(match catalog {
            Some(catalog) => catalog.kept(segments),
            None => segments,
        })
    }

    /// Whether one of these segments of a publish was deleted or replaced.
    pub(super) async fn has_deleted(&self, key: &StreamKey, segments: &[Segment]) -> bool {
        let catalog = self.current_catalog(key).await;
        catalog.is_some_and(|catalog| catalog.kept(segments.iter().copied()).len() < segments.len())
    }

    /// The catalog after a read barrier, because an origin that was paused has missed deletions. Without a majority, this
    /// origin's own state must do.
    async fn current_catalog(&self, key: &StreamKey) -> Option<Catalog> {
        let _lacks_majority = tokio::time::timeout(LOG_TIMEOUT, self.0.barrier()).await;
        let row = tokio::time::timeout(LOG_TIMEOUT, super::catalog::read(&self.0, key)).await;
        Some(row.ok()?.ok()??.catalog)
    }

    /// Whether the origin with this name records a stream.
    pub(super) async fn is_recorded_by(
        &self,
        carrier: &str,
        key: &StreamKey,
    ) -> Result<bool, Status> {
        let mut origins = self.origins();
        origins.retain(|origin| origin.name() == carrier);
        let answers = Reader::new(origins).ask(key, &Wanted::STATE).await;
        if answers.state.silent.is_empty() {
            return Ok(answers.state.is_recorded);
        }
        let why = format!("{carrier} carries the stream, and does not answer: try again");
        Err(Status::unavailable(why))
    }
}
