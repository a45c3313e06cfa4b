//! FFmpeg's files: as they are, written again, split and damaged.

use bytes::Bytes;
use model::{Class, Frame, Kind, MediaTime};
use mpeg2ts_reader::packet::Packet;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use selvage_remux::{fuzzing, mp4, ts};

use crate::{contents, input, media, pattern, polled, read, seeded, times, written};

const STREAMS: &[&str] = &[
    "mpegts/avc_aac",
    "mpegts/hevc_opus",
    "mpegts/mp2_ac3_eac3_latm",
    "mpegts/mpeg2_aac_layout",
];

const FILES: &[&str] = &["fmp4/avc_aac", "fmp4/hevc_opus"];

fn shown(frame: &Frame) -> i64 {
    let content = flv::content(frame.kind, &frame.payload).unwrap();
    frame.time.0.cast_signed() + i64::from(content.composition_ms)
}

#[test]
fn both_containers_give_the_same_frames() {
    for (name, audio_frames) in [("avc_aac", 48), ("hevc_opus", 51)] {
        let stream = fuzzing::mpegts(&input(&format!("mpegts/{name}")));
        let file = fuzzing::fmp4(&input(&format!("fmp4/{name}")));
        assert_eq!(stream[0].payload, file[0].payload);
        assert_eq!(pattern(&stream), pattern(&file));
        assert!(times(&stream).is_sorted() && times(&file).is_sorted());
        for (kind, count) in [(Kind::Video, 10), (Kind::Audio, audio_frames)] {
            let (stream, file) = (media(&stream, kind), media(&file, kind));
            assert_eq!((contents(&stream), stream.len()), (contents(&file), count));
        }
        let mut video: Vec<i64> = media(&stream, Kind::Video).iter().map(shown).collect();
        assert!(!video.is_sorted());
        video.sort_unstable();
        assert_eq!(video, (1_600..2_600).step_by(100).collect::<Vec<_>>());
    }
}

#[test]
fn edit_lists_keep_the_tracks_in_sync() {
    let frames = fuzzing::fmp4(&input("fmp4/avc_aac"));
    let first = |kind| shown(&media(&frames, kind)[0]) - mp4::LEAD_MS;
    assert_eq!((first(Kind::Video), first(Kind::Audio)), (0, -21));
}

#[test]
fn a_truncated_segment_and_an_endless_run_are_refused() {
    let (file, mut reader) = (input("fmp4/avc_aac"), mp4::Reader::default());
    let find = |name: &[u8]| file.windows(4).position(|it| it == name).unwrap();
    let (init, segment) = file.split_at(find(b"moof") - 4);
    let push = |reader: &mut mp4::Reader, data| reader.push(Bytes::copy_from_slice(data), 0);
    assert_eq!(push(&mut reader, segment), Err(mp4::Error::NoTracks));
    reader.init(init).unwrap();
    assert_eq!(push(&mut reader, &segment[..600]), Err(mp4::Error::Damaged));
    assert_eq!(reader.poll_frame(), None);
    let mut endless = file.clone();
    endless[find(b"trun") + 4..][..8].copy_from_slice(&[0, 0, 0, 0, 0, 0xff, 0xff, 0xff]);
    assert_eq!(push(&mut reader, &endless), Err(mp4::Error::TooManySamples));
}

#[test]
fn a_player_can_join_a_written_stream_at_any_key_frame_and_gets_a_clock() {
    let stream = written(&read(&input("mpegts/avc_aac")));
    let patterns = (0..stream.len()).step_by(ts::PACKET);
    let mut patterns: Vec<String> = patterns.map(|at| pattern(&read(&stream[at..]))).collect();
    patterns.dedup();
    assert_eq!(patterns, ["CKddddKdddd", "CKdddd", ""]);
    let packets = stream.chunks(ts::PACKET).map(Packet::new);
    let clocks = packets.filter_map(|it| Some(it.adaptation_field()?.pcr().ok()?.base() / 90));
    let clocks: Vec<u64> = clocks.collect();
    assert!(
        clocks.len() > 10
            && clocks
                .windows(2)
                .all(|it| (1..=100).contains(&(it[1] - it[0])))
    );
}

