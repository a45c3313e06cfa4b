//! Object replication: members that have objects send them to those that want them.
//!
//! An object is known by its index; the program decides what it is. Neighbours tell each other what they
//! have. A member requests what it wants from any of them, and the program of the neighbour answers.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use bytes::Bytes;
use rtmfp::flow::Priority;

use super::traffic::Purpose;
use super::{Event, Member, OutKind};
use crate::dice::Dice;
use crate::limits::{
    HAVE_INTERVAL, OBJECT_ANSWER, OBJECT_MAX, RANGES_MAX, REQUESTS_MAX, REQUESTS_PER_NEIGHBOR,
};
use crate::ranges::Ranges;
use crate::wire::own::Objects;
use crate::{PeerId, wire};

/// Which object is requested first (`NetGroupReplicationStrategy`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Strategy {
    /// The one that the fewest neighbours have, so that none is lost with a member.
    #[default]
    RarestFirst,
    /// The one with the lowest index.
    LowestFirst,
}

/// Objects that are looked at to find one that a neighbour has.
const LOOKED_AT: usize = 32;

/// Objects of neighbours that are compared to find the rarest one.
const COMPARED: usize = 8;

/// How soon other objects are compared.
const RETRY: Duration = Duration::from_millis(500);

#[derive(Debug)]
struct Request {
    peer: PeerId,
    until: Instant,
}

/// The objects of a member and of its neighbours.
#[derive(Debug, Default)]
pub(super) struct Replication {
    strategy: Strategy,
    have: Ranges,
    /// What is wanted, and not requested yet.
    open: Ranges,
    peers: BTreeMap<PeerId, Ranges>,
    /// Objects that neighbours were asked for.
    requests: BTreeMap<u64, Request>,
    /// When to look for late ones. None is late before.
    late_at: Option<Instant>,
    /// Requests of neighbours that the program has not answered.
    asked: BTreeSet<(PeerId, u64)>,
    /// What neighbours were not told yet, and when they are.
    news: Ranges,
    news_at: Option<Instant>,
    /// When neighbours are looked through again for objects that none seemed to have.
    retry_at: Option<Instant>,
}

impl Replication {
    pub(super) fn deadline(&self) -> Option<Instant> {
        let all = [self.late_at, self.news_at, self.retry_at];
        all.into_iter().flatten().min()
    }

    /// Neighbours that can be asked for an object, and what they have.
    fn able(&self) -> Vec<(PeerId, &Ranges)> {
        let mut pending = BTreeMap::new();
        for request in self.requests.values() {
            *pending.entry(request.peer).or_insert(0) += 1;
        }
        let is_idle = |peer: &PeerId| {
            pending
                .get(peer)
                .is_none_or(|count| *count < REQUESTS_PER_NEIGHBOR)
        };
        let able = self
            .peers
            .iter()
            .filter(|(peer, has)| is_idle(peer) && !has.is_empty());
        able.map(|(peer, has)| (*peer, has)).collect()
    }

    /// The next object to request, and from whom.
    fn choose(&self, dice: &mut Dice) -> Option<(u64, PeerId)> {
        let able = self.able();
        if able.is_empty() {
            return None;
        }
        let (first, last) = self.open.bounds()?;
        let some: Vec<u64> = match self.strategy {
            Strategy::LowestFirst => self
                .open
                .iter()
                .cloned()
                .flatten()
                .take(LOOKED_AT)
                .collect(),
            Strategy::RarestFirst => {
                let span = (last - first).saturating_add(1);
                let any = (0..LOOKED_AT).map(|_| first + dice.next() % span);
                any.filter_map(|index| self.open.from(index)).collect()
            }
        };
        let held = some.into_iter().filter_map(|index| {
            let holders = able.iter().filter(|(_, has)| has.contains(&index));
            let holders: Vec<_> = holders.map(|(peer, _)| *peer).collect();
            (!holders.is_empty()).then_some((index, holders))
        });
        let (index, holders) = match self.strategy {
            Strategy::LowestFirst => held.min_by_key(|(index, _)| *index),
            Strategy::RarestFirst => held.take(COMPARED).min_by_key(|(_, holders)| holders.len()),
        }?;
        Some((index, dice.pick(holders)?))
    }

