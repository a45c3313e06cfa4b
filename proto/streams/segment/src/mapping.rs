//! Maps the publisher's times to the [timeline](crate::timeline).

use model::{Class, Frame, Kind, MediaTime, Slot};

use crate::limits::APART_MS;
use crate::{stamp, track};

/// Video or audio, as an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Medium {
    Video = 0,
    Audio = 1,
}

impl Medium {
    pub(crate) const BOTH: [Self; 2] = [Self::Video, Self::Audio];

    pub(crate) const fn of(kind: Kind) -> Option<Self> {
        match kind {
            Kind::Video => Some(Self::Video),
            Kind::Audio => Some(Self::Audio),
            Kind::Data => None,
        }
    }

    pub(crate) const fn kind(self) -> Kind {
        match self {
            Self::Video => Kind::Video,
            Self::Audio => Kind::Audio,
        }
    }

    pub(crate) const fn other(self) -> Self {
        match self {
            Self::Video => Self::Audio,
            Self::Audio => Self::Video,
        }
    }
}

/// A value for video and one for audio.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Both<T>(pub(crate) [T; 2]);

impl<T> std::ops::Index<Medium> for Both<T> {
    type Output = T;

    fn index(&self, medium: Medium) -> &T {
        &self.0[medium as usize]
    }
}

impl<T> std::ops::IndexMut<Medium> for Both<T> {
    fn index_mut(&mut self, medium: Medium) -> &mut T {
        &mut self.0[medium as usize]
    }
}

/// Whether a frame has video or audio, as opposed to a configuration, a command or the end of a sequence.
#[must_use]
pub fn is_media(frame: &Frame) -> bool {
    match frame.class {
        Class::Key => true,
        Class::Delta | Class::Audio => {
            frame.slot.0 & flv::slot::BUNDLE != 0 || flv::has_content(frame.kind, &frame.payload)
        }
        Class::Config | Class::Clear | Class::Data | Class::Cut => false,
    }
}

/// Maps the publisher's times to the timeline, from one frame on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Mapping {
    /// The IDs of the main tracks, which the timeline follows.
    pub(crate) ids: Both<u8>,
    /// What is added to the publisher's times.
    pub(crate) offsets: Both<i64>,
    /// The least times of the next frames.
    floors: Both<u64>,
}

/// The name of the stamp before a jump, or after silence. Players ignore it.
const SHIFT: &str = "onSelvageTime";

impl Mapping {
    /// The medium of a frame of a main track.
    pub(crate) fn main(&self, frame: &Frame) -> Option<Medium> {
        Medium::of(frame.kind).filter(|medium| self.ids[*medium] == track::id(frame))
    }

    /// The time of the next frame of a main track.
    pub(crate) fn place(&mut self, medium: Medium, time: MediaTime) -> u64 {
        let time = time.0.saturating_add_signed(self.offsets[medium]);
        let time = time.max(self.floors[medium]);
        self.floors[medium] = time.saturating_add(1);
        time
    }

    /// The time of another frame. Data is often stamped 0, so an implausible time becomes that of the newest media.
    pub(crate) fn place_beside(&self, kind: Kind, time: MediaTime) -> u64 {
        let newest = |medium: Medium| self.floors[medium].saturating_sub(1);
        let own = Medium::of(kind).filter(|medium| self.floors[*medium] > 0);
        let newest = own.map_or(newest(Medium::Video).max(newest(Medium::Audio)), newest);
        let times = self.offsets.0.map(|it| time.0.saturating_add_signed(it));
        let nearest = times.into_iter().min_by_key(|time| time.abs_diff(newest));
        let nearest = nearest.filter(|time| time.abs_diff(newest) < APART_MS);
        nearest.unwrap_or(newest)
    }

    pub(crate) fn numbers(&self) -> impl Iterator<Item = i64> {
        let (ids, floors) = (self.ids.0.map(i64::from), self.floors.0);
        let floors = floors.map(u64::cast_signed);
        ids.into_iter().chain(self.offsets.0).chain(floors)
    }

    pub(crate) fn read(numbers: &mut stamp::Numbers<'_>) -> Option<Self> {
        let mut id = || u8::try_from(numbers.next()?).ok();
        Some(Self {
            ids: Both([id()?, id()?]),
            offsets: Both([numbers.next()?, numbers.next()?]),
            floors: Both([numbers.unsigned()?, numbers.unsigned()?]),
        })
    }

    /// The stamp that announces this mapping between two cuts.
    pub(crate) fn frame(&self, time: MediaTime) -> Frame {
        self.frame_with(&[], time)
    }

    /// The same with further numbers.
    pub(crate) fn frame_with(&self, more: &[i64], time: MediaTime) -> Frame {
        let numbers = self.numbers().chain(more.iter().copied());
        stamp::frame(SHIFT, numbers, Slot::SHIFT, time)
    }

    pub(crate) fn of_shift(payload: &[u8]) -> Option<Self> {
        Some(Self::of_shift_with(payload)?.0)
    }

    pub(crate) fn of_shift_with(payload: &[u8]) -> Option<(Self, stamp::Numbers<'_>)> {
        let mut numbers = stamp::Numbers::of(SHIFT, payload)?;
        Some((Self::read(&mut numbers)?, numbers))
    }

    pub(crate) fn move_back(&mut self, ms: u64) {
        self.offsets.0 = self.offsets.0.map(|it| it.saturating_sub_unsigned(ms));
        self.floors.0 = self.floors.0.map(|it| it.saturating_sub(ms));
    }

    /// Begins a timeline: a frame with the publisher's time `first` gets the time `start`, and no track goes back before its floor.
    pub(crate) fn begin_at(&mut self, first: MediaTime, start: u64, floors: Both<u64>) {
        self.offsets = Both([start.cast_signed().saturating_sub_unsigned(first.0); 2]);
        self.floors = floors;
    }

    /// The next frame of a track may have any time.
    pub(crate) fn clear_floor(&mut self, medium: Medium) {
        self.floors[medium] = 0;
    }

    /// The least time of the next frame of a track.
    pub(crate) fn floor(&self, medium: Medium) -> u64 {
        self.floors[medium]
    }
}
