use super::*;

/// Records two minutes without an origin. `read_ms` maps media time to wall time. Returns the seconds that the next origin gets.
fn replayed_seconds(read_ms: fn(u64) -> u64) -> usize {
    let (mut publisher, _, now) = accepted();
    publisher.handle_recording();
    publisher.handle_placement(ToPublisher::Detached { link: LinkId(1) }, now);
    for time in (0..120_000).step_by(1_000) {
        let boundary = Frame {
            slot: Slot::MAJOR_CUT,
            ..frame(Class::Cut, time)
        };
        for frame in [boundary, frame(Class::Key, time)] {
            publisher.push(frame, 1_000 * read_ms(time));
        }
    }
    let next = Link::new(2);
    publisher.handle_grant(next.clone(), grant(1, 0, 1 << 20), now);
    next.take().len() / 2
}

#[test]
fn the_replay_of_a_recorded_publish_covers_22_s_of_wall_time() {
    assert_eq!(replayed_seconds(|time| time), 23);
    assert_eq!(replayed_seconds(|time| time / 2), 44);
    assert_eq!(replayed_seconds(|time| time / 20), 120);
}

#[test]
fn an_old_burst_or_a_wall_clock_that_is_set_back_keeps_no_more() {
    assert_eq!(replayed_seconds(|time| time.max(60_000)), 23);
    assert_eq!(replayed_seconds(|time| time % 110_000), 23);
}

#[test]
fn a_fast_publisher_of_small_frames_is_stopped_before_the_replay_drops_one() {
    let (mut publisher, link, _) = accepted();
    while publisher.wants_frames() {
        push(&mut publisher, &[Class::Key; 1_000]);
    }
    publisher.handle_credit(LinkId(1), 1 << 30);
    assert_eq!(link.take().len() as u64, publisher.position().seq);
}

#[test]
fn only_a_publisher_that_is_ahead_of_its_start_waits_for_an_origin() {
    let waits = |times_of: fn(u64) -> (u64, u64)| {
        let (mut publisher, _, now) = accepted();
        publisher.handle_recording();
        publisher.handle_placement(ToPublisher::Detached { link: LinkId(1) }, now);
        for (media_ms, read_ms) in (0..40_000).step_by(1_000).map(times_of) {
            let boundary = Frame {
                slot: Slot::MAJOR_CUT,
                ..frame(Class::Cut, media_ms)
            };
            publisher.push(boundary, 1_000 * read_ms);
        }
        !publisher.wants_frames()
    };
    assert!(waits(|time| (time, time / 10)));
    assert!(!waits(|time| (time, time)));
    assert!(
        !waits(|time| (time + time / 30_000 * 600_000, time)),
        "a jump"
    );
    assert!(
        !waits(|time| (time, if time < 5_000 { time } else { time.max(35_000) })),
        "a stall"
    );
}
