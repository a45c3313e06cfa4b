//! Decides which times of a pause of audio are [silent](crate::silence).

use super::clock::Progress;
use crate::limits::{JITTER_MS, SILENCE_MS};
use crate::silence::{HOLE_MS, Silence};

/// How far a pause is filled.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Filler {
    /// The end of the silence in the pause that goes on.
    until: Option<u64>,
    /// The end of an earlier silence, while audio that came late has not reached it.
    overlapped: Option<u64>,
}

impl Filler {
    pub(super) const fn is_filling(self) -> bool {
        self.until.is_some()
    }

    /// There is no pause to fill.
    pub(super) const fn rest(&mut self) {
        self.until = None;
    }

    /// Video has reached this time during a pause of audio. Silence stays behind the place where audio could return.
    pub(super) fn advance(&mut self, audio: &Progress, video: u64) -> Option<Silence> {
        let from = *self.until.get_or_insert(audio.last + audio.usual_step());
        let until = (audio.last + audio.missed).min(video);
        let until = until.saturating_sub(JITTER_MS);
        (until >= from + SILENCE_MS).then(|| {
            self.until = Some(until);
            Silence::new(from..until)
        })
    }

    /// An audio frame with this time follows `before`.
    pub(super) fn end(&mut self, before: &Progress, time: u64) -> Option<Silence> {
        if let Some(until) = self.until.take() {
            self.overlapped = Some(until).filter(|until| time < *until);
            return (until < time).then(|| Silence::new(until..time));
        }
        // The late frames were the last ones before the pause, and have displaced its silence.
        let announced = self.overlapped?;
        self.overlapped.take_if(|until| time >= *until);
        let from = before.last + before.usual_step();
        (time >= from + HOLE_MS).then(|| Silence {
            times: from..time,
            announced: Some(announced.min(time)),
        })
    }
}
