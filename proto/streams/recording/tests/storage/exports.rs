//! Exported files of imperfect recordings, and their versions.
//!
//! The segments are made by hand, because earlier releases have stored times that the cutter no longer lets through.

use bytes::{Bytes, BytesMut};
use model::{Epoch, Frame, Kind, MediaTime, Position, RecordMode, Sequenced};
use proptest::prelude::*;
use recording::{
    Content, EntityTag, Export, Exporter, File, Format, Plan, Segment, Timeline, Version,
};
use selvage_recording as recording;

/// The configuration of H.264 with this level.
fn avc(level: u8) -> Frame {
    let mut config = b"\x17\x00\x00\x00\x00\x01\x42\xc0\x1e\xff\xe1\x00\x19\x67\x42\xc0\x1e\xd9\
        \x00\xa0\x2f\xf9\x70\x11\x00\x00\x03\x00\x01\x00\x00\x03\x00\x3c\x0f\x16\
        \x2e\x48\x01\x00\x05\x68\xcb\x83\xcb\x20"
        .to_vec();
    (config[8], config[16]) = (level, level);
    frame(Kind::Video, 0, &config)
}

/// The configuration of AAC in stereo, at 48 kHz or at 44.1 kHz.
fn aac(is_48: bool) -> Frame {
    let config = if is_48 {
        b"\xaf\0\x11\x90"
    } else {
        b"\xaf\0\x12\x10"
    };
    frame(Kind::Audio, 0, config)
}

fn frame(kind: Kind, ms: u64, payload: &[u8]) -> Frame {
    let frame = flv::frame(kind, MediaTime(ms), Bytes::copy_from_slice(payload));
    frame.unwrap().unwrap()
}

/// What only the frame with this number contains.
fn mark(number: usize) -> Vec<u8> {
    format!("frame {number:06}").into_bytes()
}

fn audio(ms: u64, number: usize) -> Frame {
    frame(Kind::Audio, ms, &[&b"\xaf\x01"[..], &mark(number)].concat())
}

fn video(ms: u64, number: usize, is_key: bool, composition: i8) -> Frame {
    let [_, a, b, c] = i32::from(composition).to_be_bytes();
    let head = [if is_key { 0x17 } else { 0x27 }, 1, a, b, c, 0, 0, 0, 13];
    let slice = [&b"\x41"[..], &mark(number)].concat();
    frame(Kind::Video, ms, &[&head[..], &slice].concat())
}

/// Segments of `len` frames. Each has a discontinuity of its own, so that plans read all of them.
fn stored(frames: &[Frame], len: usize) -> (Timeline, Vec<Content>) {
    let (mut segments, mut contents) = (Vec::new(), Vec::<Content>::new());
    let mut first = 0;
    for frames in frames.chunks(len) {
        let before = contents.last();
        let in_force = before.map(|it| it.in_force_at(it.frames.len()));
        let in_force = in_force.unwrap_or_default();
        let bytes = in_force
            .iter()
            .chain(frames)
            .map(|it| it.payload.len() as u64 + 15);
        let bytes = 13 + bytes.sum::<u64>();
        let time = frames[0].time;
        let end = frames.iter().map(|it| it.time.0).max().unwrap();
        let epoch = Epoch(1);
        segments.push(Segment {
            wall_ms: 1_798_000_000_000 + first,
            epoch,
            first,
            next: first + frames.len() as u64,
            time,
            duration_ms: end - time.0,
            discontinuity: first,
            bytes,
            mode: RecordMode::Replace,
        });
        let numbered = frames.iter().zip(first..).map(|(frame, seq)| Sequenced {
            at: Position { epoch, seq },
            frame: frame.clone(),
        });
        let frames: Vec<_> = numbered.collect();
        first += frames.len() as u64;
        contents.push(Content {
            in_force,
            frames,
            bytes,
        });
    }
    (Timeline::new(segments), contents)
}

