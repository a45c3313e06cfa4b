//! Tests of NetConnection, NetStream and shared object messages.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking, in their helpers too"
)]

mod asking;
mod bandwidth;
mod corpus;
mod lookups;
mod object_collapse;
mod object_limiting;
mod object_wire;
mod remote_object;
mod remote_objects;
mod timeouts;
mod transcript;
