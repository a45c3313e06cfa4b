//! The state machine: applies entries to the replicated types.

mod edges;
mod snapshot;

use std::collections::BTreeSet;
use std::time::Duration;

use model::{EdgeLife, Epoch, LogIndex, ObjectKey, StreamKey, Version};

use crate::access::Access;
use crate::claim::Claims;
use crate::command::{Command, Proposal, Request};
use crate::edge::Edges;
use crate::effect::{Answer, Applied, Effect, ObjectSync, StreamState};
use crate::lease::Leases;
use crate::limits::EDGES_MAX;
use crate::local::Local;
use crate::name::LogName;
use crate::object::{Event, Events, Objects};
use crate::room::Rooms;
use crate::session::{Kept, Place, Sessions};
use crate::tables::{Tables, Transactions};
use crate::{edge, object, room};
pub use snapshot::Snapshot;

/// The state that every origin has.
///
/// It is a function of the log: the same entries give the same effects, the same
/// [snapshot](Self::snapshot) and the same [digest](Self::digest) everywhere.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ledger {
    name: LogName,
    applied: LogIndex,
    edges: Edges,
    pub(crate) sessions: Sessions,
    pub(crate) objects: Objects,
    claims: Claims,
    access: Access,
    tables: Tables,
    leases: Leases,
    rooms: Rooms,
    transactions: Transactions,
    work_ns: Local<u64>,
}

/// The number of rows of each kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Registered edges.
    pub edges: usize,
    /// Remembered sessions.
    pub sessions: usize,
    /// SharedObjects.
    pub objects: usize,
    /// Their size in bytes.
    pub object_bytes: usize,
    /// Streams that are published.
    pub streams: usize,
}

impl Ledger {
    /// Before the first entry.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Before the first entry of the log with this name.
    #[must_use]
    pub fn founded(name: LogName) -> Self {
        Self {
            name,
            ..Self::default()
        }
    }

    /// The log continues under another name, which invalidates what edges have seen of it.
    pub fn rename(&mut self, name: LogName) {
        self.name = name;
    }

    /// The log that this is the state of. Part of the state.
    #[must_use]
    pub fn name(&self) -> LogName {
        self.name
    }

    /// Applies an entry. Indexes that are left out had no command.
    ///
    /// The answer to a request comes before its other effects. Requests that waited for a lock
    /// follow in the order of the queue, each with its answer first.
    ///
    /// # Panics
    /// If the entry, or a later one, was applied before: that is a bug of the caller, and going on
    /// would corrupt the state.
    pub fn apply(&mut self, index: LogIndex, command: &Command) -> Applied {
        self.skip(index);
        let mut effects = Vec::new();
        let mut trace = bytes::Bytes::new();
        match command {
            Command::Propose(proposal) => {
                trace = proposal.trace.clone();
                self.propose(proposal, &mut effects);
            }
            Command::EdgeLost(edge) => self.lose(edge, &mut effects),
            Command::LockExpired { key, token } => {
                let mut events = Events::new(index);
                self.objects.expire(key, *token, &mut events);
                self.report(events, &mut effects);
            }
            Command::OriginRemoved(origin) => {
                pass_on(&mut effects, |own| self.claims.remove_origin(origin, own));
            }
            Command::Access(entry) => {
                let is_frozen = self.transactions.enabled().is_some();
                effects.push(self.access.apply(entry, index, is_frozen).into());
            }
            Command::Tables(entry) => effects.push(self.tables.apply(entry, index).into()),
            Command::Transaction(transaction) => {
                self.work_ns.0 += transaction.work_ns();
                let tables = &mut self.tables;
                effects.push(self.transactions.apply(transaction, index, tables).into());
            }
            Command::Lease(entry) => effects.push(self.leases.apply(entry, index).into()),
            Command::Room(entry) => {
                let mut events = Events::new(index);
                self.rooms.apply(entry, &mut self.objects, &mut events);
                self.report(events, &mut effects);
            }
        }
        Applied {
            index,
            trace,
            effects,
        }
    }

    /// Skips an entry that has no command.
    ///
    /// # Panics
    /// If the entry, or a later one, was applied before.
    pub fn skip(&mut self, index: LogIndex) {
        assert!(
            index > self.applied,
            "entry {index} after entry {}: the log goes forward",
            self.applied
        );
        self.applied = index;
    }

    /// The newest entry that is part of this state.
    #[must_use]
    pub fn applied(&self) -> LogIndex {
        self.applied
    }

    /// Estimates the time of the operations and transactions since the last call. The time of other entries follows from
    /// their number and their size.
    pub fn take_work(&mut self) -> Duration {
        Duration::from_nanos(std::mem::take(&mut self.work_ns.0))
    }

