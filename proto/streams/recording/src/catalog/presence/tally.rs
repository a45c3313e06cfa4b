//! Adds up a listing while it passes, page by page.

use model::RecordMode;

use super::{Expected, SLACK_MS, Span, Sums};
use crate::segment_name::Segment;

/// The sums of some segments of a recording: one for each publish.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    /// Segments that begin after this wall time are newer than the row, and would make up for missing ones.
    until_ms: u64,
    spans: Vec<Span>,
    last: Option<Segment>,
}

impl Expected {
    /// An empty tally for [`Self::missing_in`].
    #[must_use]
    pub fn tally(&self) -> Tally {
        let spans = self.catalog.recording.spans().chain(self.open_losses());
        let ends = spans.map(|it| it.ended_ms.saturating_sub((it.duration_ms > 0).into()));
        Tally {
            until_ms: ends.max().unwrap_or_default(),
            ..Tally::default()
        }
    }
}

impl Tally {
    /// Adds a segment. Segments come in the order of their names.
    pub fn add(&mut self, segment: &Segment) {
        if segment.wall_ms > self.until_ms {
            return;
        }
        let mut span = Span {
            epoch: segment.epoch,
            began_ms: segment.wall_ms,
            ended_ms: segment.wall_ms.saturating_add(segment.duration_ms),
            duration_ms: segment.duration_ms,
            bytes: segment.bytes,
        };
        // Two origins may have stored the same frames, one of them only in part.
        let is_repeated = |it: &Segment| (it.epoch, it.first) == (segment.epoch, segment.first);
        if let Some(last) = self.last.replace(*segment).filter(is_repeated) {
            span.duration_ms = span.duration_ms.saturating_sub(last.duration_ms);
            span.bytes = span.bytes.saturating_sub(last.bytes);
        }
        let before = self.spans.last().filter(|it| it.epoch != segment.epoch);
        if let Some(before) = before.filter(|_| segment.mode == RecordMode::AppendWithGap) {
            let pause_ms = segment.wall_ms.saturating_sub(before.ended_ms);
            span.duration_ms = span.duration_ms.saturating_add(pause_ms);
        }
        // Two Raft logs may have granted the same epoch at different times.
        let is_continued = |it: &&mut Span| {
            it.epoch == span.epoch && span.began_ms <= it.ended_ms.saturating_add(SLACK_MS)
        };
        match self.spans.last_mut().filter(is_continued) {
            Some(last) => last.add(&span),
            None => self.spans.push(span),
        }
    }

    /// Whether no segment was added.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    pub(super) fn sums(&self) -> Sums {
        Sums {
            spans: self.spans.clone(),
            is_folded: false,
        }
    }
}
