//! Tests of how the playlist of a recording changes: RFC 8216 §6.2.1 and §6.2.2.

use std::collections::BTreeMap;

use ledger::tables::Schema as _;
use model::{Epoch, MediaTime, RecordMode};
use proptest::prelude::*;

use super::*;
use crate::catalog::{LogStart, Recording};

/// A recording, and a player that reloads its playlist.
struct World {
    catalog: Catalog,
    stored: Vec<Segment>,
    /// The segment that is being made.
    open: Segment,
    /// The URL and the discontinuity number of each media sequence number.
    seen: BTreeMap<u64, (String, u64)>,
    /// The lines that must stay, and the media sequence numbers of the last playlist.
    last: Option<(Vec<String>, std::ops::Range<u64>)>,
}

impl World {
    fn new() -> Self {
        Self {
            catalog: Catalog {
                recording: Recording::default(),
                since: Epoch(1),
                bound: Epoch(2),
                last: Epoch(2),
                start: LogStart::default(),
                ..Catalog::default()
            },
            stored: Vec::new(),
            open: "1766000000000-2-3-4-0-1-0-7a.flv".parse().unwrap(),
            seen: BTreeMap::new(),
            last: None,
        }
    }

    /// Stores so much of the open segment. A whole one is followed by the next.
    fn store(&mut self, duration_ms: u64, is_whole: bool, is_noted: bool) {
        let segment = Segment {
            next: self.open.first + duration_ms / 20,
            duration_ms,
            ..self.open
        };
        self.stored.push(segment);
        if is_noted {
            self.catalog.note_stored(&segment);
            if is_whole {
                self.catalog.note_whole(&segment);
            }
            if !self.catalog.is_numbered(&segment) {
                self.repair();
            }
        }
        if is_whole {
            self.open.wall_ms += duration_ms;
            self.open.time.0 += duration_ms;
            self.open.first = segment.next;
        }
    }

    fn repair(&mut self) {
        for first in self.catalog.replacing(self.stored.clone()) {
            self.catalog
                .settle(&first, crate::Owner::This, self.stored.clone());
        }
        self.catalog.adopt(self.stored.clone(), true);
        self.catalog.renumber(self.stored.clone(), true);
    }

    fn publish_again(&mut self, mode: RecordMode) {
        let epoch = Epoch(self.open.epoch.0 + 1);
        (self.catalog.bound, self.catalog.last) = (epoch, epoch);
        self.open = Segment {
            wall_ms: self.open.wall_ms + 20_000,
            epoch,
            first: 3,
            time: MediaTime(0),
            mode,
            ..self.open
        };
    }

    /// Removes all but the newest segments, as retention does.
    fn keep(&mut self, count: usize) {
        let played = Timeline::of(&self.catalog, self.stored.clone()).with_media();
        if let Some(oldest) = played.len().checked_sub(count).map(|index| played[index]) {
            self.stored
                .retain(|segment| segment.wall_ms >= oldest.segment.wall_ms);
        }
    }

    /// The playlist at an edge that knows only the stored row and these segments.
    fn text_of(&self, stored: &[Segment], is_growing: bool, keeps_all: bool) -> String {
        let catalog = Catalog {
            recording: Recording::decode(&self.catalog.recording.encode()).unwrap(),
            ..self.catalog.clone()
        };
        let timeline = Timeline::of(&catalog, stored.to_vec()).numbered(&catalog, keeps_all);
        playlist(&timeline, is_growing, "")
    }

    /// Reloads the playlist, checks the change, and returns its media sequence numbers.
    #[track_caller]
    fn reload(&mut self, is_growing: bool) -> std::ops::Range<u64> {
        let text = self.text_of(&self.stored, is_growing, false);
        let first = tag(&text, "#EXT-X-MEDIA-SEQUENCE:");
        let (mut number, mut run) = (first, tag(&text, "#EXT-X-DISCONTINUITY-SEQUENCE:"));
        for line in text.lines() {
            run += u64::from(line == "#EXT-X-DISCONTINUITY");
            if !line.starts_with('#') {
                let segment = (line.to_owned(), run);
                let known = self.seen.entry(number).or_insert_with(|| segment.clone());
                assert_eq!(*known, segment, "segment {number} changes\n{text}");
                number += 1;
            }
        }
        let is_fixed = |line: &&str| line.contains("TARGETDURATION") || line.contains("TYPE");
        let fixed: Vec<String> = text.lines().filter(is_fixed).map(Into::into).collect();
        if let Some((before, numbers)) = self.last.replace((fixed.clone(), first..number)) {
            assert_eq!(before, fixed);
            assert!(
                numbers.start <= first && numbers.end <= number,
                "{numbers:?}\n{text}"
            );
        }
        first..number
    }
}

fn tag(text: &str, name: &str) -> u64 {
    let value = text.lines().find_map(|line| line.strip_prefix(name));
    value.unwrap().parse().unwrap()
}

fn recorded(segments: usize) -> World {
    let mut world = World::new();
    for _ in 0..segments {
        world.store(6_000, true, true);
    }
    world
}

