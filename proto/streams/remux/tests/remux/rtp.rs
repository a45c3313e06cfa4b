//! Frames from RTP.

use model::{Class, Frame, Kind};
use proptest::prelude::*;
use selvage_remux::fuzzing;
use selvage_remux::rtp::{Audio, Format, Packet, Reader, Video};

use super::{contents, input, media, pattern, seeded, times};

/// A sequence parameter set that does not say how frames are reordered, and its picture parameter set.
const SETS: &str = "sprop-parameter-sets=Z0IACpZTBYmI,aMljiA==";

const KEY: &[u8] = b"\x65\x88key";
const P: &[u8] = b"\x41\x9ap";
const B: &[u8] = b"\x01\x9eb";

struct Camera {
    reader: Reader,
    now_ms: i64,
    frames: Vec<Frame>,
}

fn format<'a>(encoding: &'a str, rate: u32, parameters: &'a str) -> Format<'a> {
    Format {
        encoding,
        rate,
        channels: 1,
        parameters,
    }
}

impl Camera {
    fn new(video: Option<Format<'_>>, audio: Option<Format<'_>>) -> Self {
        let video = video.map(|it| Video::new(&it).unwrap());
        Self {
            reader: Reader::new(video, audio.map(|it| Audio::new(&it).unwrap())),
            now_ms: 0,
            frames: Vec::new(),
        }
    }

    fn h264(parameters: &str) -> Self {
        Self::new(Some(format("h264", 90_000, parameters)), None)
    }

    fn with_g711() -> Self {
        Self::new(
            Some(format("h264", 90_000, SETS)),
            Some(format("pcma", 8_000, "")),
        )
    }

    fn send(&mut self, kind: Kind, stamp: i64, is_marked: bool, payload: &[u8]) {
        let stamp = stamp.cast_unsigned() as u32;
        self.push(&Packet {
            kind,
            stamp,
            is_marked,
            follows_loss: false,
            payload,
        });
    }

    fn push(&mut self, packet: &Packet<'_>) {
        self.reader.push(packet, self.now_ms);
        let frames = std::iter::from_fn(|| self.reader.poll_frame());
        self.frames
            .extend(frames.filter(|it| !it.payload.is_empty()));
    }

    fn picture(&mut self, ms: i64, unit: &[u8]) {
        self.send(Kind::Video, ms * 90, true, unit);
    }

    fn decoded(&self) -> Vec<u64> {
        times(&media(&self.frames, Kind::Video))
    }

    fn shown(&self) -> Vec<i64> {
        media(&self.frames, Kind::Video).iter().map(shown).collect()
    }

    /// How far the last audio frame is after the last video frame.
    fn skew(&self) -> i64 {
        let last = |kind| {
            self.frames
                .iter()
                .rfind(|it| it.kind == kind)
                .unwrap()
                .time
                .0
                .cast_signed()
        };
        last(Kind::Audio) - last(Kind::Video)
    }
}

fn shown(frame: &Frame) -> i64 {
    let content = flv::content(frame.kind, &frame.payload).unwrap();
    frame.time.0.cast_signed() + i64::from(content.composition_ms)
}

#[test]
fn b_frames_of_both_codecs_get_decoding_times_from_the_first_frame_on() {
    for name in ["rtp/h264", "rtp/h265"] {
        let frames = fuzzing::rtp(&input(name));
        assert_eq!(pattern(&frames), "CKddd", "{name}");
        let video = media(&frames, Kind::Video);
        assert_eq!(
            video.iter().map(shown).collect::<Vec<_>>(),
            [1_000, 1_120, 1_040, 1_080]
        );
        assert!(times(&video).is_sorted_by(|a, b| a < b), "{video:?}");
        assert!(
            video.iter().all(|it| it.time.0.cast_signed() <= shown(it)),
            "{video:?}"
        );
        assert_eq!(
            times(&media(&frames, Kind::Audio)),
            [1_000, 1_128, 1_256, 1_384]
        );
    }
}

