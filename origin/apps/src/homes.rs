//! Which origin runs an instance: the one that holds its lease.

use std::sync::Arc;
use std::time::Duration;

use model::AppInstance;
use node_lease::{Lease, Leases, Validity};
use tokio::task::JoinSet;
use tracing::info;

use super::{Inbox, ToInstance};
use origin_raft::RaftHandle;

/// How long clients wait for a lease: that of a lost origin expires before, also if it was the leader.
const LEASE_TIMEOUT: Duration = Duration::from_secs(6);

/// How long an instance is paused when its lease is not confirmed. Then it ends, so that its clients look for another origin.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Decides who runs instances.
pub(super) struct Homes {
    pub(super) leases: Leases,
}

/// Where an instance runs.
pub(super) enum Home {
    /// Here, as long as this is kept.
    Here(Tenure),
    /// At the origin of this name.
    At(String),
}

/// The right to run an instance.
pub(super) struct Tenure {
    pub(super) lease: Arc<Lease>,
    /// Tells an idle instance when it has lost the lease.
    _watch: JoinSet<()>,
}

impl Homes {
    /// Must be called in a tokio runtime.
    pub(super) fn new(raft: RaftHandle) -> Self {
        let name = raft.name().to_owned();
        let send = move |keep| {
            let raft = raft.clone();
            node::task::boxed(async move { raft.keep_leases(keep).await })
        };
        Self {
            leases: Leases::start(node::random::nonzero(), name, Box::new(send)),
        }
    }

    /// Makes this origin the home of an instance, unless another one is.
    pub(super) async fn claim(&self, at: &AppInstance, inbox: Inbox) -> Result<Home, String> {
        let lease = Arc::new(self.leases.acquire(format!("app {at}")));
        let decided = tokio::time::timeout(LEASE_TIMEOUT, lease.until(Validity::is_decided)).await;
        if let Validity::Lost(origin) = decided.map_err(|_| "no majority of the origins answers")? {
            return Ok(Home::At(origin));
        }
        let (mut _watch, watched, at) = (JoinSet::new(), lease.clone(), at.clone());
        _watch.spawn(node::task::boxed(async move {
            loop {
                watched.until(|validity| !validity.is_usable()).await;
                info!(instance = %at, "an application pauses: its lease is not confirmed");
                if let Err(origin) = until_usable(&watched).await {
                    info!(instance = %at, to = origin, "an application has lost its lease");
                    inbox.send(ToInstance::Lost(origin));
                    return;
                }
                info!(instance = %at, "an application continues");
            }
        }));
        Ok(Home::Here(Tenure { lease, _watch }))
    }
}

/// Waits while a lease is suspended. The error has the origin that runs the instance now, or is empty.
pub(super) async fn until_usable(lease: &Lease) -> Result<(), String> {
    match tokio::time::timeout(PAUSE_MAX, lease.until(Validity::is_decided)).await {
        Ok(Validity::Lost(origin)) => Err(origin),
        Ok(_) => Ok(()),
        Err(_) => Err(String::new()),
    }
}
