//! The lease of one job, as [`jobs::Runner`] sees it.

use std::future::pending;
use std::time::Instant;

use jobs::Standing;
use jobs::limits::CONFIRMED_WITHIN;
use ledger::lease::{self, TERM};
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
            Some(leases) => of_job(&leases.standing(&self.name)),
            None => Standing::Held {
                epoch: 1,
                until: now + TERM,
            },
        }
    }

    /// Resolves when the standing is no longer `before`.
    pub(super) async fn changed(&self, before: Standing) {
        match &self.leases {
            Some(leases) => leases.until(&self.name, |it| of_job(&it) != before).await,
            None => pending().await,
        }
    }

    /// Has the Raft log confirm the lease. Returns false after [`CONFIRMED_WITHIN`].
    pub(super) async fn confirm(&self) -> bool {
        let Some(leases) = &self.leases else {
            return true;
        };
        let confirmed = leases.until_confirmed(&self.name);
        (tokio::time::timeout(CONFIRMED_WITHIN, confirmed).await).is_ok()
    }
}

const fn of_job(standing: &lease::Standing) -> Standing {
    match standing {
        lease::Standing::Undecided => Standing::Absent,
        lease::Standing::Occupied | lease::Standing::Taken { .. } => Standing::Taken,
        lease::Standing::Held { epoch, until } => Standing::Held {
            epoch: epoch.0,
            until: *until,
        },
    }
}
