//! The history of all objects, as the origins applied it. Client states are compared with it.
//!
//! Each written value and each message is unique in a run, so that it can be found again.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use ledger::effect::{ObjectChange, ObjectSync, StreamState};
use ledger::{Applied, Effect, claim, object};
use model::{Epoch, LogIndex, ObjectKey, SessionId, SlotName, SlotValue, StreamKey, Version};

use super::locks::Locks;

/// The slots of an object.
pub(super) type Slots = BTreeMap<SlotName, SlotValue>;

/// All that any origin applied.
#[derive(Debug, Default)]
pub(super) struct Truth {
    /// The effects of each entry.
    entries: BTreeMap<LogIndex, Applied>,
    /// The newest entry that `objects` includes.
    folded: LogIndex,
    /// Versions are used only once, also if an object is removed and created again.
    objects: BTreeMap<ObjectKey, BTreeMap<Version, Moment>>,
    streams: BTreeMap<StreamKey, StreamState>,
    /// The object and the version of each written value.
    written: BTreeMap<SlotValue, (ObjectKey, Version)>,
    /// The number of messages of each object.
    sent: BTreeMap<ObjectKey, usize>,
    /// The number of each message among those of its object.
    places: BTreeMap<Bytes, (ObjectKey, usize)>,
    /// The newest version of each object that was reported as written to a client.
    acknowledged: BTreeMap<ObjectKey, Version>,
    locks: Locks,
}

/// An object at one version.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Moment {
    epoch: Epoch,
    slots: Slots,
}

impl Truth {
    /// An origin applied an entry. Returns whether it is the first to do so.
    ///
    /// # Errors
    /// The entry had other effects at another origin, or contradicts earlier entries.
    pub(super) fn handle_applied(
        &mut self,
        who: impl std::fmt::Display,
        applied: &Applied,
        now: Duration,
    ) -> Result<bool, String> {
        if let Some(before) = self.entries.get(&applied.index) {
            if before != applied {
                return Err(format!(
                    "{who} applied entry {} with these effects:\n  {applied:?}\nand another origin with these:\n  {before:?}",
                    applied.index
                ));
            }
            return Ok(false);
        }
        if applied.index <= self.folded {
            return Err(format!(
                "{who} applied entry {}, which had no effects at another origin that has applied {}",
                applied.index, self.folded
            ));
        }
        self.folded = applied.index;
        self.entries.insert(applied.index, applied.clone());
        let located = |error| format!("{who}, entry {}: {error}", applied.index);
        for effect in &applied.effects {
            self.fold(effect).map_err(located)?;
        }
        self.locks.handle_applied(applied, now).map_err(located)?;
        Ok(true)
    }

    fn fold(&mut self, effect: &Effect) -> Result<(), String> {
        match effect {
            Effect::Object(object::Effect::Changed {
                key,
                epoch,
                by,
                change,
            }) => match change {
                ObjectChange::Slots {
                    version,
                    cleared,
                    slots,
                } => {
                    let past = self.objects.entry(key.clone()).or_default();
                    let last = past.last_key_value();
                    if last.is_some_and(|(last, _)| last >= version) {
                        return Err(format!("{key} changes to version {version} after {last:?}"));
                    }
                    let mut now = match last {
                        Some((_, before)) if before.epoch == *epoch && !cleared => {
                            before.slots.clone()
                        }
                        // It was cleared, or is new.
                        _ => Slots::new(),
                    };
                    for (slot, value) in slots {
                        match value {
                            Some(value) => now.insert(slot.clone(), value.clone()),
                            None => now.remove(slot),
                        };
                    }
                    past.insert(
                        *version,
                        Moment {
                            epoch: *epoch,
                            slots: now,
                        },
                    );
                    // The values of operations are not unique, and a clear sets presence slots again.
                    let is_written = |slot| by.is_some() && !object::is_presence_slot(slot);
                    for (_, value) in slots.iter().filter(|(slot, _)| is_written(slot)) {
                        let Some(value) = value else { continue };
                        let written = (key.clone(), *version);
                        if let Some(before) = self.written.insert(value.clone(), written) {
                            return Err(format!(
                                "{value:?} was written to {key} at version {version}, and before to {before:?}"
                            ));
                        }
                    }
                }
                ObjectChange::Send { payload } => {
                    let sent = self.sent.entry(key.clone()).or_default();
                    let place = (key.clone(), *sent);
                    if self.places.insert(payload.clone(), place).is_some() {
                        return Err(format!("a message of {key} was sent twice: {payload:?}"));
                    }
                    *sent += 1;
                }
            },
            Effect::Claim(claim::Effect::Stream { key, state }) => {
                let before = self.streams.entry(key.clone()).or_default();
                if state.epoch < before.epoch {
                    return Err(format!(
                        "the epoch of {key} changes from {} to {}",
                        before.epoch, state.epoch
                    ));
                }
                if state.epoch == before.epoch
                    && before.holder != state.holder
                    && state.holder.is_some()
                {
                    return Err(format!(
                        "epoch {} of {key} is held by {:?} and by {:?}",
                        state.epoch, before.holder, state.holder
                    ));
                }
                let origin = state.origin.as_ref().filter(|_| state.holder.is_none());
                if let Some(origin) = origin {
                    return Err(format!("{key} has media at {origin}, and no holder"));
                }
                *before = state.clone();
            }
            Effect::Answer { .. }
            | Effect::Claim(claim::Effect::Challenge { .. } | claim::Effect::Decided { .. })
            | Effect::Edge(_)
            | Effect::Access(_)
            | Effect::Tables(_)
            | Effect::Lease(_)
            | Effect::Object(object::Effect::Locked { .. } | object::Effect::Unlocked { .. }) => {}
        }
        Ok(())
    }

