//! The edge in the ledger: its lives, and its attachment.

use std::time::Instant;

use bytes::Bytes;
use model::{EdgeLife, Epoch, LogIndex, NodeId, ObjectKey, SessionId, StreamKey, Version};

use super::interface::{Misbehaviour, Output};
use super::session::{Content, Session};
use super::timers::Timer;
use super::{Link, Replica, limits};
use crate::codec::{parts, size};
use crate::command::Request;
use crate::edge;
use crate::effect::{ObjectSync, StreamState};
use crate::limits::PART_BYTES;
use crate::name::{Coverage, LogName};
use crate::wire::ToOrigin;

/// The first session of a life of an edge, its own. The IDs of the others are counted from it.
pub(super) fn family(random: &mut model::SplitMix, prefix: Option<u32>) -> SessionId {
    let random = u128::from(random.draw());
    // The low bits stay zero, because the edge numbers its further sessions in them.
    SessionId(prefix.map_or(random << 64, |prefix| {
        u128::from(prefix) << 96 | random >> 8 << 40
    }))
}

/// Takes a part of the report before the attachment, if all of it is too long for one message.
fn in_parts(
    objects: &mut Vec<(ObjectKey, Epoch, Version)>,
    streams: &mut Vec<StreamKey>,
) -> Vec<ToOrigin> {
    let bytes = objects.iter().map(size).chain(streams.iter().map(size));
    if bytes.sum::<usize>() <= PART_BYTES {
        return Vec::new();
    }
    let objects = parts(std::mem::take(objects)).into_iter();
    let streams = parts(std::mem::take(streams)).into_iter();
    let objects = objects.map(|objects| ToOrigin::Holds {
        objects,
        streams: Vec::new(),
    });
    let streams = streams.map(|streams| ToOrigin::Holds {
        objects: Vec::new(),
        streams,
    });
    objects.chain(streams).collect()
}

impl Replica {
    /// A new session with the next ID.
    pub(super) fn next_session(&mut self) -> SessionId {
        self.begun += 1;
        SessionId(self.own.0 | u128::from(self.begun))
    }

    /// Identifies the edge and reports what it has.
    pub(super) fn attach(&mut self, again: bool, now: Instant) {
        self.link = Link::Attaching { again };
        self.forget_attachment();
        self.timers.set(Timer::Reattach, now + limits::ATTACH_WAIT);
        let mut objects = self
            .objects
            .iter()
            .filter_map(|(key, object)| {
                let held = object.held.as_ref()?;
                Some((key.clone(), held.epoch, held.version))
            })
            .collect();
        let mut streams: Vec<StreamKey> = self.followed.keys().cloned().collect();
        // Not followed by a viewer, but needed to find out about the claims in the meantime.
        streams.extend(self.publications.values().map(|one| one.key.clone()));
        streams.sort_unstable();
        streams.dedup();
        for part in in_parts(&mut objects, &mut streams) {
            self.outputs.push_back(Output::ToOrigin(part));
        }
        self.outputs.push_back(Output::ToOrigin(ToOrigin::Attach {
            edge: self.life.clone(),
            log: self.log,
            seen: self.seen,
            objects,
            streams,
        }));
    }

    /// The edge is attached.
    pub(super) fn attached(
        &mut self,
        (log, index): (LogName, LogIndex),
        known: bool,
        objects: Vec<(ObjectKey, ObjectSync)>,
        streams: Vec<(StreamKey, StreamState)>,
        now: Instant,
    ) -> Result<(), Misbehaviour> {
        let standing = Coverage::of((log, index), (self.log, self.seen));
        if standing == Coverage::Behind {
            return Err(Misbehaviour::Behind);
        }
        let keys: Vec<ObjectKey> = self.objects.keys().cloned().collect();
        for key in &keys {
            self.interrupt(key);
        }
        self.log = log;
        self.seen = index;
        self.link = Link::Attached;
        self.leader = None;
        self.timers
            .set(Timer::Reattach, now + limits::REATTACH_AFTER);
        if standing == Coverage::Other {
            self.log_lost();
            self.begin_life(now);
            return Ok(());
        }
        if !known && self.registered {
            self.begin_life(now);
            return Ok(());
        }
        let earlier = std::mem::take(&mut self.parts);
        let mut listed = earlier.objects;
        listed.extend(objects);
        let mut streams = streams;
        streams.extend(earlier.streams);
        for key in keys {
            match listed.remove(&key) {
                Some(sync)
                    if self
                        .objects
                        .get(&key)
                        .is_some_and(|it| it.is_overruled(sync.kind)) =>
                {
                    self.reopen(&key);
                }
                Some(sync) => {
                    self.catch_up(&key, sync);
                    self.continue_following(&key);
                }
                None => self.reopen(&key),
            }
        }
        self.claims_after_gap(&streams);
        for (key, state) in streams {
            self.stream_is(key, state);
        }
        for session in self.sessions.values_mut() {
            session.rewind();
        }
        self.request_barrier();
        self.recall_next();
        self.pump_all(now);
        Ok(())
    }

