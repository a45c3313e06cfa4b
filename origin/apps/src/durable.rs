//! Commits the durable objects of scripts, and begins the instances whose objects no origin looks after.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use model::{AppInstance, AppName};
use parking_lot::{Mutex, MutexGuard};
use settings::Draft;
use settings::durable::{self, CLUSTER_BYTES_MAX, Store, Superseded};
use tokio::sync::watch;
use tonic::Status;

use super::{Apps, ToInstance, WeakApps};
use origin_raft::{Leadership, RaftHandle};

/// How often an origin measures the objects of the cluster, and the leader looks for instances that do not run.
const SURVEY_EVERY: Duration = Duration::from_secs(30);

/// Instances that the leader looks for in one survey. Each is a request for its lease.
const SURVEY_INSTANCES: usize = 256;

/// Bytes of the objects of all instances: as last measured, and what this origin has changed since. Clones are the same.
#[derive(Clone, Default)]
pub(super) struct Usage(Arc<Mutex<usize>>);

/// The objects of one instance. Clones are the same.
#[derive(Clone)]
pub(super) struct Durable {
    store: Arc<Mutex<Store>>,
    usage: Usage,
    raft: RaftHandle,
}

impl Durable {
    /// This origin must have the lease of the instance.
    pub(super) fn new(apps: &Apps, at: &AppInstance) -> Self {
        let raft = apps.0.raft.clone();
        let store = Store::new(at, node::random::nonzero(), &raft.tables());
        Self {
            store: Arc::new(Mutex::new(store)),
            usage: apps.0.durable_usage.clone(),
            raft,
        }
    }

    pub(super) fn store(&self) -> MutexGuard<'_, Store> {
        self.store.lock()
    }

    /// See [`script::Host::keep_durable`].
    pub(super) fn keep(&self, changes: &[(u64, Option<Bytes>)]) -> Result<(), String> {
        let room = self.raft.bulk_room();
        let room = room.map_err(|why| format!("durable is unchanged: {why}"))?;
        let kept = self.store().set(changes, &mut self.usage.0.lock(), room);
        let most = CLUSTER_BYTES_MAX >> 20;
        kept.map_err(|_| {
            format!(
                "durable is unchanged: all scripts together have reached the limit of {most} MiB, or their share of the origins' memory"
            )
        })
    }

    /// Proposes the next transaction. After an error or a conflict, the store still has its changes.
    pub(super) async fn propose(&self) -> Result<Result<(), Status>, Superseded> {
        let tables = self.raft.tables();
        let mut draft = Draft::new(&tables);
        let drafted = self.store().draft(&mut draft)?;
        Ok(self.raft.commit(draft).await.map(|is_done| {
            if is_done {
                self.store()
                    .handle_committed(drafted, &self.raft.tables(), Instant::now());
            }
        }))
    }
}

/// An instance without clients does not begin again by itself after its origin was lost, so its objects would never end. The
/// leader begins it, and it then ends like any idle instance.
pub(super) async fn survey(apps: WeakApps, lead: watch::Receiver<Leadership>) {
    let mut missing: HashMap<AppName, Instant> = HashMap::new();
    let mut next = 0;
    loop {
        tokio::time::sleep(SURVEY_EVERY).await;
        let Some(apps) = apps.upgrade() else { return };
        let tables = apps.0.raft.tables();
        let measure = move || {
            (
                durable::bytes(&tables),
                Vec::from_iter(durable::instances(&tables)),
            )
        };
        let Ok((bytes, instances)) = node::task::spawn_blocking(measure).await else {
            return;
        };
        *apps.0.durable_usage.0.lock() = bytes;
        let names = apps.library().names().borrow().clone();
        missing.retain(|app, _| {
            !names.contains(app.as_str()) && instances.iter().any(|it| it.app == *app)
        });
        if !lead.borrow().here || !*apps.0.is_known.borrow() {
            continue;
        }
        next = if next < instances.len() { next } else { 0 };
        for at in instances.into_iter().skip(next).take(SURVEY_INSTANCES) {
            if names.contains(at.app.as_str()) {
                apps.begin_without_client(at, None);
            } else if missing
                .entry(at.app.clone())
                .or_insert_with(Instant::now)
                .elapsed()
                >= apps.0.settings.idle
            {
                apps.begin_without_client(at, Some(ToInstance::Unload));
            }
        }
        next += SURVEY_INSTANCES;
    }
}
