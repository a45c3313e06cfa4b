//! What the simulator's model does not reach: many reconnects, and origins that are behind the Raft log.

use ledger::tables::Schema as _;
use model::{LogIndex, MediaTime, RecordMode};

use super::*;
use crate::sessions::{Audience, Decisions, Unlabelled};

const NOW: u64 = 1_798_350_920_000;

const TERMS: Terms = Terms {
    log: 7,
    gap_ms: 300_000,
    channel: Some(Visibility::Public),
    is_foreign: false,
};

/// A publish that is lost at once. Its epoch is the number of seconds since [`NOW`].
fn lost(epoch: u64) -> Observation {
    Observation {
        epoch: Epoch(epoch),
        began: Epoch(epoch),
        presence: Presence::Lost,
        since_ms: NOW + epoch * 1_000,
        at_ms: NOW + epoch * 1_000,
        ..Observation::default()
    }
}

/// The newest broadcast after an observation.
fn after(row: Option<Broadcast>, seen: &Observation) -> Option<Broadcast> {
    let changed = observe(row.as_ref().map(|it| (it, LogIndex(1))), seen, &TERMS);
    changed.into_iter().next_back().or(row)
}

fn segment(epoch: u64, label: Label) -> Segment {
    let segment = Segment {
        wall_ms: NOW + epoch * 1_000,
        epoch: Epoch(epoch),
        first: 0,
        next: 10,
        time: MediaTime(0),
        duration_ms: 1_000,
        discontinuity: 3,
        bytes: 1,
        mode: RecordMode::Append,
    };
    segment.labelled(label).to_string().parse().unwrap()
}

fn gets(row: &Broadcast, segment: &Segment, audience: Audience) -> bool {
    let row = Broadcast::decode(&row.encode()).unwrap();
    let decisions = Decisions::new(Unlabelled::default(), vec![row]);
    decisions.part_for(segment, audience).is_some()
}

#[test]
fn a_camera_with_fifty_thousand_reconnects_is_one_small_row_that_can_be_hidden_and_deleted() {
    let mut row = (1..=50_000)
        .fold(None, |row, it| after(row, &lost(it)))
        .unwrap();
    assert_eq!((row.id, row.last_epoch()), (Epoch(1), Epoch(50_000)));
    assert!(row.encode().len() < 400);
    let segments = [1, 2, 25_000, 50_000].map(|it| segment(it, row.label()));
    assert!(segments.iter().all(|it| gets(&row, it, Audience::Viewer)));
    row.edit(&Edit::to(Visibility::Hidden), TERMS.log, NOW);
    assert!(
        segments
            .iter()
            .all(|it| !gets(&row, it, Audience::Invited) && gets(&row, it, Audience::Operator))
    );
    row.delete(NOW);
    assert!(
        segments
            .iter()
            .all(|it| !gets(&row, it, Audience::Operator))
    );
}

#[test]
fn a_repeated_observation_changes_nothing() {
    let on_air = Observation {
        presence: Presence::OnAir,
        ..lost(5)
    };
    let fallback = Observation {
        is_fallback: true,
        presence: Presence::OnAir,
        ..lost(6)
    };
    let mut row = None;
    for seen in [on_air, lost(5), fallback] {
        row = after(row, &seen);
        let soon = Observation {
            at_ms: seen.at_ms + 1_000,
            ..seen
        };
        assert_eq!(
            observe(row.as_ref().map(|it| (it, LogIndex(1))), &soon, &TERMS),
            []
        );
    }
}

#[test]
fn a_fallback_opens_no_broadcast_and_covers_one_for_twelve_hours() {
    let fallback = |hours: u64| Observation {
        is_fallback: true,
        presence: Presence::OnAir,
        at_ms: NOW + hours * 3_600_000,
        ..lost(6)
    };
    assert_eq!(after(None, &fallback(0)), None);
    for (hours, id) in [(11, 5), (13, 13 * 3_600)] {
        let row = after(after(None, &lost(5)), &fallback(hours));
        let returned = Observation {
            began: Epoch(0),
            ..lost(hours * 3_600)
        };
        assert_eq!(after(row, &returned).unwrap().id, Epoch(id), "{hours} h");
    }
}

#[test]
fn the_segment_of_an_origin_that_is_behind_is_hidden_until_a_broadcast_has_its_publish() {
    let (row, segment) = (after(None, &lost(5)).unwrap(), segment(6, Label::UNKNOWN));
    assert!(!gets(&row, &segment, Audience::Invited));
    let mut row = after(Some(row), &lost(6)).unwrap();
    assert!(gets(&row, &segment, Audience::Viewer));
    // Another log may have granted the same epoch on another day.
    let other = Segment {
        wall_ms: NOW + 86_400_000,
        ..segment
    };
    row.delete(NOW);
    assert!(gets(&row, &other, Audience::Operator));
}

#[test]
fn a_step_of_the_clock_is_no_time_on_air_and_shortens_no_pause() {
    const DAY_MS: u64 = 86_400_000;
    let at = |zero_ms, seen| {
        let mut seen = Observation {
            clock: Clock {
                id: 1,
                zero_ms: NOW,
            },
            ..seen
        };
        seen.redate(Clock { id: 1, zero_ms });
        seen
    };
    let on_air = Observation {
        presence: Presence::OnAir,
        ..lost(5)
    };
    let end = Observation {
        at_ms: NOW + 65_000,
        ..lost(5)
    };
    let paused = after(after(None, &at(NOW, on_air)), &at(NOW, end));
    for zero_ms in [NOW + DAY_MS, NOW - DAY_MS] {
        let row = after(after(None, &at(NOW, on_air)), &at(zero_ms, on_air));
        let row = Broadcast::decode(&row.unwrap().encode()).unwrap();
        assert_eq!(row.ending(TERMS.log, zero_ms + 6_000), None);
        assert!(gets(&row, &segment(5, Label::UNKNOWN), Audience::Viewer));
        let row = after(Some(row), &at(zero_ms, end)).unwrap();
        assert_eq!(
            [row.began_ms, row.aired_ms],
            [5_000, 65_000].map(|it| zero_ms + it)
        );
        assert_eq!(
            after(paused.clone(), &at(zero_ms, lost(400))).unwrap().id,
            Epoch(400)
        );
    }
    let id = |zero_ms| after(paused.clone(), &at(zero_ms, lost(70))).unwrap().id.0;
    assert_eq!([NOW - DAY_MS, NOW + DAY_MS].map(id), [5, 70]);
}

#[test]
fn a_broadcast_that_is_closed_on_air_has_lasted_until_then() {
    let on_air = Observation {
        presence: Presence::OnAir,
        ..lost(5)
    };
    for (closed_ms, aired_ms) in [(NOW + 9_000, NOW + 9_000), (NOW + 86_400_000, NOW + 5_000)] {
        let mut row = after(None, &on_air).unwrap();
        row.close(Ending::Switched, closed_ms);
        assert_eq!(row.aired_ms, aired_ms);
    }
}
