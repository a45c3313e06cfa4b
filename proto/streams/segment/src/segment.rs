//! A segment, and how it is divided into parts.

use std::ops::Range;
use std::sync::Arc;

use model::{Class, Epoch, Frame, MediaTime};

use crate::cue::Cue;
use crate::cut::{Cut, Layout};
use crate::draft::{Draft, Sample};
use crate::limits::{
    CUES_BYTES_MAX, EARLY_MS, PART_MAX_MS, PART_MIN_MS, PART_MS, SILENT_FRAMES_MAX, TARGET_MS,
};
use crate::mapping::{Both, Medium};
use crate::name::{Form, Name};
use crate::part::Part;
use crate::pictureless::Leading;
use crate::silence::{HOLE_MS, Silence};
use crate::track::{self, Track};
use crate::tracks::Tracks;
use crate::{silence, timeline};

/// A finished segment, or the finished parts of one.
#[derive(Clone, Debug)]
pub(crate) struct Segment {
    pub(crate) epoch: Epoch,
    /// The number of the frame with which the segment begins.
    pub(crate) first: u64,
    pub(crate) cut: Cut,
    /// `None` while a track lacks its description.
    pub(crate) tracks: Option<Arc<Tracks>>,
    pub(crate) parts: Vec<Part>,
    pub(crate) listed: Listed,
    truncated: Option<Truncated>,
}

/// How much of a segment playlists have. This only advances: a playlist must not withdraw anything (RFC 8216, 6.2.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Listed {
    /// No playlist has the segment yet: its tracks or the target duration may still change.
    No,
    /// A low-latency playlist has only its parts.
    Parts,
    /// All playlists have it as a finished segment.
    Whole,
}

/// The end of a segment whose publish was over before the next boundary. Another edge may have received more frames, or
/// fewer, so the names of the segment and of its last parts include the last frame.
#[derive(Clone, Copy, Debug)]
struct Truncated {
    /// The index of the part that was being made.
    part: usize,
    /// The number of the last frame that was packed.
    last: u64,
}

impl Segment {
    pub(crate) fn duration_ms(&self) -> u64 {
        self.parts.iter().map(|part| part.duration_ms).sum()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.parts.iter().map(|part| part.bytes).sum()
    }

    pub(crate) fn video_frames(&self) -> usize {
        self.parts.iter().map(|part| part.video_frames).sum()
    }

    /// The segment has these tracks from now on.
    pub(crate) fn set_tracks(&mut self, tracks: Arc<Tracks>) {
        self.parts.iter_mut().for_each(|part| part.convert(&tracks));
        self.tracks = Some(tracks);
    }

    pub(crate) fn is_gap(&self) -> bool {
        self.cut.layout.is_some_and(|layout| layout.is_gap)
    }

    /// The name that playlists have for the whole segment, or for a part.
    pub(crate) fn name(&self, part: Option<usize>) -> Name {
        let is_from = |first: usize| part.is_none_or(|part| part >= first);
        let truncated = self.truncated.filter(|truncated| is_from(truncated.part));
        Name {
            epoch: self.epoch,
            number: self.cut.number,
            part,
            last: truncated.map(|truncated| truncated.last),
            form: match self.tracks.as_ref().filter(|tracks| tracks.is_transport) {
                Some(tracks) if tracks.each[Medium::Video].is_some() => Form::TransportWithVideo,
                Some(_) => Form::Transport,
                None => Form::Plain,
            },
        }
    }
}

/// The tracks of a regular stream end closer together than this many milliseconds.
const OUTLASTS_MS: u64 = 100;

/// Milliseconds of an audio frame at the usual sample rates, at most.
const FRAME_MS: u64 = 24;

/// What a segment is made for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Playlists name its parts, so these must have the announced length.
    Live,
    /// It is sent whole.
    Recorded,
}

/// Where a segment ends.
#[derive(Clone, Copy, Debug)]
pub(crate) enum End {
    /// Where the next one begins.
    Boundary {
        time: MediaTime,
        /// Until when the last video frame is shown.
        shown_until: MediaTime,
    },
    /// After its last frame.
    LastFrame,
    /// There, or at this time if the last frame is followed by a pause.
    Pause(MediaTime),
}

/// The segment that is being made. Its frames have the times of the timeline.
#[derive(Debug)]
pub(crate) struct Open {
    pub(crate) segment: Segment,
    purpose: Purpose,
    /// Where the segment begins, and where its draft does.
    time: u64,
    began: u64,
    ids: Both<u8>,
    numbers: Both<u32>,
    /// The tracks that it must have.
    wanted: Both<bool>,
    described: Both<Option<Track>>,
    /// The times of the first frame and the newest one of each track.
    spans: Both<Option<(u64, u64)>>,
    draft: Draft,
    leading: Leading,
    cue_bytes: usize,
    silent_frames: usize,
    /// The number of the last frame that was packed.
    last: u64,
    /// A video or audio frame has come, whether it was packed or not.
    has_received: bool,
}