    /// A request has failed: the object is requested again.
    fn reopen(&mut self, index: u64) {
        if self.requests.remove(&index).is_some() && !self.have.contains(&index) {
            self.open.insert(index..=index);
        }
    }
}

impl Member {
    /// Sets which objects are requested first (`replicationStrategy`).
    pub const fn set_strategy(&mut self, strategy: Strategy) {
        self.objects.strategy = strategy;
    }

    /// This member has these objects, and sends them to neighbours (`addHaveObjects`).
    pub fn add_have_objects(&mut self, objects: RangeInclusive<u64>, now: Instant) {
        self.objects.have.insert(objects.clone());
        self.objects.open.remove(objects.clone());
        self.objects.news.insert(objects);
        self.objects.news_at.get_or_insert(now + HAVE_INTERVAL);
    }

    /// This member does not have these objects any more (`removeHaveObjects`).
    pub fn remove_have_objects(&mut self, objects: &RangeInclusive<u64>) {
        self.objects.have.remove(objects.clone());
        self.objects.news.remove(objects.clone());
        let message = Objects::HaveNot(vec![objects.clone()]);
        for peer in self.neighbors().collect::<Vec<_>>() {
            self.send_objects(&peer, &message);
        }
    }

    /// This member wants these objects (`addWantObjects`).
    pub fn add_want_objects(&mut self, objects: RangeInclusive<u64>, now: Instant) {
        let requested = self.objects.requests.range(objects.clone());
        let requested: Vec<_> = requested.map(|(index, _)| *index).collect();
        self.objects.open.insert(objects);
        for index in requested {
            self.objects.open.remove(index..=index);
        }
        for range in self.objects.have.iter().cloned() {
            self.objects.open.remove(range);
        }
        self.request_objects(now);
    }

    /// This member does not want these objects any more (`removeWantObjects`).
    pub fn remove_want_objects(&mut self, objects: RangeInclusive<u64>) {
        self.objects
            .requests
            .retain(|index, _| !objects.contains(index));
        self.objects.open.remove(objects);
    }

    /// Answers [`Event::ObjectRequested`] (`writeRequestedObject`). An object that is too long is denied.
    pub fn write_object(&mut self, peer: PeerId, index: u64, object: Bytes) {
        if self.objects.asked.remove(&(peer, index)) {
            let answer = if object.len() > OBJECT_MAX {
                Objects::Deny(index)
            } else {
                Objects::Object { index, object }
            };
            self.send_objects(&peer, &answer);
        }
    }

    /// Refuses [`Event::ObjectRequested`] (`denyRequestedObject`).
    pub fn deny_object(&mut self, peer: PeerId, index: u64) {
        if self.objects.asked.remove(&(peer, index)) {
            self.send_objects(&peer, &Objects::Deny(index));
        }
    }

    pub(super) fn begin_objects(&mut self, peer: PeerId) {
        let own = self.links.get(&peer).filter(|link| link.is_own);
        let Some(greeted) = own.and_then(|link| link.greeted) else {
            return;
        };
        if !self.spec.specifier().object_replication {
            return;
        }
        let flow = self.open(peer, OutKind::Objects, wire::OBJECTS, Some(greeted));
        if let Some(link) = self.links.get_mut(&peer) {
            link.objects = Some(flow);
        }
        self.objects.peers.insert(peer, Ranges::default());
        let have: Vec<_> = self.objects.have.iter().cloned().collect();
        for have in have.chunks(RANGES_MAX) {
            self.send_objects(&peer, &Objects::Have(have.to_vec()));
        }
    }

    pub(super) fn leave_objects(&mut self, peer: PeerId, now: Instant) {
        if self.objects.peers.remove(&peer).is_some() {
            self.objects.asked.retain(|(other, _)| *other != peer);
            let requests = self.objects.requests.iter();
            let of_peer = requests.filter(|(_, request)| request.peer == peer);
            for index in of_peer.map(|(index, _)| *index).collect::<Vec<_>>() {
                self.objects.reopen(index);
            }
            self.request_objects(now);
        }
    }

