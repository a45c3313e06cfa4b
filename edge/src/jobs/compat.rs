//! Leases of jobs in a cluster with an origin of 0.3.0.
//!
//! Last needed for release 0.3.0.
//!
//! Such an origin does not count reports as signs of life. It would let a resting worker's leases expire whenever another
//! worker asks for one. So a worker renews its leases while it has a link to such an origin.

use std::sync::Arc;

/// Counts the links to origins of 0.3.0. Clones are the same.
#[derive(Clone, Default)]
pub(super) struct EarlierOrigins(Arc<Links>);

#[derive(Default)]
struct Links(Arc<()>);

impl EarlierOrigins {
    /// A link counts until the result is dropped.
    pub(super) fn add(&self) -> Arc<()> {
        self.0.0.clone()
    }

    pub(super) fn is_empty(&self) -> bool {
        Arc::strong_count(&self.0.0) == 1
    }
}
