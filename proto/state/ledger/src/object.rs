//! Shared objects: slots with versions, messages to all subscribers, and locks.

mod codec;
mod kept;
mod lock;
mod objects;
mod quotas;
mod slots;
mod tombstones;

use bytes::Bytes;
use model::{
    Epoch, LogIndex, ObjectKey, ObjectKind, Policy, SessionId, SlotName, SlotOp, SlotValue, Version,
};

use crate::outcome::{Audience, Outcome};

pub(crate) use kept::Kept;
pub(crate) use objects::{Objects, Saved};

/// Begins the name of a presence slot. The client's public ID follows.
const PRESENCE: &str = "selvage.presence:";

/// The slot that a present client has.
#[must_use]
pub fn presence_slot(client: SessionId) -> SlotName {
    let name = SlotName::new(&format!("{PRESENCE}{client}"));
    name.unwrap_or_else(|_| unreachable!("the name has 49 bytes"))
}

/// Sorts before all presence slots.
fn presence_prefix() -> SlotName {
    SlotName::new(PRESENCE).unwrap_or_else(|_| unreachable!("the name has 17 bytes"))
}

/// Whether only presence can change this slot.
#[must_use]
pub fn is_presence_slot(slot: &SlotName) -> bool {
    slot.as_str().starts_with(PRESENCE)
}

/// What is requested of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// By an edge in its own session: it has at least one subscriber of the object. Creates the
    /// object if there is none.
    Open {
        /// The object.
        key: ObjectKey,
        /// The kind that it must have, or is created with.
        kind: ObjectKind,
        /// What the edge, or its subscriber, already has of it.
        have: Option<(Epoch, Version)>,
    },
    /// As [`Self::Open`], for subscribers that may only read. If there is no such object, the edge gets a *vacant* one: an empty
    /// placeholder that takes nothing of the writers' quotas, and whose kind the first writer overrules.
    Watch {
        /// The object.
        key: ObjectKey,
        /// The kind that the subscribers expect.
        kind: ObjectKind,
        /// What the edge already has of the object.
        have: Option<(Epoch, Version)>,
    },
    /// By an edge in its own session: it has no subscriber of the object any more.
    Close {
        /// The object.
        key: ObjectKey,
    },
    /// By a client: changes of one object, all in one version.
    Batch {
        /// The object.
        key: ObjectKey,
        /// The incarnation that the client has seen.
        epoch: Epoch,
        /// The version that it has seen.
        base: Version,
        /// What happens to slots that others changed since.
        policy: Policy,
        /// In order.
        ops: Vec<SlotOp>,
    },
    /// By a client: a message to all subscribers, ordered with the changes.
    Send {
        /// The object.
        key: ObjectKey,
        /// The handler and its arguments as they were received: AMF values.
        payload: Bytes,
    },
    /// By a client: locks the object for its session; changes by others wait. Locks nest.
    Lock {
        /// The object.
        key: ObjectKey,
        /// The longest time, in milliseconds, as the leader counts.
        lease_ms: u32,
    },
    /// By a client: gives back one level of the lock.
    Unlock {
        /// The object.
        key: ObjectKey,
    },
}

impl Request {
    /// The object.
    #[must_use]
    pub fn key(&self) -> &ObjectKey {
        match self {
            Self::Open { key, .. }
            | Self::Watch { key, .. }
            | Self::Close { key }
            | Self::Batch { key, .. }
            | Self::Send { key, .. }
            | Self::Lock { key, .. }
            | Self::Unlock { key } => key,
        }
    }
}

/// Results that only these requests have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Open: the state of the object.
    Opened(ObjectSync),
    /// Open: the object is of the other kind.
    OtherKind {
        /// Its kind.
        kind: ObjectKind,
    },
    /// Batch: applied, but for what was refused.
    Written {
        /// The object's version after it, whether or not it changed by it.
        version: Version,
        /// Places in `ops` that were refused, because another session wrote first. Ascending.
        refused: Vec<u16>,
    },
    /// Batch, Send, Lock, Unlock: the edge does not have the object open.
    NotOpen,
    /// Lock: the session has it.
    Locked {
        /// The lock.
        token: u64,
    },
    /// Unlock: the session does not have it, or no longer.
    NotLocked,
}

