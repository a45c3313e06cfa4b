//! Tells the pauses that belong to a source from a stall.

use std::time::{Duration, Instant};

use model::{Class, Frame, Kind, MediaTime};

/// Frames that arrive this far apart have a pause between them.
const PAUSE: Duration = Duration::from_millis(500);
/// A source that has once sent for this long without a pause is continuous: every later pause is a fault.
const RUN: Duration = Duration::from_secs(1);
/// The time that an encoder gets for its first frame.
const FIRST_FRAME: Duration = Duration::from_secs(1);
/// The allowance for a source that is not continuous, until it has shown a pause, and at most.
const FIRST_PAUSE: Duration = Duration::from_secs(4);
const LONGEST_PAUSE: Duration = Duration::from_secs(15);

/// Follows the arrival of video and audio. Frames whose timestamps stand still do not count.
///
/// Slides, and publishers that send whole segments at once, pause by nature. They may pause for twice as long as they have before.
#[derive(Clone, Copy, Debug)]
pub struct Pulse {
    last: Instant,
    /// When the first frame after the last pause arrived. `None` before the first frame.
    run_since: Option<Instant>,
    longest_pause: Option<Duration>,
    is_continuous: bool,
    /// The newest timestamps of video and audio.
    times: [Option<MediaTime>; 2],
    has_advanced: bool,
}

impl Pulse {
    /// A source that has sent nothing yet.
    #[must_use]
    pub const fn new(now: Instant) -> Self {
        Self {
            last: now,
            run_since: None,
            longest_pause: None,
            is_continuous: false,
            times: [None; 2],
            has_advanced: false,
        }
    }

    /// Looks at a frame. Call [`Self::update`] after the frames that have arrived together.
    pub fn note(&mut self, frame: &Frame) {
        if matches!(frame.class, Class::Key | Class::Delta | Class::Audio) {
            let time = &mut self.times[usize::from(frame.kind == Kind::Audio)];
            self.has_advanced |= time.replace(frame.time) != Some(frame.time);
        }
    }

    /// Returns whether media has advanced since the last call.
    pub fn update(&mut self, now: Instant) -> bool {
        if !std::mem::take(&mut self.has_advanced) {
            return false;
        }
        let pause = now.saturating_duration_since(std::mem::replace(&mut self.last, now));
        match self.run_since {
            Some(since) if pause < PAUSE => self.is_continuous |= now >= since + RUN,
            Some(_) => {
                (self.run_since, self.longest_pause) =
                    (Some(now), self.longest_pause.max(Some(pause)));
            }
            None => self.run_since = Some(now),
        }
        true
    }

    /// The source is not to blame for its silence until now, because it was not read.
    pub const fn excuse(&mut self, now: Instant) {
        self.last = now;
    }

    /// The time from which on the source is overdue.
    #[must_use]
    pub fn overdue_from(&self) -> Instant {
        self.last
            + match (self.run_since, self.longest_pause) {
                (None, _) => FIRST_FRAME,
                _ if self.is_continuous => Duration::ZERO,
                (_, Some(longest)) => LONGEST_PAUSE.min(2 * longest),
                (_, None) => FIRST_PAUSE,
            }
    }
}
