//! Tests of the `selvage` command and its manual.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking, in their helpers too"
)]

mod costs;
mod documentation;
mod linking;
mod released;
