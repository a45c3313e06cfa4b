//! The watches and the nodes of `selvage-problems`, on a simulated clock.
#![allow(
    clippy::unwrap_used,
    reason = "tests fail by panicking, in their helpers too"
)]

mod bench;
mod cluster;
mod encoders;
mod jobs;
mod silence;
mod storage;
mod webhook;
