//! Tests of an origin through its gRPC services.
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

mod cluster;
mod fake_cluster;
mod fake_edge;
mod link;
mod releases;
mod tls;
