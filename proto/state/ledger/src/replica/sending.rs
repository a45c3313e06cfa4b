//! Sends numbered requests to the origin, and repeats them.

use std::collections::BTreeMap;
use std::time::Instant;

use bytes::Bytes;
use model::{ObjectKey, SessionId};

use super::interface::{Output, SubscriberId};
use super::object::Object;
use super::session::{Content, Session};
use super::timers::Timer;
use super::{Link, Replica, limits};
use crate::command::{Command, Proposal, Request};
use crate::lease::Fence;
use crate::wire::ToOrigin;
use crate::{edge, object};

impl Replica {
    /// The subscriber's requests from now on are refused once this lease has ended. Set `None` after it has left.
    pub fn set_fence(&mut self, subscriber: SubscriberId, fence: Option<Fence>) {
        match fence {
            Some(fence) => self.fences.insert(subscriber, fence),
            None => self.fences.remove(&subscriber),
        };
    }

    /// Whether requests under this lease wait for their answers. They are refused if the lease is released before.
    #[must_use]
    pub fn has_requests_under(&self, fence: &Fence) -> bool {
        let mut sessions = self.sessions.values();
        sessions.any(|it| it.fence.as_ref() == Some(fence) && !it.requests.is_empty())
    }

    /// Adds a request of the edge itself. Returns its number.
    pub(super) fn push_own(&mut self, request: Request, trace: Bytes) -> u64 {
        let own = self.own;
        self.sessions
            .entry(own)
            .or_insert_with(|| Session::new(false, None, 1))
            .push(Content::Edge(request), None, trace)
    }

    /// Whether the edge has reached the limit of its own requests.
    pub(super) fn own_is_full(&self) -> bool {
        self.sessions
            .get(&self.own)
            .is_some_and(|own| own.requests.len() >= limits::OWN_REQUESTS_MAX)
    }

    /// See [`limits::OWN_REQUESTS_AHEAD`].
    pub(super) fn own_is_busy(&self) -> bool {
        let own = self.sessions.get(&self.own);
        own.is_some_and(|own| own.requests.len() >= limits::OWN_REQUESTS_AHEAD)
    }

    pub(super) fn pump_own(&mut self, now: Instant) {
        if self.is_connected() && self.registered {
            while !self.ending.is_empty() {
                let some = self.ending.len().min(limits::ENDS_PER_REQUEST);
                let sessions = self.ending.drain(..some).collect();
                self.push_own(
                    Request::Edge(edge::Request::EndSessions(sessions)),
                    Bytes::new(),
                );
            }
            while !self.own_is_busy()
                && let Some(key) = self.unopened.pop_front()
            {
                // The object may have been given up, or opened after another request.
                if self.objects.get(&key).is_some_and(|it| it.open_seq == 0) {
                    self.propose_open(&key);
                }
            }
            while !self.own_is_busy()
                && let Some(key) = self.closing.pop_first()
            {
                self.push_own(object::Request::Close { key }.into(), Bytes::new());
            }
        }
        self.pump(self.own, now);
    }

    pub(super) fn pump_all(&mut self, now: Instant) {
        self.pump_own(now);
        let ids: Vec<SessionId> = self.sessions.keys().copied().collect();
        for id in ids {
            self.pump(id, now);
        }
        self.pump_operations(now);
    }

