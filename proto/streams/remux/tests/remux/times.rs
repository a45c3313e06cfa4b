//! Wraps, bad timestamps, and the order of tracks.

use model::Kind;
use proptest::prelude::*;
use selvage_remux::limits::INTERLEAVE_MS;
use selvage_remux::ts;

use crate::muxer::{AUDIO, Muxer, PERIOD, VIDEO, adts, picture};
use crate::{media, polled, read, seeded, times};

const BOTH: &[(u16, u8)] = &[(VIDEO, 0x1b), (AUDIO, 0x0f)];

fn video_times(ticks: impl IntoIterator<Item = u64>) -> Vec<u64> {
    let mut muxer = Muxer::new(&BOTH[..1]);
    for ticks in ticks {
        muxer.pes(VIDEO, Some(ticks % PERIOD), &picture(true));
    }
    times(&media(&read(&muxer.bytes), Kind::Video))
}

#[test]
fn the_clock_may_go_round_many_times() {
    for frames_in_a_run in [1, 3] {
        let runs = (0..12).map(|run| run * 32_000_000);
        let ms: Vec<u64> = runs
            .flat_map(|ms| (0..frames_in_a_run).map(move |it| ms + it * 100))
            .collect();
        let read = video_times(ms.iter().map(|ms| ms * 90));
        assert!(frames_in_a_run == 1 || read == ms);
        assert!(read.is_sorted(), "{read:?}");
    }
}

#[test]
fn a_step_back_over_the_wrap_keeps_the_distances() {
    let read = video_times([9_000, 18_000, PERIOD - 900_000, PERIOD - 891_000]);
    assert_eq!((read[1], read[3] - read[2]), (200, 100));
}

#[test]
fn a_track_that_never_comes_delays_video_once() {
    let (mut muxer, mut reader) = (Muxer::new(BOTH), ts::Reader::default());
    let mut frames = Vec::new();
    for ms in (0..2_000).step_by(40) {
        muxer.picture(ms, ms == 0);
        reader.push(&std::mem::take(&mut muxer.bytes));
        frames.extend(polled(&mut reader));
        if ms > INTERLEAVE_MS as u64 + 80 {
            assert_eq!(frames.last().unwrap().time.0, ms - 40);
        }
    }
    let names = |key: &[u8]| frames[0].payload.windows(key.len()).any(|it| it == key);
    assert!(names(b"onMetaData") && names(b"videocodecid") && names(b"audiocodecid"));
}

#[test]
fn the_last_frame_before_a_pause_of_video_does_not_wait_for_the_next() {
    let (mut muxer, mut reader) = (Muxer::new(BOTH), ts::Reader::default());
    muxer.picture(0, true);
    (0..50).for_each(|index| muxer.pes(AUDIO, Some(index * 1_920), &adts(2, b"a")));
    reader.push(&muxer.bytes);
    let frames = polled(&mut reader);
    assert_eq!(times(&media(&frames, Kind::Video)), [0]);
    assert!(media(&frames, Kind::Audio).len() == 50 && times(&frames).is_sorted());
}

proptest! {
    #![proptest_config(seeded(200))]

    /// Audio begins 20 ms before video, and has 16 frames in a packet. Video is shown 80 ms after it is decoded.
    #[test]
    fn tracks_stay_in_order_and_in_sync_wherever_the_clock_wraps(before_wrap_ms in 0_u64..1_500) {
        let (start, mut muxer) = (PERIOD - before_wrap_ms * 90, Muxer::new(BOTH));
        let mut audio = 0;
        for index in 0..40 {
            let decoded = start + 1_800 + index * 3_600;
            muxer.timed(VIDEO, &[(decoded + 7_200) % PERIOD, decoded % PERIOD], &picture(index == 0));
            if (audio + 16) * 1_920 <= index * 3_600 {
                muxer.pes(AUDIO, Some((start + audio * 1_920) % PERIOD), &adts(2, b"a").repeat(16));
                audio += 16;
            }
        }
        let frames = read(&muxer.bytes);
        prop_assert!(times(&frames).is_sorted());
        let first = frames[0].time.0;
        for (frame, index) in media(&frames, Kind::Video).iter().zip(0..) {
            let composition = flv::content(Kind::Video, &frame.payload).unwrap().composition_ms;
            prop_assert_eq!((frame.time.0 - first, composition), (20 + index * 40, 80));
        }
        for (frame, index) in media(&frames, Kind::Audio).iter().zip(0..) {
            prop_assert!((frame.time.0 - first).abs_diff(index * 1_920 / 90) <= 1);
        }
    }

    #[test]
    fn a_bad_timestamp_shifts_and_delays_no_other_frame(
        bad in prop_oneof![0..PERIOD, PERIOD / 2 + 900_000..PERIOD / 2 + 950_000],
        at in 1_u64..10,
    ) {
        let (mut muxer, mut reader) = (Muxer::new(BOTH), ts::Reader::default());
        for index in 0..60 {
            let ticks = 900_000 + index * 3_600;
            muxer.pes(VIDEO, Some(if index == at { bad } else { ticks }), &picture(true));
            muxer.pes(AUDIO, Some(ticks), &adts(2, b"a"));
        }
        reader.push(&muxer.bytes);
        let frames = polled(&mut reader);
        for kind in [Kind::Video, Kind::Audio] {
            let times = times(&media(&frames, kind));
            prop_assert!(times.len() >= 58);
            for (time, index) in times.into_iter().zip(0..) {
                prop_assert!(time == 10_000 + index * 40 || (kind, index) == (Kind::Video, at));
            }
        }
    }
}