/// What a segment begins with.
pub(crate) struct Beginning<'a> {
    pub(crate) epoch: Epoch,
    /// The number and the time of its stamp.
    pub(crate) at: (u64, MediaTime),
    pub(crate) cut: Cut,
    pub(crate) configs: &'a [Frame],
    /// The segment before, if it is of the same publish.
    pub(crate) before: Option<&'a Segment>,
}

impl Open {
    pub(crate) fn new(beginning: &Beginning<'_>, purpose: Purpose) -> Self {
        let (&Beginning { cut, configs, .. }, (seq, time)) = (beginning, beginning.at);
        let layout = cut.layout.unwrap_or_else(|| Layout::configured(configs));
        let known = beginning.before.and_then(|before| {
            let is_same = before.cut.discontinuity == cut.discontinuity;
            Some((before.tracks.clone()?, is_same))
        });
        let describe = |medium: Medium| {
            let known = known.as_ref();
            let inherited = known.and_then(|(tracks, _)| tracks.each[medium].clone());
            if inherited.is_some() && known.is_some_and(|(_, is_same)| *is_same) {
                return inherited;
            }
            let id = (medium.kind(), layout.mapping.ids[medium]);
            Track::of(configs, id, None).or(inherited)
        };
        let described = Medium::BOTH.map(|it| layout.has[it].then(|| describe(it)).flatten());
        let mut this = Self {
            segment: Segment {
                epoch: beginning.epoch,
                first: beginning.at.0,
                cut,
                // Most segments have the tracks of the one before.
                tracks: known.map(|(tracks, _)| tracks),
                parts: Vec::new(),
                listed: Listed::No,
                truncated: None,
            },
            purpose,
            time: time.0,
            began: time.0,
            ids: layout.mapping.ids,
            numbers: Both(if layout.is_audio_first {
                [2, 1]
            } else {
                [1, 2]
            }),
            wanted: layout.has,
            described: Both(described),
            spans: Both::default(),
            draft: Draft::new(seq),
            leading: Leading::default(),
            cue_bytes: 0,
            silent_frames: 0,
            last: seq,
            has_received: false,
        };
        this.renew_tracks();
        this
    }

    /// The main tracks have other IDs from now on.
    pub(crate) const fn set_ids(&mut self, ids: Both<u8>) {
        self.ids = ids;
    }

    /// Adds timed metadata.
    pub(crate) fn push_data(&mut self, seq: u64, frame: &Frame) {
        if self.cue_bytes < CUES_BYTES_MAX
            && let Some(cue) = Cue::of(frame, u32::try_from(seq & 0xffff_ffff).unwrap_or(0))
        {
            self.cue_bytes += cue.tag.len();
            self.draft.cues.push(cue);
            self.last = seq;
        }
    }

    /// Adds the silence that a stamp announces, if it does.
    pub(crate) fn push_stamp(&mut self, seq: u64, stamp: &Frame) {
        let Some(Silence {
            mut times,
            announced,
        }) = Silence::read(stamp)
        else {
            return;
        };
        if let Some(announced) = announced {
            let resumed = self.draft.displaced.take().unwrap_or(announced);
            if resumed >= times.start + HOLE_MS {
                // The late frames belong into an earlier part, which has silence in their place.
                self.draft.samples[Medium::Audio].clear();
                times.start = resumed;
            }
        }
        if self.fill(&times) {
            self.last = seq;
        }
    }

    /// Returns whether frames were added.
    pub(crate) fn fill(&mut self, times: &Range<u64>) -> bool {
        let track = self.described[Medium::Audio].as_ref();
        let Some(track) = track.filter(|_| self.silent_frames < SILENT_FRAMES_MAX) else {
            return false;
        };
        let audio = &mut self.draft.samples[Medium::Audio];
        let (before, newest) = (audio.len(), audio.last().map(|last| last.time));
        let samples = silence::samples(track, times).into_iter();
        audio.extend(samples.filter(|it| Some(it.time) > newest));
        let added = audio.len() - before;
        self.silent_frames += added;
        added > 0
    }

    /// Gives the last segment some silence if its audio was sent in earlier ones. hls.js does not reach the end of a segment
    /// that lacks a track. Returns where the silence ends.
    fn complete_audio(&mut self) -> Option<u64> {
        let is_last = self.segment.truncated.is_some() || self.purpose == Purpose::Recorded;
        let lacks = self.spans[Medium::Audio].is_none() && self.silent_frames == 0;
        let layout = self.segment.cut.layout?;
        let floor = layout.mapping.floor(Medium::Audio);
        let times = floor + FRAME_MS..floor + 2 * FRAME_MS;
        let is_ahead = floor > layout.time.0 + PART_MS;
        (is_last && lacks && is_ahead && self.fill(&times)).then_some(times.end + FRAME_MS)
    }

