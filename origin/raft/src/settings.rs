//! How the parts of an origin read and change the settings. The crate `settings` decides; this module commits its drafts.

mod migration;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _};
use ledger::tables::Write;
use model::LogIndex;
use settings::upload::Upload;
use settings::{Draft, Refusal};
use tokio::sync::watch;
use tonic::Status;

pub use self::migration::migrate;
use super::handle::RaftHandle;
use super::tables::{LOG_TIMEOUT, Question};

/// Chunks that wait for the Raft log at a time: about 1 MiB, so that other entries get their turn.
const CHUNKS_AT_ONCE: usize = 16;

/// See [`RaftHandle::settings_changes`].
pub struct SettingsChanges(watch::Receiver<()>);

impl SettingsChanges {
    /// Resolves when a followed table may have changed. Cancel safe.
    pub async fn next(&mut self) {
        if self.0.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

impl RaftHandle {
    /// The changes of the settings from now on.
    pub fn settings_changes(&self) -> SettingsChanges {
        SettingsChanges(self.settings_changed().subscribe())
    }

    /// Whether the tables have the settings. Until the origin has read its log and the migration is complete, no channel is known.
    pub fn is_migrated(&self) -> bool {
        settings::position(&self.tables()).is_some()
    }

    /// See [`settings::closure::is_restored`].
    pub fn is_closed(&self) -> bool {
        settings::closure::is_restored(&self.tables())
    }

    /// Waits for the migration. Settings can be read and drafted only afterwards.
    pub async fn until_migrated(&self) -> Result<(), Status> {
        let mut changes = self.settings_changes();
        let migrated = async {
            while !self.is_migrated() {
                changes.next().await;
            }
        };
        let migrated = tokio::time::timeout(LOG_TIMEOUT, migrated).await;
        migrated.map_err(|_| not_migrated())
    }

    /// Makes one transaction of what `plan` drafts on the current tables. After a conflict, `plan` is called again.
    ///
    /// After an error other than a refusal, the transaction may still be applied.
    pub async fn transact<T>(
        &self,
        plan: impl Fn(&mut Draft<'_>) -> Result<T, Refusal>,
    ) -> Result<T, Status> {
        self.until_migrated().await?;
        // A refusal has no entry whose conditions would show that the tables were outdated.
        self.barrier().await?;
        let mut turn = None;
        loop {
            let tables = self.tables();
            let mut draft = Draft::new(&tables);
            let planned = plan(&mut draft).map_err(refused)?;
            if self.commit(draft).await? {
                return Ok(planned);
            }
            // Conflicting requests take turns. Otherwise each round would let only one of them pass.
            if turn.is_none() {
                turn = Some(self.conflicting().lock().await);
            }
        }
    }

    /// Stores the chunks of a file, and removes those of failed uploads. A transaction must then make a row name the upload.
    pub async fn store_chunks(&self, upload: &Upload, file: &Bytes) -> Result<(), Status> {
        let now = node::clock::now_ms() / 1_000;
        let sweep = |draft: &mut Draft<'_>| {
            settings::sweep(draft, now);
            Ok(())
        };
        self.transact(sweep).await?;
        let _turn = self.admit_upload(file.len()).await?;
        let writes = upload.chunks(file);
        let writes = writes.map(|(key, chunk)| Write::new(&key, LogIndex(0), Some(&chunk)));
        let writes = Vec::from_iter(writes.map(|it| node::task::boxed(self.write(it))));
        let stored = futures_util::stream::iter(writes).buffer_unordered(CHUNKS_AT_ONCE);
        // A conflict is a repeated write, because the upload's ID is new.
        stored.try_for_each(async |_| Ok(())).await
    }

    /// Commits a draft. Returns false after a conflict; [`Self::tables`] has the other change then.
    pub async fn commit(&self, draft: Draft<'_>) -> Result<bool, Status> {
        if draft.changed().next().is_none() {
            return Ok(true);
        }
        if settings::position(draft.peek()).is_none() {
            // The draft has not seen the settings, so the migration counts as a conflict.
            return self.until_migrated().await.map(|()| false);
        }
        let transaction = settings::finish(draft).map_err(refused)?;
        self.ask_to_write(Question::Transaction(transaction)).await
    }
}

/// A refusal as the status of a call.
pub fn refused(refusal: Refusal) -> Status {
    match refusal {
        Refusal::Invalid(why) => Status::invalid_argument(why),
        Refusal::NotFound(why) => Status::not_found(why),
        Refusal::Refused(why) => Status::failed_precondition(why),
    }
}

fn not_migrated() -> Status {
    Status::unavailable("the origins have not loaded the settings yet: try again in a minute")
}
