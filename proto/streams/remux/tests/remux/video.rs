//! Access units, key frames, parameter sets, losses and tables.

use model::Kind;
use proptest::prelude::*;
use selvage_remux::limits::FRAME_BYTES_MAX;
use selvage_remux::{Notice, ts};

use crate::muxer::{AUDIO, DELIMITER, DELTA, IDR, Muxer, VIDEO, adts, annex_b, picture, sets};
use crate::{content, contents, media, pattern, polled, read, seeded, times};

const H264: &[(u16, u8)] = &[(VIDEO, 0x1b)];

/// Reads access units that are 40 ms apart.
fn read_units(units: &[&[&[u8]]]) -> Vec<model::Frame> {
    let mut muxer = Muxer::new(H264);
    for (unit, index) in units.iter().zip(0..) {
        muxer.pes(VIDEO, Some(index * 3_600), &annex_b(unit));
    }
    read(&muxer.bytes)
}

fn units(frame: &model::Frame) -> Vec<Vec<u8>> {
    flv::nal::units(&content(frame))
        .map(<[u8]>::to_vec)
        .collect()
}

#[test]
fn an_access_unit_is_one_frame_with_its_sei_and_without_delimiter_and_filler() {
    let ([sps, pps], sei, second) = (sets(), &b"\x06\x05\x01x\x80"[..], &b"\x65\x40more"[..]);
    let key: &[&[u8]] = &[DELIMITER, sps, pps, sei, IDR, second, b"\x0c\xff\x80"];
    let frames = read_units(&[&[DELTA], key, &[sei, DELTA], &[DELTA], key]);
    assert_eq!(pattern(&frames), "CKddK");
    let frames = media(&frames, Kind::Video);
    assert_eq!(times(&frames), [40, 80, 120, 160]);
    assert_eq!(units(&frames[0]), [sei, IDR, second]);
    assert_eq!(units(&frames[1]), [sei, DELTA]);
}

#[test]
fn parameter_sets_in_packets_of_their_own_make_no_frames() {
    let [sps, pps] = sets();
    let frames = read_units(&[&[sps], &[pps], &[IDR], &[DELTA], &[sps, pps], &[IDR]]);
    assert_eq!(pattern(&frames), "CKdK");
    assert_eq!(times(&media(&frames, Kind::Video)), [80, 120, 200]);
}

#[test]
fn only_a_change_that_a_frame_does_not_carry_makes_another_configuration() {
    let [sps, pps] = sets();
    let (mut other_sps, other_pps) = (sps.to_vec(), [pps, b"\x80"].concat());
    other_sps[3] += 1;
    let frames = read_units(&[
        &[sps, pps, IDR],
        &[&other_pps, DELTA],
        &[sps, pps, IDR],
        &[sps, &other_pps, IDR],
        &[IDR],
        &[&other_sps, pps, IDR],
    ]);
    assert_eq!(pattern(&frames), "CKdKKCKCK");
    let counts = media(&frames, Kind::Video).into_iter();
    let counts: Vec<usize> = counts.map(|it| units(&it).len()).collect();
    assert_eq!(counts, [1, 2, 3, 3, 1, 1]);
}

#[test]
fn recovery_points_are_key_frames_and_intra_pictures_only_without_any_other() {
    let ([sps, pps], intra) = (sets(), &b"\x41\x88intra"[..]);
    let recovery = &b"\x06\x01\x02\x06\x06\x06\x01\xc4\x80"[..];
    let frames = read_units(&[&[sps, pps, recovery, DELTA], &[DELTA], &[sps, pps, intra]]);
    assert_eq!(pattern(&frames), "CKdd");
    let frames = read_units(&[&[sps, pps, DELTA], &[sps, pps, intra], &[intra]]);
    assert_eq!(pattern(&frames), "CKd");
}

#[test]
fn two_fields_are_one_frame() {
    // Main profile, 4 bits for the frame number, 32 x 32, not only frames.
    let sps = &b"\x67\x4d\x00\x1e\xf4\x4c\x90"[..];
    // Bits of a slice: first macroblock, type, set, frame number, is a field, is the bottom field.
    let (top, bottom) = (&b"\x65\xb8\x40a"[..], &b"\x41\xe1\x80b"[..]);
    let (next_top, whole) = (&b"\x41\xe3\x00c"[..], &b"\x41\xe4\x00d"[..]);
    let frames = read_units(&[&[sps, sets()[1], top], &[bottom], &[next_top], &[whole]]);
    assert_eq!(pattern(&frames), "CKdd");
    let frames = media(&frames, Kind::Video);
    assert_eq!(times(&frames), [0, 80, 120]);
    assert_eq!(units(&frames[0]), [top, bottom]);
}

