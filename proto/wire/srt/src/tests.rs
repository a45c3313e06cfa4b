//! Tests of the machines together.

mod answers;
mod handshakes;
mod inputs;
mod network;
mod stream_ids;
mod transfers;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use crate::Passphrase;

#[allow(clippy::disallowed_methods, reason = "any instant will do")]
fn start() -> Instant {
    Instant::now()
}

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn address() -> SocketAddr {
    "192.0.2.1:9000".parse().unwrap()
}

fn passphrase(text: &str) -> Passphrase {
    Passphrase::new(text.into()).unwrap()
}

fn seeded(cases: u32) -> proptest::test_runner::Config {
    proptest::test_runner::Config {
        cases,
        rng_seed: proptest::test_runner::RngSeed::Fixed(52),
        failure_persistence: None,
        ..Default::default()
    }
}
