//! Changes sessions by marks, while an origin of release 0.4.0 keeps the cluster from storing broadcasts. Last needed for release 0.4.0.

use super::{Change, Session, Title};
use crate::broadcast::Visibility;
use crate::catalog::Recording;
use crate::marks::{Publish, Span};
use crate::timeline::Timeline;

impl Session<'_> {
    /// Gives the session another title, or hides or shows it. `timeline` is the whole recording. With `may_have_more`, the
    /// session still grows or a store has not answered, so the marks also cover segments that are not known yet.
    #[must_use]
    pub fn relabel(
        &self,
        timeline: &Timeline,
        title: Option<&Title>,
        is_hidden: Option<bool>,
        may_have_more: bool,
    ) -> Change {
        let extent = |publish: &Publish| match may_have_more {
            true => Span {
                from_ms: 0,
                until_ms: u64::MAX,
                ..publish.span
            },
            false => publish.extent(),
        };
        let title = title.map(Title::as_str).or(self.title);
        Change::label(
            self.spans(timeline, extent),
            title.unwrap_or_default(),
            is_hidden.unwrap_or(self.visibility == Visibility::Hidden),
        )
    }

    /// Deletes the session: its segments in `timeline`, and those that the catalog's `row` lists for the same publishes.
    /// Unless `is_all`, a store may have further segments, which stay hidden if the session is.
    #[must_use]
    pub fn delete(&self, timeline: &Timeline, row: &Recording, is_all: bool) -> Change {
        let untitled = Title::default();
        let stays_hidden = self.visibility == Visibility::Hidden && !is_all;
        self.relabel(timeline, Some(&untitled), Some(stays_hidden), !is_all)
            .deleting(self.listed_spans(timeline, row))
    }
}
