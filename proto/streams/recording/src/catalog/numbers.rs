//! The media sequence numbers of a recording.
//!
//! Old segments disappear without notice, for example by a lifecycle rule of a bucket, and their names have no number. So the
//! row has the numbers of the *newest* segments, and an edge counts back from one of them.

use model::Epoch;
use model::leb128::{put, take};

use crate::entry::Entry;
use crate::limits::{FIRST_FRAMES_MAX, MARKS_MAX};
use crate::segment_name::Segment;

/// How many segments and discontinuities precede a segment, including those that are gone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Count {
    pub(crate) segments: u64,
    pub(crate) discontinuities: u64,
}

/// The numbers in the row of a recording.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Numbers {
    /// Of the recording's first segment. The numbers go on when a recording is deleted or replaced.
    start: Count,
    /// The newest segments, in order. An edge may get a row that is newer than its list of segments.
    marks: Vec<Mark>,
    /// The epoch and the end of the newest segment that ended at a segment boundary; epoch 0 if there is none, or if its
    /// session is complete.
    whole: (Epoch, u64),
    /// Milliseconds of the longest segment, including those that are gone.
    longest_ms: u64,
}

/// A segment with its numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Mark {
    epoch: Epoch,
    first: u64,
    next: u64,
    discontinuity: u64,
    count: Count,
}

/// Whether a playlist has a discontinuity between two segments.
pub(crate) fn is_discontinuous(before: &Segment, segment: &Segment) -> bool {
    (before.epoch, before.discontinuity) != (segment.epoch, segment.discontinuity)
}

impl Count {
    /// The difference between the counts of the last and the first of these segments.
    fn between(entries: &[Entry]) -> Self {
        let step = |[one, next]: &[Entry; 2]| Self {
            segments: one.segments(),
            ..Self::step(is_discontinuous(&one.segment, &next.segment))
        };
        entries
            .array_windows()
            .map(step)
            .fold(Self::default(), Self::plus)
    }

    const fn step(is_discontinuous: bool) -> Self {
        Self {
            segments: 1,
            discontinuities: is_discontinuous as u64,
        }
    }

    fn with(self, other: Self, combine: fn(u64, u64) -> u64) -> Self {
        Self {
            segments: combine(self.segments, other.segments),
            discontinuities: combine(self.discontinuities, other.discontinuities),
        }
    }

    fn plus(self, other: Self) -> Self {
        self.with(other, u64::saturating_add)
    }

    fn minus(self, other: Self) -> Self {
        self.with(other, u64::saturating_sub)
    }
}

impl Mark {
    const fn new(segment: &Segment, count: Count) -> Self {
        Self {
            epoch: segment.epoch,
            first: segment.first,
            next: segment.next,
            discontinuity: segment.discontinuity,
            count,
        }
    }

    /// A longer segment that replaces this one has its numbers.
    fn is(&self, segment: &Segment) -> bool {
        (self.epoch, self.first) == (segment.epoch, segment.first)
    }

    fn is_after(&self, segment: &Segment) -> bool {
        (self.epoch, self.first) > (segment.epoch, segment.first)
    }

    /// The step between this segment and a neighbour.
    fn step(&self, segment: &Segment) -> Count {
        Count::step((self.epoch, self.discontinuity) != (segment.epoch, segment.discontinuity))
    }
}

impl Numbers {
    /// The count of the first of these segments, which are in the order of the playlist.
    pub(crate) fn of_first(&self, segments: &[Entry]) -> Count {
        let (Some(oldest), Some(newest), Some(first)) =
            (self.marks.first(), self.marks.last(), segments.first())
        else {
            return self.start;
        };
        let listed = self.marks.iter().rev().find_map(|mark| {
            let index = segments.iter().rposition(|it| mark.is(&it.segment))?;
            Some((index, mark.count))
        });
        // Otherwise the best guess is that no segment is missing between the marks and the list.
        let before = || {
            let index = segments
                .iter()
                .rposition(|it| oldest.is_after(&it.segment))?;
            Some((
                index,
                oldest.count.minus(oldest.step(&segments[index].segment)),
            ))
        };
        let after = || (0, newest.count.plus(newest.step(&first.segment)));
        let (index, count) = listed.or_else(before).unwrap_or_else(after);
        let count = count.minus(Count::between(&segments[..=index]));
        count.with(self.start, u64::max)
    }

    /// Whether a recording that begins with this count has lost segments.
    pub(crate) const fn has_lost(&self, first: Count) -> bool {
        first.segments > self.start.segments
    }

    pub(crate) const fn longest_ms(&self) -> u64 {
        self.longest_ms
    }

    /// Whether a segment ends at a segment boundary, so that no longer one will replace it. `None` if its session is
    /// complete, or if the row does not say that about its segments.
    pub(crate) fn is_whole(&self, segment: &Segment) -> Option<bool> {
        let (epoch, next) = self.whole;
        (epoch == segment.epoch).then_some(segment.next <= next)
    }

    pub(super) fn note_whole(&mut self, segment: &Segment) {
        if self.is_whole(segment) != Some(true) {
            self.whole = (segment.epoch, segment.next);
        }
    }

