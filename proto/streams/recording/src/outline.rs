//! Outlines: lists of segments whose length grows with days and publishes, and not with segments.
//!
//! A *fold* is a [`Segment`] that stands for consecutive segments of one publish, label and day. Its name has their frames, their
//! duration and their bytes, so the catalog, timelines and sessions treat it like one long segment. No store has a file of that
//! name: a reader [unfolds](Entry::unfold) the part that it plays. The first and the last segment of a run are never folded, so
//! the names that identify and date a publish are real ones.
//!
//! An outline still grows quickly if a camera begins a new publish every few seconds.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use model::MediaTime;

use crate::entry::Entry;
use crate::label::Label;
use crate::limits::SEGMENT_MS_MAX;
use crate::segment_name::Segment;

const HOUR_MS: u64 = 3_600_000;

/// The number of segments of each fold.
pub type Folds = BTreeMap<Segment, u64>;

/// A day of wall time. Folds, indexes and the repair divide long recordings by days.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Day(pub u64);

/// See the [module](self).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outline {
    /// Segments and folds.
    pub segments: Vec<Segment>,
    /// The folds among them.
    pub folds: Folds,
}

impl Day {
    const MS: u64 = 24 * HOUR_MS;

    /// The day of a wall time.
    #[must_use]
    pub const fn at(wall_ms: u64) -> Self {
        Self(wall_ms / Self::MS)
    }

    /// The day on which a segment began.
    #[must_use]
    pub const fn of(segment: &Segment) -> Self {
        Self::at(segment.wall_ms)
    }

    /// The wall times of the day.
    #[must_use]
    pub const fn walls(self) -> Range<u64> {
        let start = self.0.saturating_mul(Self::MS);
        start..start.saturating_add(Self::MS)
    }
}

impl Outline {
    /// Folds segments that are in order, except those with the wall times `kept`.
    #[must_use]
    pub fn of(sorted: &[Segment], kept: &Range<u64>) -> Self {
        let follows = |one: &Segment, next: &Segment| {
            (one.epoch, one.next, one.discontinuity) == (next.epoch, next.first, next.discontinuity)
                && (one.mode, Day::of(one)) == (next.mode, Day::of(next))
                // The wall time of each such segment decides about its broadcast.
                && one.label() != Some(Label::UNKNOWN)
                && !kept.contains(&one.wall_ms)
                && !kept.contains(&next.wall_ms)
        };
        let mut this = Self::default();
        for run in sorted.chunk_by(follows) {
            let [first, inner @ .., last] = run else {
                this.segments.extend(run);
                continue;
            };
            if inner.len() < 2 {
                this.segments.extend(run);
                continue;
            }
            let sum = |of: fn(&Segment) -> u64| inner.iter().map(of).fold(0, u64::saturating_add);
            let fold = Segment {
                next: last.first,
                duration_ms: sum(|it| it.duration_ms),
                bytes: sum(|it| it.bytes),
                ..inner[0]
            };
            this.segments.extend([*first, fold, *last]);
            this.folds.insert(fold, inner.len() as u64);
        }
        this
    }

    /// The wall times that stay unfolded: one or two hours up to the newest segment. Players of a growing recording need only those.
    #[must_use]
    pub fn recent(newest_ms: u64, now_ms: u64) -> Range<u64> {
        let start = (newest_ms.min(now_ms) / HOUR_MS).saturating_sub(1) * HOUR_MS;
        start..start.saturating_add(3 * HOUR_MS)
    }

    /// The folds among some of the names, for a message that has those names: pairs of an index and a number of segments.
    #[must_use]
    pub fn folds_among(&self, some: &[Segment]) -> Vec<u64> {
        let folds = (0..)
            .zip(some)
            .filter_map(|(index, it)| Some([index, *self.folds.get(it)?]));
        folds.flatten().collect()
    }

