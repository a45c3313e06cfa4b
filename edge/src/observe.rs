//! Metrics, statistics and traces.

pub(crate) mod metrics;
pub(crate) mod publishes;
pub(crate) mod sessions;
pub(crate) mod tally;
pub(crate) mod trace;
pub(crate) mod viewers;
