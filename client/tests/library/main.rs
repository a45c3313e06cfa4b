//! Tests of the client library against scripted servers.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking, in their helpers too"
)]

mod exchange;
mod following;
mod peers;
mod released;
mod server;
mod shared;
