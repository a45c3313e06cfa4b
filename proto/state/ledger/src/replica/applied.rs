//! Applied entries, as the origin sends them.

use std::collections::BTreeMap;
use std::time::Instant;

use model::object::{ObjectEvent, ObjectStatus};
use model::{Epoch, ObjectKey, SessionId, SlotOp, StreamKey, Version};

use super::interface::{Misbehaviour, Output, Recipients, SubscriberId};
use super::object::{Change, Transition};
use super::session::Content;
use super::timers::Timer;
use super::{Replica, events};
use crate::effect::{Answer, Applied, Effect, ObjectChange, ObjectSync, StreamState};
use crate::{claim, edge, object};

/// The session and number of a request.
type Asker = (SessionId, u64);

impl Replica {
    /// An entry was applied: all its effects that concern the edge.
    pub(super) fn applied(&mut self, applied: Applied, now: Instant) -> Result<(), Misbehaviour> {
        if applied.index <= self.seen {
            return Ok(());
        }
        self.seen = applied.index;
        self.messages.clear();
        let life = self.life.clone();
        if applied.effects.iter().any(
            |effect| matches!(effect, Effect::Edge(edge::Effect::Lost { edge }) if *edge == life),
        ) {
            self.begin_life(now);
            return Ok(());
        }

        // An answer is sent together with the change that it is about.
        let mut changing: Vec<Asker> = Vec::new();
        for effect in &applied.effects {
            if let Effect::Object(object::Effect::Changed { by: Some(by), .. }) = effect {
                changing.push(*by);
            }
        }
        changing.sort_unstable();
        let mut answers: BTreeMap<Asker, Answer> = BTreeMap::new();
        let mut effects = applied.effects;
        effects.retain(|effect| {
            if let Effect::Answer {
                to,
                session,
                seq,
                answer,
            } = effect
                && *to == life
                && (matches!(answer, Answer::Room(_))
                    || changing.binary_search(&(*session, *seq)).is_ok())
            {
                answers.insert((*session, *seq), answer.clone());
                return false;
            }
            true
        });
        for effect in effects {
            match effect {
                Effect::Answer {
                    to,
                    session,
                    seq,
                    answer,
                } => {
                    if to == self.life {
                        self.answered(session, seq, answer, now)?;
                    }
                }
                Effect::Object(object::Effect::Changed {
                    key,
                    epoch,
                    by,
                    change,
                }) => {
                    if matches!(change, ObjectChange::Send { .. }) {
                        *self.messages.entry(key.clone()).or_default() += 1;
                    }
                    let answer = by.and_then(|by| {
                        let answer = match answers.remove(&by) {
                            None if self.is_sending(by, &key, &change) => Some(Answer::Done),
                            answer => answer,
                        };
                        answer.map(|answer| (by, answer))
                    });
                    let earlier = self.outputs.len();
                    self.object_changed(&key, epoch, change, answer, now)?;
                    if by.is_none() {
                        self.mark_as_operation(&key, earlier);
                    }
                }
                Effect::Claim(claim::Effect::Stream { key, state }) => self.stream_is(key, state),
                Effect::Claim(claim::Effect::Challenge {
                    to,
                    epoch,
                    publication,
                    ..
                }) => {
                    if to == self.life {
                        self.challenged(publication, epoch);
                    }
                }
                Effect::Claim(claim::Effect::Decided {
                    to,
                    publication,
                    decision,
                    ..
                }) => {
                    if to == self.life {
                        self.claim_decided(publication, decision);
                    }
                }
                Effect::Edge(_)
                | Effect::Access(_)
                | Effect::Tables(_)
                | Effect::Lease(_)
                | Effect::Object(object::Effect::Locked { .. } | object::Effect::Unlocked { .. }) =>
                    {}
            }
        }
        for ((session, seq), answer) in answers {
            self.answered(session, seq, answer, now)?;
        }
        self.pump_own(now);
        Ok(())
    }

    /// Lets the update at this index of the outputs be combined with later ones, if all subscribers get it.
    fn mark_as_operation(&mut self, key: &ObjectKey, place: usize) {
        let count = self.objects.get(key).map(|object| object.subscribers.len());
        if let Some(Output::Update {
            to: Recipients::Many { subscribers, .. },
            is_operation,
            ..
        }) = self.outputs.get_mut(place)
        {
            *is_operation = Some(subscribers.len()) == count;
        }
    }

