//! A publisher and a recorder of different speeds.

use super::*;

struct Recorder;

impl Output for Recorder {
    fn attached(&self, _: u32, _: Arc<SharedStream>) {}
    fn ready(&self, _: u32) {}
    fn is_link(&self) -> bool {
        false
    }
    fn detached(&self, _: u32) {}
}

#[derive(Debug, PartialEq, Eq)]
struct Outcome {
    has_lost_frames: bool,
    /// The publisher has had a frame and no credit while the recorder did not read.
    has_waited: bool,
}

/// Publishes for two minutes, at 25 frames a second. `due` says how many frames the publisher has after so many milliseconds, and
/// `reads` whether the recorder reads then.
fn play(frame_bytes: usize, due: fn(u64) -> u64, reads: fn(u64) -> bool) -> Outcome {
    let (mut stream, publisher, recorder) = (stream(), at(1, 1), at(2, 1));
    let request = SubscribeRequest {
        past_ms: 16_000,
        join: Cursor::from_tail(),
        ..request(None, u64::MAX)
    };
    stream.subscribe(recorder.into(), &request, Arc::new(Recorder));
    let claimed = Claimed {
        shares_payloads: true,
        ..claimed(life("a", 1), 7)
    };
    stream.publish(publisher, claimed).unwrap();
    let mut credit = Credit::new(messages::LINK_CREDIT);
    let (start, mut next, mut read_frames) = (Instant::now(), 0, String::new());
    let mut has_waited = false;
    let payload = Bytes::from(vec![1; frame_bytes]);
    for time_ms in (0..120_000).step_by(100) {
        let now = start + Duration::from_millis(time_ms);
        if reads(time_ms) {
            read_frames += &read(&mut stream, recorder);
        }
        loop {
            if let Some((_, bytes)) = stream.release_credit(now) {
                credit.give(bytes);
            }
            if next >= due(time_ms) {
                break;
            }
            if !credit.is_open() {
                has_waited |= !reads(time_ms);
                break;
            }
            let frame = Frame {
                payload: payload.clone(),
                ..frame(Class::Audio, next, 0)
            };
            let arrival = Arrival::Numbered { seq: next, frame };
            stream.append(publisher, [arrival], MICROS).unwrap();
            credit.spend(frame_bytes);
            stream.withhold_credit(publisher, frame_bytes as u64);
            next += 1;
        }
    }
    read_frames += &read(&mut stream, recorder);
    Outcome {
        has_lost_frames: read_frames.contains("skip"),
        has_waited,
    }
}

const SLOWED: Outcome = Outcome {
    has_lost_frames: false,
    has_waited: true,
};

#[test]
fn a_fast_publisher_waits_for_the_recorder() {
    let every_20_s = |time_ms| time_ms % 20_000 == 0;
    // At 100,000 bytes a frame, this recorder is slower than real time.
    for frame_bytes in [200, 10_000, 100_000] {
        let outcome = play(frame_bytes, |time_ms| time_ms * 100 / 40, every_20_s);
        assert_eq!(outcome, SLOWED, "{frame_bytes}");
    }
    let stalls_later = |time_ms| !(40_000..90_000).contains(&time_ms);
    assert_eq!(
        play(100_000, |time_ms| time_ms * 2 / 40, stalls_later),
        SLOWED
    );
}

#[test]
fn a_live_publisher_does_not_wait_for_a_disk_that_hangs() {
    let real_time: [fn(u64) -> u64; 3] = [
        |time_ms| time_ms / 40,
        |time_ms| (time_ms + 10_000) / 40,
        |time_ms| {
            if (5_000..25_000).contains(&time_ms) {
                125
            } else {
                time_ms / 40
            }
        },
    ];
    for due in real_time {
        let outcome = play(50_000, due, |time_ms| time_ms < 26_000);
        assert!(
            outcome.has_lost_frames && !outcome.has_waited,
            "{outcome:?}"
        );
    }
}

#[test]
fn a_fast_publisher_does_not_wait_for_ever() {
    let outcome = play(
        10_000,
        |time_ms| time_ms * 10 / 40,
        |time_ms| time_ms < 1_000,
    );
    assert!(outcome.has_lost_frames && outcome.has_waited, "{outcome:?}");
}
