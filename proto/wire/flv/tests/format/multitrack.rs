//! Track 0 for players without multitrack.

use std::borrow::Cow;

use bytes::Bytes;
use model::{Frame, Kind, MediaTime, Slot};
use proptest::prelude::*;
use selvage_flv::{self as flv, Tracks};

fn frame(kind: Kind, payload: &[u8]) -> Frame {
    let frame = flv::frame(kind, MediaTime(40), Bytes::copy_from_slice(payload));
    frame.unwrap().unwrap()
}

#[track_caller]
fn check(kind: Kind, cases: &[(&[u8], Option<&[u8]>)]) {
    for (payload, expected) in cases {
        let published = frame(kind, payload);
        let selected = Tracks::First.select(&published).map(Cow::into_owned);
        let expected = expected.map(|it| frame(kind, it));
        assert!(selected == expected, "{payload:02x?}: {selected:?}");
        assert_eq!(Tracks::First.has(&published), expected.is_some());
        assert_eq!(Tracks::All.select(&published).as_deref(), Some(&published));
    }
}

#[test]
fn video_track_0_gets_the_oldest_form_of_its_codec() {
    check(
        Kind::Video,
        &[
            (b"\x96\x00avc1\0conf", Some(b"\x17\0\0\0\0conf")),
            (b"\x96\x01avc1\0\0\0\x28key", Some(b"\x17\x01\0\0\x28key")),
            (b"\xa6\x03avc1\0delta", Some(b"\x27\x01\0\0\0delta")),
            (b"\x96\x02avc1\0", Some(b"\x17\x02\0\0\0")),
            (b"\xd6\x04avc1\0color", None),
            (b"\xd6\x04hvc1\0color", Some(b"\xd4hvc1color")),
            (b"\x96\x03hvc1\0key", Some(b"\x93hvc1key")),
            (b"\x96\x03avc1\x01key", None),
            // ModEx comes first.
            (b"\x97\x02abc\x06\x01av01\0key", Some(b"\x91av01key")),
            (
                b"\x96\x13avc1\x01\0\0\x01a\0\0\0\x01b\x02\0\0\x01c",
                Some(b"\x17\x01\0\0\0b"),
            ),
            (b"\x96\x13avc1\x01\0\0\x01a\x02\0\0\x01c", None),
            (
                b"\x96\x23avc1\x01\0\0\x01avp09\0\0\0\x01b",
                Some(b"\x93vp09b"),
            ),
            // Truncated, and nested.
            (b"\x96\x13avc1\0\0\0\x09a", None),
            (b"\x96", None),
            (b"\x96\x06hvc1\0\x03hvc1\0key", None),
        ],
    );
}

#[test]
fn audio_track_0_gets_the_oldest_form_of_its_codec() {
    check(
        Kind::Audio,
        &[
            (b"\x95\x00mp4a\0\x12\x10", Some(b"\xaf\0\x12\x10")),
            (b"\x95\x01mp4a\0aac", Some(b"\xaf\x01aac")),
            (b"\x95\x04mp4a\0map", None),
            (b"\x95\x01mp4a\x01aac", None),
            (b"\x95\x01Opus\0opus", Some(b"\x91Opusopus")),
            (b"\x95\x00.mp3\0", None),
            // Stereo at 44.1 kHz, and mono at 22.05 kHz.
            (
                b"\x95\x01.mp3\0\xff\xfb\x90\x64",
                Some(b"\x2f\xff\xfb\x90\x64"),
            ),
            (
                b"\x95\x01.mp3\0\xff\xf3\x40\xc4",
                Some(b"\x2a\xff\xf3\x40\xc4"),
            ),
        ],
    );
}

#[test]
fn other_messages_are_not_copied() {
    for (kind, payload) in [
        (Kind::Video, &b"\x17\x01\0\0\0key"[..]),
        (Kind::Video, b"\x16screen"),
        (Kind::Video, b"\x93hvc1key"),
        (Kind::Video, b"\x97\x02abc\x03av01key"),
        (Kind::Video, b"\xd6\x00"),
        (Kind::Audio, b"\x55nelly"),
        (Kind::Audio, b"\x91Opusopus"),
        (Kind::Audio, b""),
        (Kind::Data, b"\x96\x01"),
    ] {
        let published = frame(kind, payload);
        let selected = Tracks::First.select(&published);
        assert!(matches!(selected, Some(Cow::Borrowed(_))), "{payload:02x?}");
    }
}

#[test]
fn a_query_asks_for_all_tracks() {
    for query in ["multitrack", "key=k&multitrack=1", "multitrack=true"] {
        assert_eq!(Tracks::of_query(query), Tracks::All, "{query}");
    }
    for query in ["", "multitrack=0", "key=multitrack", "multitracks=1"] {
        assert_eq!(Tracks::of_query(query), Tracks::First, "{query}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        rng_seed: proptest::test_runner::RngSeed::Fixed(32),
        ..ProptestConfig::default()
    })]

    #[test]
    fn track_0_keeps_its_content_wherever_it_is_in_a_message(
        ids in Just(vec![0_u8, 1, 2, 255]).prop_shuffle(),
        tracks in prop::collection::vec((0..3_usize, prop::collection::vec(any::<u8>(), 3..40)), 1..=4),
        layout in 0..3_u8,
        (first, packet_type) in prop::sample::select(vec![(0x90_u8, 0_u8), (0x90, 1), (0xa0, 1), (0xa0, 3)]),
    ) {
        let codec = |track: usize| [b"avc1", b"hvc1", b"av01"][tracks[if layout == 2 { track } else { 0 }].0];
        let mut payload = vec![first | 6, layout << 4 | packet_type];
        let mut alone = None;
        for (index, (_, data)) in tracks.iter().enumerate().take(if layout == 0 { 1 } else { 4 }) {
            if index == 0 || layout == 2 {
                payload.extend(codec(index));
            }
            payload.push(ids[index]);
            if layout != 0 {
                payload.extend([0, 0, u8::try_from(data.len()).unwrap()]);
            }
            payload.extend(data);
            if ids[index] == 0 {
                alone = Some(frame(Kind::Video, &[&[first | packet_type], &codec(index)[..], data].concat()));
            }
        }
        let meaning = |it: &Frame| (it.class, it.codec, it.slot, flv::content(it.kind, &it.payload));
        let published = frame(Kind::Video, &payload);
        let selected = Tracks::First.select(&published);
        prop_assert_eq!(selected.as_deref().map(meaning), alone.as_ref().map(meaning));
        prop_assert!(selected.is_none_or(|it| it.slot == Slot(0)));
        for len in 0..payload.len() {
            flv::fuzzing::run(&payload[..len]);
        }
    }
}
