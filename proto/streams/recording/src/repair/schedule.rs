//! Decides when one origin repairs which recording, and keeps the results of its passes.
//!
//! The work is done in four lanes, which run side by side. A lane polls the [`Schedule`], does what is due, and reports the end.
//! A lane that is not due polls again at the given time, and after any other call that takes `&mut self`.
//!
//! | lane | poll | report | work |
//! |---|---|---|---|
//! | queue | [`Schedule::poll_queue`] | [`Schedule::handle_queue_failure`] | recordings that something has happened to |
//! | sweep | [`Schedule::poll_sweep`] | [`Schedule::handle_swept`] | all recordings, and missing copies |
//! | verification | [`Schedule::poll_unverified`] | [`Schedule::handle_verified`] | new and changed files |
//! | retention | [`Schedule::poll_retention`] | [`Schedule::handle_retained`] | an [`Expiry`](super::expiry::Expiry) |
//!
//! The queue and the sweep wrap the passes for each recording in [`Schedule::begin`] and [`Schedule::end`].

mod selection;
pub mod sweep;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use model::StreamKey;

pub use self::selection::{Offers, stream_hash};
use self::sweep::{Depth, Sweeps};
use super::pass::{Event, LeftAlone, Place, Work};
use super::{Fault, Health};
use crate::manifest::Condition;
use crate::retention;
use crate::segment_name::Segment;

/// The shortest pause before failed work is tried again.
pub const RETRY_AFTER: Duration = Duration::from_secs(2);

/// Regular work rests for this many times as long as it took.
const REST_FACTOR: u32 = 20;

/// Recordings that wait in the queue. Further ones cause a sweep instead.
const QUEUED_MAX: usize = 10_000;

/// How long verification waits when it cannot write its results to the manifests, as on a full disk.
const VERIFY_AGAIN: Duration = Duration::from_secs(30);

/// The usual pause between two rounds of retention.
const RETAIN_EVERY: Duration = Duration::from_secs(60);

/// See the [module](self).
#[derive(Debug)]
pub struct Schedule {
    settings: Settings,
    queued: BTreeMap<StreamKey, Work>,
    /// The queue rests until then after a failure.
    queue_retry: Option<Instant>,
    /// Recordings that have left the queue, and whose copies are not counted yet.
    counting: usize,
    /// The revision of each row that has changed lately.
    revisions: BTreeMap<StreamKey, u64>,
    sweeps: Sweeps,
    verification: Timer,
    retention: Timer,
    /// These maps have only recordings with a count above 0.
    missing: BTreeMap<StreamKey, u64>,
    unverified: BTreeMap<StreamKey, u64>,
    damaged: BTreeMap<StreamKey, Vec<Segment>>,
    left: BTreeMap<(StreamKey, Place), LeftAlone>,
    is_unwritable: bool,
}

/// What does not change while an origin runs.
#[derive(Clone, Copy, Debug, Default)]
pub struct Settings {
    /// See [`Health::incarnation`].
    pub incarnation: u64,
    /// Whether the cluster has an object store.
    pub has_bucket: bool,
    /// `record.keep_trash`.
    pub keep_trash: Duration,
}

/// What a lane does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Due<T> {
    /// This work.
    Now(T),
    /// Nothing until then.
    At(Instant),
    /// Nothing.
    Idle,
}

/// The work on one recording between [`Schedule::begin`] and [`Schedule::end`].
#[derive(Debug)]
pub struct Ticket {
    /// What the passes do.
    pub work: Work,
    /// The work that was taken from the queue.
    queued: Option<Work>,
}

/// When a lane runs next.
#[derive(Debug)]
struct Timer {
    at: Instant,
    /// Something has happened since the lane's last run began, so the next run does not wait.
    is_woken: bool,
}

impl Timer {
    const fn at(at: Instant) -> Self {
        let is_woken = false;
        Self { at, is_woken }
    }