    fn object_changed(
        &mut self,
        key: &ObjectKey,
        epoch: Epoch,
        change: ObjectChange,
        answer: Option<(Asker, Answer)>,
        now: Instant,
    ) -> Result<(), Misbehaviour> {
        let held = self
            .objects
            .get_mut(key)
            .filter(|object| object.open)
            .and_then(|object| object.held.as_mut())
            .filter(|held| held.epoch == epoch);
        let Some(held) = held else {
            // It is being opened, and the opened state includes this.
            self.reopen(key);
            return match answer {
                Some(((session, seq), answer)) => self.answered(session, seq, answer, now),
                None => Ok(()),
            };
        };
        match change {
            ObjectChange::Slots {
                version,
                cleared,
                slots,
            } => {
                let before = held.version;
                if version > before {
                    held.apply(version, cleared, &slots);
                    let requester = answer
                        .as_ref()
                        .and_then(|((session, seq), _)| self.writer(*session, *seq, &slots));
                    self.notify_changes(key, before, cleared, slots, requester);
                }
                match answer {
                    Some(((session, seq), answer)) => self.answered(session, seq, answer, now),
                    None => Ok(()),
                }
            }
            ObjectChange::Send { payload } => {
                self.send_message(key, &payload);
                match answer {
                    Some(((session, seq), answer)) => self.send_decided(session, seq, answer, now),
                    None => Ok(()),
                }
            }
        }
    }

    /// Whether this is a message that a client here sent through another edge before. The client
    /// receives it like the others, which is its answer.
    fn is_sending(&self, (session, seq): Asker, key: &ObjectKey, change: &ObjectChange) -> bool {
        let Some(session) = self.sessions.get(&session) else {
            return false;
        };
        matches!(change, ObjectChange::Send { .. })
            && session.get(seq).is_some_and(|pending| {
                matches!(pending.content, Content::Send { .. }) && !session.is_behind(pending)
            })
            && session.requester(seq).is_some_and(|who| {
                let object = self.objects.get(key);
                object.is_some_and(|object| object.sent_to(who).is_some())
            })
    }

    /// The subscriber that learns these changes from the answer to its write. A client that has given a write up repeats its
    /// number with other content, and gets the changes like another's.
    fn writer(&self, session: SessionId, seq: u64, changes: &[Change]) -> Option<SubscriberId> {
        let session = self.sessions.get(&session)?;
        let is_cause = |op: &SlotOp| match op {
            SlotOp::Set { slot, .. } | SlotOp::Remove { slot } => {
                changes.first().is_some_and(|(changed, _)| changed == slot)
            }
            SlotOp::Clear => true,
        };
        match &session.get(seq)?.content {
            Content::Write { ops, .. } => {
                session.requester(seq).filter(|_| ops.iter().any(is_cause))
            }
            Content::Send { .. }
            | Content::Lock { .. }
            | Content::Unlock { .. }
            | Content::Void { .. }
            | Content::Edge(_) => None,
        }
    }

    /// Sends all subscribers changes, except the one that gets an answer.
    fn notify_changes(
        &mut self,
        key: &ObjectKey,
        before: Version,
        cleared: bool,
        slots: Vec<Change>,
        requester: Option<SubscriberId>,
    ) {
        let Some(object) = self.objects.get_mut(key) else {
            return;
        };
        if object.subscribers.is_empty() {
            return;
        }
        let mut writers = object.writers_of(&slots);
        writers.retain(|who| object.subscribers.contains(who) && requester != Some(*who));
        for who in &writers {
            object.leave_behind(*who, before, &slots);
        }
        writers.extend(object.lagging().filter(|who| requester != Some(*who)));
        let mut special = Vec::new();
        for who in &writers {
            let rest = slots
                .iter()
                .filter(|(slot, _)| !object.is_writing(*who, slot))
                .cloned()
                .map(events::change);
            let clear = cleared.then_some(ObjectEvent::Clear);
            special.push((*who, clear.into_iter().chain(rest).collect()));
        }
        let to = if writers.is_empty() {
            object.subscribers_except(requester)
        } else {
            Recipients::Many {
                subscribers: object
                    .subscribers
                    .iter()
                    .copied()
                    .filter(|who| !writers.contains(who))
                    .collect(),
                except: requester,
            }
        };
        if to.iter().next().is_some() {
            let clear = cleared.then_some(ObjectEvent::Clear);
            let events = clear
                .into_iter()
                .chain(slots.into_iter().map(events::change))
                .collect();
            self.notify(to, key, events);
        }
        for (who, rest) in special {
            self.notify(Recipients::One(who), key, rest);
        }
    }

