//! The audio of pulls, with a stand-in for FFmpeg that writes one frame for each that it reads, two frames later.
#![allow(
    clippy::disallowed_methods,
    reason = "a test needs one instant to count from"
)]

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use flv::file::Tag;
use model::{Class, FourCc, Frame, Kind, MediaTime};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use remux::audio::{self, Codec};
use selvage_jobs::pull::{Audio, AudioAction, Treatment};
use selvage_jobs::wire::{Failure, Report};
use selvage_jobs::{Definition, Rule, Scheduler};

struct Bench {
    audio: Audio,
    now: Instant,
    is_hung: bool,
    kept: VecDeque<u32>,
    starts: usize,
    lost: Option<Failure>,
    published: Vec<Frame>,
}

impl Bench {
    fn new(treatment: Treatment) -> Self {
        Self {
            audio: Audio::new(treatment, 1),
            now: Instant::now(),
            is_hung: false,
            kept: VecDeque::new(),
            starts: 0,
            lost: None,
            published: Vec::new(),
        }
    }

    fn push(&mut self, frame: Frame) {
        self.now += Duration::from_millis(20);
        self.audio.push(frame, self.now);
        self.audio.handle_tick(self.now);
        while let Some(action) = self.audio.poll() {
            match action {
                AudioAction::Publish(frame) => self.published.push(frame),
                AudioAction::Start => (self.starts, self.kept) = (self.starts + 1, VecDeque::new()),
                AudioAction::Write(bytes) if bytes[0] == 0x1f && !self.is_hung => {
                    self.kept
                        .push_back(u32::from_be_bytes(bytes[10..14].try_into().unwrap()));
                    if self.kept.len() > 2 {
                        let (time, payload) =
                            (self.kept.pop_front().unwrap(), b"\xaf\x01aac"[..].into());
                        assert!(time < 1 << 31);
                        self.audio.handle_output(Tag {
                            type_id: 8,
                            time,
                            payload,
                        });
                    }
                }
                AudioAction::Write(_) | AudioAction::Stop => {}
                AudioAction::Lost(why) => self.lost = why,
            }
        }
    }

    fn g711(&mut self, ms: u64) {
        self.push(audio::frame(Codec::Alaw, 0, MediaTime(ms), &[0xd5; 160]));
    }

    fn times(&self) -> Vec<u64> {
        self.published.iter().map(|it| it.time.0).collect()
    }
}

#[test]
fn aac_needs_ffmpeg_only_without_a_standard_layout() {
    for (config, starts) in [
        (&b"\x11\x90"[..], 0),
        (b"\x11\xb0", 0),
        (b"\x11\x80\x04\xc8", 1),
    ] {
        let mut bench = Bench::new(Treatment::Convert);
        bench.push(audio::config(Codec::Aac, 0, MediaTime(0), config));
        bench.push(audio::frame(Codec::Aac, 0, MediaTime(0), b"aac"));
        bench.push(audio::frame(
            Codec::Ac3,
            1,
            MediaTime(0),
            b"a second language",
        ));
        assert_eq!(
            (bench.starts, bench.published.len()),
            (starts, 2 - 2 * starts)
        );
    }
}

#[test]
fn kept_and_dropped_audio_need_no_ffmpeg_and_the_metadata_says_what_is_published() {
    for (treatment, frames, starts, codec) in [
        (Treatment::Keep, 2, 0, Some(7.0)),
        (Treatment::Drop, 1, 0, None),
        (Treatment::Convert, 1, 1, Some(10.0)),
    ] {
        let mut bench = Bench::new(treatment);
        bench.push(remux::metadata(
            Some(FourCc(*b"avc1")),
            Some(FourCc(*b"alaw")),
            MediaTime(0),
        ));
        bench.g711(0);
        assert_eq!((bench.published.len(), bench.starts), (frames, starts));
        let values = amf::amf0::read_all(&bench.published[0].payload).unwrap();
        assert_eq!(
            values[1].get("audiocodecid").and_then(amf::Value::as_f64),
            codec
        );
        assert!(values[1].get("videocodecid").is_some());
    }
}

#[test]
fn video_passes_while_ffmpeg_hangs_and_ffmpeg_is_replaced_with_a_back_off() {
    let mut bench = Bench::new(Treatment::Convert);
    bench.is_hung = true;
    let video = flv::frame(Kind::Video, MediaTime(0), b"\x17\x01\0\0\0key"[..].into());
    let video = video.unwrap().unwrap();
    for ms in (0..300_000).step_by(40) {
        bench.g711(ms);
        bench.push(video.clone());
        assert_eq!(bench.published.pop().map(|it| it.class), Some(Class::Key));
    }
    assert!((8..=13).contains(&bench.starts), "{}", bench.starts);
    assert!(
        bench
            .lost
            .as_ref()
            .unwrap()
            .message
            .contains("written nothing for 10 s")
    );
    bench.is_hung = false;
    (300_000..340_000).step_by(20).for_each(|ms| bench.g711(ms));
    assert_eq!((bench.times().last(), bench.lost), (Some(&339_940), None));
}

#[test]
fn the_frames_that_ffmpeg_has_kept_during_a_pause_are_dropped() {
    let mut bench = Bench::new(Treatment::Convert);
    (0..100).step_by(20).for_each(|ms| bench.g711(ms));
    bench.now += Duration::from_secs(6);
    (6_100..6_180).step_by(20).for_each(|ms| bench.g711(ms));
    assert_eq!(bench.times(), [0, 20, 40, 6_100, 6_120]);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, rng_seed: RngSeed::Fixed(52), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn converted_frames_have_the_times_of_the_source(
        steps in prop::collection::vec(prop_oneof![8 => 19..22_i64, 1 => 0..5_000_i64, 1 => -(1_i64 << 33)..-101, 1 => 0..1_i64 << 33], 3..100),
    ) {
        let mut bench = Bench::new(Treatment::Convert);
        let times: Vec<u64> = steps.iter().scan(1_u64 << 42, |time, step| {
            *time = time.wrapping_add_signed(*step);
            Some(*time)
        }).collect();
        times.iter().for_each(|ms| bench.g711(*ms));
        prop_assert_eq!(bench.times(), &times[..times.len() - 2]);
    }
}

#[test]
fn a_camera_prefers_a_worker_with_ffmpeg_and_runs_without_one() {
    let definition = Definition {
        kind: selvage_jobs::Kind::Pull,
        streams: "cams/door".to_owned(),
        urls: vec!["rtsp://camera/".into()],
        ..Definition::default()
    };
    let about = Rule::new(definition).unwrap().about;
    for (misses, chosen) in [
        ([true, false], "1"),
        ([false, true], "0"),
        ([true, true], "0"),
    ] {
        let (mut scheduler, now) = (Scheduler::default(), Instant::now());
        for (edge, misses_ffmpeg) in misses.into_iter().enumerate() {
            let report = Report {
                edge: edge.to_string(),
                is_worker: true,
                lacks_ffmpeg: Some("it is not checked".to_owned()),
                misses_ffmpeg,
                rules: [(about.name.clone(), about.clone())].into(),
                ..Report::default()
            };
            scheduler.handle_report(report, now);
        }
        scheduler.schedule(&[].into(), now);
        assert_eq!(scheduler.plan(chosen, 1).offers.len(), 1, "{misses:?}");
    }
}
