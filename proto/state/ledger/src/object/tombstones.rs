//! Versions of removed objects, so that a new object of the same name starts above them.

use std::collections::{BTreeMap, BTreeSet};

use model::{LogIndex, ObjectKey, Version};

use crate::limits::OBJECT_TOMBSTONES_MAX;

/// The tombstones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tombstones {
    table: BTreeMap<ObjectKey, Tombstone>,
    /// The oldest first.
    by_age: BTreeSet<(LogIndex, ObjectKey)>,
    /// The highest version among the evicted tombstones. Clients that return to an object name
    /// only the version that they have, so a new object must start above it.
    floor: Version,
}

/// What is remembered of a removed object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tombstone {
    /// The object's last version.
    pub(crate) version: Version,
    /// The entry that removed it.
    pub(crate) at: LogIndex,
}

impl Tombstones {
    /// All, in the order of their keys.
    pub(crate) fn all(&self) -> &BTreeMap<ObjectKey, Tombstone> {
        &self.table
    }

    /// Adds a tombstone, evicting the oldest.
    pub(crate) fn add(&mut self, key: ObjectKey, tombstone: Tombstone) {
        self.by_age.insert((tombstone.at, key.clone()));
        self.table.insert(key, tombstone);
        while self.table.len() > OBJECT_TOMBSTONES_MAX {
            let Some((_, key)) = self.by_age.pop_first() else {
                return;
            };
            if let Some(tombstone) = self.table.remove(&key) {
                self.raise(tombstone.version);
            }
        }
    }

    /// The highest version that a client may have of an object without a tombstone.
    pub(crate) fn floor(&self) -> Version {
        self.floor
    }

    /// Raises the floor to this version.
    pub(crate) fn raise(&mut self, floor: Version) {
        self.floor = self.floor.max(floor);
    }

    /// Removes the tombstone and returns the version with which a new object of that name begins:
    /// above the last of the old one, so that a stale copy never looks valid.
    pub(crate) fn take(&mut self, key: &ObjectKey) -> Version {
        let last = match self.table.remove(key) {
            Some(tombstone) => {
                self.by_age.remove(&(tombstone.at, key.clone()));
                tombstone.version
            }
            None => self.floor,
        };
        Version(last.0.checked_add(1).unwrap_or(1))
    }
}
