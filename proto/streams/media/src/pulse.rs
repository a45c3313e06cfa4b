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
const LONGEST_PAUSE: Duration = Duration::from_mins(1);

/// A delay of up to this length after which no frame is missing is a hiccup of the network. Hiccups are remembered for a minute.
const LONGEST_HICCUP: Duration = Duration::from_millis(2_500);
const HICCUP_KEPT: Duration = Duration::from_mins(1);

/// Moving video that has stopped for this long is frozen, and its audio no longer counts. A shared screen may rest for some seconds.
const FROZEN_MS: u64 = 10_000;

/// Follows the arrival of video and audio. Frames whose timestamps stand still do not count.
///
/// Slides, and publishers that send whole segments at once, pause by nature. They may pause for twice as long as they have before.
/// Slides without audio may also pause while their client shows signs of life, as a browser with a canvas does.
#[derive(Clone, Copy, Debug)]
pub struct Pulse {
    last: Instant,
    /// The last sign of life.
    heard: Instant,
    /// When the first frame after the last pause arrived. `None` before the first frame.
    run_since: Option<Instant>,
    longest_pause: Option<Duration>,
    is_continuous: bool,
    /// The newest timestamps of video and audio.
    times: [Option<MediaTime>; 2],
    /// For how long video has moved, up to [`RUN`].
    moved: Duration,
    /// Milliseconds of audio since the video has last advanced.
    audio_alone_ms: u64,
    has_advanced: bool,
    /// Whether timestamps have jumped since the last update.
    has_gap: bool,
    /// The longest recent hiccup, and when the last one ended.
    hiccup: Option<(Duration, Instant)>,
}

impl Pulse {
    /// A source that has sent nothing yet.
    #[must_use]
    pub const fn new(now: Instant) -> Self {
        Self {
            last: now,
            heard: now,
            run_since: None,
            longest_pause: None,
            is_continuous: false,
            times: [None; 2],
            moved: Duration::ZERO,
            audio_alone_ms: 0,
            has_advanced: false,
            has_gap: false,
            hiccup: None,
        }
    }

    /// Looks at a frame. Call [`Self::update`] after the frames that have arrived together.
    pub fn note(&mut self, frame: &Frame) {
        if matches!(frame.class, Class::Key | Class::Delta | Class::Audio) {
            let time = &mut self.times[usize::from(frame.kind == Kind::Audio)];
            let before = time.replace(frame.time);
            let step = before.map(|it| Duration::from_millis(it.0.abs_diff(frame.time.0)));
            let advances = step != Some(Duration::ZERO);
            let smooth = step.filter(|step| *step < PAUSE).unwrap_or_default();
            if frame.kind == Kind::Audio {
                self.audio_alone_ms += u64::from(smooth.subsec_millis());
            } else if advances {
                // Slides come one at a time, so their steps never add up.
                let is_slide = smooth.is_zero() && self.moved < RUN;
                self.moved = if is_slide {
                    smooth
                } else {
                    RUN.min(self.moved + smooth)
                };
                self.audio_alone_ms = 0;
            }
            let is_frozen = self.moved >= RUN && self.audio_alone_ms >= FROZEN_MS;
            self.has_advanced |= advances && !is_frozen;
            self.has_gap |= step >= Some(PAUSE);
        }
    }

    /// Another publisher follows, which may have no video.
    pub const fn forget_video(&mut self) {
        (self.moved, self.audio_alone_ms) = (Duration::ZERO, 0);
    }

