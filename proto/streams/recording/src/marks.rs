//! Converts the marks of release 0.4.0 into rows of [broadcasts](Broadcast).
//!
//! That release had one row for each stream, which named, hid, ended and deleted publishes by their epochs and wall times. Publishes
//! with short pauses between them formed one broadcast.

#[cfg(test)]
mod tests;

use bytes::Bytes;
use ledger::tables::Schema;
use model::Epoch;
use model::leb128::take;

use crate::broadcast::{Broadcast, Ending, Label, Visibility};
use crate::catalog::Recording;
use crate::decisions::Decisions;
use crate::publish::{Publish, Span};
use crate::timeline::Timeline;

/// The stored row of one stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Marks {
    stored: Bytes,
    marks: Vec<Mark>,
    deleted: Vec<Span>,
    /// The publishes after which an operator has ended the broadcast.
    ended: Vec<Epoch>,
}

/// Each publish of a hidden broadcast has a mark. Only the last publish has the title.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Mark {
    span: Span,
    is_hidden: bool,
    title: String,
}

impl Marks {
    /// The rows that replace the marks. `decisions` has the stream's other rows, which take precedence. `listed` and `timeline`
    /// name the recorded publishes. If they lack some, a broadcast may be split, but no segment becomes more open.
    #[must_use]
    pub fn convert(
        &self,
        decisions: &Decisions,
        (listed, timeline): (&Recording, &Timeline),
        gap_ms: u64,
    ) -> Vec<Broadcast> {
        let mut publishes = self.publishes(listed, timeline);
        publishes.retain(|publish| !decisions.has_row_for(&publish.span));
        let broadcasts = self.join(publishes, gap_ms).into_iter();
        let kept = broadcasts.filter_map(|publishes| self.row_of(&publishes, decisions));
        let deleted = self.deleted.iter().map(|span| Broadcast {
            ending: Some(Ending::Edited),
            is_deleted: true,
            ..Broadcast::spanning(vec![*span])
        });
        kept.chain(deleted).collect()
    }

    /// The publishes that are recorded or marked, and not deleted, in the order of their epochs.
    fn publishes(&self, listed: &Recording, timeline: &Timeline) -> Vec<Publish> {
        let stored = timeline.publishes().map(Publish::of_entries);
        let mut recorded = Vec::from_iter(stored.chain(listed.publishes()));
        recorded.retain(|publish| !self.deleted.iter().any(|gone| gone.overlaps(&publish.span)));
        recorded.sort_by_key(|publish| publish.span);
        recorded.dedup_by(|later, earlier| {
            let is_same = earlier.extent().overlaps(&later.span);
            if is_same {
                earlier.span.until_ms = earlier.span.until_ms.max(later.span.until_ms);
                earlier.ended_ms = earlier.ended_ms.max(later.ended_ms);
            }
            is_same
        });
        for span in self
            .marks
            .iter()
            .filter_map(|mark| self.undeleted(mark.span))
        {
            if !recorded.iter().any(|publish| publish.span.overlaps(&span)) {
                let is_open = span.until_ms == u64::MAX;
                let until_ms = if is_open { span.from_ms } else { span.until_ms };
                recorded.push(Publish {
                    span: Span { until_ms, ..span },
                    ended_ms: until_ms,
                });
            }
        }
        recorded.sort_by_key(|publish| publish.span);
        recorded
    }

    /// The part of a span after its deleted segments. An origin that did not answer at the deletion may have such a part.
    fn undeleted(&self, span: Span) -> Option<Span> {
        let deleted = self.deleted.iter().filter(|gone| gone.overlaps(&span));
        let Some(last_ms) = deleted.map(|gone| gone.until_ms).max() else {
            return Some(span);
        };
        // The margin of a row must not reach back into the deleted segments.
        let from_ms = last_ms.saturating_add(crate::publish::DATING_MS + 1);
        (from_ms < span.until_ms).then_some(Span { from_ms, ..span })
    }

