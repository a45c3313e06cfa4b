//! Tests of the group protocol.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking, in their helpers too"
)]

mod corpus;
mod ip_multicast;
mod mesh;
mod vectors;
mod world;
