//! Metrics and traces.

mod frame_traces;
mod prometheus;
mod traces;
