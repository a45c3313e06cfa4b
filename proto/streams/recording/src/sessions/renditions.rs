//! Release 0.4.0 has recorded published renditions as streams of their own. These recordings follow that of their channel.

use model::Epoch;

use super::Decisions;
use crate::broadcast::{Broadcast, Ending, Trim, Visibility};
use crate::catalog::Recording;

/// The publish of a rendition may begin this much earlier than that of its source.
const EARLIER_MS: u64 = 30_000;

impl Decisions {
    /// What a rendition of this stream takes over: the least visibility of its segments without a label, and rows that close
    /// those from the times of closed broadcasts. `listed` is this stream's row in the catalog.
    #[must_use]
    pub fn for_renditions(&self, listed: &Recording) -> (Visibility, Vec<Broadcast>) {
        let least = self.unlabelled.recorded;
        let rows = self.broadcasts().iter();
        let adopting = Vec::from_iter(rows.filter_map(|it| Some((it, it.unlabelled.clone()?))));
        let of_rows = adopting.iter().map(|(row, walls)| {
            let is_whole = !row.is_deleted && row.trim == Trim::default();
            let visibility = if is_whole {
                row.visibility()
            } else {
                Visibility::Hidden
            };
            (
                row.first_epoch()..=row.last_epoch(),
                walls.clone(),
                visibility,
            )
        });
        let marked = self.marks.withheld();
        let marked =
            marked.filter(|span| !adopting.iter().any(|(row, _)| row.has_epoch(span.epoch)));
        let of_marks = marked.map(|it| {
            (
                it.epoch..=it.epoch,
                it.from_ms..=it.until_ms,
                Visibility::Hidden,
            )
        });
        let closed = of_rows.chain(of_marks).filter(|(.., it)| *it > least);
        let rows = closed.map(|(epochs, walls, visibility)| {
            // The catalog knows the times of the newest publishes exactly, whereas marks have margins.
            let exact = |epoch: &Epoch| {
                listed
                    .publishes()
                    .find(|it| it.span.epoch == *epoch && walls.contains(&it.span.from_ms))
            };
            let began_ms = exact(epochs.start()).map_or(*walls.start(), |it| it.span.from_ms);
            let aired_ms = exact(epochs.end()).map_or(*walls.end(), |it| it.ended_ms);
            Broadcast {
                id: *epochs.start(),
                epochs: vec![Epoch(0), Epoch(u64::MAX)],
                unlabelled: Some(began_ms.saturating_sub(EARLIER_MS)..=aired_ms),
                began_ms,
                aired_ms: began_ms,
                ending: Some(Ending::OffAir),
                is_private: true,
                is_hidden: visibility == Visibility::Hidden,
                revision: 1,
                ..Broadcast::default()
            }
        });
        (least, rows.collect())
    }
}
