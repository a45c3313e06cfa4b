//! Makes rows for sessions that have none: those without labels, imports, and those whose Raft log was lost.

use std::collections::BTreeMap;

use super::{Decisions, Session};
use crate::broadcast::{Broadcast, Ending, Label, Visibility};
use crate::catalog::Recording;
use crate::publish::{DATING_MS, Publish, Span};
use crate::timeline::Timeline;

impl Session<'_> {
    /// The row of the session's broadcast, or a new row that leaves no segment more open than it is. `timeline` is the whole
    /// recording, and `listed` is its row in the catalog.
    #[must_use]
    pub fn to_row(
        &self,
        decisions: &Decisions,
        timeline: &Timeline,
        listed: &Recording,
    ) -> Broadcast {
        if let Some(row) = self.broadcast {
            return row.clone();
        }
        let is_private = self.entries().any(|it| {
            let label = it.segment.label().map(|label| label.visibility);
            label.unwrap_or(decisions.unlabelled.of(it.segment.epoch)) == Visibility::Private
        });
        let first = self.publishes[0][0].segment;
        let mut row = Broadcast {
            ending: Some(Ending::OffAir),
            is_private,
            is_hidden: self.visibility == Visibility::Hidden,
            revision: Label::FINAL_REVISION,
            title: self.title.unwrap_or_default().to_owned(),
            ..Broadcast::spanning(self.listed_spans(timeline, listed))
        };
        (row.id, row.began_ms) = (self.id(), first.wall_ms);
        if let Some(label) = first.label() {
            (row.tag, row.unlabelled) = (label.tag, None);
        }
        row
    }

    /// The segments in `timeline`, and those that the catalog's `row` lists for the same publishes.
    fn listed_spans(&self, timeline: &Timeline, row: &Recording) -> Vec<Span> {
        self.spans(timeline, |publish| {
            let listed = row.publishes().filter(|it| it.span.overlaps(&publish.span));
            listed
                .map(|it| it.extent())
                .fold(publish.extent(), |all, more| Span {
                    epoch: all.epoch,
                    from_ms: all.from_ms.min(more.from_ms),
                    until_ms: all.until_ms.max(more.until_ms),
                })
        })
    }

    /// The `extent` of each publish, without the publishes to which another log has granted the same epoch.
    fn spans(&self, timeline: &Timeline, extent: impl Fn(&Publish) -> Span) -> Vec<Span> {
        let mut all: BTreeMap<_, Vec<Span>> = BTreeMap::new();
        for span in timeline.publishes().map(|it| Publish::of_entries(it).span) {
            all.entry(span.epoch).or_default().push(span);
        }
        // The last wall time that belongs to the earlier publish. Both use it, so that their rows never overlap.
        let border = |earlier: &Span, later: &Span| {
            let before_later = later.from_ms.saturating_sub(DATING_MS + 1);
            before_later.max(earlier.until_ms)
        };
        let limited = |own: Publish| {
            let mut span = extent(&own);
            for other in all.get(&own.span.epoch).into_iter().flatten() {
                if other.from_ms > own.span.until_ms {
                    span.until_ms = span.until_ms.min(border(&own.span, other));
                } else if other.until_ms < own.span.from_ms {
                    span.from_ms = span.from_ms.max(border(other, &own.span) + 1);
                }
            }
            span
        };
        let publishes = self.publishes.iter().map(|it| Publish::of_entries(it));
        publishes.map(limited).collect()
    }
}

impl Broadcast {
    /// A row that has the segments without a label in these spans.
    pub(crate) fn spanning(mut spans: Vec<Span>) -> Self {
        let began_ms = spans.iter().map(|it| it.from_ms).min().unwrap_or_default();
        let aired_ms = spans.iter().map(|it| it.until_ms).max().unwrap_or_default();
        let mut row = Self {
            unlabelled: Some(began_ms..=aired_ms),
            began_ms,
            aired_ms,
            ..Self::default()
        };
        spans.sort();
        spans.dedup_by_key(|it| it.epoch);
        spans.iter().for_each(|it| row.add_epoch(it.epoch));
        row.id = row.first_epoch();
        row
    }
}