    fn poll<T>(&mut self, now: Instant, work: impl FnOnce() -> T) -> Due<T> {
        match std::mem::take(&mut self.is_woken) || self.at <= now {
            true => Due::Now(work()),
            false => Due::At(self.at),
        }
    }
}

/// Keeps only counts above 0. Returns whether the stream has entered or left `counts`.
fn set_count(counts: &mut BTreeMap<StreamKey, u64>, key: &StreamKey, count: u64) -> bool {
    match count {
        0 => counts.remove(key).is_some(),
        _ => counts.insert(key.clone(), count).is_none(),
    }
}

impl Schedule {
    /// The schedule of an origin that has just started. The first sweep is due at once.
    #[must_use]
    pub fn new(settings: Settings, now: Instant) -> Self {
        Self {
            settings,
            queued: BTreeMap::new(),
            queue_retry: None,
            counting: 0,
            revisions: BTreeMap::new(),
            sweeps: Sweeps::new(now),
            verification: Timer::at(now),
            retention: Timer::at(now + retention::pause(RETAIN_EVERY, settings.keep_trash)),
            missing: BTreeMap::new(),
            unverified: BTreeMap::new(),
            damaged: BTreeMap::new(),
            left: BTreeMap::new(),
            is_unwritable: false,
        }
    }

    /// A recording needs at least this work.
    pub fn queue(&mut self, key: &StreamKey, work: Work) {
        if self.queued.len() >= QUEUED_MAX {
            return self.sweep_soon();
        }
        self.requeue(key, work);
    }

    fn requeue(&mut self, key: &StreamKey, work: Work) {
        let queued = self.queued.entry(key.clone()).or_insert(work);
        *queued = work.max(*queued);
    }

    /// The row of a recording was written. Only a new revision can have deleted or replaced something.
    pub fn handle_row(&mut self, key: &StreamKey, revision: u64) {
        if self.revisions.len() >= QUEUED_MAX {
            self.revisions.clear();
        }
        if self.revisions.insert(key.clone(), revision) != Some(revision) {
            self.queue(key, Work::Tidy);
        }
    }

    /// The Raft log has become known, or has another name after a restore. The folder has other manifests then.
    pub fn handle_new_log(&mut self) {
        self.sweeps.want(Depth::Rescan);
        self.retention.is_woken = true;
    }

    /// The folder takes no files, or takes them again.
    pub fn set_unwritable(&mut self, is_unwritable: bool) {
        if std::mem::replace(&mut self.is_unwritable, is_unwritable) && !is_unwritable {
            self.sweep_soon();
        }
    }

    /// The recordings that wait in the queue. Each stays there until [`Self::begin`].
    pub fn poll_queue(&mut self, now: Instant) -> Due<Vec<StreamKey>> {
        self.queue_retry.take_if(|at| *at <= now);
        match self.queue_retry {
            Some(at) => Due::At(at),
            None if self.queued.is_empty() => Due::Idle,
            None => Due::Now(self.queued.keys().cloned().collect()),
        }
    }

    /// [`Self::end`] has returned true for one of the recordings of [`Self::poll_queue`].
    pub fn handle_queue_failure(&mut self, now: Instant) {
        self.queue_retry = Some(now + RETRY_AFTER);
    }

    /// The work on a recording begins. It includes what the queue has for the recording.
    pub fn begin(&mut self, key: &StreamKey, work: Work) -> Ticket {
        let queued = self.queued.remove(key);
        self.counting += usize::from(queued > Some(Work::Tidy));
        let work = queued.map_or(work, |it| it.max(work));
        Ticket { work, queued }
    }

    /// The work on a recording has ended, perhaps with a fault. Returns whether it must be tried again.
    pub fn end(&mut self, key: &StreamKey, ticket: Ticket, fault: Option<Fault>) -> bool {
        self.counting -= usize::from(ticket.queued > Some(Work::Tidy));
        let is_retried = fault == Some(Fault::Cluster);
        if let Some(work) = ticket.queued.filter(|_| is_retried) {
            self.requeue(key, work);
        }
        is_retried
    }

