//! Jobs that the scheduler holds back, and what operators are told about them.

use std::collections::{BTreeMap, BTreeSet};

use super::{Job, Scheduler};
use crate::Kind;
use crate::limits::JOBS_MAX;
use crate::wire::{Failure, JobId, State, Status};

/// The [`Failure::code`] of a job that a limit holds back.
const LIMIT: &str = "limit";

/// Failed names of one rule that get a [`Shortfall`] each.
const FAILURES_SHOWN: usize = 8;

/// Why a job is offered to no worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// The operator's rules have [`JOBS_MAX`] jobs.
    Jobs,
    /// Viewers have caused [`JOBS_MAX`] jobs.
    ViewersJobs,
    /// Too many pulls on demand have delivered nothing yet.
    Trials,
    /// The source has delivered nothing for the name that a viewer has asked for.
    Failed,
}

/// Jobs of one rule that are held back for one reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shortfall {
    /// The rule, with the stream that has failed, or else with its `streams`.
    pub id: JobId,
    /// The reason.
    pub reason: Reason,
    /// The reason, for operators.
    pub cause: String,
}

#[derive(Debug)]
pub(super) struct Held {
    pub(super) reason: Reason,
    pub(super) status: Status,
}

impl Held {
    pub(super) fn new(id: &JobId, reason: Reason, why: &str) -> Self {
        let status = Status {
            id: id.clone(),
            state: State::Waiting,
            error: Some(Failure::new(LIMIT, why)),
            ..Status::default()
        };
        Self { reason, status }
    }
}

impl Scheduler {
    /// What operators must know about the jobs that are held back. A flood of names makes only a few entries.
    #[must_use]
    pub fn shortfalls(&self) -> Vec<Shortfall> {
        let (mut all, mut counts) = (Vec::new(), BTreeMap::<_, usize>::new());
        let held = (self.held.iter()).map(|(id, it)| (id, it.reason, &it.status));
        // The problem of a name lasts through its next trial.
        let retried = (self.jobs.keys())
            .filter_map(|id| Some((id, Reason::Failed, self.trials.last_failure(id)?)));
        let mut entries: Vec<_> = held.chain(retried).collect();
        entries.sort_by_key(|(id, ..)| *id);
        for (id, reason, status) in entries {
            let count = counts.entry((&id.rule, reason)).or_default();
            *count += 1;
            let why = status.error.as_ref().map_or("", |it| &it.message);
            let (stream, cause) = match (reason, self.about(&id.rule)) {
                (Reason::Failed, _) if *count <= FAILURES_SHOWN => {
                    (id.stream.as_str(), why.to_owned())
                }
                (Reason::Jobs | Reason::ViewersJobs | Reason::Trials, Some(about))
                    if *count == 1 =>
                {
                    let cause = format!("Jobs of this rule do not start: {why}.");
                    (about.streams.as_str(), cause)
                }
                _ => continue,
            };
            let id = JobId {
                rule: id.rule.clone(),
                stream: stream.to_owned(),
            };
            all.push(Shortfall { id, reason, cause });
        }
        all
    }

    /// Marks the pushes and renditions that exist only because a viewer has started the pull of their stream. A rule for
    /// exactly one stream is the operator's choice.
    pub(super) fn mark_consequences(&self, jobs: &mut BTreeMap<JobId, Job>) {
        let pulled = jobs
            .iter()
            .filter(|(_, it)| it.is_for_viewers && it.has_delivered);
        let pulled: BTreeSet<_> = pulled.map(|(id, _)| id.stream.clone()).collect();
        for (id, job) in jobs.iter_mut().filter(|it| pulled.contains(&it.0.stream)) {
            job.is_for_viewers |= self.about(&id.rule).is_some_and(|it| {
                matches!(it.kind, Kind::Push | Kind::Renditions) && it.streams.only().is_none()
            });
        }
    }
}

/// Moves the new jobs beyond [`JOBS_MAX`] to `held`. The jobs of viewers and of the operator are counted apart.
pub(super) fn limit(jobs: &mut BTreeMap<JobId, Job>, held: &mut BTreeMap<JobId, Held>) {
    for (is_for_viewers, reason, whose) in [
        (false, Reason::Jobs, "the rules have"),
        (true, Reason::ViewersJobs, "viewers have caused"),
    ] {
        let is_own = |job: &Job| job.is_for_viewers == is_for_viewers;
        let mut count = jobs.values().filter(|it| is_own(it) && it.is_known).count();
        let is_beyond = |_: &JobId, job: &mut Job| {
            let is_new = is_own(job) && !job.is_known;
            count += usize::from(is_new);
            is_new && count > JOBS_MAX
        };
        for (id, _) in jobs.extract_if(.., is_beyond) {
            let why = format!("{whose} {JOBS_MAX} jobs, which is the limit of a cluster");
            held.insert(id.clone(), Held::new(&id, reason, &why));
        }
    }
}
