//! Keeps running jobs where they are while the scheduler's knowledge is stale, and tells former workers of their successors.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::Scheduler;
use crate::Kind;
use crate::wire::JobId;

/// A leader that has not scheduled for this long was paused.
const PAUSED_AFTER: Duration = Duration::from_secs(2);

/// The longest time for which a job is [stranded](Scheduler::stranded). The Raft log frees the names of a lost edge before.
const STRANDED_MAX: Duration = Duration::from_secs(10);

impl Scheduler {
    /// Says whether this origin leads. A new leader, and one that was paused, forgets its earlier decisions and adopts the
    /// reports: no edge has obeyed a follower, and viewers may have been reported to another leader.
    pub fn set_lead(&mut self, is_leader: bool, now: Instant) {
        let before = std::mem::replace(&mut self.led, is_leader.then_some(now));
        if is_leader && before.is_none_or(|at| now > at + PAUSED_AFTER) {
            self.ending.clear();
            for job in self.jobs.values_mut() {
                (job.demanded, job.followed, job.changed) = (now, None, None);
            }
        }
    }

    /// Sets the edge of the publisher of each stream, by the path of the stream.
    pub fn set_publishers(&mut self, publishers: BTreeMap<String, String>) {
        self.publishers = publishers;
    }

    /// For each edge, the jobs that it reports although an edge that answers has them in a later epoch, with that epoch.
    #[must_use]
    pub fn successors(&self) -> BTreeMap<&str, Vec<(JobId, u64)>> {
        let (reported, mut all) = (self.reported(), BTreeMap::<_, Vec<_>>::new());
        for (name, edge) in &self.edges {
            for own in edge.report.jobs.iter().filter(|it| it.epoch > 0) {
                if let Some((worker, newest)) = reported.get(&own.id)
                    && !worker.is_silent
                    && newest.epoch > own.epoch
                {
                    let successor = (own.id.clone(), newest.epoch);
                    all.entry(name.as_str()).or_default().push(successor);
                }
            }
        }
        all
    }

    /// Whether the last report of an edge is current.
    pub(super) fn is_heard(&self, edge: &str) -> bool {
        self.edges.get(edge).is_some_and(|it| !it.is_silent)
    }

    /// The worker of a job that stays with it although it does not answer, and since when. That is so while the edge of the
    /// stream's publisher does not answer either: the two may still work together, and a successor would have no frames.
    pub(super) fn stranded(&self, id: &JobId, kind: Kind, now: Instant) -> Option<(&str, Instant)> {
        let (job, publisher) = (self.jobs.get(id)?, self.publishers.get(&id.stream)?);
        let (worker, since) = (job.worker.as_deref().ok()?, job.stranded.unwrap_or(now));
        let is_stranded = matches!(kind, Kind::Push | Kind::Renditions)
            && !self.is_heard(worker)
            && !self.is_heard(publisher)
            && now < since + STRANDED_MAX;
        is_stranded.then_some((worker, since))
    }
}
