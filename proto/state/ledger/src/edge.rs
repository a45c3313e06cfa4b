//! Edges: which are registered, and what depends on each of them.
//!
//! What ends with an edge is of other types, too, so the ledger itself carries out these
//! requests.

use std::collections::{BTreeMap, BTreeSet};

use model::{EdgeId, EdgeLife, SessionId};

use crate::codec::pieces::{PieceReader, PieceWriter};
use crate::codec::{Coded, Error, Reader, layout};
use crate::limits::{COMMAND_BYTES_MAX, ENDED_LIVES_MAX};
use crate::outcome::Audience;

/// What an edge requests for itself, in its own session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Registers this life of the edge: the first request of the edge's own session. An earlier
    /// life of the same edge, with a smaller incarnation, ends by it and cannot register again.
    Register,
    /// These sessions are over and will request nothing again. One that has moved to another
    /// edge since is not ended.
    ///
    /// A session that is not durable is numbered by its edge: the lower half of its id counts
    /// the sessions of a life of the edge, each of which is ended, whether or not it requested
    /// anything. Late copies of its requests are not applied.
    EndSessions(Vec<SessionId>),
}

/// Results that only these requests have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Register: a life of the edge that is not earlier than this one was registered, or may
    /// have been; the number is not used up. Register with a greater one.
    StaleLife {
        /// What must be exceeded.
        incarnation: u64,
    },
}

/// What happens to an edge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// This life of the edge is over.
    Lost {
        /// The edge.
        edge: EdgeLife,
    },
}

impl Effect {
    pub(crate) fn audience(&self) -> Audience<'_> {
        let Self::Lost { edge } = self;
        Audience::Edge(edge)
    }
}

/// All registered edges: of each edge one life.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Edges {
    table: BTreeMap<EdgeId, Edge>,
    /// Of edges that are not registered, the last life that was. Neither that one nor an earlier
    /// one may register again.
    ended_lives: BTreeMap<EdgeId, u64>,
    /// The highest life that was dropped from `ended_lives`. An edge that is neither there nor
    /// registered must exceed it.
    floor: u64,
}

/// One edge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Edge {
    pub(crate) life: EdgeLife,
    /// The session of its own requests.
    pub(crate) session: SessionId,
    /// Sessions that last used it: the inverse of [`Session::edge`](crate::session::Session).
    pub(crate) sessions: BTreeSet<SessionId>,
    /// The numbers of its sessions that are over.
    pub(crate) ended: Ranges,
}

impl Edges {
    pub(crate) fn len(&self) -> usize {
        self.table.len()
    }

    /// The life of the edge that is registered, which may be another.
    pub(crate) fn of_name(&self, name: &EdgeId) -> Option<&Edge> {
        self.table.get(name)
    }

    /// This life of the edge, if it is registered.
    pub(crate) fn get(&self, life: &EdgeLife) -> Option<&Edge> {
        self.table
            .get(&life.edge)
            .filter(|edge| edge.life.incarnation == life.incarnation)
    }

    pub(crate) fn get_mut(&mut self, life: &EdgeLife) -> Option<&mut Edge> {
        self.table
            .get_mut(&life.edge)
            .filter(|edge| edge.life.incarnation == life.incarnation)
    }

    /// All, in order.
    pub(crate) fn all(&self) -> impl ExactSizeIterator<Item = &Edge> {
        self.table.values()
    }

    /// For a life that is not registered: the incarnation that it must exceed and does not. Its
    /// registration is a late copy.
    pub(crate) fn must_exceed(&self, life: &EdgeLife) -> Option<u64> {
        let newest = self.table.get(&life.edge).map(|edge| edge.life.incarnation);
        let newest = newest.or_else(|| self.ended_lives.get(&life.edge).copied());
        let least = newest.unwrap_or(self.floor);
        // The first life of all is above nothing.
        (life.incarnation <= least && (newest.is_some() || self.floor > 0)).then_some(least)
    }

    /// Registers a life. No other of that edge is registered.
    pub(crate) fn insert(&mut self, life: EdgeLife, session: SessionId) {
        self.ended_lives.remove(&life.edge);
        let edge = Edge {
            life: life.clone(),
            session,
            sessions: BTreeSet::new(),
            ended: Ranges::default(),
        };
        self.table.insert(life.edge, edge);
    }

    /// Forgets a life, if it is registered.
    pub(crate) fn remove(&mut self, life: &EdgeLife) -> Option<Edge> {
        self.get(life)?;
        let edge = self.table.remove(&life.edge)?;
        self.ended_lives.insert(life.edge.clone(), life.incarnation);
        if self.ended_lives.len() > ENDED_LIVES_MAX
            && let Some((incarnation, name)) = self
                .ended_lives
                .iter()
                .map(|(name, incarnation)| (*incarnation, name.clone()))
                .min()
        {
            self.floor = self.floor.max(incarnation);
            self.ended_lives.remove(&name);
        }
        Some(edge)
    }
}

/// A set of numbers as ranges. Sessions are numbered without gaps, so there are at most as many
/// ranges as live sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ranges(
    /// From the first of each range to its last.
    pub(crate) BTreeMap<u64, u64>,
);

impl Ranges {
    pub(crate) fn contains(&self, number: u64) -> bool {
        let before = self.0.range(..=number).next_back();
        before.is_some_and(|(_, last)| number <= *last)
    }