#[test]
fn audio_that_is_sent_seconds_ahead_does_not_move_the_clock_past_video() {
    let mut frames = read(&input("mpegts/avc_aac"));
    let audio = frames.iter_mut().filter(|it| it.kind == Kind::Audio);
    audio.for_each(|it| it.time.0 += 5_000);
    let stream = written(&frames);
    let packets = stream.chunks(ts::PACKET).map(Packet::new);
    let clocks = packets.filter_map(|it| Some(it.adaptation_field()?.pcr().ok()?.base()));
    assert!(clocks.collect::<Vec<_>>().is_sorted());
}

proptest! {
    #![proptest_config(seeded(256))]

    #[test]
    fn written_frames_are_read_again(
        name in select(STREAMS),
        // The clock of MPEG-TS wraps at 95,443,717 ms.
        start in prop_oneof![0_u64..1 << 40, 95_440_000_u64..95_443_000],
    ) {
        let mut frames = read(&input(name));
        frames.iter_mut().for_each(|it| it.time = MediaTime(it.time.0 + start));
        let again = read(&written(&frames));
        let tracks = |frames: &[Frame]| {
            let mut media: Vec<Frame> = frames.iter().filter(|it| it.kind != Kind::Data).cloned().collect();
            media.sort_by_key(|it| (it.kind, it.codec));
            media
        };
        let (frames, again) = (tracks(&frames), tracks(&again));
        prop_assert_eq!(contents(&frames), contents(&again));
        let shift = shown(&again[0]) - shown(&frames[0]);
        for (frame, again) in frames.iter().zip(&again).filter(|(it, _)| it.class != Class::Config) {
            prop_assert!((shown(again) - shown(frame) - shift).abs() <= 1 && frame.class == again.class);
        }
    }

    #[test]
    fn frames_do_not_depend_on_the_pieces_or_on_bytes_before_the_stream(
        name in select(STREAMS),
        lens in proptest::collection::vec(1_usize..1_500, 1..20),
        junk in proptest::collection::vec(any::<u8>(), 0..400),
    ) {
        let (stream, mut reader) = (input(name), ts::Reader::default());
        let all = [&[0], &junk[..], &stream].concat();
        let mut rest = &all[..];
        for len in lens.iter().cycle() {
            let Some(piece) = rest.split_off(..*len) else { break };
            reader.push(piece);
        }
        reader.push(rest);
        reader.finish();
        prop_assert_eq!(polled(&mut reader), read(&stream));
    }

    #[test]
    fn after_any_loss_all_frames_are_intact(name in select(STREAMS), at in any::<Index>(), len in 1_usize..4_000) {
        let (stream, mut reader) = (input(name), ts::Reader::default());
        let at = at.index(stream.len());
        reader.push(&stream[..at]);
        reader.lose();
        reader.push(stream.get(at + len..).unwrap_or_default());
        reader.finish();
        let (whole, frames) = (read(&stream), polled(&mut reader));
        let is_sent = |it: &Frame| whole.iter().any(|sent| sent.payload == it.payload);
        // Only the first frame has the layout of that stream.
        let is_exact = |it: &&Frame| !name.ends_with("layout") || it.class != Class::Config;
        prop_assert!(frames.iter().filter(is_exact).all(is_sent));
    }
}

proptest! {
    #![proptest_config(seeded(2_000))]

    #[test]
    fn damaged_inputs_do_no_harm(
        name in select([STREAMS, FILES, &["mpegts/packed_aac"]].concat()),
        damages in proptest::collection::vec((any::<Index>(), prop_oneof![any::<u8>(), Just(0), Just(255)]), 1..30),
    ) {
        let mut data = input(name);
        for (at, byte) in damages {
            *at.get_mut(&mut data) = byte;
        }
        let _ = if name.starts_with("fmp4") { fuzzing::fmp4(&data) } else { fuzzing::mpegts(&data) };
    }
}
