//! The times that a destination gets.

use model::{Kind, MediaTime};

/// Times of one connection: they begin at 0, and never go back within a track, whatever the encoder's clock does.
#[derive(Clone, Copy, Debug, Default)]
pub struct Clock {
    /// What is added to the stream's times: since the last jump, and before it for the track that has not jumped yet.
    offsets: Option<[i64; 2]>,
    /// The last times of video and audio.
    last: [Option<i64>; 2],
}

/// A step back of more than this is a jump. A smaller one holds the track.
const BACK_MS: i64 = 1_000;

/// A step forward of more than this is a jump. Viewers wait 30 s for a publisher, and that time really passes.
const FORWARD_MS: i64 = 60_000;

impl Clock {
    /// The time of the next frame. Data and configurations have no clock of their own: see [`Self::now`].
    pub fn place(&mut self, kind: Kind, time: MediaTime) -> u32 {
        let (time, track) = (time.0.cast_signed(), usize::from(kind == Kind::Audio));
        let newest = self.newest();
        let last = self.last[track];
        let plausible = last.unwrap_or(newest - FORWARD_MS) - BACK_MS..=newest + FORWARD_MS;
        let offsets = self.offsets.get_or_insert([-time; 2]);
        let known = offsets
            .iter()
            .map(|offset| time + offset)
            .filter(|it| plausible.contains(it));
        let placed = known
            .min_by_key(|it| it.abs_diff(last.unwrap_or(newest)))
            .unwrap_or_else(|| {
                *offsets = [newest + 1 - time, offsets[0]];
                newest + 1
            });
        wire(*self.last[track].insert(placed.max(last.unwrap_or(0))))
    }

    /// The time of the newest frame of a track; for data, of any track.
    #[must_use]
    pub fn now(&self, kind: Kind) -> u32 {
        wire(match kind {
            Kind::Video | Kind::Audio => self.last[usize::from(kind == Kind::Audio)].unwrap_or(0),
            Kind::Data => self.newest(),
        })
    }

    fn newest(&self) -> i64 {
        self.last.into_iter().flatten().max().unwrap_or(0)
    }
}

const fn wire(time: i64) -> u32 {
    MediaTime(time.cast_unsigned()).wire()
}
