//! How requests read and change the Raft log, and reach the other origins.

use std::sync::Arc;
use std::time::Duration;

use api::Error;
use model::StreamKey;
use node::origins::{Call, Origin, ask_all};
use node::task::boxed;
use settings::{Draft, Refusal, Tables};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::Status;

use origin_raft::{DiskFault, Leadership, RaftHandle, not_enabled};
use origin_recorder::catalog::{self, Row};

/// How long another origin may take to report. A frozen origin delays answers by this much until it is known to be silent.
pub(super) const REPORT_TIMEOUT: Duration = Duration::from_millis(700);

/// The same for a change.
pub(super) const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a list waits for the log. After that it shows what this origin knows.
const LOG_TIMEOUT: Duration = Duration::from_secs(3);

/// The same without a leader or with a failing disk. Such an outage lasts, and operators need the lists during it.
const OUTAGE_TIMEOUT: Duration = Duration::from_millis(300);

/// How often [`Log::until`] looks at a condition while no row changes.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// This origin's member of the Raft cluster.
#[derive(Clone)]
pub(super) struct Log {
    pub(super) raft: RaftHandle,
    pub(super) lead: watch::Receiver<Leadership>,
}

impl Log {
    /// Waits until this origin knows the changes that were acknowledged, also by other origins.
    pub(super) async fn catch_up(&self) {
        let (mut lead, mut disk) = (self.lead.clone(), self.raft.disk_fault());
        let outage = async {
            tokio::time::sleep(OUTAGE_TIMEOUT).await;
            tokio::select! {
                _ = lead.wait_for(|it| it.leader.is_none()) => {}
                _ = disk.wait_for(Option::is_some) => {}
            }
        };
        tokio::select! {
            _ = tokio::time::timeout(LOG_TIMEOUT, self.raft.barrier()) => {}
            () = outage => {}
        }
    }

    /// The tables for a request that reads settings.
    pub(super) async fn settings(&self) -> Result<Arc<Tables>, Error> {
        self.catch_up().await;
        self.raft.until_migrated().await?;
        Ok(self.raft.tables())
    }

    /// The tables for a request that changes settings. Fails without a majority.
    pub(super) async fn current(&self) -> Result<Arc<Tables>, Error> {
        decided(CHANGE_TIMEOUT, self.raft.barrier()).await?;
        self.raft.until_migrated().await?;
        Ok(self.raft.tables())
    }

    /// See [`RaftHandle::transact`].
    pub(super) async fn transact<T: Send>(
        &self,
        plan: impl Fn(&mut Draft<'_>) -> Result<T, Refusal> + Send + Sync,
    ) -> Result<T, Error> {
        decided(CHANGE_TIMEOUT, boxed(self.raft.transact(plan))).await
    }

    /// Commits background work, which mostly changes nothing and must then cause no read barrier. Returns whether a change is committed.
    pub(super) async fn commit_if_any(&self, change: &(dyn Fn(&mut Draft<'_>) + Sync)) -> bool {
        let changes_any = |draft: &mut Draft<'_>| {
            change(draft);
            draft.changed().next().is_some()
        };
        let is_due = changes_any(&mut Draft::new(&self.raft.tables()));
        is_due && (self.transact(|draft| Ok(changes_any(draft))).await).unwrap_or(false)
    }

    /// The stream's row in the catalog, with its claim.
    pub(super) async fn row(&self, key: &StreamKey) -> Result<Row, Error> {
        let row = catalog::read(&self.raft, key).await?;
        Ok(row.ok_or_else(not_enabled)?)
    }

    /// Waits until `look` finds something, and looks again at each change of a row. `None` after the timeout.
    pub(super) async fn until<T, F: Future<Output = Result<Option<T>, Error>>>(
        &self,
        timeout: Duration,
        look: impl Fn() -> F,
    ) -> Result<Option<T>, Error> {
        let gives_up = Instant::now() + timeout;
        loop {
            let mut updates = self.raft.updates();
            let found = look().await?;
            if found.is_some() || Instant::now() >= gives_up {
                return Ok(found);
            }
            let _ = tokio::time::timeout(LOOK_EVERY, updates.next()).await;
        }
    }

    /// Asks all other origins at the same time.
    pub(super) async fn others<T: Send + 'static>(
        &self,
        timeout: Duration,
        ask: impl Fn(Origin) -> Call<'static, T>,
    ) -> Vec<(String, Result<T, Status>)> {
        ask_all(self.raft.others().await, timeout, ask).await
    }
}

/// Waits for what needs a majority of the origins.
pub(super) async fn decided<T>(
    timeout: Duration,
    change: impl Future<Output = Result<T, Status>>,
) -> Result<T, Error> {
    let late = |_| Error::Unavailable("the cluster does not decide in time".to_owned());
    let done = tokio::time::timeout(timeout, change).await;
    done.map_err(late)?.map_err(|status| match status.into() {
        Error::Unavailable(why) if !DiskFault::is_cause_of(&why) => {
            Error::Unavailable(format!("{why}; a change needs a majority of the origins"))
        }
        error @ (Error::Unavailable(_)
        | Error::Invalid(_)
        | Error::Forbidden(_)
        | Error::NotFound(_)
        | Error::Method(_)
        | Error::Refused(_)) => error,
    })
}
