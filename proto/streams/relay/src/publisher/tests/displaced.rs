//! The frames that a stalled publisher delivers on standby.

use super::*;

/// The times of the frames in the tail after a standby, during which frames with these times arrive. Even seconds are key frames.
fn missed(times: impl Iterator<Item = u64>) -> Option<Vec<u64>> {
    let (mut publisher, _, now) = accepted();
    publisher.handle_recording();
    push(&mut publisher, &[Class::Cut, Class::Key, Class::Delta]);
    publisher.handle_placement(ToPublisher::Standby, now);
    assert_eq!(publisher.poll_tail().unwrap().resumed_in, None);
    for time in times {
        let class = if time % 2_000 == 0 {
            Class::Key
        } else {
            Class::Delta
        };
        publisher.push(frame(class, time), time * 1_000);
    }
    publisher.handle_placement(ToPublisher::Restart { epoch: Epoch(5) }, now);
    let tail = publisher.poll_tail()?;
    assert_eq!(tail.resumed_in, Some(Epoch(5)));
    let at = |seq| {
        tail.frames.get(Position {
            epoch: Epoch(1),
            seq,
        })
    };
    Some((0..).map_while(at).map(|it| it.frame.time.0).collect())
}

#[test]
fn frames_before_the_newest_key_frame_continue_the_earlier_epoch() {
    let seconds = |range: std::ops::Range<u64>| range.map(|it| it * 1_000);
    assert_eq!(
        missed(seconds(1..6)).unwrap(),
        [0, 40, 80, 1_000, 2_000, 3_000]
    );
    assert_eq!(missed(seconds(2..4)), None, "the new epoch has all frames");
    assert_eq!(
        missed(seconds(1..90)),
        None,
        "the replay has dropped the first frames"
    );
}