    /// Updates the held state with what the edge missed.
    pub(super) fn catch_up(&mut self, key: &ObjectKey, sync: ObjectSync) {
        let Some(object) = self.objects.get_mut(key) else {
            return;
        };
        object.kind = sync.kind;
        let Some(held) = object.held.as_mut() else {
            return;
        };
        let before = held.version;
        match held.catch_up(sync) {
            Transition::Same => {}
            Transition::Changed(changes) => self.notify_changes(key, before, false, changes, None),
            Transition::Reset => {
                let all = held.all().collect();
                // After a lost log, epochs begin again: none of the former one is older.
                let before = Some(before).filter(|before| *before <= held.version);
                self.notify_changes(key, before.unwrap_or_default(), true, all, None);
            }
        }
    }

    /// Answers the subscriptions that can be answered.
    pub(super) fn settle_uses(&mut self, key: &ObjectKey, now: Instant) {
        while let Some(object) = self.objects.get_mut(key)
            && object.open
            && let Some(at) = object.uses.iter().position(|waiting| waiting.fresh)
            && let Some(waiting) = object.uses.remove(at)
        {
            self.uses_waiting -= 1;
            let Some(held) = &object.held else {
                continue;
            };
            if waiting.kind != object.kind {
                self.fail_use(&waiting, key, ObjectStatus::BadPersistence);
                continue;
            }
            let who = waiting.subscriber;
            let base = match held.since(object.kind, waiting.version) {
                Some(_) => waiting.version,
                None => Version(0),
            };
            let seen = (held.epoch, base);
            let events = events::accepted(held, object.kind, waiting.version);
            object.accept(who);
            self.notify(Recipients::One(who), key, events);
            if waiting.follows {
                self.begin_following(who, key, waiting.since, now);
            }
            self.release_writes(who, key, seen, now);
        }
        if self
            .objects
            .get(key)
            .is_some_and(|object| object.uses.is_empty())
        {
            self.timers.cancel(&Timer::Uses(key.clone().into()));
        }
        self.linger_if_unused(key, now);
    }

    /// Writes that waited for the client's subscription may be sent.
    fn release_writes(
        &mut self,
        who: SubscriberId,
        key: &ObjectKey,
        base: (Epoch, Version),
        now: Instant,
    ) {
        let Some(member) = self.subscribers.get(&who) else {
            return;
        };
        let Some(id) = member.session else {
            return;
        };
        if let Some(session) = self.sessions.get_mut(&id) {
            for pending in &mut session.requests {
                if let Content::Write {
                    key: about,
                    seen: seen @ None,
                    named,
                    ops,
                    ..
                } = &mut pending.content
                    && about == key
                {
                    *seen = Some((base.0, base.1.min(*named)));
                    if let Some(object) = self.objects.get_mut(key) {
                        object.begin_write(who, ops);
                    }
                }
            }
        }
        self.pump(id, now);
    }

    /// The object cannot be opened: its subscriptions end.
    pub(super) fn fail_object(&mut self, key: &ObjectKey, status: ObjectStatus, now: Instant) {
        let Some(mut object) = self.objects.remove(key) else {
            return;
        };
        self.timers.cancel(&Timer::Uses(key.clone().into()));
        self.uses_waiting -= object.uses.len();
        for waiting in std::mem::take(&mut object.uses) {
            self.fail_use(&waiting, key, status);
        }
        let (kind, version) = (object.kind, object.version());
        let to = object.subscribers_except(None);
        if to.iter().next().is_some() {
            self.notify_as(to, key, kind, version, vec![ObjectEvent::Status(status)]);
        }
        let blocked = object.take_blocked();
        for who in object.subscribers {
            self.drop_subscription(who, key, status);
        }
        for session in blocked {
            self.pump(session, now);
        }
    }

    /// The state of a stream.
    pub(super) fn stream_is(&mut self, key: StreamKey, state: StreamState) {
        if let Some(known) = self.followed.get_mut(&key)
            && known.as_ref() != Some(&state)
        {
            *known = Some(state.clone());
            self.outputs.push_back(Output::Stream { key, state });
        }
    }
}
