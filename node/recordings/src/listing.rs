//! Lists a recording, and the segments behind its [folds](recording::Outline).

use std::ops::Range;
use std::time::Duration;

use model::StreamKey;
use recording::listing::{Answers, Listing};
use recording::sessions::Decisions;
use recording::{Entry, Segment, Timeline};

use super::{Reader, Wanted};

/// A refresh asks for segments that began up to this long before the last known one. Copies may arrive late.
const LATE_MS: u64 = 60_000;

impl Reader {
    /// How long a listing usually waits for the index of a long recording.
    pub const INDEX_TIMEOUT: Duration = Duration::from_secs(2);

    /// Lists a recording again, and keeps the segments of `before` that an origin may still have. The origins list only the
    /// newest segments, unless `wanted` is needed `in_full` or the catalog has changed.
    pub async fn refresh(
        &self,
        key: &StreamKey,
        before: &Listing,
        (wanted, in_full): (&Wanted, bool),
        rows: &Decisions,
    ) -> Listing {
        // An outdated index may have named segments that are gone.
        let nothing = Timeline::default();
        let known = if before.state.is_indexing {
            &nothing
        } else {
            &*before.timeline
        };
        let ask = async |since_ms| {
            let wanted = Wanted {
                walls: since_ms..u64::MAX,
                ..wanted.clone()
            };
            let has_enough = |answers: &Answers| answers.have_enough(known);
            (self.ask_until(key, &wanted, &has_enough).await, since_ms)
        };
        // An outline is short, and its first fold changes when segments expire.
        let in_full = in_full || known.entries().iter().any(Entry::is_fold);
        let last = known.entries().last().filter(|_| !in_full);
        let since_ms = last.map_or(0, |last| last.segment.wall_ms.saturating_sub(LATE_MS));
        let (mut answers, mut since_ms) = ask(since_ms).await;
        let revision = answers
            .catalog
            .as_ref()
            .map(|row| row.1.recording.revision());
        let has_changed = revision.is_some_and(|now| now != before.catalog.recording.revision());
        if since_ms > 0 && has_changed && !answers.state.is_file {
            // A new publish may have any wall time.
            (answers, since_ms) = ask(0).await;
        }
        if !answers.state.has_answer {
            answers = before.as_unanswered();
        }
        answers.add_known(known, since_ms);
        answers.join(rows)
    }

    /// A timeline whose entries between these positions are segments. `None` if an origin that has some does not answer.
    pub async fn unfold(
        &self,
        key: &StreamKey,
        timeline: &Timeline,
        part: Range<u64>,
    ) -> Option<Timeline> {
        let (mut folds, mut entries) = (timeline.folds_in(&part).peekable(), Vec::new());
        for entry in timeline.entries() {
            match folds.next_if_eq(&entry) {
                Some(fold) => entries.extend(self.list_fold(key, fold).await?.1),
                None => entries.push(*entry),
            }
        }
        Some(timeline.with_entries(entries))
    }

    /// The segments of one fold, and their entries. None are left if they have expired.
    pub async fn list_fold(
        &self,
        key: &StreamKey,
        fold: &Entry,
    ) -> Option<(Vec<Segment>, Vec<Entry>)> {
        let has_all = |answers: &Answers| fold.unfold(&answers.outline.segments, false).is_some();
        let wanted = Wanted::segments(fold.walls());
        let answers = self.ask_until(key, &wanted, &has_all).await;
        let (mut segments, whole) = (answers.outline.segments, &fold.segment);
        segments.retain(|segment| {
            segment.epoch == whole.epoch && (whole.first..whole.next).contains(&segment.first)
        });
        let entries = fold.unfold(&segments, answers.state.is_all())?;
        Some((segments, entries))
    }
}
