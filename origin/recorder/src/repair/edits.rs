//! What operators change in a recording: deletions, imports, and accepted losses.

mod broadcast;
mod running;

use std::sync::Arc;
use std::time::Duration;

use model::StreamKey;
use recording::presence::{Expired, Losses};
use recording::repair::pass::{Before, Listing, Work};
use recording::{ImportRefusal, ImportStep, Segment};
use settings::{Draft, Refusal};
use tonic::Status;
use tracing::info;

pub use self::running::Reach;
use super::context::Context;
use super::losses::LossRows;
use super::passes::Passes;
use super::scan::Scans;
use crate::catalog::{self, Row};
use origin_raft::not_enabled;

/// How long a deletion waits for the stores to list the recording, and then to remove it. The log makes it final.
const STORES_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone)]
pub struct Edits {
    pub(super) context: Arc<Context>,
    pub(super) losses: LossRows,
    pub(super) passes: Passes,
    pub(super) scans: Scans,
}

impl Edits {
    /// Deletes a recording in the catalog, and then in the stores that answer. Returns how many segments it had.
    pub async fn delete(&self, key: &StreamKey, reach: Reach) -> Result<u64, Status> {
        self.delete_with(key, reach, &|_| Ok(())).await
    }

    /// Like [`Self::delete`]. The same entry of the Raft log also has what `more` drafts.
    pub async fn delete_with(
        &self,
        key: &StreamKey,
        reach: Reach,
        more: &(dyn Fn(&mut Draft<'_>) -> Result<(), Refusal> + Sync),
    ) -> Result<u64, Status> {
        let setup = &self.context.setup;
        setup.raft.until_enabled().await?;
        let before = catalog::read(&setup.raft, key).await?;
        let before = before.ok_or_else(not_enabled)?;
        if setup
            .stores
            .peers()
            .iter()
            .flatten()
            .any(|it| it.health.is_none())
        {
            // It may have returned a moment ago.
            setup.stores.poll().await;
        }
        let gathered = tokio::time::timeout(
            STORES_TIMEOUT,
            self.passes.gather(key, &before, Before::Claim),
        )
        .await;
        let gathered = gathered.ok().and_then(Result::ok);
        let stored = || gathered.iter().flat_map(Listing::segments);
        let is_all = gathered.as_ref().is_some_and(Listing::has_all_folders);
        if gathered.as_ref().is_none_or(|it| it.uploaded.is_none())
            && !self.scans.knows_bucket().await
        {
            let why = "the object store does not answer, and may have this recording: try again";
            return Err(Status::unavailable(why));
        }
        setup.raft.barrier().await?;
        self.context.note_start().await?;
        if let (Some(gathered), Some(row)) = (&gathered, catalog::read(&setup.raft, key).await?) {
            self.passes
                .claim_uploaded(key, &row.catalog, gathered)
                .await?;
        }
        let kept = running::first_kept(&setup.raft, key, reach).await?;
        let mut segments = 0;
        let delete = &mut |row: &mut Row, draft: &mut Draft<'_>| {
            // Media that is missing must not be played when it returns.
            let is_listed = row.catalog.recording.summary().is_some()
                || draft.get::<Losses>(&key.to_string()).is_some();
            draft.put::<Losses>(&key.to_string(), None);
            draft.put::<Expired>(&key.to_string(), None);
            let outline = gathered.as_ref().map(Listing::outline).unwrap_or_default();
            let found = outline.timeline(&row.catalog).segments();
            segments = found.max((is_listed || kept.is_some_and(|kept| kept.is_recorded)).into());
            let is_sent_later = reach == Reach::AllFrames && running::may_send(draft.peek(), key);
            if segments > 0 || !is_all || is_sent_later {
                let kept = kept.filter(|kept| Some(kept.from.epoch) == row.live);
                let kept = kept.map_or(0, |kept| kept.from.seq);
                row.catalog.adopt(stored(), false);
                row.catalog.delete(row.live, kept, node::clock::now_ms());
            }
            settings::broadcast::note_erased(draft, key, row.live, node::clock::now_ms());
            more(draft).map_err(origin_raft::settings::refused)
        };
        catalog::transact(&setup.raft, key, delete).await?;
        if segments > 0 {
            info!(stream = %key, segments, "recording deleted");
            let (this, key) = (self.clone(), key.clone());
            let removing =
                node::task::spawn(async move { this.passes.remove_everywhere(&key).await });
            let _ = tokio::time::timeout(STORES_TIMEOUT, removing).await;
        }
        Ok(segments)
    }

    /// Lists a segment of an import before it is stored. Its date alone would put it before a deletion.
    pub async fn import(
        &self,
        key: &StreamKey,
        segment: &Segment,
        step: ImportStep,
    ) -> Result<(), Status> {
        let note = async |has_replaced| {
            let raft = &self.context.setup.raft;
            let note = |draft: &mut Draft<'_>| {
                settings::broadcast::note_import(draft, key, has_replaced);
                Ok(())
            };
            if step == ImportStep::Next {
                return Ok(());
            }
            raft.transact(note).await
        };
        note(false).await?;
        self.change_import(key, |row| row.catalog.import(segment, step, row.live))
            .await?;
        note(step != ImportStep::Unmarked).await
    }

    /// Refuses a client's segment of a publish if the segment would replace the recording.
    pub async fn admit(&self, key: &StreamKey, segment: &Segment) -> Result<(), Status> {
        self.change_import(key, |row| row.catalog.admit(segment, row.live))
            .await
    }

    /// The last segment of an import is stored.
    pub async fn finish_import(&self, key: &StreamKey, last: &Segment) -> Result<(), Status> {
        self.change_import(key, |row| row.catalog.finish_import(last))
            .await
    }

    async fn change_import(
        &self,
        key: &StreamKey,
        change: impl Fn(&mut Row) -> Result<(), ImportRefusal> + Send + Sync,
    ) -> Result<(), Status> {
        let (raft, mut result) = (&self.context.setup.raft, Ok(()));
        raft.until_enabled().await?;
        raft.barrier().await?;
        self.context.note_start().await?;
        catalog::update(raft, key, &mut |row| result = change(row)).await?;
        result.map_err(|why| Status::failed_precondition(format!("{}: {why}", key.path())))
    }

    /// Stops expecting the missing media of a recording, or of all recordings. Returns how many of them lacked media.
    pub async fn forget_losses(&self, key: Option<StreamKey>) -> Result<usize, Status> {
        let raft = &self.context.setup.raft;
        if let Some(key) = &key {
            self.passes
                .repair_all(vec![key.clone()], Work::Count)
                .await?;
        }
        raft.barrier().await?;
        let mut keys = self.losses.streams_with_losses();
        keys.retain(|it| key.as_ref().is_none_or(|key| key == it));
        for key in &keys {
            raft.update::<Losses>(&key.to_string(), |_| None).await?;
            info!(stream = %key, "the loss of recorded media is accepted");
        }
        Ok(keys.len())
    }
}
