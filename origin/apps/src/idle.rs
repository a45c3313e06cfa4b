//! Limits the instances without clients. Anybody can start one by naming it, even a client that the script rejects.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

/// The instances without clients, oldest first.
pub(super) struct IdleList<T>(Arc<Mutex<State<T>>>);

struct State<T> {
    max: usize,
    last: u64,
    /// Instances that never accepted a client come first, so that strangers do not push out the rooms of users.
    entries: BTreeMap<(bool, u64), T>,
}

/// Keeps an instance on the list until it is dropped.
pub(super) struct IdleEntry<T> {
    list: IdleList<T>,
    key: (bool, u64),
}

impl<T> IdleList<T> {
    pub(super) fn new(max: usize) -> Self {
        Self(Arc::new(Mutex::new(State {
            max,
            last: 0,
            entries: BTreeMap::new(),
        })))
    }

    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.0.lock()
    }

    /// Adds an instance. Also returns the instance that must end, if there are too many.
    pub(super) fn add(&self, instance: T, has_accepted: bool) -> (IdleEntry<T>, Option<T>) {
        let mut state = self.lock();
        state.last += 1;
        let key = (has_accepted, state.last);
        state.entries.insert(key, instance);
        let is_full = state.entries.len() > state.max;
        let evicted = is_full.then(|| state.entries.pop_first()).flatten();
        let list = Self(self.0.clone());
        (IdleEntry { list, key }, evicted.map(|(_, it)| it))
    }
}

impl<T> Drop for IdleEntry<T> {
    fn drop(&mut self) {
        self.list.lock().entries.remove(&self.key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instances_of_strangers_end_first_and_then_the_oldest() {
        let list = IdleList::new(2);
        let (_a, _) = list.add("a", true);
        let (_stranger, _) = list.add("stranger", false);
        let (b, evicted) = list.add("b", true);
        assert_eq!(evicted, Some("stranger"));
        assert_eq!(list.add("another", false).1, Some("another"));
        let (_c, evicted) = list.add("c", true);
        assert_eq!(evicted, Some("a"));
        drop(b);
        assert_eq!(list.add("d", true).1, None);
    }
}