    /// Adds the segments of a message, with its [folds](Self::folds_among).
    pub fn add_listed(&mut self, segments: &[Segment], folds: &[u64]) {
        let fold = |[index, count]: &[u64; 2]| {
            Some((*segments.get(usize::try_from(*index).ok()?)?, *count))
        };
        self.folds
            .extend(folds.as_chunks().0.iter().filter_map(fold));
        self.segments.extend(segments);
    }

    /// Adds the outline of another day or store.
    pub fn add(&mut self, other: &Self) {
        self.segments.extend(&other.segments);
        self.folds.extend(&other.folds);
    }
}

impl From<Vec<Segment>> for Outline {
    fn from(segments: Vec<Segment>) -> Self {
        Self {
            segments,
            folds: Folds::new(),
        }
    }
}

impl Segment {
    /// The bytes that count if only `ms` of the duration do. The folds of two stores may overlap by hours, and get an estimate.
    pub(crate) fn bytes_in(&self, ms: u64) -> u64 {
        match self.duration_ms > 2 * SEGMENT_MS_MAX {
            true => self.share(self.bytes, ms),
            false => self.bytes,
        }
    }

    fn share(&self, of: u64, ms: u64) -> u64 {
        if ms >= self.duration_ms {
            return of;
        }
        let whole = u128::from(self.duration_ms);
        u64::try_from((u128::from(of) * u128::from(ms) + whole / 2) / whole).unwrap_or(of)
    }
}

impl Entry {
    /// Whether the entry stands for several segments.
    #[must_use]
    pub const fn is_fold(&self) -> bool {
        self.folded > 0
    }

    /// How many segments the entry stands for.
    #[must_use]
    pub fn segments(&self) -> u64 {
        self.segment.share(self.folded, self.length_ms()).max(1)
    }

    /// About how many segments of a fold lie between these positions.
    #[must_use]
    pub fn segments_in(&self, part: &Range<u64>) -> u64 {
        let ms = (self.end_ms().min(part.end)).saturating_sub(self.position_ms.max(part.start));
        self.segment.share(self.folded, ms)
    }

    /// The wall times within which the segments of a fold began.
    #[must_use]
    pub const fn walls(&self) -> Range<u64> {
        self.segment.wall_ms..Day::of(&self.segment).walls().end
    }

    /// The entries of a fold, from the segments that the stores have in its [wall times](Self::walls). `None` if some are
    /// missing. If `is_all` stores have answered, the first segments may be missing: they have expired meanwhile.
    #[must_use]
    pub fn unfold(&self, listed: &[Segment], is_all: bool) -> Option<Vec<Self>> {
        let fold = &self.segment;
        let is_inside = |it: &&Segment| {
            (it.epoch, it.discontinuity) == (fold.epoch, fold.discontinuity)
                && (fold.first..fold.next).contains(&it.first)
                && (self.from + 1..=fold.next).contains(&it.next)
        };
        let mut segments = Vec::from_iter(listed.iter().filter(is_inside));
        segments.sort_by_key(|it| (it.first, Reverse((it.next, it.bytes))));
        let (mut next, mut ends, mut position_ms) = (self.from, self.time, self.position_ms);
        match segments.first() {
            None => return is_all.then(Vec::new),
            Some(first) if is_all && first.first > next => {
                (next, position_ms) = (first.first, self.position_of(first.time));
            }
            Some(_) => {}
        }
        let mut entries = Vec::with_capacity(segments.len());
        for segment in segments {
            if segment.next <= next {
                continue;
            }
            let time = if segment.first < next {
                ends
            } else {
                segment.time
            };
            if self.until.is_some_and(|until| until <= time) {
                return Some(entries);
            }
            if segment.first > next {
                return None;
            }
            ends = MediaTime(segment.time.0.saturating_add(segment.duration_ms));
            let entry = Self {
                segment: *segment,
                position_ms,
                from: next,
                time,
                until: self.until.filter(|until| *until < ends),
                folded: 0,
            };
            (next, position_ms) = (segment.next, entry.end_ms());
            entries.push(entry);
        }
        (next == fold.next).then_some(entries)
    }
}

#[cfg(test)]
mod tests;
