use bytes::Bytes;
use model::{Epoch, Position};

use super::*;
use crate::{Cutter, File, Latency, Packager};

/// H.264, 64 by 48 pixels.
const CONFIG: &[u8] = b"\x01\x42\xc0\x0a\xff\xe1\0\x15\x67\x42\xc0\x0a\xd9\x04\x7b\x01\x10\0\0\x03\0\x10\0\0\x03\x03\x20\xf1\x22\x01\0\x04\x68\xcb\x8c\xb2";

fn video(track: u8, time: u64, packet: u8, is_key: bool, data: &[u8]) -> Frame {
    let head = [
        if is_key { 0x96 } else { 0xa6 },
        packet,
        b'a',
        b'v',
        b'c',
        b'1',
        track,
    ];
    let payload = Bytes::from([&head, data].concat());
    flv::frame(Kind::Video, MediaTime(time), payload)
        .unwrap()
        .unwrap()
}

/// Twelve seconds of two tracks with the same presentation times, and stamps. Track 1 decodes `lead` ms earlier, and its
/// frames are sent in that order. The clock jumps in the fourth second.
fn publish(lead: i64) -> Vec<Frame> {
    let mut frames = Vec::new();
    for index in 0..300_i64 {
        for (track, composition) in [(0, 80), (1, 80 + lead)] {
            let time = 1_000 + index * 40 - composition;
            let data = [&composition.to_be_bytes()[5..], &[0, 0, 0, 2, 0x41, track]].concat();
            let stamped = time.cast_unsigned() + if time > 4_500 { 3_600_000 } else { 0 };
            frames.push(video(track, stamped, 1, index % 50 == 0, &data));
        }
    }
    frames.sort_by_key(|it| it.time);
    let (mut cutter, mut stamped) = (Cutter::default(), Vec::new());
    cutter.begin(Epoch(1), None);
    for frame in [0, 1]
        .map(|track| video(track, 0, 0, true, CONFIG))
        .into_iter()
        .chain(frames)
    {
        stamped.extend(cutter.note(&frame, 1_000_000 + frame.time.0 % 3_600_000));
        stamped.push(frame);
    }
    stamped
}

fn pack(frames: &[Frame], video: Take, from: usize) -> Packager {
    let mut packager = Packager::of(Selection {
        video,
        audio: Take::Main,
    });
    frames[..from.min(2)]
        .iter()
        .for_each(|config| packager.prime(config));
    for (seq, frame) in frames.iter().enumerate().skip(from) {
        packager.push(
            Position {
                epoch: Epoch(1),
                seq: seq as u64,
            },
            frame,
        );
    }
    packager
}

fn lines(packager: &Packager, is_wanted: fn(&str) -> bool) -> Vec<String> {
    let playlist = packager.playlist(Latency::Usual, "").unwrap();
    playlist
        .lines()
        .filter(|it| is_wanted(it))
        .map(str::to_owned)
        .collect()
}

#[test]
fn a_track_has_the_segments_of_the_source_whether_its_key_frames_come_earlier_or_later() {
    for lead in [-80, 0, 120] {
        let frames = publish(lead);
        let [source, variant] = [Take::Main, Take::Track(1)].map(|video| pack(&frames, video, 0));
        let [dates, own] = [&source, &variant].map(|it| {
            lines(it, |line| {
                line.contains("DATE") || line.contains("SEQUENCE")
            })
        });
        assert_eq!((dates.len(), &dates), (7, &own), "{lead}");
        let (finished, _) = variant.listed();
        let counts: Vec<_> = finished
            .map(|it| (it.parts[0].is_independent, it.video_frames()))
            .collect();
        assert_eq!(counts, [(true, 50); 5], "{lead}");
    }
}

#[test]
fn an_edge_that_joins_at_any_frame_has_the_same_bytes() {
    for lead in [-80, 120] {
        let frames = publish(lead);
        let whole = pack(&frames, Take::Track(1), 0);
        for from in 2..330 {
            let late = pack(&frames, Take::Track(1), from);
            for name in lines(&late, |line| !line.starts_with('#')) {
                let bytes = |packager: &Packager| match packager.file(&name) {
                    File::Here(data) => data.concat(),
                    File::Soon | File::Unknown => panic!("{name} is missing"),
                };
                assert!(
                    bytes(&late) == bytes(&whole),
                    "{name}, from frame {from}, with a lead of {lead}"
                );
            }
        }
    }
}
