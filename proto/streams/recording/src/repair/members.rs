//! The origins of the cluster, as one of them sees them at one moment.

use std::time::Duration;

use super::Report;
use crate::retention;

/// See the [module](self).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// The name of this origin.
    pub name: String,
    /// The number of this origin in the cluster; 0 while it is no member.
    pub node: u64,
    /// See [`Health::incarnation`].
    pub incarnation: u64,
    /// The wall time of this origin.
    pub now_ms: u64,
    /// Whether this origin is the Raft leader.
    pub leads: bool,
    /// How many origins keep each segment.
    pub copies: usize,
    /// `record.repair_after`.
    pub repair_after: Duration,
    /// The other members.
    pub others: Vec<Member>,
}

/// Another origin.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// The number of the origin in the cluster.
    pub node: u64,
    /// The name of the origin.
    pub name: String,
    /// The origin's answer to the last poll; `None` if it gave none.
    pub health: Option<Health>,
    /// The time since the origin last answered, or became known.
    pub unseen_for: Duration,
}

/// What an origin tells the others about its store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// Differs after a restart, because the folder may be another one then.
    pub incarnation: u64,
    /// The origin's wall time.
    pub now_ms: u64,
    /// The [view](Members::view) in which the origin has compared all its recordings; 0 if it has not.
    pub checked: u64,
    /// The origin's folder takes no files.
    pub is_unwritable: bool,
    /// The last sweep could not read or change a part of the folder.
    pub is_failing: bool,
    /// See [`Report::missing`].
    pub missing: u64,
    /// See [`Report::unverified`].
    pub unverified: u64,
    /// See [`Report::lost`].
    pub lost: u64,
}

impl Members {
    /// A hash of the members and of the processes that answer for them. All origins that reach each other have the same view.
    /// Origins compare views, so the formula must not change between releases.
    #[must_use]
    pub fn view(&self) -> u64 {
        let incarnation = |it: &Member| it.health.map_or(0, |it| it.incarnation);
        let others = self.others.iter().map(|it| (it.node, incarnation(it)));
        let all = others.chain([(self.node, self.incarnation)]);
        let hashes = all.map(|(node, incarnation)| (node ^ incarnation).wrapping_mul(node | 1));
        hashes.fold(0, u64::wrapping_add).max(1)
    }

    /// Whether no copies are made yet, because an origin may only be restarting and would return with its own.
    #[must_use]
    pub fn awaits_return(&self) -> bool {
        let may_return = |it: &Member| it.health.is_none() && it.unseen_for < self.repair_after;
        self.others.iter().any(may_return)
    }

    /// See [`retention::trusted_now`].
    #[must_use]
    pub fn trusted_now(&self) -> Option<u64> {
        let others = self.others.iter().map(|it| Some(it.health?.now_ms));
        let own = (self.node != 0).then_some(self.now_ms);
        retention::trusted_now(&others.chain([own]).collect::<Vec<_>>())
    }

    /// The input of [`unsettled`](super::unsettled). `own` is the health of this origin.
    #[must_use]
    pub fn reports(&self, own: Health) -> Vec<(&str, Option<Report>)> {
        let view = self.view();
        let report = |it: Health| Report {
            is_current: it.checked == view,
            is_failing: it.is_unwritable || it.is_failing,
            missing: it.missing,
            unverified: it.unverified,
            lost: it.lost,
        };
        let others = self.others.iter().map(|it| (it.name.as_str(), it.health));
        let all = others.chain([(self.name.as_str(), Some(own))]);
        all.map(|(name, it)| (name, it.map(report))).collect()
    }
}
