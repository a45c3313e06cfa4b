//! Members of groups at this edge, and their introductions. Without sockets or clocks.
//!
//! The edge reports its members to every origin, as it does with peers. Each origin sends the new
//! neighbours of members at this edge ([`Groups::handle_neighbour`]); repetitions are dropped. Without
//! an origin that does this, the edge introduces its own members to each other.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use group::bootstrap::{Rings, Stay};
use group::{GroupId, PeerId};
use rtmfp::flow::ReceiveId;

use super::book::{DirectoryId, PeerLocation};
use edge_config::limits::{
    GROUP_MEMBERS_MAX, NEIGHBOUR_RATE, NEIGHBOURS_TOLD_FOR, NEIGHBOURS_TOLD_MAX,
};
use edge_runtime::rates::Rates;

/// The flow by which a client has joined a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Membership {
    pub location: PeerLocation,
    pub flow: ReceiveId,
}

/// What the task must do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GroupOutput {
    /// Tell the member of a peer.
    Tell { to: Membership, peer: PeerId },
    /// Reject the member's flow.
    Refuse(Membership),
}

/// A member in an update for an origin. Without a stay, it has left.
pub(super) type GroupChange = (GroupId, PeerId, Option<(u64, Duration)>);

/// Counts for metrics and operators.
#[derive(Debug, Default)]
pub struct GroupCounts {
    /// Groups with members at this edge.
    pub groups: AtomicU64,
    /// Their members at this edge.
    pub members: AtomicU64,
    /// Members that have joined.
    pub joined: AtomicU64,
    /// Members that were refused.
    pub refused: AtomicU64,
    /// Neighbours that members were told of.
    pub told: AtomicU64,
    /// Neighbours that were left out, because there were too many at once.
    pub limited: AtomicU64,
}

fn add(figure: &AtomicU64) {
    figure.fetch_add(1, Ordering::Relaxed);
}

#[derive(Debug, Default)]
struct Link {
    /// Whether it introduces members.
    serves: bool,
    /// Members that have changed since the last update.
    dirty: BTreeSet<(GroupId, PeerId)>,
}

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Groups {
    /// The ring of each group, of the members at this edge.
    rings: Rings<Membership>,
    /// The number of the next stay. They begin with a random one, so that those of other edges differ.
    next_stay: u64,
    links: BTreeMap<DirectoryId, Link>,
    /// Whom each member was told of, which stay of it, and when.
    told: BTreeMap<(Membership, PeerId), (u64, Instant)>,
    rates: Rates<Membership>,
    outputs: VecDeque<GroupOutput>,
    counts: Arc<GroupCounts>,
}

impl Groups {
    pub(super) fn new(seed: u64, counts: Arc<GroupCounts>) -> Self {
        Self {
            // A client that joins a group twice is in it by two flows.
            rings: Rings::new(GROUP_MEMBERS_MAX, 1),
            next_stay: seed,
            links: BTreeMap::new(),
            told: BTreeMap::new(),
            rates: Rates::new(NEIGHBOUR_RATE, GROUP_MEMBERS_MAX),
            outputs: VecDeque::new(),
            counts,
        }
    }

    /// A client joins a group.
    pub(super) fn join(&mut self, at: Membership, group: GroupId, peer: PeerId, now: Instant) {
        // Zero stands for no stay.
        self.next_stay = self.next_stay.wrapping_add(1).max(1);
        let (since, number) = (now, self.next_stay);
        if !self.rings.join(at, group, peer, Stay { since, number }) {
            return self.refuse(at);
        }
        add(&self.counts.joined);
        self.changed(group, peer, now);
    }

    /// A client may not join a group.
    pub(super) fn refuse(&mut self, at: Membership) {
        add(&self.counts.refused);
        self.outputs.push_back(GroupOutput::Refuse(at));
    }

    /// A client leaves a group.
    pub(super) fn leave(&mut self, at: Membership, now: Instant) {
        let Some((group, peer)) = self.rings.at(at).next() else {
            return;
        };
        self.rings.leave_all(at);
        let told = self.told.range((at, [0; 32])..=(at, [0xff; 32]));
        for told in told.map(|(it, _)| *it).collect::<Vec<_>>() {
            self.told.remove(&told);
        }
        self.changed(group, peer, now);
    }

