//! Tests of FLV messages and files.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking, in their helpers too"
)]

mod classify;
mod corpus;
mod data;
mod file;
mod multitrack;
mod repair;
