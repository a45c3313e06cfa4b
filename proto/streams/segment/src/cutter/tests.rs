use bytes::Bytes;
use model::Kind;

use super::*;
use crate::timeline::Reader;

const NOW: u64 = 1_766_000_000_000;

/// The configuration of x264 for 320x180.
const AVC: &[u8] = b"\x17\x00\x00\x00\x00\x01\x42\xc0\x0c\xff\xe1\x00\x17\x67\x42\xc0\x0c\xda\x05\x06\x7e\x7c\x04\x40\x00\x00\x03\x00\x40\x00\x00\x0c\x83\xc5\x0a\xa8\x01\x00\x04\x68\xce\x0f\xc8";
const KEY: &[u8] = b"\x17\x01\0\0\0\0\0\0\x01\x65";
const DELTA: &[u8] = b"\x27\x01\0\0\0\0\0\0\x01\x41";
const AAC: &[u8] = b"\xaf\x00\x12\x10";
const AUDIO: &[u8] = b"\xaf\x01\x21";

/// A publish, and what its stamps say.
struct Publish {
    cutter: Cutter,
    reader: Reader,
    /// Each cut, with its time on the timeline.
    cuts: Vec<(u64, Cut)>,
}

impl Publish {
    fn new(epoch: u64, before: Option<Cut>) -> Self {
        let mut cutter = Cutter::default();
        cutter.begin(Epoch(epoch), before);
        Self {
            cutter,
            reader: Reader::default(),
            cuts: Vec::new(),
        }
    }

    /// Sends a message. Returns its time on the timeline.
    fn send(&mut self, payload: &'static [u8], time: u64, now_ms: u64) -> u64 {
        let kind = match payload[0] {
            0xaf => Kind::Audio,
            _ => Kind::Video,
        };
        let frame = flv::frame(kind, MediaTime(time), Bytes::from_static(payload));
        let frame = frame.unwrap().unwrap();
        for stamp in self.cutter.note(&frame, now_ms) {
            let time = self.reader.place(&stamp).0;
            self.cuts
                .extend(Cut::read(&stamp.payload).map(|cut| (time, cut)));
        }
        self.reader.place(&frame).0
    }

    /// Video and audio every 100 ms. `clock` maps media time to the edge's wall clock.
    fn run(&mut self, end: u64, is_key: impl Fn(u64) -> bool, clock: impl Fn(u64) -> u64) {
        self.send(AVC, 0, clock(0));
        self.send(AAC, 0, clock(0));
        for time in (0..end).step_by(100) {
            self.send(if is_key(time) { KEY } else { DELTA }, time, clock(time));
            self.send(AUDIO, time, clock(time));
        }
    }

    fn regular(end: u64) -> Self {
        let mut publish = Self::new(7, None);
        publish.run(end, |time| time % 2_000 == 0, |time| NOW + time);
        publish
    }

    fn times(&self) -> Vec<u64> {
        self.cuts.iter().map(|(time, _)| *time).collect()
    }

    fn last(&self) -> Cut {
        self.cuts.last().unwrap().1
    }
}

#[test]
fn key_frames_at_changes_of_the_scene_make_no_segment_longer() {
    let mut publish = Publish::new(7, None);
    let keys = [0, 2_000, 4_000, 5_000, 7_000, 7_300, 9_300, 11_300, 12_900];
    publish.run(13_000, |time| keys.contains(&time), |time| NOW + time);
    let expected = [0, 2_000, 4_000, 5_000, 7_000, 9_300, 11_300, 12_900];
    assert_eq!(publish.times(), expected);
    assert_eq!(publish.last().number, NOW / 1_000 + 7);
    assert_eq!(publish.last().wall_ms, NOW + 12_900);
}

#[test]
fn the_first_key_frame_interval_sets_the_target_duration_for_good() {
    let mut publish = Publish::new(7, None);
    let keys = [0, 4_000, 14_000];
    publish.run(15_000, |time| keys.contains(&time), |time| NOW + time);
    assert_eq!(publish.times(), [0, 4_000, 8_400, 12_800, 14_000]);
    let majors = publish.cuts.iter().map(|(_, cut)| cut.is_major());
    assert!(majors.eq([true, true, false, false, true]));
    assert_eq!(publish.last().longest_ms, 4_000);
}

