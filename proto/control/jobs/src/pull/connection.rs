//! Measures whether the time of a connection's tracks advances.

use std::time::Duration;

use media::{Configs, Limits};
use model::{Class, Frame, Kind};
use segment::timeline::is_media;

use crate::limits::STALL;

/// The longest time that a pull waits for the next frame of a slide show, or for a key frame.
pub(super) const PATIENCE_MAX: Duration = Duration::from_secs(60);

/// Servers begin with frames from their cache. Only time that advances this long after the first frame is live.
const CACHED: Duration = Duration::from_secs(1);

/// A track runs if its time has advanced this recently.
const RECENT: Duration = Duration::from_secs(3);

/// Frames arrive in bursts, so the time of a running track may be this far behind the wall clock.
const BEHIND_SLACK: Duration = Duration::from_secs(1);

/// How long the longest pause is remembered.
const REMEMBERED: Duration = Duration::from_secs(300);

/// A clock that gains fewer milliseconds with each frame only crawls, and counts as standing.
const STEP_MIN_MS: u64 = 2;

/// The frames over which that average is taken, at most.
const WINDOW: u64 = 64;

/// After a longer step back the clock has begun again. A shorter one is no progress until the clock has caught up.
const JITTER_MS: u64 = 250;

/// A track is dense once this many steps in a row were shorter than [`DENSE_MS`].
const DENSE_STEPS: u8 = 5;
const DENSE_MS: u64 = 600;

/// One connection to a source. Times are those of [`Pull`](super::Pull).
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) url: usize,
    pub(super) opened: Duration,
    /// When the first video or audio arrived.
    pub(super) first: Option<Duration>,
    pub(super) awaits_key_frame: bool,
    /// The main video track and the main audio track.
    tracks: [Option<Track>; 2],
    /// The progress of any track.
    pace: Pace,
    /// Frames since that progress.
    idle_frames: u32,
    /// Kept until the connection is published.
    configs: Configs,
}

#[derive(Debug)]
struct Track {
    id: u8,
    /// The highest time since the clock has begun.
    mark: u64,
    /// Milliseconds and frames since the last progress.
    gained: u64,
    frames: u64,
    short_steps: u8,
    /// The milliseconds that the other track has gained since the last progress of this one.
    behind: u64,
    /// `None` until the track has run.
    pace: Option<Pace>,
}

/// When time last advanced, and how long it has been seen to pause.
#[derive(Clone, Copy, Debug, Default)]
struct Pace {
    advanced: Duration,
    longest: Duration,
    longest_at: Duration,
}

impl Pace {
    fn new(advanced: Duration) -> Self {
        Self {
            advanced,
            ..Self::default()
        }
    }

    fn advance(&mut self, now: Duration) {
        let pause = now - std::mem::replace(&mut self.advanced, now);
        if pause >= self.longest || now >= self.longest_at + REMEMBERED {
            (self.longest, self.longest_at) = (pause, now);
        }
    }

    /// The timeout, which is at least `least`, if it has passed.
    fn overdue(&self, least: Duration, now: Duration) -> Option<Duration> {
        let timeout = (2 * self.longest).max(least).min(PATIENCE_MAX);
        (now >= self.advanced + timeout).then_some(timeout)
    }
}

impl Track {
    /// Takes the time of the next frame. Returns the milliseconds that the track has gained, if they count as progress.
    fn note(&mut self, time: u64, now: Duration) -> Option<u64> {
        let step = time.saturating_sub(self.mark);
        if step > 0 || self.mark - time > JITTER_MS {
            self.mark = time;
        }
        if self.short_steps < DENSE_STEPS && step > 0 {
            self.short_steps = if step < DENSE_MS {
                self.short_steps + 1
            } else {
                0
            };
        }
        self.gained = self.gained.saturating_add(step);
        self.frames += 1;
        let (gained, has_advanced) = (self.gained, self.gained >= STEP_MIN_MS * self.frames);
        if has_advanced || self.frames == WINDOW {
            (self.gained, self.frames) = (0, 0);
        }
        if has_advanced {
            self.pace.get_or_insert(Pace::new(now)).advance(now);
            self.behind = 0;
        }
        has_advanced.then_some(gained)
    }

    const fn is_dense(&self) -> bool {
        self.short_steps == DENSE_STEPS
    }
}

impl Connection {
    pub(super) fn new(url: usize, opened: Duration) -> Self {
        Self {
            url,
            opened,
            first: None,
            awaits_key_frame: false,
            tracks: [None, None],
            pace: Pace::default(),
            idle_frames: 0,
            configs: Configs::new(),
        }
    }

