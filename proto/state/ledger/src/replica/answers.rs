//! Answers to requests.

use std::time::Instant;

use bytes::Bytes;
use model::object::{ObjectEvent, ObjectStatus};
use model::{ObjectKey, SessionId};

use super::interface::{CallResult, Misbehaviour, Output, Recipients, SubscriberId};
use super::object::{Held, Object};
use super::readers::Interest;
use super::session::{Content, Gap, Session};
use super::timers::Timer;
use super::{Replica, events, limited, limits};
use crate::command::Request;
use crate::effect::{Answer, ObjectSync};
use crate::{claim, edge, object};

impl Replica {
    /// An answer from the ledger.
    pub(super) fn answered(
        &mut self,
        id: SessionId,
        seq: u64,
        answer: Answer,
        now: Instant,
    ) -> Result<(), Misbehaviour> {
        if let Answer::OutOfOrder { expected } = answer {
            self.expected(id, expected, now);
            return Ok(());
        }
        if answer == Answer::UnknownEdge {
            if self.registered {
                self.begin_life(now);
            }
            return Ok(());
        }
        if let Answer::Edge(edge::Answer::StaleLife { incarnation }) = answer {
            if id == self.own && !self.registered {
                self.life.incarnation = self.life.incarnation.max(incarnation);
                self.begin_life(now);
            }
            return Ok(());
        }
        if self.precedes_subscription(id, seq) {
            return Ok(());
        }
        let Some(session) = self.sessions.get_mut(&id) else {
            return Ok(());
        };
        let Some(answer) = session.hold(seq, answer) else {
            return Ok(());
        };
        let Some((who, content)) = self.take(id, seq, now) else {
            return Ok(());
        };
        match content {
            Content::Edge(request) => {
                if !self.own_answered(seq, request, answer, now) {
                    return Err(Misbehaviour::WrongAnswer { session: id, seq });
                }
            }
            Content::Write { .. } => {
                if let Some(who) = who {
                    self.write_answered(who, content, &answer);
                }
            }
            Content::Send { key, payload } => {
                if let Some(who) = who {
                    self.send_answered(who, (id, seq), &key, payload, &answer);
                }
            }
            Content::Lock { key, call, .. } => {
                if let Some(subscriber) = who {
                    let result = locked(&answer);
                    self.outputs.push_back(Output::CallAnswer {
                        subscriber,
                        call,
                        result,
                    });
                } else if matches!(answer, Answer::Object(object::Answer::Locked { .. })) {
                    self.return_lock(id, key);
                }
            }
            Content::Unlock { call, .. } => {
                if let (Some(subscriber), Some(call)) = (who, call) {
                    let result = unlocked(&answer);
                    self.outputs.push_back(Output::CallAnswer {
                        subscriber,
                        call,
                        result,
                    });
                }
            }
            Content::Void { lock } => {
                if let (Some(key), Answer::Object(object::Answer::Locked { .. })) = (lock, &answer)
                {
                    self.return_lock(id, key);
                }
            }
        }
        self.pump(id, now);
        self.finish_if_drained(id, now);
        self.answer_those_behind(id, now)
    }

    /// Whether a request still waits for its client's subscription. An answer with its number is then for an earlier
    /// connection of the client, and could not name the slots. The ledger repeats the answer when the request is proposed.
    fn precedes_subscription(&self, id: SessionId, seq: u64) -> bool {
        let Some(session) = self.sessions.get(&id) else {
            return false;
        };
        let unsent = session.get(seq).filter(|pending| !pending.handed);
        let object = unsent.and_then(|pending| self.objects.get(pending.content.object()?));
        let waiting = object.zip(session.subscriber);
        waiting.is_some_and(|(object, who)| object.awaits(who) && object.sent_to(who).is_none())
    }

    /// Passes on answers that came before earlier ones.
    pub(super) fn answer_those_behind(
        &mut self,
        id: SessionId,
        now: Instant,
    ) -> Result<(), Misbehaviour> {
        match self.sessions.get_mut(&id).and_then(Session::next_early) {
            Some((seq, answer)) => self.answered(id, seq, answer, now),
            None => Ok(()),
        }
    }

