//! When the FFmpeg of a transcoder is given up or replaced.
#![allow(clippy::disallowed_methods, reason = "a test needs a first instant")]

use std::time::{Duration, Instant};

use selvage_jobs::conversion::{self, Conversion};
use selvage_jobs::ffmpeg::Overrun;
use selvage_jobs::memory::{NO_MEMORY, Size};
use selvage_jobs::transcoder::{BEHIND_MS, FrameLimit, Outputs, Watchdog};
use selvage_jobs::wire::Failure;

const HD: Size = Size(1_280, 720);
const FULL_HD: Size = Size(1_920, 1_080);

fn clock() -> impl Fn(u64) -> Instant {
    let start = Instant::now();
    move |ms| start + Duration::from_millis(ms)
}

fn video(is_for_webrtc: bool) -> Outputs {
    let rule = conversion::rule(Conversion::Video.name()).unwrap();
    Outputs {
        rungs: rule.about.renditions.rungs,
        converts: false,
        is_for_webrtc,
    }
}

#[test]
fn an_ffmpeg_that_writes_nothing_for_ten_seconds_hangs() {
    let (mut watchdog, at) = (Watchdog::default(), clock());
    assert_eq!(watchdog.check(true, at(0)), Ok(()));
    assert_eq!(watchdog.check(true, at(9_999)), Ok(()));
    assert_eq!(watchdog.check(true, at(10_000)).unwrap_err().code, "ffmpeg");
}

#[test]
fn output_and_time_without_input_do_not_count_towards_a_hang() {
    let (mut watchdog, at) = (Watchdog::default(), clock());
    assert_eq!(watchdog.check(false, at(0)), Ok(()));
    assert_eq!(watchdog.check(false, at(60_000)), Ok(()));
    assert_eq!(watchdog.check(true, at(69_000)), Ok(()));
    watchdog.handle_output(at(69_500));
    assert_eq!(watchdog.check(true, at(79_000)), Ok(()));
    assert!(watchdog.check(true, at(79_500)).is_err());
}

#[test]
fn only_an_ffmpeg_that_has_worked_and_failed_by_itself_is_replaced_at_once() {
    let (mut watchdog, at) = (Watchdog::default(), clock());
    let restarts = |watchdog: &Watchdog, code, ms| {
        watchdog.restarts(&Failure::new(code, ""), &video(false), 0, at(ms))
    };
    assert!(!restarts(&watchdog, "ffmpeg", 60_000), "no output");
    watchdog.handle_output(at(1_000));
    watchdog.handle_output(at(2_900));
    assert!(!restarts(&watchdog, "ffmpeg", 2_999));
    assert!(restarts(&watchdog, "ffmpeg", 3_000));
    for code in ["slow", "cluster", NO_MEMORY] {
        assert!(!restarts(&watchdog, code, 3_000), "{code}");
    }
}

#[test]
fn a_conversion_for_webrtc_does_not_catch_up_after_a_late_failure() {
    let (mut watchdog, at) = (Watchdog::default(), clock());
    watchdog.handle_output(at(0));
    let crash = Failure::new("ffmpeg", "");
    let restarts =
        |is_for_webrtc, lag_ms| watchdog.restarts(&crash, &video(is_for_webrtc), lag_ms, at(5_000));
    assert!(restarts(true, BEHIND_MS - 1));
    assert!(!restarts(true, BEHIND_MS));
    assert!(restarts(false, BEHIND_MS));
}

#[test]
fn only_larger_frames_that_are_decoded_need_another_ffmpeg() {
    let mut limit = FrameLimit::new(HD, &video(false));
    assert!(!limit.enlarge(HD));
    assert!(limit.enlarge(FULL_HD));
    assert!(!limit.enlarge(HD));
    assert!(limit.size().pixels() >= FULL_HD.pixels());
    assert!(!FrameLimit::new(HD, &Outputs::default()).enlarge(FULL_HD));
}

#[test]
fn an_overrun_that_a_larger_limit_does_not_cure_fails_the_attempt() {
    let mut limit = FrameLimit::new(HD, &video(false));
    assert_eq!(limit.handle_overrun(None), Ok(false));
    assert_eq!(
        limit.handle_overrun(Some(Overrun::Frame(FULL_HD))),
        Ok(true)
    );
    for overrun in [Overrun::Frame(FULL_HD), Overrun::Allocation] {
        assert_eq!(
            limit.handle_overrun(Some(overrun)).unwrap_err().code,
            NO_MEMORY
        );
    }
}
