//! The timeline of frames that come without stamps.

use model::{Class, Frame, Kind, MediaTime};

use crate::cutter::clock::Clock;
use crate::mapping::{Both, Medium, is_media};
use crate::track::{self, Track};

/// Decides times by the rules of the publisher's edge, and makes no stamps.
#[derive(Clone, Debug, Default)]
pub struct Line {
    clock: Clock,
    /// The main tracks are those with the lowest IDs.
    ids: Both<Option<u8>>,
    first: Option<MediaTime>,
    /// The main audio track, if it has a configuration.
    audio: Option<Box<Track>>,
}

impl Line {
    /// The time of the next frame. `now_ms` is its arrival by any monotonic clock; frames of a file have none.
    pub fn place(&mut self, frame: &Frame, now_ms: Option<u64>) -> MediaTime {
        let Some(medium) = self.main(frame) else {
            let id = (Kind::Audio, self.ids[Medium::Audio].unwrap_or_default());
            if frame.class == Class::Config && (frame.kind, track::id(frame)) == id {
                let described = Track::of(std::slice::from_ref(frame), id, None);
                self.audio = described.map(Box::new).or(self.audio.take());
            }
            let time = MediaTime(self.clock.mapping.place_beside(frame.kind, frame.time));
            let own = Medium::of(frame.kind).and_then(|it| self.clock.track(it));
            return match is_media(frame) {
                true => time,
                false => time.max(own.map_or(self.newest(), |own| MediaTime(own.last))),
            };
        };
        self.clock
            .adjust(medium, frame, self.audio.as_deref(), now_ms);
        let time = MediaTime(self.clock.place(medium, frame.time, now_ms));
        self.first.get_or_insert(time);
        time
    }

    /// The time of the first video or audio frame.
    #[must_use]
    pub const fn first(&self) -> Option<MediaTime> {
        self.first
    }

    /// Milliseconds from that frame to the end of the newest one.
    #[must_use]
    pub fn length_ms(&self) -> u64 {
        let tracks = Medium::BOTH.map(|medium| self.clock.track(medium));
        let ends = tracks.map(|it| it.map_or(0, |it| it.last + it.usual_step()));
        ends[0].max(ends[1]) - self.first.unwrap_or_default().0
    }

    /// The greatest time of a main track.
    pub(super) fn newest(&self) -> MediaTime {
        let tracks = Medium::BOTH.map(|medium| self.clock.track(medium));
        MediaTime(tracks.iter().flatten().fold(0, |all, it| it.last.max(all)))
    }

    /// The medium of a video or audio frame of a main track.
    pub(super) fn main(&mut self, frame: &Frame) -> Option<Medium> {
        let medium = Medium::of(frame.kind).filter(|_| is_media(frame))?;
        let id = track::id(frame);
        let main = self.ids[medium].map_or(id, |main| main.min(id));
        self.ids[medium] = Some(main);
        (id == main).then_some(medium)
    }

    /// Whether a main track has had a frame.
    pub(super) fn has(&self, medium: Medium) -> bool {
        self.clock.track(medium).is_some()
    }

    /// What is added to the times of a main track.
    pub(super) fn offset(&self, medium: Medium) -> i64 {
        self.clock.mapping.offsets[medium]
    }

    /// As [`Self::place`], with an offset that was decided elsewhere.
    pub(super) fn place_with(&mut self, medium: Medium, frame: &Frame, offset: i64) -> MediaTime {
        self.clock.mapping.offsets[medium] = offset;
        MediaTime(self.clock.place(medium, frame.time, None))
    }
}