    pub(super) fn note_complete(&mut self, epoch: Epoch) {
        if self.whole.0 == epoch {
            self.whole = (Epoch(0), 0);
        }
    }

    /// Whether the marks have reached this segment. One without media needs no number.
    pub(super) fn has(&self, segment: &Segment) -> bool {
        let newest = self.marks.last();
        !segment.has_media()
            || newest.is_some_and(|mark| mark.epoch == segment.epoch && mark.next >= segment.next)
    }

    /// Numbers a stored segment, if it is certain which segment precedes it. `sessions_before` is set if the segment adds a
    /// session at the end of the row.
    pub(super) fn add(&mut self, segment: &Segment, sessions_before: Option<usize>) {
        if self.has(segment) {
            return;
        }
        let is_covered = |mark: &Mark| mark.epoch == segment.epoch && mark.first >= segment.first;
        let count = if let Some(index) = self.marks.iter().position(is_covered) {
            let count = self.marks[index].count;
            self.marks.truncate(index);
            count
        } else {
            let sessions_before = sessions_before.filter(|_| segment.first <= FIRST_FRAMES_MAX);
            let follows = |newest: &Mark| match newest.epoch == segment.epoch {
                true => segment.first <= newest.next,
                // The last segment of a session never ends at a boundary.
                false => sessions_before.is_some() && self.whole != (newest.epoch, newest.next),
            };
            match self.marks.last() {
                Some(newest) if follows(newest) => newest.count.plus(newest.step(segment)),
                None if sessions_before == Some(0) => self.start,
                Some(_) | None => return,
            }
        };
        if self.marks.len() == MARKS_MAX {
            self.marks.remove(0);
        }
        self.marks.push(Mark::new(segment, count));
        self.longest_ms = self.longest_ms.max(segment.duration_ms);
    }

    /// Moves the marks to the end of these segments, with the numbers that edges give them. `is_all`: no store has others.
    pub(crate) fn catch_up(&mut self, segments: &[Entry], is_all: bool) {
        let Some(Entry { segment: last, .. }) = segments.last() else {
            return;
        };
        let is_ahead =
            |mark: &Mark| mark.is_after(last) && !segments.iter().any(|it| mark.is(&it.segment));
        if !is_all && (self.has(last) || self.marks.last().is_some_and(is_ahead)) {
            return;
        }
        let first = self.of_first(segments);
        let newest = segments.len().saturating_sub(MARKS_MAX)..segments.len();
        let count = |index| first.plus(Count::between(&segments[..=index]));
        self.marks = newest
            .map(|index| Mark::new(&segments[index].segment, count(index)))
            .collect();
        let lengths = segments.iter().filter(|it| !it.is_fold());
        let lengths = lengths.map(|it| it.segment.duration_ms);
        self.longest_ms = lengths.fold(self.longest_ms, u64::max);
    }

    /// Segments were deleted or replaced. `stays` gets the epoch and the first frame of a segment.
    pub(super) fn begin_anew(&mut self, stays: impl Fn(Epoch, u64) -> bool) {
        let gone = self.marks.extract_if(.., |it| !stays(it.epoch, it.first));
        if let Some(last) = gone.last() {
            self.start = last.count.plus(Count::step(true));
            self.longest_ms = 0;
        }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let mut all = |numbers: &[u64]| numbers.iter().for_each(|it| put(out, *it));
        all(&[self.start.segments, self.start.discontinuities]);
        all(&[self.whole.0.0, self.whole.1, self.longest_ms]);
        all(&[self.marks.len() as u64]);
        for it in &self.marks {
            all(&[it.epoch.0, it.first, it.next, it.discontinuity]);
            all(&[it.count.segments, it.count.discontinuities]);
        }
    }

    /// Reads the numbers of a row, which an earlier release may have left out.
    pub(super) fn decode(bytes: &mut &[u8]) -> Option<Self> {
        if bytes.is_empty() {
            return Some(Self::default());
        }
        let mut next = || take(bytes);
        let mut read = Self {
            start: Count {
                segments: next()?,
                discontinuities: next()?,
            },
            whole: (Epoch(next()?), next()?),
            longest_ms: next()?,
            marks: Vec::new(),
        };
        for _ in 0..next().filter(|count| *count <= MARKS_MAX as u64)? {
            read.marks.push(Mark {
                epoch: Epoch(next()?),
                first: next()?,
                next: next()?,
                discontinuity: next()?,
                count: Count {
                    segments: next()?,
                    discontinuities: next()?,
                },
            });
        }
        Some(read)
    }
}

/// What the playlist of a recording says besides its segments. VOD files have none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Head {
    /// Of the first segment.
    pub(crate) first: Count,
    /// Milliseconds of the longest segment, including those that are gone.
    pub(crate) longest_ms: u64,
    /// It has lost no segment, and no setting removes any.
    pub(crate) is_event: bool,
    /// Another origin may replace the last segment by a longer one.
    pub(crate) is_last_unsure: bool,
}
