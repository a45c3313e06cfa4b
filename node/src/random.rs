//! Numbers that differ from process to process. They are no secrets.

use std::hash::{BuildHasher as _, RandomState};

/// An unpredictable number other than 0.
#[must_use]
pub fn nonzero() -> u64 {
    RandomState::new().hash_one(std::process::id()).max(1)
}
