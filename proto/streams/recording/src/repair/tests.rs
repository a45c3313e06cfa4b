use model::VhostName;

use super::*;
use crate::manifest::Condition::{Damaged, Vanished, Verified};

const POLICY: Policy = Policy {
    copies: 2,
    expired_before_ms: 0,
};

fn segment(first: u64) -> Segment {
    let (wall_ms, next) = (1_766_000_000_000 + 1_000 * first, first + 1);
    let name = format!("{wall_ms}-7-{first}-{next}-{first}-1-0-100a.flv");
    name.parse().unwrap()
}

fn key() -> StreamKey {
    StreamKey::at_path(VhostName::default_vhost(), "live/a").unwrap()
}

fn held(own: &[(u64, Condition)]) -> Vec<Held> {
    let held = |&(first, condition): &(u64, Condition)| Held {
        segment: segment(first),
        condition,
        stored_ms: 0,
    };
    own.iter().map(held).collect()
}

fn store<'a>(name: &'a str, segments: Option<&'a [Segment]>) -> Store<'a> {
    Store {
        name,
        segments,
        ..Store::default()
    }
}

fn with_survey<T>(
    own: &[(u64, Condition)],
    others: &[Store<'_>],
    ask: impl Fn(&Survey<'_>) -> T,
) -> T {
    ask(&Survey {
        key: &key(),
        catalog: &Catalog::default(),
        name: "own",
        own: &held(own),
        others,
    })
}

fn listed(shortages: &[Shortage]) -> Vec<(u64, Vec<usize>)> {
    let one = |it: &Shortage| {
        let mut stores = it.stores.clone();
        stores.sort_unstable();
        (it.held.segment.first, stores)
    };
    shortages.iter().map(one).collect()
}

#[test]
fn the_origin_with_the_only_copy_sends_it_to_one_that_answers() {
    let (own, second) = ([(0, Verified), (1, Verified)], [segment(1), segment(2)]);
    for (third, expected) in [(Some(&[][..]), vec![0, 1]), (None, vec![0])] {
        let others = [store("b", Some(&second)), store("c", third)];
        let plan = with_survey(&own, &others, |it| it.plan(POLICY));
        assert_eq!(listed(&plan.shortages), [(0, expected)]);
    }
}

#[test]
fn expired_segments_are_not_restored() {
    let policy = Policy {
        expired_before_ms: segment(2).wall_ms,
        ..POLICY
    };
    let others = [store("b", Some(&[]))];
    let plan = with_survey(&[(0, Verified), (1, Vanished)], &others, |it| {
        it.plan(policy)
    });
    assert_eq!((plan.missing(), plan.forgotten), (0, vec![segment(1)]));
}

#[test]
fn a_bad_copy_is_never_sent_and_is_lost_only_if_all_origins_say_so() {
    let (own, second) = (
        [(0, Damaged), (1, Vanished), (2, Damaged)],
        [segment(0), segment(1)],
    );
    let others = [store("b", Some(&second)), store("c", Some(&[]))];
    let plan = with_survey(&own, &others, |it| it.plan(POLICY));
    assert_eq!(plan.shortages, []);
    assert_eq!(listed(&plan.fetches), [(0, vec![0]), (1, vec![0])]);
    assert_eq!(plan.lost, held(&own[2..]));
    let others = [store("b", Some(&second)), store("c", None)];
    let plan = with_survey(&own, &others, |it| it.plan(POLICY));
    assert_eq!((plan.missing(), plan.lost), (3, vec![]));
}

#[test]
fn what_no_remaining_origin_has_is_stranded() {
    let kept = [segment(0)];
    let own = [(0, Verified), (1, Verified)];
    let stranded = with_survey(&own, &[store("b", Some(&kept))], |it| it.stranded());
    assert_eq!(listed(&stranded), [(1, vec![0])]);
}

#[test]
fn digests_count_the_same_missing_copies_as_lists_or_ask_for_the_lists() {
    let (own, all) = ([(0, Verified), (1, Verified)], [segment(0), segment(1)]);
    let mut catalog = Catalog::default();
    catalog.adopt(all, true);
    let lists = [None, Some(&all[..0]), Some(&all[..1]), Some(&all[..])];
    let mut settled = 0;
    for (second, third) in lists
        .into_iter()
        .flat_map(|it| lists.map(|other| (it, other)))
    {
        let others = [store("b", second), store("c", third)];
        let offers = others.each_ref().map(|it| Offer {
            name: it.name,
            hash: it
                .segments
                .map(|it| Digest::of(&held(&own[..it.len()])).hash),
        });
        for copies in 1..=3 {
            let digest = Digest::of(&held(&own));
            let quick = digest.missing(&key(), "own", &catalog.recording, &offers, copies);
            let plan = with_survey(&own, &others, |it| it.plan(Policy { copies, ..POLICY }));
            assert!(quick.is_none_or(|it| it == plan.missing()), "{others:?}");
            settled += usize::from(quick.is_some());
        }
    }
    assert_eq!(settled, 3 * 3 * 3);
}

#[test]
fn digests_do_not_settle_a_recording_whose_row_counts_a_covered_segment() {
    // The publish has moved in the middle of a segment, and the next origin has stored the whole one.
    let (short, mut catalog) = (segment(0), Catalog::default());
    let own = [short, Segment { next: 2, ..short }].map(|segment| {
        catalog.note_stored(&segment);
        Held {
            segment,
            condition: Verified,
            stored_ms: 0,
        }
    });
    let digest = Digest::of(&own);
    assert_eq!(catalog.recording.summary().unwrap().bytes, digest.bytes);
    assert_eq!(
        digest.missing(&key(), "own", &catalog.recording, &[], 1),
        None
    );
}
