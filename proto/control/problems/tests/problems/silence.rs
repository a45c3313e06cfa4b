//! Whether an origin is silent.
#![allow(
    clippy::disallowed_methods,
    reason = "a test needs one instant to count from"
)]

use std::time::{Duration, Instant};

use selvage_problems::silence::{Admission, Watch};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// A watch whose probe has begun at 0 ms, and its clock.
fn probing(connect_timeout: Duration) -> (Watch, impl Fn(u64) -> Instant) {
    let (mut watch, zero) = (Watch::new(connect_timeout), Instant::now());
    assert!(!watch.poll_probe(zero));
    watch.handle_slow_call();
    assert!(watch.poll_probe(zero));
    (watch, move |ms| zero + Duration::from_millis(ms))
}

#[test]
fn slow_calls_share_one_probe_and_an_origin_that_connects_is_not_silent() {
    let (mut watch, at) = probing(CONNECT_TIMEOUT);
    watch.handle_slow_call();
    assert!(!watch.poll_probe(at(100)));
    assert_eq!(watch.admit(at(100)), Admission::Send);
    watch.handle_probe(true, at(900));
    assert!(!watch.is_silent() && !watch.poll_probe(at(900)));
}

#[test]
fn a_silent_origin_is_probed_until_it_refuses() {
    let (mut watch, at) = probing(CONNECT_TIMEOUT);
    for ms in [1_000, 2_000] {
        watch.handle_probe(false, at(ms));
        assert!(watch.is_silent() && watch.poll_probe(at(ms)));
    }
    assert_eq!(watch.outages(), 1);
    watch.handle_probe(false, at(2_499));
    assert!(!watch.is_silent() && !watch.poll_probe(at(2_499)));
}

#[test]
fn an_answer_ends_a_silence_and_voids_the_running_probe() {
    let (mut watch, at) = probing(CONNECT_TIMEOUT);
    watch.handle_probe(false, at(1_000));
    assert!(watch.poll_probe(at(1_000)));
    watch.handle_answer();
    assert_eq!(watch.admit(at(1_500)), Admission::Send);
    watch.handle_probe(false, at(2_000));
    assert!(!watch.is_silent() && !watch.poll_probe(at(2_000)));

    watch.handle_slow_call();
    assert!(watch.poll_probe(at(3_000)));
    watch.handle_probe(false, at(4_000));
    assert_eq!((watch.is_silent(), watch.outages()), (true, 2));
}

#[test]
fn a_probe_that_the_kernel_or_a_short_timeout_ends_early_finds_a_silence() {
    for (timeout, failed_ms) in [(3 * CONNECT_TIMEOUT, 500), (CONNECT_TIMEOUT / 10, 100)] {
        let (mut watch, at) = probing(timeout);
        watch.handle_probe(false, at(failed_ms));
        assert!(watch.is_silent());
    }
}

#[test]
fn calls_to_a_silent_origin_share_one_wait_each_second() {
    let (mut watch, at) = probing(CONNECT_TIMEOUT);
    watch.handle_probe(false, at(1_000));
    assert_eq!(watch.admit(at(1_000)), Admission::Hold(at(1_100)));
    assert_eq!(watch.admit(at(1_050)), Admission::Hold(at(1_100)));
    assert_eq!(watch.admit(at(1_100)), Admission::Refuse);
    assert_eq!(watch.admit(at(2_099)), Admission::Refuse);
    assert_eq!(watch.admit(at(2_100)), Admission::Hold(at(2_200)));
}
