//! The rules of fallbacks, when they go on air, and their loops.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use model::{Class, Epoch, Frame, Kind as Medium, MediaTime, Secret};
use proptest::prelude::*;
use selvage_jobs::fallback::{
    Clip, Collector, DEFAULT_RULE, Loop, Memo, Phase, Settings, Watch, default_rule,
};
use selvage_jobs::wire::{JobId, Report, State, Status};
use selvage_jobs::{Catalog, Definition, Kind, Rule, Scheduler};

#[expect(
    clippy::disallowed_methods,
    reason = "a test needs one instant to begin with"
)]
fn clock() -> impl Fn(u64) -> Instant {
    let zero = Instant::now();
    move |ms| zero + Duration::from_millis(ms)
}

fn rule(streams: &str, slate: Settings) -> Result<Rule, &'static str> {
    let definition = Definition {
        kind: Kind::Fallback,
        streams: streams.to_owned(),
        slate,
        ..Definition::default()
    };
    Rule::new(definition).map_err(|why| why.field)
}

fn of_stream(stream: &str) -> Settings {
    Settings {
        stream: stream.to_owned(),
        ..Settings::default()
    }
}

fn frame(kind: Medium, time: u64, payload: &'static [u8]) -> Frame {
    flv::frame(kind, MediaTime(time), Bytes::from_static(payload))
        .unwrap()
        .unwrap()
}

fn video(time: u64, is_key: bool) -> Frame {
    frame(
        Medium::Video,
        time,
        if is_key {
            b"\x17\x01\0\0\0\0\0\0\x01\x65"
        } else {
            b"\x27\x01\0\0\0\0\0\0\x01\x41"
        },
    )
}

/// Frames of an encoder with 29.97 frames per second, during three seconds.
fn send(watch: &mut Watch, epoch: u64, from_ms: u64, at: &impl Fn(u64) -> Instant) {
    for number in 0..=90 {
        let time = number * 1_001 / 30;
        watch.handle_frames(
            [(Epoch(epoch), &video(time, number == 0))].into_iter(),
            at(from_ms + time),
        );
        watch.poll(at(from_ms + time), from_ms + time);
    }
}

#[test]
fn a_fallback_covers_a_stall_and_a_loss_for_its_time_and_no_orderly_end() {
    let (at, settings) = (
        clock(),
        Settings {
            seconds: Some(60),
            ..Settings::default()
        },
    );
    let mut watch = Watch::new(&settings, None, at(0));
    let phase = |watch: &mut Watch, ms| watch.poll(at(ms), ms);
    assert_eq!(
        phase(&mut watch, 9_000),
        Phase::Off,
        "no encoder has published"
    );
    send(&mut watch, 1, 10_000, &at);
    assert_eq!(
        watch.memo().unwrap().format.unwrap().video.unwrap().rate,
        29_970
    );
    assert_eq!(
        [13_900, 14_100].map(|ms| phase(&mut watch, ms)),
        [Phase::Watching, Phase::Covering]
    );
    watch.handle_own_epoch(Epoch(2));
    send(&mut watch, 2, 14_200, &at);
    assert_eq!(
        phase(&mut watch, 18_000),
        Phase::Covering,
        "these were its own frames"
    );

    let mut next = Watch::new(&settings, watch.memo(), at(20_000));
    let phases = [20_500, 74_000, 74_200].map(|ms| phase(&mut next, ms));
    assert_eq!(
        phases,
        [Phase::Covering, Phase::Covering, Phase::Off],
        "the next worker goes on"
    );
    assert!(next.has_expired());

    send(&mut watch, 3, 20_000, &at);
    watch.handle_left(at(23_010));
    assert_eq!(
        [23_300, 23_500].map(|ms| phase(&mut watch, ms)),
        [Phase::Watching, Phase::Covering]
    );
    send(&mut watch, 4, 30_000, &at);
    watch.handle_orderly_end(Epoch(4));
    assert_eq!(
        (phase(&mut watch, 40_000), watch.memo()),
        (Phase::Off, None)
    );

    let mut watch = Watch::new(
        &Settings {
            always: true,
            after_end: true,
            ..Settings::default()
        },
        None,
        at(0),
    );
    send(&mut watch, 1, 0, &at);
    watch.handle_orderly_end(Epoch(1));
    assert_eq!(
        [5_000, 1 << 40].map(|ms| phase(&mut watch, ms)),
        [Phase::Covering; 2]
    );
}