    /// A pass on this recording has an event.
    pub fn handle_event(&mut self, key: &StreamKey, event: &Event) {
        match event {
            Event::CountAgain => self.queue(key, Work::Count),
            Event::Missing(count) => {
                self.sweeps.timer.is_woken |=
                    set_count(&mut self.missing, key, *count) && *count > 0;
            }
            Event::Unverified(count) => self.set_unverified(key, *count),
            Event::Lost(lost) => {
                let damaged = lost.iter().filter(|it| it.condition == Condition::Damaged);
                match Vec::from_iter(damaged.map(|it| it.segment)) {
                    segments if segments.is_empty() => self.damaged.remove(key),
                    segments => self.damaged.insert(key.clone(), segments),
                };
            }
            Event::Left(place, left) => {
                match left.segments {
                    0 => self.left.remove(&(key.clone(), *place)),
                    _ => self.left.insert((key.clone(), *place), *left),
                };
            }
            Event::Removed(_) | Event::Restored(_) | Event::Adopted(_) => {}
        }
    }

    fn set_unverified(&mut self, key: &StreamKey, count: u64) {
        self.verification.is_woken |= set_count(&mut self.unverified, key, count);
    }

    /// The recordings that each need a pass with [`Scope::New`](super::pass::Scope::New).
    pub fn poll_unverified(&mut self, now: Instant) -> Due<Vec<StreamKey>> {
        if self.unverified.is_empty() {
            return Due::Idle;
        }
        (self.verification).poll(now, || self.unverified.keys().cloned().collect())
    }

    /// Those passes have ended. The lane rests unless a recording was finished or added meanwhile.
    pub fn handle_verified(&mut self, now: Instant) {
        self.verification.at = now + VERIFY_AGAIN;
    }

    /// Whether a round of retention is due.
    pub fn poll_retention(&mut self, now: Instant) -> Due<()> {
        self.retention.poll(now, || ())
    }

    /// The round has ended.
    pub fn handle_retained(&mut self, took: Duration, now: Instant) {
        let pause = retention::pause(RETAIN_EVERY, self.settings.keep_trash);
        self.retention.at = now + pause.max(REST_FACTOR * took);
    }

    /// What this origin tells the others. With an `audit` other than 0, only a sweep counts that began after the first call with
    /// that token; this first call starts one.
    pub fn health(&mut self, audit: u64, now_ms: u64) -> Health {
        let is_audited = audit == 0 || self.sweeps.is_audited(audit);
        let is_counted = self.counting == 0 && self.queued.values().all(|it| *it == Work::Tidy);
        Health {
            incarnation: self.settings.incarnation,
            now_ms,
            checked: if is_counted && is_audited {
                self.sweeps.view
            } else {
                0
            },
            is_unwritable: self.is_unwritable,
            is_failing: self.sweeps.is_failing,
            missing: self.missing.values().sum(),
            unverified: self.unverified.values().sum(),
            lost: self.damaged.values().map(|it| it.len() as u64).sum(),
        }
    }

    /// The copies that this origin has yet to make, by recording.
    #[must_use]
    pub const fn missing(&self) -> &BTreeMap<StreamKey, u64> {
        &self.missing
    }

    /// The damaged files in the folder of which no origin has a good copy, in order.
    #[must_use]
    pub const fn damaged(&self) -> &BTreeMap<StreamKey, Vec<Segment>> {
        &self.damaged
    }

    /// The stores with segments that are neither played nor removed.
    #[must_use]
    pub const fn left_alone(&self) -> &BTreeMap<(StreamKey, Place), LeftAlone> {
        &self.left
    }

    /// What the last pass has left alone in one store.
    #[must_use]
    pub fn left_in(&self, key: &StreamKey, place: Place) -> LeftAlone {
        self.left
            .get(&(key.clone(), place))
            .copied()
            .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests;
