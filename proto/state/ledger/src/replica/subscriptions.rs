//! Subscriptions of clients, and which objects the edge has open for them.

use std::time::Instant;

use bytes::Bytes;
use model::object::{ObjectEvent, ObjectStatus};
use model::{ObjectKey, ObjectKind, Version};

use super::interface::{Access, Recipients, Subscriber, SubscriberId};
use super::object::{Object, Use};
use super::readers::Interest;
use super::timers::Timer;
use super::{Replica, limits};
use crate::command::Request;
use crate::object;

impl Replica {
    pub(super) fn request_use(
        &mut self,
        subscriber: Subscriber,
        key: &ObjectKey,
        kind: ObjectKind,
        version: Version,
        access: Access,
        now: Instant,
    ) {
        let who = subscriber.id;
        if !access.read {
            self.refuse_use(who, key, kind, ObjectStatus::NoReadAccess);
            return;
        }
        let exists = self.objects.contains_key(key);
        let creates = access.write || access.operate;
        let held_max = match creates {
            true => limits::OBJECTS_HELD_MAX,
            false => limits::OBJECTS_HELD_MAX - limits::OBJECTS_FOR_WRITERS,
        };
        let is_reading = |it: &Object| it.interest == Interest::Reading;
        let is_known = self
            .objects
            .get(key)
            .is_some_and(|it| !(creates && is_reading(it)));
        let full = if self.uses_waiting >= limits::USES_WAITING_MAX {
            Some((
                "unanswered subscriptions of an edge",
                limits::USES_WAITING_MAX,
            ))
        } else if is_known {
            None
        } else if self.shortage.refuses_opening() {
            Some((self.shortage.why(), 0))
        } else if !exists
            && (self.objects.len() + self.closing.len()).max(self.unopened.len()) >= held_max
        {
            Some(("objects of an edge", held_max))
        } else {
            let most = limits::OWN_REQUESTS_MAX;
            self.own_is_full()
                .then_some(("unanswered requests of an edge", most))
        };
        let Some(member) = self.subscribers.get_mut(&who) else {
            return;
        };
        let has_many = member.keys.len() >= limits::OBJECTS_PER_SUBSCRIBER_MAX;
        let many = (has_many && !member.keys.contains(key))
            .then_some(("objects of a client", limits::OBJECTS_PER_SUBSCRIBER_MAX));
        if let Some(reached) = full.or(many) {
            self.limited(who, key, reached);
            self.refuse_use(who, key, kind, ObjectStatus::CreationFailed);
            return;
        }
        member.keys.insert(key.clone());
        self.timers.cancel(&Timer::Linger(key.clone().into()));
        let creation = creates.then(|| self.admit_writer(key, kind)).flatten();
        if !exists {
            self.begin_object(key, kind, creates);
        }
        self.uses_asked += 1;
        let number = self.uses_asked;
        // A client that brings the object from another edge would have waited there for a majority, too.
        let is_continued = subscriber.durable && version > Version(0);
        let due = (!is_continued).then(|| now + self.setup.open_wait);
        if let Some(object) = self.objects.get_mut(key) {
            object.uses.push_back(Use {
                number,
                subscriber: who,
                version,
                kind,
                due,
                // The entry that opens the object comes after everything that was acknowledged
                // before it was proposed.
                fresh: !exists,
                creation,
                follows: false,
                since: None,
            });
            self.uses_waiting += 1;
        }
        let timer = Timer::Uses(key.clone().into());
        if let Some(due) = due.filter(|_| !self.timers.is_set(&timer)) {
            self.timers.set(timer, due);
        }
        if exists && creation.is_none() {
            self.await_barrier(key.clone(), number);
        }
    }

    fn begin_object(&mut self, key: &ObjectKey, kind: ObjectKind, creates: bool) {
        let interest = if creates {
            Interest::Writing
        } else {
            Interest::Reading
        };
        self.objects
            .insert(key.clone(), Object::opening(kind, interest));
        self.closing.remove(key);
        match self.own_is_busy() && self.is_connected() && self.registered {
            true => self.unopened.push_back(key.clone()),
            false => self.propose_open(key),
        }
    }

    pub(super) fn refuse_use(
        &mut self,
        who: SubscriberId,
        key: &ObjectKey,
        kind: ObjectKind,
        status: ObjectStatus,
    ) {
        let object = self.objects.get(key);
        let kind = object.map_or(kind, |object| object.kind);
        let version = object
            .filter(|object| object.sent_to(who).is_some())
            .map_or(Version(0), |object| object.version_for(who));
        let events = vec![ObjectEvent::Status(status)];
        self.notify_as(Recipients::One(who), key, kind, version, events);
    }

    pub(super) fn request_release(&mut self, who: SubscriberId, key: &ObjectKey, now: Instant) {
        if let Some(member) = self.subscribers.get_mut(&who)
            && member.keys.remove(key)
        {
            let session = member.session.and_then(|id| self.sessions.get_mut(&id));
            if let Some(session) = session {
                session.silence(key);
            }
            if let Some(object) = self.objects.get_mut(key) {
                object.forget_writer(who);
            }
            self.unsubscribe(who, key, now);
        }
        self.end_presence(who, key, now);
    }

