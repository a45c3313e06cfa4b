//! One object as the edge holds it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Instant;

use model::{Epoch, LogIndex, ObjectKind, SessionId, SlotName, SlotOp, SlotValue, Version};

use super::interface::{Position, Recipients, SubscriberId};
use super::readers::Interest;
use crate::effect::ObjectSync;
use crate::limits::TOMBSTONES_MAX;
use crate::wire::Place;

/// The newest change of a slot: its value, or its removal.
pub(super) type Change = (SlotName, Option<SlotValue>);

/// An object that has subscribers here, or had some a moment ago.
#[derive(Debug)]
pub(super) struct Object {
    /// The kind it has, or is requested with.
    pub(super) kind: ObjectKind,
    pub(super) interest: Interest,
    /// Whether the ledger has it open for this edge, and sends its changes. If not, it is being
    /// opened.
    pub(super) open: bool,
    /// The number of the request that opens it.
    pub(super) open_seq: u64,
    /// Its state. Every subscriber was sent all of it.
    pub(super) held: Option<Held>,
    /// Subscribers whose subscription was accepted.
    pub(super) subscribers: BTreeSet<SubscriberId>,
    /// Subscribers that wait for that, in order.
    pub(super) uses: VecDeque<Use>,
    /// The slots with unanswered changes by clients here, and the clients.
    writing: BTreeMap<SlotName, BTreeMap<SubscriberId, usize>>,
    /// Subscribers that were not sent changes of slots that they are writing. Until they are, they
    /// must not get a version that includes those: they may reconnect and state that they have it.
    lagging: BTreeMap<SubscriberId, Lag>,
    /// Sessions whose next request waits until the object is open. Their clients may have released
    /// it since.
    blocked: BTreeSet<SessionId>,
    /// `subscribers`, until one joins or leaves.
    recipients: Option<Arc<[SubscriberId]>>,
    /// The subscribers that must get every message.
    pub(super) followers: BTreeSet<SubscriberId>,
    /// The followers that wait for the messages after a place.
    pub(super) behind: BTreeMap<SubscriberId, Place>,
    /// The object has had no message since this place, as long as it is open.
    pub(super) quiet_after: Place,
    /// Whether the object is in the queue for the origin's messages.
    pub(super) is_recalling: bool,
    /// The entry whose position was last sent to all followers.
    pub(super) marked: LogIndex,
}

/// What a subscriber was not sent.
#[derive(Debug)]
struct Lag {
    /// The newest version of which it has everything.
    version: Version,
    slots: BTreeSet<SlotName>,
}

/// A subscription that waits for an answer.
#[derive(Debug)]
pub(super) struct Use {
    /// Unique in the edge.
    pub(super) number: u64,
    pub(super) subscriber: SubscriberId,
    pub(super) version: Version,
    pub(super) kind: ObjectKind,
    /// When it is refused; `None` if it waits as long as its client does.
    pub(super) due: Option<Instant>,
    /// Whether the held state, or the one that is about to be opened, includes everything that was
    /// acknowledged before the client subscribed.
    pub(super) fresh: bool,
    /// The number of the request that creates the object for this writer, until its answer.
    pub(super) creation: Option<u64>,
    /// Whether the client must get every message.
    pub(super) follows: bool,
    /// The position that such a client has reached elsewhere.
    pub(super) since: Option<Position>,
}

impl Object {
    pub(super) fn opening(kind: ObjectKind, interest: Interest) -> Self {
        Self {
            kind,
            interest,
            open: false,
            open_seq: 0,
            held: None,
            subscribers: BTreeSet::new(),
            uses: VecDeque::new(),
            writing: BTreeMap::new(),
            lagging: BTreeMap::new(),
            blocked: BTreeSet::new(),
            recipients: None,
            followers: BTreeSet::new(),
            behind: BTreeMap::new(),
            quiet_after: Place::default(),
            is_recalling: false,
            marked: LogIndex(0),
        }
    }

    /// The session's next request waits for the object.
    pub(super) fn blocked(&mut self, session: SessionId) {
        if !self.open {
            self.blocked.insert(session);
        }
    }

    /// Removes and returns the sessions that wait.
    pub(super) fn take_blocked(&mut self) -> BTreeSet<SessionId> {
        std::mem::take(&mut self.blocked)
    }

