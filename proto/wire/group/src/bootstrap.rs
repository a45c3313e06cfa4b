//! Introduces the members of groups to each other, as servers do it.
//!
//! The members of a group form a ring, ordered by their [`GroupAddress`]. Each should know the
//! [`REACH`] members on either side. So when one joins, its neighbours are told of it, and when one
//! leaves, those that become neighbours are told of each other. Of each pair, only one is told, the
//! member that was there first: it opens a session with the other.
//!
//! Whoever drives [`Rings`] reports changes, then calls [`Rings::settle`], and carries out what
//! [`Rings::poll_introduction`] returns. Changes that are reported together cause no introductions to
//! members that have left.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::RangeBounds;
use std::time::Instant;

use crate::limits::{REMIND, REMINDED_MAX};
use crate::{GroupAddress, GroupId, PeerId};

/// How many neighbours on either side a member is introduced to.
pub const REACH: usize = 3;

/// One stay of a member in a group. The same peer that joins again has another number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stay {
    /// Since when it is a member.
    pub since: Instant,
    /// The number of the stay, the same wherever it is reported.
    pub number: u64,
}

/// A member to tell of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Introduction<L> {
    /// Where the member is that must be told.
    pub at: L,
    /// The group.
    pub group: GroupId,
    /// The member that must be told.
    pub member: PeerId,
    /// The other one.
    pub other: PeerId,
    /// The stay of the other one.
    pub stay: u64,
}

/// How far [`Rings::remind`] has come with the members of one place.
#[derive(Clone, Copy, Debug)]
pub struct Round {
    begins: Instant,
    last: Option<(GroupId, PeerId)>,
}

impl Round {
    /// A round that begins [`REMIND`] from now.
    #[must_use]
    pub fn new(now: Instant) -> Self {
        Self {
            begins: now + REMIND,
            last: None,
        }
    }
}

#[derive(Debug)]
struct Member<L> {
    peer: PeerId,
    /// Where the peer is reported, the newest last: it may have moved because its server failed.
    stays: Vec<(Stay, L)>,
    /// The next members of the ring when it last settled, and their stays.
    met: Vec<(PeerId, u64)>,
}

impl<L: Copy> Member<L> {
    fn now(&self) -> Option<(Stay, L)> {
        self.stays.last().copied()
    }
}

type Ring<L> = BTreeMap<GroupAddress, Member<L>>;

/// All groups of a server or of a cluster. `L` says where a member is.
#[derive(Debug)]
pub struct Rings<L> {
    groups: BTreeMap<GroupId, Ring<L>>,
    places: BTreeMap<L, BTreeSet<(GroupId, PeerId)>>,
    /// Members whose next ones may have changed.
    unsettled: BTreeSet<(GroupId, GroupAddress)>,
    introductions: VecDeque<Introduction<L>>,
    members: usize,
    /// The most members, in total and at one place.
    max: (usize, usize),
}

impl<L: Copy + Ord> Rings<L> {
    /// Rings with at most `members`, and `per_place` of one place.
    #[must_use]
    pub const fn new(members: usize, per_place: usize) -> Self {
        Self {
            groups: BTreeMap::new(),
            places: BTreeMap::new(),
            unsettled: BTreeSet::new(),
            introductions: VecDeque::new(),
            members: 0,
            max: (members, per_place),
        }
    }

    /// The number of groups.
    #[must_use]
    pub fn groups(&self) -> usize {
        self.groups.len()
    }

    /// The number of members of all groups. A peer counts once for each group and place.
    #[must_use]
    pub const fn members(&self) -> usize {
        self.members
    }

    /// Every member with its group.
    pub fn all(&self) -> impl Iterator<Item = (GroupId, PeerId)> {
        let groups = self.groups.iter();
        groups.flat_map(|(group, ring)| ring.values().map(|member| (*group, member.peer)))
    }

    /// The members at a place.
    pub fn at(&self, place: L) -> impl Iterator<Item = (GroupId, PeerId)> {
        self.places.get(&place).into_iter().flatten().copied()
    }

    /// The places within a range that have members.
    pub fn places(&self, range: impl RangeBounds<L>) -> impl Iterator<Item = L> {
        self.places.range(range).map(|(place, _)| *place)
    }

    /// The newest stay of a member, and its place.
    #[must_use]
    pub fn now(&self, group: GroupId, peer: &PeerId) -> Option<(Stay, L)> {
        let ring = self.groups.get(&group)?;
        ring.get(&GroupAddress::of(peer))?.now()
    }

