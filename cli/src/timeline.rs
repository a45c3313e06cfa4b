//! Maps the times of audio, video and data to one monotonic time line.
//!
//! Cameras restart and count from 0 again, clocks are set while they run, and audio and video may
//! use different clocks. A [`Timeline`] keeps the steps of each clock and closes the jumps between
//! them: its times never go back.
//!
//! ```text
//!   video      0  40  80 120 | 0  40  80        the camera restarts
//!   audio      7000010 ...                      from another clock
//!   line       0  40  80 120 160 200 240
//! ```

use std::time::Duration;

use model::{Kind, MediaTime};

/// A clock that goes back by more has restarted. The jitter of sound cards is less.
const BACK_MAX: i64 = 500;

/// A clock that advances by more was set; media may pause for less.
const GAP_MAX: i64 = 60_000;

/// Audio and video with times this far apart have different clocks. Encoders interleave them within
/// a few seconds.
const APART_MAX: i64 = 10_000;

/// Data gets the time of the frames around it, unless its own time is this close.
const NEAR_MAX: i64 = 1_000;

/// The longest step that is taken for the usual one: that of a slide show.
const STEP_MAX: i64 = 5_000;

/// Maps audio, video and data to one time line. All times are milliseconds.
#[derive(Debug, Default)]
pub(crate) struct Timeline {
    /// The first time is 0, instead of that of the first frame.
    from_zero: bool,
    audio: Track,
    video: Track,
    /// The clock that began last.
    clock: Option<Clock>,
    /// How many clocks have begun.
    clocks: u32,
    /// The greatest time so far.
    now: i64,
    /// How long there has been no audio or video.
    quiet: i64,
}

/// A clock, with one of its times and the same moment on the line.
#[derive(Clone, Copy, Debug)]
struct Clock {
    wire: u32,
    at: i64,
}

/// The state of audio or video.
#[derive(Clone, Copy, Debug, Default)]
struct Track {
    /// The last time of its clock, and the same moment on the line.
    last: Option<(u32, i64)>,
    given: i64,
    /// The usual step between two frames.
    step: i64,
    /// How many clocks had begun when it got its own.
    clocks: u32,
}

impl Timeline {
    /// For a recording: its first time is 0.
    pub(crate) fn from_zero() -> Self {
        Self {
            from_zero: true,
            ..Self::default()
        }
    }

    /// Whether there was audio or video.
    pub(crate) const fn has_begun(&self) -> bool {
        self.clocks > 0
    }

    /// The time of an audio or video frame. `waited` is how long nothing had arrived before it: the
    /// publisher's clock continues in a pause.
    pub(crate) fn place(&mut self, kind: Kind, wire: u32, waited: Duration) -> MediaTime {
        self.wait(waited);
        let mut track = match kind {
            Kind::Audio => self.audio,
            Kind::Video | Kind::Data => self.video,
        };
        let own = self.follow(&track, wire);
        let at = match own.filter(|own| !self.has_missed_step(&track, wire, *own)) {
            Some(at) => at,
            None => {
                let at = self.join(&track, wire);
                let at = at.unwrap_or_else(|| self.begin(&track, wire));
                track.clocks = self.clocks;
                at
            }
        };
        if let Some((_, before)) = track.last
            && (1..=STEP_MAX).contains(&(at - before))
        {
            track.step = at - before;
        }
        track.last = Some((wire, at));
        track.given = at.max(track.given);
        self.now = self.now.max(track.given);
        self.quiet = 0;
        match kind {
            Kind::Audio => self.audio = track,
            Kind::Video | Kind::Data => self.video = track,
        }
        media_time(track.given)
    }

    /// The time of something without a duration: a configuration or data. It does not advance the
    /// line.
    pub(crate) fn place_beside(&mut self, wire: u32, waited: Duration) -> MediaTime {
        self.wait(waited);
        let own = self.clock.map(|clock| clock.place(wire));
        let near = own.filter(|at| (at - self.now).abs() <= NEAR_MAX);
        media_time(near.map_or(self.now, |at| at.max(self.now)))
    }

