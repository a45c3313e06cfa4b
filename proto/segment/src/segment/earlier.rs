//! What release e8653ef3 makes of the same frames.
//!
//! During a rolling update its edges serve the same stream. Segments of a regular stream have the same names and bytes in
//! both releases, so players can move between them. Wherever the bytes would differ, the name must differ, too.

use model::{Frame, Kind, Slot};

use crate::limits::{LEAP_MS, PART_MAX_MS, PART_MS};
use crate::mapping::{Both, Medium};
use crate::track::Track;

#[derive(Debug)]
pub(super) struct Earlier {
    /// It has the tracks that were configured when the segment began.
    tracks: Both<Option<(Slot, Track)>>,
    /// The time of the last frame.
    newest: u64,
    /// The first frame of the open part that leads, and the newest.
    lead: Option<(u64, u64)>,
}

impl Earlier {
    pub(super) fn new(configs: &[Frame], first: &Frame) -> Self {
        let track = |medium: Medium| {
            let own = configs.iter().filter(|it| it.kind == medium.kind());
            let slot = own.map(|config| config.slot).min()?;
            let id = (medium.kind(), u8::try_from(slot.0).ok()?);
            let track = Track::of(configs, id, Some(first).filter(|it| it.kind == id.0))?;
            Some((slot, track))
        };
        Self {
            tracks: Both(Medium::BOTH.map(track)),
            newest: first.time.0,
            lead: None,
        }
    }

    pub(super) fn has(&self, frame: &Frame) -> bool {
        let track = Medium::of(frame.kind).and_then(|medium| self.tracks[medium].as_ref());
        track.is_some_and(|(slot, _)| *slot == frame.slot)
    }

    /// Whether it packs a frame as this sample of a track with this number.
    pub(super) fn packs(
        &self,
        frame: &Frame,
        sample: &flv::Content,
        (track, number): (Option<&Track>, u32),
    ) -> bool {
        let [video, audio] = &self.tracks.0;
        let is_same_track = match frame.kind {
            Kind::Audio => {
                number == 1 + u32::from(video.is_some())
                    && audio.as_ref().map(|(_, track)| track) == track
            }
            Kind::Video | Kind::Data => number == 1,
        };
        let place = |content: &flv::Content| (content.data.as_ptr(), content.data.len());
        let own = flv::content(frame.kind, &frame.payload);
        self.has(frame)
            && is_same_track
            && self
                .tracks
                .0
                .iter()
                .flatten()
                .all(|(_, track)| !track.is_revised())
            && own.as_ref().map(place) == Some(place(sample))
    }

    /// Whether it gives up the segment at this frame.
    pub(super) fn has_leapt(&self, frame: &Frame) -> bool {
        self.has(frame) && self.newest.abs_diff(frame.time.0) >= LEAP_MS
    }

    /// Whether it keeps the open part.
    pub(super) const fn has_part(&self) -> bool {
        self.lead.is_some()
    }

    fn leads(&self, frame: &Frame) -> bool {
        self.has(frame) && (frame.kind == Kind::Video || self.tracks[Medium::Video].is_none())
    }

    /// Whether a part begins with this frame.
    pub(super) fn ends_before(&self, frame: &Frame) -> bool {
        self.lead
            .filter(|_| self.leads(frame))
            .is_some_and(|(began, newest)| {
                let passed = frame.time.0.saturating_sub(began);
                passed >= PART_MS || passed + frame.time.0.saturating_sub(newest) > PART_MAX_MS
            })
    }

    pub(super) fn note(&mut self, frame: &Frame, begins_part: bool) {
        let time = frame.time.0;
        if begins_part {
            self.lead = None;
        }
        if self.has(frame) {
            self.newest = time;
        }
        if self.leads(frame) && flv::content(frame.kind, &frame.payload).is_some() {
            self.lead = Some((self.lead.map_or(time, |(began, _)| began), time));
        }
    }
}
