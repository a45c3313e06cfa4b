//! One job at one worker: when it holds its lease, when it runs an attempt, and what operators see of it.
//!
//! An attempt begins only under a confirmed lease, and after a failure only when the back-off is over. A running attempt needs
//! no lease: it continues until the worker learns of a successor.
//!
//! To drive a [`Runner`]:
//!
//! 1. Carry out each [`Runner::poll_action`] until there is none. Pass the lease's present standing to every call.
//! 2. While [`Runner::awaits_confirmation`], ask the Raft log to confirm the lease.
//! 3. Go back to 1 after an offer, a successor, a restart, the end of an attempt, a change of the lease's standing, and at
//!    [`Runner::deadline`].
//!
//! The attempt reports its progress with [`Runner::handle_state`] and the methods beside it. Drain [`Runner::poll_event`] after
//! every call that takes `&mut self`.

mod inspection;
mod progress;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ledger::lease::Standing;

pub use self::progress::Event;
use self::progress::Progress;
use crate::endpoint::Host;
use crate::limits::{BUSY_PAUSE, CONFIRMED_WITHIN, GRANTED_WITHIN, TRIAL_PAUSE};
use crate::retries::{BUSY, Retries};
use crate::rule::{Kind, Rule};
use crate::via::Via;
use crate::wire::{Failure, Offer, Role, State, Status};

/// The longest pause between attempts.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// The longest pause while viewers, members of a group or an encoder wait for the job.
const AWAITED_PAUSE_MAX: Duration = Duration::from_secs(4);

/// See the [module](self).
#[derive(Debug)]
pub struct Runner {
    kind: Kind,
    /// The job waits for an SRT encoder.
    listens: bool,
    /// Viewers choose the names that the rule pulls.
    is_pulled_by_name: bool,
    terms: Terms,
    retries: Retries,
    /// When the job was offered.
    offered: Instant,
    has_requested_lease: bool,
    /// The newest epoch that an origin has reported for another worker since the last decision, or 0.
    successor: u64,
    is_restart_wanted: bool,
    phase: Phase,
    actions: VecDeque<Action>,
    status: Status,
    progress: Progress,
}

/// What the newest offer says besides the role.
#[derive(Debug)]
struct Terms {
    via: Via,
    /// The worker's `jobs.hosts`.
    hosts: Arc<[String]>,
    /// The rule comes from the API, so `hosts` restricts it. Rules of the configuration may connect anywhere.
    is_restricted: bool,
    is_for_viewers: bool,
    is_trial: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// No attempt runs, and none is waited for.
    Idle,
    /// The next attempt begins when the lease is confirmed.
    Confirming {
        since: Instant,
    },
    Attempt {
        since: Instant,
    },
    BackOff {
        until: Instant,
    },
}

/// What the driver does with the lease and the attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Request the lease, and keep it until [`Self::Release`].
    Acquire,
    /// Give the lease back.
    Release,
    /// Begin an attempt. Call [`Runner::handle_end`] if it ends by itself.
    Begin {
        /// The attempt may continue the work of another edge or of an earlier attempt, because it begins later than the offer.
        resumes: bool,
    },
    /// Close the connections of the attempt, and end its processes.
    Abort,
}

/// The failure of a job that needs a new connection and has waited for [`CONFIRMED_WITHIN`].
#[must_use]
pub fn unconfirmed_lease() -> Failure {
    let why = "the job opens no connection, because this edge reaches no majority of the origins to confirm its lease";
    Failure::new("lease", why)
}

/// The longest pause between the attempts of a rule's jobs.
#[must_use]
pub fn longest_pause(rule: &Rule) -> Duration {
    match rule.about.on_demand || rule.about.kind == Kind::Exchange || listens(rule) {
        true => AWAITED_PAUSE_MAX,
        false => PAUSE_MAX,
    }
}

fn listens(rule: &Rule) -> bool {
    rule.endpoints.iter().any(|it| it.is_listener())
}

