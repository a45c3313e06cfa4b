//! Applies operations to objects.

use std::collections::{BTreeMap, BTreeSet};

use model::{EdgeLife, Epoch, LogIndex, ObjectKey, SessionId, SlotName, SlotValue, Version};

use super::presence::{Member, Presence, Room};
use super::results::{Client, Results};
use super::{Action, Entry, Operation, Verdict, list, values, voters};
use crate::codec::Error;
use crate::codec::pieces::{PieceReader, PieceWriter};
use crate::object::{Effect, Event, Events, ObjectChange, Objects, presence_slot};
use crate::table::Table;
use crate::work::{OPERATION_NS, copying_ns};

/// The writer of all changes by operations. No client has this session, so a client can overwrite such a change only after it has seen the
/// change.
const NOBODY: SessionId = SessionId(0);

/// The state that operations need besides the objects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rooms {
    enabled: Option<LogIndex>,
    results: Results,
    presence: Presence,
}

/// [`Rooms`] as a snapshot holds them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Saved {
    pub(crate) enabled: Option<LogIndex>,
    results: Table<SessionId, Client>,
    presence: Table<ObjectKey, Room>,
}

/// The changes of one entry, combined for each object.
struct Changes<'a> {
    objects: &'a mut Objects,
    events: &'a mut Events,
    combined: BTreeMap<ObjectKey, Combined>,
}

#[derive(Default)]
struct Combined {
    epoch: Epoch,
    version: Version,
    cleared: bool,
    slots: BTreeMap<SlotName, Option<SlotValue>>,
}

impl Rooms {
    pub(crate) const fn enabled(&self) -> Option<LogIndex> {
        self.enabled
    }

    /// The lost edges whose clients are still present.
    pub(crate) const fn orphans(&self) -> &BTreeSet<EdgeLife> {
        self.presence.orphans()
    }

    /// An edge is lost. Its clients stay present until [`Entry::Expire`], so that they can reconnect.
    pub(crate) fn lose(&mut self, edge: &EdgeLife) {
        self.presence.lose(edge);
    }

    pub(crate) fn apply(&mut self, entry: &Entry, objects: &mut Objects, events: &mut Events) {
        match entry {
            Entry::Enable if self.enabled.is_none() => {
                self.enabled = Some(events.index);
                objects.reserve_presence_slots();
                // Clients of an earlier edge could write such slots, with any identity.
                let forged = objects.presence_slots();
                let mut changes = Changes::new(objects, events);
                for (key, slot) in forged {
                    let _ = changes.put(&key, slot, None);
                }
                changes.finish();
            }
            Entry::Expire(edge) if self.orphans().contains(edge) => {
                let mut changes = Changes::new(objects, events);
                for (key, client) in self.presence.at(edge) {
                    self.remove_member(&key, client, &mut changes);
                }
                changes.finish();
            }
            Entry::Enable | Entry::Expire(_) => {}
        }
    }

    /// Applies the operations of an edge.
    pub(crate) fn operate(
        &mut self,
        operations: &[Operation],
        edge: &EdgeLife,
        objects: &mut Objects,
        events: &mut Events,
    ) -> Vec<Verdict> {
        if self.enabled.is_none() {
            return vec![Verdict::NotOpen; operations.len()];
        }
        let mut changes = Changes::new(objects, events);
        let verdicts = operations.iter();
        let verdicts = verdicts.map(|operation| self.apply_once(operation, edge, &mut changes));
        let verdicts = verdicts.collect();
        changes.finish();
        verdicts
    }

    fn apply_once(
        &mut self,
        operation: &Operation,
        edge: &EdgeLife,
        changes: &mut Changes<'_>,
    ) -> Verdict {
        let Operation { client, number, .. } = *operation;
        if operation.first.is_some()
            && let Some(verdict) = self.results.get(client, number)
        {
            return verdict;
        }
        let (Ok(verdict) | Err(verdict)) = self.perform(operation, edge, changes);
        if let Some(first) = operation.first
            && !matches!(verdict, Verdict::Locked | Verdict::NotOpen)
        {
            let index = changes.events.index;
            self.results.insert(client, first..=number, verdict, index);
        }
        verdict
    }