    /// Whether the ledger has this kind in place of the one that readers have asked for.
    pub(super) fn is_overruled(&self, kind: ObjectKind) -> bool {
        self.interest != Interest::Writing && self.kind != kind
    }

    pub(super) fn is_unused(&self) -> bool {
        self.subscribers.is_empty() && self.uses.is_empty()
    }

    pub(super) fn awaits(&self, subscriber: SubscriberId) -> bool {
        self.uses
            .iter()
            .any(|waiting| waiting.subscriber == subscriber)
    }

    pub(super) fn accept(&mut self, subscriber: SubscriberId) {
        self.lagging.remove(&subscriber);
        if self.subscribers.insert(subscriber) {
            self.recipients = None;
        }
    }

    /// The subscriber left the object.
    pub(super) fn release(&mut self, subscriber: SubscriberId) {
        self.lagging.remove(&subscriber);
        self.followers.remove(&subscriber);
        self.behind.remove(&subscriber);
        if self.subscribers.remove(&subscriber) {
            self.recipients = None;
        }
        self.uses.retain(|waiting| waiting.subscriber != subscriber);
    }

    /// The held state, if the subscriber was sent it.
    pub(super) fn sent_to(&self, subscriber: SubscriberId) -> Option<&Held> {
        self.held
            .as_ref()
            .filter(|_| self.subscribers.contains(&subscriber))
    }

    pub(super) fn version(&self) -> Version {
        self.held.as_ref().map_or(Version(0), |held| held.version)
    }

    /// The version that a subscriber has.
    pub(super) fn version_for(&self, subscriber: SubscriberId) -> Version {
        match self.lagging.get(&subscriber) {
            Some(lag) => lag.version,
            None => self.version(),
        }
    }

    /// The subscribers that have an older version than the others.
    pub(super) fn lagging(&self) -> impl Iterator<Item = SubscriberId> {
        self.lagging.keys().copied()
    }

    /// The subscriber is not sent some of these changes, which come after `before`.
    pub(super) fn leave_behind(
        &mut self,
        subscriber: SubscriberId,
        before: Version,
        changes: &[Change],
    ) {
        let slots = changes
            .iter()
            .map(|(slot, _)| slot)
            .filter(|slot| self.is_writing(subscriber, slot))
            .cloned()
            .collect::<Vec<_>>();
        let lag = self.lagging.entry(subscriber).or_insert_with(|| Lag {
            version: before,
            slots: BTreeSet::new(),
        });
        lag.slots.extend(slots);
    }

    /// All subscribers. The list is shared until one joins or leaves.
    pub(super) fn subscriber_list(&mut self) -> Arc<[SubscriberId]> {
        let list = || self.subscribers.iter().copied().collect();
        self.recipients.get_or_insert_with(list).clone()
    }

    /// All subscribers but one.
    pub(super) fn subscribers_except(&mut self, except: Option<SubscriberId>) -> Recipients {
        Recipients::Many {
            subscribers: self.subscriber_list(),
            except,
        }
    }

    // ----- pending writes

    /// The subscriber waits for an answer about these slots.
    pub(super) fn begin_write(&mut self, subscriber: SubscriberId, ops: &[SlotOp]) {
        for slot in ops.iter().filter_map(slot_of) {
            *self
                .writing
                .entry(slot.clone())
                .or_default()
                .entry(subscriber)
                .or_default() += 1;
        }
    }

    /// The answer has come.
    pub(super) fn end_write(&mut self, subscriber: SubscriberId, ops: &[SlotOp]) {
        for slot in ops.iter().filter_map(slot_of) {
            let Some(writers) = self.writing.get_mut(slot) else {
                continue;
            };
            if let Some(times) = writers.get_mut(&subscriber) {
                *times -= 1;
                if *times == 0 {
                    writers.remove(&subscriber);
                }
            }
            if writers.is_empty() {
                self.writing.remove(slot);
            }
        }
        // The answer has the current state of the slots that are not written any more.
        if let Some(mut lag) = self.lagging.remove(&subscriber) {
            lag.slots.retain(|slot| self.is_writing(subscriber, slot));
            if !lag.slots.is_empty() {
                self.lagging.insert(subscriber, lag);
            }
        }
    }

    /// The subscriber waits for no answers any more.
    pub(super) fn forget_writer(&mut self, subscriber: SubscriberId) {
        self.writing.retain(|_, writers| {
            writers.remove(&subscriber);
            !writers.is_empty()
        });
    }