#[test]
fn the_end_of_a_fallback_after_an_orderly_end_is_no_loss() {
    let settings = Settings {
        seconds: Some(5),
        after_end: true,
        ..Settings::default()
    };
    let at = clock();
    let mut watch = Watch::new(&settings, None, at(0));
    send(&mut watch, 1, 0, &at);
    watch.handle_orderly_end(Epoch(1));
    let phases = [5_000, 11_000].map(|ms| watch.poll(at(ms), ms));
    assert_eq!(
        (phases, watch.has_expired()),
        ([Phase::Covering, Phase::Off], false)
    );
}

/// A clip of so many seconds. Its configurations end with `variant`.
fn clip(seconds: u64, variant: u8) -> Arc<Clip> {
    let sets = [
        b"\x17\0\0\0\0\x01\x42\xc0\x14\xff\xe1\0\x02\x67\x42\x01\0\x02\x68",
        &[variant][..],
    ]
    .concat();
    let mut collector = Collector::default();
    collector.push(
        &flv::frame(Medium::Video, MediaTime(0), sets.into())
            .unwrap()
            .unwrap(),
    );
    for time in (0..seconds * 1_000).step_by(40) {
        collector.push(&video(time, time == 0));
    }
    Arc::new(collector.finish().unwrap())
}

#[test]
fn a_clip_of_the_same_format_follows_without_a_new_configuration() {
    let mut rounds = Loop::new(clip(2, 1));
    rounds.replace(clip(2, 2));
    let all: Vec<_> = std::iter::from_fn(|| rounds.poll(5_000))
        .filter(|it| it.kind == Medium::Video)
        .collect();
    assert_eq!(all.iter().filter(|it| it.class == Class::Config).count(), 1);
    let keys = all.iter().filter(|it| it.class == Class::Key);
    let has_sets: Vec<_> = keys
        .map(|it| it.payload.windows(2).any(|it| it == [0x68, 2]))
        .collect();
    assert_eq!(has_sets, [false, true, true]);
}

#[test]
fn a_file_with_rare_key_frames_is_not_like_a_live_stream() {
    assert_eq!(
        [2, 10].map(|seconds| clip(seconds, 1).is_like_live()),
        [true, false]
    );
}

#[test]
fn slides_are_no_stall() {
    let at = clock();
    let mut watch = Watch::new(&Settings::default(), None, at(0));
    for ms in (0..30_000).step_by(200) {
        if ms % 4_000 == 0 {
            watch.handle_frames([(Epoch(1), &video(ms, true))].into_iter(), at(ms));
        }
        assert_eq!(watch.poll(at(ms), ms), Phase::Watching, "{ms}");
    }
    assert_eq!(watch.poll(at(38_000), 38_000), Phase::Covering);
}

#[test]
fn the_most_specific_rule_applies_and_the_default_only_to_streams_with_a_push() {
    let both = Settings {
        file: "vod/a".to_owned(),
        ..of_stream("live/b")
    };
    let path = Settings {
        image: "../a.png".to_owned(),
        ..Settings::default()
    };
    let refused = [
        both,
        path,
        of_stream("live/a"),
        of_stream("live/*"),
        of_stream("other/{name}"),
    ]
    .map(|it| rule("live/a", it).unwrap_err());
    assert_eq!(refused, ["file", "image", "stream", "stream", "stream"]);

    let other = |kind, streams: &str, on_demand| {
        let urls = vec![Secret::new("rtmp://example.com/live/{name}")];
        Rule::new(Definition {
            kind,
            streams: streams.to_owned(),
            urls,
            on_demand,
            ..Definition::default()
        })
        .unwrap()
    };
    let rules = [
        default_rule(Duration::from_secs(1)).unwrap(),
        other(Kind::Push, "shows/*", false),
        other(Kind::Pull, "shows/cam*", true),
        rule("live/*", of_stream("live/slate")).unwrap(),
        rule("live/a", of_stream("live/b")).unwrap(),
        rule("live/b", of_stream("live/a")).unwrap(),
    ];
    let catalog = Catalog {
        rules: rules.map(|it| it.about).into(),
        ..Catalog::default()
    };
    let target = |path| catalog.fallback_of(path).map(|it| it.target.as_str());
    assert_eq!(
        ["live/a", "live/c"].map(target),
        [Some("stream live/b"), Some("stream live/slate")]
    );
    assert_eq!(
        ["live/slate", "other/a", "shows/cam1"].map(target),
        [None; 3]
    );
    assert_eq!(
        catalog.fallback_of("shows/room/a").unwrap().name,
        DEFAULT_RULE
    );
    assert_eq!(
        ["live/a", "live/c"].map(|it| catalog.has_fallback_loop(it)),
        [true, false]
    );
}

