//! Subscribers that get every message of an object once and in order, also after a switch of edges or a gap at this edge.
//!
//! A follower that may lack messages is *behind*: it gets no live messages until the origin has sent the missing ones.
//! The origin's answer arrives in order with the applied entries, so the live messages continue exactly after it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use model::object::{ObjectEvent, ObjectUpdate};
use model::{LogIndex, ObjectKey};

use super::interface::{Mark, Output, Position, Recipients, SubscriberId};
use super::object::Object;
use super::timers::Timer;
use super::{Link, Replica, limits};
use crate::wire::{Place, ToOrigin};

/// The objects whose followers wait for the origin.
#[derive(Debug, Default)]
pub(super) struct Recalls {
    waiting: VecDeque<ObjectKey>,
    /// The first of `waiting` was requested. One answer can have a mebibyte, so there is one request at a time.
    pub(super) is_asking: bool,
    /// Whether to send the edge's position to all followers once the origin has answered the probe.
    is_mark_due: bool,
}

impl Replica {
    /// The subscription that the client has just asked for gets all messages after `since`, or from now on. Call this
    /// directly after [`handle_ask`](Self::handle_ask).
    pub fn handle_follow(&mut self, who: SubscriberId, key: &ObjectKey, since: Option<Position>) {
        let uses = self.objects.get_mut(key).map(|object| &mut object.uses);
        let mut uses = uses.into_iter().flatten().rev();
        if let Some(waiting) = uses.find(|it| it.subscriber == who) {
            (waiting.follows, waiting.since) = (true, since);
        }
    }

    /// A follower's subscription was accepted.
    pub(super) fn begin_following(
        &mut self,
        who: SubscriberId,
        key: &ObjectKey,
        since: Option<Position>,
        now: Instant,
    ) {
        if self.is_stalled {
            self.mark(key, [who].into(), Mark::Stalled);
        } else if !self.is_connected() {
            self.timers.start(Timer::Stall, now + limits::STALL_AFTER);
        }
        let Some(object) = self.objects.get_mut(key) else {
            return;
        };
        object.followers.insert(who);
        object.behind.remove(&who);
        self.timers.start(Timer::Mark, now + limits::MARK_EVERY);
        match since {
            Some(since) if since.log != self.log => self.mark(key, [who].into(), Mark::Missed),
            Some(since) if since.place() < object.quiet_after => {
                object.behind.insert(who, since.place());
                return self.recall(key);
            }
            Some(_) | None => {}
        }
        self.mark(key, [who].into(), self.passed());
    }

    /// The edge may miss messages of the object from here on.
    pub(super) fn interrupt(&mut self, key: &ObjectKey) {
        // The entry `seen` itself may have been handled only in part.
        let whole = Place::end_of(LogIndex(self.seen.0.saturating_sub(1)));
        if let Some(object) = self.objects.get_mut(key).filter(|object| object.open) {
            let place = object.quiet_after.max(whole);
            for who in &object.followers {
                object.behind.entry(*who).or_insert(place);
            }
        }
    }

    /// The edge gets all messages of the object after the entry that it has seen.
    pub(super) fn continue_following(&mut self, key: &ObjectKey) {
        if let Some(object) = self.objects.get_mut(key) {
            object.quiet_after = Place::end_of(self.seen);
            self.recall(key);
        }
    }

    /// The log was lost, and its messages with it.
    pub(super) fn lose_messages(&mut self) {
        let mut followed = Vec::new();
        for (key, object) in &mut self.objects {
            object.quiet_after = Place::default();
            let start = Place::end_of(self.seen);
            object.behind = object.followers.iter().map(|who| (*who, start)).collect();
            followed.push((key.clone(), object.followers.iter().copied().collect()));
        }
        for (key, followers) in followed {
            self.mark(&key, followers, Mark::Missed);
        }
    }

    /// Sends a live message to the subscribers that are not behind.
    pub(super) fn send_message(&mut self, key: &ObjectKey, payload: &Bytes) {
        let place = Place {
            index: self.seen,
            ordinal: self.messages.get(key).copied().unwrap_or(0),
        };
        let Some(object) = self.objects.get_mut(key) else {
            return;
        };
        object.quiet_after = place;
        let to = if object.behind.is_empty() {
            object.subscriber_list()
        } else {
            let all = object.subscribers.iter().copied();
            all.filter(|who| !object.behind.contains_key(who)).collect()
        };
        self.deliver(key, &to, place, payload);
    }

    /// Sends a message to these subscribers, each with the version that it has.
    fn deliver(
        &mut self,
        key: &ObjectKey,
        to: &Arc<[SubscriberId]>,
        place: Place,
        payload: &Bytes,
    ) {
        let Some(object) = self.objects.get(key) else {
            return;
        };
        let mut push = |subscribers: Arc<[SubscriberId]>, version| {
            if subscribers.is_empty() {
                return;
            }
            let except = None;
            self.outputs.push_back(Output::Update {
                to: Recipients::Many {
                    subscribers,
                    except,
                },
                key: key.clone(),
                update: Arc::new(ObjectUpdate {
                    name: key.name.clone(),
                    kind: object.kind,
                    version,
                    events: vec![ObjectEvent::Send(payload.clone())],
                }),
                position: Position::at(self.log, place),
                is_operation: false,
            });
        };
        let lagging = object.lagging().filter(|who| to.binary_search(who).is_ok());
        let lagging: BTreeSet<SubscriberId> = lagging.collect();
        if lagging.is_empty() {
            return push(to.clone(), object.version());
        }
        let rest = to.iter().copied().filter(|who| !lagging.contains(who));
        push(rest.collect(), object.version());
        for who in lagging {
            push([who].into(), object.version_for(who));
        }
    }

