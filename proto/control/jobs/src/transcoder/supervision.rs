//! When the FFmpeg of a transcoder is given up, and whether another one follows within the same attempt.

use std::time::{Duration, Instant};

use super::Outputs;
use crate::ffmpeg::Overrun;
use crate::limits::STALL;
use crate::memory::{NO_MEMORY, Size};
use crate::wire::Failure;

/// FFmpeg counts as behind from this lag on, in milliseconds. Encoders keep a few frames in any case.
pub const BEHIND_MS: u64 = 2_000;

/// An FFmpeg that fails after it has worked for this long is replaced at once. Otherwise the job backs off.
const WORKED: Duration = Duration::from_secs(2);

/// Watches the output of one FFmpeg.
#[derive(Debug, Default)]
pub struct Watchdog {
    first_output: Option<Instant>,
    /// When FFmpeg last wrote something, or had nothing to write. The first check sets this at the latest.
    progress: Option<Instant>,
}

/// The largest frames that the source has declared or sent. FFmpeg decodes no larger ones.
#[derive(Debug)]
pub struct FrameLimit {
    size: Size,
    decodes_video: bool,
}

impl Watchdog {
    /// FFmpeg has written something.
    pub fn handle_output(&mut self, now: Instant) {
        self.first_output.get_or_insert(now);
        self.progress = Some(now);
    }

    /// Called regularly from the start of FFmpeg on. `is_awaited` says that FFmpeg has something to write.
    ///
    /// # Errors
    /// FFmpeg hangs.
    pub fn check(&mut self, is_awaited: bool, now: Instant) -> Result<(), Failure> {
        let progress = self.progress.get_or_insert(now);
        if !is_awaited {
            *progress = now;
        } else if now >= *progress + STALL {
            let why = format!("FFmpeg has written nothing for {} s", STALL.as_secs());
            return Err(Failure::new("ffmpeg", &why));
        }
        Ok(())
    }

    /// Whether another FFmpeg continues the renditions after this failure. Otherwise the attempt fails.
    #[must_use]
    pub fn restarts(
        &self,
        failure: &Failure,
        outputs: &Outputs,
        lag_ms: u64,
        now: Instant,
    ) -> bool {
        let has_worked = self.first_output.is_some_and(|first| now >= first + WORKED);
        // WebRTC viewers have heard the audio of the missed frames, so the next attempt begins at the live point.
        let is_late = outputs.is_for_webrtc && lag_ms >= BEHIND_MS;
        failure.code == "ffmpeg" && has_worked && !is_late
    }
}

impl FrameLimit {
    /// Begins with the size that the sequence header declares.
    #[must_use]
    pub const fn new(size: Size, outputs: &Outputs) -> Self {
        Self {
            size,
            decodes_video: !outputs.rungs.is_empty(),
        }
    }

    /// The limit for the next FFmpeg.
    #[must_use]
    pub const fn size(&self) -> Size {
        self.size
    }

    /// Notes that the source has frames of this size. Returns whether the present FFmpeg may not decode them.
    pub fn enlarge(&mut self, size: Size) -> bool {
        let before = self.size;
        self.size = before.or_larger(size);
        self.size != before && self.decodes_video
    }

    /// Returns whether FFmpeg has met frames that are larger than their sequence header says, and must be replaced.
    ///
    /// # Errors
    /// FFmpeg has reached its ceiling.
    pub fn handle_overrun(&mut self, overrun: Option<Overrun>) -> Result<bool, Failure> {
        match overrun {
            None => Ok(false),
            Some(Overrun::Frame(size)) if self.enlarge(size) => Ok(true),
            Some(Overrun::Frame(_) | Overrun::Allocation) => {
                let why = format!(
                    "FFmpeg needs more memory than video of up to {} pixels may take: \
                     the frames may be larger than the sequence header says",
                    self.size
                );
                Err(Failure::new(NO_MEMORY, &why))
            }
        }
    }
}