    /// The log was lost, and another begins at 1: its indexes have no relation to the old ones. The
    /// held state was sent to subscribers, and is replaced when the object is opened again.
    fn log_lost(&mut self) {
        self.lose_messages();
        for object in self.objects.values_mut() {
            if let Some(held) = &mut object.held {
                held.epoch = Epoch(0);
            }
        }
        for session in self.sessions.values_mut() {
            for pending in &mut session.requests {
                if let Content::Write {
                    seen: Some((epoch, _)),
                    ..
                } = &mut pending.content
                {
                    *epoch = Epoch(0);
                }
            }
        }
    }

    /// The origin continues where the last one stopped.
    pub(super) fn resumed(&mut self, index: LogIndex, now: Instant) -> Result<(), Misbehaviour> {
        if index != self.seen {
            return Err(Misbehaviour::Behind);
        }
        self.link = Link::Attached;
        self.leader = None;
        self.timers
            .set(Timer::Reattach, now + limits::REATTACH_AFTER);
        // Changes follow from here on, but not the current state of streams that was never sent.
        self.request_streams();
        for session in self.sessions.values_mut() {
            session.rewind();
        }
        self.request_barrier();
        self.recall_next();
        self.pump_all(now);
        Ok(())
    }

    /// The leader, as far as the origin knows.
    pub(super) fn leader_is(&mut self, leader: Option<NodeId>, now: Instant) {
        let before = std::mem::replace(&mut self.leader, leader);
        self.watch_stall(now);
        if leader.is_none() {
            if !self.timers.is_set(&Timer::Reattach) {
                self.timers
                    .set(Timer::Reattach, now + limits::REATTACH_AFTER);
            }
            return;
        }
        self.timers.cancel(&Timer::Reattach);
        if leader != before {
            // Requests that the earlier leader received may be lost with it.
            self.rewind_all(now);
        }
    }

    /// The ledger does not know this life of the edge, or no longer: another begins. Objects are
    /// opened again, names are claimed again. Sessions that end with their edge have ended: the
    /// result of their pending requests cannot be known.
    pub(super) fn begin_life(&mut self, now: Instant) {
        self.life = EdgeLife {
            edge: self.life.edge.clone(),
            incarnation: self.life.incarnation.saturating_add(1),
        };
        self.registered = false;
        self.timers.cancel(&Timer::Register);
        self.drop_session(self.own);
        self.own = family(&mut self.random, self.setup.session_prefix);
        self.begun = 0;
        let own = self.own;
        self.sessions.insert(own, Session::new(false, None, 1));
        self.push_own(Request::Edge(edge::Request::Register), Bytes::new());
        self.ending.clear();
        self.closing.clear();
        self.unopened.clear();
        for id in std::mem::take(&mut self.departed).all() {
            self.timers.cancel(&Timer::Departed(id));
        }

        let keys: Vec<ObjectKey> = self.objects.keys().cloned().collect();
        for key in keys {
            self.propose_open(&key);
            self.create_anew(&key);
        }
        self.claims_anew();

        let ids: Vec<SessionId> = self.sessions.keys().copied().collect();
        for id in ids {
            if id == own {
                continue;
            }
            match self.sessions.get_mut(&id) {
                Some(session) if session.durable => session.rewind(),
                Some(_) => self.lose_session(id, now),
                None => {}
            }
        }
        if self.link != Link::Detached {
            self.attach(true, now);
        }
        self.operations_anew(now);
    }

    /// The ledger has forgotten the session: it continues under another ID.
    pub(super) fn lose_session(&mut self, id: SessionId, now: Instant) {
        let Some(mut session) = self.drop_session(id) else {
            return;
        };
        let Some(subscriber) = session.subscriber else {
            // The client left. Its requests that no origin received are dropped with it.
            return;
        };
        if session.durable {
            self.outputs.push_back(Output::SessionLost(subscriber));
        }
        let new = self.next_session();
        let lost = session.restart();
        if let Some(member) = self.subscribers.get_mut(&subscriber) {
            member.session = Some(new);
        }
        let due = session.due();
        self.sessions.insert(new, session);
        if let Some(due) = due {
            self.timers.set(Timer::Due(new), due);
        }
        for pending in lost {
            if !pending.silent && !matches!(pending.content, Content::Void { .. }) {
                self.refuse(Some(subscriber), pending.content, true);
            }
        }
        self.pump(new, now);
    }

    /// The client of a durable session has left. If it does not reconnect, the ledger need not
    /// remember its answers.
    pub(super) fn depart(&mut self, id: SessionId, session: &Session, now: Instant) {
        if !session.has_counted() {
            return;
        }
        if self.departed.len() >= limits::DEPARTED_MAX
            && let Some(other) = self.departed.first()
        {
            self.end_departed(other, now);
        }
        self.departed.insert(id, now);
        let timer = Timer::Departed(id);
        self.timers.set(timer, now + limits::DEPARTED_KEPT);
    }

    /// A session that has moved to another edge is not ended by this.
    pub(super) fn end_departed(&mut self, id: SessionId, now: Instant) {
        self.timers.cancel(&Timer::Departed(id));
        // If there is no room while no origin is reachable, the ledger forgets the session in time.
        if self.departed.remove(&id) && self.ending.len() < limits::DEPARTED_MAX {
            self.ending.push(id);
            self.pump_own(now);
        }
    }
}
