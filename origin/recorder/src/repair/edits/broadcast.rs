//! Deletes one broadcast of a recording.

use std::time::Duration;

use api::Error;
use api::broadcasts::unknown;
use api::recordings::incomplete;
use model::{Epoch, StreamKey};
use node::clock::now_ms;
use recording::repair::pass::Before;
use recording::sessions::Grouping;
use recording::{Segment, Timeline};
use settings::Draft;
use tracing::info;

use super::Edits;
use crate::catalog::{self, Row};
use origin_raft::not_enabled;

/// How long a deletion waits for the stores to list the recording.
const LIST_TIMEOUT: Duration = Duration::from_secs(6);

/// How long it waits for them to remove the session. The log makes it final.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(3);

impl Edits {
    /// Deletes a session in the log, and then in the stores that answer. `is_recorded` says whether the stream is being
    /// recorded. Returns how many segments the session had.
    pub async fn delete_broadcast(
        &self,
        key: &StreamKey,
        id: Epoch,
        is_recorded: bool,
        gap_ms: u64,
    ) -> Result<u64, Error> {
        let (raft, stores) = (&self.context.setup.raft, &self.context.setup.stores);
        raft.until_enabled().await?;
        raft.barrier().await?;
        let before = catalog::read(raft, key).await?.ok_or_else(not_enabled)?;
        let peers = stores.peers().unwrap_or_default();
        if peers.iter().any(|it| it.health.is_none()) {
            // It may have returned a moment ago.
            stores.poll().await;
        }
        let gathered = tokio::time::timeout(
            LIST_TIMEOUT,
            self.passes.gather(key, &before, Before::Claim),
        )
        .await;
        let gathered = gathered.map_err(|_| incomplete())??;
        gathered.uploaded.as_ref().ok_or_else(incomplete)?;
        let is_all = gathered.has_all_folders();
        let segments: Vec<Segment> = gathered.segments().collect();

        // The row must know what this session has replaced, or that would return.
        self.context.note_start().await?;
        let row = self.passes.update_row(key, &before, &gathered).await?;
        self.passes
            .claim_uploaded(key, &row.catalog, &gathered)
            .await?;
        let timeline = gathered.outline().timeline(&row.catalog);
        let grouping = Grouping {
            decisions: row.catalog.decisions.clone(),
            gap_ms,
        };
        let session = match grouping.find(&timeline, Some(id)) {
            None if !is_all && is_short(&before, &timeline) => return Err(incomplete()),
            session => session.ok_or_else(|| unknown(key))?,
        };
        let newest = settings::broadcast::newest(&raft.tables(), key);
        let is_newest = session
            .broadcast
            .zip(newest)
            .is_none_or(|(it, newest)| it.id == newest.id);
        if is_recorded && session.is_last && is_newest {
            let why = "the broadcast is still being recorded: end it first";
            return Err(Error::Refused(why.to_owned()));
        }
        let is_listed = is_all || !is_short(&before, &timeline);
        let broadcast = session.to_row(&grouping.decisions, &timeline, &row.catalog.recording);
        let delete = &mut |row: &mut Row, draft: &mut Draft<'_>| {
            settings::broadcast::change(draft, key, &broadcast, |stored| stored.delete(now_ms()));
            row.catalog.decisions = settings::broadcast::decisions(draft.peek(), key).into();
            row.catalog
                .note_deleted(segments.iter().copied(), is_listed);
            Ok(())
        };
        catalog::transact(raft, key, delete).await?;
        let segments = session.timeline().segments();
        info!(stream = %key, broadcast = session.id().0, segments, "a broadcast is deleted");
        // The row may lack segments that were stored since the stores were listed.
        self.context.check(key);
        let (this, key) = (self.clone(), key.clone());
        let removing = node::task::spawn(async move { this.passes.remove_everywhere(&key).await });
        let _ = tokio::time::timeout(REMOVE_TIMEOUT, removing).await;
        Ok(segments)
    }
}

/// Whether the row lists more than the stores that have answered.
fn is_short(row: &Row, timeline: &Timeline) -> bool {
    let listed = row.catalog.recording.summary();
    listed.is_some_and(|it| it.duration_ms > timeline.duration_ms())
}
