//! When a push pings its destination, leaves it, or gives it up.
#![allow(clippy::disallowed_methods, reason = "a test needs a first instant")]

use std::time::{Duration, Instant};

use model::Class::{Audio, Delta, Key};
use selvage_jobs::endpoint::Endpoint;
use selvage_jobs::push::{EARLY, Linger, Skipping, Tick, closed_by};

fn clock() -> impl Fn(u64) -> Instant {
    let start = Instant::now();
    move |seconds| start + Duration::from_secs(seconds)
}

#[test]
fn a_push_that_never_gets_a_frame_ends() {
    let at = clock();
    let mut linger = Linger::new(at(0));
    let ticks = [0, 9, 10].map(|second| linger.handle_tick(at(second)));
    assert_eq!(ticks, [Tick::Nothing, Tick::Ping, Tick::End]);
}

#[test]
fn a_push_pings_for_as_long_as_its_stream_pauses() {
    let at = clock();
    let mut linger = Linger::new(at(0));
    linger.handle_frame();
    let ticks = [2, 4, 3_600].map(|second| linger.handle_tick(at(second)));
    assert_eq!(ticks, [Tick::Nothing, Tick::Ping, Tick::Ping]);
    linger.handle_frame();
    assert_eq!(linger.handle_tick(at(3_602)), Tick::Nothing);
}

#[test]
fn a_push_outlasts_its_stream_by_ten_seconds_unless_another_publisher_follows() {
    let at = clock();
    let mut linger = Linger::new(at(0));
    linger.handle_frame();
    linger.handle_unpublished(at(60));
    assert!(!linger.is_over(at(69)));
    assert!(linger.is_over(at(70)));
    linger.handle_frame();
    assert!(!linger.is_over(at(70)));
}

#[test]
fn a_skip_lasts_from_the_first_dropped_frame_to_the_next_key_frame_that_is_taken() {
    let now = Instant::now();
    let mut skipping = Skipping::new(now);
    for (class, is_taken, change) in [
        (Key, true, None),
        (Delta, false, Some(true)),
        (Delta, false, None),
        (Audio, true, None),
        (Key, false, None),
        (Key, true, Some(false)),
        (Delta, true, None),
    ] {
        assert_eq!(
            skipping.handle_frame(class, is_taken, now),
            change,
            "{class:?} {is_taken}"
        );
    }
}

#[test]
fn a_skip_of_a_stream_without_video_ends_with_any_frame_that_is_taken() {
    let now = Instant::now();
    let mut skipping = Skipping::new(now);
    assert_eq!(skipping.handle_frame(Audio, false, now), Some(true));
    assert_eq!(skipping.handle_frame(Audio, true, now), Some(false));
}

#[test]
fn a_destination_is_stalled_ten_seconds_into_a_skip_but_not_by_a_delta_frame() {
    let at = clock();
    let mut skipping = Skipping::new(at(0));
    // The pause of the stream before the skip does not count.
    skipping.handle_frame(Key, false, at(60));
    skipping.handle_frame(Key, false, at(69));
    assert!(!skipping.is_stalled(Key, at(69)));
    assert!(skipping.is_stalled(Key, at(70)));
    assert!(skipping.is_stalled(Audio, at(70)));
    assert!(!skipping.is_stalled(Delta, at(70)));
}

#[test]
fn a_destination_that_takes_audio_during_a_skip_is_not_stalled() {
    let at = clock();
    let mut skipping = Skipping::new(at(0));
    skipping.handle_frame(Key, false, at(0));
    skipping.handle_frame(Audio, true, at(9));
    assert!(!skipping.is_stalled(Key, at(18)));
}

#[test]
fn only_an_early_shutdown_counts_as_a_refusal() {
    let endpoint = Endpoint::parse("srt://host:9000?streamid=s3cret", "").unwrap();
    let early = closed_by(&endpoint, EARLY - Duration::from_millis(1));
    assert_eq!(early.code, "refused");
    assert!(!early.message.contains("s3cret"));
    assert_eq!(closed_by(&endpoint, EARLY).code, "broken");
}