    /// A message was sent to all, the sender among them. That is its answer, unless the client
    /// numbers its requests: then another's equal message must not settle the number.
    pub(super) fn send_decided(
        &mut self,
        id: SessionId,
        seq: u64,
        answer: Answer,
        now: Instant,
    ) -> Result<(), Misbehaviour> {
        if answer == Answer::Done && !self.precedes_subscription(id, seq) {
            if let Some((Some(who), Content::Send { key, .. })) = self.take(id, seq, now) {
                self.notify_sent(who, (id, seq), &key);
            }
            self.pump(id, now);
            self.finish_if_drained(id, now);
            return self.answer_those_behind(id, now);
        }
        self.answered(id, seq, answer, now)
    }

    /// The request is not pending any more.
    fn take(
        &mut self,
        id: SessionId,
        seq: u64,
        now: Instant,
    ) -> Option<(Option<SubscriberId>, Content)> {
        let session = self.sessions.get_mut(&id)?;
        let who = session.requester(seq);
        let pending = session.answered(seq);
        match session.due() {
            Some(due) => self.timers.set(Timer::Due(id), due),
            None => self.timers.stop(&Timer::Due(id)),
        }
        self.progressed(id, now);
        Some((who, pending?.content))
    }

    /// The ledger expects this number.
    fn expected(&mut self, id: SessionId, expected: u64, now: Instant) {
        let Some(session) = self.sessions.get_mut(&id) else {
            return;
        };
        match session.gap(expected) {
            Gap::Known => {}
            Gap::Again => self.pump(id, now),
            Gap::Lost if id == self.own => self.begin_life(now),
            Gap::Lost => self.lose_session(id, now),
        }
    }

    /// Gives back a lock that was granted after its client got the answer that it takes too long.
    /// The numbers of a durable session belong to its client, so the edge must not use one up:
    /// there the lock ends with its lease.
    fn return_lock(&mut self, id: SessionId, key: ObjectKey) {
        if let Some(session) = self.sessions.get_mut(&id)
            && !session.durable
        {
            session.push(Content::Unlock { key, call: None }, None, Bytes::new());
        }
    }

    fn write_answered(&mut self, who: SubscriberId, content: Content, answer: &Answer) {
        let status = match answer {
            Answer::Object(object::Answer::Written { refused, .. }) => {
                if let Content::Write { key, ops, .. } = content {
                    self.written(who, &key, &ops, refused);
                }
                return;
            }
            Answer::Full { limit } => {
                if let Some(key) = content.object() {
                    self.limited(who, key, limited::of_ledger(limit));
                }
                ObjectStatus::CreationFailed
            }
            // The ledger's first answer to a repeated request: then its edge had not opened the
            // object. It is open for this one, and opening it again would lose messages.
            Answer::Object(object::Answer::NotOpen) => ObjectStatus::Unavailable,
            // The number was used up, by this edge or another.
            Answer::Nothing => ObjectStatus::Unavailable,
            Answer::Done
            | Answer::OutOfOrder { .. }
            | Answer::Forgotten
            | Answer::UnknownEdge
            | Answer::Object(_)
            | Answer::Claim(_)
            | Answer::Room(_)
            | Answer::Edge(_) => ObjectStatus::Undecided,
        };
        self.notify_refused(who, content, status, CallResult::Undecided);
    }

    fn written(
        &mut self,
        who: SubscriberId,
        key: &ObjectKey,
        ops: &[model::SlotOp],
        refused: &[u16],
    ) {
        let Some(object) = self.objects.get_mut(key) else {
            return;
        };
        object.end_write(who, ops);
        let Some(held) = object.sent_to(who) else {
            return;
        };
        let events = events::written(ops, refused, held, |slot| object.is_writing(who, slot));
        self.notify(Recipients::One(who), key, events);
    }

