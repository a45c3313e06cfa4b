//! What a publisher keeps and collects when its origin needs less.

use super::*;
use crate::limits::UNWATCHED_WAIT;

const GROUP: [Class; 3] = [Class::Cut, Class::Key, Class::Delta];

const fn demand(epoch: u64, seq: u64) -> Demand {
    let epoch = Epoch(epoch);
    Demand {
        from: Position { epoch, seq },
        is_unwatched: false,
        is_only_origin: false,
    }
}

const UNWATCHED: Demand = Demand {
    is_unwatched: true,
    ..demand(1, 0)
};

#[test]
fn the_next_origin_gets_what_the_subscribers_or_the_recording_of_the_lost_one_lack() {
    let alone = Demand {
        is_only_origin: true,
        ..demand(1, 3)
    };
    for (link, demand, is_recorded, first) in [
        (1, demand(1, 3), false, "Cut 3"),
        (1, demand(1, 99), false, "Key 7"),
        (2, demand(1, 3), false, "Cut 0"),
        (1, demand(2, 3), false, "Cut 0"),
        (1, demand(1, 3), true, "Cut 0"),
        (1, alone, true, "Cut 3"),
    ] {
        let (mut publisher, _, now) = accepted();
        if is_recorded {
            publisher.handle_recording();
        }
        push(&mut publisher, &GROUP.repeat(3));
        publisher.handle_demand(LinkId(link), demand);
        push(&mut publisher, &[Class::Delta]);
        let next = Link::new(3);
        publisher.handle_grant(next.clone(), grant(1, 0, 1000), now);
        assert_eq!(next.take()[0], first, "{link} {demand:?} {is_recorded}");
    }
}

#[test]
fn frames_of_an_unwatched_stream_wait_until_it_has_a_viewer_or_another_origin() {
    let (mut publisher, link, now) = accepted();
    let send = |publisher: &mut Publisher<Link>| {
        publisher.push(frame(Class::Key, 0), 0);
        publisher.send(now);
    };
    publisher.handle_demand(LinkId(1), UNWATCHED);
    send(&mut publisher);
    assert_eq!(link.take(), [""; 0]);
    assert_eq!(publisher.deadline(), Some(now + UNWATCHED_WAIT));
    publisher.handle_demand(LinkId(1), demand(1, 0));
    assert_eq!(link.take(), ["Key 0"]);

    publisher.handle_demand(LinkId(1), UNWATCHED);
    let next = Link::new(2);
    publisher.handle_grant(next.clone(), grant(1, 1, 1000), now);
    send(&mut publisher);
    assert_eq!(next.take(), ["Key 1"]);
}

#[test]
fn pauses_of_an_unwatched_encoder_keep_its_reads_small() {
    for (bytes_per_ms, pauses) in [(60, 100..=100), (1_000, 10..=50), (10_000, 0..=10)] {
        let (mut publisher, _, mut now) = accepted();
        publisher.handle_demand(LinkId(1), UNWATCHED);
        let mut pause_ms = 0;
        for turn in 0..100 {
            let payload = vec![0; bytes_per_ms * pause_ms.max(1)].into();
            let picture = frame(Class::Delta, 0);
            publisher.push(Frame { payload, ..picture }, 0);
            let until = publisher.pause_reading(true, now).unwrap_or(now);
            (pause_ms, now) = ((until - now).as_millis().try_into().unwrap(), until);
            assert!(turn < 20 || pauses.contains(&pause_ms), "{pause_ms} ms");
        }
        let is_silent = publisher.pause_reading(true, now).is_none();
        assert!(is_silent, "a silent client is read as soon as it sends");
    }
}

#[test]
fn an_encoder_is_read_once_for_each_collected_batch_without_further_delay() {
    let (time, mut now) = (Duration::from_millis(60), accepted().2);
    let (coalesce, link) = (Some(time), Link::new(1));
    let mut publisher = Publisher::new(
        Settings {
            coalesce,
            ..SETTINGS
        },
        now,
    );
    publisher.handle_grant(link.clone(), grant(1, 0, 1 << 20), now);
    for turn in 0..20 {
        publisher.push(frame(Class::Key, 0), 0);
        publisher.send(now);
        let (sent, until) = (link.take(), publisher.pause_reading(true, now).unwrap());
        assert!(
            turn < 10 || (sent.len(), until - now) == (1, time),
            "{sent:?}"
        );
        now = until;
    }
}

#[test]
fn collected_frames_do_not_wait_for_a_read_after_their_deadline() {
    for (pause_ms, is_sent) in [(40, false), (60, true), (99, true)] {
        let (mut publisher, link, now) = accepted();
        publisher.handle_demand(LinkId(1), UNWATCHED);
        publisher.push(frame(Class::Key, 0), 0);
        publisher.pump();
        assert_eq!(link.take(), ["Key 0"]);
        publisher.pause_reading(true, now).unwrap();
        publisher.push(frame(Class::Delta, 40), 0);
        publisher.send(now + Duration::from_millis(pause_ms));
        assert_eq!(link.take().len(), usize::from(is_sent), "{pause_ms} ms");
    }
}