    /// A peer has joined a group. Returns whether there was room.
    pub fn join(&mut self, at: L, group: GroupId, peer: PeerId, stay: Stay) -> bool {
        self.leave(at, group, peer);
        let place = self.places.get(&at).map_or(0, BTreeSet::len);
        if self.members >= self.max.0 || place >= self.max.1 {
            return false;
        }
        self.places.entry(at).or_default().insert((group, peer));
        self.members += 1;
        let address = GroupAddress::of(&peer);
        let ring = self.groups.entry(group).or_default();
        let member = ring.entry(address).or_insert_with(|| Member {
            peer,
            stays: Vec::new(),
            met: Vec::new(),
        });
        let newest = member.stays.partition_point(|(other, _)| *other <= stay);
        member.stays.insert(newest, (stay, at));
        if newest + 1 == member.stays.len() {
            self.unsettled.insert((group, address));
            self.unsettle_before(group, address);
        }
        true
    }

    /// A peer has left a group.
    pub fn leave(&mut self, at: L, group: GroupId, peer: PeerId) {
        let Some(place) = self.places.get_mut(&at) else {
            return;
        };
        if !place.remove(&(group, peer)) {
            return;
        }
        if place.is_empty() {
            self.places.remove(&at);
        }
        self.members -= 1;
        let address = GroupAddress::of(&peer);
        let Some(ring) = self.groups.get_mut(&group) else {
            return;
        };
        if let Some(member) = ring.get_mut(&address) {
            member.stays.retain(|(_, place)| *place != at);
            if member.stays.is_empty() {
                ring.remove(&address);
            }
        }
        if ring.is_empty() {
            self.groups.remove(&group);
        } else {
            self.unsettle_before(group, address);
        }
    }

    /// All members of a place are gone.
    pub fn leave_all(&mut self, at: L) {
        let gone = self.places.get(&at).cloned().unwrap_or_default();
        for (group, peer) in gone {
            self.leave(at, group, peer);
        }
    }

    /// Introduces those that have become neighbours.
    pub fn settle(&mut self) {
        for (group, address) in std::mem::take(&mut self.unsettled) {
            if let Some(ring) = self.groups.get_mut(&group) {
                settle(ring, group, address, &mut self.introductions);
            }
        }
    }

    /// Tells some members of a place of the next one on their ring, if their round has begun. Parts of a
    /// group that have lost each other meet in this way. To be called a few times a second.
    pub fn remind(&mut self, at: L, round: &mut Round, now: Instant) {
        if now < round.begins {
            return;
        }
        let rest = (round.last.map_or(Unbounded, Excluded), Unbounded);
        let mut members = self
            .places
            .get(&at)
            .into_iter()
            .flat_map(|place| place.range(rest));
        for &(group, member) in members.by_ref().take(REMINDED_MAX) {
            round.last = Some((group, member));
            let ring = self.groups.get(&group);
            let next = ring.and_then(|ring| ring.get(&GroupAddress::of(&member))?.met.first());
            self.introductions
                .extend(next.map(|&(other, stay)| Introduction {
                    at,
                    group,
                    member,
                    other,
                    stay,
                }));
        }
        if members.next().is_none() {
            *round = Round::new(now);
        }
    }

    /// The next introduction.
    pub fn poll_introduction(&mut self) -> Option<Introduction<L>> {
        self.introductions.pop_front()
    }

    /// The members before this address may have other neighbours.
    fn unsettle_before(&mut self, group: GroupId, address: GroupAddress) {
        if let Some(ring) = self.groups.get(&group) {
            let before = ring.range(..address).rev();
            let before = before.chain(ring.range((Excluded(address), Unbounded)).rev());
            let before = before.take(REACH).map(|(before, _)| (group, *before));
            self.unsettled.extend(before);
        }
    }
}

fn settle<L: Copy>(
    ring: &mut Ring<L>,
    group: GroupId,
    address: GroupAddress,
    introductions: &mut VecDeque<Introduction<L>>,
) {
    let Some((this, (stay, at))) = ring.get(&address).and_then(|it| Some((it, it.now()?))) else {
        return;
    };
    let after = ring.range((Excluded(address), Unbounded));
    let after = after.chain(ring.range(..address)).take(REACH);
    let mut met = Vec::with_capacity(REACH);
    for (_, other) in after {
        let Some((other_stay, other_at)) = other.now() else {
            continue;
        };
        let (it, us) = ((other.peer, other_stay.number), (this.peer, stay.number));
        met.push(it);
        // In a small group, each is before and behind the other.
        if this.met.contains(&it) || other.met.contains(&us) {
            continue;
        }
        let is_first = (stay.since, this.peer) < (other_stay.since, other.peer);
        introductions.push_back(if is_first {
            Introduction {
                at,
                group,
                member: this.peer,
                other: it.0,
                stay: it.1,
            }
        } else {
            Introduction {
                at: other_at,
                group,
                member: other.peer,
                other: us.0,
                stay: us.1,
            }
        });
    }
    if let Some(this) = ring.get_mut(&address) {
        this.met = met;
    }
}

#[cfg(test)]
mod tests;