    /// Adds video or audio.
    pub(crate) fn push(&mut self, seq: u64, frame: &Frame, configs: &[Frame]) {
        if !std::mem::replace(&mut self.has_received, true) {
            self.draft.number = seq;
        }
        let taken = self.take(frame, configs);
        let is_main = Medium::of(frame.kind).is_some_and(|it| self.ids[it] == track::id(frame));
        if self.segment.cut.may_begin_earlier() && is_main && timeline::is_media(frame) {
            let earlier = self.time.saturating_sub(frame.time.0);
            (self.time, self.began) = (self.time - earlier, self.began - earlier);
        }
        let position = taken.as_ref();
        let position = position.and_then(|(medium, _)| self.position(*medium, frame.time.0));
        if let Some(position) = position.filter(|position| self.ends_before(*position)) {
            self.divide(position, frame.time.0);
            if self.purpose == Purpose::Recorded || position >= self.began + PART_MIN_MS {
                let draft = std::mem::replace(&mut self.draft, Draft::new(seq));
                self.finish(draft, position, frame.time.0);
            }
        }
        let Some((medium, content)) = taken else {
            return;
        };
        self.last = seq;
        let time = frame.time.0;
        self.spans[medium] = Some((self.spans[medium].map_or(time, |(first, _)| first), time));
        let samples = &mut self.draft.samples[medium];
        if medium == Medium::Audio && self.silent_frames > 0 {
            // The audio was late, and not paused.
            let kept = samples.partition_point(|it| it.time < time);
            let displaced = samples.get(kept).map(|it| it.time);
            self.draft.displaced = self.draft.displaced.or(displaced);
            samples.truncate(kept);
        }
        samples.push(Sample {
            time,
            composition: content.composition_ms,
            is_key: frame.class != Class::Delta,
            data: content.data,
        });
    }

    /// The sample of a frame, if the segment has its track or may get it.
    fn take(&mut self, frame: &Frame, configs: &[Frame]) -> Option<(Medium, flv::Content)> {
        let medium = Medium::of(frame.kind).filter(|it| self.ids[*it] == track::id(frame))?;
        let may_grow = !self.segment.cut.is_settled() || self.purpose == Purpose::Recorded;
        if !self.wanted[medium] && !may_grow || !timeline::is_media(frame) {
            return None;
        }
        let mut content = track::sample(frame)?;
        if self.spans[medium].is_none() || self.described[medium].is_none() {
            // The bytes of a segment must not depend on what an edge knows of earlier ones.
            let first = Some(frame).filter(|frame| frame.class != Class::Delta);
            let known = self.described[medium].clone().filter(|_| first.is_none());
            let own = known.or_else(|| Track::of(configs, (frame.kind, self.ids[medium]), first));
            if own.is_some() {
                (self.wanted[medium], self.described[medium]) = (true, own);
                self.renew_tracks();
            }
        }
        // Only key frames may describe the track.
        let is_known = self.segment.cut.layout.is_some() && frame.class == Class::Delta;
        let is_known = is_known && self.wanted[medium] && track::is_carried(frame.codec);
        let is_packed = self.described[medium].is_some() || is_known;
        if is_packed && medium == Medium::Video {
            content.data = self.leading.join(frame.codec, content.data)?;
        }
        is_packed.then_some((medium, content))
    }

    fn renew_tracks(&mut self) {
        let is_described = |it: Medium| self.described[it].is_some() == self.wanted[it];
        let known = self.segment.tracks.take();
        if Medium::BOTH.into_iter().all(is_described) {
            let known = known.filter(|it| it.each == self.described && it.numbers == self.numbers);
            let has_mp3 = self.segment.cut.layout.is_some_and(|layout| layout.has_mp3);
            let new = || Tracks::new(self.described.clone(), self.numbers, has_mp3).map(Arc::new);
            if let Some(tracks) = known.or_else(new) {
                self.segment.set_tracks(tracks);
            }
        }
    }

    /// Gives up the tracks that still lack a description.
    pub(crate) fn keep_described(&mut self) {
        self.wanted = Both(self.described.0.each_ref().map(Option::is_some));
        self.renew_tracks();
    }

    /// The track at whose frames parts begin.
    fn lead(&self) -> Medium {
        match self.wanted[Medium::Video] {
            true => Medium::Video,
            false => Medium::Audio,
        }
    }