    /// Notifies a client that numbers its requests that its message was delivered. Whether it is
    /// such a client.
    fn notify_sent(
        &mut self,
        who: SubscriberId,
        request: (SessionId, u64),
        key: &ObjectKey,
    ) -> bool {
        let (id, seq) = request;
        if !self
            .sessions
            .get(&id)
            .is_some_and(|session| session.durable)
        {
            return false;
        }
        let concerned = self
            .objects
            .get(key)
            .is_some_and(|object| object.sent_to(who).is_some() || object.awaits(who));
        if concerned {
            self.notify(Recipients::One(who), key, vec![ObjectEvent::Sent { seq }]);
        }
        true
    }

    fn send_answered(
        &mut self,
        who: SubscriberId,
        request: (SessionId, u64),
        key: &ObjectKey,
        payload: Bytes,
        answer: &Answer,
    ) {
        let status = match answer {
            // It was applied before: through another edge, or while this one was not attached.
            // Other clients here have got it, or later changes; the sender gets its answer.
            Answer::Done => {
                if self.notify_sent(who, request, key) {
                    return;
                }
                let event = ObjectEvent::Send(payload);
                let object = self.objects.get(key);
                // A follower gets its own message in sequence order, like any other message.
                if object
                    .is_some_and(|it| it.sent_to(who).is_some() && !it.followers.contains(&who))
                {
                    self.notify(Recipients::One(who), key, vec![event]);
                }
                return;
            }
            Answer::Full { limit } => {
                self.limited(who, key, limited::of_ledger(limit));
                ObjectStatus::CreationFailed
            }
            // As for a write.
            Answer::Object(object::Answer::NotOpen) => ObjectStatus::Unavailable,
            // The number was used up, by this edge or another.
            Answer::Nothing => ObjectStatus::Unavailable,
            Answer::OutOfOrder { .. }
            | Answer::Forgotten
            | Answer::UnknownEdge
            | Answer::Object(_)
            | Answer::Claim(_)
            | Answer::Room(_)
            | Answer::Edge(_) => ObjectStatus::Undecided,
        };
        let content = Content::Send {
            key: key.clone(),
            payload,
        };
        self.notify_refused(who, content, status, CallResult::Undecided);
    }

    /// An answer to a request of the edge itself. Whether it is possible for that request.
    fn own_answered(&mut self, seq: u64, request: Request, answer: Answer, now: Instant) -> bool {
        match (request, answer) {
            (Request::Edge(edge::Request::Register), Answer::Done) => {
                self.registered = true;
                self.pump_all(now);
                true
            }
            (Request::Edge(edge::Request::Register), Answer::Full { .. }) => {
                self.timers
                    .set(Timer::Register, now + limits::RETRY.longest);
                true
            }
            (
                Request::Object(
                    object::Request::Open { key, .. } | object::Request::Watch { key, .. },
                ),
                answer,
            ) => self.open_answered(seq, &key, answer, now),
            (Request::Claim(claim::Request::Claim { publication, .. }), answer) => {
                self.claim_answered(publication, seq, &answer)
            }
            (
                Request::Claim(
                    claim::Request::Affirm { key, epoch }
                    | claim::Request::Place { key, epoch, .. },
                ),
                answer,
            ) => {
                if answer == Answer::Claim(claim::Answer::NotHolder) {
                    self.not_holder(&key, epoch);
                }
                true
            }
            (Request::Room(_), answer) => self.operated(answer, now),
            // There is nothing left to do.
            (
                Request::Edge(_)
                | Request::Object(_)
                | Request::Claim(claim::Request::Release { .. })
                | Request::Fenced { .. }
                | Request::Void
                | Request::Home { .. },
                _,
            ) => true,
        }
    }

    fn open_answered(&mut self, seq: u64, key: &ObjectKey, answer: Answer, now: Instant) -> bool {
        // The object may have been requested again since: only the newest answer counts.
        let is_newest = self
            .objects
            .get(key)
            .is_some_and(|object| !object.open && object.open_seq == seq);
        if !is_newest {
            self.creation_answered(seq, key, &answer, now);
            return true;
        }
        match answer {
            Answer::Object(object::Answer::Opened(sync)) => self.opened(key, sync, now),
            Answer::Object(object::Answer::OtherKind { kind }) => {
                self.other_kind(key, kind, now);
                self.pump_own(now);
            }
            Answer::Full { limit } => {
                let object = self.objects.get(key).into_iter();
                let waiting: Vec<_> = object
                    .flat_map(|object| &object.uses)
                    .map(|waiting| waiting.subscriber)
                    .collect();
                for who in waiting {
                    self.limited(who, key, limited::of_ledger(limit));
                }
                self.fail_object(key, ObjectStatus::CreationFailed, now);
            }
            Answer::Forgotten => {
                self.propose_open(key);
                self.pump_own(now);
            }
            Answer::Done
            | Answer::OutOfOrder { .. }
            | Answer::UnknownEdge
            | Answer::Nothing
            | Answer::Object(_)
            | Answer::Claim(_)
            | Answer::Room(_)
            | Answer::Edge(_) => return false,
        }
        true
    }

