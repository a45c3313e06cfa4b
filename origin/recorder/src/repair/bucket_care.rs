//! Looks after the markers, the sentinel and the trash of the object store.

use std::sync::Arc;
use std::time::{Duration, Instant};

use node::clock::now_ms;
use recording::repair::pass::Work;
use recording::{Recording, retention};
use tonic::Status;
use tracing::{debug, warn};

use super::context::{Context, bucket_error};
use super::losses::LossRows;
use super::losses::{HasSentinel, LIFECYCLE_MS};
use super::passes::Passes;
use crate::catalog::stream_named;
use crate::store::bucket::Bucket;

/// How often the markers of a bucket are read, how often its trash is emptied, and the pause after a failure.
const TEND_EVERY: Duration = Duration::from_secs(60);
const EMPTY_EVERY: Duration = Duration::from_secs(3_600);
const TEND_AGAIN: Duration = Duration::from_secs(5);

/// How often the leader looks for its sentinel in the bucket, and the pause after a failure.
const SENTINEL_EVERY: Duration = Duration::from_secs(60);
const SENTINEL_AGAIN: Duration = Duration::from_secs(5);

/// The age at which the sentinel is written again, so that no lifecycle rule removes it.
const SENTINEL_RENEWED_MS: u64 = LIFECYCLE_MS / 4;

#[derive(Clone)]
pub(super) struct BucketCare {
    pub(super) context: Arc<Context>,
    pub(super) losses: LossRows,
    pub(super) passes: Passes,
}

impl BucketCare {
    /// Keeps the marker of this log in the bucket. The leader also empties the trash there.
    pub(super) async fn tend_bucket(self) {
        let Some(bucket) = self.context.setup.bucket.clone() else {
            return;
        };
        let (mut empty_at, keep_trash) = (Instant::now(), self.context.setup.settings.keep_trash);
        loop {
            let is_due = self.context.setup.lead.borrow().here && empty_at <= Instant::now();
            let pause = match self.tend(&bucket, is_due).await {
                Ok(()) => {
                    if is_due {
                        empty_at = Instant::now() + retention::pause(EMPTY_EVERY, keep_trash);
                    }
                    retention::pause(TEND_EVERY, keep_trash)
                }
                Err(why) => {
                    debug!(
                        why = why.message(),
                        "the object store is looked after later"
                    );
                    TEND_AGAIN
                }
            };
            tokio::time::sleep(pause).await;
        }
    }

    async fn tend(&self, bucket: &Bucket, empties_trash: bool) -> Result<(), Status> {
        self.context.bucket_logs(bucket).await?;
        if empties_trash && self.context.setup.folder.may_delete() {
            let keep_trash = self.context.setup.settings.keep_trash;
            let before_ms =
                retention::trash_before(self.context.time_of_cluster().await, keep_trash);
            bucket.empty_trash(before_ms).await.map_err(bucket_error)?;
        }
        Ok(())
    }

    pub(super) async fn watch_sentinel(self) {
        let setup = &self.context.setup;
        let (Some(bucket), mut lead) = (&setup.bucket, setup.lead.clone()) else {
            return;
        };
        while lead.wait_for(|it| it.here).await.is_ok() {
            let began = Instant::now();
            let pause = match self.check_sentinel(bucket).await {
                Ok(()) => retention::pause(SENTINEL_EVERY, setup.settings.keep_trash),
                Err(why) => {
                    debug!(why = why.message(), "the sentinel is checked later");
                    SENTINEL_AGAIN.max(began.elapsed())
                }
            };
            tokio::time::sleep(pause).await;
        }
    }

    /// No sweep lists a bucket. So the leader compares all recordings when the sentinel is gone.
    async fn check_sentinel(&self, bucket: &Bucket) -> Result<(), Status> {
        let setup = &self.context.setup;
        setup.raft.until_enabled().await?;
        match self.losses.sentinel(bucket).await? {
            Ok(written_ms) if now_ms().saturating_sub(written_ms) < SENTINEL_RENEWED_MS => {
                return Ok(());
            }
            Ok(_) => {}
            Err(()) => {
                let peers = setup.stores.poll().await.unwrap_or_default();
                if peers.iter().any(|it| it.health.is_none()) {
                    return Err(Status::unavailable("an origin may have the recordings"));
                }
                warn!(
                    "the object store was emptied or is another one: all recordings are compared"
                );
                let tables = setup.raft.tables();
                let rows = tables
                    .rows::<Recording>()
                    .filter(|it| it.1.summary().is_some());
                let keys = rows.filter_map(|(name, _)| stream_named(name)).collect();
                self.passes.repair_all(keys, Work::Count).await?;
            }
        }
        let log = self.context.learn_log().await?;
        bucket.write_sentinel(log).await.map_err(bucket_error)?;
        setup.raft.update("", |_| Some(HasSentinel(log))).await
    }
}