    /// The publishes of each broadcast.
    fn join(&self, publishes: Vec<Publish>, gap_ms: u64) -> Vec<Vec<Publish>> {
        let mut broadcasts: Vec<Vec<Publish>> = Vec::new();
        for publish in publishes {
            let continues = |earlier: &Publish| {
                let between = earlier.span.epoch..publish.span.epoch;
                let deleted = self.deleted.iter().map(|gone| &gone.epoch);
                earlier.is_continued_by(&publish, gap_ms)
                    && !deleted.chain(&self.ended).any(|end| between.contains(end))
            };
            let mut earlier = broadcasts.iter_mut().rev();
            match earlier.find(|broadcast| broadcast.last().is_some_and(continues)) {
                Some(broadcast) => broadcast.push(publish),
                None => broadcasts.push(vec![publish]),
            }
        }
        broadcasts
    }

    /// `None` if no operator has changed the broadcast, so that it needs no row.
    fn row_of(&self, publishes: &[Publish], decisions: &Decisions) -> Option<Broadcast> {
        let (first, last) = publishes.first().zip(publishes.last())?;
        let is_own = |mark: &&Mark| publishes.iter().any(|own| own.span.overlaps(&mark.span));
        let marks = Vec::from_iter(self.marks.iter().filter(is_own));
        if marks.is_empty() && !self.ended.contains(&last.span.epoch) {
            return None;
        }
        let exact = Broadcast::spanning(publishes.iter().map(Publish::extent).collect());
        // A hiding mark may reach segments that no store has listed.
        let hiding = marks.iter().filter(|mark| mark.is_hidden);
        let hidden = Vec::from_iter(hiding.filter_map(|mark| self.undeleted(mark.span)));
        let extents = publishes.iter().map(Publish::extent);
        let wide = Broadcast::spanning(extents.chain(hidden.iter().copied()).collect());
        let is_hidden = |own: &Publish| {
            // The catalog gives the end of a publish, at which no segment begins.
            let until_ms = own
                .span
                .until_ms
                .min(own.ended_ms.saturating_sub(1))
                .max(own.span.from_ms);
            decisions.without_row(&Span {
                until_ms,
                ..own.span
            }) == Visibility::Hidden
        };
        let titled = marks.iter().rfind(|mark| !mark.title.is_empty());
        Some(Broadcast {
            unlabelled: wide.unlabelled,
            began_ms: first.span.from_ms,
            ending: Some(Ending::OffAir),
            is_private: decisions.unlabelled.of(first.span.epoch) == Visibility::Private,
            is_hidden: !hidden.is_empty() || publishes.iter().any(is_hidden),
            revision: Label::FINAL_REVISION,
            title: titled.map(|mark| mark.title.clone()).unwrap_or_default(),
            ..exact
        })
    }
}

impl Schema for Marks {
    const TABLE: &'static str = "recording-sessions";

    fn encode(&self) -> Bytes {
        self.stored.clone()
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let span = |bytes: &mut &[u8]| {
            Some(Span {
                epoch: Epoch(take(bytes)?),
                from_ms: take(bytes)?,
                // An open end is stored as 0.
                until_ms: take(bytes)?.wrapping_sub(1),
            })
        };
        let mut read = Self {
            stored: Bytes::copy_from_slice(bytes),
            ..Self::default()
        };
        let bytes = &mut bytes;
        for _ in 0..take(bytes)? {
            let (span, is_hidden) = (span(bytes)?, take(bytes)? != 0);
            let len = usize::try_from(take(bytes)?).ok()?;
            read.marks.push(Mark {
                span,
                is_hidden,
                title: str::from_utf8(bytes.split_off(..len)?).ok()?.to_owned(),
            });
        }
        for _ in 0..take(bytes)? {
            read.deleted.push(span(bytes)?);
        }
        for _ in 0..take(bytes)? {
            read.ended.push(Epoch(take(bytes)?));
        }
        Some(read)
    }
}
