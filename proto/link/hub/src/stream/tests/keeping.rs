//! What backlogs keep for subscribers.

use super::*;

#[test]
fn the_configuration_outlasts_shedding_twice() {
    let (mut stream, publisher, watcher) = (stream(), at(1, 1), at(2, 1));
    stream.publish(publisher, claimed(life("a", 1), 7)).unwrap();
    append(&mut stream, publisher, 0..6);
    stream.shed();
    stream.shed();
    append(&mut stream, publisher, 6..8);
    subscribe(&mut stream, watcher, PLENTY);
    assert_eq!(read(&mut stream, watcher), "published:7 c 6 7");
}

#[test]
fn a_subscriber_that_makes_segments_gets_all_frames_of_a_minute_that_comes_at_once() {
    for (past_ms, skips) in [(16_000, false), (0, true)] {
        let (mut stream, publisher, watcher) = (stream(), at(1, 1), at(2, 1));
        let request = SubscribeRequest {
            past_ms,
            join: Cursor::from_tail(),
            ..request(None, PLENTY)
        };
        stream.subscribe(watcher.into(), &request, Arc::new(Rings::default()));
        stream.publish(publisher, claimed(life("a", 1), 7)).unwrap();
        append(&mut stream, publisher, 0..2);
        assert_eq!(read(&mut stream, watcher), "published:7 0 1");
        append(&mut stream, publisher, 2..1_500);
        assert_eq!(read(&mut stream, watcher).contains("skip"), skips);
        // Frames that were read grow old.
        let held = stream.bytes();
        append(&mut stream, publisher, 1_500..1_501);
        assert_eq!(stream.bytes() < held / 2, !skips);
    }
}

/// An output that reads only when it is hurried.
#[derive(Default)]
struct Hurried(Mutex<bool>);

impl Output for Hurried {
    fn attached(&self, _: u32, _: Arc<SharedStream>) {}
    fn ready(&self, _: u32) {}
    fn hurry(&self) {
        *self.0.lock() = true;
    }
    fn detached(&self, _: u32) {}
}

#[test]
fn the_recorder_is_hurried_before_a_burst_of_large_frames_fills_the_backlog() {
    let (mut stream, publisher, recorder) = (stream(), at(1, 1), at(2, 1));
    let request = SubscribeRequest {
        past_ms: 16_000,
        join: Cursor::from_tail(),
        ..request(None, PLENTY)
    };
    let (output, mut reads) = (Arc::new(Hurried::default()), Vec::new());
    stream.subscribe(recorder.into(), &request, output.clone());
    stream.publish(publisher, claimed(life("a", 1), 7)).unwrap();
    append(&mut stream, publisher, 0..2);
    read(&mut stream, recorder);
    for seq in 2..202 {
        stream
            .append(publisher, [usual(seq, 200_000)], MICROS)
            .unwrap();
        if std::mem::take(&mut *output.0.lock()) {
            reads.push(read(&mut stream, recorder));
        }
    }
    assert!(!reads.concat().contains("skip"), "{reads:?}");
    assert_eq!(reads.len(), 9, "40 MB take one read for each 4 MiB");
}
