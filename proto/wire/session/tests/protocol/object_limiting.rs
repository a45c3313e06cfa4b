//! When a client with many requests about shared objects is not read, and how often it may resume.
#![allow(clippy::disallowed_methods, reason = "a test needs a first instant")]

use std::time::{Duration, Instant};

use model::object::{ObjectAsk, ObjectEvent};
use selvage_session::object::{InFlight, Resumes};

const WAIT: Duration = Duration::from_secs(5);

fn clock() -> impl Fn(u64) -> Instant {
    let start = Instant::now();
    move |ms| start + Duration::from_millis(ms)
}

fn limited(max: usize) -> InFlight {
    let mut requests = InFlight::default();
    requests.set_max(max);
    requests
}

fn send(text: &'static str) -> ObjectAsk {
    ObjectAsk::Send(text.into())
}

#[test]
fn a_client_is_not_read_from_its_last_allowed_request_to_the_next_response() {
    let (mut requests, at) = (limited(2), clock());
    requests.handle_ask(&ObjectAsk::Use, at(0));
    requests.handle_ask(&ObjectAsk::Release, at(1));
    assert!(!requests.is_full(), "a release gets no response");
    requests.handle_call(at(2));
    assert!(requests.is_full());
    assert_eq!(requests.handle_response(), Some(at(0)));
    assert!(!requests.is_full());
}

#[test]
fn a_response_ends_a_broadcast_only_if_no_other_request_waits() {
    let (mut requests, at) = (limited(2), clock());
    requests.handle_ask(&send("hello"), at(0));
    requests.handle_ask(&ObjectAsk::Use, at(1));
    let ended = [(); 3].map(|()| requests.handle_response());
    assert_eq!(ended, [Some(at(1)), Some(at(0)), None]);
}

#[test]
fn a_broadcast_that_comes_back_ends_one_request_with_the_same_bytes() {
    let (mut requests, at) = (limited(2), clock());
    requests.handle_ask(&send("hello"), at(0));
    requests.handle_ask(&send("hello"), at(1));
    requests.handle_events(&[ObjectEvent::UseSuccess, ObjectEvent::Send("other".into())]);
    assert!(requests.is_full());
    requests.handle_events(&[ObjectEvent::Send("hello".into())]);
    assert_eq!(requests.handle_response(), Some(at(1)));
}

#[test]
fn a_request_without_an_answer_holds_its_client_only_until_it_expires() {
    let (mut requests, at) = (limited(2), clock());
    requests.handle_ask(&send("lost"), at(0));
    assert_eq!(requests.deadline(WAIT), None, "the client is read");
    requests.handle_ask(&send("lost"), at(1_000));
    assert_eq!(requests.deadline(WAIT), Some(at(5_500)));
    requests.expire(at(5_499), WAIT);
    assert!(requests.is_full());
    requests.expire(at(5_500), WAIT);
    assert_eq!(requests.handle_response(), Some(at(1_000)));
}

#[test]
fn a_client_resumes_eight_times_in_a_row_and_then_once_a_second() {
    let (mut resumes, at) = (Resumes::default(), clock());
    let allowed = [0, 999, 1_000, 3_000, 3_600_000]
        .map(|ms| (0..100).filter(|_| resumes.take(at(ms))).count());
    assert_eq!(allowed, [8, 0, 1, 2, 8]);
}
