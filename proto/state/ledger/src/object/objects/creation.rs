//! How objects begin. A writer creates an object; a reader gets only a vacant one, which hinders no writer.

use model::{Epoch, ObjectKey, ObjectKind};

use super::{Objects, Saved};
use crate::codec::Error;
use crate::codec::pieces::{PieceReader, PieceWriter};
use crate::limits::OBJECTS_MAX;
use crate::object::quotas::Quotas;
use crate::object::slots::Object;
use crate::object::{Effect, Events, ObjectChange};

impl Objects {
    /// Creates an object unless it exists. The error names a limit.
    pub(super) fn create(
        &mut self,
        key: &ObjectKey,
        kind: ObjectKind,
        events: &mut Events,
    ) -> Result<(), &'static str> {
        if !self.table.contains_key(key) {
            check_room(self.len(), &self.quotas, key)?;
            self.quotas.add(&key.at, 0);
            self.insert(key, kind, events);
        } else if self.vacant.contains_key(key) {
            self.occupy(key)?;
            self.overrule_kind(key, kind, events);
        }
        Ok(())
    }

    /// Adds a vacant object unless the name has an object. Vacant objects have the same limits as others, counted apart.
    pub(super) fn reserve(
        &mut self,
        key: &ObjectKey,
        kind: ObjectKind,
        events: &Events,
    ) -> Result<(), &'static str> {
        if !self.table.contains_key(key) {
            check_room(self.vacant.len(), &self.vacancies, key)?;
            self.vacancies.add(&key.at, 0);
            self.vacant.insert(key.clone(), ());
            self.insert(key, kind, events);
        }
        Ok(())
    }

    /// Makes a vacant object an ordinary one.
    pub(super) fn occupy(&mut self, key: &ObjectKey) -> Result<(), &'static str> {
        if self.vacant.contains_key(key) {
            check_room(self.len(), &self.quotas, key)?;
            self.vacant.remove(key);
            self.vacancies.remove(&key.at, 0);
            self.quotas.add(&key.at, 0);
        }
        Ok(())
    }

    fn insert(&mut self, key: &ObjectKey, kind: ObjectKind, events: &Events) {
        let object = Object::new(kind, Epoch(events.index.0), self.tombstones.take(key));
        self.table.insert(key.clone(), object);
    }

    /// Gives an empty object another kind. The new epoch makes the edges of its readers open it again, and so learn the kind.
    fn overrule_kind(&mut self, key: &ObjectKey, kind: ObjectKind, events: &mut Events) {
        let Some(object) = self.table.get_mut(key).filter(|it| it.kind != kind) else {
            return;
        };
        (object.kind, object.epoch) = (kind, Epoch(events.index.0));
        events.push(Effect::Changed {
            key: key.clone(),
            epoch: object.epoch,
            by: None,
            change: ObjectChange::Slots {
                version: object.version,
                cleared: false,
                slots: Vec::new(),
            },
        });
    }
}

fn check_room(count: usize, quotas: &Quotas, key: &ObjectKey) -> Result<(), &'static str> {
    if count >= OBJECTS_MAX {
        Err("objects")
    } else if quotas.is_full(&key.at) {
        Err("objects of the instance")
    } else {
        Ok(())
    }
}

impl Saved {
    pub(crate) fn has_vacant(&self) -> bool {
        self.vacant.iter().next().is_some()
    }

    pub(crate) fn write_vacant<E>(&self, out: &mut PieceWriter<'_, E>) -> Result<(), E> {
        out.put(&(self.vacant.len() as u64))?;
        self.vacant.iter().try_for_each(|(key, ())| out.put(key))
    }

    pub(crate) fn read_vacant(&mut self, from: &mut PieceReader<'_>) -> Result<(), Error> {
        for _ in 0..from.take::<u64>()? {
            let key: ObjectKey = from.take()?;
            if self.table.get(&key).is_none_or(|it| it.weight() > 0) {
                return Err(Error::Contradiction(
                    "a vacant object that is absent or not empty",
                ));
            }
            self.vacant.insert(key, ());
        }
        Ok(())
    }
}