    /// The number of rows of each kind.
    #[must_use]
    pub fn counts(&self) -> Counts {
        Counts {
            edges: self.edges.len(),
            sessions: self.sessions.all().len(),
            objects: self.objects.len(),
            object_bytes: self.objects.bytes(),
            streams: self.claims.held(),
        }
    }

    /// The state of an object for a reader that has this version of it; `None` if there is no
    /// such object.
    #[must_use]
    pub fn sync(&self, key: &ObjectKey, have: Option<(Epoch, Version)>) -> Option<ObjectSync> {
        self.objects.sync(key, have)
    }

    /// The edges that have the object open, in order.
    pub fn opened_by(&self, key: &ObjectKey) -> impl Iterator<Item = &EdgeLife> {
        self.objects.opened_by(key).into_iter().flatten()
    }

    /// Whether the edge has the object open.
    #[must_use]
    pub fn has_open(&self, key: &ObjectKey, edge: &EdgeLife) -> bool {
        self.objects
            .opened_by(key)
            .is_some_and(|edges| edges.contains(edge))
    }

    /// The objects that the edge has open, in order.
    pub fn objects_of(&self, edge: &EdgeLife) -> impl Iterator<Item = &ObjectKey> {
        self.objects.opened_at(edge).into_iter().flatten()
    }

    /// Whether this life of the edge is registered.
    #[must_use]
    pub fn knows(&self, edge: &EdgeLife) -> bool {
        self.edges.get(edge).is_some()
    }

    /// The registered edges, in order.
    pub fn edges(&self) -> impl Iterator<Item = &EdgeLife> {
        self.edges.all().map(|edge| &edge.life)
    }

    /// The locks that are held, in order: object, token, lease in milliseconds.
    pub fn locks(&self) -> impl Iterator<Item = (&ObjectKey, u64, u32)> {
        self.objects.iter().filter_map(|(key, object)| {
            let lock = object.lock.held()?;
            Some((key, lock.token, lock.lease_ms))
        })
    }

    /// The state of a stream.
    #[must_use]
    pub fn stream(&self, key: &StreamKey) -> StreamState {
        self.claims.state(key)
    }

    /// The streams that are published and those whose last publish is remembered, in order.
    pub fn streams(&self) -> impl Iterator<Item = (&StreamKey, StreamState)> {
        self.claims
            .all()
            .iter()
            .map(|(key, name)| (key, name.state()))
    }

    /// The keys and bans that have not moved into the tables yet.
    #[must_use]
    pub fn access(&self) -> &Access {
        &self.access
    }

    /// The replicated tables.
    #[must_use]
    pub const fn tables(&self) -> &Tables {
        &self.tables
    }

    /// The first transaction. Releases before 0.5.0 cannot follow the log from there on.
    #[must_use]
    pub const fn transactions_enabled(&self) -> Option<LogIndex> {
        self.transactions.enabled()
    }

    /// The leases.
    #[must_use]
    pub const fn leases(&self) -> &Leases {
        &self.leases
    }

    /// The entry that has enabled [operations](room).
    #[must_use]
    pub const fn rooms_enabled(&self) -> Option<LogIndex> {
        self.rooms.enabled()
    }

    /// The lost edges whose clients are still present in objects.
    #[must_use]
    pub const fn orphans(&self) -> &BTreeSet<EdgeLife> {
        self.rooms.orphans()
    }

    /// No publish of the stream has a greater epoch yet, and every later one will.
    #[must_use]
    pub fn epoch_bound(&self, key: &StreamKey) -> Epoch {
        let known = key.cuts().any(|key| self.claims.all().contains_key(&key));
        let last = if known {
            self.claims.state(key).epoch
        } else {
            self.claims.floor()
        };
        last.max(Epoch(self.applied.0))
    }

    // ----- requests

