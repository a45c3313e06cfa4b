use model::{Epoch, MediaTime, RecordMode};

use super::*;
use crate::LogStart;

const NOW: u64 = 1_798_350_920_000;

fn segment(number: u64) -> Segment {
    Segment {
        wall_ms: NOW + number * 6_000,
        epoch: Epoch(5),
        first: number * 100,
        next: number * 100 + 100,
        time: MediaTime(number * 6_000),
        duration_ms: 6_000,
        discontinuity: 0,
        bytes: 1_000,
        mode: RecordMode::Append,
    }
}

/// The answer of an origin that has the segments `stored`, and whose catalog lists the first `listed` segments.
fn answer(stored: Range<u64>, listed: u64) -> Answers {
    let mut catalog = Catalog {
        since: Epoch(1),
        bound: Epoch(5),
        start: LogStart::default(),
        ..Catalog::default()
    };
    for number in 0..listed {
        catalog.note_stored(&segment(number));
    }
    Answers {
        state: State {
            has_answer: true,
            oldest_ms: stored.clone().next().map(|first| segment(first).wall_ms),
            ..State::default()
        },
        outline: Vec::from_iter(stored.map(segment)).into(),
        catalog: Some((listed, catalog)),
    }
}

fn together(all: impl IntoIterator<Item = Answers>, silent: &[&str]) -> Answers {
    let mut answers = Answers::default();
    all.into_iter().for_each(|one| answers.add(one));
    answers.state.silent = silent.iter().map(ToString::to_string).collect();
    answers
}

#[test]
fn copies_count_once_so_the_origin_with_the_newest_segments_is_awaited() {
    let nothing = Timeline::default();
    let mut answers = together([answer(0..20, 30), answer(0..20, 20)], &[]);
    assert!(!answers.have_enough(&nothing));
    answers.add(answer(20..30, 30));
    assert!(answers.have_enough(&nothing));
    let listing = answers.join(&Decisions::default());
    assert_eq!(listing.timeline.duration_ms(), 180_000);
    assert!(!listing.is_short() && listing.lack().is_none());
}

#[test]
fn a_silent_origin_matters_only_if_the_catalog_lists_more() {
    let join = |stored| together([answer(stored, 30)], &["origin-1"]).join(&Decisions::default());
    let (whole, short, empty) = (join(0..30), join(0..10), join(0..0));
    assert!(!whole.is_short() && whole.lack().is_none());
    assert!(short.is_short() && short.lack().unwrap().is_at_end);
    assert!(short.why_unavailable().is_none());
    assert!(empty.why_unavailable().is_some() && !empty.is_preparing());
}

#[test]
fn known_segments_stay_until_all_stores_lack_them() {
    let known = answer(0..10, 10).join(&Decisions::default()).timeline;
    let since_ms = segment(8).wall_ms;
    let refreshed = |oldest, silent| {
        let mut answers = together([answer(8..12, 12)], silent);
        answers.state.oldest_ms = Some(segment(oldest).wall_ms);
        answers.add_known(&known, since_ms);
        answers.join(&Decisions::default()).timeline.entries().len()
    };
    assert_eq!(refreshed(0, &[]), 12);
    assert_eq!(refreshed(3, &[]), 9);
    assert_eq!(refreshed(3, &["origin-1"]), 12);
}