    pub(crate) fn insert(&mut self, number: u64) {
        if self.contains(number) {
            return;
        }
        let (mut first, mut last) = (number, number);
        if let Some(below) = number.checked_sub(1)
            && let Some((start, _)) = self.0.range(..=below).next_back()
            && self.contains(below)
        {
            first = *start;
        }
        if let Some(end) = number
            .checked_add(1)
            .and_then(|above| self.0.remove(&above))
        {
            last = end;
        }
        self.0.insert(first, last);
    }

    /// Whether they are ranges that do not touch.
    pub(crate) fn is_canonical(&self) -> bool {
        let mut free = Some(0);
        self.0.iter().all(|(first, last)| {
            let apart = free.is_some_and(|free| free <= *first) && first <= last;
            free = last.checked_add(2);
            apart
        })
    }
}

/// The number of a session that an edge numbers itself, within a life of the edge.
pub(crate) fn number_of(session: SessionId) -> u64 {
    // The lower half.
    u64::try_from(session.0 & u128::from(u64::MAX)).unwrap_or(u64::MAX)
}

/// The edges as a snapshot holds them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Saved {
    edges: BTreeMap<EdgeLife, SavedEdge>,
    ended_lives: BTreeMap<EdgeId, u64>,
    floor: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct SavedEdge {
    session: SessionId,
    ended: Ranges,
}

impl Saved {
    pub(crate) fn write<E>(&self, out: &mut PieceWriter<'_, E>) -> Result<(), E> {
        out.rows(self.edges.len(), self.edges.iter())?;
        out.rows(self.ended_lives.len(), self.ended_lives.iter())?;
        out.put(&self.floor)
    }

    pub(crate) fn read(from: &mut PieceReader<'_>) -> Result<Self, Error> {
        let mut read = Self::default();
        let mut names: Vec<EdgeId> = Vec::new();
        from.rows(|life: EdgeLife, edge| {
            names.push(life.edge.clone());
            read.edges.insert(life, edge);
        })?;
        if !names.is_sorted_by(|a, b| a < b) {
            return Err(Error::Contradiction("edges out of order"));
        }
        from.rows(|name, life| {
            read.ended_lives.insert(name, life);
        })?;
        read.floor = from.take()?;
        Ok(read)
    }
}

impl Edges {
    pub(crate) fn save(&self) -> Saved {
        let saved = |edge: &Edge| SavedEdge {
            session: edge.session,
            ended: edge.ended.clone(),
        };
        Saved {
            edges: self
                .all()
                .map(|edge| (edge.life.clone(), saved(edge)))
                .collect(),
            ended_lives: self.ended_lives.clone(),
            floor: self.floor,
        }
    }

    /// Their sessions are added by [`Ledger::read`](crate::Ledger::read).
    pub(crate) fn restored(saved: Saved) -> Result<Self, Error> {
        let mut edges = Self::default();
        for (life, SavedEdge { session, ended }) in saved.edges {
            edges.insert(life.clone(), session);
            if let Some(edge) = edges.get_mut(&life) {
                edge.ended = ended;
            }
        }
        let mut ended_lives = saved.ended_lives.keys();
        if ended_lives.any(|name| edges.table.contains_key(name))
            || saved.ended_lives.len() > ENDED_LIVES_MAX
        {
            return Err(Error::Contradiction(
                "an edge that is both lost and registered",
            ));
        }
        (edges.ended_lives, edges.floor) = (saved.ended_lives, saved.floor);
        Ok(edges)
    }
}

impl Coded for SavedEdge {
    fn put(&self, to: &mut Vec<u8>) {
        self.session.put(to);
        self.ended.0.put(to);
    }
    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        let session = Coded::take(from)?;
        let ended = Ranges(Coded::take(from)?);
        if !ended.is_canonical() {
            return Err(Error::Contradiction("ranges that touch"));
        }
        Ok(Self { session, ended })
    }
}

layout! {
    enum Request {
        0 => Register,
        3 => EndSessions(sessions: several(COMMAND_BYTES_MAX)),
    }
    enum Answer {
        15 => StaleLife { incarnation },
    }
    enum Effect {
        5 => Lost { edge },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_that_touch_are_one_range() {
        let mut ranges = Ranges::default();
        for number in [5, 3, 9, 4, 0, 1, u64::MAX, 4] {
            ranges.insert(number);
            assert!(ranges.is_canonical(), "{ranges:?}");
        }
        let all: Vec<_> = ranges.0.iter().map(|(a, b)| (*a, *b)).collect();
        assert_eq!(all, [(0, 1), (3, 5), (9, 9), (u64::MAX, u64::MAX)]);
        assert!(ranges.contains(4) && !ranges.contains(2) && !ranges.contains(10));
    }

    #[test]
    fn an_ended_life_cannot_register_again_however_many_others_end() {
        let life = |name: usize, incarnation| EdgeLife {
            edge: EdgeId::new(&format!("edge-{name}")).unwrap(),
            incarnation,
        };
        let mut edges = Edges::default();
        assert_eq!(edges.must_exceed(&life(0, 0)), None);
        for name in 0..=ENDED_LIVES_MAX {
            let life = life(name, 10 + name as u64);
            edges.insert(life.clone(), SessionId(name as u128));
            edges.remove(&life);
        }
        assert_eq!(edges.ended_lives.len(), ENDED_LIVES_MAX);
        assert_eq!(edges.must_exceed(&life(0, 10)), Some(10), "it was dropped");
        assert_eq!(edges.must_exceed(&life(0, 11)), None);
        assert_eq!(edges.must_exceed(&life(7, 17)), Some(17));
        assert_eq!(edges.must_exceed(&life(7, 18)), None);
    }
}
