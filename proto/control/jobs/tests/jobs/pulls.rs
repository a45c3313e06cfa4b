//! Which URL a pull reads, and when it gives a connection up.
#![allow(
    clippy::disallowed_methods,
    clippy::panic,
    reason = "a test needs one instant to count from, and fails by panicking"
)]

use std::time::{Duration, Instant};

use model::{Class, Frame, Kind, MediaTime};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use selvage_jobs::endpoint::Endpoint;
use selvage_jobs::pull::{Action, Line, Outcome, Pull};
use selvage_jobs::wire::Failure;

const STEP_MS: u64 = 100;

/// A connection, as the script of a source sees it.
#[derive(Clone, Copy)]
struct View {
    url: usize,
    line: Line,
    /// Milliseconds since the beginning of the test, and since the connection was opened.
    now: u64,
    age: u64,
}

/// What a connection delivers in one step: the times of its video and audio frames, or a refusal.
type Sent = Option<[Option<u64>; 2]>;

fn healthy(it: View) -> Sent {
    Some([Some(it.age); 2])
}

/// What has happened in a run. Times are seconds.
#[derive(Debug, Default)]
struct Run {
    /// The beginning and the URL of each publish.
    publishes: Vec<(u64, usize)>,
    failures: Vec<(u64, String)>,
    probes: usize,
    /// The longest time without a published video frame, in milliseconds.
    gap: u64,
}

fn frame(kind: Kind, time: u64, is_key: bool) -> Frame {
    let payload: &[u8] = match (kind, is_key) {
        (Kind::Video, true) => b"\x17\x01\0\0\0key",
        (Kind::Video, false) => b"\x27\x01\0\0\0delta",
        (Kind::Audio | Kind::Data, _) => b"\xaf\x01aac",
    };
    flv::frame(kind, MediaTime(time), payload.into())
        .unwrap()
        .unwrap()
}

/// Sources have a key frame each second. A failed attempt is followed by a pause of 1 s.
fn run(urls: &[&str], seconds: u64, mut script: impl FnMut(View) -> Sent) -> Run {
    let endpoints: Vec<_> = urls
        .iter()
        .map(|it| Endpoint::parse(it, "").unwrap())
        .collect();
    let (mut pull, zero, mut run) = (Pull::new(&endpoints), Instant::now(), Run::default());
    let mut lines: [Option<(usize, u64)>; 2] = [None; 2];
    let (mut begin_at, mut video_at, mut needs_key) = (Some(0), 0, false);
    for now in (0..seconds * 1_000).step_by(100) {
        let instant = zero + Duration::from_millis(now);
        for line in [None, Some(Line::Main), Some(Line::Probe)] {
            match line.map(|it| (it, lines[it as usize])) {
                None if begin_at.take_if(|at| *at <= now).is_some() => pull.begin(instant),
                None if now % 1_000 == 0 => pull.handle_tick(instant),
                None | Some((_, None)) => {}
                Some((line, Some((url, opened)))) => {
                    let age = now - opened;
                    let sent = script(View {
                        url,
                        line,
                        now,
                        age,
                    });
                    if sent.is_none() {
                        pull.handle_end(line, Some(Failure::new("refused", "no")), instant);
                    }
                    let times = sent.unwrap_or_default();
                    // Video comes last, because its key frames may change the lines.
                    for (kind, time) in [Kind::Video, Kind::Audio].into_iter().zip(times).rev() {
                        if let Some(time) = time {
                            pull.handle_frame(line, frame(kind, time, now % 1_000 == 0), instant);
                        }
                    }
                }
            }
            while let Some(action) = pull.poll() {
                match action {
                    Action::Open(line, url) => {
                        lines[line as usize] = Some((url, now));
                        run.probes += usize::from(line == Line::Probe);
                    }
                    Action::CloseProbe => lines[1] = None,
                    Action::Promote(url) => {
                        lines = [lines[1], None];
                        assert_eq!(lines[0].unwrap().0, url);
                        needs_key = video_at > 0 && video_at + 2 * STEP_MS >= now;
                    }
                    Action::Publish => run.publishes.push((now / 1_000, lines[0].unwrap().0)),
                    Action::Forward(frame) if frame.kind == Kind::Video => {
                        assert!(!std::mem::take(&mut needs_key) || frame.class == Class::Key);
                        run.gap = run.gap.max(now - std::mem::replace(&mut video_at, now));
                    }
                    Action::Forward(_) | Action::Report(_) | Action::Unpublish => {}
                    Action::End(outcome) => {
                        lines = [None; 2];
                        begin_at = Some(
                            now + if matches!(outcome, Outcome::Failed(_)) {
                                1_000
                            } else {
                                0
                            },
                        );
                        if let Outcome::Failed(it) | Outcome::Interrupted(it) = outcome {
                            run.failures.push((now / 1_000, it.message));
                        }
                    }
                }
            }
        }
    }
    run
}

