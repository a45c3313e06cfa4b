//! Decides which segments of a playlist are new.
//!
//! A playlist is VOD if it has `EXT-X-ENDLIST`, and either the type `VOD` or a media sequence number of 0 or 1 when it is first seen.
//! Another worker has no cursor, so it plays the last three segments of a stale playlist once.

use std::time::{Duration, Instant};

use super::limits::LIVE_SEGMENTS;
use super::playlist::Media;

/// A playlist that is this many segments behind may come from a cache. It is not taken for a restart.
const CACHE_SEGMENTS: u64 = 2;

/// The widths of the counters with which servers number their segments.
const COUNTER_BITS: [u32; 2] = [31, 32];

/// How far a live playlist has been read. It outlasts connections, so that no segment is published twice.
///
/// Only media sequence numbers count, because some servers give segments other names in each session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    /// The number of the next segment; `None` before the first one, and for VOD.
    pub(super) next: Option<u64>,
    seen: Option<Seen>,
}

/// The last playlist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Seen {
    /// The number after its last segment.
    end: u64,
    has_ended: bool,
    /// When it was first seen.
    since: Instant,
}

/// Where a lane joins a playlist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Join {
    /// At the beginning of a complete playlist, each time.
    Vod,
    /// This long before the end.
    Live(Duration),
}

/// How the segments of a playlist relate to those that have been read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Relation {
    /// The next segment is in this playlist, or will be in a later one.
    Continues,
    /// This many segments have left the playlist unread.
    Missed(u64),
    /// The source has begun its numbers anew.
    Restarted,
}

impl Media {
    fn end(&self) -> u64 {
        self.first + self.segments.len() as u64
    }

    /// The number of the segment at which players begin.
    pub(super) fn live_start(&self) -> u64 {
        self.first + self.segments.len().saturating_sub(LIVE_SEGMENTS) as u64
    }
}

impl Cursor {
    /// Whether a first playlist is VOD, which may be published again. The remains of a live stream are not.
    pub(super) fn is_vod(&self, media: &Media) -> bool {
        let is_whole = media.first <= 1 && self.next.is_none();
        media.has_ended && (media.is_vod || is_whole)
    }

    /// When the playlist last changed.
    pub(super) fn changed(&self) -> Option<Instant> {
        self.seen.map(|it| it.since)
    }

    /// Looks at a live playlist, and moves to its first new segment.
    pub(super) fn follow(&mut self, media: &Media, now: Instant) -> Relation {
        let (end, has_ended) = (media.end(), media.has_ended);
        let before = self.seen;
        if before.is_none_or(|it| (it.end, it.has_ended) != (end, has_ended)) {
            self.seen = Some(Seen {
                end,
                has_ended,
                since: now,
            });
        }
        let Some(next) = self.next.filter(|_| !media.segments.is_empty()) else {
            return Relation::Continues;
        };
        // A counter that wraps is no restart: the playlist has the next segment, or will have it, under another number.
        let wrapped = COUNTER_BITS.map(|bits| next.checked_sub(1 << bits));
        let is_next = |it: &u64| (media.first..=end).contains(it);
        if let Some(wrapped) = wrapped
            .into_iter()
            .flatten()
            .find(is_next)
            .filter(|_| end < next)
        {
            self.next = Some(wrapped);
            return Relation::Continues;
        }
        // An old copy from a cache has low numbers, too. Only a playlist that grows belongs to a new run.
        let has_restarted = before.is_some_and(|before| {
            let has_grown = before.end < end && end + CACHE_SEGMENTS < next;
            has_grown || before.has_ended && !has_ended && end + CACHE_SEGMENTS < next
        });
        let relation = match media.first.checked_sub(next) {
            _ if has_restarted => Relation::Restarted,
            Some(missed @ 1..) => Relation::Missed(missed),
            Some(0) | None => return Relation::Continues,
        };
        self.next = Some(media.live_start());
        relation
    }
}
