//! The timestamps and the quality that a WHEP viewer gets.

use std::time::Duration;

use model::{FourCc, Frame, Kind, MediaTime};
use proptest::prelude::*;
use selvage_remux::audio::{self, Codec};
use selvage_remux::webrtc::{Playout, Quality, Queue, Verdict};

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// VP9, which needs no parameter sets.
fn video(time: u64, is_key: bool, len: usize) -> Frame {
    let head = [&[if is_key { 0x91 } else { 0xa1 }][..], b"vp09"].concat();
    let payload = [head, vec![1; len]].concat();
    let frame = flv::frame(Kind::Video, MediaTime(time), payload.into());
    let frame = frame.unwrap().unwrap();
    assert_eq!(frame.codec, FourCc(*b"vp09"));
    frame
}

/// 20 ms of Opus.
fn sound(time: u64) -> Frame {
    audio::frame(Codec::Opus, 0, MediaTime(time), &[0xfc, 0])
}

#[test]
fn a_new_viewer_catches_up_with_the_video_and_gets_no_old_audio() {
    let mut playout = Playout::default();
    let mut push = |frame: Frame, now| playout.push(&frame, frame.time, ms(now));
    assert_eq!(push(video(960, false, 1), 100), None);
    let past = (0..50).map(|it| push(video(1_000 + 40 * it, it == 0, 1), 100).unwrap().ticks);
    assert!(past.eq((100..150).map(|it| it * 90)));
    let heard = (0..100).filter_map(|it| push(sound(1_000 + 20 * it), 100));
    assert_eq!(heard.count(), 1);
    let live = push(video(3_080, false, 1), 220).unwrap();
    // The newest audio was 20 ms newer than the newest video.
    assert_eq!((live.ticks, live.age), (220 * 90, ms(20)));
}

#[test]
fn the_queue_knows_the_bit_rate_from_the_first_frames_on_and_skips_to_a_new_key_frame() {
    let mut queue = Queue::default();
    for number in 0..200 {
        let is_key = number % 50 == 0;
        let frame = video(40 * number, is_key, if is_key { 250_000 } else { 25_000 });
        queue.push(frame.clone(), frame.time);
        let bitrate = queue.bitrate();
        assert!(
            number == 0 || (5_600_000..6_100_000).contains(&bitrate),
            "frame {number}: {bitrate}"
        );
    }
    let waiting = std::iter::from_fn(|| queue.pop()).map(|(_, time)| time.0);
    assert!(waiting.eq((150..200).map(|it| 40 * it)));
}

/// A stream of 2 Mbit/s with renditions of 3, 1 and 0.3 Mbit/s, each with a key frame every second.
struct Viewer {
    quality: Quality,
    now: u64,
}

impl Viewer {
    /// Returns the level after so many seconds with this estimate. The level `dead` sends nothing.
    fn watch(&mut self, seconds: u64, estimate: u64, dead: Option<usize>) -> usize {
        self.quality.set_estimate(estimate);
        for _ in 0..25 * seconds {
            self.now += 40;
            let (now, is_key) = (self.now, self.now.is_multiple_of(1_000));
            if now.is_multiple_of(400) {
                self.quality.handle_tick(ms(now));
            }
            for level in (0..4).filter(|it| Some(*it) != dead) {
                if self.quality.is_read(level) {
                    let (frame, before) = (video(now, is_key, 10_000), self.quality.current());
                    match self.quality.push(level, &frame, frame.time, ms(now)) {
                        Verdict::Change(_) => assert!(is_key && level != before),
                        verdict @ (Verdict::Drop | Verdict::Pass) => {
                            assert_eq!(verdict == Verdict::Pass, level == before);
                        }
                    }
                }
            }
        }
        self.quality.current()
    }
}

#[test]
fn the_quality_falls_soon_rises_late_and_avoids_a_silent_rendition() {
    let quality = Quality::new([3_000_000, 1_000_000, 300_000]);
    let mut viewer = Viewer { quality, now: 0 };
    assert_eq!(viewer.watch(10, 2_300_000, None), 0);
    assert_eq!(viewer.watch(3, 1_300_000, None), 2);
    assert_eq!(viewer.watch(3, 100_000, None), 3);
    assert_eq!(viewer.watch(20, 1_300_000, None), 3, "there is no reserve");
    let asks = [(); 2].map(|()| viewer.quality.asks_for_new_estimate(ms(viewer.now)));
    assert_eq!(asks, [true, false]);
    assert_eq!(viewer.watch(4, 9_000_000, None), 3);
    assert_eq!(viewer.watch(3, 9_000_000, None), 0);
    assert_eq!(viewer.watch(7, 1_300_000, Some(2)), 3);
    assert_eq!(viewer.watch(20, 1_500_000, None), 2);
    assert_eq!(viewer.watch(5, 1_500_000, Some(2)), 3);
}

proptest! {
    #![proptest_config(crate::seeded(256))]

    #[test]
    fn timestamps_rise_whatever_the_clock_of_the_stream_does(
        steps in prop::collection::vec((any::<bool>(), prop_oneof![9 => 0_i64..60, 1 => -9_000_i64..9_000], 0_u64..60), 1..200),
    ) {
        let (mut playout, mut time, mut now, mut last) = (Playout::default(), 1_u64 << 32, 0, [None; 2]);
        for (is_audio, step, pause) in steps {
            (time, now) = (time.saturating_add_signed(step), now + pause);
            let frame = if is_audio { sound(time) } else { video(time, true, 1) };
            let sample = playout.push(&frame, frame.time, ms(now));
            prop_assert!(is_audio || sample.is_some());
            if let Some(sample) = sample {
                prop_assert!(last[usize::from(is_audio)].replace(sample.ticks) < Some(sample.ticks));
            }
        }
    }
}

/// The time from the first audio frame to the last. `arrival` says when the media of a moment arrives, and whether it has audio.
/// The clock of the audio counts only the frames that are sent.
fn audio_span(arrival: impl Fn(i64) -> (i64, bool)) -> u64 {
    let mut intake = selvage_remux::webrtc::Intake::new(Some(model::FourCc(*b"avc1")), true);
    let (mut stamp, mut times) = (0_u32, Vec::new());
    for ms in (0..8_000).step_by(20) {
        let (now, has_audio) = arrival(ms);
        let packet = |kind, stamp, payload| selvage_remux::rtp::Packet {
            kind,
            stamp,
            payload,
            is_marked: true,
            follows_loss: false,
        };
        intake.push(
            &packet(model::Kind::Video, 90 * u32::try_from(ms).unwrap(), &[][..]),
            now,
        );
        if has_audio {
            intake.push(&packet(model::Kind::Audio, stamp, b"\xfc\xff\xfe"), now);
            stamp += 960;
        }
        let frames = std::iter::from_fn(|| intake.poll_frame(now));
        times.extend(
            frames
                .filter(|it| it.class == model::Class::Audio)
                .map(|it| it.time.0),
        );
    }
    times[times.len() - 1] - times[0]
}

#[test]
fn audio_keeps_its_place_after_its_clock_has_paused_and_after_a_stall() {
    let during = |ms| (2_000..5_000).contains(&ms);
    assert_eq!(audio_span(|ms| (ms, !during(ms))), 7_980);
    assert_eq!(
        audio_span(|ms| (if during(ms) { 5_000 } else { ms }, true)),
        7_980
    );
}
