//! Counts the bytes that one event copies out of the script's heap.
//!
//! The heap limit does not bound these copies: a script can pass the same string a million times.

use std::cell::{Cell, RefCell};

use rquickjs::{Ctx, Error, Exception, Result};

use crate::limits::{ACTION_BYTES_MAX, EVENT_BYTES_MAX};

/// What the current event has used.
#[derive(Default)]
pub(crate) struct Meter {
    bytes: Cell<usize>,
    actions: Cell<usize>,
    total: Cell<u64>,
    /// The first limit that the event has reached, for the log: the script may catch the error.
    reached: RefCell<Option<String>>,
}

impl Meter {
    /// A new event begins.
    pub(crate) fn reset(&self) {
        self.bytes.set(0);
        self.actions.set(0);
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.get()
    }

    /// Bytes of the actions of all events so far.
    pub(crate) fn total(&self) -> u64 {
        self.total.get()
    }

    pub(crate) fn actions(&self) -> usize {
        self.actions.get()
    }

    /// Begins to count for one call of the API. The event may exceed its limit by `reserve` bytes.
    pub(crate) const fn charge(&self, reserve: usize) -> Charge<'_> {
        Charge {
            meter: self,
            bytes: Cell::new(0),
            reserve,
        }
    }

    /// Notes a limit for the log.
    pub(crate) fn note(&self, why: &str) {
        let mut reached = self.reached.borrow_mut();
        reached.get_or_insert_with(|| why.to_owned());
    }

    /// Notes a limit for the log, and throws a `RangeError`.
    pub(crate) fn refuse(&self, ctx: &Ctx<'_>, why: &str) -> Error {
        self.note(why);
        Exception::throw_range(ctx, why)
    }

    pub(crate) fn take_reached(&self) -> Option<String> {
        self.reached.take()
    }
}

/// The bytes of one call of the API. They are returned when it is dropped, unless an action [keeps](Self::keep) them.
pub(crate) struct Charge<'a> {
    meter: &'a Meter,
    bytes: Cell<usize>,
    reserve: usize,
}

impl Charge<'_> {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.get()
    }

    pub(crate) const fn reserve(&self) -> usize {
        self.reserve
    }

    /// Counts bytes. The next [`Self::add`] checks them.
    pub(crate) fn count(&self, bytes: usize) {
        self.bytes.set(self.bytes.get() + bytes);
        self.meter.bytes.set(self.meter.bytes.get() + bytes);
    }

    /// Counts bytes, and throws if they exceed a limit.
    pub(crate) fn add(&self, ctx: &Ctx<'_>, bytes: usize) -> Result<()> {
        self.count(bytes);
        if self.bytes() > ACTION_BYTES_MAX {
            let why = format!("a message has more than {} MiB", ACTION_BYTES_MAX >> 20);
            return Err(self.meter.refuse(ctx, &why));
        }
        if self.meter.bytes() > EVENT_BYTES_MAX + self.reserve {
            let why = format!("one event sends more than {} MiB", EVENT_BYTES_MAX >> 20);
            return Err(self.meter.refuse(ctx, &why));
        }
        Ok(())
    }

    /// Counts an action, and returns its bytes. They stay counted until the event ends.
    pub(crate) fn keep(&self) -> usize {
        self.meter.actions.set(self.meter.actions.get() + 1);
        self.meter
            .total
            .set(self.meter.total() + self.bytes() as u64);
        self.bytes.take()
    }
}

impl Drop for Charge<'_> {
    fn drop(&mut self) {
        self.meter.bytes.set(self.meter.bytes() - self.bytes());
    }
}
