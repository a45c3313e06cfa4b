//! Which names start a pull, of those that viewers ask for under a pattern.
//!
//! Any name may be invented, so its pull is a *trial* until it delivers media. A trial takes a slot of its viewer's address, of
//! its rule and of its worker. A trial that fails loses its job, and its name waits for a back-off.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use model::Backoff;

use super::held::{Held, Reason};
use super::{Job, Reported};
use crate::demand::least;
use crate::limits::{
    NAMES_REMEMBERED, STALL, TRIAL_PAUSE, TRIALS_PER_ADDRESS, TRIALS_PER_RULE, TRIALS_PER_WORKER,
};
use crate::memory::NO_MEMORY;
use crate::wire::{JobId, State, Status};

/// The pauses between the trials of a name that keeps failing.
const BACKOFF: Backoff = Backoff {
    first: Duration::from_secs(2),
    longest: Duration::from_secs(30),
};

/// After this many failures in a row, it no longer counts that a name has once delivered.
const PROVEN_UNTIL: usize = 15;

/// A failure is forgotten after this time.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(600);

/// A name that has delivered before may use this many times the slots, so invented names cannot keep it out.
const PROVEN_FACTOR: usize = 2;

/// An address gets another slot only while this many times its own slots are free. Each address then leaves some for the next.
const FREE_FACTOR: usize = 3;

#[derive(Debug, Default)]
pub(super) struct Trials {
    running: BTreeMap<JobId, Slot>,
    /// The slots of failed trials, until [`TRIAL_PAUSE`] after their beginning. That bounds the rate of trials.
    cooling: Vec<(String, Slot)>,
    /// Since when each name has waited for a slot.
    waiting: BTreeMap<JobId, Instant>,
    misses: BTreeMap<JobId, Miss>,
    /// When each name last delivered.
    proven: BTreeMap<JobId, Instant>,
}

/// What the scheduler knows beside the jobs.
pub(super) struct Facts<'a> {
    pub(super) reported: &'a Reported<'a>,
    /// The addresses that ask for each stream.
    pub(super) viewers: &'a BTreeMap<&'a str, Vec<IpAddr>>,
    pub(super) workers: usize,
    pub(super) now: Instant,
}

#[derive(Clone, Copy, Debug)]
struct Slot {
    viewer: IpAddr,
    began: Instant,
}

#[derive(Debug)]
struct Miss {
    /// The last report of the trial, with the failures of all trials.
    status: Status,
    /// Failures in a row for which the source is to blame.
    refusals: usize,
    /// When the next trial may begin.
    due: Instant,
}

/// The slots that are taken.
#[derive(Default)]
struct Taken {
    by_viewer: BTreeMap<IpAddr, usize>,
    by_rule: BTreeMap<String, usize>,
    all: usize,
}

impl Trials {
    /// Removes the trials that may not run from `jobs`, and returns those that viewers still wait for.
    pub(super) fn admit(
        &mut self,
        jobs: &mut BTreeMap<JobId, Job>,
        facts: &Facts<'_>,
    ) -> BTreeMap<JobId, Held> {
        let (now, mut held) = (facts.now, BTreeMap::new());
        let mut candidates = self.review(jobs, facts);
        let mut taken = Taken::default();
        let running = self.running.iter().map(|(id, slot)| (&id.rule, slot));
        for (rule, slot) in running.chain(self.cooling.iter().map(|(rule, slot)| (rule, slot))) {
            taken.add(rule, slot.viewer);
        }
        let waiting = std::mem::take(&mut self.waiting);
        let since = |id: &JobId| waiting.get(id).copied().unwrap_or(now);
        candidates.sort_by_cached_key(|(id, _)| {
            let is_invented = !self.proven.contains_key(id);
            (is_invented, self.misses.contains_key(id), since(id))
        });
        for (id, mut job) in candidates {
            let (miss, factor) = (self.misses.get(&id), self.factor(&id));
            // The worker must have ended the last trial, or its failure would count for the next one.
            let is_due = miss.is_none_or(|it| now >= it.due) && facts.status(&id).is_none();
            let viewer = least(facts.viewers_of(&id), &taken.by_viewer);
            let refusal = taken.refusal(&id.rule, viewer, factor, facts.workers);
            if is_due && refusal.is_none() {
                taken.add(&id.rule, viewer);
                self.running.insert(id.clone(), Slot { viewer, began: now });
                job.trial = Some(factor * TRIALS_PER_WORKER);
                jobs.insert(id, job);
                continue;
            }
            if is_due {
                self.waiting.insert(id.clone(), since(&id));
            }
            let why = refusal.unwrap_or("the last pull of this stream has not ended yet");
            let hold = miss.map_or_else(
                || Held::new(&id, Reason::Trials, why),
                |miss| Held {
                    reason: Reason::Failed,
                    status: miss.status.clone(),
                },
            );
            held.insert(id, hold);
        }
        held
    }

    /// The report of a name's last trial, if that has failed.
    pub(super) fn last_failure(&self, id: &JobId) -> Option<&Status> {
        self.misses.get(id).map(|it| &it.status)
    }

    /// Ends the back-off of a rule's names.
    pub(super) fn forget(&mut self, rule: &str) {
        self.misses.retain(|id, _| id.rule != rule);
    }

