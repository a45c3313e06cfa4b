//! Which tracks a WebRTC viewer needs converted, and where those jobs run.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use model::{FourCc, Kind as Medium, MediaTime};
use selvage_jobs::conversion::{Conversion, Needs};
use selvage_jobs::ladder::Renditions;
use selvage_jobs::limits::PULL_LINGER;
use selvage_jobs::pull::OpusReader;
use selvage_jobs::wire::{JobId, Report};
use selvage_jobs::{Definition, Kind, Rule, Scheduler};

#[test]
fn a_viewer_without_h264_is_not_blamed_on_the_encoder() {
    let config = |payload: &'static [u8]| flv::frame(Medium::Video, MediaTime(0), payload.into());
    let cases: [(&[u8; 4], &[u8], bool); 2] = [
        (b"vp09", b"\x17\0\0\0\0\x01a", true),
        (b"avc1", b"\x90hvc1\x01a", false),
    ];
    for (offered, payload, is_viewers_fault) in cases {
        let mut needs = Needs::new(vec![FourCc(*offered)], Vec::new());
        needs.note(&config(payload).unwrap().unwrap(), MediaTime(0));
        assert!(needs.lacks(Conversion::Video));
        assert_eq!(needs.is_viewers_fault(Conversion::Video), is_viewers_fault);
        let why = needs.explain(Conversion::Video);
        assert_eq!(why.contains("Set the encoder"), !is_viewers_fault, "{why}");
    }
}

#[test]
fn video_is_converted_from_its_first_b_frame_until_the_encoder_changes() {
    let mut needs = Needs::new(vec![FourCc(*b"avc1")], vec![FourCc(*b"Opus")]);
    let mut note = |kind, time, payload: &'static [u8]| {
        let frame = flv::frame(kind, MediaTime(time), payload.into());
        needs.note(&frame.unwrap().unwrap(), MediaTime(time));
        Conversion::ALL.map(|it| needs.lacks(it))
    };
    let video = Medium::Video;
    assert_eq!(note(video, 0, b"\x17\0\0\0\0\x01a"), [false, false]);
    assert_eq!(
        note(video, 0, b"\x17\x01\0\0\x28\0\0\0\x01\x65"),
        [false, false]
    );
    assert_eq!(
        note(video, 40, b"\x27\x01\0\0\x50\0\0\0\x01\x41"),
        [false, false]
    );
    assert_eq!(
        note(video, 80, b"\x27\x01\0\0\0\0\0\0\x01\x01"),
        [true, false]
    );
    assert_eq!(note(Medium::Audio, 80, b"\xaf\x01sound"), [true, true]);
    assert_eq!(note(video, 120, b"\x17\0\0\0\0\x01a"), [true, true]);
    assert_eq!(note(video, 120, b"\x17\0\0\0\0\x01b"), [false, true]);
    assert_eq!(
        note(Medium::Audio, 120, b"\x90OpusOpusHead\x01\x06"),
        [false, true]
    );
    assert_eq!(
        note(Medium::Audio, 120, b"\x90OpusOpusHead\x01\x02"),
        [false, false]
    );
}

#[test]
#[expect(clippy::disallowed_methods, reason = "any instant will do")]
fn a_conversion_runs_once_yields_its_slot_to_a_rule_and_outlasts_its_viewers_shortly() {
    let (mut now, mut scheduler) = (Instant::now(), Scheduler::default());
    let job = JobId {
        rule: Conversion::Video.name().to_owned(),
        stream: "live/a".to_owned(),
    };
    let published = BTreeSet::from(["live/a", "live/b"].map(str::to_owned));
    // Returns the rules of the worker's jobs, and how many conversions have no worker.
    let mut step = |scheduler: &mut Scheduler, pause, is_watched: bool| {
        now += pause;
        for edge in ["viewers", "worker"] {
            let report = Report {
                edge: edge.to_owned(),
                is_worker: edge != "viewers",
                transcodes: (edge == "worker").into(),
                conversions: Vec::from_iter(is_watched.then(|| job.clone())),
                ..Report::default()
            };
            scheduler.handle_report(report, now);
        }
        scheduler.schedule(&published, now);
        let plan = scheduler.plan("worker", 1);
        let rules = plan.offers.iter().map(|it| it.id.rule.as_str());
        (rules.collect::<Vec<_>>().join(" "), plan.unconverted.len())
    };
    let (second, converting) = (Duration::from_secs(1), (job.rule.clone(), 0));
    assert_eq!(step(&mut scheduler, second, false), (String::new(), 0));
    assert_eq!(step(&mut scheduler, second, true), converting);

    let ladder = Rule::new(Definition {
        name: "ladder".to_owned(),
        kind: Kind::Renditions,
        streams: "live/b".to_owned(),
        renditions: Renditions {
            default_ladder: true,
            ..Renditions::default()
        },
        ..Definition::default()
    });
    scheduler.set_stored([ladder.unwrap()]);
    assert_eq!(step(&mut scheduler, second, true), ("ladder".to_owned(), 1));
    scheduler.set_stored([]);
    assert_eq!(step(&mut scheduler, second, true), converting);

    assert_eq!(step(&mut scheduler, second, false), converting);
    assert_eq!(step(&mut scheduler, PULL_LINGER, false), (String::new(), 0));
}

#[test]
fn opus_without_a_container_is_cut_into_packets_of_20_ms() {
    let (mut reader, mut input, mut times) = (OpusReader::default(), BytesMut::new(), Vec::new());
    for _ in 0..10 {
        input.extend([0xfc; 100]);
        times.extend(std::iter::from_fn(|| reader.handle_bytes(&mut input)).map(|it| it.time));
    }
    // The first tag is the configuration.
    assert_eq!(
        (times, input.len()),
        (vec![10_000, 10_000, 10_020, 10_040], 40)
    );
}