    /// Checks an origin's state of an object.
    ///
    /// # Errors
    /// The object has other slots at the same version elsewhere.
    pub(super) fn handle_state(
        &mut self,
        who: impl std::fmt::Display,
        key: &ObjectKey,
        sync: &ObjectSync,
    ) -> Result<(), String> {
        let moment = Moment {
            epoch: sync.epoch,
            slots: sync
                .slots
                .iter()
                .map(|(slot, value, _)| (slot.clone(), value.clone()))
                .collect(),
        };
        let past = self.objects.entry(key.clone()).or_default();
        let known = past.entry(sync.version).or_insert_with(|| moment.clone());
        if *known != moment {
            return Err(format!(
                "{who} has {key} at version {} as {moment:?}, and another origin as {known:?}",
                sync.version
            ));
        }
        Ok(())
    }

    /// The slots of an object at a version.
    #[must_use]
    pub(super) fn at(&self, key: &ObjectKey, version: Version) -> Option<&Slots> {
        Some(&self.objects.get(key)?.get(&version)?.slots)
    }

    /// The object and the version of a value, if it was written.
    #[must_use]
    pub(super) fn written(&self, value: &SlotValue) -> Option<&(ObjectKey, Version)> {
        self.written.get(value)
    }

    /// The number of a message among those of its object.
    #[must_use]
    pub(super) fn place_of(&self, key: &ObjectKey, payload: &Bytes) -> Option<usize> {
        let (object, place) = self.places.get(payload)?;
        (object == key).then_some(*place)
    }

    /// A value was reported as written to its client.
    pub(super) fn acknowledge(&mut self, value: &SlotValue) {
        if let Some((key, version)) = self.written.get(value) {
            let newest = self.acknowledged.entry(key.clone()).or_default();
            *newest = (*newest).max(*version);
        }
    }

    /// Checks a write under the optimistic policy. `seen` has the versions that the client had seen
    /// each time it sent the request.
    ///
    /// # Errors
    /// It replaced a value that the client had not seen.
    pub(super) fn check_seen(
        &self,
        name: &str,
        slot: &SlotName,
        value: &SlotValue,
        seen: &[Version],
    ) -> Result<(), String> {
        let Some((key, version)) = self.written.get(value) else {
            return Ok(());
        };
        // A repeated request may have been applied before: then the client had seen its own write.
        let Some(seen) = seen.iter().rev().find(|seen| *seen < version) else {
            return Err(format!(
                "{name} wrote {value:?} to {slot} of {key} at version {version}, which it had seen \
                 before"
            ));
        };
        let Some(past) = self.objects.get(key) else {
            return Ok(());
        };
        // A temporary object may have been removed and created again, without slots.
        let life = past.get(version).map(|moment| moment.epoch);
        let was = past.range(..version).next_back();
        let was = was.filter(|(_, moment)| Some(moment.epoch) == life);
        let Some(overwritten) = was.and_then(|(_, moment)| moment.slots.get(slot)) else {
            return Ok(());
        };
        let known = past.get(seen).and_then(|moment| moment.slots.get(slot));
        // The text follows the AMF0 header of the string, and begins with the writer's name.
        let own = overwritten.0.get(3..).unwrap_or_default();
        if known != Some(overwritten) && !own.starts_with(format!("{name}.").as_bytes()) {
            return Err(format!(
                "{name} had seen version {seen} of {key}, and its write of {value:?} to {slot} at \
                 version {version} replaced {overwritten:?}"
            ));
        }
        Ok(())
    }

    /// The newest version that was reported as written. Clients that open the object from now on must
    /// see at least this version.
    #[must_use]
    pub(super) fn acknowledged(&self, key: &ObjectKey) -> Version {
        self.acknowledged.get(key).copied().unwrap_or_default()
    }

    /// A client was told that it has a lock.
    ///
    /// # Errors
    /// There is no such lock, or another session has it.
    pub(super) fn handle_lock_reported(
        &mut self,
        key: &ObjectKey,
        token: u64,
        session: Option<SessionId>,
        name: &str,
    ) -> Result<(), String> {
        self.locks.handle_reported(key, token, session, name)
    }

    /// The greatest version of an object, and its slots.
    #[must_use]
    pub(super) fn newest(&self, key: &ObjectKey) -> Option<(Version, &Slots)> {
        let (version, moment) = self.objects.get(key)?.last_key_value()?;
        Some((*version, &moment.slots))
    }

    /// The number of entries with effects.
    #[must_use]
    pub(super) fn entries(&self) -> usize {
        self.entries.len()
    }
}
