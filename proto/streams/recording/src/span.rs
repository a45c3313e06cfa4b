//! How long a recording segment is.

use model::{Class, Kind, MediaTime};

/// The times of some frames in a row, on the timeline.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Span {
    video: Option<Times>,
    audio: Option<Times>,
}

#[derive(Clone, Copy, Debug)]
struct Times {
    first: u64,
    last: u64,
    /// The distance of the last two frames.
    step: Option<u64>,
    count: u64,
}

impl Span {
    /// Takes a frame. Frames with the time of the one before belong to further tracks, or have no media.
    pub(crate) fn note(&mut self, kind: Kind, class: Class, MediaTime(time): MediaTime) {
        let times = match kind {
            _ if class == Class::Config => return,
            Kind::Video => &mut self.video,
            Kind::Audio => &mut self.audio,
            Kind::Data => return,
        };
        let times = times.get_or_insert(Times {
            first: time,
            last: time,
            step: None,
            count: 0,
        });
        if time > times.last {
            (times.step, times.last) = (Some(time - times.last), time);
            times.count += 1;
        }
    }

    fn all(&self) -> impl Iterator<Item = Times> {
        self.video.into_iter().chain(self.audio)
    }

    /// The least time of media.
    pub(crate) fn earliest(&self) -> Option<MediaTime> {
        self.all().map(|times| MediaTime(times.first)).min()
    }

    /// The greatest time of media.
    pub(crate) fn newest(&self) -> Option<MediaTime> {
        self.all().map(|times| MediaTime(times.last)).max()
    }

    /// Milliseconds from `begin` to the next recording segment, or else to the end of the last frame; `None` if there is no
    /// media. `step_ms` is the distance of video frames, in case there is only one.
    pub(crate) fn duration_ms(
        &self,
        begin: MediaTime,
        next: Option<MediaTime>,
        step_ms: Option<u64>,
    ) -> Option<u64> {
        let newest = self.newest()?;
        let times = self.video.or(self.audio)?;
        // The last frame lasts as long as the others. The mean is too long after a pause, and so may be the last step.
        let mean = (times.last - times.first).checked_div(times.count);
        let last_ms = mean.min(times.step).or(step_ms).unwrap_or(1);
        let next = next.filter(|next| *next > begin).map(|next| next.0);
        let end = next.unwrap_or(newest.0.max(times.last + last_ms));
        Some(end.saturating_sub(begin.0))
    }
}
