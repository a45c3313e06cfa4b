use bytes::Bytes;
use model::MediaTime;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use shiguredo_mp4::Encode as _;

use super::*;

fn frame(kind: Kind, parts: &[&[u8]]) -> Frame {
    let frame = flv::frame(kind, MediaTime(0), parts.concat().into());
    frame.unwrap().unwrap()
}

fn data(frame: &Frame) -> Bytes {
    sample(frame).unwrap().data
}

fn described(in_force: &[Frame], first: &Frame) -> Track {
    Track::of(in_force, (first.kind, id(first)), Some(first)).unwrap()
}

/// x264's parameter sets for 160 by 120 pixels.
const SPS: &[u8] =
    b"\x67\x42\xc0\x0b\xda\x0a\x11\xf9\x70\x11\0\0\x03\0\x01\0\0\x03\0\x14\x0f\x14\x2a\xa0";
const PPS: &[u8] = b"\x68\xce\x0f\xc8";
/// SEI with captions (ATSC A/53).
const CAPTIONS: &[u8] = b"\x06\x04\x0e\xb5\0\x31GA94\x03\x41\xff\xfc\xc8\xe9\xff\x80";
const SLICE: &[u8] = b"\x65\x88\x84\x21";
const CONFIG: &[u8] = b"\x17\0\0\0\0";
const KEY: &[u8] = b"\x17\x01\0\0\0";

fn lengths(units: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let with_length =
        |unit: &[u8]| [&u32::try_from(unit.len()).unwrap().to_be_bytes(), unit].concat();
    units
        .iter()
        .flat_map(|it| with_length(it.as_ref()))
        .collect()
}

fn start_codes(code: &[u8], units: &[impl AsRef<[u8]>]) -> Vec<u8> {
    units
        .iter()
        .flat_map(|it| [code, it.as_ref()].concat())
        .collect()
}

fn record() -> Vec<u8> {
    [b"\x01\x42\xc0\x0b\xff\xe1\0\x18", SPS, b"\x01\0\x04", PPS].concat()
}

#[test]
fn parameter_sets_are_found_wherever_encoders_put_them() {
    let units = [SPS, PPS, CAPTIONS, SLICE];
    let key = frame(Kind::Video, &[KEY, &lengths(&units)]);
    let usual = described(&[frame(Kind::Video, &[CONFIG, &record()])], &key);
    assert_eq!(usual.size, Some((160, 120)));
    let annex_b = start_codes(b"\0\0\0\x01", &units);
    let bare = frame(Kind::Video, &[KEY, &lengths(&[SLICE])]);
    let bundle = [b"\x96\x10avc1\0\0\0\x27", &record()[..], b"\x01\0\0\x01x"];
    for (config, first) in [
        (None, key.clone()),
        (None, frame(Kind::Video, &[KEY, &annex_b])),
        (None, frame(Kind::Video, &[KEY, &lengths(&[&annex_b])])),
        (Some(frame(Kind::Video, &[CONFIG])), key.clone()),
        (Some(frame(Kind::Video, &[CONFIG, &annex_b])), bare.clone()),
        (Some(frame(Kind::Video, &bundle)), bare.clone()),
    ] {
        let track = described(config.as_slice(), &first);
        let bytes = |track: &Track| track.entry.encode_to_vec().unwrap();
        assert_eq!(bytes(&track), bytes(&usual), "{config:?} {first:?}");
        if first != bare {
            assert_eq!(data(&first), lengths(&units));
            assert_eq!(fingerprint(&first, false), fingerprint(&key, false));
        }
    }
    assert_eq!(Track::of(&[], (Kind::Video, 0), Some(&bare)), None);
    assert_eq!(fingerprint(&bare, false), None);
    let other = frame(
        Kind::Video,
        &[KEY, &lengths(&[SPS, b"\x68\xce\x3c\x80", SLICE])],
    );
    assert_ne!(fingerprint(&other, false), fingerprint(&key, false));
    assert_eq!(fingerprint(&other, true), fingerprint(&key, true));
}