impl Terms {
    fn of(offer: &Offer, hosts: Arc<[String]>) -> Self {
        Self {
            via: offer.via.clone(),
            hosts,
            is_restricted: offer.stored.is_some(),
            is_for_viewers: offer.is_for_viewers,
            is_trial: offer.is_trial,
        }
    }
}

impl Runner {
    /// `hosts` is the worker's `jobs.hosts`, and `seed` varies the back-off.
    #[must_use]
    pub fn new(rule: &Rule, offer: Offer, hosts: Arc<[String]>, seed: u64, now: Instant) -> Self {
        Self {
            kind: rule.about.kind,
            listens: listens(rule),
            is_pulled_by_name: rule.about.is_pulled_by_name(),
            terms: Terms::of(&offer, hosts),
            retries: Retries::new(longest_pause(rule), seed),
            offered: now,
            has_requested_lease: false,
            successor: 0,
            is_restart_wanted: false,
            phase: Phase::Idle,
            actions: VecDeque::new(),
            status: Status {
                id: offer.id,
                role: offer.role,
                memo: offer.memo,
                rungs: offer.rungs,
                ..Status::default()
            },
            progress: Progress::new(now),
        }
    }

    /// The job is offered again. Returns whether its role has changed, which is the only change that may cause an action.
    pub fn handle_offer(&mut self, offer: &Offer, hosts: Arc<[String]>) -> bool {
        self.terms = Terms::of(offer, hosts);
        std::mem::replace(&mut self.status.role, offer.role) != offer.role
    }

    /// An origin says that another worker has the job in this epoch.
    pub fn handle_successor(&mut self, epoch: u64) {
        self.successor = self.successor.max(epoch);
    }

    /// An operator ends the attempt or the back-off. The next attempt begins at once.
    pub const fn restart(&mut self) {
        self.is_restart_wanted = true;
    }

    /// The attempt has ended by itself.
    pub fn handle_end(&mut self, result: Result<(), Failure>, now: Instant) {
        let mut pause = match &result {
            // The other publisher may leave at any moment, so the pause does not grow.
            Err(failure) if failure.code == BUSY => BUSY_PAUSE,
            Ok(()) | Err(_) => self.retries.pause(result.is_err(), self.lasted(now)),
        };
        if result.is_err() && self.terms.is_trial {
            // The scheduler is about to withdraw the job, and its source must not be asked again meanwhile.
            pause = pause.max(TRIAL_PAUSE);
        }
        let until = now + pause;
        self.phase = Phase::BackOff { until };
        match result {
            Ok(()) => self.handle_state(State::Idle, now),
            Err(failure) => self.handle_failure(failure, now),
        }
    }

    /// The next action. `lease` is what the worker knows about the job's lease now.
    pub fn poll_action(&mut self, lease: &Standing, now: Instant) -> Option<Action> {
        if self.actions.is_empty() {
            self.decide(lease, now);
        }
        self.actions.pop_front()
    }

    /// Whether the next attempt only waits for the Raft log to grant or confirm the lease.
    #[must_use]
    pub const fn awaits_confirmation(&self) -> bool {
        matches!(self.phase, Phase::Confirming { .. })
    }