    pub(super) fn is_writing(&self, subscriber: SubscriberId, slot: &SlotName) -> bool {
        self.writing
            .get(slot)
            .is_some_and(|writers| writers.contains_key(&subscriber))
    }

    /// The subscribers that wait for an answer about one of these slots. They are not sent the
    /// change: a player takes a change of a slot that it has asked to change for a refusal. The
    /// answer has the slot's current state.
    pub(super) fn writers_of(&self, changes: &[Change]) -> BTreeSet<SubscriberId> {
        if self.writing.is_empty() {
            return BTreeSet::new();
        }
        changes
            .iter()
            .filter_map(|(slot, _)| self.writing.get(slot))
            .flat_map(|writers| writers.keys().copied())
            .collect()
    }
}

fn slot_of(op: &SlotOp) -> Option<&SlotName> {
    match op {
        SlotOp::Set { slot, .. } | SlotOp::Remove { slot } => Some(slot),
        SlotOp::Clear => None,
    }
}

/// The state of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Held {
    pub(super) epoch: Epoch,
    pub(super) version: Version,
    pub(super) slots: BTreeMap<SlotName, (SlotValue, Version)>,
    /// Removed slots, with the version of their removal.
    removed: BTreeMap<SlotName, Version>,
    /// Removals up to this version are not remembered.
    forgotten: Version,
}

/// How a state became another.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Transition {
    /// It did not change.
    Same,
    /// These slots changed.
    Changed(Vec<Change>),
    /// It is another incarnation.
    Reset,
}

impl Held {
    pub(super) fn new(sync: ObjectSync) -> Self {
        Self {
            epoch: sync.epoch,
            version: sync.version,
            slots: sync
                .slots
                .into_iter()
                .map(|(slot, value, version)| (slot, (value, version)))
                .collect(),
            removed: sync.removed.into_iter().collect(),
            forgotten: sync.forgotten,
        }
    }

    pub(super) fn get(&self, slot: &SlotName) -> Option<&SlotValue> {
        self.slots.get(slot).map(|(value, _)| value)
    }

    /// One batch was applied.
    pub(super) fn apply(&mut self, version: Version, cleared: bool, slots: &[Change]) {
        self.version = version;
        if cleared {
            for slot in std::mem::take(&mut self.slots).into_keys() {
                self.removed.insert(slot, version);
            }
        }
        for (slot, value) in slots {
            if let Some(value) = value {
                self.removed.remove(slot);
                self.slots.insert(slot.clone(), (value.clone(), version));
            } else {
                self.slots.remove(slot);
                self.removed.insert(slot.clone(), version);
            }
        }
        self.forget();
    }

    /// Updates the state with what the ledger sent when the edge attached.
    pub(super) fn catch_up(&mut self, sync: ObjectSync) -> Transition {
        if sync.epoch != self.epoch {
            *self = Self::new(sync);
            return Transition::Reset;
        }
        if sync.version <= self.version {
            return Transition::Same;
        }
        if sync.reset {
            // The ledger has forgotten the removals and sent every slot. The old slots are known
            // here, so no subscriber must be reset.
            let old = std::mem::replace(self, Self::new(sync));
            let gone = old
                .slots
                .keys()
                .filter(|slot| !self.slots.contains_key(*slot))
                .map(|slot| (slot.clone(), None));
            let news = self
                .slots
                .iter()
                .filter(|(slot, (value, _))| old.get(slot) != Some(value))
                .map(|(slot, (value, _))| (slot.clone(), Some(value.clone())));
            return Transition::Changed(gone.chain(news).collect());
        }
        let mut changes = Vec::new();
        for (slot, version) in sync.removed {
            if self.slots.remove(&slot).is_some() {
                changes.push((slot.clone(), None));
            }
            self.removed.insert(slot, version);
        }
        for (slot, value, version) in sync.slots {
            self.removed.remove(&slot);
            changes.push((slot.clone(), Some(value.clone())));
            self.slots.insert(slot, (value, version));
        }
        self.version = sync.version;
        self.forgotten = self.forgotten.max(sync.forgotten);
        self.forget();
        Transition::Changed(changes)
    }

