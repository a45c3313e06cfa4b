//! Access to single slots, for operations that the Raft log decides.

use model::{Epoch, LogIndex, ObjectKey, Policy, SessionId, SlotName, SlotOp, SlotValue};

use super::{Objects, by_whom, room};
use crate::object::ObjectChange;
use crate::object::slots::Batch;

impl Objects {
    /// From now on, batches cannot change presence slots.
    pub(crate) const fn reserve_presence_slots(&mut self) {
        self.has_presence = true;
    }

    /// The presence slots of all objects.
    pub(crate) fn presence_slots(&self) -> Vec<(ObjectKey, SlotName)> {
        let first = crate::object::presence_prefix();
        let mut found = Vec::new();
        for (key, object) in self.table.iter() {
            let slots = object.slots.range(&first..).map(|(slot, _)| slot);
            let slots = slots.take_while(|slot| crate::object::is_presence_slot(slot));
            found.extend(slots.map(|slot| (key.clone(), slot.clone())));
        }
        found
    }

    pub(crate) fn slot(&self, key: &ObjectKey, slot: &SlotName) -> Option<&SlotValue> {
        Some(&self.table.get(key)?.slots.get(slot)?.value)
    }

    /// What was noted about the slot's present value.
    pub(crate) fn list_values(&self, key: &ObjectKey, slot: &SlotName) -> Option<usize> {
        self.table.get(key)?.list_values.0.get(slot).copied()
    }

    /// Notes the number of AMF values in the slot's list, until the slot changes.
    pub(crate) fn note_list_values(&mut self, key: &ObjectKey, slot: &SlotName, values: usize) {
        if let Some(object) = self.table.get_mut(key) {
            object.list_values.0.insert(slot.clone(), values);
        }
    }

    /// Whether another session has locked the object.
    pub(crate) fn blocks(&self, key: &ObjectKey, session: SessionId) -> bool {
        let object = self.table.get(key);
        object.is_some_and(|object| object.lock.blocks(session))
    }

    /// Sets or removes a slot regardless of versions and locks. Returns the change, or the name of a limit.
    pub(crate) fn put_slot(
        &mut self,
        key: &ObjectKey,
        slot: SlotName,
        value: Option<SlotValue>,
        session: SessionId,
        index: LogIndex,
    ) -> Result<Option<(Epoch, ObjectChange)>, &'static str> {
        if value.is_some() {
            self.occupy(key)?;
        }
        let Some(object) = self.table.get_mut(key) else {
            return Ok(None);
        };
        let op = match value {
            Some(value) => SlotOp::Set { slot, value },
            None => SlotOp::Remove { slot },
        };
        let before = object.weight();
        let (room, of_whom) = room(self.bytes, &self.quotas, key);
        let written = object.write(&Batch {
            session,
            index,
            epoch: object.epoch,
            base: object.version,
            policy: Policy::LastWriterWins,
            ops: &[op],
            room,
            spares_presence: false,
        });
        let written = written.map_err(|limit| by_whom(limit, of_whom))?;
        let (epoch, after) = (object.epoch, object.weight());
        self.resize(key, before, after);
        Ok(written.change.map(|change| (epoch, change)))
    }
}