    /// Starts over with the same media, behind everything so far.
    pub(crate) fn again(&mut self) {
        self.now = self.end();
        self.clock = None;
        self.audio.last = None;
        self.video.last = None;
    }

    /// The end of the line: the last frame of a track lasts as long as the one before it.
    pub(crate) fn length(&self) -> MediaTime {
        media_time(self.end())
    }

    fn end(&self) -> i64 {
        let end = |track: &Track| track.given + track.step;
        end(&self.audio).max(end(&self.video)).max(self.now)
    }

    fn wait(&mut self, waited: Duration) {
        let waited = i64::try_from(waited.as_millis()).unwrap_or(i64::MAX);
        self.quiet = self.quiet.saturating_add(waited);
    }

    /// Continues with the track's own clock.
    fn follow(&self, track: &Track, wire: u32) -> Option<i64> {
        let (last, before) = track.last?;
        let step = step(last, wire);
        let at = before + step;
        let on = step <= GAP_MAX.saturating_add(self.quiet) || at <= self.now + APART_MAX;
        (step >= -BACK_MAX && on).then_some(at)
    }

    /// Whether the clock was set during a pause of the track, so that the track's own times do not show it.
    fn has_missed_step(&self, track: &Track, wire: u32, own: i64) -> bool {
        let is_steady = |(_, before): (u32, i64)| (0..=2 * track.step).contains(&(own - before));
        let is_nearer = |at: i64| (at - self.now).abs() < (own - self.now).abs();
        !track.last.is_some_and(is_steady) && self.join(track, wire).is_some_and(is_nearer)
    }

    /// Changes to the clock that the other track has begun since.
    fn join(&self, track: &Track, wire: u32) -> Option<i64> {
        let at = self.clock?.place(wire);
        let ahead = APART_MAX.saturating_add(self.quiet);
        let near = at >= self.now - APART_MAX && at <= self.now.saturating_add(ahead);
        (near && self.clocks > track.clocks).then_some(at)
    }

    /// Begins a new clock.
    fn begin(&mut self, track: &Track, wire: u32) -> i64 {
        let at = match track.last {
            _ if !self.has_begun() && self.from_zero => 0,
            _ if !self.has_begun() => i64::from(wire),
            None => self.now,
            Some(_) => self.now.max(track.given + track.step.max(1)),
        };
        self.clock = Some(Clock { wire, at });
        self.clocks += 1;
        at
    }
}

impl Clock {
    fn place(&self, wire: u32) -> i64 {
        self.at + step(self.wire, wire)
    }
}

/// The step from one time of a clock to another: RTMP 1.0 §3, serial number arithmetic.
fn step(from: u32, to: u32) -> i64 {
    i64::from(to.wrapping_sub(from).cast_signed())
}

