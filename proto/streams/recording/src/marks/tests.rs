use std::sync::Arc;

use model::leb128::put;
use model::{MediaTime, RecordMode};
use proptest::prelude::*;

use super::*;
use crate::sessions::{Audience, Grouping, Unlabelled};
use crate::{Catalog, LogStart, Segment};

const NOW: u64 = 1_798_350_920_000;
const GAP_MS: u64 = 300_000;

/// A publish of 12 s that began so many seconds after [`NOW`].
fn publish((epoch, began): (u64, u64)) -> [Segment; 2] {
    [0, 1].map(|number| Segment {
        wall_ms: NOW + began * 1_000 + number * 6_000,
        epoch: Epoch(epoch),
        first: number * 100,
        next: number * 100 + 100,
        time: MediaTime(number * 6_000),
        duration_ms: 6_000,
        discontinuity: 0,
        bytes: 1_000,
        mode: RecordMode::Append,
    })
}

/// The span that 0.4.0 gave a finished publish.
fn closed((epoch, began): (u64, u64)) -> [u64; 3] {
    let from_ms = NOW + began * 1_000;
    [epoch, from_ms - 1_000, from_ms + 13_001]
}

/// The span that 0.4.0 gave a publish that might have had further segments.
const fn open(epoch: u64) -> [u64; 3] {
    [epoch, 0, 0]
}

/// A row as 0.4.0 wrote it.
fn stored(marks: &[([u64; 3], bool, &str)], deleted: &[[u64; 3]], ended: &[u64]) -> Marks {
    let mut out = Vec::new();
    let all = |out: &mut Vec<u8>, numbers: &[u64]| numbers.iter().for_each(|one| put(out, *one));
    put(&mut out, marks.len() as u64);
    for (span, is_hidden, title) in marks {
        all(&mut out, span);
        all(&mut out, &[u64::from(*is_hidden), title.len() as u64]);
        out.extend_from_slice(title.as_bytes());
    }
    put(&mut out, deleted.len() as u64);
    all(&mut out, deleted.as_flattened());
    put(&mut out, ended.len() as u64);
    all(&mut out, ended);
    put(&mut out, 0);
    Marks::decode(&out).unwrap()
}

struct Converted {
    grouping: Grouping,
    timeline: Arc<Timeline>,
}

/// Converts while the stores list `listed`. Afterwards, the stores have `later`, too.
fn convert(marks: &Marks, listed: &[(u64, u64)], later: &[(u64, u64)]) -> Converted {
    convert_beside(&Decisions::default(), marks, listed, later)
}

fn convert_beside(
    before: &Decisions,
    marks: &Marks,
    listed: &[(u64, u64)],
    later: &[(u64, u64)],
) -> Converted {
    let mut catalog = Catalog {
        since: Epoch(1),
        bound: Epoch(1_000),
        start: LogStart::default(),
        ..Catalog::default()
    };
    let mut segments = Vec::from_iter(listed.iter().copied().flat_map(publish));
    for segment in &segments {
        catalog.note_stored(segment);
    }
    let timeline = Timeline::of(&catalog, segments.clone());
    let mut rows = marks.convert(before, (&catalog.recording, &timeline), GAP_MS);
    rows.extend_from_slice(before.broadcasts());
    let reread = |row: &Broadcast| Broadcast::decode(&row.encode()).unwrap();
    let rows = rows.iter().map(reread).collect();
    catalog.decisions = Arc::new(Decisions::new(before.unlabelled, rows));
    segments.extend(later.iter().copied().flat_map(publish));
    Converted {
        timeline: Timeline::of(&catalog, segments).into(),
        grouping: Grouping {
            decisions: catalog.decisions,
            gap_ms: GAP_MS,
        },
    }
}

impl Converted {
    /// The epochs and the title of each broadcast that an audience gets.
    fn shown(&self, audience: Audience) -> Vec<String> {
        let (timeline, _) = self.grouping.for_audience(&self.timeline, audience);
        let sessions = self.grouping.sessions(&timeline).into_iter();
        let shown = sessions.map(|session| {
            let timeline = session.timeline();
            let epochs = timeline.publishes().map(|own| own[0].segment.epoch.0);
            let title = session.title.unwrap_or_default();
            format!("{:?}{title}", Vec::from_iter(epochs))
        });
        shown.collect()
    }
}

