use ledger::tables::Schema as _;
use model::{MediaTime, RecordMode};
use proptest::prelude::*;

use super::*;
use crate::broadcast::Edit;
use crate::{Catalog, LogStart};

const NOW: u64 = 1_798_350_920_000;
const GAP_MS: u64 = 300_000;

/// A publish of 12 s that began so many seconds after [`NOW`].
fn publish(epoch: u64, began: u64) -> [Segment; 2] {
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

/// The stores and the log of one stream.
struct World {
    catalog: Catalog,
    segments: Vec<Segment>,
}

impl World {
    /// Each pair has the epoch and the beginning of a publish.
    fn of(publishes: impl IntoIterator<Item = (u64, u64)>) -> Self {
        let mut world = Self {
            catalog: Catalog {
                since: Epoch(1),
                bound: Epoch(1),
                start: LogStart::default(),
                ..Catalog::default()
            },
            segments: Vec::new(),
        };
        for (epoch, began) in publishes {
            world.record(epoch, began);
        }
        world
    }

    fn record(&mut self, epoch: u64, began: u64) {
        for segment in publish(epoch, began) {
            self.catalog.note_stored(&segment);
            self.segments.push(segment);
        }
    }

    fn view(&self) -> (Grouping, Arc<Timeline>) {
        let grouping = Grouping {
            decisions: self.catalog.decisions.clone(),
            gap_ms: GAP_MS,
        };
        let timeline = Timeline::of(&self.catalog, self.segments.clone());
        (grouping, timeline.into())
    }

    /// The epochs of each session that viewers get.
    fn shown(&self) -> Vec<Vec<u64>> {
        let (grouping, timeline) = self.view();
        let (timeline, _) = grouping.for_audience(&timeline, Audience::Viewer);
        let sessions = grouping.sessions(&timeline);
        let ids = |it: &Session<'_>| it.ids().iter().map(|id| id.0).collect();
        sessions.iter().map(ids).collect()
    }

    /// Stores the row of a session after a change.
    fn change(&mut self, id: u64, change: impl FnOnce(&mut Broadcast)) {
        let (grouping, timeline) = self.view();
        let session = grouping.find(&timeline, Some(Epoch(id))).unwrap();
        let mut row = session.to_row(&grouping.decisions, &timeline, &self.catalog.recording);
        let mut rows = grouping.decisions.broadcasts().to_vec();
        rows.retain(|stored| *stored != row);
        change(&mut row);
        rows.push(row);
        self.catalog.decisions = Decisions::new(Unlabelled::default(), rows).into();
    }

    fn label(&mut self, id: u64, title: Option<&str>, is_hidden: Option<bool>) {
        let edit = Edit {
            title: title.map(|text| text.parse().unwrap()),
            is_hidden,
            ..Edit::default()
        };
        self.change(id, |row| row.edit(&edit, 1, NOW));
    }

    fn delete(&mut self, id: u64) {
        self.change(id, |row| row.delete(NOW));
        self.catalog.note_deleted(self.segments.clone(), true);
    }
}

#[test]
fn a_short_pause_continues_a_session_without_labels() {
    let world = World::of([(5, 0), (6, 312), (7, 625), (8, 640)]);
    assert_eq!(world.shown(), [[5, 6], [7, 8]]);
    let (grouping, timeline) = world.view();
    let joined = grouping.find(&timeline, Some(Epoch(6))).unwrap();
    assert_eq!(joined.id(), Epoch(5));
    assert_eq!(joined.timeline().duration_ms(), 24_000);
    assert_eq!(Grouping::default().sessions(&timeline).len(), 4);
}

#[test]
fn a_hidden_session_stays_hidden_and_named_after_retention() {
    let mut world = World::of([(4, 0), (5, 1_000), (6, 1_020), (7, 1_040)]);
    world.label(5, Some("Easter"), None);
    world.label(5, None, Some(true));
    world.record(8, 2_000);
    assert_eq!(world.shown(), [[4], [8]]);
    for segment in &world.segments {
        let is_hidden = (5..=7).contains(&segment.epoch.0);
        assert_eq!(
            world
                .catalog
                .decisions
                .part_for(segment, Audience::Invited)
                .is_none(),
            is_hidden,
            "{segment}"
        );
    }

    world.segments.retain(|it| it.epoch >= Epoch(7));
    assert_eq!(world.shown(), [[8]]);
    world.label(7, None, Some(false));
    assert_eq!(world.shown(), [&[5, 7][..], &[8]]);
    let (grouping, timeline) = world.view();
    let titles = grouping.sessions(&timeline).into_iter().map(|it| it.title);
    assert_eq!(titles.collect::<Vec<_>>(), [Some("Easter"), None]);
}

#[test]
fn a_deletion_makes_garbage_of_one_session_and_the_summary_follows() {
    // More than the row lists one by one.
    let mut world = World::of((10..50).map(|epoch| (epoch, epoch * 1_000)));
    let mut garbage = Vec::new();
    for id in [10, 20, 40, 49] {
        let revision = world.catalog.recording.revision();
        world.delete(id);
        garbage.extend(publish(id, id * 1_000));
        assert_eq!(world.catalog.garbage(world.segments.clone()), garbage);
        let summary = world.catalog.recording.summary().unwrap();
        let (_, timeline) = world.view();
        assert_eq!(summary.duration_ms, timeline.duration_ms());
        assert_eq!(summary.bytes, 80_000 - 1_000 * garbage.len() as u64);
        assert!(world.catalog.recording.revision() > revision);
    }
}

#[test]
fn a_deletion_covers_the_end_that_only_a_silent_origin_has() {
    let mut world = World::of([(5, 0)]);
    let third = Segment {
        wall_ms: NOW + 12_000,
        first: 200,
        next: 300,
        ..world.segments[1]
    };
    world.catalog.note_stored(&third);
    world.segments.truncate(1);
    world.delete(5);
    assert_eq!(world.catalog.garbage([third]), [third]);
}

#[test]
fn sessions_of_two_logs_with_one_epoch_are_changed_apart() {
    let mut world = World::of([]);
    // The second begins before the first would have ended: it was published faster than it plays.
    world.catalog = Catalog::default();
    world.segments = [publish(5, 0), publish(5, 8)].concat();
    let older = world.shown()[0][0];
    assert_ne!(older, 5);
    assert_eq!(world.shown(), [[older], [5]]);
    world.label(5, None, Some(true));
    assert_eq!(world.shown().len(), 1);
    world.delete(older);
    assert_eq!(world.catalog.garbage(world.segments.clone()), publish(5, 0));
    assert!(world.shown().is_empty());
}

#[test]
fn a_ticket_ends_after_its_time_or_after_many_others() {
    let mut tickets = Tickets::default();
    let end = NOW + 60_000;
    tickets.add([0; 32], &[], NOW..end);
    assert_eq!(
        tickets.clone().without(&[[0; 32]]),
        Some(Tickets::default())
    );
    assert_eq!(tickets.clone().without(&[[1; 32]]), None);
    assert!(tickets.allows(&[0; 32], &[], end - 1));
    assert!(!tickets.allows(&[0; 32], &[], end) && !tickets.allows(&[1; 32], &[], NOW));
    (1..=64).for_each(|byte| tickets.add([byte; 32], &[], NOW..end));
    assert!(!tickets.allows(&[0; 32], &[], NOW) && tickets.allows(&[1; 32], &[], NOW));
    assert_eq!(Tickets::decode(&tickets.encode()), Some(tickets));
}

#[test]
fn times_are_seconds_or_clock_readings() {
    for (text, ms) in [
        ("90", 90_000),
        ("1:30", 90_000),
        ("90:00", 5_400_000),
        ("1:01:30.5", 3_690_500),
        ("0.0019", 1),
    ] {
        assert_eq!(parse_time(text), Some(ms), "{text}");
    }
    let huge = u64::MAX.to_string();
    for other in ["", "-1", "+1", "1:60", "1:", "1.", "1:1:1:1", "1e3", &huge] {
        assert_eq!(parse_time(other), None, "{other}");
    }
}

#[test]
fn a_clip_has_only_the_segments_of_its_range() {
    let timeline = Timeline::new([publish(5, 0), publish(6, 20)].concat());
    let clip = |from, to| Clip::new(from, to).unwrap();
    let cut = clip(Some(7_000), Some(13_000)).cut(&timeline, None);
    assert_eq!((cut.entries().len(), cut.duration_ms()), (2, 7_000));
    assert_eq!(clip(None, Some(99_000)).cut(&timeline, None), timeline);
    for empty in [clip(Some(24_000), None), clip(Some(5), Some(5))] {
        assert!(empty.first(&timeline).is_err());
    }
}

#[test]
fn a_download_is_named_in_unicode_and_in_ascii() {
    let name = file_name("../Füße: \"1\"\u{202e}", NOW);
    assert_eq!(name, "Füße- -1- 2026-12-27 05-55-20");
    assert_eq!(
        content_disposition("Fü;1.mp4", true),
        "attachment; filename=\"F__1.mp4\"; filename*=UTF-8''F%C3%BC%3B1.mp4"
    );
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        rng_seed: proptest::test_runner::RngSeed::Fixed(50),
        ..ProptestConfig::default()
    })]

    #[test]
    fn any_row_title_or_time_is_safe(
        row in proptest::collection::vec(0_u8..4, 0..60),
        title in "(?s).{0,250}",
        time in "[0-9:.]{0,24}",
    ) {
        for input in [&row, title.as_bytes(), time.as_bytes()] {
            crate::fuzzing::read_as_marks_and_title(input);
        }
    }
}

#[test]
fn a_ticket_needs_its_admin_token_unless_an_earlier_release_has_stored_it() {
    let (old, new) = ([1; 32], [2; 32]);
    let mut tickets = Tickets::default();
    tickets.add([7; 32], &old, NOW..NOW + 1);
    let row = tickets.encode();
    let allows =
        |row: &[u8], tokens: &[&[u8]]| Tickets::decode(row).unwrap().allows(&[7; 32], tokens, NOW);
    assert!(allows(&row, &[&new, &old]) && allows(&row, &[]));
    assert!(!allows(&row, &[&new]));
    assert!(allows(&row[..row.len() - old.len()], &[&new]));
}
