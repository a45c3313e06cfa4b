//! What begins and ends with an edge and with the sessions of its clients.

use std::collections::BTreeSet;

use model::{EdgeLife, SessionId};

use super::{Ledger, pass_on};
use crate::command::Proposal;
use crate::edge::{self, number_of};
use crate::effect::Effect;
use crate::object::Events;
use crate::session::Moved;

impl Ledger {
    /// The edge ends these sessions, unless they have moved to another edge.
    pub(super) fn end_sessions_of(
        &mut self,
        edge: &EdgeLife,
        sessions: &[SessionId],
        effects: &mut Vec<Effect>,
    ) {
        let theirs = |id: &SessionId| {
            let session = self.sessions.get(*id);
            session.is_some_and(|session| session.edge.as_ref() == Some(edge) && !session.own)
        };
        let over: BTreeSet<_> = sessions.iter().copied().filter(theirs).collect();
        // A session that requested nothing yet must not begin later either, if the edge numbers it.
        let own = self.edges.get(edge).map(|edge| edge.session.0 >> 64);
        let counted = |id: &&SessionId| {
            let session = self.sessions.get(**id);
            own == Some(id.0 >> 64)
                && session.is_none_or(|session| over.contains(*id) && !session.durable)
        };
        let counted: Vec<u64> = sessions
            .iter()
            .filter(counted)
            .map(|id| number_of(*id))
            .collect();
        if let Some(edge) = self.edges.get_mut(edge) {
            counted
                .into_iter()
                .for_each(|number| edge.ended.insert(number));
        }
        self.end_sessions(&over, effects);
    }

    /// Whether the request is a late copy: its session is one that an edge numbers itself, and is
    /// over.
    pub(super) fn is_over(&self, proposal: &Proposal) -> bool {
        !proposal.durable
            && self.sessions.get(proposal.session).is_none()
            && self
                .edges
                .get(&proposal.edge)
                .is_some_and(|edge| edge.ended.contains(number_of(proposal.session)))
    }

    /// A late copy of a request must not begin a forgotten session again.
    pub(super) fn mark_over(&mut self, id: SessionId) {
        if let Some(session) = self.sessions.get(id)
            && !session.durable
            && let Some(life) = &session.edge
            && let Some(edge) = self.edges.get_mut(life)
        {
            edge.ended.insert(number_of(id));
        }
    }

    /// Registers a life of an edge, which may be registered already. An earlier life of the edge
    /// ends by it.
    pub(super) fn register(
        &mut self,
        life: &EdgeLife,
        session: SessionId,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(edge) = self.edges.of_name(&life.edge) {
            let (old, own) = (edge.life.clone(), edge.session);
            if old != *life {
                self.lose(&old, effects);
            } else if own == session {
                return;
            } else {
                // It has a new session of its own.
                self.end_sessions(&BTreeSet::from([own]), effects);
                if let Some(edge) = self.edges.get_mut(life) {
                    edge.session = session;
                }
                return;
            }
        }
        self.edges.insert(life.clone(), session);
    }

    /// A life of an edge is over: its sessions that are not durable, its interests and its
    /// claims end.
    pub(super) fn lose(&mut self, life: &EdgeLife, effects: &mut Vec<Effect>) {
        effects.push(edge::Effect::Lost { edge: life.clone() }.into());
        let Some(edge) = self.edges.get(life) else {
            return;
        };
        let dies = |id: &SessionId| self.sessions.get(*id).is_some_and(|s| !s.durable);
        let mut over: BTreeSet<_> = edge.sessions.iter().copied().filter(dies).collect();
        over.insert(edge.session);
        self.end_sessions(&over, effects);
        let Some(edge) = self.edges.remove(life) else {
            return;
        };
        for id in edge.sessions {
            self.sessions.detach(id);
        }
        let mut events = Events::new(self.applied);
        self.objects.lose(life, &mut events);
        self.rooms.lose(life);
        self.report(events, effects);
        pass_on(effects, |own| self.claims.lose(life, self.applied, own));
    }

    /// Sessions are over: their waiting requests are dropped, and their locks are free.
    pub(super) fn end_sessions(&mut self, over: &BTreeSet<SessionId>, effects: &mut Vec<Effect>) {
        let mut keys = BTreeSet::new();
        for id in over {
            keys.extend(self.objects.take_locks(*id));
            if let Some(session) = self.sessions.remove(*id)
                && let Some(life) = &session.edge
                && let Some(edge) = self.edges.get_mut(life)
            {
                edge.sessions.remove(id);
            }
        }
        let mut events = Events::new(self.applied);
        for key in keys {
            self.objects.release(&key, over, &mut events);
        }
        self.report(events, effects);
    }

    /// Keeps the edges' lists of their sessions up to date.
    pub(super) fn follow(&mut self, session: SessionId, moved: Moved, to: &EdgeLife) {
        match moved {
            Moved::No => return,
            Moved::New => {}
            Moved::From(old) => {
                if let Some(edge) = old.and_then(|old| self.edges.get_mut(&old)) {
                    edge.sessions.remove(&session);
                }
            }
        }
        if let Some(edge) = self.edges.get_mut(to) {
            edge.sessions.insert(session);
        }
    }
}