const ONE: &[&str] = &["rtsp://a/"];
const TWO: &[&str] = &["rtsp://a/", "rtsp://b/"];

#[test]
fn no_clock_keeps_a_standing_stream_running() {
    let clocks: [fn(u64) -> u64; 5] = [
        |_| 20_000,
        |age| 20_000 + age / 100,
        |age| 20_000 + age / 100 % 2 * 100,
        |age| 1_000_000 - age,
        |age| 20_000 + age / 100 % 3,
    ];
    for clock in clocks {
        let run = run(ONE, 300, |it| match it.now < 20_000 {
            true => healthy(it),
            false => Some([Some(clock(it.age)); 2]),
        });
        let (at, why) = &run.failures[0];
        assert!(
            (30..=31).contains(at) && why.contains("have not advanced for 10 s"),
            "{run:?}"
        );
        assert_eq!(run.publishes.len(), 1, "{run:?}");
    }
}

#[test]
fn a_clock_may_jump_and_begin_again() {
    let run = run(ONE, 100, |it| {
        Some([Some(it.age % 8_000 + it.age / 50_000 * (1 << 40)); 2])
    });
    assert!(run.failures.is_empty() && run.probes == 0, "{run:?}");
}

#[test]
fn a_server_that_only_repeats_its_cache_is_not_published_again_and_again() {
    let run = run(ONE, 300, |it| Some([(it.age < 900).then_some(it.age); 2]));
    assert!(
        run.publishes.len() == 1 && run.failures.len() > 10,
        "{run:?}"
    );
}

#[test]
fn a_stale_source_gives_way_to_the_fallback_and_gets_its_place_back_at_a_key_frame() {
    let run = run(TWO, 200, |it| match (it.url, it.now) {
        (0, 20_000..100_000) => Some([None; 2]),
        _ => healthy(it),
    });
    let [(0, 0), (30, 1), (back, 0)] = run.publishes[..] else {
        panic!("{run:?}");
    };
    assert!(
        (110..=145).contains(&back) && run.failures.len() == 1,
        "{run:?}"
    );
}

#[test]
fn a_first_url_that_keeps_stalling_must_be_healthy_for_longer_each_time() {
    let run = run(TWO, 3_000, |it| {
        Some([(it.url == 1 || it.age < 45_000).then_some(it.age); 2])
    });
    let flaky = run.publishes.iter().filter(|it| it.1 == 0).count();
    assert!(
        flaky <= 5 && run.publishes.last().unwrap().1 == 1,
        "{run:?}"
    );
}

#[test]
fn a_pull_waits_for_an_encoder_and_for_its_first_url_at_once() {
    let urls = ["rtsp://a/", "srt://:9000?mode=listener"];
    let run = run(&urls, 200, |it| match it.url {
        0 => healthy(it).filter(|_| it.now >= 100_000),
        _ => Some([None; 2]),
    });
    assert!(matches!(run.publishes[..], [(100..=135, 0)]), "{run:?}");
}

#[test]
fn a_track_that_stops_on_one_connection_comes_back_on_another_without_a_gap() {
    let run = run(ONE, 100, |it| {
        let has_audio = it.age != it.now || it.now < 20_000;
        Some([Some(it.age), has_audio.then_some(it.age)])
    });
    assert!(
        matches!(run.publishes[..], [(0, 0), (31..=33, 0)]),
        "{run:?}"
    );
    assert!(run.gap <= STEP_MS && run.failures.is_empty(), "{run:?}");
}