#[test]
fn the_job_outlasts_its_publisher_and_its_worker() {
    let (at, mut scheduler) = (clock(), Scheduler::default());
    let rule = rule("live/a", of_stream("live/b")).unwrap();
    let id = JobId {
        rule: rule.about.name.clone(),
        stream: "live/a".to_owned(),
    };
    let report = |edge: &str, jobs| Report {
        edge: edge.to_owned(),
        is_worker: true,
        jobs,
        ..Report::default()
    };
    let status = |memo| {
        vec![Status {
            id: id.clone(),
            epoch: 1,
            memo,
            ..Status::default()
        }]
    };
    let memo = Some(Memo {
        own_epoch: 7,
        ..Memo::default()
    });
    scheduler.set_stored([rule]);
    for edge in ["a", "b"] {
        scheduler.handle_report(report(edge, Vec::new()), at(0));
    }
    scheduler.schedule(&BTreeSet::from([id.stream.clone()]), at(0));
    assert_eq!(scheduler.plan("a", 1).offers.len(), 1);

    scheduler.handle_report(report("a", status(memo)), at(100));
    scheduler.schedule(&BTreeSet::new(), at(100));
    scheduler.handle_gone("a");
    scheduler.schedule(&BTreeSet::new(), at(200));
    assert_eq!(scheduler.plan("b", 1).offers[0].memo, memo);
    scheduler.handle_report(report("b", status(None)), at(300));
    scheduler.schedule(&BTreeSet::new(), at(300));
    assert!(scheduler.list().is_empty());
}

#[test]
fn every_edge_learns_which_fallbacks_are_on_air() {
    let (at, mut scheduler) = (clock(), Scheduler::default());
    let rule = rule("live/a", of_stream("live/b")).unwrap();
    let id = JobId {
        rule: rule.about.name.clone(),
        stream: "live/a".to_owned(),
    };
    scheduler.set_stored([rule]);
    let published = BTreeSet::from([id.stream.clone()]);
    let told = State::ALL.map(|state| {
        let report = Report {
            edge: "worker".to_owned(),
            is_worker: true,
            jobs: vec![Status {
                id: id.clone(),
                epoch: 1,
                state,
                ..Status::default()
            }],
            ..Report::default()
        };
        scheduler.handle_report(report, at(0));
        scheduler.schedule(&published, at(0));
        scheduler.plan("other", 1).on_fallback == published
    });
    assert_eq!(told, State::ALL.map(|it| it == State::Running));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, rng_seed: proptest::test_runner::RngSeed::Fixed(53), ..ProptestConfig::default() })]

    #[test]
    fn a_loop_has_even_times_and_keeps_audio_with_video(frames in 10..80u64, step in 16..100u64, start in 0..1_u64 << 33, lead in 0..60u64) {
        let mut collector = Collector::default();
        collector.push(&frame(Medium::Audio, 0, b"\xaf\x00\x12\x10"));
        for number in 0..=frames {
            collector.push(&video(start + lead + number * step, number == 1));
        }
        for time in (0..).map(|it| it * 1_024_000 / 44_100).take_while(|it| *it < lead + (frames + 1) * step + 30) {
            collector.push(&frame(Medium::Audio, start + time, b"\xaf\x01\x21"));
        }
        let clip = Arc::new(collector.finish().unwrap());
        let audio = clip.format().audio.unwrap();
        prop_assert_eq!((audio.rate, audio.channels), (44_100, 2));
        let mut rounds = Loop::new(clip);
        let all: Vec<_> = std::iter::from_fn(|| rounds.poll(600_000)).filter(|it| it.class != Class::Config).collect();
        let times = |kind| -> Vec<_> { all.iter().filter(|it| it.kind == kind).map(|it| it.time.0).collect() };
        let (video, audio) = (times(Medium::Video), times(Medium::Audio));
        prop_assert!(video[0] == 0 && video.windows(2).all(|it| it[1] == it[0] + step));
        prop_assert!(audio.windows(2).all(|it| (22..=24).contains(&(it[1] - it[0]))));
        prop_assert!(audio.last().unwrap().abs_diff(600_000) < 100);
    }
}