fn export(format: Format, is_planned: bool, timeline: &Timeline, contents: &[Content]) -> Export {
    let (mut exporter, mut plan) = (Exporter::new(format), Plan::new(format));
    for (entry, content) in timeline.entries().iter().zip(contents) {
        match is_planned {
            true => plan.push(entry, content),
            false => exporter.push(entry, content),
        }
    }
    if is_planned {
        plan.finish()
    } else {
        exporter.finish()
    }
}

fn bytes(file: &File, timeline: &Timeline, contents: &[Content]) -> Vec<u8> {
    let mut bytes = file.head.to_vec();
    for reel in &file.reels {
        let index = timeline.entries().iter().position(|it| *it == reel.entry);
        let body = file.body(reel, &contents[index.unwrap()]).unwrap();
        assert_eq!(body.unforeseen, 0);
        bytes.extend(body.parts.concat());
    }
    assert_eq!(bytes.len() as u64, file.len());
    bytes
}

/// The durations of the samples of a file with one track.
fn durations(head: &[u8]) -> Vec<u64> {
    let at = head.windows(4).position(|name| name == b"stts").unwrap();
    let words = head[at + 8..].as_chunks().0.iter();
    let mut words = words.map(|word| u32::from_be_bytes(*word));
    let mut durations = Vec::new();
    for _ in 0..words.next().unwrap() {
        let (count, each) = (words.next().unwrap(), words.next().unwrap());
        durations.extend((0..count).map(|_| u64::from(each)));
    }
    durations
}

#[test]
fn audio_is_at_its_times_after_an_hour_whatever_its_clock_does() {
    for (per_mille, jitter) in [(1_000, 1), (990, 1), (1_010, 1), (1_001, 16)] {
        let ms = |number: u64| number * 1_024 * per_mille / 44_100 + number * 7 % jitter;
        let frames = (0..155_000).map(|number| audio(ms(number), 0));
        let frames: Vec<_> = [aac(false)].into_iter().chain(frames).collect();
        let (timeline, contents) = stored(&frames, usize::MAX);
        let file = export(Format::Mp4, false, &timeline, &contents)
            .files
            .remove(0);
        let durations = durations(&file.head);
        assert_eq!(durations.len(), 155_000, "no silence is added");
        let mut samples = 0;
        for (duration, number) in durations.iter().zip(0..) {
            let error = (samples * 1_000 / 44_100_u64).abs_diff(ms(number));
            assert!(
                error <= 11,
                "{per_mille}: frame {number} is off by {error} ms"
            );
            samples += duration;
        }
        let is_exact = durations.iter().all(|duration| *duration == 1_024);
        assert_eq!(
            is_exact,
            per_mille == 1_000,
            "rounding alone leaves no seams"
        );
    }
}

#[test]
fn silence_fills_gaps_up_to_a_limit() {
    for (gap_ms, count) in [(50, 2), (64_000, 3_001), (100 * 3_600_000, 2)] {
        let frames = [aac(true), audio(0, 0), audio(gap_ms, 1)];
        let (timeline, contents) = stored(&frames, 3);
        let file = export(Format::Mp4, false, &timeline, &contents)
            .files
            .remove(0);
        assert_eq!(durations(&file.head).len(), count, "{gap_ms}");
        assert!(bytes(&file, &timeline, &contents).ends_with(&mark(1)));
    }
}

#[test]
fn a_track_that_changes_without_end_makes_a_limited_number_of_files() {
    let frames = (0..1_100).flat_map(|number| [aac(number % 2 == 0), audio(0, number)]);
    let (timeline, contents) = stored(&frames.collect::<Vec<_>>(), 100);
    let export = export(Format::Mp4, false, &timeline, &contents);
    assert_eq!(export.files.len(), 1_000);
    assert_eq!(
        export.omissions().unwrap(),
        "audio after too many changes (AAC)"
    );
}

/// Radio of this many frames, in segments of 100.
fn radio(count: usize) -> (Timeline, Vec<Content>) {
    let frames = (1..count).map(|number| audio(number as u64 * 64 / 3, number));
    stored(&Vec::from_iter([aac(true)].into_iter().chain(frames)), 100)
}

