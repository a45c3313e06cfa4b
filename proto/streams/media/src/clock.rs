//! The media time that has passed in a run.

use model::{Frame, Kind, MediaTime};

/// Milliseconds of media since a run began, whatever its timestamps do.
///
/// Audio and video are measured by their own timestamps, which may be hours apart or start again;
/// the greater of the two counts. So the clock continues while the camera is off. Data counts only
/// if there is neither: its times are often 0.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Clock {
    now: u64,
    without_gaps: u64,
    audio: Option<Progress>,
    video: Option<Progress>,
    data: Option<Progress>,
}

#[derive(Clone, Copy, Debug)]
struct Progress {
    /// The latest timestamp.
    time: MediaTime,
    /// Milliseconds since the run began, at that timestamp.
    at: u64,
}

/// Timestamps that go back by less are out of order, as with several tracks. If they go back by
/// more, the publisher's clock started again.
const REORDERED_MS: u64 = 1_000;

/// If timestamps jump ahead by more, the publisher's clock was set: no time has passed, and readers
/// do not lose earlier frames.
const LEAP_MS: u64 = 60_000;

/// The longest step between two frames that is not a gap. An encoder's stall causes longer ones.
const GAP_MS: u64 = 2_000;

/// Audio and video whose first timestamps are further apart have clocks of their own.
const TOGETHER_MS: u64 = 10_000;

impl Clock {
    /// Milliseconds since the run began.
    pub(crate) const fn now(&self) -> u64 {
        self.now
    }

    /// As [`Self::now`], but each gap counts as [`GAP_MS`]. Frames expire by this time, because a gap passes in one push,
    /// and readers may not have read the frames before it.
    pub(crate) const fn without_gaps(&self) -> u64 {
        self.without_gaps
    }

    /// Advances the clock by a frame, and returns the new time.
    pub(crate) fn note(&mut self, frame: &Frame) -> u64 {
        let has_media = self.audio.is_some() || self.video.is_some();
        let progress = match frame.kind {
            Kind::Audio => &mut self.audio,
            Kind::Video => &mut self.video,
            Kind::Data if has_media => return self.now,
            Kind::Data => &mut self.data,
        };
        let Some(progress) = progress else {
            return self.begin(frame);
        };
        match frame.time.0.checked_sub(progress.time.0) {
            Some(step) => {
                progress.at += if step < LEAP_MS { step } else { 0 };
                progress.time = frame.time;
            }
            None if progress.time.0 - frame.time.0 < REORDERED_MS => {}
            None => progress.time = frame.time,
        }
        let at = progress.at;
        self.advance(at)
    }

    fn advance(&mut self, to: u64) -> u64 {
        let step = to.saturating_sub(self.now);
        self.without_gaps += step.min(GAP_MS);
        self.now += step;
        self.now
    }

    /// As [`Self::note`], for the first frame of its kind.
    #[cold]
    fn begin(&mut self, frame: &Frame) -> u64 {
        let first = self.first(frame.time);
        match frame.kind {
            Kind::Audio => self.audio = Some(first),
            Kind::Video => self.video = Some(first),
            Kind::Data => self.data = Some(first),
        }
        self.advance(first.at)
    }

    /// The progress of a kind at its first timestamp.
    fn first(&self, time: MediaTime) -> Progress {
        let others = [self.audio, self.video, self.data];
        let near = |other: &Progress| other.time.0.abs_diff(time.0) < TOGETHER_MS;
        let at = others.into_iter().flatten().find(near).map(|other| {
            let at = other.at.saturating_add(time.0);
            at.saturating_sub(other.time.0)
        });
        let at = at.unwrap_or(self.now);
        Progress { time, at }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use model::{Class, FourCc, Slot};

    use super::*;

    #[test]
    fn time_goes_on_by_whichever_kind_is_further_and_never_back() {
        let mut clock = Clock::default();
        let mut note = |kind, time| {
            clock.note(&Frame {
                kind,
                class: Class::Audio,
                slot: Slot(0),
                codec: FourCc::NONE,
                time: MediaTime(time),
                payload: Bytes::new(),
            })
        };
        assert_eq!(note(Kind::Data, 500), 0);
        assert_eq!(note(Kind::Video, 520), 20);
        assert_eq!(note(Kind::Audio, 7_200_000), 20, "two hours ahead");
        assert_eq!(note(Kind::Video, 560), 60);
        assert_eq!(note(Kind::Video, 540), 60, "another track");
        assert_eq!(note(Kind::Video, 580), 80);
        assert_eq!(note(Kind::Data, 90_000), 80);
        assert_eq!(note(Kind::Audio, 7_200_030), 80);
        assert_eq!(note(Kind::Audio, 7_210_030), 10_050, "the camera is off");
        assert_eq!(note(Kind::Audio, 0), 10_050, "the clock begins again");
        assert_eq!(note(Kind::Audio, 20), 10_070);
        assert_eq!(note(Kind::Video, 10_600), 10_100);
        assert_eq!(note(Kind::Video, 86_400_000), 10_100, "the clock was set");
        assert_eq!(note(Kind::Video, 86_400_040), 10_140);
    }
}
