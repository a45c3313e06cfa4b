//! The one timeline of a publish: monotonic times without the jumps of the encoder's clock.
//!
//! ```text
//!  publisher's edge                        origins and other edges
//!  frames ─▶ Clock ─▶ frames and stamps ═══▶ Reader ─▶ the time of each frame
//! ```
//!
//! The `Clock` of a [`Cutter`](crate::Cutter) tells gaps from jumps. Frames keep the publisher's times, because RTMP viewers get those. What the clock
//! has decided travels in stamps: in every [`Cut`], and in a stamp of its own before a frame that jumps. A [`Reader`]
//! only applies the stamps, so it gives the same times wherever it begins.
//!
//! Outputs that outlast a publish, such as pushes, use [`Continuous`]. A program that gets no stamps uses a [`Line`].
//!
//! Players have limits. hls.js skips a pause of video of more than 10 s, and stops when a track is added or removed, so a page must
//! load the playlist again. FFmpeg reads only the first init segment. After a change of the audio format, VLC keeps the old sample
//! rate, and mpv 0.35 can hang.

mod continuous;
mod line;

use model::{Class, Frame, MediaTime, Slot};

pub use self::continuous::Continuous;
pub use self::line::Line;
use crate::cut::Cut;
use crate::data::Interval;
pub use crate::mapping::is_media;
use crate::mapping::{Both, Mapping};

/// A data frame of a file as the stamp that it was. Other frames stay as they are.
#[must_use]
pub fn restore_stamp(frame: Frame) -> Frame {
    if frame.class != Class::Data {
        return frame;
    }
    let slot = match Cut::read(&frame.payload) {
        Some(cut) => cut.slot(),
        None if Mapping::of_shift(&frame.payload).is_some() => Slot::SHIFT,
        None if Interval::read(&frame.payload).is_some() => Slot::SHIFT,
        None => return frame,
    };
    let class = Class::Cut;
    Frame {
        class,
        slot,
        ..frame
    }
}

/// Gives frames their times on the timeline. Until the first stamp these are the publisher's times.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reader(Option<Mapping>);

impl Reader {
    /// The time of the next frame. All frames must pass here, in order.
    pub fn place(&mut self, frame: &Frame) -> MediaTime {
        if frame.class == Class::Cut {
            match Cut::read(&frame.payload) {
                Some(cut) => {
                    self.0 = cut.layout.map(|layout| layout.mapping);
                    return cut.layout.map_or(frame.time, |layout| layout.time);
                }
                None => self.0 = Mapping::of_shift(&frame.payload).or(self.0),
            }
        }
        let Some(mapping) = &mut self.0 else {
            return frame.time;
        };
        MediaTime(match mapping.main(frame).filter(|_| is_media(frame)) {
            Some(medium) => mapping.place(medium, frame.time),
            None => mapping.place_beside(frame.kind, frame.time),
        })
    }

    /// Whether a frame belongs to the main track of its kind.
    #[must_use]
    pub fn is_main(&self, frame: &Frame) -> bool {
        self.0.unwrap_or_default().main(frame).is_some()
    }

    /// The IDs of the main tracks, if stamps have named them.
    pub(crate) fn ids(&self) -> Option<Both<u8>> {
        self.0.map(|mapping| mapping.ids)
    }
}
