//! What the scheduler tells the edges.

use std::collections::{BTreeMap, BTreeSet};

use super::{Job, Reported, Scheduler};
use crate::Kind;
use crate::limits::WAITING_MAX;
use crate::memory::{NO_MEMORY, TOO_LARGE};
use crate::wire::{JobId, Offer, Plan, Role, State, Status};

impl Scheduler {
    /// See [`Offer::rungs`]. They outlast the report of a lost worker.
    pub(super) fn rungs(&self, id: &JobId, reported: &Reported<'_>) -> Vec<String> {
        let reported = reported.get(id).map(|(_, status)| &status.rungs);
        let known = self.jobs.get(id).map(|job| &job.rungs);
        reported.or(known).cloned().unwrap_or_default()
    }

    /// What an edge is told.
    #[must_use]
    pub fn plan(&self, edge: &str, cluster: u64) -> Plan {
        let rules = self.catalog.rules.iter();
        Plan {
            rules: rules
                .filter(|it| it.kind != Kind::Exchange)
                .cloned()
                .collect(),
            has_same_rules: false,
            ..self.plan_without_rules(edge, cluster)
        }
    }

    /// The same for an edge that has the present rules. A silent edge keeps its jobs: it may only be this origin that was
    /// paused.
    #[must_use]
    pub fn plan_without_rules(&self, edge: &str, cluster: u64) -> Plan {
        let known = self.edges.get(edge);
        let silent = known.filter(|it| it.is_silent);
        let kept: BTreeMap<_, _> = silent
            .iter()
            .flat_map(|it| &it.report.jobs)
            .map(|it| (&it.id, it.role))
            .collect();
        let role = |id: &JobId, job: &Job| {
            let has_exchange = known.is_some_and(|it| it.has_exchange(&id.rule));
            let reserve = has_exchange.then_some(Role::Reserve);
            job.role_of(edge).or(kept.get(id).copied()).or(reserve)
        };
        let offers = self.jobs.iter().filter_map(|(id, job)| {
            Some(Offer {
                role: role(id, job)?,
                id: id.clone(),
                stored: self.stored_rule(&id.rule).map(|it| it.definition.clone()),
                via: job.via.clone(),
                is_for_viewers: job.is_for_viewers,
                is_trial: job.trial.is_some(),
                memo: self.memo(id),
                rungs: job.rungs.clone(),
            })
        });
        let demand = known.iter().flat_map(|it| it.report.demand.keys());
        Plan {
            cluster,
            rules: Vec::new(),
            has_same_rules: true,
            served: demand
                .filter(|it| self.served.contains(*it))
                .cloned()
                .collect(),
            unserved: self.catalog.unserved.clone(),
            failing: self.catalog.failing.clone(),
            unconverted: self.catalog.unconverted.clone(),
            converted: self.catalog.converted.clone(),
            on_fallback: self.catalog.on_fallback.clone(),
            starting_soon: self.catalog.starting_soon.clone(),
            keeps_jobs: !self.is_heard(edge),
            offers: offers.collect(),
        }
    }

    /// See [`Plan::unserved`]. A playlist must not list renditions that their worker has refused to make.
    pub(super) fn unserved(&self) -> BTreeSet<String> {
        let is_refused = |status: &Status| {
            let code = status.error.as_ref().map_or("", |it| &it.code);
            status.state != State::Running && [NO_MEMORY, TOO_LARGE].contains(&code)
        };
        let unserved = self.list().into_iter().filter(|it| {
            self.is_of(Kind::Renditions, it.id)
                && (it.worker.is_err() || it.status.is_some_and(is_refused))
        });
        unserved.map(|it| it.id.stream.clone()).collect()
    }

    /// See [`Plan::failing`].
    pub(super) fn failing(&self) -> BTreeMap<String, String> {
        let reported = self.reported();
        let code = |status: &Status| {
            let is_down = matches!(status.state, State::Connecting | State::Waiting);
            Some(status.error.as_ref().filter(|_| is_down)?.code.clone())
        };
        let of_jobs = self.jobs.iter().map(|(id, job)| match job.worker {
            Ok(_) => {
                let own = reported.get(id).and_then(|(_, status)| code(status));
                (id, own.or_else(|| code(self.trials.last_failure(id)?)))
            }
            Err(_) => (id, Some("no_worker".to_owned())),
        });
        let of_held = self.held.iter().map(|(id, it)| (id, code(&it.status)));
        (of_jobs.chain(of_held.take(WAITING_MAX)))
            .filter(|(id, _)| self.is_of(Kind::Pull, id))
            .filter_map(|(id, code)| Some((id.stream.clone(), code?)))
            .collect()
    }

    pub(super) fn is_of(&self, kind: Kind, id: &JobId) -> bool {
        self.about(&id.rule).is_some_and(|it| it.kind == kind)
    }
}
