//! The [second objects](session::object::second) of an instance.

use std::sync::Arc;

use fabric::v1::from_app::{Action, SecondObjects};
use ledger::Snapshot;
use model::{AppInstance, ObjectKind, ObjectName};
use parking_lot::{Mutex, MutexGuard};
use session::object::second::{self, SECONDS_MAX};

/// The names that have a second object. Clones share their state.
#[derive(Clone, Default)]
pub(super) struct Seconds(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    all: second::Seconds,
    /// Whether an object was added that the connected clients do not know yet.
    is_changed: bool,
}

impl Seconds {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// Takes over the second objects that the Raft log has.
    pub(super) fn restore(&self, state: &Snapshot, at: &AppInstance) {
        let here = state.objects().filter(|it| it.key.at == *at);
        let seconds = here.filter_map(|object| {
            let name = second::first_name(object.key.name.as_str())?;
            Some((ObjectName::new(name).ok()?, object.kind))
        });
        self.lock().all = seconds.collect();
    }

    /// See [`second::stored_name`].
    pub(super) fn stored_name(&self, name: &str, kind: ObjectKind) -> Option<ObjectName> {
        second::stored_name(&self.lock().all, name, kind)
    }

    /// Notes that `name` is taken by an object of the other kind. Returns the stored name of the second object, unless a
    /// limit is reached.
    pub(super) fn add(&self, name: &ObjectName, kind: ObjectKind) -> Option<ObjectName> {
        let mut state = self.lock();
        let is_free = !state.all.contains_key(name) && second::first_name(name.as_str()).is_none();
        let stored =
            second::second_name(name).filter(|_| is_free && state.all.len() < SECONDS_MAX)?;
        state.all.insert(name.clone(), kind);
        state.is_changed = true;
        Some(stored)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.lock().all.is_empty()
    }

    /// Whether an object was added since the last call.
    pub(super) fn take_change(&self) -> bool {
        std::mem::take(&mut self.lock().is_changed)
    }

    /// The message that lists all second objects for a client's edge.
    pub(super) fn action(&self) -> Action {
        let state = self.lock();
        let names = |kind| {
            let of_kind = state.all.iter().filter(|(_, it)| **it == kind);
            of_kind.map(|(name, _)| name.to_string()).collect()
        };
        Action::SecondObjects(SecondObjects {
            persistent: names(ObjectKind::Persistent),
            temporary: names(ObjectKind::Temporary),
        })
    }
}
