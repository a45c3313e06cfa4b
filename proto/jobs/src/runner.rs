//! When a worker works on a job. An attempt begins only under a confirmed lease, and after failures with back-off. It then
//! goes on without the lease, until the worker learns of a successor.

use std::time::{Duration, Instant};

use crate::limits::{BUSY_PAUSE, GRANTED_WITHIN};
use crate::wire::Role;
use crate::{Kind, Retries};

/// Decides for one job at one worker. Call [`Self::poll`] whenever the lease or the role changes, an attempt ends, a
/// successor is reported, or the time of the last step has come.
#[derive(Debug)]
pub struct Runner {
    retries: Retries,
    role: Role,
    /// Another edge stands by, so this one does not keep its lease during a back-off.
    has_standby: bool,
    /// When it was first polled.
    offered: Option<Instant>,
    /// See [`Self::epoch`].
    epoch: u64,
    /// See [`Self::handle_successor`].
    successor: u64,
    /// When the attempt began.
    attempt: Option<Instant>,
    /// When the next one may begin.
    due: Option<Instant>,
}

/// What the Raft log last said about the lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// Nothing yet. The lease may have been granted before, and be requested again.
    Absent,
    /// This worker has it.
    Held {
        /// The epoch of the grant.
        epoch: u64,
        /// Until then the lease is confirmed: no other worker can have it.
        until: Instant,
    },
    /// Another worker has it.
    Taken,
}

/// What the worker does now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// It works on the attempt, and begins one if there is none.
    Work,
    /// It has no attempt, and asks the Raft log to grant or confirm the lease.
    Confirm,
    /// It has no attempt until then.
    Rest(Instant),
    /// It has a successor. It ends the attempt, gives the lease back, and requests it again while the job is offered.
    Reacquire,
    /// It has no attempt, and neither holds nor requests the lease, until then or until its role changes.
    Yield(Option<Instant>),
}

impl Runner {
    /// `longest` is the longest pause between attempts.
    #[must_use]
    pub const fn new(kind: Kind, longest: Duration, seed: u64) -> Self {
        Self {
            retries: Retries::new(longest, seed),
            role: Role::Worker,
            has_standby: matches!(kind, Kind::Exchange),
            offered: None,
            epoch: 0,
            successor: 0,
            attempt: None,
            due: None,
        }
    }

    /// The epoch of this worker's last grant; 0 if it has had none, has given it back, or knows of a successor.
    #[must_use]
    pub const fn epoch(&self) -> u64 {
        self.epoch
    }

    /// An origin says that another worker has the job in this epoch.
    pub fn handle_successor(&mut self, epoch: u64) {
        self.successor = self.successor.max(epoch);
    }

    /// Sets the role from the newest offer.
    pub const fn set_role(&mut self, role: Role) {
        self.role = role;
    }

    /// Whether the attempt may continue the work of another edge, or of an earlier attempt: it has not begun as soon as
    /// the job was offered.
    #[must_use]
    pub fn resumes(&self) -> bool {
        let times = self.offered.zip(self.attempt);
        times.is_some_and(|(offered, began)| began > offered + GRANTED_WITHIN)
    }

    /// The next step.
    pub fn poll(&mut self, lease: Standing, now: Instant) -> Step {
        self.offered.get_or_insert(now);
        let successor = std::mem::take(&mut self.successor);
        let pause = self.due.filter(|due| now < *due);
        if self.role != Role::Worker || self.has_standby && pause.is_some() {
            (self.epoch, self.attempt) = (0, None);
            return Step::Yield(pause);
        }
        if let Standing::Held { epoch, .. } = lease {
            self.epoch = epoch;
        }
        if self.epoch > 0 && (lease == Standing::Taken || successor > self.epoch) {
            (self.epoch, self.attempt) = (0, None);
            return Step::Reacquire;
        }
        if self.attempt.is_some() {
            return Step::Work;
        }
        match (pause, lease) {
            (Some(due), _) => Step::Rest(due),
            (None, Standing::Held { until, .. }) if now < until => {
                self.attempt = Some(now);
                Step::Work
            }
            (None, Standing::Held { .. } | Standing::Absent | Standing::Taken) => Step::Confirm,
        }
    }

    /// The attempt has ended by itself.
    pub fn handle_end(&mut self, has_failed: bool, now: Instant) {
        let began = self.attempt.take().unwrap_or(now);
        let lasted = now.saturating_duration_since(began);
        self.due = Some(now + self.retries.pause(has_failed, lasted));
    }

    /// The attempt has failed with [`BUSY`](crate::BUSY). The name may be free at any moment, so there is no back-off.
    pub fn handle_busy(&mut self, now: Instant) {
        (self.attempt, self.due) = (None, Some(now + BUSY_PAUSE));
    }

    /// The next attempt begins no earlier than `until`.
    pub fn postpone(&mut self, until: Instant) {
        self.due = self.due.max(Some(until));
    }

    /// An operator has ended the attempt. The next one begins at once.
    pub fn restart(&mut self, now: Instant) {
        self.handle_end(false, now);
    }
}
