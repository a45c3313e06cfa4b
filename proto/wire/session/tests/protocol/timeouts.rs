//! When the connection below a session is given up.
#![allow(clippy::disallowed_methods, reason = "a test needs a first instant")]

use std::time::{Duration, Instant};

use selvage_session::timeouts::{Expiry, Timeouts};

const STALL: Duration = Duration::from_secs(30);

fn clock() -> impl Fn(u64) -> Instant {
    let start = Instant::now();
    move |seconds| start + Duration::from_secs(seconds)
}

fn expired(timeouts: &Timeouts, is_open: bool, now: Instant) -> Vec<Expiry> {
    timeouts.expired(is_open, STALL, now).collect()
}

#[test]
fn only_an_unfinished_handshake_gives_a_new_connection_a_deadline() {
    let at = clock();
    let timeouts = Timeouts::new(at(0));
    assert_eq!(timeouts.deadline(false, STALL), Some(at(10)));
    assert_eq!(expired(&timeouts, false, at(9)), []);
    assert_eq!(expired(&timeouts, false, at(10)), [Expiry::Handshake]);
    assert_eq!(timeouts.deadline(true, STALL), None);
    assert_eq!(expired(&timeouts, true, at(3_600)), []);
}

#[test]
fn a_stall_counts_from_the_first_write_that_found_the_socket_full() {
    let at = clock();
    let mut timeouts = Timeouts::new(at(0));
    timeouts.handle_full(|| at(5));
    timeouts.handle_full(|| panic!("the clock is read again"));
    assert_eq!(timeouts.deadline(true, STALL), Some(at(35)));
    assert_eq!(expired(&timeouts, true, at(34)), []);
    assert_eq!(expired(&timeouts, true, at(35)), [Expiry::Stall]);
}

#[test]
fn a_slow_client_stays_for_as_long_as_it_takes_some_bytes() {
    let at = clock();
    let mut timeouts = Timeouts::new(at(0));
    for second in (0..300).step_by(29) {
        assert_eq!(expired(&timeouts, true, at(second)), []);
        timeouts.handle_progress();
        assert_eq!(timeouts.stalled_since(), None);
        timeouts.handle_full(|| at(second));
    }
}

#[test]
fn neither_progress_nor_a_second_end_extends_the_time_to_close() {
    let at = clock();
    let mut timeouts = Timeouts::new(at(0));
    timeouts.handle_end(at(60));
    timeouts.handle_progress();
    timeouts.handle_end(at(61));
    timeouts.handle_full(|| at(61));
    assert_eq!(timeouts.deadline(true, STALL), Some(at(62)));
    assert_eq!(expired(&timeouts, true, at(62)), [Expiry::Close]);
}

#[test]
fn a_stall_comes_before_the_close_that_it_has_prevented() {
    let at = clock();
    let mut timeouts = Timeouts::new(at(0));
    timeouts.handle_full(|| at(0));
    timeouts.handle_end(at(28));
    assert_eq!(
        expired(&timeouts, true, at(30)),
        [Expiry::Stall, Expiry::Close]
    );
}
