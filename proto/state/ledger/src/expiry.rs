//! The leader's leases: edges without contact and locks that are not given back end by an entry of
//! the log, never by a clock.
//!
//! This is soft state of the leader. It is not replicated, and a new leader begins with full
//! leases: an edge or a lock may live longer because of it, never shorter.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use model::{EdgeLife, ObjectKey};

use crate::command::Command;
use crate::effect::{Answer, Applied, Effect};
use crate::ledger::Ledger;
use crate::{edge, object, room};

/// How long an edge may be without contact.
pub const EDGE_LEASE: Duration = Duration::from_secs(5);

/// How often an edge shows its origin that it runs. The shortest lease that can be configured is 2 s.
pub const HEARTBEAT_EVERY: Duration = Duration::from_millis(500);

/// How long the clients of a lost edge stay present: long enough to detect a frozen edge and reconnect at another.
pub const ORPHANS_KEPT: Duration = Duration::from_secs(10);

/// After this a proposed end is proposed again: the proposal may have been lost.
pub const AGAIN: Duration = Duration::from_secs(1);

/// The leader's leases.
#[derive(Debug)]
pub struct Expiry {
    edge_lease: Duration,
    leader: bool,
    edges: BTreeMap<EdgeLife, Instant>,
    locks: BTreeMap<(ObjectKey, u64), Instant>,
    orphans: BTreeMap<EdgeLife, Instant>,
}

impl Expiry {
    /// The leases of a follower.
    #[must_use]
    pub fn new(edge_lease: Duration) -> Self {
        Self {
            edge_lease,
            leader: false,
            edges: BTreeMap::new(),
            locks: BTreeMap::new(),
            orphans: BTreeMap::new(),
        }
    }

    /// These edges were in contact. Edges that the ledger does not know are ignored.
    pub fn handle_contact(&mut self, edges: &[EdgeLife], now: Instant) {
        for edge in edges {
            if let Some(end) = self.edges.get_mut(edge) {
                *end = now + self.edge_lease;
            }
        }
    }

    /// This origin became the leader, or a follower. Every edge and lock of the ledger begins a
    /// full lease.
    pub fn handle_role(&mut self, leader: bool, ledger: &Ledger, now: Instant) {
        self.leader = leader;
        self.edges.clear();
        self.locks.clear();
        self.orphans.clear();
        self.handle_orphans(ledger, now);
        if leader {
            self.edges = ledger
                .edges()
                .map(|edge| (edge.clone(), now + self.edge_lease))
                .collect();
            self.locks = ledger
                .locks()
                .map(|(key, token, lease_ms)| ((key.clone(), token), now + millis(lease_ms)))
                .collect();
        }
    }

    /// Tracks the lost edges whose clients are still present. Call this after each entry.
    pub fn handle_orphans(&mut self, ledger: &Ledger, now: Instant) {
        let orphans = ledger.orphans();
        self.orphans.retain(|edge, _| orphans.contains(edge));
        for edge in orphans.iter().filter(|_| self.leader) {
            self.orphans
                .entry(edge.clone())
                .or_insert(now + ORPHANS_KEPT);
        }
    }

    /// An entry was applied.
    pub fn handle_applied(&mut self, applied: &Applied, now: Instant) {
        if !self.leader {
            return;
        }
        for effect in &applied.effects {
            match effect {
                // An edge that is answered is registered, unless the answer says otherwise.
                Effect::Answer { to, answer, .. } => {
                    if !matches!(
                        answer,
                        Answer::UnknownEdge | Answer::Edge(_) | Answer::Full { .. }
                    ) && !self.edges.contains_key(to)
                    {
                        self.edges.insert(to.clone(), now + self.edge_lease);
                    }
                }
                Effect::Edge(edge::Effect::Lost { edge }) => {
                    self.edges.remove(edge);
                }
                Effect::Object(object::Effect::Locked {
                    key,
                    token,
                    lease_ms,
                }) => {
                    self.locks
                        .insert((key.clone(), *token), now + millis(*lease_ms));
                }
                Effect::Object(object::Effect::Unlocked { key, token }) => {
                    self.locks.remove(&(key.clone(), *token));
                }
                Effect::Object(object::Effect::Changed { .. })
                | Effect::Claim(_)
                | Effect::Access(_)
                | Effect::Tables(_)
                | Effect::Lease(_) => {}
            }
        }
    }

    /// The commands that the leader must propose: for what has expired, and again for what was
    /// proposed and is not applied.
    pub fn handle_timeout(&mut self, now: Instant) -> Vec<Command> {
        let mut over = Vec::new();
        for (edge, end) in &mut self.edges {
            if *end <= now {
                *end = now + AGAIN;
                over.push(Command::EdgeLost(edge.clone()));
            }
        }
        for ((key, token), end) in &mut self.locks {
            if *end <= now {
                *end = now + AGAIN;
                over.push(Command::LockExpired {
                    key: key.clone(),
                    token: *token,
                });
            }
        }
        for (edge, end) in self.orphans.iter_mut().filter(|(_, end)| **end <= now) {
            *end = now + AGAIN;
            over.push(Command::Room(room::Entry::Expire(edge.clone())));
        }
        over
    }

    /// When [`handle_timeout`](Self::handle_timeout) must be called.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        self.edges
            .values()
            .chain(self.locks.values())
            .chain(self.orphans.values())
            .min()
            .copied()
    }
}

impl Default for Expiry {
    fn default() -> Self {
        Self::new(EDGE_LEASE)
    }
}

fn millis(lease_ms: u32) -> Duration {
    Duration::from_millis(lease_ms.into())
}