#[test]
fn a_tag_names_the_segments_of_its_version_while_the_recording_only_grows() {
    let (before, contents) = radio(250);
    let version = Version::of(before.entries(), false);
    let tags = [Format::Mp4, Format::Flv].map(|format| {
        let file = &export(format, false, &before, &contents).files[0];
        version.tag(format, file)
    });
    assert_ne!(tags[0], tags[1]);
    let text = tags[0].to_string();
    assert_eq!(EntityTag::read(&text), Some(tags[0]));
    for other in [
        format!("W/{text}"),
        text.replacen('3', "2", 1),
        text.replace('"', ""),
    ] {
        assert_eq!(EntityTag::read(&other), None, "{other}");
    }
    for count in [250, 280, 1_000] {
        let entries = version.entries(radio(count).0.entries());
        assert_eq!(entries.as_deref(), Some(before.entries()), "{count}");
    }
    let (later, _) = radio(1_000);
    let segments = || later.entries().iter().map(|entry| entry.segment);
    let epoch = Epoch(2);
    let replaced = Timeline::new(segments().map(|segment| Segment { epoch, ..segment }));
    for other in [radio(240).0, replaced, Timeline::new(segments().skip(1))] {
        assert_eq!(version.entries(other.entries()), None);
    }
}

/// If this fails, downloads that are resumed during an update could be corrupt: raise `REVISION` in `export/version.rs`.
#[test]
fn the_bytes_of_files_change_only_with_the_revision() {
    let name = "1798081233550-14-3-32-0-2120-0-6026a.flv";
    let stored = std::fs::read(format!("tests/format-1/{name}")).unwrap();
    let segment: Segment = name.parse().unwrap();
    let contents = [Content::read(&segment, BytesMut::from(&stored[..])).unwrap()];
    let timeline = Timeline::new([segment]);
    let mut sum = 0_u64;
    for (format, is_planned) in LAYOUTS {
        let file = &export(format, is_planned, &timeline, &contents).files[0];
        let tag = Version::of(timeline.entries(), is_planned).tag(format, file);
        assert!(tag.to_string().starts_with("\"3-"));
        for byte in bytes(file, &timeline, &contents) {
            sum = sum.wrapping_mul(1_000_003).wrapping_add(byte.into());
        }
    }
    assert_eq!(sum, 14_423_364_917_082_823_447);
}

const LAYOUTS: [(Format, bool); 4] = [
    (Format::Mp4, false),
    (Format::Mp4, true),
    (Format::Flv, false),
    (Format::Flv, true),
];

proptest! {
    #[test]
    fn every_frame_is_in_one_file_whatever_its_time_and_configuration(
        steps in prop::collection::vec((0..24_u8, prop_oneof![20 => -30..90_i64, 1 => -200_000..200_000_i64], any::<i8>()), 1..150),
        len in 1..60_usize,
    ) {
        let (mut frames, mut ms, mut count) = (vec![avc(30), aac(true)], 0_u64, 0);
        for (what, step, composition) in steps {
            ms = ms.saturating_add_signed(step);
            let time = MediaTime(ms);
            frames.push(match what {
                0 => Frame { time, ..aac(composition < 0) },
                1 => Frame { time, ..avc(30 + u8::from(composition < 0)) },
                2..12 => video(ms, count, what < 5, composition),
                _ => audio(ms, count),
            });
            count += usize::from(what >= 2);
        }
        let (timeline, contents) = stored(&frames, len);
        for (format, is_planned) in LAYOUTS {
            let export = export(format, is_planned, &timeline, &contents);
            prop_assert_eq!(export.omissions(), None);
            let mut seen = Vec::new();
            for file in &export.files {
                let bytes = bytes(file, &timeline, &contents);
                let marks = bytes.windows(12).filter(|it| it.starts_with(b"frame "));
                seen.extend(marks.map(<[u8]>::to_vec));
            }
            seen.sort();
            prop_assert_eq!(seen, (0..count).map(mark).collect::<Vec<_>>(), "{:?}", (format, is_planned));
        }
    }
}