    /// Sends the requests of a session that may be sent.
    pub(super) fn pump(&mut self, id: SessionId, now: Instant) {
        if !self.fences.is_empty()
            && let Some(session) = self.sessions.get_mut(&id)
            && session.fence.is_none()
        {
            let fence = session.subscriber.and_then(|it| self.fences.get(&it));
            session.fence = fence.cloned();
        }
        // An origin without a leader gets no requests: a request that no origin received has
        // certainly not been applied.
        if !self.is_connected() || !(self.registered || id == self.own) {
            return;
        }
        let mut refused = Vec::new();
        let Some(session) = self.sessions.get_mut(&id) else {
            return;
        };
        let subscriber = session.subscriber;
        let durable = session.durable;
        let fence = session.fence.clone();
        while let Some(pending) = session.next_to_send() {
            let seq = pending.seq;
            if !self.registered
                && !matches!(
                    pending.content,
                    Content::Edge(Request::Edge(edge::Request::Register))
                )
            {
                break;
            }
            match readiness(&self.objects, subscriber, &pending.content) {
                Readiness::Later => {
                    let object = pending.content.object();
                    if let Some(object) = object.and_then(|key| self.objects.get_mut(key)) {
                        object.blocked(id);
                    }
                    break;
                }
                Readiness::Never => {
                    let handed = pending.handed;
                    let who = session.requester(seq);
                    if let Some(content) = session.withdraw(seq) {
                        refused.push((who, content, handed));
                    }
                }
                Readiness::Now => {
                    pending.handed = true;
                    let proposal = Proposal {
                        session: id,
                        seq,
                        edge: self.life.clone(),
                        durable,
                        trace: pending.trace.clone(),
                        request: fenced(pending.content.request(), fence.as_ref()),
                    };
                    session.sent(seq);
                    let bytes = Command::Propose(proposal).encode();
                    self.outputs
                        .push_back(Output::ToOrigin(ToOrigin::Propose(bytes)));
                }
            }
        }
        if session.is_under_way() {
            self.timers.start(Timer::Retry(id), now + session.pause());
        }
        let is_left = session.subscriber.is_none() && id != self.own;
        for (who, content, handed) in refused {
            self.refuse_unsubscribed(who, content, handed);
        }
        if is_left {
            self.finish_if_drained(id, now);
        }
    }

    /// Proposes all unanswered requests again.
    pub(super) fn retry(&mut self, id: SessionId, now: Instant) {
        let Some(session) = self.sessions.get_mut(&id) else {
            return;
        };
        if self.link != Link::Attached || !session.is_under_way() {
            return;
        }
        session.retries += 1;
        session.rewind();
        self.pump(id, now);
    }

    /// The number was applied.
    pub(super) fn progressed(&mut self, id: SessionId, now: Instant) {
        let timer = Timer::Retry(id);
        match self.sessions.get(&id) {
            Some(session) if session.is_under_way() => {
                self.timers.set(timer, now + session.pause());
            }
            Some(_) | None => self.timers.stop(&timer),
        }
    }

    pub(super) fn rewind_all(&mut self, now: Instant) {
        for session in self.sessions.values_mut() {
            session.rewind();
        }
        self.pump_all(now);
    }

    /// A session without a client ends when its last request is decided.
    pub(super) fn finish_if_drained(&mut self, id: SessionId, now: Instant) {
        let Some(session) = self.sessions.get(&id) else {
            return;
        };
        if id == self.own || session.subscriber.is_some() || !session.requests.is_empty() {
            return;
        }
        if !session.durable {
            self.ending.push(id);
        }
        if let Some(session) = self.drop_session(id)
            && session.durable
        {
            // Its client uses another session, or left.
            self.depart(id, &session, now);
        }
    }

    pub(super) fn drop_session(&mut self, id: SessionId) -> Option<Session> {
        self.timers.cancel(&Timer::Retry(id));
        self.timers.cancel(&Timer::Due(id));
        self.sessions.remove(&id)
    }
}

fn fenced(request: Request, fence: Option<&Fence>) -> Request {
    match (request, fence) {
        (Request::Object(request), Some(fence)) => Request::Fenced {
            fence: fence.clone(),
            request,
        },
        (request, _) => request,
    }
}

/// Whether a request may be proposed.
enum Readiness {
    Now,
    /// Its object is being opened, or its subscriber waits for it.
    Later,
    /// There is no subscription.
    Never,
}

fn readiness(
    objects: &BTreeMap<ObjectKey, Object>,
    who: Option<SubscriberId>,
    content: &Content,
) -> Readiness {
    let Some(key) = content.object() else {
        return Readiness::Now;
    };
    let Some(object) = objects.get(key) else {
        return Readiness::Never;
    };
    let awaits = who.is_some_and(|who| object.awaits(who) && object.sent_to(who).is_none());
    if !object.open || awaits {
        return Readiness::Later;
    }
    if matches!(content, Content::Write { seen: None, .. }) {
        return Readiness::Never;
    }
    Readiness::Now
}