#[test]
fn a_file_that_is_sent_at_once_has_the_same_segments() {
    let mut fast = Publish::new(7, None);
    fast.run(60_000, |time| time % 2_000 == 0, |_| NOW);
    assert_eq!(fast.times(), Publish::regular(60_000).times());
}

#[test]
fn a_publish_that_stood_by_begins_at_a_key_frame() {
    let mut publish = Publish::regular(2_100);
    let last = publish.last();
    publish.cutter.pause();
    publish.send(KEY, 4_000, NOW + 4_000);
    publish.cutter.begin(Epoch(10), None);
    publish.send(DELTA, 4_100, NOW + 4_100);
    publish.send(AUDIO, 4_100, NOW + 4_100);
    assert_eq!(publish.last(), last);
    publish.send(KEY, 4_200, NOW + 4_200);
    assert_eq!(publish.last().number, last.number + 1);
    assert_eq!(publish.last().discontinuity, last.discontinuity + 1);
}

#[test]
fn dates_increase_across_a_change_of_epoch() {
    let mut publish = Publish::new(1, None);
    publish.run(6_000, |time| time % 2_000 == 0, |time| NOW + time / 2);
    let ahead = publish.last();
    publish.cutter.begin(Epoch(2), None);
    publish.send(KEY, 6_000, NOW + 3_000);
    assert!(publish.last().wall_ms > ahead.wall_ms);
}

#[test]
fn numbers_go_on_at_an_edge_with_a_slower_or_faster_clock() {
    let mut before = None;
    for (epoch, start) in [(1, NOW + 120_000), (2, NOW - 120_000), (3, NOW + 300_000)] {
        let mut publish = Publish::new(epoch, before);
        publish.run(60_000, |time| time % 2_000 == 0, |time| start + time);
        assert_eq!(publish.cuts.len(), 30, "epoch {epoch}");
        assert!(before.is_none_or(|before| before.number + 1 == publish.cuts[0].1.number));
        assert_eq!(publish.last().wall_ms, start + 58_000);
        before = Some(publish.last());
    }
}

#[test]
fn a_clock_that_is_set_stops_no_segment_and_dates_never_decrease() {
    for (first, second) in [(-120_000, 0), (120_000, 0), (-120_000, -240_000)] {
        let mut publish = Publish::new(7, None);
        let clock = |time: u64| {
            (NOW + time).saturating_add_signed(match time {
                ..9_000 => 0,
                9_000..31_000 => first,
                _ => second,
            })
        };
        publish.run(60_000, |time| time % 2_000 == 0, clock);
        assert_eq!(publish.cuts.len(), 30, "{first}");
        let is_later = |pair: &[(u64, Cut)]| pair[0].1.wall_ms + 1_990 <= pair[1].1.wall_ms;
        assert!(publish.cuts.windows(2).all(is_later), "{first}");
    }
}

#[test]
fn radio_has_segments_from_its_first_frame_on() {
    let mut publish = Publish::new(7, None);
    publish.send(AAC, 0, NOW);
    for time in (0..6_000).step_by(20) {
        publish.send(AUDIO, time, NOW + time);
    }
    assert_eq!(publish.times(), [0, 1_800, 3_600, 5_400]);
}

#[test]
fn a_jump_is_closed_and_the_tracks_stay_in_sync() {
    for from in [0, 3_000, 8_000, 1 << 33] {
        let mut publish = Publish::regular(4_500);
        assert_eq!(publish.send(DELTA, from, NOW + 4_500), 4_500, "{from}");
        assert_eq!(publish.send(AUDIO, from + 30, NOW + 4_500), 4_530, "{from}");
        assert_eq!(publish.cuts.len(), 3);
    }
}

#[test]
fn the_clock_of_the_edge_tells_a_still_screen_from_a_jump() {
    for (waited, step, expected) in [(40_000, 40_000, 40_000), (100, 8_000, 100)] {
        let mut publish = Publish::new(7, None);
        publish.send(AVC, 0, NOW);
        for time in (0..=5_000).step_by(100) {
            publish.send(
                if time % 2_000 == 0 { KEY } else { DELTA },
                time,
                NOW + time,
            );
        }
        let time = publish.send(DELTA, 5_000 + step, NOW + 5_000 + waited);
        assert_eq!(time, 5_000 + expected);
        assert!(
            publish
                .times()
                .windows(2)
                .all(|pair| pair[1] - pair[0] < 2_500)
        );
    }
}