#[test]
fn only_a_recording_that_keeps_all_segments_is_an_event_and_it_stays_one() {
    let mut world = recorded(5);
    let growing = world.text_of(&world.stored, true, true);
    assert!(growing.contains("#EXT-X-PLAYLIST-TYPE:EVENT\n"));
    let ended = world.text_of(&world.stored, false, true);
    assert_eq!(ended, growing + "#EXT-X-ENDLIST\n");
    assert!(!world.text_of(&world.stored, true, false).contains("TYPE"));
    world.keep(3);
    assert!(!world.text_of(&world.stored, true, true).contains("TYPE"));
    assert_eq!(world.reload(false), 2..5);
}

#[test]
fn an_edge_whose_list_is_older_than_the_row_has_the_same_numbers() {
    let mut world = recorded(20);
    world.keep(10);
    for known in 6..=10 {
        let text = world.text_of(&world.stored[..known], true, false);
        assert_eq!(tag(&text, "#EXT-X-MEDIA-SEQUENCE:"), 10, "{known}");
    }
}

#[test]
fn the_numbers_go_on_after_a_recording_is_replaced_or_has_expired() {
    let mut world = recorded(3);
    world.store(1_000, false, true);
    assert_eq!(world.reload(false), 0..4);
    world.publish_again(RecordMode::Replace);
    world.store(6_000, true, false);
    assert_eq!(world.reload(true), 4..5, "the row does not know it yet");
    world.store(6_000, true, true);
    assert_eq!(world.reload(true), 4..6);
    assert!(world.text_of(&world.stored, true, true).contains("EVENT"));
    world.stored.clear();
    world.publish_again(RecordMode::Append);
    world.store(6_000, true, true);
    assert_eq!(world.reload(true), 6..7);
}

#[test]
fn a_row_of_an_earlier_release_is_numbered_from_its_oldest_segment_on() {
    let mut world = recorded(6);
    world.catalog.recording.numbers = Default::default();
    let row = world.catalog.recording.encode();
    let earlier = row.strip_suffix(&[0; 6]).unwrap();
    assert_eq!(
        Recording::decode(earlier).as_ref(),
        Some(&world.catalog.recording)
    );
    world.keep(4);
    assert_eq!(world.reload(true), 0..4);
    world.store(6_000, true, true);
    world.keep(2);
    assert_eq!(world.reload(true), 3..5);
}

#[test]
fn a_short_segment_is_listed_once_no_origin_can_replace_it() {
    let mut world = recorded(2);
    let is_unfinished =
        |it: &World| Timeline::of(&it.catalog, it.stored.clone()).is_unfinished(&it.catalog);
    world.store(1_000, false, true);
    assert_eq!((world.reload(true), is_unfinished(&world)), (0..2, true));
    world.catalog.note_complete(world.open.epoch);
    assert_eq!((world.reload(true), is_unfinished(&world)), (0..3, false));
}

#[test]
fn only_an_unfinished_session_of_a_published_stream_waits_for_another_origin() {
    let mut world = recorded(2);
    let end_ms = world.stored[1].wall_ms + world.stored[1].duration_ms;
    let may_grow = |world: &World, is_published| {
        let timeline = Timeline::of(&world.catalog, world.stored.clone());
        [end_ms - 5_000, end_ms, end_ms + 10_000, end_ms + 60_000]
            .map(|now_ms| timeline.may_grow(&world.catalog, is_published, now_ms))
    };
    assert_eq!(may_grow(&world, true), [true, true, true, false]);
    assert_eq!(may_grow(&world, false), [true, true, false, false]);
    world.catalog.note_complete(world.open.epoch);
    for is_published in [true, false] {
        assert_eq!(may_grow(&world, is_published), [true, true, false, false]);
    }
}

#[test]
fn the_target_duration_outlasts_a_segment_that_has_raised_it() {
    let mut world = World::new();
    for length in [30_000, 6_000, 6_000] {
        world.store(length, true, true);
    }
    world.keep(2);
    assert!(
        world
            .text_of(&world.stored, true, false)
            .contains("DURATION:30\n")
    );
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        rng_seed: proptest::test_runner::RngSeed::Fixed(32),
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_segment_keeps_its_numbers_whatever_happens_to_the_recording(
        steps in prop::collection::vec((0..7_u8, 2_000..=15_000_u64, 2..8_usize), 1..60),
    ) {
        let mut world = recorded(1);
        let mut segments = 1;
        for (step, length, count) in steps {
            match step {
                0 => world.keep(count),
                1 => world.open.discontinuity += 1,
                2 => world.repair(),
                // The origin stops, and the next one makes the whole segment.
                3 => world.store(length / 2, false, true),
                4 => {
                    world.store(length, false, true);
                    world.reload(true);
                    world.publish_again(RecordMode::Append);
                    segments += 1;
                }
                // The log has no majority.
                5 => for _ in 0..count {
                    world.store(length, true, false);
                    world.reload(true);
                    segments += 1;
                },
                _ => {}
            }
            world.reload(true);
            world.store(length, true, true);
            segments += 1;
            prop_assert_eq!(world.reload(true).end, segments);
        }
        world.store(500, false, true);
        prop_assert_eq!(world.reload(true).end, segments);
        prop_assert_eq!(world.reload(false).end, segments + 1);
    }
}
