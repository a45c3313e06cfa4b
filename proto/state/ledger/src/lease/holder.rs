//! The leases of one process.
//!
//! 1. [`Holder::acquire`] and [`Holder::release`] say which leases the process wants.
//! 2. At the [`deadline`](Holder::deadline), [`Holder::poll_request`] gives a request. Send it to an origin.
//! 3. Pass the answer to [`Holder::handle_reply`]. A request without an answer needs no call: the next one replaces it.
//! 4. Act only while [`Holder::standing`] is [`Standing::Held`] and `now` is before its `until`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use model::{Epoch, LogIndex};

use super::{Found, HolderId, Keep, Reply, TERM};
use crate::limits::LEASE_NAMES_MAX;

/// How often leases are renewed.
const RENEW_EVERY: Duration = Duration::from_millis(500);

/// A request without an answer is replaced after this, in time for the next one to save the leases.
const REPLY_TIMEOUT: Duration = Duration::from_millis(1_200);

/// How often a lease is requested that another holder has.
const ASK_EVERY: Duration = Duration::from_millis(100);

/// The part of the term that a holder does not use. It covers clocks that run at different speeds, and answers that are on
/// their way to clients.
const MARGIN: Duration = Duration::from_millis(250);

/// See the [module](self).
#[derive(Debug)]
pub struct Holder {
    id: HolderId,
    node: String,
    seq: u64,
    since: LogIndex,
    wanted: BTreeMap<String, Wanted>,
    /// Leases that the ledger may still grant to this holder.
    released: BTreeSet<String>,
    /// The request that waits for its answer, and when it was sent.
    sent: Option<(Keep, Instant)>,
    /// When the last answered request was sent.
    confirmed: Option<Instant>,
    due: Option<Instant>,
    /// The request that is due would only renew, and no user waits for that.
    is_routine: bool,
    /// See [`Self::rest_until`].
    rest: Option<Instant>,
}

#[derive(Debug)]
struct Wanted {
    users: usize,
    state: State,
}

#[derive(Debug)]
enum State {
    Asked,
    /// `renewed` is that of the first answer: a later one shows that the other holder is alive.
    Taken {
        node: String,
        renewed: LogIndex,
        is_alive: bool,
    },
    Held(Epoch),
}

/// What is known of a lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It is not decided yet.
    Undecided,
    /// Another holder has it, and may have failed.
    Occupied,
    /// Another holder has it, and has renewed it since it was requested here.
    Taken {
        /// The name of its node.
        node: String,
    },
    /// This holder has it, or had it when it was last confirmed.
    Held {
        /// If this changes, another holder may have had the lease in between.
        epoch: Epoch,
        /// From then on it must not be used, unless it is confirmed again.
        until: Instant,
    },
}

impl Holder {
    /// A holder without leases, at the node of this name.
    #[must_use]
    pub const fn new(id: HolderId, node: String) -> Self {
        Self {
            id,
            node,
            seq: 0,
            since: LogIndex(0),
            wanted: BTreeMap::new(),
            released: BTreeSet::new(),
            sent: None,
            confirmed: None,
            due: None,
            is_routine: false,
            rest: None,
        }
    }

    /// One more user in this process wants the lease. It is requested until it is granted.
    pub fn acquire(&mut self, name: &str, now: Instant) {
        self.released.remove(name);
        let fresh = Wanted {
            users: 0,
            state: State::Asked,
        };
        self.wanted.entry(name.to_owned()).or_insert(fresh).users += 1;
        self.hurry(now);
    }

    /// One user has stopped. The lease is given back after the last one.
    pub fn release(&mut self, name: &str, now: Instant) {
        let Some(wanted) = self.wanted.get_mut(name) else {
            return;
        };
        wanted.users -= 1;
        if wanted.users == 0 {
            self.wanted.remove(name);
            self.released.insert(name.to_owned());
            self.hurry(now);
        }
    }

    /// What is known of a lease.
    #[must_use]
    pub fn standing(&self, name: &str) -> Standing {
        match (self.wanted.get(name).map(|it| &it.state), self.confirmed) {
            (Some(State::Held(epoch)), Some(sent)) => Standing::Held {
                epoch: *epoch,
                until: sent + TERM.saturating_sub(MARGIN),
            },
            (Some(State::Taken { node, is_alive, .. }), _) if *is_alive => {
                Standing::Taken { node: node.clone() }
            }
            (Some(State::Taken { .. }), _) => Standing::Occupied,
            (Some(State::Asked | State::Held(_)) | None, _) => Standing::Undecided,
        }
    }