#[test]
fn audio_that_pauses_at_the_source_never_interrupts_the_video() {
    let run = run(TWO, 3_600, |it| {
        Some([Some(it.now), (it.now % 300_000 < 20_000).then_some(it.now)])
    });
    assert!(
        run.publishes == [(0, 0)] && run.gap == STEP_MS && run.probes <= 12,
        "{run:?}"
    );
}

#[test]
fn a_short_pause_of_a_track_is_no_standstill_when_the_source_is_read_slowly() {
    for paused in [0, 1] {
        let run = run(ONE, 100, |it| {
            let time = it.age / 3;
            let mut times = [Some(time); 2];
            times[paused].take_if(|_| (5_000..13_000).contains(&time));
            (it.line == Line::Main).then_some(times)
        });
        assert!(run.failures.is_empty() && run.probes == 0, "{run:?}");
    }
}

#[test]
fn a_camera_with_one_connection_whose_audio_always_dies_is_interrupted_ever_more_rarely() {
    let run = run(ONE, 3_600, |it| {
        (it.line == Line::Main).then_some([Some(it.age), (it.age < 3_000).then_some(it.age)])
    });
    assert!(
        (5..=11).contains(&run.failures.len()) && run.failures[0].0 <= 14,
        "{run:?}"
    );
}

#[test]
fn video_that_is_gone_at_the_first_url_comes_from_the_fallback() {
    let run = run(TWO, 600, |it| {
        Some([
            (it.url == 1 || it.now < 20_000).then_some(it.age),
            Some(it.age),
        ])
    });
    assert!(
        matches!(run.publishes[..], [(0, 0), (30..=45, 1)]),
        "{run:?}"
    );
}

#[test]
fn a_slow_slide_show_keeps_its_connection() {
    for (period, has_audio, reconnects) in
        [(8_000, false, 0), (30_000, false, 2), (45_000, true, 0)]
    {
        let run = run(ONE, 1_000, |it| {
            Some([
                (it.age % period == 0).then_some(it.age),
                has_audio.then_some(it.age),
            ])
        });
        assert_eq!((run.failures.len(), run.probes), (reconnects, 0), "{run:?}");
    }
}

#[test]
fn a_pause_of_the_worker_is_no_fault_of_the_source_and_a_short_file_gets_a_back_off() {
    let (mut pull, zero) = (
        Pull::new(&[Endpoint::parse(ONE[0], "").unwrap()]),
        Instant::now(),
    );
    let outcomes = [0, 100].map(|start| {
        let at = |seconds: u64| zero + Duration::from_secs(start + seconds);
        pull.begin(at(0));
        pull.handle_frame(Line::Main, frame(Kind::Video, 0, true), at(0));
        pull.handle_tick(at(60));
        pull.handle_end(Line::Main, None, at(60));
        std::iter::from_fn(|| pull.poll()).last().unwrap()
    });
    assert!(
        matches!(
            outcomes,
            [Action::End(Outcome::Ended), Action::End(Outcome::Failed(_))]
        ),
        "{outcomes:?}"
    );
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, rng_seed: RngSeed::Fixed(52), failure_persistence: None, ..ProptestConfig::default() })]

    /// Each URL has a random fault in each period of 7 s.
    #[test]
    fn after_any_faults_the_first_url_is_read(faults in prop::collection::vec([0..7_u8, 0..7_u8], 1..12)) {
        let run = run(TWO, 500, |it| {
            let fault = faults.get(usize::try_from(it.now / 7_000).unwrap()).map_or(0, |all| all[it.url]);
            match fault {
                1 => None,
                2 => Some([None; 2]),
                3 => Some([Some(5); 2]),
                4 => Some([Some(it.age), None]),
                5 => Some([None, Some(it.age)]),
                _ => healthy(it),
            }
        });
        let (at, url) = *run.publishes.last().unwrap();
        prop_assert!(url == 0 && at < 250 && run.failures.iter().all(|it| it.0 <= at), "{run:?}");
    }
}