    fn perform(
        &mut self,
        operation: &Operation,
        edge: &EdgeLife,
        changes: &mut Changes<'_>,
    ) -> Result<Verdict, Verdict> {
        let Operation {
            ref key,
            client,
            number,
            ..
        } = *operation;
        changes.events.work_ns += OPERATION_NS;
        let opened_by = changes.objects.opened_by(key);
        if operation.action.needs_open() && !opened_by.is_some_and(|all| all.contains(edge)) {
            return Err(Verdict::NotOpen);
        }
        let member = self.presence.get(key, client);
        let is_overtaken = member.is_some_and(|member| member.number > number);
        // An edge speaks only for the clients that are connected to it, in this life or an earlier one.
        let own = member.filter(|member| !is_overtaken && member.edge.edge == edge.edge);
        match &operation.action {
            Action::Increment { slot, by } => {
                return changes.increment(operation, slot, (*by).into());
            }
            Action::Append { slot, item, max } => {
                return changes.append(operation, slot, item, *max);
            }
            Action::Remove { slot, pattern } => return changes.remove(operation, slot, pattern),
            Action::Put { slot, value } => {
                changes.check_writable(operation, slot)?;
                changes.put(key, slot.clone(), value.clone())?;
            }
            Action::Vote { poll, slot, voter } => {
                return changes.vote(operation, poll, slot, *voter);
            }
            Action::EndPoll(poll) => changes.end_poll(operation, poll)?,
            Action::Enter(_) | Action::Leave if is_overtaken => {}
            Action::Enter(value) => {
                let slot = presence_slot(client);
                let bytes = (slot.as_str().len() + value.0.len()) as u64;
                if !self.presence.has_room(key, client, bytes) {
                    let limit = "presence in the object";
                    return Err(Verdict::Full { limit });
                }
                changes.put(key, slot, Some(value.clone()))?;
                let edge = edge.clone();
                let member = Member {
                    edge,
                    number,
                    bytes,
                };
                self.presence.insert(key, client, member);
            }
            Action::Depart if own.is_none() => {}
            Action::Leave | Action::Depart => self.remove_member(key, client, changes),
            Action::Adopt => {
                if let Some(mut member) = own.cloned() {
                    member.edge = edge.clone();
                    self.presence.insert(key, client, member);
                }
            }
        }
        Ok(Verdict::Done)
    }

    fn remove_member(&mut self, key: &ObjectKey, client: SessionId, changes: &mut Changes<'_>) {
        self.presence.remove(key, client);
        // No limit refuses a removal.
        let _ = changes.put(key, presence_slot(client), None);
    }

    pub(crate) fn save(&self) -> Saved {
        Saved {
            enabled: self.enabled,
            results: self.results.all().clone(),
            presence: self.presence.all().clone(),
        }
    }

    pub(crate) fn restored(saved: Saved, is_registered: impl Fn(&EdgeLife) -> bool) -> Self {
        Self {
            enabled: saved.enabled,
            results: Results::restored(saved.results),
            presence: Presence::restored(saved.presence, is_registered),
        }
    }
}

impl<'a> Changes<'a> {
    const fn new(objects: &'a mut Objects, events: &'a mut Events) -> Self {
        Self {
            objects,
            events,
            combined: BTreeMap::new(),
        }
    }

    fn increment(
        &mut self,
        operation: &Operation,
        slot: &SlotName,
        by: f64,
    ) -> Result<Verdict, Verdict> {
        self.check_writable(operation, slot)?;
        let (value, sum) = values::increment(self.objects.slot(&operation.key, slot), by)?;
        self.put(&operation.key, slot.clone(), Some(value))?;
        Ok(Verdict::Number(sum.into()))
    }

    fn append(
        &mut self,
        operation: &Operation,
        slot: &SlotName,
        item: &SlotValue,
        max: u32,
    ) -> Result<Verdict, Verdict> {
        self.check_writable(operation, slot)?;
        let (key, objects) = (&operation.key, &*self.objects);
        let before = (objects.slot(key, slot), objects.list_values(key, slot));
        let after = list::append(before, item, max, &mut self.events.work_ns)?;
        self.events.work_ns += copying_ns(after.value.0.len());
        self.put(key, slot.clone(), Some(after.value))?;
        if let Some(values) = after.values {
            self.objects.note_list_values(key, slot, values);
        }
        Ok(Verdict::Number(after.length.into()))
    }