    /// How far the segment has come with a frame, if a part may begin there.
    fn position(&self, medium: Medium, time: u64) -> Option<u64> {
        let layout = self.segment.cut.layout;
        let is_beside = self.purpose == Purpose::Live && medium == Medium::Audio;
        if medium != self.lead() {
            None
        } else if is_beside && layout.is_some_and(|layout| layout.is_led_by_video) {
            // The next boundary is on the clock of video that HLS cannot carry.
            let passed = time.saturating_sub(self.spans[medium].map_or(time, |(first, _)| first));
            (passed < TARGET_MS - EARLY_MS).then_some(self.time + passed)
        } else {
            Some(time.min(self.latest()))
        }
    }

    /// The end of the segment, at the latest.
    fn latest(&self) -> u64 {
        match self.purpose {
            Purpose::Live => self.time + self.segment.cut.limit_ms(),
            Purpose::Recorded => u64::MAX,
        }
    }

    fn ends_before(&self, position: u64) -> bool {
        let samples = &self.draft.samples[self.lead()];
        let began = match self.purpose {
            Purpose::Live => self.began,
            Purpose::Recorded => samples.first().map_or(position, |first| first.time),
        };
        let passed = position.saturating_sub(began);
        // The next frame probably comes after the same pause.
        let pause = samples
            .last()
            .map_or(0, |it| position.saturating_sub(it.time));
        let is_enough = self.purpose == Purpose::Recorded || passed >= PART_MIN_MS;
        passed >= PART_MS || is_enough && passed + pause > PART_MAX_MS
    }

    /// Finishes parts of the usual length until the rest up to `end` fits into one. A pause is divided only when it is
    /// over: browsers drop the video that follows a frame whose duration was too short.
    fn divide(&mut self, end: u64, shown_until: u64) {
        while self.purpose == Purpose::Live && end > self.began + PART_MAX_MS {
            let draft = self.draft.take_first(PART_MS);
            self.finish(draft, self.began + PART_MS, shown_until);
        }
    }

    fn finish(&mut self, draft: Draft, end: u64, shown_until: u64) {
        let end = end.max(self.began + 1);
        let audio = self.described[Medium::Audio].as_ref();
        let part = draft.finish((end - self.began, shown_until), self.numbers, audio);
        if let Some(mut part) = part {
            if let Some(tracks) = &self.segment.tracks {
                part.convert(tracks);
                // Its tracks are final.
                part.draft
                    .take_if(|_| self.purpose == Purpose::Live && self.segment.cut.is_settled());
            }
            self.segment.parts.push(part);
        }
        self.began = end;
    }

    /// The segment ends at a point that does not follow from the frames.
    pub(crate) fn truncate(&mut self) {
        let truncated = Truncated {
            part: self.segment.parts.len(),
            last: self.last,
        };
        self.segment.truncated = Some(truncated);
    }

    /// The finished segment; `None` if players could not use it.
    pub(crate) fn close(mut self, end: End) -> Option<Segment> {
        let (end, shown_until) = match end {
            End::Boundary { time, shown_until } => (time.0, shown_until.0),
            End::LastFrame => self.last_frame_ends(None)?,
            End::Pause(end) => self.last_frame_ends(Some(end.0))?,
        };
        let shown_until = shown_until.max(self.complete_audio().unwrap_or_default());
        let end = end.min(self.latest());
        self.divide(end, shown_until);
        let draft = std::mem::take(&mut self.draft);
        self.finish(draft, end, shown_until);
        Some(self.segment).filter(|segment| segment.tracks.is_some())
    }

    /// Where the segment ends, and its last video frame, if no frame follows. `None` if it has no frames.
    fn last_frame_ends(&mut self, paused_until: Option<u64>) -> Option<(u64, u64)> {
        let lead = self.lead();
        let samples = &self.draft.samples[lead];
        let (Some(first), Some(last)) = (samples.first(), samples.last()) else {
            let (first, newest) = self.spans[lead.other()]?;
            let end = newest.min(self.time + newest.saturating_sub(first));
            return Some((end, end));
        };
        let steps = (samples.len() as u64 - 1).max(1);
        let (last, usual) = (
            last.time,
            (last.time.saturating_sub(first.time) / steps).max(1),
        );
        let step = self.segment.cut.step_ms().filter(|_| lead == Medium::Video);
        let end = match paused_until {
            Some(end) if samples.len() == 1 || end > last + 2 * usual + PART_MS => end,
            None if samples.len() == 1 => last + step.unwrap_or(usual),
            Some(_) | None => last + usual,
        };
        // Audio may go on after the last video frame.
        let audio = self.spans[Medium::Audio].filter(|_| self.purpose == Purpose::Live);
        let outlasting = audio
            .map(|(_, newest)| newest)
            .filter(|it| *it > end + OUTLASTS_MS);
        let end = outlasting.unwrap_or(end);
        Some((self.position(lead, end).unwrap_or(self.began), end))
    }
}
