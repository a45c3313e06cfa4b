//! Tests of an origin through its gRPC services.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking, in their helpers too"
)]

mod cluster;
mod fake_cluster;
mod fake_edge;
mod link;
mod tls;