    /// Follows the trials that have jobs. Takes the jobs that need a slot out of `jobs`, and returns those with viewers.
    fn review(&mut self, jobs: &mut BTreeMap<JobId, Job>, facts: &Facts<'_>) -> Vec<(JobId, Job)> {
        let (now, before) = (facts.now, std::mem::take(&mut self.running));
        let needs_slot = |id: &JobId, job: &mut Job| {
            if !job.is_named_by_viewer {
                return false;
            }
            if !job.is_known {
                return true;
            }
            if job.has_delivered {
                self.misses.remove(id);
                self.proven.insert(id.clone(), now);
                return false;
            }
            let slot = before.get(id).copied().unwrap_or_else(|| Slot {
                viewer: least(facts.viewers_of(id), &BTreeMap::new()),
                began: now,
            });
            if let Some(status) = facts.status(id).filter(|it| it.failures > 0) {
                self.note_failure(status, slot, now);
                job.is_known = false;
                return true;
            }
            self.running.insert(id.clone(), slot);
            job.trial = Some(self.factor(id) * TRIALS_PER_WORKER);
            false
        };
        let mut candidates: Vec<_> = jobs.extract_if(.., needs_slot).collect();
        candidates.retain(|(id, _)| facts.viewers.contains_key(id.stream.as_str()));
        self.cooling.retain(|(_, it)| now < it.began + TRIAL_PAUSE);
        self.misses.retain(|_, it| now < it.due + FORGOTTEN_AFTER);
        keep_newest(&mut self.misses, |it| it.due);
        keep_newest(&mut self.proven, |at| *at);
        candidates
    }

    fn note_failure(&mut self, status: &Status, slot: Slot, now: Instant) {
        let id = &status.id;
        let (failures, refusals) =
            (self.misses.get(id)).map_or((0, 0), |it| (it.status.failures, it.refusals));
        let code = status.error.as_ref().map_or("", |it| &it.code);
        // A server that lets its viewers wait for a stream has not refused the name, and the stream may begin at any time.
        let has_waited = code == "absent" && now >= slot.began + STALL;
        let is_local = [NO_MEMORY, "lease", "cluster"].contains(&code);
        let refusals = refusals + usize::from(!has_waited && !is_local);
        if refusals >= PROVEN_UNTIL {
            self.proven.remove(id);
        }
        let pause = match (has_waited, is_local || self.proven.contains_key(id)) {
            (true, _) => Duration::ZERO,
            (false, true) => TRIAL_PAUSE,
            (false, false) => BACKOFF.after(refusals),
        };
        let miss = Miss {
            status: Status {
                epoch: 0,
                state: State::Waiting,
                failures: failures + status.failures,
                ..status.clone()
            },
            refusals,
            due: now + pause,
        };
        self.misses.insert(id.clone(), miss);
        self.cooling.push((id.rule.clone(), slot));
    }

    fn factor(&self, id: &JobId) -> usize {
        match self.proven.contains_key(id) {
            true => PROVEN_FACTOR,
            false => 1,
        }
    }
}

impl Facts<'_> {
    /// The report of a job from an edge that answers.
    fn status(&self, id: &JobId) -> Option<&Status> {
        let (edge, status) = self.reported.get(id)?;
        (!edge.is_silent).then_some(*status)
    }

    fn viewers_of(&self, id: &JobId) -> &[IpAddr] {
        let viewers = self.viewers.get(id.stream.as_str());
        viewers.map_or(&[], Vec::as_slice)
    }
}

impl Taken {
    fn add(&mut self, rule: &str, viewer: IpAddr) {
        *self.by_viewer.entry(viewer).or_default() += 1;
        *self.by_rule.entry(rule.to_owned()).or_default() += 1;
        self.all += 1;
    }

    /// Why a viewer gets no slot for a name of this rule.
    fn refusal(
        &self,
        rule: &str,
        viewer: IpAddr,
        factor: usize,
        workers: usize,
    ) -> Option<&'static str> {
        let own = self.by_viewer.get(&viewer).copied().unwrap_or(0);
        let of_rule = self.by_rule.get(rule).copied().unwrap_or(0);
        let has_room = |slots: usize, taken| FREE_FACTOR * own + taken < factor * slots;
        if own >= factor * TRIALS_PER_ADDRESS {
            Some("the viewer's address has started too many pulls that have delivered nothing yet")
        } else if !has_room(TRIALS_PER_RULE, of_rule) {
            Some("the rule has too many pulls that have delivered nothing yet")
        } else if !has_room(TRIALS_PER_WORKER * workers.max(1), self.all) {
            Some(WORKERS_BUSY)
        } else {
            None
        }
    }
}

pub(super) const WORKERS_BUSY: &str =
    "the workers have too many pulls that have delivered nothing yet";

/// Keeps at most [`NAMES_REMEMBERED`] names.
fn keep_newest<T>(names: &mut BTreeMap<JobId, T>, time: impl Fn(&T) -> Instant) {
    while names.len() > NAMES_REMEMBERED {
        let oldest = names.iter().min_by_key(|(_, it)| time(it));
        if let Some(id) = oldest.map(|(id, _)| id.clone()) {
            names.remove(&id);
        }
    }
}
