//! Audio frames and their configurations.

use model::{Class, Frame, Kind, MediaTime};
use proptest::prelude::*;
use selvage_remux::audio::{self, Codec};
use selvage_remux::{Notice, packed, ts};

use crate::muxer::{AUDIO, Muxer, adts};
use crate::{content, contents, input, media, polled, read, seeded, times, written};

fn configs(frames: &[Frame]) -> Vec<Vec<u8>> {
    let is_config = |it: &&Frame| (it.kind, it.class) == (Kind::Audio, Class::Config);
    frames.iter().filter(is_config).map(content).collect()
}

#[test]
fn further_pids_are_further_tracks() {
    let frames = read(&input("mpegts/mp2_ac3_eac3_latm"));
    assert!(times(&frames).is_sorted());
    for (slot, codec, count, first) in [
        (0, ".mp3", 9, 1_411),
        (1, "ac-3", 7, 1_416),
        (2, "ec-3", 7, 1_416),
        (3, "mp4a", 11, 1_400),
    ] {
        let mut track = media(&frames, Kind::Audio);
        track.retain(|it| it.slot.0 == slot && it.codec.to_string() == codec);
        assert_eq!((track.len(), track[0].time.0), (count, first));
    }
    assert_eq!(configs(&frames), [[0x11, 0x88]]);
}

#[test]
fn a_layout_without_a_channel_configuration_moves_into_the_configuration() {
    let frames = read(&input("mpegts/mpeg2_aac_layout"));
    let configs = configs(&frames);
    assert!(configs.len() == 1 && configs[0].starts_with(&[0x11, 0x80]) && configs[0].len() > 8);
    assert_eq!(media(&frames, Kind::Audio).len(), 11);
}

#[test]
fn a_change_of_the_channels_makes_a_configuration() {
    let mut muxer = Muxer::new(&[(AUDIO, 0x0f)]);
    let all = [adts(2, b"a"), adts(2, b"b"), adts(6, b"c")].concat();
    muxer.pes(AUDIO, Some(0), &all);
    assert_eq!(configs(&read(&muxer.bytes)), [[0x11, 0x90], [0x11, 0xb0]]);
}

#[test]
fn frames_after_garbage_or_a_loss_are_found() {
    let mut muxer = Muxer::new(&[(AUDIO, 0x0f)]);
    let long = adts(2, &[0xff; 400]);
    muxer.pes(AUDIO, Some(0), &[adts(2, b"a"), long.clone()].concat());
    muxer.bytes.drain(3 * 188..4 * 188);
    muxer.pes(
        AUDIO,
        Some(9_000),
        &[&long[300..], &adts(2, b"b"), &adts(2, b"c")].concat(),
    );
    let mut reader = ts::Reader::default();
    reader.push(&muxer.bytes);
    let frames = media(&polled(&mut reader), Kind::Audio);
    assert_eq!(contents(&frames), [b"a", b"b", b"c"]);
    assert_eq!((times(&frames), reader.damaged()), (vec![0, 100, 121], 1));
}

#[test]
fn packed_audio_has_the_time_of_its_tag_or_continues() {
    let segment = input("mpegts/packed_aac");
    let owner = b"com.apple.streaming.transportStreamTimestamp\0";
    let head = b"ID3\x04\0\0\0\0\0\x3fPRIV\0\0\0\x35\0\0";
    let stamped = [&head[..], owner, &900_000_u64.to_be_bytes(), &segment].concat();
    let mut reader = packed::Reader::default();
    for segment in [&stamped, &segment] {
        assert!(packed::is_packed(segment));
        let audio = reader.begin(segment);
        reader.push(audio);
    }
    let frames: Vec<Frame> = std::iter::from_fn(|| reader.poll_frame()).collect();
    let expected = (0..22).map(|index| 10_000 + (index * 1_920 + 45) / 90);
    assert_eq!(
        times(&media(&frames, Kind::Audio)),
        expected.collect::<Vec<_>>()
    );
}

#[test]
fn the_writer_names_a_codec_that_it_cannot_carry_and_writes_the_other_tracks() {
    let (mut writer, mut stream, time) = (ts::Writer::default(), Vec::new(), MediaTime(0));
    // HE-AAC with a core of 24 kHz.
    let config = audio::config(Codec::Aac, 1, time, b"\x2b\x11\x88\x00");
    let (alaw, aac) = (
        audio::frame(Codec::Alaw, 0, time, b"x"),
        audio::frame(Codec::Aac, 1, time, b"y"),
    );
    for frame in [&config, &alaw, &aac, &alaw] {
        writer.write(frame, time, &mut stream);
    }
    assert_eq!(writer.poll_notice(), Some(Notice::NotCarried(alaw.codec)));
    assert_eq!(writer.poll_notice(), None);
    assert_eq!(contents(&read(&stream)[1..]), [&b"\x13\x10"[..], b"y"]);
}

#[test]
fn surround_opus_keeps_its_mapping() {
    let (head, time) = (audio::opus_head(6).unwrap(), MediaTime(0));
    let packet = [0xfc; 510];
    let frames = [
        audio::config(Codec::Opus, 0, time, &head),
        audio::frame(Codec::Opus, 0, time, &packet),
    ];
    assert_eq!(
        contents(&read(&written(&frames))[1..]),
        [&head[..], &packet]
    );
}

proptest! {
    #![proptest_config(seeded(200))]

    #[test]
    fn packets_may_have_many_frames_and_begin_anywhere(
        raws in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 1..300), 1..30),
        len in 1_usize..2_000,
    ) {
        let (mut stream, mut starts) = (Vec::new(), Vec::new());
        for raw in &raws {
            starts.push(stream.len());
            stream.extend(adts(2, raw));
        }
        let mut muxer = Muxer::new(&[(AUDIO, 0x0f)]);
        for (index, data) in stream.chunks(len).enumerate() {
            let first = starts.iter().position(|start| start / len == index);
            muxer.pes(AUDIO, first.map(|it| it as u64 * 1_920), data);
        }
        let frames = media(&read(&muxer.bytes), Kind::Audio);
        let expected = (0..raws.len() as u64).map(|index| (index * 1_920 + 45) / 90);
        prop_assert_eq!(times(&frames), expected.collect::<Vec<_>>());
        prop_assert_eq!(contents(&frames), raws);
    }
}