#[test]
fn b_frames_that_nothing_has_announced_keep_their_order_and_their_presentation_times() {
    let (mut camera, mut sent) = (Camera::h264(SETS), vec![1_000]);
    camera.picture(0, KEY);
    for group in 0..10 {
        for (index, unit) in [(4, P), (2, B), (1, B), (3, B)] {
            camera.picture(160 * group + 40 * index, unit);
            sent.push(1_000 + 160 * group + 40 * index);
        }
    }
    assert_eq!(camera.shown(), sent);
    let decoded = camera.decoded();
    assert!(decoded.is_sorted_by(|a, b| a < b), "{decoded:?}");
    assert!(
        decoded[12..].windows(2).all(|it| it[1] - it[0] == 40),
        "{decoded:?}"
    );
}

#[test]
fn the_clock_wraps_and_neither_a_wrong_timestamp_nor_a_step_back_is_taken_for_a_wrap() {
    let mut camera = Camera::h264(SETS);
    let minutes = (0..1_000).map(|it| it * 60_000);
    minutes.clone().for_each(|ms| camera.picture(ms, KEY));
    assert_eq!(
        camera.shown(),
        minutes.map(|it| it + 1_000).collect::<Vec<_>>()
    );

    camera.frames.clear();
    camera.send(Kind::Video, 60_000_000 * 90 + (1 << 31), true, P);
    for ms in [60_000_040, 56_400_080, 56_400_120] {
        camera.picture(ms, P);
    }
    assert_eq!(camera.decoded()[1..], [60_001_040, 56_401_080, 56_401_120]);
}

#[test]
fn a_camera_may_pack_and_mark_its_units_in_odd_ways() {
    let (sps, pps) = (b"\x67\x42\0\x0a\x96\x53\x05\x89\x88", b"\x68\xc9\x63\x88");
    let mut camera = Camera::h264("");
    camera.picture(0, P);
    // Parameter sets and a slice in one fragmented unit, whose last fragment has another timestamp.
    let all = [&sps[1..], b"\0\0\0\x01", pps, b"\0\0\x01", KEY].concat();
    camera.send(
        Kind::Video,
        3_600,
        false,
        &[b"\x7c\x87", &all[..9]].concat(),
    );
    camera.send(Kind::Video, 99, true, &[b"\x7c\x47", &all[9..]].concat());
    // No markers, and an empty packet.
    camera.send(Kind::Video, 7_200, false, P);
    camera.send(Kind::Video, 7_200, false, b"");
    // Marked parameter sets, among them a second picture parameter set.
    for unit in [&sps[..], pps, b"\x68\x52\x58\xe2", KEY] {
        camera.picture(120, unit);
    }
    assert_eq!(pattern(&camera.frames), "CKdCK");
    assert_eq!(camera.shown(), [1_040, 1_080, 1_120]);
    let units = |data: &Vec<u8>| {
        flv::nal::units(data)
            .map(<[u8]>::to_vec)
            .collect::<Vec<_>>()
    };
    let contents = contents(&media(&camera.frames, Kind::Video));
    assert_eq!(
        contents.iter().map(units).collect::<Vec<_>>(),
        [[KEY], [P], [KEY]]
    );
}

#[test]
fn a_loss_or_an_endless_frame_costs_the_frames_up_to_the_next_key_frame() {
    let mut camera = Camera::h264(SETS);
    camera.picture(0, KEY);
    camera.push(&Packet {
        kind: Kind::Video,
        stamp: 7_200,
        is_marked: true,
        follows_loss: true,
        payload: P,
    });
    camera.picture(120, P);
    camera.picture(160, KEY);
    camera.send(Kind::Video, 18_000, false, b"\x7c\x81\x9a");
    let more = [&b"\x7c\x01"[..], &[7; 60_000]].concat();
    (0..400).for_each(|_| camera.send(Kind::Video, 18_000, false, &more));
    camera.picture(200, b"\x7c\x41\x07");
    camera.picture(240, KEY);
    assert_eq!(camera.shown(), [1_000, 1_160, 1_240]);
    assert_eq!(
        camera.reader.poll_notice(),
        Some(selvage_remux::Notice::TooLarge)
    );
}

