//! The leader commits the steps of [`settings::migration`].

use std::time::Duration;

use ledger::tables::{Draft, Transaction};
use tokio::sync::watch;
use tonic::Status;
use tracing::{debug, info};

use super::refused;
use crate::tables::Question;
use crate::{Leadership, RaftHandle};

/// The pause after an attempt that has failed.
const AGAIN: Duration = Duration::from_millis(250);

/// Migrates the settings when this origin leads. A new cluster migrates its empty settings, too.
pub async fn migrate(raft: &RaftHandle, mut lead: watch::Receiver<Leadership>) {
    while lead.wait_for(|lead| lead.here).await.is_ok() {
        match attempt(raft).await {
            Ok(true) => return,
            Ok(false) => {}
            Err(why) => debug!(why = why.message(), "the settings are migrated later"),
        }
        tokio::time::sleep(AGAIN).await;
    }
}

/// Returns whether the migration is complete.
async fn attempt(raft: &RaftHandle) -> Result<bool, Status> {
    raft.barrier().await?;
    if raft.read(|it| it.transactions_enabled()).await?.is_none() {
        let first = Question::Transaction(Transaction::default());
        raft.ask_to_write(first).await?;
    }
    let state = raft.state().await?;
    let old = state.ledger().access();
    let has_old_keys = old.keys().next().is_some() || old.bans().next().is_some();
    if settings::position(state.ledger().tables()).is_none() {
        let steps = node::task::spawn_blocking(move || settings::migration::steps(state.ledger()));
        let steps = steps.await.map_err(|it| Status::internal(it.to_string()))?;
        for step in steps.map_err(refused)? {
            if !raft.ask_to_write(Question::Transaction(step)).await? {
                return Ok(false);
            }
        }
        info!("the settings have the format of release 0.5.0");
    }
    if has_old_keys {
        raft.ask_log(Question::ClearOldKeys).await?;
    }
    let now = crate::unix_seconds();
    let close = |draft: &mut Draft<'_>| Ok(settings::guard::close_for_earlier_keys(draft, now));
    Ok(!raft.transact(close).await?)
}
