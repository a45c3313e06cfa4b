//! Where segments are in a recording.

use std::ops::Range;

use model::{MediaTime, RecordMode};

use crate::catalog::{Catalog, Head};
pub use crate::entry::Entry;
use crate::outline::{Folds, Outline};
use crate::segment_name::Segment;

/// A recording, as the names of its segments describe it.
///
/// Several origins may have the same segment. One that ended early, because its origin lost the publisher, is covered by
/// the longer one of the origin after it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Timeline {
    entries: Vec<Entry>,
    duration_ms: u64,
    bytes: u64,
    /// See [`Self::numbered`].
    pub(crate) head: Option<Head>,
}

impl Outline {
    /// The recording as its catalog says, with the folds as entries.
    #[must_use]
    pub fn timeline(&self, catalog: &Catalog) -> Timeline {
        Timeline::of(catalog, self.segments.iter().copied()).with_folds(&self.folds)
    }
}

impl Timeline {
    /// Joins the segments of one publish or one file, which may be in any order. Several publishes are ordered by wall time.
    #[must_use]
    pub fn new(segments: impl IntoIterator<Item = Segment>) -> Self {
        Self::of(&Catalog::default(), segments)
    }

    /// Joins segments that an origin has listed in the order of their recording. Wall times may disagree with that order.
    #[must_use]
    pub fn in_order(segments: &[Segment]) -> Self {
        let mut this = Self::default();
        for publish in segments.chunk_by(|a, b| a.epoch == b.epoch && a.next < b.next) {
            this.append(publish);
        }
        this
    }

    /// Joins the segments of a recording as its catalog says.
    #[must_use]
    pub fn of(catalog: &Catalog, segments: impl IntoIterator<Item = Segment>) -> Self {
        let mut this = Self::default();
        for session in catalog.arrange(segments) {
            this.append(&session.segments);
        }
        this
    }

    /// The same segments as a part of a longer recording, in which they begin at this position.
    #[must_use]
    pub fn starting_at(mut self, offset_ms: u64) -> Self {
        for entry in &mut self.entries {
            entry.position_ms = entry.position_ms.saturating_add(offset_ms);
        }
        self.duration_ms = self.duration_ms.saturating_add(offset_ms);
        self
    }

    /// `first` begins a publish.
    fn add_gap(&mut self, first: &Segment) {
        if first.mode == RecordMode::AppendWithGap
            && let Some(last) = self.entries.last()
        {
            let ended = last.segment.wall_ms + last.segment.duration_ms;
            self.duration_ms += first.wall_ms.saturating_sub(ended);
        }
    }

    fn append(&mut self, publish: &[Segment]) {
        let first = publish[0];
        self.add_gap(&first);
        let mut next = first.first;
        let mut ends = first.time;
        for segment in publish {
            if segment.next <= next {
                continue;
            }
            let is_covered = segment.first < next;
            let time = if is_covered { ends } else { segment.time };
            let entry = Entry {
                segment: *segment,
                position_ms: self.duration_ms,
                from: segment.first.max(next),
                time,
                until: None,
                folded: 0,
            };
            self.entries.push(entry);
            next = segment.next;
            ends = MediaTime(segment.time.0 + segment.duration_ms);
            self.duration_ms += ends.0.saturating_sub(time.0);
            self.bytes += entry.bytes();
        }
    }

    /// The segments, in order.
    #[must_use]
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// Marks the entries that are folds.
    #[must_use]
    pub fn with_folds(mut self, folds: &Folds) -> Self {
        if !folds.is_empty() {
            for entry in &mut self.entries {
                entry.folded = folds.get(&entry.segment).copied().unwrap_or(0);
            }
        }
        self
    }

    /// The names of the entries.
    #[must_use]
    pub fn outline(&self) -> Outline {
        let folds = self.entries.iter().filter(|it| it.is_fold());
        Outline {
            segments: self.entries.iter().map(|it| it.segment).collect(),
            folds: folds.map(|it| (it.segment, it.folded)).collect(),
        }
    }

    /// How many segments the entries stand for.
    #[must_use]
    pub fn segments(&self) -> u64 {
        self.entries.iter().map(Entry::segments).sum()
    }

    /// The folds that have media between these positions.
    pub fn folds_in(&self, part: &Range<u64>) -> impl Iterator<Item = &Entry> {
        let later = self.entries.iter().skip(self.find(part.start));
        let within = later.take_while(|it| it.position_ms < part.end);
        within.filter(|it| it.is_fold())
    }

    /// The same recording with some folds [unfolded](Entry::unfold).
    #[must_use]
    pub const fn with_entries(&self, entries: Vec<Entry>) -> Self {
        Self {
            entries,
            duration_ms: self.duration_ms,
            bytes: self.bytes,
            head: self.head,
        }
    }

    /// The segments of each publish, the oldest first. Frame numbers begin anew if two logs have granted the same epoch.
    pub(crate) fn publishes(&self) -> impl Iterator<Item = &[Entry]> {
        self.entries
            .chunk_by(|a, b| a.segment.epoch == b.segment.epoch && a.segment.next <= b.from)
    }

    /// Some segments of a recording, in order, as a recording of their own.
    pub(crate) fn of_some(entries: impl IntoIterator<Item = Entry>) -> Self {
        let mut this = Self::default();
        for mut entry in entries {
            let before = this.entries.last().map(|last| last.segment);
            if before.is_some_and(|it| it.epoch != entry.segment.epoch || it.next > entry.from) {
                this.add_gap(&entry.segment);
            }
            entry.position_ms = this.duration_ms;
            this.duration_ms = this.duration_ms.max(entry.end_ms());
            this.bytes += entry.bytes();
            this.entries.push(entry);
        }
        this
    }