#[test]
fn access_units_that_share_a_packet_get_times_between_those_of_the_packets() {
    let mut muxer = Muxer::new(H264);
    for index in 0..2 {
        let three = [picture(true), picture(false), picture(false)].concat();
        muxer.pes(VIDEO, Some(index * 10_800), &three);
    }
    let frames = media(&read(&muxer.bytes), Kind::Video);
    assert_eq!(times(&frames), [0, 40, 80, 120, 160, 200]);
}

#[test]
fn video_continues_with_a_key_frame_after_a_loss() {
    let mut muxer = Muxer::new(H264);
    (0..8).for_each(|index| muxer.picture(index * 40, index % 5 == 0));
    let (before, lost, after) = (
        &muxer.bytes[..940],
        &muxer.bytes[940..1128],
        &muxer.bytes[1128..],
    );
    let mut marked = lost.to_vec();
    marked[1] |= 0x80;
    for (between, is_told) in [
        (&[][..], false),
        (&[], true),
        (&marked, false),
        (&lost[..100], true),
        (&lost[50..], false),
    ] {
        let mut reader = ts::Reader::default();
        reader.push(before);
        reader.push(between);
        if is_told {
            reader.lose();
        }
        reader.push(after);
        reader.finish();
        assert_eq!(
            (pattern(&polled(&mut reader)), reader.damaged()),
            ("CKddKdd".into(), 1)
        );
    }
    let repeated = [before, lost, lost, after].concat();
    assert_eq!(pattern(&read(&repeated)), "CKddddKdd");
}

#[test]
fn an_encoder_that_restarts_its_counters_loses_no_frame() {
    let mut muxer = Muxer::new(H264);
    (0..3).for_each(|index| muxer.picture(index * 40, index == 0));
    assert_eq!(pattern(&read(&muxer.bytes.repeat(2))), "CKddKdd");
}

#[test]
fn a_changed_pmt_is_followed_and_other_pids_are_named_once() {
    let mut muxer = Muxer::new(&[(500, 0x86), (VIDEO, 0x1b)]);
    muxer.picture(0, true);
    muxer.pes(500, Some(0), b"splice");
    muxer.tables(&[(500, 0x86), (VIDEO, 0x1b), (AUDIO, 0x0f)]);
    muxer.picture(40, false);
    muxer.pes(AUDIO, Some(3_600), &adts(2, b"one"));
    muxer.tables(&[(500, 0x86), (VIDEO, 0x1b), (70, 0x0f)]);
    muxer.picture(80, false);
    muxer.pes(70, Some(7_200), &adts(2, b"two"));
    let mut reader = ts::Reader::default();
    reader.push(&muxer.bytes);
    reader.finish();
    let frames = polled(&mut reader);
    assert_eq!(pattern(&frames), "CKdd");
    let audio = media(&frames, Kind::Audio);
    assert_eq!(contents(&audio), [b"one", b"two"]);
    assert!(audio.iter().all(|it| it.slot.0 == 0));
    let notice = reader.poll_notice().unwrap().to_string();
    assert_eq!(notice, "PID 500 is skipped: SCTE-35 (stream type 0x86)");
    assert_eq!(reader.poll_notice(), None);
}

#[test]
fn a_frame_without_an_end_is_dropped_at_the_limit() {
    let (mut muxer, mut reader) = (Muxer::new(H264), ts::Reader::default());
    muxer.picture(0, true);
    for _ in 0..FRAME_BYTES_MAX / 50_000 + 20 {
        muxer.pes(VIDEO, None, &[0x55; 50_000]);
        reader.push(&std::mem::take(&mut muxer.bytes));
        assert!(reader.held() < 2 * FRAME_BYTES_MAX);
    }
    assert!(reader.held() < 200_000);
    muxer.picture(40, true);
    reader.push(&muxer.bytes);
    reader.finish();
    assert_eq!(times(&media(&polled(&mut reader), Kind::Video)), [40]);
    assert_eq!(
        (reader.poll_notice(), reader.damaged()),
        (Some(Notice::TooLarge), 1)
    );
}

proptest! {
    #![proptest_config(seeded(200))]

    #[test]
    fn packets_may_begin_anywhere_in_an_access_unit(
        cuts in proptest::collection::vec(proptest::collection::vec(any::<proptest::sample::Index>(), 0..4), 6),
        repeats_time in any::<bool>(),
    ) {
        let (mut whole, mut cut) = (Muxer::new(H264), Muxer::new(H264));
        for (cuts, index) in cuts.iter().zip(0..) {
            let (unit, time) = (picture(index % 3 == 0), Some(index * index * 900));
            whole.pes(VIDEO, time, &unit);
            let cuts = cuts.iter().map(|it| it.index(unit.len()));
            let cuts: std::collections::BTreeSet<usize> = cuts.chain([0, unit.len()]).collect();
            for (from, to) in cuts.iter().zip(cuts.iter().skip(1)) {
                cut.pes(VIDEO, time.filter(|_| *from == 0 || repeats_time), &unit[*from..*to]);
            }
        }
        prop_assert_eq!(read(&cut.bytes), read(&whole.bytes));
    }
}
