//! All objects, and their requests.

mod creation;
mod direct;

use std::collections::{BTreeMap, BTreeSet};

use model::{EdgeLife, Epoch, ObjectKey, ObjectKind, SessionId, SlotName, SlotValue, Version};

use super::lock::{Lock, Waiting};
use super::quotas::Quotas;
use super::slots::{Batch, Object};
use super::tombstones::{Tombstone, Tombstones};
use super::{Answer, Effect, Event, Events, ObjectChange, ObjectSync, Request, Summary};
use crate::codec::Error;
use crate::codec::pieces::{PieceReader, PieceWriter};
use crate::limits::{TOTAL_BYTES_MAX, VALUE_BYTES_MAX};
use crate::outcome::Outcome;
use crate::table::Table;

/// All objects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Objects {
    table: Table<ObjectKey, Object>,
    tombstones: Tombstones,
    /// The objects that an edge has open.
    by_edge: BTreeMap<EdgeLife, BTreeSet<ObjectKey>>,
    /// The objects that a session has locked or waits for.
    locks: BTreeMap<SessionId, BTreeSet<ObjectKey>>,
    /// Bytes of all objects.
    bytes: usize,
    quotas: Quotas,
    /// The objects that only readers have [asked for](Request::Watch). They are empty, and count against `vacancies` instead
    /// of `quotas`.
    vacant: Table<ObjectKey, ()>,
    vacancies: Quotas,
    /// Whether the names of presence slots are reserved. Until operations are enabled, writes may set slots with such names.
    has_presence: bool,
}

/// The limit on the bytes of all objects, as the objects name it.
const OF_ALL: &str = "bytes of all objects";

impl Objects {
    pub(crate) fn len(&self) -> usize {
        self.table.len() - self.vacant.len()
    }