    /// A client has disconnected.
    pub(crate) fn leave_all(&mut self, location: PeerLocation, now: Instant) {
        let of = |flow| Membership {
            location,
            flow: ReceiveId(flow),
        };
        let places = self.rings.places(of(0)..=of(u64::MAX));
        for at in places.collect::<Vec<_>>() {
            self.leave(at, now);
        }
    }

    /// An origin's directory is connected.
    pub(crate) fn add_directory(&mut self, link: DirectoryId) {
        let dirty = self.rings.all().collect();
        self.links.insert(
            link,
            Link {
                serves: false,
                dirty,
            },
        );
    }

    /// An origin's directory introduces members.
    pub(crate) fn set_serves(&mut self, link: DirectoryId) {
        if let Some(link) = self.links.get_mut(&link) {
            link.serves = true;
        }
    }

    /// An origin's directory is disconnected.
    pub(crate) fn remove_directory(&mut self, link: DirectoryId) {
        self.links.remove(&link);
    }

    /// An origin reports a new neighbour of a member.
    pub(crate) fn handle_neighbour(
        &mut self,
        group: GroupId,
        member: PeerId,
        (neighbour, stay): (PeerId, u64),
        now: Instant,
    ) {
        if let Some((_, to)) = self.rings.now(group, &member) {
            self.tell(to, neighbour, stay, now);
        }
    }

    /// Whether there is an update for an origin.
    pub(crate) fn has_update(&self, link: DirectoryId) -> bool {
        let link = self.links.get(&link);
        link.is_some_and(|it| it.serves && !it.dirty.is_empty())
    }

    /// The next update for an origin, of at most `max` members.
    pub(crate) fn take_update(
        &mut self,
        link: DirectoryId,
        max: usize,
        now: Instant,
    ) -> Vec<GroupChange> {
        let Some(link) = self.links.get_mut(&link) else {
            return Vec::new();
        };
        let mut changes = Vec::new();
        while changes.len() < max
            && let Some((group, peer)) = link.dirty.pop_first()
        {
            let stay = self.rings.now(group, &peer);
            let stay = stay.map(|(it, _)| (it.number, now.saturating_duration_since(it.since)));
            changes.push((group, peer, stay));
        }
        changes
    }

    /// What the task must do next.
    pub(super) fn poll_output(&mut self) -> Option<GroupOutput> {
        self.outputs.pop_front()
    }

    fn changed(&mut self, group: GroupId, peer: PeerId, now: Instant) {
        for link in self.links.values_mut() {
            link.dirty.insert((group, peer));
        }
        self.rings.settle();
        let is_alone = !self.links.values().any(|link| link.serves);
        while let Some(it) = self.rings.poll_introduction() {
            if is_alone {
                self.tell(it.at, it.other, it.stay, now);
            }
        }
        let count = |figure: &AtomicU64, now: usize| figure.store(now as u64, Ordering::Relaxed);
        count(&self.counts.groups, self.rings.groups());
        count(&self.counts.members, self.rings.members());
    }

    fn tell(&mut self, to: Membership, peer: PeerId, stay: u64, now: Instant) {
        let is_old = |at: Instant| at + NEIGHBOURS_TOLD_FOR <= now;
        if let Some((known, at)) = self.told.get(&(to, peer))
            && *known == stay
            && !is_old(*at)
        {
            return;
        }
        if !self.rates.take(to, now) {
            return add(&self.counts.limited);
        }
        if self.told.len() >= NEIGHBOURS_TOLD_MAX {
            self.told.retain(|_, (_, at)| !is_old(*at));
        }
        if self.told.len() < NEIGHBOURS_TOLD_MAX {
            self.told.insert((to, peer), (stay, now));
        }
        add(&self.counts.told);
        self.outputs.push_back(GroupOutput::Tell { to, peer });
    }
}

#[cfg(test)]
#[path = "groups_tests.rs"]
mod tests;
