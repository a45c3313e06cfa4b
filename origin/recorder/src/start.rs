//! What an origin does after its start, before it vouches for the rows of broadcasts.

use std::time::Duration;

use model::StreamKey;
use node_recordings::Wanted;
use settings::Draft;
use settings::broadcast::{convert, unconverted};
use tonic::Status;
use tracing::{debug, info};

use super::catalog::{self, stream_named};
use super::{ClusterReader, Recorder};
use origin_raft::RaftHandle;

/// The pause after a step that has failed.
const AGAIN: Duration = Duration::from_millis(100);

/// How long recordings wait for the first answer of an object store.
const BUCKET_TIMEOUT: Duration = Duration::from_secs(3);

impl Recorder {
    /// Whether this origin's rows decide about all segments. Until then, a hidden segment might seem public.
    pub fn has_started(&self) -> bool {
        *self.shared.has_started.borrow()
    }

    /// Waits for [`Self::has_started`].
    pub async fn until_started(&self) {
        let mut has_started = self.shared.has_started.subscribe();
        let _ = has_started.wait_for(|has_started| *has_started).await;
    }

    pub(super) async fn catch_up(self, raft: RaftHandle) {
        while let Err(why) = self.try_to_catch_up(&raft).await {
            debug!(why = why.message(), "recordings are served later");
            tokio::time::sleep(AGAIN).await;
        }
        self.shared.has_started.send_replace(true);
    }

    async fn try_to_catch_up(&self, raft: &RaftHandle) -> Result<(), Status> {
        raft.running()?;
        // Without a majority, the origin uses the entries that it has.
        let _ = raft.barrier().await;
        // Until then, a new or restored log would vouch for segments that it has never seen.
        self.repair.context.note_start().await?;
        // An unreachable bucket serves no recordings either. The bucket's scan repeats this step.
        let checked = self.repair.context.close_if_bucket_is_inherited();
        let _ = tokio::time::timeout(BUCKET_TIMEOUT, checked).await;
        let tables = raft.tables();
        for key in Vec::from_iter(unconverted(&tables).filter_map(stream_named)) {
            self.convert_marks(raft, &key).await?;
        }
        Ok(())
    }

    async fn convert_marks(&self, raft: &RaftHandle, key: &StreamKey) -> Result<(), Status> {
        let listing = ClusterReader::new(raft.clone())
            .list(key, &Wanted::OUTLINE)
            .await;
        if !listing.state.has_answer {
            return Err(Status::unavailable("no origin lists the recording"));
        }
        let (name, gap_ms) = (key.to_string(), self.broadcasts().setup().gap_ms);
        while unconverted(&raft.tables()).any(|marked| marked == name) {
            let step = |draft: &mut Draft<'_>| {
                convert(draft, key, &listing.timeline, gap_ms);
                Ok(())
            };
            raft.transact(step).await?;
        }
        // The repair may have listed segments that only the marks had deleted.
        catalog::update(raft, key, &mut |row| row.catalog.note_deleted([], false)).await?;
        self.repair.check(key);
        info!(stream = %key, "the sessions of release 0.4.0 are broadcasts now");
        Ok(())
    }
}