    /// Bytes of all objects.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&ObjectKey, &Object)> {
        self.table.iter()
    }

    /// The state for a reader that has this version; `None` if there is no such object.
    pub(crate) fn sync(
        &self,
        key: &ObjectKey,
        have: Option<(Epoch, Version)>,
    ) -> Option<ObjectSync> {
        self.table.get(key).map(|object| object.sync(have))
    }

    /// The edges that have the object open.
    pub(crate) fn opened_by(&self, key: &ObjectKey) -> Option<&BTreeSet<EdgeLife>> {
        self.table.get(key).map(|object| &object.opened)
    }

    /// The objects that the edge has open.
    pub(crate) fn opened_at(&self, edge: &EdgeLife) -> Option<&BTreeSet<ObjectKey>> {
        self.by_edge.get(edge)
    }

    /// The edges that have objects open.
    pub(crate) fn edges(&self) -> impl Iterator<Item = &EdgeLife> {
        self.by_edge.keys()
    }

    /// The sessions that have a lock or wait for one.
    pub(crate) fn sessions(&self) -> impl Iterator<Item = &SessionId> {
        self.locks.keys()
    }

    /// Carries out a request of a session through this edge. `None` if it waits for a lock.
    pub(crate) fn apply(
        &mut self,
        request: &Request,
        by: (SessionId, u64),
        edge: &EdgeLife,
        events: &mut Events,
    ) -> Option<Outcome<Answer>> {
        match request {
            Request::Open { key, kind, have } => Some(match self.create(key, *kind, events) {
                Ok(()) => self.open(key, *kind, *have, edge),
                Err(limit) => Outcome::Full(limit),
            }),
            Request::Watch { key, kind, have } => Some(match self.reserve(key, *kind, events) {
                Ok(()) => self.open(key, *kind, *have, edge),
                Err(limit) => Outcome::Full(limit),
            }),
            Request::Close { key } => {
                self.close(key, edge, events);
                Some(Outcome::Done)
            }
            Request::Batch { key, .. }
            | Request::Send { key, .. }
            | Request::Lock { key, .. }
            | Request::Unlock { key } => self.perform_or_wait(key, by, edge, request, events),
        }
    }

    fn open(
        &mut self,
        key: &ObjectKey,
        kind: ObjectKind,
        have: Option<(Epoch, Version)>,
        edge: &EdgeLife,
    ) -> Outcome<Answer> {
        let Some(object) = self.table.get_mut(key) else {
            return Answer::NotOpen.into();
        };
        if object.kind != kind {
            return Answer::OtherKind { kind: object.kind }.into();
        }
        object.opened.insert(edge.clone());
        match self.by_edge.get_mut(edge) {
            Some(keys) => keys.insert(key.clone()),
            None => self
                .by_edge
                .entry(edge.clone())
                .or_default()
                .insert(key.clone()),
        };
        Answer::Opened(object.sync(have)).into()
    }

    /// The edge is lost, and has nothing open any more.
    pub(crate) fn lose(&mut self, edge: &EdgeLife, events: &mut Events) {
        for key in self.by_edge.get(edge).cloned().unwrap_or_default() {
            self.close(&key, edge, events);
        }
    }

    /// The edge does not have the object open any more.
    fn close(&mut self, key: &ObjectKey, edge: &EdgeLife, events: &mut Events) {
        let Some(keys) = self.by_edge.get_mut(edge) else {
            return;
        };
        if !keys.remove(key) {
            return;
        }
        if keys.is_empty() {
            self.by_edge.remove(edge);
        }
        if let Some(object) = self.table.get_mut(key) {
            object.opened.remove(edge);
        }
        self.remove_if_unused(key, events);
    }

    /// Removes an object that no edge has open, unless it is persistent and has slots.
    pub(crate) fn remove_if_unused(&mut self, key: &ObjectKey, events: &mut Events) {
        let Some(object) = self.table.get(key) else {
            return;
        };
        let is_kept = object.kind == ObjectKind::Persistent && !object.slots.is_empty();
        if is_kept || !object.opened.is_empty() {
            return;
        }
        let Some(mut object) = self.table.remove(key) else {
            return;
        };
        self.bytes -= object.weight();
        match self.vacant.remove(key) {
            Some(()) => self.vacancies.remove(&key.at, 0),
            None => self.quotas.remove(&key.at, object.weight()),
        }
        if let Some(lock) = object.lock.held().copied() {
            self.forget_lock(lock.session, key);
            events.push(unlocked(key, lock.token));
            object.lock.free();
        }
        while let Some(waiting) = object.lock.next() {
            self.forget_lock(waiting.session, key);
            let at = events.all.len();
            answer_waiting(&waiting, Answer::NotOpen.into(), at, events);
        }
        let tombstone = Tombstone {
            version: object.version,
            at: events.index,
        };
        self.tombstones.add(key.clone(), tombstone);
    }

    fn perform_or_wait(
        &mut self,
        key: &ObjectKey,
        (session, seq): (SessionId, u64),
        edge: &EdgeLife,
        request: &Request,
        events: &mut Events,
    ) -> Option<Outcome<Answer>> {
        // A reader may have got the right to write since it has subscribed.
        if self.opened_by(key).is_some_and(|all| all.contains(edge))
            && let Err(limit) = self.occupy(key)
        {
            return Some(Outcome::Full(limit));
        }
        let object = self.table.get_mut(key);
        let Some(object) = object.filter(|object| object.opened.contains(edge)) else {
            return Some(Answer::NotOpen.into());
        };
        if !object.lock.blocks(session) {
            return Some(self.perform((session, seq), request, events));
        }
        if matches!(request, Request::Unlock { .. }) && !object.lock.has_waiting(session) {
            return Some(Answer::NotLocked.into());
        }
        let before = object.weight();
        let waiting = Waiting {
            session,
            seq,
            request: request.clone(),
        };
        let (room, of_whom) = room(self.bytes, &self.quotas, key);
        if let Err(limit) = object.lock.wait(waiting, room) {
            let limit = by_whom(limit, of_whom);
            return Some(Outcome::Full(limit));
        }
        let after = object.weight();
        self.resize(key, before, after);
        self.locks.entry(session).or_default().insert(key.clone());
        None
    }

    /// Carries out a request that need not wait.
    fn perform(
        &mut self,
        by: (SessionId, u64),
        request: &Request,
        events: &mut Events,
    ) -> Outcome<Answer> {
        let key = request.key();
        let Some(object) = self.table.get_mut(key) else {
            return Answer::NotOpen.into();
        };
        let (session, index) = (by.0, events.index);
        match request {
            Request::Batch {
                epoch,
                base,
                policy,
                ops,
                ..
            } => {
                let before = object.weight();
                let (room, of_whom) = room(self.bytes, &self.quotas, key);
                let written = object.write(&Batch {
                    session,
                    index,
                    epoch: *epoch,
                    base: *base,
                    policy: *policy,
                    ops,
                    room,
                    spares_presence: self.has_presence,
                });
                let written = match written {
                    Ok(written) => written,
                    Err(limit) => {
                        let limit = by_whom(limit, of_whom);
                        return Outcome::Full(limit);
                    }
                };
                let (epoch, version, after) = (object.epoch, object.version, object.weight());
                self.resize(key, before, after);
                if let Some(change) = written.change {
                    events.push(changed(key, epoch, by, change));
                }
                let refused = written.refused;
                Answer::Written { version, refused }.into()
            }
            Request::Send { payload, .. } => {
                if payload.len() > VALUE_BYTES_MAX {
                    return Outcome::Full("bytes of the message");
                }
                let payload = payload.clone();
                let message = ObjectChange::Send { payload };
                events.push(changed(key, object.epoch, by, message));
                Outcome::Done
            }
            Request::Lock { lease_ms, .. } => {
                let (fresh, token) = object.lock.take(session, index, *lease_ms);
                if fresh {
                    self.locks.entry(session).or_default().insert(key.clone());
                    let locked = Effect::Locked {
                        key: key.clone(),
                        token,
                        lease_ms: *lease_ms,
                    };
                    events.push(locked);
                }
                Answer::Locked { token }.into()
            }
            Request::Unlock { .. } => match object.lock.unlock(session) {
                Err(()) => Answer::NotLocked.into(),
                Ok(None) => Outcome::Done,
                Ok(Some(token)) => {
                    self.admit_waiting(key, session, token, events);
                    Outcome::Done
                }
            },
            Request::Open { .. } | Request::Watch { .. } | Request::Close { .. } => Outcome::Done,
        }
    }

    /// The lease of a lock is over, if it is still the same lock.
    pub(crate) fn expire(&mut self, key: &ObjectKey, token: u64, events: &mut Events) {
        let Some(object) = self.table.get_mut(key) else {
            return;
        };
        if let Some(lock) = object.lock.held().copied()
            && lock.token == token
        {
            object.lock.free();
            self.admit_waiting(key, lock.session, token, events);
        }
    }

    /// The objects that the session has locked or waits for; it is over.
    pub(crate) fn take_locks(&mut self, session: SessionId) -> BTreeSet<ObjectKey> {
        self.locks.remove(&session).unwrap_or_default()
    }

    /// These sessions neither hold the object's lock nor wait for it any more.
    pub(crate) fn release(
        &mut self,
        key: &ObjectKey,
        over: &BTreeSet<SessionId>,
        events: &mut Events,
    ) {
        let Some(object) = self.table.get_mut(key) else {
            return;
        };
        let before = object.weight();
        object.lock.drop_waiting(over);
        let after = object.weight();
        let ended: Option<Lock> = object.lock.held().copied();
        let ended = ended.filter(|lock| over.contains(&lock.session));
        if ended.is_some() {
            object.lock.free();
        }
        self.resize(key, before, after);
        if let Some(lock) = ended {
            self.admit_waiting(key, lock.session, lock.token, events);
        }
    }

    /// A lock was given back: the waiting requests are carried out until one takes the lock.
    fn admit_waiting(
        &mut self,
        key: &ObjectKey,
        session: SessionId,
        token: u64,
        events: &mut Events,
    ) {
        events.push(unlocked(key, token));
        self.forget_lock(session, key);
        // These may lock and unlock in turn. An unlock does not recurse: it only gives the lock
        // back, and this loop continues with the next request.
        while let Some(waiting) = self.next_waiting(key) {
            let by = (waiting.session, waiting.seq);
            let at = events.all.len();
            let answer = if matches!(waiting.request, Request::Unlock { .. }) {
                self.unlock_in_turn(key, waiting.session, events)
            } else {
                self.perform(by, &waiting.request, events)
            };
            self.forget_lock(waiting.session, key);
            answer_waiting(&waiting, answer, at, events);
        }
    }

    fn unlock_in_turn(
        &mut self,
        key: &ObjectKey,
        session: SessionId,
        events: &mut Events,
    ) -> Outcome<Answer> {
        let object = self.table.get_mut(key);
        match object.map(|object| object.lock.unlock(session)) {
            None | Some(Err(())) => Answer::NotLocked.into(),
            Some(Ok(token)) => {
                if let Some(token) = token {
                    events.push(unlocked(key, token));
                }
                Outcome::Done
            }
        }
    }

    fn next_waiting(&mut self, key: &ObjectKey) -> Option<Waiting> {
        let object = self.table.get_mut(key)?;
        let before = object.weight();
        let waiting = object.lock.next();
        let after = object.weight();
        self.resize(key, before, after);
        waiting
    }

    /// The size of an object changed.
    fn resize(&mut self, key: &ObjectKey, before: usize, after: usize) {
        if before != after {
            self.bytes = self.bytes + after - before;
            self.quotas.reweigh(&key.at, before, after);
        }
    }

    /// Removes the object from the session's list, unless the session still has the lock or waits.
    fn forget_lock(&mut self, session: SessionId, key: &ObjectKey) {
        let object = self.table.get(key);
        if object.is_some_and(|object| object.lock.concerns(session)) {
            return;
        }
        if let Some(keys) = self.locks.get_mut(&session) {
            keys.remove(key);
            if keys.is_empty() {
                self.locks.remove(&session);
            }
        }
    }
}