#[test]
fn aac_comes_in_groups_in_fragments_and_with_headers_of_adts() {
    let mut camera = Camera::new(
        None,
        Some(format("mpeg4-generic", 16_000, "mode=AAC-hbr; config=1408")),
    );
    camera.send(Kind::Audio, 0, false, b"\0\x20\0\x10\0\x08aab");
    camera.send(Kind::Audio, 2_048, false, b"\0\x10\0\x20cc");
    camera.send(Kind::Audio, 2_048, true, b"\0\x10\0\x20cc");
    camera.send(
        Kind::Audio,
        3_072,
        true,
        b"\0\x10\0\x40\xff\xf1\x60\x40\x01\x1f\xfcd",
    );
    let audio = media(&camera.frames, Kind::Audio);
    assert_eq!(contents(&audio), [&b"aa"[..], b"b", b"cccc", b"d"]);
    assert_eq!(times(&audio), [1_000, 1_064, 1_128, 1_192]);
    assert!(
        camera
            .frames
            .iter()
            .any(|it| it.payload == b"\xaf\0\x14\x08"[..])
    );
}

#[test]
fn audio_waits_for_a_late_key_frame_but_not_for_video_that_never_comes() {
    for (sends_video, first) in [(true, 21_000), (false, 1_000)] {
        let mut camera = Camera::with_g711();
        for ms in (0..21_000).step_by(250) {
            camera.now_ms = ms;
            camera.send(Kind::Audio, ms * 8, false, b"a");
            if sends_video {
                camera.picture(ms, if ms == 20_000 { KEY } else { P });
            }
        }
        assert_eq!(media(&camera.frames, Kind::Audio)[0].time.0, first);
        assert_eq!(camera.frames[0].class == Class::Config, sends_video);
    }
}

#[test]
fn audio_stays_in_step_whatever_its_clock_and_the_reports_say() {
    // Where the audio clock begins, its drift in thousandths, how far reports are off, and the skew that may remain.
    for (start, drift, report_error, most) in [
        (0, 0, None, 0),
        (77_777_777, 0, None, 0),
        (900, 0, Some(0), 1),
        (0, 1, Some(0), 80),
        (0, -1, Some(0), 80),
        (0, 1, None, 450),
        (0, -1, Some(86_400_000), 450),
    ] {
        let mut camera = Camera::with_g711();
        for ms in (0..1_500_000).step_by(200) {
            let audio = (start + ms + ms * drift / 1_000) * 8;
            camera.now_ms = ms;
            camera.picture(ms, KEY);
            camera.send(Kind::Audio, audio, false, b"a");
            if let Some(error) = report_error.filter(|_| ms % 5_000 == 1_000) {
                let ntp = |ms: i64| (ms.cast_unsigned() << 32) / 1_000 + (1 << 63);
                camera
                    .reader
                    .push_report(Kind::Video, (ms * 90) as u32, ntp(ms));
                camera
                    .reader
                    .push_report(Kind::Audio, audio as u32, ntp(ms + error));
            }
            let skew = camera.skew();
            // A step back costs frames.
            assert!(
                ms < 2_000 || (-most - 400..=most).contains(&skew),
                "{start} {drift} {ms}: {skew}"
            );
        }
        assert!(
            camera.skew().abs() <= most,
            "{start} {drift}: {}",
            camera.skew()
        );
        assert!(times(&media(&camera.frames, Kind::Audio)).is_sorted());
    }
}

proptest! {
    #![proptest_config(seeded(1_000))]

    #[test]
    fn damaged_sessions_break_no_invariant(
        name in prop::sample::select(&["rtp/h264", "rtp/h265"][..]),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..12),
        more in prop::collection::vec((any::<[u8; 5]>(), prop::collection::vec(any::<u8>(), 0..12)), 0..40),
    ) {
        let mut data = input(name);
        for (at, byte) in changes {
            *at.get_mut(&mut data) = byte;
        }
        for (head, payload) in more {
            data.extend(head.into_iter().chain([payload.len() as u8]).chain(payload));
        }
        let _ = fuzzing::rtp(&data);
    }
}
