//! How the parts of an origin read and change the settings. The crate `settings` decides; this module commits its drafts.

pub mod compat;
mod migration;

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _};
use ledger::tables::Write;
use ledger::{Ledger, Snapshot};
use model::LogIndex;
use settings::upload::Upload;
use settings::{Draft, Refusal, Tables};
use tokio::sync::watch;
use tonic::Status;
use tracing::error;

pub use self::migration::migrate;
use super::handle::RaftHandle;
use super::tables::{LOG_TIMEOUT, Question};

/// Chunks that wait for the Raft log at a time: about 1 MiB, so that other entries get their turn.
const CHUNKS_AT_ONCE: usize = 16;

/// The state of a log whose settings are not migrated yet.
pub(super) struct Unmigrated {
    state: Snapshot,
    /// The first reader computes the preview, so that the Raft log does not wait for that.
    preview: OnceLock<Arc<Tables>>,
}

/// See [`RaftHandle::settings_changes`].
pub struct SettingsChanges(watch::Receiver<Option<Arc<Unmigrated>>>);

impl SettingsChanges {
    /// Resolves when a followed table may have changed. Cancel safe.
    pub async fn next(&mut self) {
        if self.0.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

impl RaftHandle {
    /// The tables with the settings, as this origin has them. They have no [position](settings::position) until the origin has
    /// read its log.
    pub fn settings(&self) -> Arc<Tables> {
        let Some(old) = self.unmigrated().borrow().clone() else {
            return self.tables();
        };
        let preview = || {
            Arc::new(
                settings::migration::preview(&old.state).unwrap_or_else(|why| {
                    error!(?why, "the settings of an earlier release cannot be read");
                    Tables::default()
                }),
            )
        };
        old.preview.get_or_init(preview).clone()
    }

    /// The changes of the settings from now on.
    pub fn settings_changes(&self) -> SettingsChanges {
        SettingsChanges(self.unmigrated().subscribe())
    }

    pub(super) fn note_settings(&self, ledger: &Ledger) {
        let old = settings::position(ledger.tables())
            .is_none()
            .then(|| Unmigrated {
                state: ledger.freeze(),
                preview: OnceLock::new(),
            });
        self.unmigrated().send_replace(old.map(Arc::new));
    }

    /// Whether the settings are rows already.
    pub fn is_migrated(&self) -> bool {
        settings::position(&self.tables()).is_some()
    }

    /// Waits for the migration. Channels, keys and deployments can be drafted only afterwards.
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
        self.until_enabled().await?;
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
        if self.is_migrated() {
            let now = node::clock::now_ms() / 1_000;
            let sweep = |draft: &mut Draft<'_>| {
                settings::sweep(draft, now);
                Ok(())
            };
            self.transact(sweep).await?;
        }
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
            return compat::write_each(self, draft).await;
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
    Status::unavailable(
        "the origins have not converted the settings of the previous release yet: try again in a minute",
    )
}
