//! Repeated containers and cycles.
//!
//! Containers are numbered within a top-level value in order of their first appearance, in AMF0
//! and AMF3 parts alike. [`Value::Reference`] contains this number. It is not the index on the
//! wire: in AMF0, that one counts through the message; in AMF3, it also counts dates, XML and
//! byte arrays, and restarts with every part.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::meter::Weight;
use crate::value::Value;

/// The targets of references while reading a message.
#[derive(Debug, Default)]
pub(crate) struct Referents {
    slots: Vec<Slot>,
}

#[derive(Debug)]
enum Slot {
    Open { ordinal: u32 },
    Closed { value: Value, weight: Weight },
}

impl Referents {
    /// Assigns the next index to a container whose elements follow.
    pub(crate) fn open(&mut self, ordinal: u32) -> usize {
        self.slots.push(Slot::Open { ordinal });
        self.slots.len() - 1
    }

    /// Completes the container with this index.
    pub(crate) fn close(&mut self, index: usize, value: &Value, weight: Weight) {
        self.slots[index] = Slot::Closed {
            value: value.clone(),
            weight,
        };
    }

    /// Assigns the next index to a value without elements.
    pub(crate) fn leaf(&mut self, value: &Value, weight: Weight) {
        self.slots.push(Slot::Closed {
            value: value.clone(),
            weight,
        });
    }

    /// Returns another handle to the value with this index, and its cost.
    pub(crate) fn resolve(&self, index: usize) -> Option<(Value, Weight)> {
        Some(match self.slots.get(index)? {
            Slot::Open { ordinal } => (Value::Reference(*ordinal), Weight::default()),
            Slot::Closed { value, weight } => (value.clone(), *weight),
        })
    }
}

/// How repeated containers are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sharing {
    /// As references: the bytes depend on which handles are the same.
    Refer,
    /// In full: equal values have equal bytes.
    Repeat,
}

/// Identifies a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    address: usize,
    /// There are other handles, so it may appear again.
    shared: bool,
}

impl Identity {
    /// An entry of a reference table without any references to it.
    pub(crate) const LEAF: Self = Self {
        address: 0,
        shared: false,
    };

    pub(crate) fn of<T>(handle: &Arc<T>) -> Self {
        Self {
            address: Arc::as_ptr(handle).addr(),
            shared: Arc::strong_count(handle) > 1,
        }
    }
}

/// The containers of a top-level value while it is written.
#[derive(Debug, Default)]
pub(crate) struct Visits {
    /// The numbers of shared containers by address. Never iterated, because addresses differ
    /// from run to run.
    ordinals: BTreeMap<usize, u32>,
    next: u32,
    open: Vec<Open>,
    scopes: u32,
}

/// A container while it is written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Open {
    pub(crate) ordinal: u32,
    /// Its AMF3 part in the message; 0 is AMF0.
    pub(crate) scope: u32,
    /// Its index in the reference table of that part.
    pub(crate) index: usize,
    /// The next number when it was opened.
    before: u32,
}

impl Visits {
    /// Starts another top-level value.
    pub(crate) fn renumber(&mut self) {
        self.ordinals.clear();
        self.open.clear();
        self.next = 0;
    }

    pub(crate) fn enter(&mut self, identity: Identity, scope: u32, index: usize) -> Open {
        let before = self.next;
        let ordinal = if identity.shared {
            *self.ordinals.entry(identity.address).or_insert(before)
        } else {
            before
        };
        // A repeated container has the same numbers as before, and so do its elements.
        self.next = ordinal.saturating_add(1);
        let open = Open {
            ordinal,
            scope,
            index,
            before,
        };
        self.open.push(open);
        open
    }

    pub(crate) fn leave(&mut self, open: &Open) {
        self.open.pop();
        self.next = self.next.max(open.before);
    }

    /// Removes this container and any inside it.
    pub(crate) fn abandon(&mut self, open: &Open) {
        while self
            .open
            .pop()
            .is_some_and(|last| last.ordinal != open.ordinal)
        {}
        self.next = open.before;
    }

    /// The container with this number, if it is open.
    pub(crate) fn find(&self, ordinal: u32) -> Option<&Open> {
        self.open.iter().rev().find(|open| open.ordinal == ordinal)
    }

    /// Returns the number of another AMF3 part.
    pub(crate) fn new_scope(&mut self) -> u32 {
        self.scopes = self.scopes.saturating_add(1);
        self.scopes
    }
}

/// The reference table of a part while it is written.
#[derive(Debug, Default)]
pub(crate) struct Indices {
    by_address: BTreeMap<usize, usize>,
    by_index: Vec<usize>,
}

impl Indices {
    /// Returns the index of this container, if it was written in this part.
    pub(crate) fn find(&self, identity: Identity) -> Option<usize> {
        if !identity.shared {
            return None;
        }
        let index = *self.by_address.get(&identity.address)?;
        // A removed index may have been assigned to another container.
        (self.by_index.get(index) == Some(&identity.address)).then_some(index)
    }

    /// Assigns the next index.
    pub(crate) fn push(&mut self, identity: Identity) -> usize {
        let index = self.by_index.len();
        self.by_index.push(identity.address);
        if identity.shared {
            self.by_address.insert(identity.address, index);
        }
        index
    }

    /// Removes this index and later ones.
    pub(crate) fn truncate(&mut self, index: usize) {
        self.by_index.truncate(index);
    }
}
