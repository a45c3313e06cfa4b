//! Decides which slots each cluster is owed, and which cluster reads come from.

use std::collections::BTreeMap;
use std::time::Instant;

use model::{ObjectKind, ObjectName, SlotName, SlotValue};

use crate::Error;
use crate::multi::SoOutcome;
use crate::sync::Data;

/// The shared objects of a [`MirrorConnection`](super::MirrorConnection).
#[derive(Debug)]
pub(super) struct Objects {
    clusters: usize,
    all: BTreeMap<ObjectName, Object>,
    last_write: u64,
}

#[derive(Debug)]
struct Object {
    kind: ObjectKind,
    /// The last value that the program has set in each slot.
    wanted: BTreeMap<SlotName, Option<SlotValue>>,
    copies: Vec<Copy>,
    /// The cluster that reads come from, and the version of the snapshot that the program got of it.
    reader: Option<(usize, u32)>,
}

/// An object at one cluster.
#[derive(Clone, Debug, Default)]
struct Copy {
    subscribed_since: Option<Instant>,
    /// The slots whose last value the cluster has neither confirmed nor refused, with the write that is under way.
    owed: BTreeMap<SlotName, Option<u64>>,
}

impl Objects {
    pub(super) const fn new(clusters: usize) -> Self {
        Self {
            clusters,
            all: BTreeMap::new(),
            last_write: 0,
        }
    }

    pub(super) fn open(&mut self, name: &ObjectName, kind: ObjectKind) -> Result<(), Error> {
        let object = self.all.entry(name.clone()).or_insert_with(|| Object {
            kind,
            wanted: BTreeMap::new(),
            copies: vec![Copy::default(); self.clusters],
            reader: None,
        });
        (object.kind == kind).ok_or_else(|| Error::InUse(name.to_string()))
    }

    pub(super) fn names(&self) -> Vec<(ObjectName, ObjectKind)> {
        self.all
            .iter()
            .map(|(name, it)| (name.clone(), it.kind))
            .collect()
    }

    pub(super) fn set(
        &mut self,
        name: &ObjectName,
        slot: &SlotName,
        value: Option<SlotValue>,
    ) -> Result<(), Error> {
        self.get(name)?.wanted.insert(slot.clone(), value);
        Ok(())
    }

    pub(super) fn wanted(&self, name: &ObjectName, slot: &SlotName) -> Option<SlotValue> {
        self.all.get(name)?.wanted.get(slot)?.clone()
    }

    /// Returns the number of the write.
    pub(super) fn begin_write(
        &mut self,
        cluster: usize,
        name: &ObjectName,
        slot: &SlotName,
    ) -> u64 {
        self.last_write += 1;
        if let Some(object) = self.all.get_mut(name) {
            object.copies[cluster]
                .owed
                .insert(slot.clone(), Some(self.last_write));
        }
        self.last_write
    }

    /// Without an outcome, the write was not sent.
    pub(super) fn end_write(
        &mut self,
        cluster: usize,
        (name, slot): (&ObjectName, &SlotName),
        number: u64,
        outcome: Option<&SoOutcome>,
    ) {
        let owed = self
            .all
            .get_mut(name)
            .map(|it| &mut it.copies[cluster].owed);
        let Some(owed) = owed.filter(|it| it.get(slot) == Some(&Some(number))) else {
            return;
        };
        let is_final = match outcome {
            Some(SoOutcome::Success { .. } | SoOutcome::Reject { .. }) => true,
            Some(SoOutcome::Refused { code }) => code != "SharedObject.Unavailable",
            Some(SoOutcome::Undecided | SoOutcome::Unreachable | SoOutcome::Replaced) | None => {
                false
            }
        };
        match is_final {
            true => owed.remove(slot),
            false => owed.insert(slot.clone(), None),
        };
    }

    /// Takes since when a cluster delivers an object. Returns whether [`Self::handle_snapshot`] must follow.
    pub(super) fn handle_subscription(
        &mut self,
        cluster: usize,
        name: &ObjectName,
        since: Option<Instant>,
    ) -> bool {
        let Ok(object) = self.get(name) else {
            return false;
        };
        let before = std::mem::replace(&mut object.copies[cluster].subscribed_since, since);
        let is_lost = |(reader, _): (usize, u32)| object.copies[reader].subscribed_since.is_none();
        since.is_some() && (since != before || object.reader.is_none_or(is_lost))
    }

    /// A cluster that lacks a slot has lost it. Values that others have written stay. Returns whether reads now begin at this cluster.
    pub(super) fn handle_snapshot(
        &mut self,
        cluster: usize,
        name: &ObjectName,
        data: &Data,
    ) -> bool {
        let Ok(object) = self.get(name) else {
            return false;
        };
        for (slot, value) in &object.wanted {
            if value.is_some() && !data.slots.contains_key(slot.as_str()) {
                object.copies[cluster].owed.entry(slot.clone()).or_default();
            }
        }
        let is_kept = |(reader, _): (usize, u32)| {
            reader != cluster && object.copies[reader].subscribed_since.is_some()
        };
        let begins = !object.reader.is_some_and(is_kept);
        if begins {
            object.reader = Some((cluster, data.version));
        }
        begins
    }

    /// The slots that must be written to a cluster now.
    pub(super) fn due(&self, cluster: usize, name: &ObjectName) -> Vec<SlotName> {
        let copy = self.all.get(name).map(|it| &it.copies[cluster]);
        let owed = copy
            .filter(|it| it.subscribed_since.is_some())
            .into_iter()
            .flat_map(|it| &it.owed);
        owed.filter(|it| it.1.is_none())
            .map(|it| it.0.clone())
            .collect()
    }

    pub(super) fn reader(&mut self, name: &ObjectName) -> Result<Option<usize>, Error> {
        Ok(self.get(name)?.reader.map(|it| it.0))
    }

    /// Whether the program gets a message of a cluster, or a change that leads to this version.
    pub(super) fn is_read(&self, cluster: usize, name: &ObjectName, version: Option<u32>) -> bool {
        let reader = self.all.get(name).and_then(|it| it.reader);
        reader
            .is_some_and(|(reader, known)| reader == cluster && version.is_none_or(|it| it > known))
    }

    fn get(&mut self, name: &ObjectName) -> Result<&mut Object, Error> {
        self.all
            .get_mut(name)
            .ok_or_else(|| Error::NoObject(name.to_string()))
    }
}
