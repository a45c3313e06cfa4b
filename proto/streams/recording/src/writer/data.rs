//! Segments of the data messages that precede all audio and video, such as those of a whiteboard.
//!
//! A segment begins with an [`Interval`], so it includes the pause before its first message, and it ends with its last message.
//! It is stored soon after a message, because the next one may never come.
//!
//! If the publisher's timestamps never advance, as with a script's `send`, the times of arrival are used.

use std::sync::Arc;

use model::{Class, Frame, MediaTime, Position, RecordMode};
use segment::data::Interval;

use super::{Finished, encode, length};
use crate::segment_name::Segment;

/// [`Segment::discontinuity`] of these segments. Cuts count from 0.
const WITHOUT_MEDIA: u64 = 4_294_967_295;

/// A segment ends when no frame has come for this many milliseconds.
const IDLE_MS: u64 = 2_000;

/// Or this many milliseconds after it began, as segments with media do.
const AGE_MS: u64 = 6_000;

/// Or with this many bytes.
const BYTES_MAX: u64 = 4 << 20;

/// Messages within this many milliseconds before the first media frame are part of its segment. Many encoders send some.
const PRELUDE_MS: u64 = 500;

impl Segment {
    /// Whether the segment has audio or video. Otherwise it has only data messages, and HLS leaves it out.
    #[must_use]
    pub const fn has_media(&self) -> bool {
        self.discontinuity_count() != WITHOUT_MEDIA
    }
}

/// The segment that is being made.
#[derive(Debug)]
pub(super) struct Messages {
    pub(super) at: Position,
    pub(super) in_force: Arc<[Frame]>,
    pub(super) frames: Vec<Frame>,
    first: Interval,
    /// The time of the newest stamp.
    time: MediaTime,
    /// The message of that stamp has not come yet.
    is_announced: bool,
    bytes: u64,
    /// When the first and the newest frame were read: milliseconds since 1970.
    began_ms: u64,
    read_ms: u64,
}

impl Messages {
    pub(super) const fn new(
        at: Position,
        first: Interval,
        in_force: Arc<[Frame]>,
        now_ms: u64,
    ) -> Self {
        Self {
            at,
            in_force,
            frames: Vec::new(),
            first,
            time: first.time,
            is_announced: true,
            bytes: 0,
            began_ms: now_ms,
            read_ms: now_ms,
        }
    }

    /// Takes a frame; `stamp` is its content if it is one.
    pub(super) fn push(&mut self, frame: &Frame, stamp: Option<Interval>, now_ms: u64) {
        self.time = stamp.map_or(self.time, |stamp| stamp.time);
        (self.is_announced, self.read_ms) = (stamp.is_some(), now_ms);
        self.bytes += length(frame);
        self.frames.push(Frame {
            time: self.time,
            ..frame.clone()
        });
    }

    /// Whether the segment should end now.
    pub(super) const fn is_due(&self, now_ms: u64) -> bool {
        let is_old =
            now_ms.abs_diff(self.read_ms) >= IDLE_MS || now_ms.abs_diff(self.began_ms) >= AGE_MS;
        !self.is_announced && (is_old || self.bytes >= BYTES_MAX)
    }

    /// Whether the messages belong to the media that follows.
    pub(super) const fn is_prelude(&self) -> bool {
        self.first.since.0 == self.first.time.0
            && self.time.0.abs_diff(self.first.time.0) <= PRELUDE_MS
    }

    /// The prelude of media that begins at `time`; `None` if it has only configurations, which stay in force.
    pub(super) fn before(mut self, time: MediaTime) -> Option<Self> {
        for frame in &mut self.frames {
            frame.time.0 = (frame.time.0 + time.0).saturating_sub(self.time.0);
        }
        let has_messages = self.frames.iter().any(|it| it.class == Class::Data);
        has_messages.then_some(self)
    }

    pub(super) fn finished(&self, mode: RecordMode) -> Finished {
        let (data, bytes) = encode(&self.in_force, &self.frames);
        let end = self.time.0 + u64::from(!self.is_announced);
        let segment = Segment {
            wall_ms: self.first.wall_ms,
            epoch: self.at.epoch,
            first: self.at.seq,
            next: self.at.seq + self.frames.len() as u64,
            time: self.first.since,
            duration_ms: end.saturating_sub(self.first.since.0),
            discontinuity: WITHOUT_MEDIA,
            bytes,
            mode,
        };
        Finished { segment, data }
    }
}
