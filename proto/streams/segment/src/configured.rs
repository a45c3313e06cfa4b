//! How release 0.2.0 chose the tracks of a segment and found jumps. Its recordings have stamps that state neither.

use model::{Frame, Slot};

use crate::limits::LEAP_MS;
use crate::mapping::{Both, Medium};
use crate::track::Track;

/// The first video track and the first audio track that were configured when a segment began.
#[derive(Debug)]
pub(crate) struct Configured {
    slots: Both<Option<Slot>>,
    /// The time of the last frame of these tracks.
    newest: u64,
}

impl Configured {
    pub(crate) fn new(configs: &[Frame], first: &Frame) -> Self {
        let slot = |medium: Medium| {
            let own = configs.iter().filter(|it| it.kind == medium.kind());
            let slot = own.map(|config| config.slot).min()?;
            let id = (medium.kind(), u8::try_from(slot.0).ok()?);
            Track::of(configs, id, Some(first).filter(|it| it.kind == id.0)).map(|_| slot)
        };
        Self {
            slots: Both(Medium::BOTH.map(slot)),
            newest: first.time.0,
        }
    }

    /// Whether a frame belongs to one of the tracks.
    fn has(&self, frame: &Frame) -> bool {
        Medium::of(frame.kind).is_some_and(|medium| self.slots[medium] == Some(frame.slot))
    }

    /// Takes the next frame. Returns whether the publisher's clock has jumped before it, which ends the segment.
    pub(crate) fn jumps_at(&mut self, frame: &Frame) -> bool {
        let time = frame.time.0;
        self.has(frame) && std::mem::replace(&mut self.newest, time).abs_diff(time) >= LEAP_MS
    }
}