    /// Consecutive segments of a recording, moved so that they begin at 0.
    pub(crate) fn of_entries(mut entries: Vec<Entry>) -> Self {
        let begin_ms = entries.first().map_or(0, |first| first.position_ms);
        for entry in &mut entries {
            entry.position_ms = entry.position_ms.saturating_sub(begin_ms);
        }
        Self {
            duration_ms: entries.last().map_or(0, Entry::end_ms),
            bytes: entries.iter().map(Entry::bytes).sum(),
            entries,
            head: None,
        }
    }

    /// Milliseconds of media.
    #[must_use]
    pub const fn duration_ms(&self) -> u64 {
        self.duration_ms
    }

    /// Bytes of all files.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The index of the segment at a place of the recording; behind its end, the last one.
    #[must_use]
    pub fn find(&self, position_ms: u64) -> usize {
        let behind = |entry: &Entry| entry.position_ms <= position_ms;
        self.entries.partition_point(behind).saturating_sub(1)
    }
}

#[cfg(test)]
mod tests {
    use model::Epoch;

    use super::*;

    const NOW: u64 = 1_766_000_000_000;

    /// A segment with a frame every 10 ms.
    fn segment(epoch: u64, began: u64, first: u64, next: u64, mode: RecordMode) -> Segment {
        Segment {
            wall_ms: NOW + began + first * 10,
            epoch: Epoch(epoch),
            first,
            next,
            time: MediaTime(5_000 + first * 10),
            duration_ms: (next - first) * 10,
            discontinuity: 0,
            bytes: 1_000,
            mode,
        }
    }

    fn places(timeline: &Timeline) -> Vec<(u64, u64, u64)> {
        let entries = timeline.entries().iter();
        entries
            .map(|entry| (entry.segment.epoch.0, entry.from, entry.position_ms))
            .collect()
    }

    #[test]
    fn a_listed_order_holds_against_wall_times() {
        let end_of_first = Segment {
            wall_ms: 9_000,
            ..segment(7, 0, 600, 1_200, RecordMode::Append)
        };
        let second = Segment {
            wall_ms: 8_500,
            ..segment(9, 0, 0, 600, RecordMode::Append)
        };
        let timeline = Timeline::in_order(&[end_of_first, second]);
        assert_eq!(places(&timeline), [(7, 600, 0), (9, 0, 6_000)]);
    }

    #[test]
    fn segments_of_several_origins_are_one_recording() {
        let of = |first, next| segment(7, 0, first, next, RecordMode::Replace);
        let segments = [
            of(600, 1_200),
            of(0, 600),
            // The first owner lost the publisher here, and the next one began in the middle.
            of(1_200, 1_400),
            of(1_300, 1_800),
            of(600, 1_200),
            of(600, 700),
        ];
        let timeline = Timeline::new(segments);
        let expected = [
            (7, 0, 0),
            (7, 600, 6_000),
            (7, 1_200, 12_000),
            (7, 1_400, 14_000),
        ];
        assert_eq!(places(&timeline), expected);
        assert_eq!(timeline.duration_ms(), 18_000);
        assert_eq!(timeline.entries()[3].time, MediaTime(5_000 + 14_000));
        for (position, index) in [(0, 0), (5_999, 0), (6_000, 1), (13_999, 2), (99_000, 3)] {
            assert_eq!(timeline.find(position), index, "{position}");
        }
    }

    #[test]
    fn a_publish_replaces_or_continues_the_ones_before() {
        use RecordMode::{Append, AppendWithGap, Replace};
        let of = |modes: [RecordMode; 3]| {
            let began = [(9, 0), (10, 10_000), (12, 30_000)].into_iter().zip(modes);
            let segments = began.map(|((epoch, began), mode)| segment(epoch, began, 0, 600, mode));
            places(&Timeline::new(segments))
        };
        assert_eq!(of([Replace, Replace, Append]), [(10, 0, 0), (12, 0, 6_000)]);
        assert_eq!(of([Append, Append, Replace]), [(12, 0, 0)]);
        let with_gaps = [(9, 0, 0), (10, 0, 6_000), (12, 0, 26_000)];
        assert_eq!(of([Append, Append, AppendWithGap]), with_gaps);
        assert_eq!(places(&Timeline::new([])), []);
    }

    #[test]
    fn a_publish_alone_begins_at_zero_and_has_only_its_segments() {
        let mode = RecordMode::AppendWithGap;
        let segments = [
            (9, 0, 0),
            (12, 90_000, 0),
            (12, 90_000, 600),
            (15, 200_000, 0),
        ];
        let segments =
            segments.map(|(epoch, began, first)| segment(epoch, began, first, first + 600, mode));
        let timeline = Timeline::new(segments);
        let alone = timeline
            .publishes()
            .map(|it| Timeline::of_some(it.to_vec()));
        let alone: Vec<_> = alone.collect();
        let durations: Vec<_> = alone.iter().map(Timeline::duration_ms).collect();
        assert_eq!(durations, [6_000, 12_000, 6_000]);
        assert_eq!(places(&alone[1]), [(12, 0, 0), (12, 600, 6_000)]);
    }

    #[test]
    fn publishes_of_a_cluster_that_was_founded_anew_are_kept_apart() {
        let old = [0, 600].map(|first| segment(3, 0, first, first + 600, RecordMode::Append));
        let new = [0, 600].map(|first| segment(3, 900_000, first, first + 600, RecordMode::Append));
        let timeline = Timeline::new(new.into_iter().chain(old));
        assert_eq!(timeline.duration_ms(), 24_000);
        let walls = timeline.entries().iter().map(|entry| entry.segment.wall_ms);
        assert!(walls.is_sorted());
    }
}