#[test]
fn titles_hidden_broadcasts_ends_and_deletions_become_rows() {
    let all = [
        (4, 0),
        (5, 1_000),
        (6, 1_020),
        (7, 2_000),
        (8, 2_020),
        (9, 3_000),
        (10, 3_020),
        (11, 4_000),
    ];
    let marks = [
        (closed(all[2]), false, "Easter"),
        // The second publish has joined the hidden broadcast, and has no mark yet.
        (closed(all[3]), true, "Rehearsal"),
    ];
    let converted = convert(&stored(&marks, &[closed(all[7])], &[9]), &all, &[]);
    let public = ["[4]", "[5, 6]Easter", "[9]", "[10]"];
    assert_eq!(converted.shown(Audience::Invited), public);
    let whole = ["[4]", "[5, 6]Easter", "[7, 8]Rehearsal", "[9]", "[10]"];
    assert_eq!(converted.shown(Audience::Operator), whole);
}

#[test]
fn a_broadcast_that_the_catalog_has_forgotten_keeps_its_publishes() {
    let mut all = vec![(2, 0), (3, 20)];
    all.extend((4..40).map(|epoch| (epoch, epoch * 1_000)));
    let marks = stored(&[(closed(all[1]), false, "First")], &[], &[]);
    let shown = convert(&marks, &all, &[]).shown(Audience::Viewer);
    assert_eq!((&*shown[0], shown.len()), ("[2, 3]First", 37));
}

#[test]
fn media_that_returns_later_stays_hidden_or_deleted() {
    let later = [(5, 0), (6, 1_000), (7, 2_000), (8, 3_000)];
    let marks = [(closed(later[0]), true, ""), (open(6), true, "Late")];
    let converted = convert(&stored(&marks, &[closed(later[2])], &[]), &[], &later);
    assert_eq!(converted.shown(Audience::Invited), ["[8]"]);
    let whole = ["[5]", "[6]Late", "[8]"];
    assert_eq!(converted.shown(Audience::Operator), whole);
}

#[test]
fn a_hidden_broadcast_that_was_deleted_in_part_does_not_return() {
    let marks = stored(&[(open(5), true, "")], &[closed((5, 0))], &[]);
    let converted = convert(&marks, &[], &[]);
    let may_get = |began, audience| {
        let segment = publish((5, began))[0];
        let decisions = &converted.grouping.decisions;
        decisions.part_for(&segment, audience).is_some()
    };
    assert!(!may_get(0, Audience::Operator) && !may_get(12, Audience::Operator));
    assert!(may_get(60, Audience::Operator) && !may_get(60, Audience::Invited));
}

#[test]
fn a_private_channel_keeps_its_privacy_and_a_later_row_wins() {
    let all = [(5, 0), (6, 1_000)];
    let opened = Broadcast {
        title: "Opened".to_owned(),
        ..Broadcast::spanning(vec![Span {
            epoch: Epoch(6),
            from_ms: NOW + 999_000,
            until_ms: NOW + 1_013_000,
        }])
    };
    let before = Decisions::new(Unlabelled::all(Visibility::Private), vec![opened]);
    let marks = [(closed(all[0]), false, "Ours"), (closed(all[1]), true, "")];
    let converted = convert_beside(&before, &stored(&marks, &[], &[]), &all, &[]);
    assert_eq!(converted.shown(Audience::Viewer), ["[6]Opened"]);
    assert_eq!(converted.shown(Audience::Invited), ["[5]Ours", "[6]Opened"]);
}

proptest! {
    /// Each publish has a pause before it, a fate (0 unchanged, 1 hidden, 2 deleted, 3 ended), and is listed or not.
    #[test]
    fn no_marked_segment_opens_and_no_other_one_is_deleted(
        publishes in prop::collection::vec((20_u64..700, 0_u8..4, any::<bool>()), 1..30),
    ) {
        let (mut began, mut all) = (0, Vec::new());
        for (epoch, (pause, fate, is_listed)) in (2..).zip(publishes) {
            began += pause;
            all.push(((epoch, began), fate, is_listed));
        }
        let with = |wanted| all.iter().filter(move |own| own.1 == wanted).map(|own| own.0);
        let hidden = Vec::from_iter(with(1).map(|own| (closed(own), true, "")));
        let deleted = Vec::from_iter(with(2).map(closed));
        let ended = Vec::from_iter(with(3).map(|own| own.0));
        let listed = Vec::from_iter(all.iter().filter(|own| own.2).map(|own| own.0));
        let converted = convert(&stored(&hidden, &deleted, &ended), &listed, &[]);
        let decisions = &converted.grouping.decisions;
        for (own, fate, _) in &all {
            for segment in publish(*own) {
                let may_get = |audience| decisions.part_for(&segment, audience).is_some();
                prop_assert_eq!(may_get(Audience::Operator), *fate != 2);
                prop_assert!(*fate != 1 || !may_get(Audience::Invited));
            }
        }
    }
}
