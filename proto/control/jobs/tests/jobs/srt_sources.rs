//! Which caller an SRT pull reads, and when the pull gives a connection up.
#![allow(clippy::disallowed_methods, reason = "a test needs a first instant")]

use std::time::{Duration, Instant};

use model::Kind;
use selvage_jobs::endpoint::Endpoint;
use selvage_jobs::pull::SrtDeadlines;
use selvage_jobs::srt::{Newcomer, Succession};
use selvage_jobs::wire::Failure;

fn clock() -> impl Fn(u64) -> Instant {
    let start = Instant::now();
    move |ms| start + Duration::from_millis(ms)
}

fn overdue(deadlines: &SrtDeadlines, now: Instant) -> Option<Failure> {
    deadlines.overdue(&Endpoint::parse("srt://host:9000", "").unwrap(), now)
}

#[test]
fn a_restarted_encoder_waits_until_its_predecessor_has_been_silent_for_long_enough() {
    let (mut succession, at) = (Succession::default(), clock());
    let answers = [100, 350, 1_499, 1_500].map(|ms| succession.handle_call(7, at(0), at(ms)));
    assert_eq!(answers[..3], [Newcomer::Waits; 3]);
    assert_eq!(answers[3], Newcomer::TakesOver);
}

#[test]
fn a_second_encoder_is_refused_once_the_first_has_sent_a_packet_after_its_call() {
    let (mut succession, at) = (Succession::default(), clock());
    assert_eq!(succession.handle_call(7, at(100), at(100)), Newcomer::Waits);
    assert_eq!(
        succession.handle_call(7, at(101), at(350)),
        Newcomer::Refused
    );
}

#[test]
fn a_packet_before_a_call_does_not_refuse_that_caller() {
    let (mut succession, at) = (Succession::default(), clock());
    succession.handle_call(7, at(0), at(100));
    assert_eq!(succession.handle_call(8, at(200), at(350)), Newcomer::Waits);
}

#[test]
fn a_connection_without_video_or_audio_ends_after_twelve_seconds() {
    let at = clock();
    let mut deadlines = SrtDeadlines::new(None, at(0));
    deadlines.handle_payload(at(11_000));
    deadlines.handle_frame(Kind::Data);
    assert_eq!(overdue(&deadlines, at(11_999)), None);
    assert_eq!(overdue(&deadlines, at(12_000)).unwrap().code, "absent");
    deadlines.handle_frame(Kind::Audio);
    assert_eq!(overdue(&deadlines, at(3_600_000)), None);
}

#[test]
fn the_timeout_in_the_url_counts_from_the_last_payload() {
    let at = clock();
    let mut deadlines = SrtDeadlines::new(Some(Duration::from_secs(2)), at(0));
    assert_eq!(overdue(&deadlines, at(2_000)).unwrap().code, "stalled");
    deadlines.handle_frame(Kind::Video);
    deadlines.handle_payload(at(1_000));
    assert_eq!(overdue(&deadlines, at(2_999)), None);
    assert_eq!(overdue(&deadlines, at(3_000)).unwrap().code, "stalled");
}
