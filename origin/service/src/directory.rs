//! The directory of RTMFP peers: which edge has which peer, and introductions between edges.
//!
//! A synchronous machine: time is an argument, and messages are returned by
//! [`Directory::poll_output`]. It is soft state outside the log. The entries of an edge live as
//! long as its link. A link that is silent for [`PEERS_SILENCE`] ends, and its entries with it. An
//! edge that reconnects sends all entries again.
//!
//! The same holds for the members of groups, which [`Rings`] introduces to each other.
//!
//! A peer that several edges report is at the edge where it arrived last: a client that has moved
//! because its edge failed is found at once, before the failure is detected.

pub mod names;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use fabric::limits::PEERS_SILENCE;
use fabric::peers::PeerId;
use fabric::v1::{Initiator, outcome, verdict};
use group::GroupId;
use group::bootstrap::{self, Rings, Round, Stay};

use origin_config::limits::{
    GROUP_MEMBERS_MAX, GROUP_MEMBERS_PER_EDGE, INTRODUCTION_TIME, INTRODUCTIONS_MAX, PEERS_MAX,
    PEERS_PER_EDGE,
};

/// A link of an edge to the directory, unique in the life of this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PeersLinkId(pub u64);

/// A process of an edge: its name, and a number that differs from run to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Life {
    /// The edge's name.
    pub edge: String,
    /// The same on all links of one run.
    pub incarnation: u64,
}

/// A peer at an edge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Presence {
    /// Where the edge sees it.
    pub observed: SocketAddr,
    /// The addresses that it reports itself.
    pub reported: Vec<SocketAddr>,
    /// For how long it has been there.
    pub age: Duration,
}

/// A message to an edge.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// To the edge of a peer: introduce an initiator to it.
    Introduction {
        /// The edge's link.
        link: PeersLinkId,
        /// The number for the answer.
        id: u64,
        /// The peer.
        peer: PeerId,
        /// The client that looks for it.
        initiator: Initiator,
    },
    /// To the edge that asked.
    Outcome {
        /// The edge's link.
        link: PeersLinkId,
        /// The number of its request.
        id: u64,
        /// How it ended.
        state: outcome::State,
        /// Where the peer is, if it is found.
        presence: Option<Presence>,
    },
    /// To the edge of a member of a group: it has a new neighbour.
    Neighbour(bootstrap::Introduction<PeersLinkId>),
    /// The link has ended: it was silent for too long, or its edge has a newer one.
    End {
        /// The link.
        link: PeersLinkId,
    },
}

/// Counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Lookups of peers.
    pub lookups: u64,
    /// Lookups that found a peer.
    pub hits: u64,
    /// Lookups of peers that are at no edge.
    pub misses: u64,
    /// Introductions handed to edges.
    pub forwarded: u64,
    /// Reported peers, and members of groups, that were not stored, because there were too many.
    pub left_out: u64,
    /// Members of groups that were told of a new neighbour.
    pub neighbours: u64,
}

#[derive(Debug)]
struct Link {
    life: Life,
    heard: Instant,
    peers: BTreeSet<PeerId>,
    round: Round,
}

#[derive(Debug)]
struct PeerLocation {
    link: PeersLinkId,
    came: Instant,
    observed: SocketAddr,
    reported: Vec<SocketAddr>,
}

/// A lookup that waits for the answer of the peer's edge.
#[derive(Debug)]
struct PendingIntroduction {
    asked_by: PeersLinkId,
    seek: u64,
    asked: PeersLinkId,
    peer: PeerId,
    until: Instant,
}

/// See the [module](self).
#[derive(Debug)]
pub struct Directory {
    links: BTreeMap<PeersLinkId, Link>,
    /// The locations of each peer, the newest last.
    peers: BTreeMap<PeerId, Vec<PeerLocation>>,
    entries: usize,
    /// Pending introductions, oldest first.
    introducing: BTreeMap<u64, PendingIntroduction>,
    next: u64,
    /// The maximum number of entries, in total and of one edge.
    max: (usize, usize),
    rings: Rings<PeersLinkId>,
    outputs: VecDeque<Output>,
    counts: Counts,
}

impl Default for Directory {
    fn default() -> Self {
        Self::with_limits(PEERS_MAX, PEERS_PER_EDGE)
    }
}