    /// Returns whether media has advanced since the last call.
    pub fn update(&mut self, now: Instant) -> bool {
        if !std::mem::take(&mut self.has_advanced) {
            return false;
        }
        let pause = now.saturating_duration_since(std::mem::replace(&mut self.last, now));
        let is_whole = !std::mem::take(&mut self.has_gap);
        self.hiccup.take_if(|(_, at)| now >= *at + HICCUP_KEPT);
        if is_whole && self.is_continuous && (PAUSE..=LONGEST_HICCUP).contains(&pause) {
            self.hiccup = Some((pause.max(self.hiccup.map_or(pause, |it| it.0)), now));
        }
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

    /// The source's client has sent something, which need not be media.
    pub const fn handle_traffic(&mut self, now: Instant) {
        self.heard = now;
    }

    /// The silence that the source will probably make up for, as it has lately. Zero without hiccups.
    #[must_use]
    pub fn expected_hiccup(&self) -> Duration {
        self.hiccup
            .map_or(Duration::ZERO, |(longest, _)| longest + PAUSE / 2)
    }

    /// The time from which on the source is overdue.
    #[must_use]
    pub fn overdue_from(&self) -> Instant {
        let allowance = match (self.run_since, self.longest_pause) {
            (None, _) => return self.last + FIRST_FRAME,
            _ if self.is_continuous => return self.last,
            (_, Some(longest)) => 2 * longest,
            (_, None) => FIRST_PAUSE,
        };
        let alive_until = self.times[1].map_or(self.heard + FIRST_PAUSE, |_| self.last);
        (self.last + allowance)
            .max(alive_until)
            .min(self.last + LONGEST_PAUSE)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use model::{FourCc, Slot};

    use super::*;

    #[test]
    #[expect(
        clippy::disallowed_methods,
        reason = "a test needs one instant to begin with"
    )]
    fn only_a_short_delay_without_a_loss_is_expected_again_and_only_for_a_minute() {
        let zero = Instant::now();
        let mut pulse = Pulse::new(zero);
        let mut send = |times: std::ops::Range<u64>, delay: u64| {
            for time in times.step_by(40) {
                pulse.note(&Frame {
                    kind: Kind::Video,
                    class: Class::Delta,
                    codec: FourCc(*b"avc1"),
                    slot: Slot(0),
                    time: MediaTime(time),
                    payload: Bytes::new(),
                });
                pulse.update(zero + Duration::from_millis(time + delay));
            }
            pulse.expected_hiccup().as_millis()
        };
        assert_eq!(send(0..2_000, 0), 0);
        assert_eq!(send(4_000..6_000, 0), 0, "frames are missing");
        assert_eq!(send(6_000..8_000, 5_000), 0, "it was a stall");
        assert_eq!(send(8_000..10_000, 6_760), 2_050);
        assert_eq!(send(10_000..70_000, 6_760), 0);
    }

    #[test]
    #[expect(
        clippy::disallowed_methods,
        reason = "a test needs one instant to begin with"
    )]
    fn a_slide_may_stand_for_a_minute_while_its_client_is_heard() {
        let (zero, seconds) = (Instant::now(), Duration::from_secs);
        let overdue_from = |kind, class, heard| {
            let mut pulse = Pulse::new(zero);
            pulse.note(&Frame {
                kind,
                class,
                codec: FourCc::NONE,
                slot: Slot(0),
                time: MediaTime(0),
                payload: Bytes::new(),
            });
            pulse.update(zero);
            pulse.handle_traffic(zero + seconds(heard));
            pulse.overdue_from() - zero
        };
        assert_eq!(overdue_from(Kind::Video, Class::Key, 0), seconds(4));
        assert_eq!(overdue_from(Kind::Video, Class::Key, 19), seconds(23));
        assert_eq!(overdue_from(Kind::Video, Class::Key, 90), seconds(60));
        assert_eq!(overdue_from(Kind::Audio, Class::Audio, 19), seconds(4));
    }

    #[test]
    #[expect(
        clippy::disallowed_methods,
        reason = "a test needs one instant to begin with"
    )]
    fn audio_keeps_slides_alive_but_not_frozen_video() {
        let zero = Instant::now();
        let last_progress_ms = |video: &dyn Fn(u64) -> bool| {
            let mut pulse = Pulse::new(zero);
            for time in (0..=60_000).step_by(40) {
                let tracks = [(Kind::Audio, Class::Audio), (Kind::Video, Class::Delta)];
                for (kind, class) in tracks.into_iter().take(1 + usize::from(video(time))) {
                    pulse.note(&Frame {
                        kind,
                        class,
                        codec: FourCc::NONE,
                        slot: Slot(0),
                        time: MediaTime(time),
                        payload: Bytes::new(),
                    });
                }
                pulse.update(zero + Duration::from_millis(time));
            }
            (pulse.overdue_from() - zero).as_millis()
        };
        assert_eq!(last_progress_ms(&|time| time <= 5_000), 14_960);
        assert_eq!(
            last_progress_ms(&|time| !(5_000..50_000).contains(&time)),
            60_000
        );
        assert_eq!(last_progress_ms(&|time| time % 25_000 == 0), 60_000);
        assert_eq!(last_progress_ms(&|_| false), 60_000);
    }
}
