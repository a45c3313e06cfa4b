//! One direction between two hosts.

use parking_lot::{Mutex, MutexGuard};

use crate::ethernet::Port;
use crate::impairment::{Impairment, LinkStats};
use crate::wires::Wires;

/// One direction between two hosts of a lab.
#[derive(Debug, Clone, Copy)]
pub struct Link<'lab> {
    wires: &'lab Mutex<Wires>,
    from: Port,
    to: Port,
}

impl<'lab> Link<'lab> {
    pub(crate) fn new(wires: &'lab Mutex<Wires>, from: Port, to: Port) -> Self {
        Self { wires, from, to }
    }

    /// Changes how later frames are treated.
    pub fn set(&self, rule: Impairment) {
        self.wires().set(self.from, self.to, rule);
    }

    /// How frames are treated.
    #[must_use]
    pub fn impairment(&self) -> Impairment {
        self.wires().rule(self.from, self.to)
    }

    /// Drops all frames, including those in flight.
    pub fn cut(&self) {
        self.wires().cut(self.from, self.to, true);
    }

    /// Undoes [`Self::cut`].
    pub fn mend(&self) {
        self.wires().cut(self.from, self.to, false);
    }

    /// The link's counters.
    #[must_use]
    pub fn stats(&self) -> LinkStats {
        self.wires().stats(self.from, self.to)
    }

    fn wires(&self) -> MutexGuard<'lab, Wires> {
        self.wires.lock()
    }
}
