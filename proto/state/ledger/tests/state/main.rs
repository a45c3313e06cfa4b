//! Tests of the replicated state and its replicas.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking, in their helpers too"
)]

mod corpus;
mod golden;
mod pacer;
mod quota;
mod replica;
mod rooms;
mod transcript;
mod watchers;