    fn opened(&mut self, key: &ObjectKey, sync: ObjectSync, now: Instant) {
        let Some(object) = self.objects.get_mut(key) else {
            return;
        };
        object.open = true;
        let mut waiting = object.take_blocked();
        if object.held.is_some() {
            self.catch_up(key, sync);
        } else {
            object.kind = sync.kind;
            object.held = Some(Held::new(sync));
        }
        let subscribers = self.objects.get(key).into_iter();
        waiting.extend(
            subscribers
                .flat_map(|object| &object.subscribers)
                .filter_map(|who| self.subscribers.get(who)?.session),
        );
        for session in waiting {
            self.pump(session, now);
        }
        self.continue_following(key);
        self.settle_uses(key, now);
        self.pump_operations(now);
    }

    /// The object exists with another kind than was requested.
    fn other_kind(&mut self, key: &ObjectKey, kind: model::ObjectKind, now: Instant) {
        let Some(object) = self.objects.get_mut(key) else {
            return;
        };
        object.kind = kind;
        let blocked = object.take_blocked();
        let uses = std::mem::take(&mut object.uses);
        let (right, wrong): (Vec<_>, Vec<_>) =
            uses.into_iter().partition(|waiting| waiting.kind == kind);
        object.uses = right.into();
        let nobody = object.is_unused();
        let had_other = !object.subscribers.is_empty();
        // The ledger may still have the object open for this edge's readers.
        let was_read = object.interest != Interest::Writing;
        self.uses_waiting -= wrong.len();
        for waiting in wrong {
            self.fail_use(&waiting, key, ObjectStatus::BadPersistence);
        }
        if was_read {
            self.dismiss_readers(key, now);
        } else if had_other {
            self.fail_object(key, ObjectStatus::BadPersistence, now);
        } else if nobody {
            self.objects.remove(key);
            self.timers.cancel(&Timer::Uses(key.clone().into()));
        } else if self
            .objects
            .get(key)
            .is_some_and(|object| !Object::is_unused(object))
        {
            self.propose_open(key);
        }
        for session in blocked {
            self.pump(session, now);
        }
    }
}

fn locked(answer: &Answer) -> CallResult {
    match answer {
        Answer::Object(object::Answer::Locked { token }) => CallResult::Locked { token: *token },
        Answer::Object(object::Answer::NotLocked) => CallResult::NotLocked,
        Answer::Full { .. } => CallResult::Full,
        Answer::Object(object::Answer::NotOpen) | Answer::Nothing => CallResult::Unavailable,
        Answer::Done
        | Answer::OutOfOrder { .. }
        | Answer::Forgotten
        | Answer::UnknownEdge
        | Answer::Object(_)
        | Answer::Claim(_)
        | Answer::Room(_)
        | Answer::Edge(_) => CallResult::Undecided,
    }
}

fn unlocked(answer: &Answer) -> CallResult {
    match answer {
        Answer::Done => CallResult::Unlocked,
        Answer::Object(object::Answer::NotLocked | object::Answer::NotOpen) => {
            CallResult::NotLocked
        }
        Answer::Full { .. } => CallResult::Full,
        Answer::Nothing
        | Answer::OutOfOrder { .. }
        | Answer::Forgotten
        | Answer::UnknownEdge
        | Answer::Object(_)
        | Answer::Claim(_)
        | Answer::Room(_)
        | Answer::Edge(_) => CallResult::Undecided,
    }
}