impl Directory {
    /// A directory for at most `peers` entries, and `per_edge` of one edge.
    #[must_use]
    pub const fn with_limits(peers: usize, per_edge: usize) -> Self {
        Self {
            links: BTreeMap::new(),
            peers: BTreeMap::new(),
            entries: 0,
            introducing: BTreeMap::new(),
            next: 0,
            max: (peers, per_edge),
            rings: Rings::new(GROUP_MEMBERS_MAX, GROUP_MEMBERS_PER_EDGE),
            outputs: VecDeque::new(),
            counts: Counts {
                lookups: 0,
                hits: 0,
                misses: 0,
                forwarded: 0,
                left_out: 0,
                neighbours: 0,
            },
        }
    }

    /// The counters.
    #[must_use]
    pub const fn counts(&self) -> Counts {
        self.counts
    }

    /// Number of entries. A peer counts once for each edge that reports it.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.entries
    }

    /// Whether no peer is known.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.entries == 0
    }

    /// An edge has sent its Greeting. An earlier link of the same process ends.
    pub fn link_up(&mut self, link: PeersLinkId, life: Life, now: Instant) {
        let older = self.links.iter().find(|(_, other)| other.life == life);
        if let Some(older) = older.map(|(id, _)| *id) {
            self.end(older);
        }
        let peers = BTreeSet::new();
        let (heard, round) = (now, Round::new(now));
        self.links.insert(
            link,
            Link {
                life,
                heard,
                peers,
                round,
            },
        );
    }

    /// Whether another process with the name of this one is connected.
    #[must_use]
    pub fn is_name_in_use(&self, life: &Life) -> bool {
        self.links
            .values()
            .any(|link| link.life.edge == life.edge && link.life != *life)
    }

    /// A link has ended. Its entries are removed.
    pub fn link_down(&mut self, link: PeersLinkId) {
        let Some(gone) = self.links.remove(&link) else {
            return;
        };
        for peer in gone.peers {
            self.remove_entry(&peer, link);
        }
        self.rings.leave_all(link);
        self.introduce_neighbours();
        // The asking edges may ask another origin at once.
        let lost = self.introducing.iter();
        let lost = lost.filter(|(_, it)| it.asked == link || it.asked_by == link);
        let lost: Vec<_> = lost.map(|(id, _)| *id).collect();
        for id in lost {
            if let Some(it) = self.introducing.remove(&id)
                && it.asked == link
            {
                self.answer(it.asked_by, it.seek, outcome::State::Busy);
            }
        }
    }

    /// A message arrived on a link.
    pub fn heard(&mut self, link: PeersLinkId, now: Instant) {
        if let Some(link) = self.links.get_mut(&link) {
            link.heard = now;
        }
    }

    /// The periodic sign of life of an edge. It sets the pace at which the edge's members of groups are
    /// reminded of their neighbours.
    pub fn alive(&mut self, link: PeersLinkId, now: Instant) {
        if let Some(it) = self.links.get_mut(&link) {
            it.heard = now;
            self.rings.remind(link, &mut it.round, now);
            self.introduce_neighbours();
        }
    }

    /// An edge reports a peer, or with `None` that the peer has left.
    pub fn news(
        &mut self,
        link: PeersLinkId,
        peer: PeerId,
        presence: Option<Presence>,
        now: Instant,
    ) {
        let Some(said) = self.links.get_mut(&link) else {
            return;
        };
        if said.peers.remove(&peer) {
            self.remove_entry(&peer, link);
        }
        let Some(presence) = presence else { return };
        let said = self.links.get_mut(&link);
        let Some(said) = said.filter(|it| it.peers.len() < self.max.1 && self.entries < self.max.0)
        else {
            self.counts.left_out += 1;
            return;
        };
        said.peers.insert(peer);
        self.entries += 1;
        let Presence {
            observed,
            reported,
            age,
        } = presence;
        let entry = PeerLocation {
            link,
            came: now.checked_sub(age).unwrap_or(now),
            observed,
            reported,
        };
        let entries = self.peers.entry(peer).or_default();
        let place = entries.partition_point(|other| other.came <= entry.came);
        entries.insert(place, entry);
    }

    /// An edge reports members of groups, or with `None` that they have left.
    pub fn group_news(
        &mut self,
        link: PeersLinkId,
        members: impl IntoIterator<Item = (GroupId, PeerId, Option<Stay>)>,
    ) {
        if !self.links.contains_key(&link) {
            return;
        }
        for (group, peer, stay) in members {
            match stay {
                Some(stay) if !self.rings.join(link, group, peer, stay) => {
                    self.counts.left_out += 1;
                }
                Some(_) => {}
                None => self.rings.leave(link, group, peer),
            }
        }
        self.introduce_neighbours();
    }

    /// The number of groups, and of their members.
    #[must_use]
    pub fn groups(&self) -> (usize, usize) {
        (self.rings.groups(), self.rings.members())
    }

    fn introduce_neighbours(&mut self) {
        self.rings.settle();
        while let Some(introduction) = self.rings.poll_introduction() {
            self.counts.neighbours += 1;
            self.outputs.push_back(Output::Neighbour(introduction));
        }
    }

    /// An edge looks up a peer for a client.
    pub fn seek(
        &mut self,
        (link, seek): (PeersLinkId, u64),
        peer: PeerId,
        initiator: Initiator,
        now: Instant,
    ) {
        self.counts.lookups += 1;
        while let Some(first) = self.introducing.first_entry()
            && first.get().until <= now
        {
            // The edge that asked has given up by now.
            first.remove();
        }
        let entries = self.peers.get(&peer).into_iter().flatten();
        // An edge that has the peer itself does not ask for it: it has just lost it.
        let Some(asked) = entries.rev().map(|it| it.link).find(|at| *at != link) else {
            self.counts.misses += 1;
            return self.answer(link, seek, outcome::State::Unknown);
        };
        if self.introducing.len() >= INTRODUCTIONS_MAX {
            return self.answer(link, seek, outcome::State::Busy);
        }
        let id = self.next;
        self.next += 1;
        let introducing = PendingIntroduction {
            asked_by: link,
            seek,
            asked,
            peer,
            until: now + INTRODUCTION_TIME,
        };
        self.introducing.insert(id, introducing);
        self.counts.forwarded += 1;
        self.outputs.push_back(Output::Introduction {
            link: asked,
            id,
            peer,
            initiator,
        });
    }

    /// The edge of a peer answers [`Output::Introduction`].
    pub fn verdict(&mut self, link: PeersLinkId, id: u64, verdict: verdict::State) {
        if self.introducing.get(&id).is_none_or(|it| it.asked != link) {
            return;
        }
        let Some(it) = self.introducing.remove(&id) else {
            return;
        };
        let entries = self.peers.get(&it.peer).into_iter().flatten();
        let presence = entries.rev().find(|entry| entry.link == link);
        let presence = presence.map(|entry| Presence {
            observed: entry.observed,
            reported: entry.reported.clone(),
            age: Duration::ZERO,
        });
        let (state, presence) = match (verdict, presence) {
            (verdict::State::Forwarded, Some(presence)) => {
                self.counts.hits += 1;
                (outcome::State::Found, Some(presence))
            }
            (verdict::State::Refused, _) => (outcome::State::Refused, None),
            // The peer left meanwhile. The report of its next edge may be in flight.
            (verdict::State::Forwarded | verdict::State::Gone | verdict::State::Unspecified, _) => {
                (outcome::State::Busy, None)
            }
        };
        self.outputs.push_back(Output::Outcome {
            link: it.asked_by,
            id: it.seek,
            state,
            presence,
        });
    }

    /// When the link ends unless a message arrives.
    #[must_use]
    pub fn expires_at(&self, link: PeersLinkId) -> Option<Instant> {
        self.links.get(&link).map(|it| it.heard + PEERS_SILENCE)
    }

    /// Ends silent links.
    pub fn handle_timeout(&mut self, now: Instant) {
        let silent = self.links.iter();
        let silent = silent.filter(|(_, link)| link.heard + PEERS_SILENCE <= now);
        let silent: Vec<_> = silent.map(|(id, _)| *id).collect();
        for link in silent {
            self.end(link);
        }
    }

    /// The next message.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn end(&mut self, link: PeersLinkId) {
        self.link_down(link);
        self.outputs.push_back(Output::End { link });
    }

    fn answer(&mut self, link: PeersLinkId, id: u64, state: outcome::State) {
        self.outputs.push_back(Output::Outcome {
            link,
            id,
            state,
            presence: None,
        });
    }

    fn remove_entry(&mut self, peer: &PeerId, link: PeersLinkId) {
        let Some(entries) = self.peers.get_mut(peer) else {
            return;
        };
        let before = entries.len();
        entries.retain(|entry| entry.link != link);
        self.entries -= before - entries.len();
        if entries.is_empty() {
            self.peers.remove(peer);
        }
    }
}

#[cfg(test)]
mod tests;
