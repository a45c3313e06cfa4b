//! When the next picture of a live encoder is expected.
//!
//! Sound waits for the next picture anyway. If it waits in the socket, both take one read and one TCP
//! acknowledgement: 30 a second instead of 73.
//!
//! A picture that is found after a pause has waited for an unknown time, so each pause ends earlier than the
//! one before. If a pause ends too early, the read is retried once, and then the reader waits for the socket. The read that
//! finds the video frame gives the phase again.
//!
//! One read takes several video frames if the stream has no viewers, or if the operator has set a time for collecting frames.
//!
//! The pauses delay the video of a steady encoder by about 2 ms.

use std::time::{Duration, Instant};

use model::{Frame, Kind, MediaTime};

use crate::limits::SOUND_WAIT;

/// How long after its expected arrival a picture is read at first.
const MARGIN: Duration = Duration::from_millis(1);

/// The nth pause in a row is shortened by n times this. An error of a whole picture is gone in about a second.
const LEAD: Duration = Duration::from_micros(50);

/// Bytes at one read above which there is no pause: the copy then costs more than the call, and TCP's window
/// must not close.
const BYTES_MAX: usize = 32 * 1024;

/// How much longer each pause of [`Cadence::pause_collecting`] is than the one before, while reads stay below [`BYTES_MAX`].
const GROWTH: Duration = Duration::from_millis(10);

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Cadence {
    /// The time of the newest picture, and its distance from the one before.
    picture: MediaTime,
    interval: Duration,
    read: Read,
    /// The pause before the current reads.
    pause: Option<Pause>,
}

/// What was read since the socket was last emptied of a picture.
#[derive(Debug, Default)]
struct Read {
    pictures: usize,
    has_sound: bool,
    bytes: usize,
}

#[derive(Clone, Copy, Debug)]
struct Pause {
    from: Instant,
    until: Instant,
    /// The number of pauses in a row before this one; `None` if this pause does not tell the phase.
    before: Option<u32>,
}

impl Cadence {
    pub(super) fn note(&mut self, frame: &Frame) {
        self.read.bytes = self.read.bytes.saturating_add(frame.payload.len());
        self.read.has_sound |= frame.kind == Kind::Audio;
        if frame.kind == Kind::Video {
            self.read.pictures = self.read.pictures.saturating_add(1);
            self.interval = Duration::from_millis(frame.time.0.saturating_sub(self.picture.0));
            self.picture = frame.time;
        }
    }

    /// Since when the frames that are being read may have waited in the socket.
    pub(super) fn unread_since(&self) -> Option<Instant> {
        self.pause.map(|pause| pause.from)
    }

    /// The socket is empty. Returns until when it need not be read.
    pub(super) fn pause(&mut self, now: Instant) -> Option<Instant> {
        let last = self.pause.take();
        if self.read.pictures == 0 {
            // The video frame is nearly due, and another read costs less than a wait for the socket.
            self.pause = last.filter(|it| it.before.is_some()).map(|_| Pause {
                from: now,
                until: now + MARGIN,
                before: None,
            });
            return self.pause.map(|pause| pause.until);
        }
        let read = std::mem::take(&mut self.read);
        // Several pictures at once come from an encoder that catches up, or that is not live.
        let is_steady =
            read.pictures == 1 && !self.interval.is_zero() && self.interval <= SOUND_WAIT;
        if !is_steady || !read.has_sound || read.bytes > BYTES_MAX {
            return None;
        }
        let (phase, before) = match last {
            Some(Pause {
                until,
                before: Some(before),
                ..
            }) => (until, before + 1),
            Some(Pause { before: None, .. }) => (now, 0),
            None => (now + MARGIN, 0),
        };
        let until = phase + self.interval.checked_sub(LEAD * before)?;
        let until = until.min(now + SOUND_WAIT);
        self.pause = (until > now).then_some(Pause {
            from: now,
            until,
            before: Some(before),
        });
        self.pause.map(|pause| pause.until)
    }

    /// As [`Self::pause`], for frames that may wait for up to `longest`. A read of more than [`BYTES_MAX`] halves the pause, so that pauses never
    /// limit the bit rate.
    pub(super) fn pause_collecting(&mut self, longest: Duration, now: Instant) -> Option<Instant> {
        let last = self.pause.take();
        let last = last.map_or(Duration::ZERO, |it| it.until - it.from);
        let length = match std::mem::take(&mut self.read).bytes {
            0 => return None,
            1..=BYTES_MAX => (last + GROWTH).min(longest),
            _ => last / 2,
        };
        self.pause = (length >= GROWTH).then_some(Pause {
            from: now,
            until: now + length,
            before: None,
        });
        self.pause.map(|pause| pause.until)
    }

    /// The socket is read without a pause.
    pub(super) const fn go_on(&mut self) {
        self.pause = None;
    }
}
