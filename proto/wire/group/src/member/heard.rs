//! The members that this one has heard of, and which of them are good neighbours.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Instant;

use rtmfp::address::Address;

use crate::limits::{ADDRESSES_MAX, HEARD_FOR, HEARD_MAX};
use crate::{GroupAddress, PeerId};

/// Neighbours on either side of the ring.
const NEAR: usize = 3;

/// A group with fewer members needs no choice.
const FEW: usize = 6;

/// A member.
#[derive(Clone, Debug)]
pub(super) struct Known {
    pub(super) peer: PeerId,
    pub(super) addresses: Vec<Address>,
    /// When it was last heard, here or by others.
    pub(super) heard: Instant,
    /// It could not be reached, and is left alone until then.
    pub(super) dead_until: Option<Instant>,
    /// How often it could not be reached in a row.
    pub(super) failures: u32,
    /// When the session with it timed out, unless there was another since.
    pub(super) lost: Option<Instant>,
}

/// The heard list.
#[derive(Debug)]
pub(super) struct Heard {
    own: GroupAddress,
    members: BTreeMap<GroupAddress, Known>,
}

impl Heard {
    pub(super) const fn new(own: GroupAddress) -> Self {
        let members = BTreeMap::new();
        Self { own, members }
    }

    pub(super) fn get(&self, peer: &PeerId) -> Option<&Known> {
        self.members.get(&GroupAddress::of(peer))
    }

    pub(super) fn get_mut(&mut self, peer: &PeerId) -> Option<&mut Known> {
        self.members.get_mut(&GroupAddress::of(peer))
    }

    /// A member was heard then. Returns whether it is new. Those that `keeps` selects are not dropped
    /// to make room.
    pub(super) fn add(
        &mut self,
        peer: PeerId,
        addresses: &[Address],
        heard: Instant,
        keeps: impl Fn(&PeerId) -> bool,
    ) -> bool {
        let at = GroupAddress::of(&peer);
        if at == self.own {
            return false;
        }
        if let Some(known) = self.members.get_mut(&at) {
            known.heard = known.heard.max(heard);
            known.learn(addresses);
            return false;
        }
        if self.members.len() >= HEARD_MAX {
            self.make_room(keeps);
        }
        let mut known = Known {
            peer,
            addresses: Vec::new(),
            heard,
            dead_until: None,
            failures: 0,
            lost: None,
        };
        known.learn(addresses);
        self.members.insert(at, known);
        true
    }

    /// Forgets those that nobody has heard for long.
    pub(super) fn expire(&mut self, now: Instant) {
        self.members
            .retain(|_, known| known.heard + HEARD_FOR > now);
    }

    /// `NetGroup.estimatedMemberCount`, with this one: from the distance of its second neighbours.
    pub(super) fn estimate(&self) -> u64 {
        let few = self.members.len() as u64 + 1;
        let ends = self
            .after(&self.own)
            .nth(1)
            .zip(self.before(&self.own).nth(1));
        match ends {
            Some(((up, _), (down, _))) if few > 4 => {
                let span = down.up_to(up) / 4;
                (u64::MAX / span.max(1)).saturating_add(1).max(few)
            }
            _ => few,
        }
    }

    /// How many neighbours a member should have.
    pub(super) fn target(&self) -> usize {
        self.estimate().ilog2() as usize + 13
    }

    /// The best neighbours for an address, without those that cannot be reached: the nearest on the
    /// ring, and some at half the ring, a quarter, and so on, so that few steps lead anywhere.
    pub(super) fn best(&self, at: &GroupAddress, now: Instant) -> BTreeSet<GroupAddress> {
        let is_alive = |(_, known): &(&GroupAddress, &Known)| {
            known.dead_until.is_none_or(|until| until <= now)
        };
        let after = || self.after(at).filter(is_alive).map(|(address, _)| *address);
        if self.members.len() <= FEW {
            return after().collect();
        }
        let before = self
            .before(at)
            .filter(is_alive)
            .map(|(address, _)| *address);
        let mut best: BTreeSet<_> = after().take(NEAR).chain(before.take(NEAR)).collect();
        for step in 0..self.estimate().ilog2() {
            let there = at.up(1 << (63 - step));
            let mut beyond = self.after(&there).filter(is_alive);
            let new = beyond.find(|(address, _)| *address != at && !best.contains(*address));
            best.extend(new.map(|(address, _)| *address));
        }
        best
    }

    /// Whether a member is among the nearest on one side of the ring, and no nearer one `is_linked`.
    pub(super) fn is_adjacent(&self, peer: &PeerId, is_linked: impl Fn(&PeerId) -> bool) -> bool {
        let is_on = |side: &mut dyn Iterator<Item = (&GroupAddress, &Known)>| {
            let near = side.take(NEAR).map(|(_, known)| &known.peer);
            near.take_while(|it| !is_linked(it)).any(|it| it == peer)
        };
        is_on(&mut self.after(&self.own)) || is_on(&mut self.before(&self.own))
    }

    /// All members.
    pub(super) fn all(&self) -> impl Iterator<Item = (&GroupAddress, &Known)> {
        self.members.iter()
    }

    pub(super) fn at(&self, address: &GroupAddress) -> Option<&Known> {
        self.members.get(address)
    }

    /// The members after an address, going around the ring.
    pub(super) fn after(&self, at: &GroupAddress) -> impl Iterator<Item = (&GroupAddress, &Known)> {
        let beyond = self.members.range((Excluded(*at), Unbounded));
        beyond.chain(self.members.range(..*at))
    }

    /// The members before an address, going around the ring.
    pub(super) fn before(
        &self,
        at: &GroupAddress,
    ) -> impl Iterator<Item = (&GroupAddress, &Known)> {
        let below = self.members.range(..*at).rev();
        below.chain(self.members.range((Excluded(*at), Unbounded)).rev())
    }

    /// Drops the member that was heard longest ago, of those that may be dropped.
    fn make_room(&mut self, keeps: impl Fn(&PeerId) -> bool) {
        let near = self.after(&self.own).take(NEAR);
        let near = near.chain(self.before(&self.own).take(NEAR));
        let near: BTreeSet<_> = near.map(|(address, _)| *address).collect();
        let others = self.members.iter();
        let others = others.filter(|(at, known)| !near.contains(at) && !keeps(&known.peer));
        let oldest = others.min_by_key(|(_, known)| known.heard);
        if let Some(at) = oldest.map(|(at, _)| *at) {
            self.members.remove(&at);
        }
    }
}

impl Known {
    fn learn(&mut self, addresses: &[Address]) {
        for address in addresses {
            if !self.addresses.iter().any(|known| known.at == address.at) {
                if self.addresses.len() >= ADDRESSES_MAX {
                    self.addresses.remove(0);
                }
                self.addresses.push(*address);
            }
        }
    }
}
