//! Which segments without a label a Raft log can vouch for.
//!
//! Release 0.4.0 kept privacy only in the Raft log. So a log that was founded or restored after such a segment was recorded
//! cannot know whether the segment is private, and the segment is for operators only.

use std::ops::Range;

use model::Epoch;

use crate::publish::Span;
use crate::segment_name::IMPORTS;

/// Wall times before release 0.4.0, the first that had private channels and hidden sessions. Earlier ones are those of a clock that was not set.
const BEFORE_PRIVACY_MS: Range<u64> = 1_000_000_000_000..1_798_946_627_000;

/// The segments that a log has witnessed: those since its start, and those of the backup that it was restored from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Witnessed {
    pub(crate) start_ms: u64,
    /// The newest publish before that start.
    pub(crate) last: Epoch,
    /// The end of the newest segment before that start. A publish may have gone on after the backup, and become private.
    pub(crate) until_ms: u64,
    /// Publishes up to this epoch are older than the log's catalog, and so older than its knowledge of its start.
    pub(crate) since: Epoch,
    /// False if this log has begun the stream's import, and for a VOD file, whose segments are named like those of an import.
    pub(crate) doubts_imports: bool,
}

impl Witnessed {
    pub(crate) fn has(&self, span: &Span) -> bool {
        let has = |wall_ms: u64| {
            let is_dated_before = wall_ms < self.until_ms;
            let is_from_before = if span.epoch >= IMPORTS {
                is_dated_before || !self.doubts_imports
            } else {
                is_dated_before && span.epoch <= self.last || span.epoch <= self.since
            };
            is_from_before || wall_ms >= self.start_ms || BEFORE_PRIVACY_MS.contains(&wall_ms)
        };
        has(span.from_ms) && has(span.until_ms)
    }
}

impl Default for Witnessed {
    /// All segments.
    fn default() -> Self {
        Self {
            start_ms: 0,
            last: Epoch(u64::MAX),
            until_ms: u64::MAX,
            since: Epoch(0),
            doubts_imports: true,
        }
    }
}