    /// The changes for a client with this version; `None` if it must be reset.
    pub(super) fn since(&self, kind: ObjectKind, version: Version) -> Option<Vec<Change>> {
        if kind == ObjectKind::Temporary
            || version == Version(0)
            || version > self.version
            || version < self.forgotten
        {
            return None;
        }
        let removed = self
            .removed
            .iter()
            .filter(|(_, at)| **at > version)
            .map(|(slot, _)| (slot.clone(), None));
        let changed = self
            .slots
            .iter()
            .filter(|(_, (_, at))| *at > version)
            .map(|(slot, (value, _))| (slot.clone(), Some(value.clone())));
        Some(removed.chain(changed).collect())
    }

    /// Every slot.
    pub(super) fn all(&self) -> impl Iterator<Item = Change> {
        self.slots
            .iter()
            .map(|(slot, (value, _))| (slot.clone(), Some(value.clone())))
    }

    /// Limits the number of removals: the older half is dropped, so that this is rare.
    fn forget(&mut self) {
        if self.removed.len() <= TOMBSTONES_MAX {
            return;
        }
        let mut versions: Vec<Version> = self.removed.values().copied().collect();
        versions.sort_unstable();
        if let Some(middle) = versions.get(versions.len() / 2) {
            self.forgotten = self.forgotten.max(*middle);
        }
        let forgotten = self.forgotten;
        self.removed.retain(|_, version| *version > forgotten);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn slot(name: &str) -> SlotName {
        SlotName::new(name).unwrap()
    }

    fn value(text: &'static str) -> SlotValue {
        SlotValue(Bytes::from_static(text.as_bytes()))
    }

    fn held() -> Held {
        Held::new(ObjectSync {
            epoch: Epoch(1),
            version: Version(1),
            kind: ObjectKind::Persistent,
            reset: true,
            slots: Vec::new(),
            removed: Vec::new(),
            forgotten: Version(0),
        })
    }

    #[test]
    fn a_client_with_a_version_gets_the_changes_since() {
        let mut held = held();
        held.apply(Version(2), false, &[(slot("a"), Some(value("1")))]);
        held.apply(Version(3), false, &[(slot("b"), Some(value("2")))]);
        held.apply(Version(4), false, &[(slot("a"), None)]);
        let kind = ObjectKind::Persistent;
        assert_eq!(
            held.since(kind, Version(2)),
            Some(vec![(slot("a"), None), (slot("b"), Some(value("2")))])
        );
        assert_eq!(held.since(kind, Version(4)), Some(vec![]));
        assert_eq!(held.since(kind, Version(5)), None, "from another life");
        assert_eq!(held.since(kind, Version(0)), None);
        assert_eq!(held.since(ObjectKind::Temporary, Version(2)), None);
    }

    #[test]
    fn a_client_with_less_than_the_forgotten_removals_is_reset() {
        let mut held = held();
        for n in 0..=u32::try_from(TOMBSTONES_MAX).unwrap() {
            let name = slot(&n.to_string());
            held.apply(Version(2 + n), false, &[(name, None)]);
        }
        assert!(held.removed.len() <= TOMBSTONES_MAX);
        assert_eq!(held.since(ObjectKind::Persistent, Version(3)), None);
        let newest = held.since(ObjectKind::Persistent, Version(1020)).unwrap();
        assert_eq!(newest.len(), 6);
    }

    #[test]
    fn a_reset_of_a_held_object_becomes_the_difference() {
        let mut old = held();
        old.apply(
            Version(2),
            false,
            &[
                (slot("a"), Some(value("1"))),
                (slot("b"), Some(value("1"))),
                (slot("c"), Some(value("1"))),
            ],
        );
        let mut new = old.clone();
        new.apply(
            Version(3),
            false,
            &[(slot("a"), None), (slot("b"), Some(value("2")))],
        );
        let transition = old.catch_up(ObjectSync {
            epoch: new.epoch,
            version: new.version,
            kind: ObjectKind::Persistent,
            reset: true,
            slots: new
                .slots
                .iter()
                .map(|(slot, (value, version))| (slot.clone(), value.clone(), *version))
                .collect(),
            removed: vec![(slot("a"), Version(3))],
            forgotten: Version(0),
        });
        assert_eq!(
            transition,
            Transition::Changed(vec![(slot("a"), None), (slot("b"), Some(value("2")))])
        );
        assert_eq!(old, new);
    }
}
