//! Chooses the quality of a WHEP viewer's video by the bandwidth estimate, and changes it at key frames.
//!
//! Level 0 is the stream's own video, which the driver always reads. The other levels are its renditions, the best one first.

use std::time::Duration;

use model::{Class, Frame, MediaTime};
use segment::timeline::is_media;

/// Bits per second for audio and for the headers of packets.
const OVERHEAD: u64 = 200_000;

/// A better level needs this many percent of its bit rate, so that the choice does not swing.
const RESERVE_PERCENT: u64 = 120;

/// How long the bandwidth estimate must stay too low before the quality steps down, and high enough before it steps up.
const DOWN_AFTER: Duration = Duration::from_secs(1);
const UP_AFTER: Duration = Duration::from_secs(5);

/// A viewer who stays at a rendition gets a new estimate this often.
const ESTIMATE_EVERY: Duration = Duration::from_secs(15);

/// A rendition that has been silent for [`SILENT_AFTER`], while the stream was not, is avoided for [`AVOIDED_FOR`].
const SILENT_AFTER: Duration = Duration::from_secs(2);
const AVOIDED_FOR: Duration = Duration::from_secs(10);

/// The bit rate of the stream is measured over so much of its time, which has a key frame or two.
const WINDOW_MS: u64 = 4_000;

/// The key frame at which a reader begins may be seconds old. It is used only if playback steps back by at most this many milliseconds.
const BACK_MS_MAX: u64 = 300;

/// The choice of quality for one WHEP viewer. In all methods, `now` is the time since the session began.
#[derive(Debug)]
pub struct Quality {
    levels: Vec<Level>,
    current: usize,
    /// The level whose next key frame makes it the current one.
    target: usize,
    /// Since when the estimate has called for a better level (`true`) or for a worse one.
    urged: Option<(bool, Duration)>,
    estimate: Option<u64>,
    /// When the level last changed, or the estimate began anew.
    settled: Duration,
    /// The time of the newest frame that has passed.
    passed: MediaTime,
    /// When the present measurement of the stream began, and its bytes.
    window: (MediaTime, u64),
}

#[derive(Debug, Default)]
struct Level {
    bitrate: u64,
    config: Option<Frame>,
    has_had_key: bool,
    /// When the level last had a frame, or became the target.
    heard: Duration,
    avoided_until: Duration,
}

/// What becomes of a video frame.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The viewer gets another level.
    Drop,
    /// The viewer gets it.
    Pass,
    /// The viewer gets it, and the frames of its level from now on. The level has this configuration.
    Change(Option<Frame>),
}

impl Quality {
    /// For renditions with these bit rates, the highest first. Without any, every frame passes.
    pub fn new(renditions: impl IntoIterator<Item = u64>) -> Self {
        let level = |bitrate| Level {
            bitrate,
            ..Level::default()
        };
        Self {
            levels: std::iter::once(0).chain(renditions).map(level).collect(),
            current: 0,
            target: 0,
            urged: None,
            estimate: None,
            settled: Duration::ZERO,
            passed: MediaTime(0),
            window: (MediaTime(0), 0),
        }
    }

    /// The level that the viewer gets.
    #[must_use]
    pub const fn current(&self) -> usize {
        self.current
    }

    /// Whether the driver must keep a reader open for this quality level.
    #[must_use]
    pub const fn is_read(&self, level: usize) -> bool {
        level == 0 || level == self.current || level == self.target
    }

    /// The bits per second for which the estimator should probe.
    #[must_use]
    pub fn wanted_bitrate(&self) -> u64 {
        (self.levels[0].bitrate + OVERHEAD) * 3 / 2
    }

    /// The path to the viewer carries so many bits per second.
    pub const fn set_estimate(&mut self, bitrate: u64) {
        self.estimate = Some(bitrate);
    }

    /// Chooses the level. Call it about twice a second.
    pub fn handle_tick(&mut self, now: Duration) {
        let stream_heard = self.levels[0].heard;
        for level in [self.current, self.target] {
            if self.levels[level].heard + SILENT_AFTER < stream_heard {
                self.levels[level].avoided_until = now + AVOIDED_FOR;
            }
        }
        let best = self.best(now);
        let is_up = best < self.current;
        let urged = self.urged.filter(|it| it.0 == is_up);
        self.urged = (best != self.current).then(|| urged.unwrap_or((is_up, now)));
        let patience = if is_up { UP_AFTER } else { DOWN_AFTER };
        let is_due = self.urged.is_some_and(|it| it.1 + patience <= now)
            || self.levels[self.current].avoided_until > now;
        let target = if is_due { best } else { self.current };
        if !self.is_read(target) {
            let level = &mut self.levels[target];
            (level.heard, level.has_had_key) = (now, false);
        }
        self.target = target;
    }

    /// Whether the driver must start its estimator again now, to find out whether a better level would fit.
    pub fn asks_for_new_estimate(&mut self, now: Duration) -> bool {
        let is_due =
            self.current > 0 && self.urged.is_none() && now >= self.settled + ESTIMATE_EVERY;
        if is_due {
            self.settled = now;
        }
        is_due
    }

    /// Takes the next video frame of a level.
    pub fn push(&mut self, level: usize, frame: &Frame, time: MediaTime, now: Duration) -> Verdict {
        if level == 0 && is_media(frame) {
            self.measure(frame, time);
        }
        let own = &mut self.levels[level];
        own.heard = now;
        if frame.class == Class::Config && frame.slot.0 == 0 {
            own.config = Some(frame.clone());
        }
        let is_key = frame.class == Class::Key;
        let is_fresh = own.has_had_key || time.0 + BACK_MS_MAX >= self.passed.0;
        own.has_had_key |= is_key;
        let verdict = if level == self.current {
            Verdict::Pass
        } else if level == self.target && is_key && is_fresh {
            (self.current, self.urged, self.settled) = (level, None, now);
            Verdict::Change(own.config.clone())
        } else {
            return Verdict::Drop;
        };
        if is_media(frame) {
            self.passed = time;
        }
        verdict
    }

    /// The best level that the estimate allows, or else the worst one.
    fn best(&self, now: Duration) -> usize {
        let Some(estimate) = self.estimate else {
            return 0;
        };
        let is_useful = |it: &Level| it.bitrate < self.levels[0].bitrate && it.avoided_until <= now;
        let mut worst = 0;
        for (index, level) in self.levels.iter().enumerate() {
            if index > 0 && !is_useful(level) {
                continue;
            }
            let percent = if index < self.current {
                RESERVE_PERCENT
            } else {
                100
            };
            if (level.bitrate + OVERHEAD) * percent / 100 <= estimate {
                return index;
            }
            worst = index;
        }
        worst
    }

    fn measure(&mut self, frame: &Frame, time: MediaTime) {
        let (since, bytes) = self.window;
        match time.0.checked_sub(since.0) {
            Some(ms) if ms < WINDOW_MS && bytes > 0 => {}
            Some(ms) if ms < 2 * WINDOW_MS && bytes > 0 => {
                self.levels[0].bitrate = bytes * 8_000 / ms;
                self.window = (time, 0);
            }
            // The first frame, or the first one after a jump of the clock.
            _ => self.window = (time, 0),
        }
        self.window.1 += frame.payload.len() as u64;
    }
}
