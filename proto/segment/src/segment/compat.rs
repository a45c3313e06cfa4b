//! Spells the names of live segments and parts as release 0.3.0 does.
//!
//! Last needed for release 0.3.0.
//!
//! Release 0.3.0 puts `r` before a name wherever release 0.2.0 made other bytes of the same frames, and serves a file only
//! under exactly that spelling. So playlists must have the same marks while edges of 0.3.0 may get the requests, and this
//! module follows the rules of 0.2.0 to find them. Requests may have either spelling: see `name::compat`.
//!
//! To remove this module:
//!
//! 1. Let `Segment::name` return `Segment::plain_name`.
//! 2. Delete the fields `Segment::marks` and `Open::old`, the calls of the methods of `Open` below, and the arguments
//!    `published`, which only they use.
//! 3. Delete `Track::is_revised` and `Part::is_squeezed`.
//! 4. Keep `name::compat` for one more release, and `configured` for recordings.

use model::{Frame, Kind, MediaTime};

use super::{Open, Purpose};
use crate::configured::Configured;
use crate::limits::{LEAP_MS, PART_MAX_MS, PART_MS};
use crate::mapping::Medium;
use crate::name::{Form, Name};
use crate::track::Track;

/// How the names of one segment differ from their plain spelling.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Marks {
    /// From this part on, release 0.2.0 made other bytes.
    revised_from: Option<usize>,
    /// The number of a frame of a configured track that was not packed, if no packed frame has followed it.
    unpacked: Option<u64>,
}

impl Marks {
    pub(super) fn spell(self, mut name: Name) -> Name {
        let is_from = |first: usize| name.part.is_none_or(|part| part >= first);
        if name.form == Form::Plain && self.revised_from.is_some_and(is_from) {
            name.form = Form::Revised;
        }
        name.last = name.last.map(|last| self.unpacked.unwrap_or(last));
        name
    }

    /// A frame has added something to the segment.
    pub(super) const fn note_packed(&mut self) {
        self.unpacked = None;
    }
}

/// A frame, and what this release does with it.
pub(super) struct Pushed<'a> {
    pub(super) seq: u64,
    pub(super) frame: &'a Frame,
    /// The publisher's time of the frame.
    pub(super) published: MediaTime,
    pub(super) taken: Option<&'a (Medium, flv::Content)>,
    /// See `Open::position`.
    pub(super) position: Option<u64>,
}

impl Open {
    /// Marks the names from the open part on.
    pub(super) fn revise_if(&mut self, differs: bool) {
        if differs {
            let part = self.segment.parts.len();
            self.segment.marks.revised_from.get_or_insert(part);
        }
    }

    /// Marks the part before a frame if release 0.2.0 ended it otherwise. Returns whether that release packed the frame
    /// itself otherwise.
    pub(super) fn compare_frame(&mut self, pushed: &Pushed<'_>, configs: &[Frame]) -> bool {
        if self.purpose == Purpose::Recorded {
            return false;
        }
        let frame = pushed.frame;
        let ends = pushed.position.is_some_and(|it| self.ends_before(it));
        let is_divided = pushed.position.is_some_and(|it| self.is_too_long(it));
        let old = self.old.get_or_insert_with(|| OldPackager {
            configured: Configured::new(configs, frame),
            lead: None,
        });
        let is_same = match pushed.taken {
            Some((medium, content)) => {
                let (track, number) = (self.described[*medium].as_ref(), self.numbers[*medium]);
                frame.time == pushed.published && old.packs(frame, content, track, number)
            }
            None if old.configured.has(frame) => {
                self.segment.marks.unpacked = Some(pushed.seq);
                flv::content(frame.kind, &frame.payload).is_none()
            }
            None => true,
        };
        let (ended, has_jumped) = (old.begins_part(frame), old.configured.jumps_at(frame));
        // The frame's time is also the end of the part before it.
        self.revise_if(ends != ended || is_divided || has_jumped || ends && !is_same);
        !is_same
    }

    /// Marks the last part if release 0.2.0 showed its last video frame for another time.
    pub(super) fn compare_boundary(&mut self, shown_until: MediaTime, published: MediaTime) {
        let last = self.draft.samples[Medium::Video].last();
        self.revise_if(last.is_some_and(|last| {
            shown_until != published || !(last.time..last.time + LEAP_MS).contains(&published.0)
        }));
    }

    /// Marks the last part if release 0.2.0 left it out.
    pub(super) fn compare_last_part(&mut self) {
        self.revise_if(self.old.as_ref().is_none_or(|old| old.lead.is_none()));
    }
}

/// The state that the packager of release 0.2.0 would have in the open segment.
#[derive(Debug)]
pub(super) struct OldPackager {
    configured: Configured,
    /// The times of the first and the newest frame of the leading track in the open part.
    lead: Option<(u64, u64)>,
}

impl OldPackager {
    /// Whether it packs a frame as this sample of a track with this number.
    fn packs(
        &self,
        frame: &Frame,
        sample: &flv::Content,
        track: Option<&Track>,
        number: u32,
    ) -> bool {
        let tracks = &self.configured.tracks.0;
        let [video, audio] = tracks;
        let is_same_track = match frame.kind {
            Kind::Audio => {
                number == 1 + u32::from(video.is_some())
                    && audio.as_ref().map(|(_, track)| track) == track
            }
            Kind::Video | Kind::Data => number == 1,
        };
        let place = |content: &flv::Content| (content.data.as_ptr(), content.data.len());
        let own = flv::content(frame.kind, &frame.payload);
        self.configured.has(frame)
            && is_same_track
            && tracks
                .iter()
                .flatten()
                .all(|(_, track)| !track.is_revised())
            && own.as_ref().map(place) == Some(place(sample))
    }

    /// Takes the next frame. Returns whether a part begins with it.
    fn begins_part(&mut self, frame: &Frame) -> bool {
        let has_video = self.configured.tracks[Medium::Video].is_some();
        if !self.configured.has(frame) || has_video && frame.kind != Kind::Video {
            return false;
        }
        let time = frame.time.0;
        let ended = self.lead.take_if(|(began, newest)| {
            let passed = time.saturating_sub(*began);
            passed >= PART_MS || passed + time.saturating_sub(*newest) > PART_MAX_MS
        });
        if flv::content(frame.kind, &frame.payload).is_some() {
            self.lead = Some((self.lead.map_or(time, |(began, _)| began), time));
        }
        ended.is_some()
    }
}
