//! Tests of the group protocol.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking, in their helpers too"
)]
#![allow(
    clippy::wildcard_enum_match_arm,
    reason = "a test names the variant that it expects"
)]
#![allow(clippy::cast_possible_truncation, reason = "numbers are small here")]

mod corpus;
mod ip_multicast;
mod mesh;
mod vectors;
mod world;
