//! Tests of the script engine and its API.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking, in their helpers too"
)]

mod bytes;
mod corpus;
mod groupspecs;
mod manual;
mod netgroups;
mod open;
mod parts;
mod scripts;
mod webservice;