    /// When [`Self::poll_action`] is due although nothing has happened.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        match self.phase {
            Phase::Confirming { since } => Some(since + CONFIRMED_WITHIN),
            Phase::BackOff { until } => Some(until),
            Phase::Idle | Phase::Attempt { .. } => None,
        }
    }

    /// Whether the job may connect to a host that a redirect or a playlist names.
    #[must_use]
    pub fn may_reach(&self, host: &Host) -> bool {
        !self.is_restricted() || self.is_listed(host)
    }

    /// Whether a host is in `jobs.hosts`.
    #[must_use]
    pub fn is_listed(&self, host: &Host) -> bool {
        host.is_in(&self.terms.hosts)
    }

    /// Whether `jobs.hosts` applies to the job.
    #[must_use]
    pub const fn is_restricted(&self) -> bool {
        self.terms.is_restricted
    }

    /// See [`Offer::is_for_viewers`].
    #[must_use]
    pub const fn is_for_viewers(&self) -> bool {
        self.terms.is_for_viewers
    }

    /// See [`Offer::via`].
    #[must_use]
    pub const fn via(&self) -> &Via {
        &self.terms.via
    }

    fn decide(&mut self, lease: &Standing, now: Instant) {
        if std::mem::take(&mut self.is_restart_wanted) {
            let until = now + self.retries.pause(false, Duration::ZERO);
            self.abort();
            self.phase = Phase::BackOff { until };
        }
        if matches!(self.phase, Phase::BackOff { until } if until <= now) {
            self.phase = Phase::Idle;
        }
        // Another edge stands by for an exchange, and needs the lease during this edge's back-off.
        let yields = self.kind == Kind::Exchange && matches!(self.phase, Phase::BackOff { .. });
        if self.status.role != Role::Worker || yields {
            self.give_up();
            self.end_waiting(now);
        } else if !std::mem::replace(&mut self.has_requested_lease, true) {
            self.actions.push_back(Action::Acquire);
        } else {
            self.follow_lease(lease, now);
        }
    }

    fn follow_lease(&mut self, lease: &Standing, now: Instant) {
        if let Standing::Held { epoch, .. } = lease {
            self.set_epoch(epoch.0);
        }
        let (epoch, successor) = (self.status.epoch, std::mem::take(&mut self.successor));
        let is_taken = matches!(lease, Standing::Occupied | Standing::Taken { .. });
        if epoch > 0 && (is_taken || successor > epoch) {
            if matches!(self.phase, Phase::Attempt { .. }) {
                let why =
                    "another worker has taken the job over while this edge was paused or cut off";
                self.handle_failure(Failure::new("lease", why), now);
            }
            return self.give_up();
        }
        let is_confirmed = matches!(lease, Standing::Held { until, .. } if now < *until);
        match self.phase {
            Phase::Attempt { .. } | Phase::BackOff { .. } => {}
            Phase::Idle | Phase::Confirming { .. } if is_confirmed => {
                self.phase = Phase::Attempt { since: now };
                let resumes = now > self.offered + GRANTED_WITHIN;
                self.actions.push_back(Action::Begin { resumes });
            }
            Phase::Idle => {
                self.phase = Phase::Confirming { since: now };
                self.end_waiting(now);
            }
            Phase::Confirming { since } if now >= since + CONFIRMED_WITHIN => {
                self.phase = Phase::Confirming { since: now };
                // The operator of a failed job needs to know why its next attempt does not begin.
                if self.status.state == State::Waiting && epoch > 0 {
                    self.handle_fault(unconfirmed_lease());
                }
            }
            Phase::Confirming { .. } => {}
        }
    }

    /// The attempt ends first, because the next worker may connect as soon as the lease is free.
    fn give_up(&mut self) {
        self.abort();
        if std::mem::take(&mut self.has_requested_lease) {
            self.actions.push_back(Action::Release);
        }
        self.successor = 0;
        self.set_epoch(0);
    }

    /// Ends the attempt, or the wait for one. A back-off continues.
    fn abort(&mut self) {
        match self.phase {
            Phase::Attempt { .. } => self.actions.push_back(Action::Abort),
            Phase::Idle | Phase::Confirming { .. } => {}
            Phase::BackOff { .. } => return,
        }
        self.phase = Phase::Idle;
    }

    /// The scheduler passes over an edge whose exchange reports `Waiting`, so that state must end with the back-off.
    fn end_waiting(&mut self, now: Instant) {
        if self.kind == Kind::Exchange && !matches!(self.phase, Phase::BackOff { .. }) {
            self.handle_state(State::Idle, now);
        }
    }

    fn lasted(&self, now: Instant) -> Duration {
        match self.phase {
            Phase::Attempt { since } => now.saturating_duration_since(since),
            Phase::Idle | Phase::Confirming { .. } | Phase::BackOff { .. } => Duration::ZERO,
        }
    }
}
