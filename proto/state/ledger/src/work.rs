//! Estimates the time of those steps whose cost does not follow from the size of their entry. A start repeats these steps, so
//! an origin takes a snapshot when they add up.
//!
//! The figures are nanoseconds of an optimized program, rounded up.

/// An operation, apart from the value of its slot.
pub(crate) const OPERATION_NS: u64 = 5_000;

/// A transaction, which is looked up among the recent ones.
pub(crate) const TRANSACTION_NS: u64 = 20_000;

/// A row below a prefix that a transaction depends on.
pub(crate) const ROW_NS: u64 = 100;

/// Copies of a value on its way into the slot and the effects.
pub(crate) const fn copying_ns(bytes: usize) -> u64 {
    bytes as u64 / 4
}

/// One pass that decodes a value and encodes it again.
pub(crate) const fn decoding_ns(bytes: usize) -> u64 {
    bytes as u64 * 50
}
