//! The epochs and wall times of publishes, by which segments without a label are assigned to broadcasts.

use model::Epoch;

use crate::entry::Entry;
use crate::segment_name::Segment;

/// Two origins may date the same segment differently by this much.
pub(crate) const DATING_MS: u64 = 1_000;

/// The segments of one epoch that began in a range of wall times.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Span {
    pub(crate) epoch: Epoch,
    pub(crate) from_ms: u64,
    /// Inclusive.
    pub(crate) until_ms: u64,
}

/// What is known to be recorded of one publish.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Publish {
    pub(crate) span: Span,
    /// When its last segment ended.
    pub(crate) ended_ms: u64,
}

impl Span {
    pub(crate) const fn of(segment: &Segment) -> Self {
        Self {
            epoch: segment.epoch,
            from_ms: segment.wall_ms,
            until_ms: segment.wall_ms,
        }
    }

    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        self.epoch == other.epoch
            && self.from_ms <= other.until_ms
            && other.from_ms <= self.until_ms
    }
}

impl Publish {
    /// `entries` must not be empty.
    pub(crate) fn of_entries(entries: &[Entry]) -> Self {
        let (first, last) = (&entries[0].segment, &entries[entries.len() - 1].segment);
        Self {
            span: Span {
                until_ms: last.wall_ms,
                ..Span::of(first)
            },
            ended_ms: last.wall_ms.saturating_add(last.duration_ms),
        }
    }

    /// Whether `later` is a reconnect after a pause of at most `gap_ms`. A reconnect always has a greater epoch.
    pub(crate) fn is_continued_by(&self, later: &Self, gap_ms: u64) -> bool {
        let from_ms = self.span.from_ms.saturating_sub(gap_ms);
        gap_ms > 0
            && self.span.epoch < later.span.epoch
            && (from_ms..=self.ended_ms.saturating_add(gap_ms)).contains(&later.span.from_ms)
    }

    /// The span that also has the copies which other origins have dated differently.
    pub(crate) const fn extent(&self) -> Span {
        Span {
            epoch: self.span.epoch,
            from_ms: self.span.from_ms.saturating_sub(DATING_MS),
            until_ms: self.ended_ms.saturating_add(DATING_MS),
        }
    }
}
