//! The video frames that wait for a WHEP viewer's pacer, and the bit rate of their stream.

use std::collections::VecDeque;

use model::{Class, Frame, MediaTime};

/// A viewer who is this far behind skips to a new key frame.
const BEHIND_MS: u64 = 500;

/// The viewer's reader waits while so many frames are queued: 17 s at 60 frames a second.
const FRAMES_MAX: usize = 1_024;

/// The bit rate of the frames between key frames is measured over half of this time or more.
const SPAN_MS: u64 = 1_200;

/// Key frames are taken to be this far apart until the second one has come.
const USUAL_INTERVAL_MS: u64 = 2_000;

/// Holds one viewer's video. A new viewer gets the frames since the last key frame at once, and sends them as its line allows.
#[derive(Debug, Default)]
pub struct Queue {
    frames: VecDeque<(Frame, MediaTime)>,
    /// The time of the newest frame, and that of the newest key frame.
    newest: Option<u64>,
    key: Option<u64>,
    /// The bits per second of key frames.
    key_rate: u64,
    /// The bytes of the other recent frames, and their duration.
    bytes: u64,
    span_ms: u64,
}

impl Queue {
    /// Takes the next frame or configuration of the video.
    pub fn push(&mut self, frame: Frame, time: MediaTime) {
        if segment::timeline::is_media(&frame) {
            self.measure(&frame, time.0);
            let oldest = self.frames.iter().find(|it| it.0.class != Class::Config);
            if frame.class == Class::Key
                && oldest.is_some_and(|it| it.1.0.abs_diff(time.0) > BEHIND_MS)
            {
                self.skip();
            }
        }
        self.frames.push_back((frame, time));
    }

    /// Drops the waiting frames. The configurations stay, because the next key frame needs them.
    pub fn skip(&mut self) {
        self.frames.retain(|it| it.0.class == Class::Config);
    }

    /// The oldest frame.
    pub fn pop(&mut self) -> Option<(Frame, MediaTime)> {
        self.frames.pop_front()
    }

    /// Whether no frame waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    /// Whether the caller must stop reading.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.frames.len() >= FRAMES_MAX
    }

    /// The bits per second of the stream, by its newest frames.
    #[must_use]
    pub fn bitrate(&self) -> u64 {
        self.key_rate + (8_000 * self.bytes).checked_div(self.span_ms).unwrap_or(0)
    }

    /// Key frames are counted apart. In an average, the rate would jump just when a key frame is sent.
    fn measure(&mut self, frame: &Frame, time: u64) {
        let bytes = frame.payload.len() as u64;
        let since = |before: Option<u64>| time.checked_sub(before?).filter(|it| *it > 0);
        self.span_ms += since(self.newest.replace(time)).map_or(0, |it| it.min(SPAN_MS));
        if frame.class == Class::Key {
            self.key_rate =
                8_000 * bytes / since(self.key.replace(time)).unwrap_or(USUAL_INTERVAL_MS);
        } else {
            self.bytes += bytes;
        }
        if self.span_ms > SPAN_MS {
            (self.bytes, self.span_ms) = (self.bytes / 2, self.span_ms / 2);
        }
    }
}