/// What happens to objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It changed, for all edges that have it open.
    Changed {
        /// The object.
        key: ObjectKey,
        /// Its incarnation.
        epoch: Epoch,
        /// The request that changed it; its answer is in the same
        /// [`Applied`](crate::Applied). A request that waited for a lock is answered when
        /// it is applied. `None` for [operations](crate::room).
        by: Option<(SessionId, u64)>,
        /// The change.
        change: ObjectChange,
    },
    /// For the leader: a lock was taken, and its lease begins.
    Locked {
        /// The object.
        key: ObjectKey,
        /// The lock.
        token: u64,
        /// Milliseconds.
        lease_ms: u32,
    },
    /// For the leader: a lock was given back.
    Unlocked {
        /// The object.
        key: ObjectKey,
        /// The lock.
        token: u64,
    },
}

/// What happens to objects while an entry of the log is applied.
#[derive(Debug)]
pub(crate) struct Events {
    /// The entry.
    pub(crate) index: LogIndex,
    /// In order.
    pub(crate) all: Vec<Event>,
    /// See [`work`](crate::work).
    pub(crate) work_ns: u64,
}

/// One event.
#[derive(Debug)]
pub(crate) enum Event {
    /// For the edges, or the leader.
    Effect(Effect),
    /// A request that waited for a lock was carried out. Its effects follow.
    Answered {
        session: SessionId,
        seq: u64,
        outcome: Outcome<Answer>,
    },
}

/// How an object changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ObjectChange {
    /// One batch, in one version.
    ///
    /// When an object's versions are used up, the effect has a greater epoch than the one
    /// before it and `cleared`, and has every slot: a new incarnation begins.
    Slots {
        /// The version after it.
        version: Version,
        /// Whether all slots were removed first.
        cleared: bool,
        /// The slots' new values; `None` is removed. Each slot once, in the order of the batch's
        /// last operation on it.
        slots: Vec<(SlotName, Option<SlotValue>)>,
    },
    /// A message to all subscribers. The version does not change.
    Send {
        /// The handler and its arguments.
        payload: Bytes,
    },
}

/// The state of an object for a reader that has a part of it, or nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectSync {
    /// Its incarnation.
    pub epoch: Epoch,
    /// Its version.
    pub version: Version,
    /// Its kind.
    pub kind: ObjectKind,
    /// The reader must drop what it has: `slots` is everything.
    pub reset: bool,
    /// Slots that are new or have changed, each with the version of its last change.
    pub slots: Vec<(SlotName, SlotValue, Version)>,
    /// Slots that were removed since, each with the version of its removal. With `reset`
    /// they serve readers that have a part: nothing newer than `forgotten` is missing.
    pub removed: Vec<(SlotName, Version)>,
    /// Removals up to this version are not remembered: readers with less must be reset.
    pub forgotten: Version,
}

/// What operators learn of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary<'a> {
    /// The object.
    pub key: &'a ObjectKey,
    /// Its kind.
    pub kind: ObjectKind,
    /// Its version.
    pub version: Version,
    /// How many slots it has.
    pub slots: usize,
    /// How many edges use it. Origins that run scripts count as edges.
    pub edges: usize,
}

impl Events {
    pub(crate) fn new(index: LogIndex) -> Self {
        Self {
            index,
            all: Vec::new(),
            work_ns: 0,
        }
    }

    fn push(&mut self, effect: Effect) {
        self.all.push(Event::Effect(effect));
    }
}

impl Effect {
    pub(crate) fn audience(&self) -> Audience<'_> {
        match self {
            Self::Changed { key, .. } => Audience::Object(key),
            Self::Locked { .. } | Self::Unlocked { .. } => Audience::Origins,
        }
    }
}