fn media_time(at: i64) -> MediaTime {
    MediaTime(u64::try_from(at).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    const AUDIO: Kind = Kind::Audio;
    const VIDEO: Kind = Kind::Video;

    fn place(line: &mut Timeline, frames: &[(Kind, u32)]) -> Vec<u64> {
        let place = |(kind, wire): &(Kind, u32)| line.place(*kind, *wire, Duration::ZERO).0;
        frames.iter().map(place).collect()
    }

    #[test]
    fn repetitions_follow_each_other_by_one_step() {
        let mut line = Timeline::default();
        let round = [
            (VIDEO, 0),
            (AUDIO, 0),
            (VIDEO, 40),
            (AUDIO, 23),
            (VIDEO, 80),
        ];
        assert_eq!(place(&mut line, &round), [0, 0, 40, 23, 80]);
        line.again();
        assert_eq!(place(&mut line, &round), [120, 120, 160, 143, 200]);
        line.again();
        assert_eq!(place(&mut line, &round)[0], 240);
    }

    #[test]
    fn a_late_first_time_is_kept_and_repetitions_have_no_gap() {
        let mut line = Timeline::default();
        let round = [(VIDEO, 5000), (VIDEO, 5033)];
        assert_eq!(place(&mut line, &round), [5000, 5033]);
        line.again();
        assert_eq!(place(&mut line, &round), [5066, 5099]);
        assert_eq!(line.length(), MediaTime(5132));
    }

    #[test]
    fn after_a_restart_both_tracks_continue_by_one_step() {
        let mut line = Timeline::from_zero();
        let frames = [(VIDEO, 2960), (AUDIO, 2980), (VIDEO, 3000), (AUDIO, 3001)];
        assert_eq!(place(&mut line, &frames), [0, 20, 40, 41]);
        let frames = [
            (VIDEO, 0),
            (AUDIO, 3022),
            (AUDIO, 10),
            (VIDEO, 40),
            (AUDIO, 31),
        ];
        assert_eq!(place(&mut line, &frames), [80, 62, 90, 120, 111]);
        // The same, with a clock that was set forward.
        let set = 4_000_000_000;
        let frames = [
            (AUDIO, set),
            (VIDEO, set + 10),
            (AUDIO, set + 21),
            (VIDEO, set + 50),
        ];
        assert_eq!(place(&mut line, &frames), [132, 142, 153, 182]);
    }

    #[test]
    fn audio_and_video_with_clocks_hours_apart_stay_in_sync() {
        let mut line = Timeline::from_zero();
        let (day, hours) = (86_400_000, 7 * 3_600_000);
        let frames = [
            (VIDEO, day),
            (AUDIO, hours),
            (VIDEO, day + 40),
            (AUDIO, hours + 23),
        ];
        assert_eq!(place(&mut line, &frames), [0, 0, 40, 23]);
        // The camera restarts, the microphone does not.
        let frames = [(VIDEO, 0), (AUDIO, hours + 46), (VIDEO, 40)];
        assert_eq!(place(&mut line, &frames), [80, 46, 120]);
    }

    #[test]
    fn a_clock_that_is_set_leaves_no_gap_and_a_pause_does() {
        let mut line = Timeline::from_zero();
        place(&mut line, &[(VIDEO, 0), (VIDEO, 40)]);
        assert_eq!(place(&mut line, &[(VIDEO, 900_000)]), [80], "it was set");
        let pause = Duration::from_secs(900);
        let after = line.place(VIDEO, 1_800_040, pause);
        assert_eq!(after, MediaTime(900_120), "nothing had come for as long");
    }

    #[test]
    fn a_camera_that_was_off_resumes_in_sync_with_the_audio() {
        let mut line = Timeline::from_zero();
        place(&mut line, &[(VIDEO, 0), (AUDIO, 0)]);
        let sound: Vec<_> = (1..100_u32).map(|at| (AUDIO, at * 5000)).collect();
        place(&mut line, &sound);
        assert_eq!(place(&mut line, &[(VIDEO, 495_010)]), [495_010]);
    }

    #[test]
    fn a_track_that_pauses_while_the_clock_steps_back_stays_in_sync() {
        let mut line = Timeline::from_zero();
        place(&mut line, &[(VIDEO, 0), (AUDIO, 0), (VIDEO, 100)]);
        let before = (100..=4000).step_by(100);
        let times = before.chain((2100..=4000).step_by(100));
        place(&mut line, &times.map(|at| (AUDIO, at)).collect::<Vec<_>>());
        assert_eq!(place(&mut line, &[(VIDEO, 4000)]), [6000]);
    }

    #[test]
    fn jitter_never_moves_the_line_back() {
        let mut line = Timeline::from_zero();
        let frames = [(AUDIO, 100), (AUDIO, 140), (AUDIO, 130), (AUDIO, 160)];
        assert_eq!(place(&mut line, &frames), [0, 40, 40, 60]);
    }

    #[test]
    fn data_does_not_advance_the_line() {
        let mut line = Timeline::from_zero();
        assert_eq!(line.place_beside(77, Duration::ZERO), MediaTime(0));
        place(&mut line, &[(VIDEO, 1000), (VIDEO, 9000)]);
        let mut beside = |wire| line.place_beside(wire, Duration::ZERO).0;
        assert_eq!([beside(9040), beside(0), beside(8990)], [8040, 8000, 8000]);
        assert_eq!(place(&mut line, &[(VIDEO, 9040)]), [8040]);
    }
}
