//! The encoding of objects.

use model::Version;

use super::lock::{Lock, LockQueue, Waiting};
use super::slots::{Object, Slot, Stamp};
use super::tombstones::Tombstone;
use super::{Answer, Effect, ObjectChange, ObjectSync, Request};
use crate::codec::{Coded, Error, Reader, layout, put_several};
use crate::limits::{BATCH_OPS_MAX, COMMAND_BYTES_MAX, LOCK_QUEUE_MAX, SLOTS_MAX};

layout! {
    enum Request {
        1 => Open { key, kind, have },
        2 => Close { key },
        9 => Batch { key, epoch, base, policy, ops: several(BATCH_OPS_MAX) },
        10 => Send { key, payload: bytes(COMMAND_BYTES_MAX) },
        11 => Lock { key, lease_ms },
        12 => Unlock { key },
        16 => Watch { key, kind, have },
    }
    enum Answer {
        1 => Opened(sync),
        2 => OtherKind { kind },
        4 => Written { version, refused: several(BATCH_OPS_MAX) },
        5 => NotOpen,
        6 => Locked { token },
        7 => NotLocked,
    }
    enum Effect {
        1 => Changed { key, epoch, by, change },
        6 => Locked { key, token, lease_ms },
        7 => Unlocked { key, token },
    }
    enum ObjectChange {
        0 => Slots { version, cleared, slots: several(SLOTS_MAX + BATCH_OPS_MAX) },
        1 => Send { payload: bytes(COMMAND_BYTES_MAX) },
    }
    struct ObjectSync {
        epoch,
        version,
        kind,
        reset,
        slots: several(SLOTS_MAX),
        removed: several(SLOTS_MAX),
        forgotten,
    }
    struct Slot { value, stamp }
    struct Stamp { version, by }
    struct Lock { session, token, depth, lease_ms }
    struct Waiting { session, seq, request }
    struct Tombstone { version, at }
}

impl Coded for Object {
    fn put(&self, to: &mut Vec<u8>) {
        self.kind.put(to);
        self.epoch.put(to);
        self.version.put(to);
        self.born.put(to);
        self.pruned.put(to);
        self.cleared.put(to);
        self.slots.put(to);
        self.removed.put(to);
        self.opened.put(to);
        self.lock.put(to);
    }
    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        let mut object = Self::new(Coded::take(from)?, Coded::take(from)?, Version::take(from)?);
        object.born = Coded::take(from)?;
        object.pruned = Coded::take(from)?;
        object.cleared = Coded::take(from)?;
        object.slots = Coded::take(from)?;
        object.removed = Coded::take(from)?;
        object.opened = Coded::take(from)?;
        object.lock = Coded::take(from)?;
        let stamps = object.slots.values().map(|slot| slot.stamp);
        let mut stamps = stamps.chain(object.removed.values().copied());
        if object.forgotten() > object.version || stamps.any(|stamp| stamp.version > object.version)
        {
            return Err(Error::Contradiction("a version from the future"));
        }
        object.weigh();
        Ok(object)
    }
}

impl Coded for LockQueue {
    fn put(&self, to: &mut Vec<u8>) {
        self.newest_token().put(to);
        self.held().copied().put(to);
        put_several(to, self.queue().iter());
    }
    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        Self::restored(
            Coded::take(from)?,
            Coded::take(from)?,
            from.several("waiting requests", LOCK_QUEUE_MAX)?,
        )
        .ok_or(Error::Contradiction("requests wait for a free lock"))
    }
}