    // ----- missing messages

    fn recall(&mut self, key: &ObjectKey) {
        if let Some(object) = self.objects.get_mut(key)
            && !object.behind.is_empty()
            && !std::mem::replace(&mut object.is_recalling, true)
        {
            self.recalls.waiting.push_back(key.clone());
        }
        self.recall_next();
    }

    /// Asks the origin for the missing messages of the next object.
    pub(super) fn recall_next(&mut self) {
        while self.link == Link::Attached
            && !self.recalls.is_asking
            && let Some(key) = self.recalls.waiting.front().cloned()
        {
            let object = self.objects.get(&key).filter(|object| object.open);
            let oldest = object.and_then(|object| object.behind.values().min().copied());
            match oldest {
                Some(_) if !self.probe.is_answered => return self.probe(),
                Some(after) => {
                    self.recalls.is_asking = true;
                    let request = ToOrigin::Recall { key, after };
                    self.outputs.push_back(Output::ToOrigin(request));
                }
                None => {
                    self.end_recall(Place::default(), Place::end_of(self.seen), &[]);
                }
            }
        }
    }

    /// The origin has sent the messages after `after`. No message after `complete_after` is missing.
    pub(super) fn recalled(
        &mut self,
        after: Place,
        complete_after: Place,
        messages: &[(Place, Bytes)],
    ) {
        if std::mem::take(&mut self.recalls.is_asking) {
            self.end_recall(after, complete_after, messages);
            self.recall_next();
        }
    }

    fn end_recall(&mut self, after: Place, complete_after: Place, messages: &[(Place, Bytes)]) {
        let Some(key) = self.recalls.waiting.pop_front() else {
            return;
        };
        let Some(object) = self.objects.get_mut(&key) else {
            return;
        };
        // An object that is being opened would miss the next live messages. It is recalled again when it is open.
        object.is_recalling = object.open && object.behind.values().any(|place| *place < after);
        if !object.open {
            return;
        }
        if object.is_recalling {
            self.recalls.waiting.push_back(key.clone());
        }
        let served: BTreeMap<SubscriberId, Place> =
            (object.behind.extract_if(.., |_, place| *place >= after)).collect();
        let before = |limit: Place| -> Arc<[SubscriberId]> {
            let earlier = served.iter().filter(|(_, place)| **place < limit);
            earlier.map(|(who, _)| *who).collect()
        };
        self.mark(&key, before(complete_after), Mark::Missed);
        let starts: BTreeSet<Place> = served.values().copied().collect();
        let mut starts = starts.into_iter().peekable();
        let mut to: Arc<[SubscriberId]> = Arc::default();
        for (place, payload) in messages {
            if std::iter::from_fn(|| starts.next_if(|start| start < place)).count() > 0 {
                to = before(*place);
            }
            self.deliver(&key, &to, *place, payload);
        }
        self.mark(&key, served.into_keys().collect(), self.passed());
    }

    // ----- stalls

    /// Call this when the edge has lost its origin, or that origin has gained or lost a leader.
    pub(super) fn watch_stall(&mut self, now: Instant) {
        if self.is_connected() {
            self.timers.cancel(&Timer::Stall);
            self.set_stalled(false);
        } else if !self.is_stalled && !self.timers.is_set(&Timer::Stall) && self.has_followers() {
            self.timers.set(Timer::Stall, now + limits::STALL_AFTER);
        }
    }

    pub(super) fn set_stalled(&mut self, is_stalled: bool) {
        if std::mem::replace(&mut self.is_stalled, is_stalled) == is_stalled {
            return;
        }
        let mark = match is_stalled {
            true => Mark::Stalled,
            false => Mark::Continued,
        };
        let followers = |(key, object): (&ObjectKey, &Object)| {
            (key.clone(), object.followers.iter().copied().collect())
        };
        for (key, to) in Vec::from_iter(self.objects.iter().map(followers)) {
            self.mark(&key, to, mark);
        }
    }

    fn has_followers(&self) -> bool {
        self.objects.values().any(|it| !it.followers.is_empty())
    }

    // ----- positions of quiet objects

    /// Keeps the followers' positions recent. The origin cannot rule out a gap after a position that is older than the messages it keeps.
    pub(super) fn renew_marks(&mut self, now: Instant) {
        if self.has_followers() {
            self.timers.set(Timer::Mark, now + limits::MARK_EVERY);
            self.recalls.is_mark_due = true;
            self.probe();
        }
    }

    pub(super) fn mark_all(&mut self) {
        if !std::mem::take(&mut self.recalls.is_mark_due) {
            return;
        }
        let mut due = Vec::new();
        for (key, object) in self.objects.iter_mut().filter(|(_, it)| it.open) {
            if std::mem::replace(&mut object.marked, self.seen) != self.seen {
                let all = object.followers.iter().copied();
                let current = all.filter(|who| !object.behind.contains_key(who));
                due.push((key.clone(), current.collect()));
            }
        }
        for (key, followers) in due {
            self.mark(&key, followers, self.passed());
        }
    }

    const fn passed(&self) -> Mark {
        Mark::Passed(Position::at(self.log, Place::end_of(self.seen)))
    }

    fn mark(&mut self, key: &ObjectKey, to: Arc<[SubscriberId]>, mark: Mark) {
        if let Some(object) = self.objects.get(key).filter(|_| !to.is_empty()) {
            self.outputs.push_back(Output::Mark {
                to,
                key: key.clone(),
                kind: object.kind,
                mark,
            });
        }
    }
}
