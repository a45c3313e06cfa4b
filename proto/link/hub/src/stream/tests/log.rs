//! The log has ended a publish, but its link has not yet.

use super::*;

#[test]
fn the_last_frames_of_a_publish_are_accepted_after_the_log_has_ended_it() {
    // Released, or republished already, over the same link.
    for (newest, held, grace) in [(7, false, LAST_FRAMES_GRACE), (8, true, SUPERSEDED_GRACE)] {
        let (mut stream, watcher, start) = (stream(), at(2, 1), Instant::now());
        subscribe(&mut stream, watcher, PLENTY);
        stream.publish(at(1, 1), claimed(life("a", 1), 7)).unwrap();
        append(&mut stream, at(1, 1), 0..2);
        let until = start + grace;
        let leaving = stream.decided(Epoch(newest), held, start);
        assert_eq!(
            leaving,
            Some(Leaving {
                by: at(1, 1),
                until
            })
        );
        // It is returned once.
        assert_eq!(stream.decided(Epoch(newest), held, start), None);
        append(&mut stream, at(1, 1), 2..4);
        assert!(stream.unpublish(at(1, 1), PublishEnd::Unpublished));
        stream.publish(at(1, 2), claimed(life("a", 1), 8)).unwrap();
        append(&mut stream, at(1, 2), 0..1);
        assert_eq!(
            read(&mut stream, watcher),
            "published:7 0 1 2 3 unpublished published:8 0"
        );
    }
}

#[test]
fn what_the_log_ended_ends_with_its_link_or_the_next_publish_or_the_grace() {
    let ends = |how: fn(&mut Stream, Instant)| {
        let (mut stream, watcher, start) = (stream(), at(2, 1), Instant::now());
        subscribe(&mut stream, watcher, PLENTY);
        stream.publish(at(1, 1), claimed(life("a", 1), 7)).unwrap();
        append(&mut stream, at(1, 1), 0..1);
        assert!(stream.decided(Epoch(7), false, start).is_some());
        how(&mut stream, start);
        assert_eq!(stream.append(at(1, 1), [usual(1, 1)], 0), Err(NotHolder));
        read(&mut stream, watcher)
    };
    let by_link = ends(|stream, start| {
        assert_eq!(stream.link_lost(at(1, 1), start, GRACE), None);
    });
    assert_eq!(by_link, "published:7 0 unpublished:lost");
    let by_next = ends(|stream, _| {
        let grant = stream.publish(at(3, 1), claimed(life("b", 1), 9)).unwrap();
        // It was returned before.
        assert_eq!(grant.superseded, None);
    });
    assert_eq!(by_next, "published:7 0 published:9");
    let by_time = ends(|stream, start| {
        let until = start + LAST_FRAMES_GRACE;
        assert!(!stream.handle_timeout(until.checked_sub(Duration::from_millis(1)).unwrap()));
        assert!(stream.is_held());
        stream.handle_timeout(until);
        assert!(!stream.is_held());
    });
    assert_eq!(by_time, "published:7 0 unpublished:lost");
    // A publication whose link is lost has no more frames in flight.
    let (mut stream, start) = (stream(), Instant::now());
    stream.publish(at(1, 1), claimed(life("a", 1), 7)).unwrap();
    stream.link_lost(at(1, 1), start, GRACE);
    assert_eq!(stream.decided(Epoch(8), true, start), None);
    assert!(!stream.is_held());
}

#[test]
fn a_link_may_be_seconds_behind_the_log_until_the_name_has_another_publisher() {
    let (mut stream, watcher, start) = (stream(), at(2, 1), Instant::now());
    let after = |seconds| start + Duration::from_secs(seconds);
    subscribe(&mut stream, watcher, PLENTY);
    stream.publish(at(1, 1), claimed(life("a", 1), 7)).unwrap();
    append(&mut stream, at(1, 1), 0..1);
    stream.decided(Epoch(7), false, start);
    stream.handle_timeout(after(4));
    append(&mut stream, at(1, 1), 1..3);
    assert_eq!(read(&mut stream, watcher), "published:7 0 1 2");

    let leaving = stream.decided(Epoch(8), true, after(4));
    assert_eq!(leaving.map(|it| it.until), Some(after(5)));
    stream.handle_timeout(after(5));
    assert!(!stream.is_held());
}
