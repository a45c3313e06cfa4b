//! Metrics, statistics and traces.
#![allow(
    missing_docs,
    reason = "only the other crates of the edge use these items"
)]

pub mod metrics;
pub mod publishes;
pub mod sessions;
pub mod tally;
pub mod trace;
pub mod viewers;
