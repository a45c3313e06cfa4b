use std::sync::Arc;

use model::{Epoch, RecordMode};
use proptest::prelude::*;

use super::*;
use crate::broadcast::{Bound, Trim};
use crate::{Catalog, Timeline, playlist};

/// Segments of two hours, so that a few of them span several days.
fn publish(epoch: u64, count: u64) -> impl Iterator<Item = Segment> {
    let duration_ms = 2 * HOUR_MS;
    (0..count).map(move |number| Segment {
        wall_ms: 1_800_000_000_000 + (epoch * 50 + number) * duration_ms,
        epoch: Epoch(epoch),
        first: number * 100,
        next: number * 100 + 100,
        time: MediaTime(number * duration_ms),
        duration_ms,
        discontinuity: number / 30,
        bytes: 7_200,
        mode: RecordMode::Append,
    })
}

fn unfolded(outlined: &Timeline, all: &[Segment]) -> Timeline {
    let entries = outlined.entries().iter().flat_map(|it| match it.is_fold() {
        true => it.unfold(all, false).unwrap(),
        false => vec![*it],
    });
    outlined.with_entries(entries.collect())
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        rng_seed: proptest::test_runner::RngSeed::Fixed(84),
        ..ProptestConfig::default()
    })]

    #[test]
    fn outlines_of_stores_with_different_copies_unfold_to_the_whole_recording(
        counts in proptest::collection::vec(1..50_u64, 1..4),
        stores in proptest::collection::vec((0..150_usize, 0..150_usize), 1..5),
        (from, to) in (0..100_usize, 0..100_u64),
    ) {
        let all = Vec::from_iter((1..).zip(counts).flat_map(|(epoch, count)| publish(epoch, count)));
        let (mut outline, mut stored) = (Outline::default(), Vec::new());
        for (skipped, count) in stores {
            let own = Vec::from_iter(all.iter().copied().skip(skipped % all.len()).take(count + 1));
            outline.add(&Outline::of(&own, &(0..0)));
            stored.extend(own);
        }
        let catalog = Catalog::default();
        let (whole, outlined) = (Timeline::of(&catalog, stored.clone()), outline.timeline(&catalog));
        prop_assert_eq!(outlined.segments(), whole.entries().len() as u64);
        prop_assert_eq!(&unfolded(&outlined, &stored), &whole);
        let numbered = |it: &Timeline| it.clone().numbered(&catalog, true);
        prop_assert_eq!(
            playlist(&unfolded(&numbered(&outlined), &stored), true, ""),
            playlist(&numbered(&whole), true, "")
        );

        let start = whole.entries()[from % whole.entries().len()];
        let trim = Trim {
            start: Some(Bound { epoch: start.segment.epoch, seq: start.from + 50, time: MediaTime(start.time.0 + HOUR_MS), offset_ms: 0 }),
            end: Bound::end(&outlined, start.position_ms + (to + 2) * HOUR_MS),
        };
        let trimmed = |it: &Timeline| {
            Arc::new(Timeline::of_some(it.entries().iter().filter_map(|it| trim.part(&it.segment)?.of_entry(*it))))
        };
        let (found, expected) = (unfolded(&trimmed(&outlined), &stored), trimmed(&whole));
        prop_assert_eq!(found.entries(), expected.entries());
    }
}

#[test]
fn a_fold_with_missing_segments_does_not_unfold() {
    let all = Vec::from_iter(publish(1, 30));
    let outlined = Outline::of(&all, &(0..0)).timeline(&Catalog::default());
    let fold = outlined
        .entries()
        .iter()
        .max_by_key(|it| it.folded)
        .unwrap();
    let inner = Vec::from_iter(
        fold.unfold(&all, false)
            .unwrap()
            .iter()
            .map(|it| it.segment),
    );
    assert_eq!(inner.len(), 10);
    for missing in 0..inner.len() {
        let mut listed = inner.clone();
        listed.remove(missing);
        assert_eq!(fold.unfold(&listed, false), None, "{missing}");
        assert_eq!(fold.unfold(&listed, true).is_some(), missing == 0);
    }
}
