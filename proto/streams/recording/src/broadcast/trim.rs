//! The part of a broadcast's recording that viewers get.

use model::{Epoch, MediaTime};

use crate::content::Content;
use crate::segment_name::Segment;

/// Where the recording begins and ends for viewers. The bounds name frames, so they stay when old segments expire.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Trim {
    /// The first frame.
    pub start: Option<Bound>,
    /// The first time that is left out.
    pub end: Option<Bound>,
}

/// One end of a [`Trim`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bound {
    pub(crate) epoch: Epoch,
    /// The frame's number; 0 in an end, which is only a time.
    pub(crate) seq: u64,
    pub(crate) time: MediaTime,
    /// Milliseconds from the beginning of the untrimmed recording, when the bound was set.
    pub offset_ms: u64,
}

/// The frames of one segment that an audience may get. The default is all of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Part {
    pub(crate) start: Option<(u64, MediaTime)>,
    pub(crate) until: Option<MediaTime>,
}

impl Trim {
    /// `None` if the whole segment is cut.
    pub(crate) fn part(&self, segment: &Segment) -> Option<Part> {
        let (mut part, epoch) = (Part::default(), segment.epoch);
        if let Some(start) = self.start {
            if (epoch, segment.next) <= (start.epoch, start.seq) {
                return None;
            }
            let is_inside = epoch == start.epoch && segment.first < start.seq;
            part.start = is_inside.then_some((start.seq, start.time));
        }
        if let Some(end) = self.end {
            if (epoch, segment.time) >= (end.epoch, end.time) {
                return None;
            }
            let ends = MediaTime(segment.time.0.saturating_add(segment.duration_ms));
            part.until = (epoch == end.epoch && end.time < ends).then_some(end.time);
        }
        Some(part)
    }
}

impl Part {
    /// The content without the other frames; `None` if the part is the whole segment.
    #[must_use]
    pub fn of_content(&self, content: &Content) -> Option<Content> {
        if *self == Self::default() {
            return None;
        }
        let from = self.start.map_or(0, |it| it.0);
        let first = content.frames.partition_point(|it| it.at.seq < from);
        let later = content.frames[first..].iter();
        let kept = later.take_while(|it| self.until.is_none_or(|until| it.frame.time < until));
        Some(Content {
            in_force: content.context_at(first),
            frames: kept.cloned().collect(),
            bytes: content.bytes,
        })
    }

    /// The name of a segment, as if the segment ended with the part.
    #[must_use]
    pub fn of_segment(&self, segment: Segment) -> Segment {
        let until = self.until.map(|it| it.0.saturating_sub(segment.time.0));
        Segment {
            duration_ms: until.unwrap_or(segment.duration_ms),
            ..segment
        }
    }
}