    fn remove(
        &mut self,
        operation: &Operation,
        slot: &SlotName,
        pattern: &SlotValue,
    ) -> Result<Verdict, Verdict> {
        self.check_writable(operation, slot)?;
        let Some(before) = self.objects.slot(&operation.key, slot) else {
            return Ok(Verdict::Number(0.0.into()));
        };
        let (after, removed) = values::remove(before, pattern, &mut self.events.work_ns)?;
        if removed > 0 {
            self.put(&operation.key, slot.clone(), Some(after))?;
        }
        Ok(Verdict::Number(f64::from(removed).into()))
    }

    fn vote(
        &mut self,
        operation: &Operation,
        poll: &SlotName,
        slot: &SlotName,
        voter: u64,
    ) -> Result<Verdict, Verdict> {
        self.check_writable(operation, poll)?;
        let key = &operation.key;
        let bucket = voters::bucket(poll, voter).filter(|_| self.objects.slot(key, poll).is_some());
        let bucket = bucket.ok_or(Verdict::WrongType)?;
        let before = self.objects.slot(key, &bucket).cloned();
        let Some(after) = voters::add(before.as_ref(), voter)? else {
            return Ok(Verdict::Number(0.0.into()));
        };
        self.events.work_ns += OPERATION_NS + copying_ns(after.0.len());
        self.put(key, bucket.clone(), Some(after))?;
        if let Err(refusal) = self.increment(operation, slot, 1.0) {
            self.put(key, bucket, before)?;
            return Err(refusal);
        }
        Ok(Verdict::Number(1.0.into()))
    }

    fn end_poll(&mut self, operation: &Operation, poll: &SlotName) -> Result<(), Verdict> {
        self.check_writable(operation, poll)?;
        for slot in voters::buckets(poll).chain([poll.clone()]) {
            if self.objects.slot(&operation.key, &slot).is_some() {
                self.events.work_ns += OPERATION_NS;
                self.put(&operation.key, slot, None)?;
            }
        }
        Ok(())
    }

    fn check_writable(&self, operation: &Operation, slot: &SlotName) -> Result<(), Verdict> {
        if crate::object::is_presence_slot(slot) {
            return Err(Verdict::WrongType);
        }
        let session = operation.session.unwrap_or(NOBODY);
        match self.objects.blocks(&operation.key, session) {
            true => Err(Verdict::Locked),
            false => Ok(()),
        }
    }

    fn put(
        &mut self,
        key: &ObjectKey,
        slot: SlotName,
        value: Option<SlotValue>,
    ) -> Result<(), Verdict> {
        let index = self.events.index;
        let written = self.objects.put_slot(key, slot, value, NOBODY, index);
        let written = written.map_err(|limit| Verdict::Full { limit })?;
        if let Some((
            epoch,
            ObjectChange::Slots {
                version,
                cleared,
                slots,
            },
        )) = written
        {
            let combined = self.combined.entry(key.clone()).or_default();
            if cleared {
                combined.cleared = true;
                combined.slots.clear();
            }
            (combined.epoch, combined.version) = (epoch, version);
            combined.slots.extend(slots);
        }
        Ok(())
    }

    fn finish(self) {
        for (key, combined) in self.combined {
            self.objects.remove_if_unused(&key, self.events);
            self.events.all.push(Event::Effect(Effect::Changed {
                key,
                epoch: combined.epoch,
                by: None,
                change: ObjectChange::Slots {
                    version: combined.version,
                    cleared: combined.cleared,
                    slots: combined.slots.into_iter().collect(),
                },
            }));
        }
    }
}

impl Saved {
    pub(crate) fn write<E>(&self, out: &mut PieceWriter<'_, E>) -> Result<(), E> {
        out.put(&self.enabled.unwrap_or_default())?;
        out.rows(self.results.len(), self.results.iter())?;
        out.rows(self.presence.len(), self.presence.iter())
    }

    pub(crate) fn read(from: &mut PieceReader<'_>) -> Result<Self, Error> {
        let mut read = Self {
            enabled: Some(from.take()?),
            ..Self::default()
        };
        from.rows(|id, client| drop(read.results.insert(id, client)))?;
        from.rows(|key, room| drop(read.presence.insert(key, room)))?;
        Ok(read)
    }
}