    /// Whether it wants no lease, and has given all back.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.wanted.is_empty() && self.released.is_empty()
    }

    /// The last [`Reply::since`]. It identifies the leases that this holder knows it has.
    #[must_use]
    pub const fn since(&self) -> LogIndex {
        self.since
    }

    /// Until then, leases are renewed only with a change or after [`Self::confirm`].
    pub const fn rest_until(&mut self, until: Instant) {
        self.rest = Some(until);
    }

    /// A user waits for a renewal. The request is repeated until it is answered.
    pub const fn confirm(&mut self) {
        self.is_routine = false;
    }

    /// When the next request is due.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let rest = self.rest.filter(|_| self.is_routine);
        self.due.map(|due| rest.map_or(due, |rest| rest.max(due)))
    }

    /// The request that is due.
    pub fn poll_request(&mut self, now: Instant) -> Option<Keep> {
        if self.deadline().is_none_or(|due| now < due) {
            return None;
        }
        self.is_routine = false;
        self.seq += 1;
        let mut missing: Vec<&String> = self.missing().collect();
        // If there are too many, each request has others.
        if missing.len() > LEASE_NAMES_MAX {
            let turn = usize::try_from(self.seq).unwrap_or_default();
            let first = turn.wrapping_mul(LEASE_NAMES_MAX) % missing.len();
            missing.rotate_left(first);
        }
        let some = |names: &mut dyn Iterator<Item = &String>| {
            names.take(LEASE_NAMES_MAX).cloned().collect()
        };
        let keep = Keep {
            holder: self.id,
            node: self.node.clone(),
            seq: self.seq,
            since: self.since,
            acquire: some(&mut missing.into_iter()),
            release: some(&mut self.released.iter()),
        };
        self.sent = Some((keep.clone(), now));
        self.due = Some(now + REPLY_TIMEOUT);
        Some(keep)
    }

    /// The answer to the request with this number.
    pub fn handle_reply(&mut self, seq: u64, reply: Reply, now: Instant) {
        let Some((keep, sent)) = self.sent.take_if(|(keep, _)| keep.seq == seq) else {
            return;
        };
        if std::mem::replace(&mut self.since, reply.since) != reply.since {
            for wanted in self.wanted.values_mut() {
                if matches!(wanted.state, State::Held(_)) {
                    wanted.state = State::Asked;
                }
            }
        }
        self.confirmed = Some(sent);
        for name in &keep.release {
            self.released.remove(name);
        }
        for (name, found) in keep.acquire.iter().zip(reply.found) {
            if let Some(wanted) = self.wanted.get_mut(name) {
                wanted.state.learn(found);
            }
        }
        let is_new = |name: &String| !keep.acquire.contains(name);
        let is_full = keep.acquire.len() == LEASE_NAMES_MAX;
        self.due = if self.is_idle() {
            None
        } else if !self.released.is_empty() || !is_full && self.missing().any(is_new) {
            Some(now)
        } else if self.missing().next().is_some() {
            Some(sent + ASK_EVERY)
        } else {
            self.is_routine = true;
            Some(sent + RENEW_EVERY)
        };
    }

    /// The newest request has failed: the next one need not wait for its answer.
    pub fn handle_failed(&mut self) {
        if let Some((_, sent)) = self.sent.take() {
            self.due = Some(sent + RENEW_EVERY / 2);
        }
    }

    fn missing(&self) -> impl Iterator<Item = &String> {
        let wanted = self.wanted.iter();
        let missing = wanted.filter(|(_, it)| !matches!(it.state, State::Held(_)));
        missing.map(|(name, _)| name)
    }

    /// A change is sent at once, or with the request after the one that is under way.
    fn hurry(&mut self, now: Instant) {
        self.is_routine = false;
        if self.sent.is_none() {
            self.due = Some(now);
        }
    }
}

impl State {
    fn learn(&mut self, found: Found) {
        match (&mut *self, found) {
            (_, Found::Granted { epoch }) => *self = Self::Held(epoch),
            (_, Found::Full) => *self = Self::Asked,
            (
                Self::Taken {
                    node,
                    renewed,
                    is_alive,
                },
                Found::Taken {
                    node: other,
                    renewed: last,
                },
            ) => (*node, *is_alive) = (other, *renewed != last),
            (Self::Asked | Self::Held(_), Found::Taken { node, renewed }) => {
                *self = Self::Taken {
                    node,
                    renewed,
                    is_alive: false,
                };
            }
        }
    }
}
