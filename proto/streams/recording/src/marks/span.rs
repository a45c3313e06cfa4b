//! How a mark names a publish.

use model::Epoch;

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
    pub(crate) const fn of(first: &Segment, last: &Segment) -> Self {
        Self {
            span: Span {
                until_ms: last.wall_ms,
                ..Span::of(first)
            },
            ended_ms: last.wall_ms.saturating_add(last.duration_ms),
        }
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