    pub(super) fn unsubscribe(&mut self, who: SubscriberId, key: &ObjectKey, now: Instant) {
        let Some(object) = self.objects.get_mut(key) else {
            return;
        };
        let before = object.uses.len();
        object.release(who);
        self.uses_waiting -= before - object.uses.len();
        self.linger_if_unused(key, now);
    }

    pub(super) fn linger_if_unused(&mut self, key: &ObjectKey, now: Instant) {
        let timer = Timer::Linger(key.clone().into());
        if self.objects.get(key).is_some_and(Object::is_unused) && !self.timers.is_set(&timer) {
            self.timers.set(timer, now + self.setup.linger);
        }
    }

    /// No subscriber has returned in time.
    pub(super) fn close_unused(&mut self, key: ObjectKey, now: Instant) {
        let Some(object) = self.objects.get(&key).filter(|object| object.is_unused()) else {
            return;
        };
        // An open that no origin received costs an entry here and nothing when the edge attaches.
        // The object may be wanted again, and opens would pile up.
        let is_asked = object.held.is_some() || self.was_given(object.open_seq);
        if (!is_asked && !self.is_connected()) || self.operations.concern(&key) {
            let again = now + self.setup.linger.max(limits::OPERATIONS_TICK);
            self.timers.set(Timer::Linger(key.into()), again);
            return;
        }
        let mut blocked = self.objects.remove(&key);
        self.timers.cancel(&Timer::Uses(key.clone().into()));
        self.closing.insert(key);
        self.pump_own(now);
        for session in blocked.iter_mut().flat_map(Object::take_blocked) {
            self.pump(session, now);
        }
    }

    /// Whether an origin received a request of the edge itself.
    pub(super) fn was_given(&self, seq: u64) -> bool {
        let pending = self.sessions.get(&self.own).and_then(|own| own.get(seq));
        pending.is_none_or(|pending| pending.handed)
    }

    /// Opens the object in the ledger, with the version that is held.
    pub(super) fn propose_open(&mut self, key: &ObjectKey) {
        self.interrupt(key);
        let have = self.held(key);
        let Some(object) = self.objects.get_mut(key) else {
            return;
        };
        object.open = false;
        let (name, kind) = (key.clone(), object.kind);
        let request = Request::Object(match object.interest {
            Interest::Reading => object::Request::Watch {
                key: name,
                kind,
                have,
            },
            Interest::Joined | Interest::Writing => object::Request::Open {
                key: name,
                kind,
                have,
            },
        });
        let seq = self.push_own(request, Bytes::new());
        if let Some(object) = self.objects.get_mut(key) {
            object.open_seq = seq;
        }
    }

    /// The ledger does not have the object open for this edge.
    pub(super) fn reopen(&mut self, key: &ObjectKey) {
        if self.objects.get(key).is_some_and(|object| object.open) {
            self.propose_open(key);
        }
    }

    /// Subscriptions that have waited too long are refused.
    pub(super) fn give_up_uses(&mut self, key: &ObjectKey, now: Instant) {
        let mut from = 0;
        while let Some(object) = self.objects.get_mut(key)
            && let Some((at, due)) =
                (from..object.uses.len()).find_map(|at| Some((at, object.uses.get(at)?.due?)))
        {
            from = at;
            if due > now {
                self.timers.set(Timer::Uses(key.clone().into()), due);
                break;
            }
            if let Some(waiting) = object.uses.remove(at) {
                self.uses_waiting -= 1;
                self.fail_use(&waiting, key, ObjectStatus::CreationFailed);
            }
        }
        self.linger_if_unused(key, now);
    }

    /// The subscription is refused, and with it the requests that wait for it.
    pub(super) fn fail_use(&mut self, failed: &Use, key: &ObjectKey, status: ObjectStatus) {
        let who = failed.subscriber;
        self.refuse_use(who, key, failed.kind, status);
        let goes_on = self
            .objects
            .get(key)
            .is_some_and(|object| object.subscribers.contains(&who) || object.awaits(who));
        if !goes_on {
            self.drop_subscription(who, key, status);
        }
    }

    /// Without a subscription, the requests that wait for it are refused.
    pub(super) fn drop_subscription(
        &mut self,
        who: SubscriberId,
        key: &ObjectKey,
        status: ObjectStatus,
    ) {
        let Some(member) = self.subscribers.get_mut(&who) else {
            return;
        };
        member.keys.remove(key);
        // Presence that has begun lasts until the client leaves. Refused subscriptions must not pile up here.
        if member.present.len() > limits::OBJECTS_PER_SUBSCRIBER_MAX {
            member.present.remove(key);
        }
        let session = member.session.and_then(|id| self.sessions.get_mut(&id));
        let Some(session) = session else {
            return;
        };
        let behind: Vec<u64> = session
            .requests
            .iter()
            .filter(|pending| pending.content.object() == Some(key) && !pending.silent)
            .map(|pending| pending.seq)
            .collect();
        let mut refused = Vec::new();
        for seq in behind.into_iter().rev() {
            let handed = session.may_be_made(seq);
            refused.extend(session.withdraw(seq).map(|content| (content, handed)));
        }
        for (content, handed) in refused.into_iter().rev() {
            let status = if handed {
                ObjectStatus::Undecided
            } else {
                status
            };
            self.answer_unsubscribed(who, content, status);
        }
    }
}