#[test]
fn messages_without_media_are_no_samples() {
    for (kind, payload) in [
        (Kind::Audio, &b""[..]),
        (Kind::Audio, b"\x2f"),
        (Kind::Audio, b"\xaf\x01"),
        (Kind::Audio, b"\xaf\0\x12\x10"),
        (Kind::Audio, b"\x92Opus"),
        (Kind::Audio, b"\xdf\0OpusHead\x01\x02"),
        (Kind::Video, b"\x17\x02\0\0\0"),
        (Kind::Video, b"\x17\x01\0\0\0\0\0\0\x01"),
        (Kind::Video, b"\x57\x01\0\0\0\0"),
        (Kind::Video, b"\x52\0"),
        (Kind::Video, b"\xd1\0hvc1data"),
        (Kind::Video, b"\x90av01conf"),
    ] {
        assert_eq!(sample(&frame(kind, &[payload])), None, "{payload:02x?}");
    }
}

fn padded(header: &[u8], len: usize) -> Vec<u8> {
    [header, &vec![0x55; len - header.len()]].concat()
}

#[test]
fn mp3_is_described_by_any_of_its_frames() {
    let aac = [frame(Kind::Audio, &[b"\xaf\0\x12\x10"])];
    // Two frames of each stream differ in bit rate, padding or stereo mode.
    for (rate, samples, one, other) in [
        (
            44_100,
            1152,
            (b"\xff\xfb\x90\x44", 417),
            (b"\xff\xfb\xe2\x04", 1045),
        ),
        (
            22_050,
            576,
            (b"\xff\xf3\x40\xc4", 104),
            (b"\xff\xf3\x82\xc4", 209),
        ),
        (
            8_000,
            576,
            (b"\xff\xe3\x18\xc4", 72),
            (b"\xff\xe3\x28\xc4", 144),
        ),
    ] {
        let (one, other) = (padded(one.0, one.1), padded(other.0, other.1));
        let first = frame(Kind::Audio, &[b"\x2f", &one]);
        let track = described(&[], &first);
        assert_eq!((track.timescale.get(), &*track.codec), (rate, "mp4a.40.34"));
        for (parts, frames) in [
            (&[b"\xe2", &other[..]][..], 1),
            (&[b"\x91.mp3", &other], 1),
            (&[b"\x2f", &other, &one, &other], 3),
            (&[b"\x2f", &one[9..], &other, &one], 2),
        ] {
            let next = frame(Kind::Audio, parts);
            assert_eq!(described(&aac, &next), track);
            assert_eq!(fingerprint(&next, false), fingerprint(&first, false));
            assert_eq!(track.length(&data(&next)), frames * samples);
        }
    }
}

#[test]
fn adts_headers_are_removed_and_stand_for_the_configuration() {
    let raw = frame(Kind::Audio, &[b"\xaf\x01raw"]);
    let usual = described(&[frame(Kind::Audio, &[b"\xaf\0\x12\x10"])], &raw);
    let plain = b"\xff\xf1\x50\x80\x01\x5f\xfcraw";
    for adts in [&plain[..], b"\xff\xf0\x50\x80\x01\x9f\xfcccraw"] {
        let wrapped = frame(Kind::Audio, &[b"\xaf\x01", adts]);
        assert_eq!(data(&wrapped), "raw");
        assert_eq!(described(&[], &wrapped), usual);
    }
    let two = frame(Kind::Audio, &[b"\xaf\x01", plain, plain]);
    assert_eq!(usual.length(&data(&two)), 2048);
}

#[test]
fn ac3_keeps_the_entry_of_release_0_2_0() {
    // 48 kHz, 192 kbit/s, 5.1.
    let ac3 = padded(b"\x0b\x77\0\0\x14\x40\xeb\xf8", 768);
    let first = frame(Kind::Audio, &[b"\x91ac-3", &ac3, &ac3]);
    let track = described(&[frame(Kind::Audio, &[b"\x90ac-3"])], &first);
    let entry = b"\0\0\0\x2fac-3\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\0\0\x06\0\x10\0\0\0\0\xbb\x80\0\0\0\0\0\x0bdac3\x10\x3d\x40";
    assert_eq!(track.entry.encode_to_vec().unwrap(), entry);
    assert_eq!(track.length(&data(&first)), 2 * 1536);
    assert_eq!(described(&[], &first), track);
}

