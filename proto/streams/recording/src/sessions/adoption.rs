//! Makes rows for sessions that have none: those of release 0.4.0, imports, and those whose Raft log was lost.

use std::collections::BTreeMap;

use super::{Decisions, Session, publish_of};
use crate::broadcast::{Broadcast, Ending, Label, Presence, Terms, Visibility};
use crate::catalog::Recording;
use crate::marks::{DATING_MS, Publish, Span};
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
            label.unwrap_or(decisions.unlabelled.of(&it.segment)) == Visibility::Private
        });
        let first = self.publishes[0][0].segment;
        let mut row = Broadcast {
            ending: Some(Ending::OffAir),
            is_private,
            is_hidden: self.visibility == Visibility::Hidden,
            revision: Label::FINAL_REVISION,
            title: self.title.unwrap_or_default().to_owned(),
            ..spanning(self.listed_spans(timeline, listed))
        };
        (row.id, row.began_ms) = (self.id(), first.wall_ms);
        if let Some(label) = first.label() {
            (row.tag, row.unlabelled) = (label.tag, None);
        }
        row
    }

    /// The segments in `timeline`, and those that the catalog's `row` lists for the same publishes.
    pub(super) fn listed_spans(&self, timeline: &Timeline, row: &Recording) -> Vec<Span> {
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
    pub(super) fn spans(
        &self,
        timeline: &Timeline,
        extent: impl Fn(&Publish) -> Span,
    ) -> Vec<Span> {
        let mut all: BTreeMap<_, Vec<Span>> = BTreeMap::new();
        for span in timeline.publishes().map(|it| publish_of(it).span) {
            all.entry(span.epoch).or_default().push(span);
        }
        // The last wall time that belongs to the earlier publish. Both use it, so that their marks never overlap.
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
        let publishes = self.publishes.iter().map(|it| publish_of(it));
        publishes.map(limited).collect()
    }
}

impl Decisions {
    /// The last session of release 0.4.0 as an open broadcast, so that a show keeps its ID, title and visibility during an update.
    /// `None` if the session was closed, or the channel's visibility has changed since.
    #[must_use]
    pub fn hand_over(&self, listed: &Recording, terms: &Terms) -> Option<Broadcast> {
        let marks = &self.marks;
        let mut publishes: Vec<Publish> = Vec::new();
        for publish in listed.own_publishes() {
            let later = publishes.last();
            if later.is_some_and(|it| !marks.joins(&publish, it, terms.gap_ms)) {
                break;
            }
            publishes.push(publish);
        }
        let last = *publishes.first()?;
        let is_private = self.unlabelled.recorded != Visibility::Public;
        let has_switched = is_private != (terms.channel > Some(Visibility::Public))
            || terms.channel == Some(Visibility::Hidden);
        // A restored log does not know how the session went on.
        let is_restored = last.ended_ms < self.witnessed.start_ms;
        if has_switched
            || is_restored
            || !self.broadcasts().is_empty()
            || marks.has_deleted(&last.span)
        {
            return None;
        }
        let stop = marks.stop().filter(|it| it.epoch == last.span.epoch);
        let title = publishes.iter().find_map(|it| marks.title(&it.span));
        let mut row = spanning(publishes.iter().map(Publish::extent).collect());
        // The catalog may lack the newest segments.
        row.unlabelled = Some(row.began_ms..=u64::MAX);
        Some(Broadcast {
            log: terms.log,
            began_ms: publishes.last()?.span.from_ms,
            tag: Label::tag_of([terms.log, row.id.0, row.id.0]),
            open_until_ms: last.ended_ms.saturating_add(terms.gap_ms),
            presence: Presence::Lost,
            is_private,
            is_hidden: publishes.iter().any(|it| marks.is_hidden(&it.span)),
            // The segments have no labels, so only this row keeps them closed.
            revision: 1,
            title: title.unwrap_or_default().to_owned(),
            stop: stop.map(|it| it.command_ms),
            ..row
        })
    }
}

/// A row that has the segments without a label in these spans.
fn spanning(mut spans: Vec<Span>) -> Broadcast {
    let began_ms = spans.iter().map(|it| it.from_ms).min().unwrap_or_default();
    let aired_ms = spans.iter().map(|it| it.until_ms).max().unwrap_or_default();
    let mut row = Broadcast {
        unlabelled: Some(began_ms..=aired_ms),
        began_ms,
        aired_ms,
        ..Broadcast::default()
    };
    spans.sort();
    spans.dedup_by_key(|it| it.epoch);
    spans.iter().for_each(|it| row.add_epoch(it.epoch));
    row.id = row.first_epoch();
    row
}
