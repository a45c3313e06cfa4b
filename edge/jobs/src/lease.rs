//! The lease of one job.

use std::future::pending;
use std::time::Instant;

use ledger::lease::{Standing, TERM};
use model::Epoch;
use node_lease::{Lease, Leases};

/// See the [module](self).
pub(super) struct JobLease {
    /// `None` at the only edge of a cluster. No other worker can have the job, so it needs no lease and no Raft log.
    pub(super) leases: Option<Leases>,
    pub(super) name: String,
}

impl JobLease {
    /// Requests the lease until the result is dropped.
    pub(super) fn request(&self) -> Option<Lease> {
        Some(self.leases.as_ref()?.acquire(self.name.clone()))
    }

    pub(super) fn standing(&self, now: Instant) -> Standing {
        match &self.leases {
            Some(leases) => leases.standing(&self.name),
            None => Standing::Held {
                epoch: Epoch(1),
                until: now + TERM,
            },
        }
    }

    /// Resolves when the standing is no longer `before`.
    pub(super) async fn changed(&self, before: &Standing) {
        match &self.leases {
            Some(leases) => leases.until(&self.name, |it| it != *before).await,
            None => pending().await,
        }
    }

    /// Resolves when the Raft log has confirmed the lease.
    pub(super) async fn confirmed(&self) {
        if let Some(leases) = &self.leases {
            leases.until_confirmed(&self.name).await;
        }
    }
}
