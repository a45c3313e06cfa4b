//! Counts the cost of a message.

use crate::limits::{Limit, Limits};

/// Counts what is read or written against the limits of one message.
///
/// Values are counted before they are handled: by their container, or by the message for
/// top-level values. So a count that exceeds the limits is refused before memory is allocated
/// for it.
#[derive(Debug)]
pub(crate) struct Meter {
    limits: Limits,
    values: usize,
    bytes: usize,
    depth: usize,
    /// The deepest level inside the open containers.
    deepest: usize,
    /// The number of containers opened in this top-level value, which is the number of the next
    /// one.
    ordinal: u32,
}

/// The cost of a container's content.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Weight {
    values: usize,
    bytes: usize,
    /// Levels below the container's parent.
    height: usize,
}

/// The state of the meter when a container was opened.
#[derive(Debug)]
pub(crate) struct Entered {
    /// The container's number in its top-level value, in order of appearance.
    pub(crate) ordinal: u32,
    values: usize,
    bytes: usize,
    deepest: usize,
}

impl Meter {
    pub(crate) const fn new(limits: Limits) -> Self {
        Self {
            limits,
            values: 0,
            bytes: 0,
            depth: 0,
            deepest: 0,
            ordinal: 0,
        }
    }

    /// Starts another top-level value.
    pub(crate) const fn renumber(&mut self) {
        self.ordinal = 0;
    }

    pub(crate) fn pay_values(&mut self, count: usize) -> Result<(), Limit> {
        if count > self.limits.values - self.values {
            return Err(Limit::Values);
        }
        self.values += count;
        Ok(())
    }

    pub(crate) fn pay_bytes(&mut self, count: usize) -> Result<(), Limit> {
        if count > self.limits.bytes - self.bytes {
            return Err(Limit::Bytes);
        }
        self.bytes += count;
        Ok(())
    }

    /// Counts a reference like its target.
    pub(crate) fn pay_again(&mut self, weight: Weight) -> Result<(), Limit> {
        let bottom = self.depth + weight.height;
        if bottom > self.limits.depth {
            return Err(Limit::Depth);
        }
        self.deepest = self.deepest.max(bottom);
        self.pay_values(weight.values)?;
        self.pay_bytes(weight.bytes)
    }

    pub(crate) fn enter(&mut self) -> Result<Entered, Limit> {
        if self.depth == self.limits.depth {
            return Err(Limit::Depth);
        }
        let entered = Entered {
            ordinal: self.ordinal,
            values: self.values,
            bytes: self.bytes,
            deepest: self.deepest,
        };
        self.depth += 1;
        self.deepest = self.depth;
        self.ordinal = self.ordinal.saturating_add(1);
        Ok(entered)
    }

    pub(crate) fn leave(&mut self, entered: &Entered) -> Weight {
        self.depth -= 1;
        let weight = Weight {
            values: self.values - entered.values,
            bytes: self.bytes - entered.bytes,
            height: self.deepest - self.depth,
        };
        self.deepest = self.deepest.max(entered.deepest);
        weight
    }

    pub(crate) const fn depth(&self) -> usize {
        self.depth
    }

    /// Leaves containers that could not be written. Their cost remains counted.
    pub(crate) const fn climb_to(&mut self, depth: usize) {
        self.depth = depth;
    }
}

impl Weight {
    /// The weight of a value that consists of this many bytes.
    pub(crate) const fn leaf(bytes: usize) -> Self {
        Self {
            values: 0,
            bytes,
            height: 0,
        }
    }
}
