use proptest::prelude::*;

use super::*;
use crate::broadcast::Broadcast;
use crate::catalog::LogStart;
use crate::decisions::{Decisions, Unlabelled};

const START_MS: u64 = 1_766_000_000_000;
const HOUR_MS: u64 = 3_600_000;

/// Publishes of 100 segments of 6 s, one in three hours. `mode` is the last letter of their names.
fn publishes(count: u64, mode: char) -> Vec<Segment> {
    let segment = |number: u64| {
        let (epoch, nth) = (number / 100 + 1, number % 100);
        let (wall_ms, next) = (START_MS + epoch * 3 * HOUR_MS + nth * 6_000, nth + 1);
        let name = format!(
            "{wall_ms}-{epoch}-{nth}-{next}-{}-6000-0-900{mode}.flv",
            nth * 6_000
        );
        name.parse().unwrap()
    };
    (0..count * 100).map(segment).collect()
}

fn recorded(segments: &[Segment]) -> Expected {
    let mut expected = Expected::default();
    let catalog = &mut expected.catalog;
    (catalog.since, catalog.bound, catalog.start) = (Epoch(0), Epoch(0), LogStart::default());
    for segment in segments {
        catalog.note_stored(segment);
    }
    expected
}

/// The repair finds these segments in the stores. Returns the seconds that are missing then. A backup must find the same.
fn find(expected: &mut Expected, segments: &[Segment]) -> u64 {
    let mut tally = expected.tally();
    for segment in segments {
        tally.add(segment);
    }
    let by_backup = Expected::decode(&expected.encode())
        .unwrap()
        .missing_in(&tally);
    let mut catalog = expected.catalog.clone();
    catalog.adopt(segments.iter().copied(), true);
    expected.losses = expected.compare(&catalog.recording);
    expected.catalog = catalog;
    assert_eq!(expected.missing().is_some(), by_backup.is_some());
    expected.missing().map_or(0, |it| it.duration_ms / 1_000)
}

#[test]
fn a_loss_lasts_until_the_media_is_back() {
    for count in [1, 3, 40] {
        let all = publishes(count, 'a');
        let mut expected = recorded(&all);
        assert_eq!(find(&mut expected, &all), 0);
        assert_eq!(find(&mut expected, &[]), count * 600);
        assert_eq!(find(&mut expected, &[]), count * 600);
        assert!(all.iter().all(|it| expected.has(it, true)));
        assert_eq!(find(&mut expected, &all[..all.len() - 10]), 60);
        assert_eq!(find(&mut expected, &all), 0);
    }
}

#[test]
fn new_publishes_do_not_hide_a_loss_and_a_deletion_ends_it() {
    let all = publishes(40, 'a');
    let mut expected = recorded(&all[..200]);
    assert_eq!(find(&mut expected, &all[100..200]), 600);
    for segment in &all[200..] {
        expected.catalog.note_stored(segment);
    }
    assert_eq!(find(&mut expected, &all[100..]), 600);
    expected.catalog.delete(None, 0, START_MS + 999 * HOUR_MS);
    assert!(expected.missing().is_none() && !expected.has(&all[0], true));
}

#[test]
fn a_deleted_broadcast_is_no_loss() {
    let all = publishes(40, 'a');
    for nth in [3, 38] {
        let (mut expected, gone) = (recorded(&all), &all[nth * 100..][..100]);
        let deleted = Broadcast {
            id: gone[0].epoch,
            epochs: vec![gone[0].epoch],
            began_ms: gone[0].wall_ms,
            aired_ms: gone[99].wall_ms,
            unlabelled: Some(gone[0].wall_ms..=gone[99].wall_ms),
            is_deleted: true,
            ..Broadcast::default()
        };
        expected.catalog.decisions = Decisions::new(Unlabelled::default(), vec![deleted]).into();
        let rest = [&all[..nth * 100], &all[(nth + 1) * 100..]].concat();
        assert_eq!(find(&mut expected, &rest), 0);
        assert!(!expected.has(&gone[5], false));
    }
}

#[test]
fn a_lifecycle_rule_explains_only_an_old_beginning() {
    let all = publishes(3, 'a');
    let lifecycle_ms = all[250].wall_ms;
    let missing = |segments: &[Segment]| {
        let mut expected = Expected {
            lifecycle_ms,
            ..recorded(&all)
        };
        find(&mut expected, segments)
    };
    assert_eq!(missing(&all[150..]), 0);
    assert_eq!(missing(&[&all[..100], &all[200..]].concat()), 600);
    assert_eq!(missing(&[]), 300);
}

proptest! {
    #[test]
    fn retention_is_no_loss_but_one_segment_of_a_later_publish_is(
        count in 1..40_u64,
        mode in prop::sample::select(vec!['a', 'g']),
        cuts in prop::collection::btree_set(0..4_000_usize, 1..5),
    ) {
        let all = publishes(count, mode);
        let (mut expected, mut left) = (recorded(&all), &all[..]);
        for cut in cuts.into_iter().filter(|it| *it <= all.len()) {
            expected.expired_ms = Expired::of(&all[..cut]).0;
            left = &all[cut..];
            prop_assert_eq!(find(&mut expected, left), 0);
            prop_assert!(all[..cut].iter().all(|it| !expected.has(it, true)));
        }
        if left.len() > 100 {
            let mut left = left.to_vec();
            left.remove(left.len() - 50);
            prop_assert_eq!(find(&mut expected, &left), 6);
        }
    }
}
