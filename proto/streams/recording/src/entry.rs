//! A segment at its position in a recording.

use model::MediaTime;

use crate::segment_name::Segment;

/// A segment at its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The segment.
    pub segment: Segment,
    /// Where it begins: milliseconds since the beginning of the recording.
    pub position_ms: u64,
    /// The first frame that counts. Those before are in the segment before.
    pub from: u64,
    /// The publisher's time there.
    pub time: MediaTime,
    /// At the end of a [clip](crate::sessions::Clip) or a [trim](crate::broadcast::Trim): frames with this publisher's time or a later one do not count.
    pub until: Option<MediaTime>,
    /// The segments of a [fold](crate::Outline), and 0 for a segment.
    pub(crate) folded: u64,
}

impl Entry {
    /// Where it ends in the recording.
    #[must_use]
    pub fn end_ms(&self) -> u64 {
        let whole = MediaTime(self.segment.time.0 + self.segment.duration_ms);
        self.position_of(self.until.unwrap_or(whole))
    }

    /// Milliseconds of the segment that count.
    pub(crate) fn length_ms(&self) -> u64 {
        self.end_ms().saturating_sub(self.position_ms)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.segment.bytes_in(self.length_ms())
    }

    /// Where a frame with this time is in the recording. A track that lags has frames before the segment's position.
    #[must_use]
    pub const fn position_of(&self, time: MediaTime) -> u64 {
        (self.position_ms + time.0).saturating_sub(self.time.0)
    }

    /// The publisher's time at a place of the recording.
    #[must_use]
    pub const fn time_at(&self, position_ms: u64) -> MediaTime {
        MediaTime(self.time.0 + position_ms.saturating_sub(self.position_ms))
    }
}
