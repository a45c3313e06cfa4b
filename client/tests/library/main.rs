//! Tests of the client library against scripted servers.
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

mod exchange;
mod following;
mod peers;
mod released;
mod server;
mod shared;
