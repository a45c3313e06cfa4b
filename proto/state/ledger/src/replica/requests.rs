//! Requests of clients.

use std::time::Instant;

use bytes::Bytes;
use model::object::{ObjectAsk, ObjectEvent, ObjectStatus};
use model::{ObjectKey, ObjectKind, Policy, SessionId, Version};

use super::interface::{Access, CallId, CallResult, Output, Recipients, Subscriber, SubscriberId};
use super::session::{Content, Session};
use super::timers::Timer;
use super::{Client, Replica, events, limited, limits};
use crate::limits::TRACE_BYTES_MAX;

impl Replica {
    /// One message of a client about one object: its requests in order. `kind` and `version` are
    /// from the message's header; `version` is what the client has seen.
    #[expect(
        clippy::too_many_arguments,
        reason = "a message and what the edge knows of who sent it"
    )]
    pub fn handle_ask(
        &mut self,
        subscriber: Subscriber,
        key: ObjectKey,
        kind: ObjectKind,
        version: Version,
        access: Access,
        policy: Policy,
        asks: Vec<ObjectAsk>,
        trace: Bytes,
        now: Instant,
    ) {
        if !self.admit(subscriber) {
            return;
        }
        let who = subscriber.id;
        for ask in asks {
            match ask {
                ObjectAsk::Use => self.request_use(subscriber, &key, kind, version, access, now),
                ObjectAsk::Release => self.request_release(who, &key, now),
                ObjectAsk::Write(ops) if ops.is_empty() => {}
                ObjectAsk::Write(ops) => {
                    let seen = self.objects.get(&key).and_then(|object| {
                        let held = object.sent_to(who)?;
                        Some((held.epoch, version.min(object.version_for(who))))
                    });
                    let content = Content::Write {
                        key: key.clone(),
                        seen,
                        named: version,
                        policy,
                        ops,
                    };
                    self.request(who, access, content, trace.clone(), now);
                }
                ObjectAsk::Send(payload) => {
                    let content = Content::Send {
                        key: key.clone(),
                        payload,
                    };
                    self.request(who, access, content, trace.clone(), now);
                }
            }
        }
        self.pump_client(who, now);
    }

    /// A client locks the object.
    #[expect(
        clippy::too_many_arguments,
        reason = "a call and what the edge knows of who made it"
    )]
    pub fn handle_lock(
        &mut self,
        subscriber: Subscriber,
        key: ObjectKey,
        access: Access,
        lease_ms: u32,
        call: CallId,
        trace: Bytes,
        now: Instant,
    ) {
        if !self.admit(subscriber) {
            return;
        }
        let content = Content::Lock {
            key,
            lease_ms,
            call,
        };
        self.request(subscriber.id, access, content, trace, now);
        self.pump_client(subscriber.id, now);
    }

    /// A client gives back one level of its lock.
    pub fn handle_unlock(
        &mut self,
        subscriber: Subscriber,
        key: ObjectKey,
        call: CallId,
        trace: Bytes,
        now: Instant,
    ) {
        if !self.admit(subscriber) {
            return;
        }
        let content = Content::Unlock {
            key,
            call: Some(call),
        };
        self.request(subscriber.id, Access::FULL, content, trace, now);
        self.pump_client(subscriber.id, now);
    }

    /// A client uses its own session: its next request there has this number, from 1. The
    /// connection that had the session here loses it. Pending requests of both connections are
    /// answered now: as undecided, if they may be applied.
    pub fn handle_resume(
        &mut self,
        subscriber: SubscriberId,
        session: SessionId,
        next_seq: u64,
        now: Instant,
    ) {
        if self.dismissed.contains(&subscriber) {
            return;
        }
        self.evict(session);
        let member = self.subscribers.entry(subscriber).or_default();
        member.is_evicted = false;
        self.departed.remove(&session);
        self.timers.cancel(&Timer::Departed(session));
        if let Some(before) = member.session.replace(session) {
            self.abandon(before, now);
        }
        self.sessions.insert(
            session,
            Session::new(true, Some(subscriber), next_seq.max(1)),
        );
    }

    /// A client's connection ended.
    pub fn handle_left(&mut self, subscriber: SubscriberId, now: Instant) {
        self.dismissed.remove(&subscriber);
        let Some(member) = self.subscribers.remove(&subscriber) else {
            return;
        };
        if let Some(id) = member.session
            && let Some(session) = self.sessions.get_mut(&id)
            && session.subscriber == Some(subscriber)
        {
            session.subscriber = None;
            if session.durable {
                // The client may repeat its requests elsewhere.
                if let Some(session) = self.drop_session(id) {
                    self.forget_writes_of(subscriber, &session);
                    self.depart(id, &session, now);
                }
            } else {
                let session = self.sessions.remove(&id);
                if let Some(session) = session {
                    self.forget_writes_of(subscriber, &session);
                    self.sessions.insert(id, session);
                }
                self.finish_if_drained(id, now);
            }
        }
        for (may_return, present) in member.present.into_values() {
            self.depart_from(present, may_return, now);
        }
        for key in member.keys {
            self.unsubscribe(subscriber, &key, now);
        }
        self.pump_own(now);
    }

    /// Registers a new client. Whether its requests are accepted.
    fn admit(&mut self, subscriber: Subscriber) -> bool {
        if self.dismissed.contains(&subscriber.id) {
            return false;
        }
        if self.subscribers.contains_key(&subscriber.id) {
            return true;
        }
        // The numbers of its own session belong to another connection until this one resumes.
        self.subscribers.insert(subscriber.id, Client::default());
        true
    }

    /// The connection that has the session here loses it to another of the same client.
    fn evict(&mut self, session: SessionId) {
        let Some(old) = self.drop_session(session) else {
            return;
        };
        let Some(who) = old.subscriber else {
            return;
        };
        if let Some(member) = self.subscribers.get_mut(&who) {
            member.session = None;
            member.is_evicted = true;
        }
        // The other connection may repeat the requests, under their numbers.
        for pending in old.requests {
            if !pending.silent {
                self.refuse(Some(who), pending.content, true);
            }
        }
    }

    /// A connection changes its session. Its requests in the old one are answered, and that session
    /// ends when its numbers are used up.
    fn abandon(&mut self, id: SessionId, now: Instant) {
        let Some(session) = self.sessions.get(&id) else {
            return;
        };
        let pending: Vec<u64> = session
            .requests
            .iter()
            .filter(|pending| !matches!(pending.content, Content::Void { .. }))
            .map(|pending| pending.seq)
            .collect();
        self.give_up(id, pending);
        if let Some(session) = self.sessions.get_mut(&id) {
            session.subscriber = None;
        }
        // While no leader decides, one client could otherwise leave any number of sessions behind.
        if self.sessions.len() > self.subscribers.len() + limits::DEPARTED_MAX {
            self.drop_session(id);
            return;
        }
        self.pump(id, now);
        self.finish_if_drained(id, now);
    }

    fn forget_writes_of(&mut self, who: SubscriberId, session: &Session) {
        for pending in &session.requests {
            if let Content::Write { key, ops, .. } = &pending.content
                && let Some(object) = self.objects.get_mut(key)
            {
                object.end_write(who, ops);
            }
        }
    }

    fn pump_client(&mut self, who: SubscriberId, now: Instant) {
        self.pump_own(now);
        if let Some(id) = self.subscribers.get(&who).and_then(|one| one.session) {
            self.pump(id, now);
        }
    }

    /// Accepts a request, or refuses it immediately.
    fn request(
        &mut self,
        who: SubscriberId,
        access: Access,
        content: Content,
        trace: Bytes,
        now: Instant,
    ) {
        let Some(member) = self.subscribers.get(&who) else {
            return;
        };
        if member.is_evicted {
            // In a temporary session the request would be applied, and once more when the client repeats it.
            return self.dismiss(who, now);
        }
        let subscribed = content
            .object()
            .is_some_and(|key| member.keys.contains(key));
        let id = match member.session {
            Some(id) => id,
            None => self.give_session(who),
        };
        let Some(session) = self.sessions.get_mut(&id) else {
            return;
        };
        let reached = limited::of_session(session)
            .or_else(|| limited::of_request(&content))
            .or_else(|| limited::of_shortage(self.shortage, &content));
        let status = if !access.write || !subscribed || content.sets_reserved_slot() {
            Some(ObjectStatus::NoWriteAccess)
        } else if reached.is_some() {
            Some(ObjectStatus::CreationFailed)
        } else {
            None
        };
        if let Some(status) = status {
            if session.durable {
                // The client numbers it, whatever the answer.
                if session.requests.len() >= limits::NUMBERS_MAX {
                    return self.dismiss(who, now);
                }
                session.push(Content::Void { lock: None }, None, Bytes::new());
            }
            if status == ObjectStatus::CreationFailed
                && let (Some(key), Some(reached)) = (content.object(), reached)
            {
                self.limited(who, key, reached);
            }
            if subscribed {
                let call = if status == ObjectStatus::NoWriteAccess {
                    CallResult::NoAccess
                } else {
                    CallResult::Full
                };
                self.notify_refused(who, content, status, call);
            } else {
                self.answer_unsubscribed(who, content, status);
            }
            return;
        }
        if let Content::Write { key, ops, seen, .. } = &content
            && seen.is_some()
            && let Some(object) = self.objects.get_mut(key)
        {
            object.begin_write(who, ops);
        }
        let due = now + self.setup.write_wait;
        let trace = if trace.len() > TRACE_BYTES_MAX {
            Bytes::new()
        } else {
            trace
        };
        session.push(content, Some(due), trace);
        self.timers.start(Timer::Due(id), due);
    }

    fn dismiss(&mut self, who: SubscriberId, now: Instant) {
        self.handle_left(who, now);
        self.dismissed.insert(who);
        self.outputs.push_back(Output::Dismiss(who));
    }

    /// A session for a client that has none.
    fn give_session(&mut self, who: SubscriberId) -> SessionId {
        let id = self.next_session();
        if let Some(member) = self.subscribers.get_mut(&who) {
            member.session = Some(id);
        }
        self.sessions.insert(id, Session::new(false, Some(who), 1));
        id
    }

    /// Clients that have waited too long get an answer, and the numbers of their requests are used
    /// up.
    pub(super) fn give_up_overdue(&mut self, id: SessionId, now: Instant) {
        let Some(session) = self.sessions.get(&id) else {
            return;
        };
        let overdue = session.overdue(now);
        self.give_up(id, overdue);
        self.pump(id, now);
        // Every answer is possible for a client's request.
        let _ = self.answer_those_behind(id, now);
        self.finish_if_drained(id, now);
    }

    /// Withdraws these requests and answers their clients.
    fn give_up(&mut self, id: SessionId, seqs: Vec<u64>) {
        let Some(session) = self.sessions.get_mut(&id) else {
            return;
        };
        let mut late = Vec::new();
        // From the last on, because removing one renumbers the later ones.
        for seq in seqs.into_iter().rev() {
            let handed = session.may_be_made(seq);
            let who = session.requester(seq);
            late.extend(session.withdraw(seq).map(|content| (who, content, handed)));
        }
        if let Some(due) = session.due() {
            self.timers.set(Timer::Due(id), due);
        }
        for (who, content, handed) in late.into_iter().rev() {
            self.refuse(who, content, handed);
        }
    }

    /// A request is not answered in time.
    pub(super) fn refuse(&mut self, who: Option<SubscriberId>, content: Content, handed: bool) {
        let (status, call) = if handed {
            (ObjectStatus::Undecided, CallResult::Undecided)
        } else {
            (ObjectStatus::Unavailable, CallResult::Unavailable)
        };
        if let Some(who) = who {
            self.notify_refused(who, content, status, call);
        }
    }

    /// The subscription that the request needs has ended.
    pub(super) fn refuse_unsubscribed(
        &mut self,
        who: Option<SubscriberId>,
        content: Content,
        handed: bool,
    ) {
        if let Some(who) = who {
            let call = if handed {
                CallResult::Undecided
            } else {
                CallResult::NotSubscribed
            };
            self.notify_refused(who, content, ObjectStatus::NoWriteAccess, call);
        }
    }

    /// Answers a client that subscribes, or has asked to. A client that has released the object
    /// gets nothing.
    pub(super) fn notify_refused(
        &mut self,
        who: SubscriberId,
        content: Content,
        status: ObjectStatus,
        call: CallResult,
    ) {
        match content {
            Content::Write { key, ops, .. } => {
                let Some(object) = self.objects.get_mut(&key) else {
                    return;
                };
                object.end_write(who, &ops);
                let held = object.sent_to(who);
                if held.is_some() || object.awaits(who) {
                    let events = events::refused(&ops, status, held);
                    self.notify(Recipients::One(who), &key, events);
                }
            }
            Content::Send { key, .. } => {
                let concerned = self
                    .objects
                    .get(&key)
                    .is_some_and(|object| object.sent_to(who).is_some() || object.awaits(who));
                if concerned {
                    let events = vec![ObjectEvent::Status(status)];
                    self.notify(Recipients::One(who), &key, events);
                }
            }
            Content::Lock { call: id, .. } | Content::Unlock { call: Some(id), .. } => {
                self.outputs.push_back(Output::CallAnswer {
                    subscriber: who,
                    call: id,
                    result: call,
                });
            }
            Content::Unlock { call: None, .. } | Content::Void { .. } | Content::Edge(_) => {}
        }
    }

    /// Answers a client that does not subscribe.
    pub(super) fn answer_unsubscribed(
        &mut self,
        who: SubscriberId,
        content: Content,
        status: ObjectStatus,
    ) {
        match content {
            Content::Write { key, .. } | Content::Send { key, .. } => {
                let kind = self
                    .objects
                    .get(&key)
                    .map_or(ObjectKind::Temporary, |object| object.kind);
                let events = vec![ObjectEvent::Status(status)];
                self.notify_as(Recipients::One(who), &key, kind, Version(0), events);
            }
            Content::Lock { .. } | Content::Unlock { .. } => {
                self.notify_refused(who, content, status, CallResult::NotSubscribed);
            }
            Content::Void { .. } | Content::Edge(_) => {}
        }
    }
}