#[test]
fn only_a_changed_configuration_is_a_discontinuity() {
    let mut publish = Publish::regular(2_500);
    publish.send(AAC, 2_500, NOW + 2_500);
    publish.send(AUDIO, 2_500, NOW + 2_500);
    assert_eq!(publish.times(), [0, 2_000]);
    publish.send(b"\xaf\x00\x11\x90", 2_600, NOW + 2_600);
    publish.send(AUDIO, 2_600, NOW + 2_600);
    assert_eq!((publish.cuts.len(), publish.last().discontinuity), (3, 1));
}

#[test]
fn a_step_back_near_the_threshold_moves_both_tracks_or_none() {
    for back in (200..500).step_by(10) {
        let mut publish = Publish::regular(4_500);
        let mut apart = 0;
        for time in (4_500..6_000).step_by(20) {
            let now = NOW + time;
            let video = (time % 100 == 0).then(|| publish.send(DELTA, time - back, now));
            let audio = publish.send(AUDIO, time - back, now);
            apart = video.map_or(apart, |video| video.abs_diff(audio));
        }
        assert_eq!(apart, 0, "{back}");
    }
}

#[test]
fn a_track_that_returns_does_not_end_the_other_one() {
    // Silence stands in for AAC-LC. There is none for the main profile, so that track ends and returns.
    for (config, discontinuities) in [(AAC, 0), (b"\xaf\x00\x0a\x10", 2)] {
        let mut publish = Publish::new(7, None);
        publish.send(AVC, 0, NOW);
        publish.send(config, 0, NOW);
        for time in (0..30_000).step_by(100) {
            let video = if time % 2_000 == 0 { KEY } else { DELTA };
            publish.send(video, time, NOW + time);
            if !(4_000..=25_000).contains(&time) {
                publish.send(AUDIO, time, NOW + time);
            }
        }
        assert_eq!(publish.last().discontinuity, discontinuities);
    }
}

#[test]
fn the_last_video_frame_before_a_pause_outlasts_its_segment() {
    let mut publish = Publish::regular(5_000);
    for time in (5_000..7_000).step_by(100) {
        publish.send(AUDIO, time, NOW + time);
    }
    let layout = publish.last().layout.unwrap();
    assert_eq!((layout.time.0, layout.shown_until.0), (6_499, 14_900));
}

#[test]
fn one_wrong_timestamp_leaves_the_tracks_in_sync() {
    const START: u64 = 1 << 30;
    let errors = [300, 600, 2_000, 5_000, 20_000, 3_600_000];
    for error in errors.into_iter().flat_map(|it: i64| [it, -it]) {
        for (wrong, speed) in [(DELTA, 1), (DELTA, 50), (AUDIO, 1), (AUDIO, 50)] {
            let mut publish = Publish::new(7, None);
            for time in (0..9_000).step_by(100) {
                for payload in [DELTA, AUDIO] {
                    let is_wrong = (payload, time) == (wrong, 4_500);
                    let stamped = (START + time).saturating_add_signed(error * i64::from(is_wrong));
                    let placed = publish.send(payload, stamped, NOW + time / speed);
                    let is_exact = placed == START + time;
                    assert!(is_exact || (4_500..6_600).contains(&time), "{error} {time}");
                }
            }
        }
    }
}

#[test]
fn one_frame_that_is_stamped_too_early_leaves_no_gap_in_a_single_track() {
    for error in [400, 2_000, 9_000, 50_000] {
        let mut publish = Publish::new(7, None);
        for time in (60_000..62_000).step_by(20) {
            let stamped = time - error * u64::from(time == 61_000);
            assert_eq!(publish.send(AUDIO, stamped, NOW), time, "{error}");
        }
    }
}

#[test]
fn a_pause_of_audio_keeps_its_length_if_its_last_frames_come_late() {
    for (late, end) in [(1, 10_000), (3, 10_000), (2, 5_500), (1, 30_000)] {
        let mut publish = Publish::regular(4_000);
        for time in (4_000..end + 2_000).step_by(100) {
            assert_eq!(publish.send(DELTA, time, NOW + time), time);
            let held = (0..late).map(|it| 4_000 + it * 100).filter(|_| time == end);
            for stamped in held.chain((time >= end).then_some(time)) {
                assert_eq!(publish.send(AUDIO, stamped, NOW + time), stamped);
            }
        }
    }
}
