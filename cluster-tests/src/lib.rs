//! Tests of the whole product: real processes on the loopback interface, foreign players and
//! publishers, and the structure of the source tree.
//!
//! * [`lab`]: starts clusters of the real binaries, runs foreign programs, speaks raw RTMP, waits
//!   for conditions.
//! * [`judge`]: checks that shared objects behaved like a single object on one server.
//! * [`nemesis`]: injects faults into a cluster.
//! * `tests/quick`: one short test for each protocol and main feature, and checks of the sources.
//! * `tests/cluster`: one module per topic, and in it one file per guarantee of the product.
//!
//! `cluster-tests/run` installs the foreign programs and runs a [tier](lab::tier) of tests. No test sleeps, uses a
//! fixed port, or is skipped if something is missing: it fails and says what to install.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::print_stderr,
    clippy::print_stdout,
    reason = "this library is only linked into tests, whose failures are panics"
)]

pub mod dice;
pub mod judge;
pub mod lab;
pub mod nemesis;
pub mod target;

pub use lab::fixture;
