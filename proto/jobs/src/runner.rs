//! When a worker works on a job: only under its lease, and after failures with back-off.

use std::time::{Duration, Instant};

use crate::limits::{GRANTED_WITHIN, HOLD};
use crate::wire::Role;
use crate::{Kind, Retries};

/// Decides for one job at one worker. Call [`Self::poll`] whenever the lease or the role changes, an attempt ends, or
/// the time of the last step has come.
#[derive(Debug)]
pub struct Runner {
    retries: Retries,
    role: Role,
    /// Another edge stands by, so this one keeps neither its lease nor its connections while it cannot work.
    has_standby: bool,
    /// When it was first polled.
    offered: Option<Instant>,
    /// Until when the lease was last usable; `None` if this worker has not had it.
    leased: Option<Instant>,
    /// When the attempt began.
    attempt: Option<Instant>,
    /// When the next one may begin.
    due: Option<Instant>,
}

/// What is known of the lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It may be used until then.
    Until(Instant),
    /// It was not confirmed in time, but may still be.
    Suspended,
    /// It is not granted yet.
    Absent,
    /// It was granted, and another worker may have had it since. That grant does not come back.
    Lost,
}

/// What the worker does now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// It works on the attempt until then, and begins one if there is none.
    Work(Instant),
    /// It keeps the connections of the attempt until then, and moves no media.
    Hold(Instant),
    /// It has no attempt, until then or until the lease changes.
    Rest(Option<Instant>),
    /// It ends the attempt, gives the lease back, and requests it again.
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
            leased: None,
            attempt: None,
            due: None,
        }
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
        let pause = self.due.filter(|due| self.has_standby && now < *due);
        if self.role != Role::Worker || pause.is_some() {
            (self.leased, self.attempt) = (None, None);
            return Step::Yield(pause);
        }
        if self.has_standby && !matches!(lease, Standing::Until(until) if now < until) {
            self.attempt = None;
        }
        match (lease, self.leased) {
            (Standing::Until(until), _) if now < until => {
                self.leased = Some(until);
                if self.due.is_some_and(|due| now < due) {
                    return Step::Rest(self.due);
                }
                self.attempt.get_or_insert(now);
                Step::Work(until)
            }
            (Standing::Until(_) | Standing::Suspended, Some(until))
                if self.attempt.is_some() && now < until + HOLD =>
            {
                Step::Hold(until + HOLD)
            }
            (Standing::Lost, _) => {
                (self.leased, self.attempt) = (None, None);
                Step::Reacquire
            }
            (Standing::Until(_) | Standing::Suspended | Standing::Absent, _) => {
                self.attempt = None;
                Step::Rest(None)
            }
        }
    }

    /// The attempt has ended by itself.
    pub fn handle_end(&mut self, has_failed: bool, now: Instant) {
        let began = self.attempt.take().unwrap_or(now);
        let lasted = now.saturating_duration_since(began);
        self.due = Some(now + self.retries.pause(has_failed, lasted));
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
