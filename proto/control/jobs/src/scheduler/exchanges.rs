//! Which edge runs an exchange, and which one stands by.
//!
//! Every edge with the exchange in its configuration is a candidate, even if it takes no other jobs.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Instant;

use super::{Edge, Job, Load, Scheduler};
use crate::Kind;
use crate::wire::{JobId, Role, State};

const NO_EDGE: &str =
    "every edge with this exchange in its configuration drains or does not answer";

/// Orders the candidates, field by field. The first candidate is the worker, and the second one stands by.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// See [`Job::has_just_followed`].
    is_followed: Reverse<bool>,
    /// The exchange stays with the newest lease.
    epoch: Reverse<u64>,
    /// The cause of a failure may be local, such as a port in use, so other edges try during the back-off.
    is_backing_off: bool,
    /// A new leader adopts the roles: the standby has what the next worker needs.
    reported: Role,
    /// The last decision of this scheduler, which the edge may not have received yet.
    offered: Role,
    jobs: usize,
}

impl Scheduler {
    /// Chooses the worker and the standby of each exchange. `loads` has the other jobs.
    pub(super) fn assign_exchanges<'a>(
        &'a self,
        jobs: &mut BTreeMap<JobId, Job>,
        mut loads: BTreeMap<&'a str, Load>,
        now: Instant,
    ) {
        for (id, job) in jobs {
            if self
                .about(&id.rule)
                .is_none_or(|it| it.kind != Kind::Exchange)
            {
                continue;
            }
            let is_able = |edge: &&Edge| {
                edge.has_exchange(&id.rule) && !edge.is_silent && !edge.report.is_draining
            };
            let mut candidates: Vec<_> = self.edges.values().filter(is_able).collect();
            candidates.sort_by_cached_key(|edge| self.rank(id, edge, &loads, now));
            let has_lease = |edge: &&Edge| {
                edge.report
                    .jobs
                    .iter()
                    .any(|it| it.id == *id && it.epoch > 0)
            };
            let offered = self.jobs.get(id).and_then(|it| it.worker.as_ref().ok());
            let holder = candidates.first().copied().filter(has_lease);
            if holder
                .zip(offered)
                .is_some_and(|(new, old)| new.report.edge != *old)
            {
                job.followed = Some(now);
            }
            let mut names = candidates.iter().map(|it| it.report.edge.as_str());
            let worker = names.next();
            job.worker = worker.map(str::to_owned).ok_or_else(|| NO_EDGE.to_owned());
            job.standby = names.next().map(str::to_owned);
            job.changed = self.jobs.get(id).and_then(|before| {
                let is_same = before.worker == job.worker && before.standby == job.standby;
                if is_same { before.changed } else { Some(now) }
            });
            if let Some(worker) = worker {
                loads.entry(worker).or_default().all += 1;
            }
        }
    }

    fn rank(&self, id: &JobId, edge: &Edge, loads: &BTreeMap<&str, Load>, now: Instant) -> Rank {
        let name = edge.report.edge.as_str();
        let status = edge.report.jobs.iter().find(|it| it.id == *id);
        let before = self.jobs.get(id);
        let offered = before
            .and_then(|it| it.role_of(name))
            .unwrap_or(Role::Reserve);
        let mut reported = status.map_or(Role::Reserve, |it| it.role);
        if before.is_some_and(|it| it.is_settling(now)) {
            reported = reported.min(offered);
        }
        let is_followed = offered == Role::Worker
            && before.is_some_and(|it| it.has_just_followed(now))
            && status.is_none_or(|it| it.state != State::Waiting);
        Rank {
            is_followed: Reverse(is_followed),
            epoch: Reverse(status.map_or(0, |it| it.epoch)),
            is_backing_off: status.is_some_and(|it| it.state == State::Waiting),
            reported,
            offered,
            jobs: loads.get(name).map_or(0, |it| it.all),
        }
    }
}

impl Edge {
    pub(super) fn has_exchange(&self, rule: &str) -> bool {
        let about = self.report.rules.get(rule);
        about.is_some_and(|it| it.kind == Kind::Exchange)
    }
}