/// Answers a request that waited, before its effects, which begin at `at`.
fn answer_waiting(waiting: &Waiting, outcome: Outcome<Answer>, at: usize, events: &mut Events) {
    let answered = Event::Answered {
        session: waiting.session,
        seq: waiting.seq,
        outcome,
    };
    events.all.insert(at, answered);
}

fn changed(key: &ObjectKey, epoch: Epoch, by: (SessionId, u64), change: ObjectChange) -> Effect {
    Effect::Changed {
        key: key.clone(),
        epoch,
        by: Some(by),
        change,
    }
}

fn unlocked(key: &ObjectKey, token: u64) -> Effect {
    let key = key.clone();
    Effect::Unlocked { key, token }
}

/// Bytes by which an object may still grow, and the name of the limit.
fn room(bytes: usize, quotas: &Quotas, key: &ObjectKey) -> (usize, &'static str) {
    let (all, own) = (TOTAL_BYTES_MAX.saturating_sub(bytes), quotas.room(&key.at));
    if own < all {
        (own, "bytes of the instance")
    } else {
        (all, OF_ALL)
    }
}

/// The limit, or the one that `room` named.
fn by_whom(limit: &'static str, of_whom: &'static str) -> &'static str {
    if limit == OF_ALL { of_whom } else { limit }
}