    pub(super) fn handle_objects(&mut self, peer: PeerId, message: &Bytes, now: Instant) {
        let Some(theirs) = self.objects.peers.get_mut(&peer) else {
            return;
        };
        match Objects::parse(message) {
            Some(Objects::Have(ranges)) => {
                for range in ranges {
                    if theirs.len() < RANGES_MAX {
                        theirs.insert(range);
                    }
                }
                self.request_objects(now);
            }
            Some(Objects::HaveNot(ranges)) => {
                for range in ranges {
                    if theirs.len() < RANGES_MAX {
                        theirs.remove(range);
                    }
                }
            }
            Some(Objects::Request(index)) => {
                let of_peer = (peer, 0)..=(peer, u64::MAX);
                let is_much =
                    self.objects.asked.range(of_peer).count() >= 2 * REQUESTS_PER_NEIGHBOR;
                if is_much || !self.objects.have.contains(&index) {
                    self.send_objects(&peer, &Objects::Deny(index));
                } else if self.objects.asked.insert((peer, index)) {
                    self.event(Event::ObjectRequested { peer, index });
                }
            }
            Some(Objects::Object { index, object }) => {
                let request = self.objects.requests.get(&index);
                if request.is_some_and(|request| request.peer == peer) {
                    self.objects.requests.remove(&index);
                    self.event(Event::ObjectFetched { index, object });
                    self.request_objects(now);
                }
            }
            Some(Objects::Deny(index)) => {
                theirs.remove(index..=index);
                let request = self.objects.requests.get(&index);
                if request.is_some_and(|request| request.peer == peer) {
                    self.objects.reopen(index);
                    self.event(Event::ObjectFailed(index));
                    self.request_objects(now);
                }
            }
            None => {}
        }
    }

    pub(super) fn tend_objects(&mut self, now: Instant) {
        if self.objects.news_at.is_some_and(|at| at <= now) {
            self.objects.news_at = None;
            let news: Vec<_> = std::mem::take(&mut self.objects.news)
                .iter()
                .cloned()
                .collect();
            for peer in self.objects.peers.keys().copied().collect::<Vec<_>>() {
                for news in news.chunks(RANGES_MAX) {
                    self.send_objects(&peer, &Objects::Have(news.to_vec()));
                }
            }
        }
        let mut late = Vec::new();
        if self.objects.late_at.is_some_and(|at| at <= now) {
            let requests = &self.objects.requests;
            let is_late = |request: &&Request| request.until <= now;
            let others = requests.values().filter(|request| !is_late(request));
            self.objects.late_at = others.map(|request| request.until).min();
            let all = requests.iter().filter(|(_, request)| is_late(request));
            late.extend(all.map(|(index, request)| (*index, request.peer)));
        }
        for (index, peer) in &late {
            self.objects.reopen(*index);
            if let Some(theirs) = self.objects.peers.get_mut(peer) {
                theirs.remove(*index..=*index);
            }
            self.event(Event::ObjectFailed(*index));
        }
        let retries = self.objects.retry_at.is_some_and(|at| at <= now);
        if !late.is_empty() || retries {
            self.request_objects(now);
        }
    }

    fn request_objects(&mut self, now: Instant) {
        self.objects.retry_at = None;
        while self.objects.requests.len() < REQUESTS_MAX && !self.objects.open.is_empty() {
            let Some((index, peer)) = self.objects.choose(&mut self.dice) else {
                // Only some objects were looked at.
                let some_have = self.objects.peers.values().any(|theirs| !theirs.is_empty());
                self.objects.retry_at = some_have.then_some(now + RETRY);
                break;
            };
            self.objects.open.remove(index..=index);
            let until = now + OBJECT_ANSWER;
            self.objects.requests.insert(index, Request { peer, until });
            self.objects.late_at.get_or_insert(until);
            self.send_objects(&peer, &Objects::Request(index));
            self.event(Event::ObjectFetching(index));
        }
    }

    fn send_objects(&mut self, peer: &PeerId, message: &Objects) {
        let flow = self.links.get(peer).and_then(|link| link.objects);
        if let Some(flow) = flow {
            // Requests are small, and must not wait behind objects of other flows.
            let priority = match message {
                Objects::Object { .. } => Priority::Background,
                Objects::Have(_) | Objects::HaveNot(_) | Objects::Request(_) | Objects::Deny(_) => {
                    Priority::Data
                }
            };
            let message = message.encode();
            self.traffic.sent(Purpose::Objects, message.len());
            self.write(flow, message, priority, None);
        }
    }
}