    /// Looks at the next frame. Returns whether it has video or audio.
    pub(super) fn note(&mut self, frame: &Frame, now: Duration) -> bool {
        self.awaits_key_frame |= frame.kind == Kind::Video && frame.payload.is_empty();
        if !is_media(frame) {
            return false;
        }
        if self.first.is_none() {
            (self.first, self.pace) = (Some(now), Pace::new(now));
        }
        let (id, time) = (segment::track_id(frame), frame.time.0);
        let index = usize::from(frame.kind == Kind::Audio);
        match &mut self.tracks[index] {
            Some(track) if track.id < id => {}
            Some(track) if track.id == id => {
                self.idle_frames = self.idle_frames.saturating_add(1);
                if let Some(gained) = track.note(time, now) {
                    self.pace.advance(now);
                    self.idle_frames = 0;
                    if let Some(other) = &mut self.tracks[1 - index] {
                        other.behind = other.behind.saturating_add(gained);
                    }
                }
            }
            track => {
                *track = Some(Track {
                    id,
                    mark: time,
                    gained: 0,
                    frames: 0,
                    short_steps: 0,
                    behind: 0,
                    pace: None,
                });
            }
        }
        true
    }

    pub(super) fn keep_config(&mut self, frame: &Frame) {
        self.configs.note(frame, &Limits::DEFAULT);
    }

    pub(super) fn take_configs(&mut self) -> Vec<Frame> {
        std::mem::take(&mut self.configs).frames().to_vec()
    }

    /// Whether viewers can begin at this frame.
    pub(super) fn may_begin_at(&self, frame: &Frame) -> bool {
        let is_video = |it: &Frame| it.kind == Kind::Video;
        frame.class == Class::Key
            || self.tracks[0].is_none() && !self.configs.frames().iter().any(is_video)
    }

    /// The time since its first frame.
    pub(super) fn age(&self, now: Duration) -> Duration {
        now - self.first.unwrap_or(now)
    }

    /// When the time of any track last advanced.
    pub(super) const fn advanced(&self) -> Duration {
        self.pace.advanced
    }

    /// The timeout, if the time of no track has advanced for so long.
    pub(super) fn stall(&self, patience: Duration, now: Duration) -> Option<Duration> {
        self.pace.overdue(patience, now)
    }

    /// Whether frames arrive although their time stands.
    pub(super) const fn is_frozen(&self) -> bool {
        self.idle_frames >= DENSE_STEPS as u32
    }

    /// Whether a track has had several frames a second.
    pub(super) fn is_dense(&self) -> bool {
        self.tracks.iter().flatten().any(Track::is_dense)
    }

    /// Whether the source has sent more than its cache.
    pub(super) fn is_live(&self) -> bool {
        self.is_after_cache(&self.pace)
    }

    /// Whether the time of any track advances at present.
    pub(super) fn flows(&self, now: Duration) -> bool {
        now < self.pace.advanced + RECENT
    }

    pub(super) fn has_run(&self, kind: Kind) -> bool {
        self.track(kind).is_some_and(|it| it.pace.is_some())
    }

    /// Whether a track is live, and its time advances at present.
    pub(super) fn runs(&self, kind: Kind, now: Duration) -> bool {
        let pace = self.track(kind).and_then(|it| it.pace);
        pace.is_some_and(|it| self.is_after_cache(&it) && now < it.advanced + RECENT)
    }

    /// Whether a track has run, and its time has not advanced for much longer than is usual for it.
    pub(super) fn stands(&self, kind: Kind, now: Duration) -> bool {
        self.track(kind).is_some_and(|track| {
            // A slow line or a busy worker stretches a short pause, so the other track's time must confirm the wall clock.
            let is_confirmed = Duration::from_millis(track.behind) + BEHIND_SLACK >= STALL;
            let least = match track.is_dense() && is_confirmed {
                true => STALL,
                false => PATIENCE_MAX,
            };
            track
                .pace
                .is_some_and(|it| it.overdue(least, now).is_some())
        })
    }

    fn is_after_cache(&self, pace: &Pace) -> bool {
        self.first.is_some_and(|it| pace.advanced >= it + CACHED)
    }

    fn track(&self, kind: Kind) -> Option<&Track> {
        self.tracks[usize::from(kind == Kind::Audio)].as_ref()
    }
}