#[test]
fn rotation_and_aspect_come_from_the_metadata() {
    let shown = Presentation {
        matrix: Some([0, 65_536, 0, -65_536, 0, 0, 0, 0, 1 << 30]),
        aspect: Some([4, 3]),
    };
    let metadata = |fields| {
        let payload = amf::amf0::write_all(&["onMetaData".into(), fields]);
        [frame(Kind::Data, &[&payload.unwrap()])]
    };
    let key = frame(Kind::Video, &[KEY, &lengths(&[SPS, PPS, SLICE])]);
    let track = described(&metadata(amf::Value::ecma_array(shown.fields())), &key);
    assert_eq!(track.presentation, shown);
    let entry = track.entry.encode_to_vec().unwrap();
    assert!(entry.ends_with(b"\0\0\0\x10pasp\0\0\0\x04\0\0\0\x03"));
    let live = amf::Value::ecma_array([("rotate", 90.0.into())]);
    assert_eq!(described(&metadata(live), &key), described(&[], &key));
}

/// The data of a NAL unit: it has no start code and does not end with 0.
fn unit_data() -> impl Strategy<Value = Vec<u8>> {
    // Units of 256 to 511 bytes have a length that looks like a start code.
    let len = prop_oneof![0..4_usize, 250..520_usize, 0x13d..0x143_usize];
    let bytes =
        len.prop_flat_map(|len| prop::collection::vec(prop_oneof![0..4_u8, any::<u8>()], len));
    bytes.prop_map(|bytes| {
        let mut data = vec![0x88];
        for byte in bytes.into_iter().chain([0x80]) {
            if data.ends_with(&[0, 0]) && byte < 4 {
                data.push(3);
            }
            data.push(byte);
        }
        data
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(32), ..ProptestConfig::default() })]

    #[test]
    fn start_codes_become_lengths_and_lengths_stay(
        units in prop::collection::vec(unit_data(), 1..4),
        (head, header) in prop::sample::select(vec![(KEY, &b"\x41"[..]), (b"\x93hvc1", b"\x26\x01")]),
    ) {
        let units: Vec<_> = units.iter().map(|data| [header, data].concat()).collect();
        let expected = lengths(&units);
        for sent in [lengths(&units), start_codes(b"\0\0\x01", &units), start_codes(b"\0\0\0\x01", &units)] {
            prop_assert_eq!(data(&frame(Kind::Video, &[head, &sent])), &expected);
        }
    }

    #[test]
    fn any_frame_is_refused_or_has_an_entry_that_can_be_written(
        (kind, head) in prop::sample::select(vec![
            (Kind::Audio, &b"\x2f\xff"[..]),
            (Kind::Audio, b"\xaf\x01\xff\xf1"),
            (Kind::Audio, b"\x91ec-3\x0b\x77"),
            (Kind::Audio, b"\x91Opus"),
            (Kind::Video, b"\x17\x01\0\0\0\0\0\x01\x68\xce\0\0\x01\x67"),
            (Kind::Video, b"\x91av01\x0a\x0b"),
            (Kind::Video, b"\x91vp09\x82\x49\x83\x42"),
        ]),
        rest in prop::collection::vec(any::<u8>(), 0..40),
    ) {
        let first = frame(kind, &[head, &rest]);
        if let Some(track) = Track::of(&[], (kind, 0), Some(&first)) {
            prop_assert!(track.entry.encode_to_vec().is_ok());
            prop_assert!(fingerprint(&first, false).is_some());
            prop_assert!(kind == Kind::Video || first.codec.0 == *b"Opus" || track.length(&rest) > 0);
        }
    }
}

#[test]
fn a_frame_with_start_codes_may_be_as_long_as_its_first_bytes_say() {
    let unit = padded(b"\x41\x9a", 0x142);
    let sent = start_codes(b"\0\0\x01", &[&unit]);
    assert_eq!(data(&frame(Kind::Video, &[KEY, &sent])), lengths(&[unit]));
}
