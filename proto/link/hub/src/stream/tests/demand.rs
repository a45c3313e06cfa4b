//! What an origin with many streams keeps.

use super::*;

const PUBLISHER: OnLink = OnLink {
    link: LinkId(1),
    id: 1,
};

/// Frames of a segment of 2 s: a boundary, a key frame and inter frames.
const SEGMENT: u64 = 50;

fn published(next: u64) -> Stream {
    let (mut stream, claimed) = (stream(), claimed(life("a", 1), 7));
    let claimed = Claimed { next, ..claimed };
    stream.publish(PUBLISHER, claimed).unwrap();
    stream
}

/// Appends segments. Returns from which segment on the publisher is asked to keep frames, if that has changed.
fn append_segments(stream: &mut Stream, segments: std::ops::Range<u64>) -> Option<u64> {
    let numbered = |seq: u64| {
        let classes = [Class::Cut, Class::Key, Class::Delta];
        let frame = frame(
            classes[usize::try_from(seq % SEGMENT).unwrap().min(2)],
            seq,
            100,
        );
        Arrival::Numbered { seq, frame }
    };
    let frames = (segments.start * SEGMENT..segments.end * SEGMENT).map(numbered);
    assert!(stream.append(PUBLISHER, frames, 0).unwrap().has_boundary);
    let (_, demand) = stream.review_demand(true)?;
    Some(demand.from.seq / SEGMENT)
}

fn confirm(stream: &mut Stream, by: OnLink, epoch: u64, segment: u64) {
    let (epoch, seq) = (Epoch(epoch), segment * SEGMENT);
    stream.confirm(by.into(), Position { epoch, seq });
}

#[test]
fn frames_are_kept_until_every_edge_has_confirmed_them() {
    let (mut stream, edges) = (published(0), [at(2, 1), at(3, 1)]);
    for edge in edges {
        subscribe(&mut stream, edge, PLENTY);
    }
    assert_eq!(append_segments(&mut stream, 0..2), None);
    confirm(&mut stream, edges[0], 7, 1);
    confirm(&mut stream, edges[1], 6, 9);
    assert_eq!(append_segments(&mut stream, 2..3), None);
    confirm(&mut stream, edges[1], 7, 2);
    assert_eq!(append_segments(&mut stream, 3..4), Some(1));
    append_segments(&mut stream, 4..5);
    assert_eq!(stream.incarnations[0].backlog.tail().unwrap().seq, SEGMENT);
}

#[test]
fn an_edge_that_has_left_or_that_another_origin_has_served_may_return_for_8_s() {
    let mut stream = published(SEGMENT);
    assert_eq!(append_segments(&mut stream, 0..4), Some(0));
    assert_eq!(append_segments(&mut stream, 4..6), Some(5));
    subscribe(&mut stream, at(2, 1), PLENTY);
    stream.unsubscribe(at(2, 1).into());
    assert_eq!(append_segments(&mut stream, 6..10), None);
    assert_eq!(append_segments(&mut stream, 10..11), Some(10));
}

#[test]
fn all_is_kept_for_an_edge_with_hls_and_at_an_origin_with_few_streams() {
    let mut stream = published(0);
    append(&mut stream, PUBLISHER, 0..SEGMENT);
    assert_eq!(stream.review_demand(false), None);
    assert_eq!(append_segments(&mut stream, 1..2), Some(1));
    let hls = SubscribeRequest {
        past_ms: 16_000,
        ..request(None, PLENTY)
    };
    stream.subscribe(at(2, 1).into(), &hls, Arc::new(Rings::default()));
    assert!(!stream.review_demand(true).unwrap().1.is_unwatched);
    confirm(&mut stream, at(2, 1), 7, 3);
    assert_eq!(append_segments(&mut stream, 2..5), None);
}

#[test]
fn only_a_single_subscription_on_the_link_of_the_publisher_is_named() {
    for (subscribers, has_many, named) in [
        (&[at(1, 5)][..], true, Some(5)),
        (&[at(1, 5)], false, None),
        (&[at(2, 5)], true, None),
        (&[at(1, 5), at(1, 6)], true, None),
        (&[at(1, 5), at(2, 5)], true, None),
    ] {
        let mut stream = published(0);
        append_segments(&mut stream, 0..1);
        for by in subscribers {
            subscribe(&mut stream, *by, PLENTY);
        }
        let (_, demand) = stream.review_demand(has_many).unwrap();
        assert_eq!(demand.only_subscription, named, "{subscribers:?}");
    }
}