    fn propose(&mut self, proposal: &Proposal, effects: &mut Vec<Effect>) {
        let Proposal {
            session, seq, edge, ..
        } = proposal;
        let reply = |answer| Effect::Answer {
            to: edge.clone(),
            session: *session,
            seq: *seq,
            answer,
        };
        let known = self.knows(edge);
        if !known {
            if proposal.request != Request::Edge(edge::Request::Register) {
                return effects.push(reply(Answer::UnknownEdge));
            }
            if let Some(incarnation) = self.edges.must_exceed(edge) {
                return effects.push(reply(edge::Answer::StaleLife { incarnation }.into()));
            }
            if self.edges.len() >= EDGES_MAX && self.edges.of_name(&edge.edge).is_none() {
                return effects.push(reply(Answer::Full { limit: "edges" }));
            }
        }
        if self.is_over(proposal) {
            return effects.push(reply(Answer::Forgotten));
        }
        let again = match self.sessions.place(*session, *seq) {
            Place::Next => {
                let answer = self.begin(proposal, effects);
                if let Some(answer) = answer {
                    let opened = what_opens(&proposal.request).map(|(key, _)| key);
                    self.sessions
                        .answered(*session, *seq, Kept::of(&answer, opened));
                    // The answer comes before the other effects.
                    effects.insert(0, reply(answer));
                }
                if let Some(idle) = self.sessions.to_forget(self.applied) {
                    self.mark_over(idle);
                    self.end_sessions(&BTreeSet::from([idle]), effects);
                }
                return;
            }
            Place::Gap { expected } => Some(Answer::OutOfOrder { expected }),
            Place::Duplicate(_) if !known => Some(Answer::UnknownEdge),
            Place::Duplicate(None) => Some(Answer::Forgotten),
            Place::Duplicate(Some(Kept::Object(object::Kept::Opened(key)))) => {
                let have = what_opens(&proposal.request).and_then(|(_, have)| have);
                let sync = self.sync(key, have).map(object::Answer::Opened);
                Some(sync.map_or(Answer::Forgotten, Answer::from))
            }
            Place::Duplicate(Some(kept)) => kept.answer(),
        };
        // A request that is repeated through another edge is answered there.
        if known && !matches!(again, Some(Answer::OutOfOrder { .. })) {
            let moved = self.sessions.move_to(*session, edge);
            self.follow(*session, moved, edge);
        }
        effects.extend(again.map(reply));
    }

    /// The next request of its session. `None` if it waits.
    fn begin(&mut self, proposal: &Proposal, effects: &mut Vec<Effect>) -> Option<Answer> {
        let Proposal {
            session,
            seq,
            edge,
            durable,
            ..
        } = proposal;
        let index = self.applied;
        if proposal.request == Request::Edge(edge::Request::Register) {
            self.register(edge, *session, effects);
        }
        let moved = self.sessions.begin((*session, *seq), edge, *durable, index);
        self.follow(*session, moved, edge);
        match &proposal.request {
            Request::Fenced { fence, .. } if !self.leases.admits(fence) => Some(Answer::Nothing),
            Request::Object(request) | Request::Fenced { request, .. } => {
                let mut events = Events::new(index);
                let by = (*session, *seq);
                let outcome = self.objects.apply(request, by, edge, &mut events);
                self.report(events, effects);
                outcome.map(Answer::from)
            }
            Request::Claim(request) => {
                let apply = |own: &mut _| self.claims.apply(request, edge, index, own);
                Some(pass_on(effects, apply).into())
            }
            Request::Room(room::Request::Operate(operations)) => {
                let (mut events, objects) = (Events::new(index), &mut self.objects);
                let verdicts = self.rooms.operate(operations, edge, objects, &mut events);
                self.report(events, effects);
                Some(room::Answer::Operated(verdicts).into())
            }
            Request::Edge(edge::Request::Register) => {
                self.sessions.set_own(*session);
                Some(Answer::Done)
            }
            Request::Edge(edge::Request::EndSessions(sessions)) => {
                self.end_sessions_of(edge, sessions, effects);
                Some(Answer::Done)
            }
            Request::Void => Some(Answer::Nothing),
            Request::Home { .. } => Some(Answer::Done),
        }
    }

    /// Passes on what happened to objects, and remembers the answers.
    fn report(&mut self, events: Events, effects: &mut Vec<Effect>) {
        self.work_ns.0 += events.work_ns;
        for event in events.all {
            match event {
                Event::Effect(effect) => effects.push(effect.into()),
                Event::Answered {
                    session,
                    seq,
                    outcome,
                } => {
                    let Some(edge) = self.sessions.get(session).map(|it| it.edge.clone()) else {
                        continue;
                    };
                    let answer = Answer::from(outcome);
                    self.sessions
                        .answered(session, seq, Kept::of(&answer, None));
                    // A client whose edge was lost repeats the request at another edge.
                    effects.extend(edge.map(|to| Effect::Answer {
                        to,
                        session,
                        seq,
                        answer,
                    }));
                }
            }
        }
    }
}

/// Carries out a change of one replicated type, and adds its effects to those of the entry.
fn pass_on<E: Into<Effect>, T>(
    effects: &mut Vec<Effect>,
    change: impl FnOnce(&mut Vec<E>) -> T,
) -> T {
    let mut own = Vec::new();
    let result = change(&mut own);
    effects.extend(own.into_iter().map(Into::into));
    result
}

/// The object that a request opens, and the version that the edge has of it.
fn what_opens(request: &Request) -> Option<(&ObjectKey, Option<(Epoch, Version)>)> {
    if let Request::Object(
        object::Request::Open { key, have, .. } | object::Request::Watch { key, have, .. },
    ) = request
    {
        Some((key, *have))
    } else {
        None
    }
}