/// The objects as a snapshot holds them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Saved {
    table: Table<ObjectKey, Object>,
    tombstones: BTreeMap<ObjectKey, Tombstone>,
    floor: Version,
    vacant: Table<ObjectKey, ()>,
}

impl Saved {
    pub(crate) fn slots(&self, key: &ObjectKey) -> impl Iterator<Item = (&SlotName, &SlotValue)> {
        let slots = self.table.get(key).map(|object| &object.slots);
        slots
            .into_iter()
            .flatten()
            .map(|(name, slot)| (name, &slot.value))
    }

    pub(crate) fn written_by(
        &self,
        key: &ObjectKey,
        prefix: u32,
    ) -> impl Iterator<Item = &SlotName> {
        let slots = self.table.get(key).into_iter().flat_map(|it| &it.slots);
        let own = slots.filter(move |(_, slot)| slot.stamp.by.0 >> 96 == u128::from(prefix));
        own.map(|(name, _)| name)
    }

    pub(crate) fn summaries(&self) -> impl Iterator<Item = Summary<'_>> {
        let existing = self
            .table
            .iter()
            .filter(|(key, _)| !self.vacant.contains_key(*key));
        existing.map(|(key, object)| Summary {
            key,
            kind: object.kind,
            version: object.version,
            slots: object.slots.len(),
            edges: object.opened.len(),
        })
    }

    pub(crate) fn write<E>(&self, out: &mut PieceWriter<'_, E>) -> Result<(), E> {
        out.rows(self.table.len(), self.table.iter())?;
        out.rows(self.tombstones.len(), self.tombstones.iter())?;
        out.put(&self.floor)
    }

    /// Values that are equal in `like` are shared with it.
    pub(crate) fn read(from: &mut PieceReader<'_>, like: Option<&Self>) -> Result<Self, Error> {
        let mut read = Self::default();
        from.rows(|key, mut object: Object| {
            if let Some(like) = like.and_then(|like| like.table.get(&key)) {
                object.share(like);
            }
            read.table.insert(key, object);
        })?;
        from.rows(|key, tombstone| {
            read.tombstones.insert(key, tombstone);
        })?;
        read.floor = from.take()?;
        Ok(read)
    }
}

impl Objects {
    pub(crate) fn save(&self) -> Saved {
        Saved {
            table: self.table.clone(),
            tombstones: self.tombstones.all().clone(),
            floor: self.tombstones.floor(),
            vacant: self.vacant.clone(),
        }
    }

    /// The objects of a snapshot.
    pub(crate) fn restored(saved: Saved) -> Self {
        let mut objects = Self::default();
        for (key, tombstone) in saved.tombstones {
            objects.tombstones.add(key, tombstone);
        }
        objects.tombstones.raise(saved.floor);
        for (key, object) in saved.table.iter() {
            objects.bytes += object.weight();
            match saved.vacant.contains_key(key) {
                true => objects.vacancies.add(&key.at, 0),
                false => objects.quotas.add(&key.at, object.weight()),
            }
            for edge in &object.opened {
                let keys = objects.by_edge.entry(edge.clone()).or_default();
                keys.insert(key.clone());
            }
            let holder = object.lock.held().map(|lock| lock.session);
            let waiting = object.lock.queue().iter().map(|waiting| waiting.session);
            for session in holder.into_iter().chain(waiting) {
                let keys = objects.locks.entry(session).or_default();
                keys.insert(key.clone());
            }
        }
        (objects.table, objects.vacant) = (saved.table, saved.vacant);
        objects
    }
}
