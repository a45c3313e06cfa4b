//! How long frames wait for others before they leave for the origin: a message costs more than a frame.

use std::time::{Duration, Instant};

use model::{Frame, Kind, MediaTime};

use crate::limits::{COALESCED_BYTES, PICTURE_WAIT_MS, SOUND_WAIT, UNWATCHED_WAIT};

/// The frames that were read and not sent.
pub(super) struct Waiting {
    /// See [`Settings::coalesce`](super::Settings::coalesce).
    coalesce: Option<Duration>,
    /// See [`Demand::is_unwatched`](super::Demand::is_unwatched).
    pub(super) is_unwatched: bool,
    /// The newest picture.
    picture: Option<MediaTime>,
    /// A picture is among them, or none is expected to follow.
    is_complete: bool,
    /// When the oldest began to wait.
    since: Option<Instant>,
}

impl Waiting {
    pub(super) const fn new(coalesce: Option<Duration>) -> Self {
        Self {
            coalesce,
            is_unwatched: false,
            picture: None,
            is_complete: false,
            since: None,
        }
    }

    pub(super) fn note(&mut self, frame: &Frame) {
        if frame.kind == Kind::Video {
            self.picture = Some(frame.time);
            self.is_complete = true;
        } else {
            let behind = |picture: MediaTime| frame.time.0.saturating_sub(picture.0);
            let is_expected = self
                .picture
                .map(behind)
                .is_some_and(|ms| ms < PICTURE_WAIT_MS);
            self.is_complete |= !is_expected;
        }
    }

    /// Whether the frames leave now. They have `bytes` together, and the new ones `arrived` then, or later.
    pub(super) fn is_over(&mut self, bytes: u64, arrived: Instant, now: Instant) -> bool {
        self.since.get_or_insert(arrived);
        let (is_enough, next_read) = match self.collects_for() {
            // After a pause of reading, more frames come only after a similar pause.
            Some(time) if time > SOUND_WAIT => (
                bytes >= COALESCED_BYTES,
                now + now.saturating_duration_since(arrived),
            ),
            Some(_) => (bytes >= COALESCED_BYTES, now),
            None => (self.is_complete, now),
        };
        is_enough || self.deadline().is_some_and(|at| at <= next_read)
    }

    /// When they leave at the latest.
    pub(super) fn deadline(&self) -> Option<Instant> {
        Some(self.since? + self.collects_for().unwrap_or(SOUND_WAIT))
    }

    pub(super) fn collects_for(&self) -> Option<Duration> {
        self.coalesce
            .max(self.is_unwatched.then_some(UNWATCHED_WAIT))
    }

    pub(super) const fn sent(&mut self) {
        self.is_complete = false;
        self.since = None;
    }
}
