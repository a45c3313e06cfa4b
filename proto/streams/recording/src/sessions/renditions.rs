//! Release 0.4.0 has recorded published renditions as streams of their own. These recordings follow that of their channel.

use model::Epoch;

use super::Decisions;
use crate::broadcast::{Broadcast, Ending, Trim, Visibility};
use crate::publish::DATING_MS;

/// The publish of a rendition may begin this much earlier than that of its source.
const EARLIER_MS: u64 = 30_000;

impl Decisions {
    /// What a rendition of this stream takes over: the least visibility of its segments without a label, and rows that close
    /// those from the times of closed broadcasts.
    #[must_use]
    pub fn for_renditions(&self) -> (Visibility, Vec<Broadcast>) {
        let least = self.unlabelled.recorded;
        let closing = self.broadcasts().iter().filter_map(|row| {
            let walls = row.unlabelled.as_ref()?;
            let is_whole = !row.is_deleted && row.trim == Trim::default();
            let visibility = if is_whole {
                row.visibility()
            } else {
                Visibility::Hidden
            };
            // A row that was made of stored segments has a margin, in which the next broadcast may have begun.
            let margin_ms = if row.log == 0 { DATING_MS } else { 0 };
            let aired_ms = row.aired_ms.min(*walls.end()).saturating_sub(margin_ms);
            (visibility > least).then(|| Broadcast {
                id: row.first_epoch(),
                epochs: vec![Epoch(0), Epoch(u64::MAX)],
                unlabelled: Some(row.began_ms.saturating_sub(EARLIER_MS)..=aired_ms),
                began_ms: row.began_ms,
                aired_ms: row.began_ms,
                ending: Some(Ending::OffAir),
                is_private: true,
                is_hidden: visibility == Visibility::Hidden,
                revision: 1,
                ..Broadcast::default()
            })
        });
        (least, closing.collect())
    }
}
