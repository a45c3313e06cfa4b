//! Tests of RTMFP.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking, in their helpers too"
)]

mod captured;
mod corpus;
mod session;
mod sim;
