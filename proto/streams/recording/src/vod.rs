//! MP4 and FLV files that people have, as recordings.
//!
//! ```text
//!  moov of an MP4 file ─▶ mp4::read ─┐
//!                                    ├▶ VOD file ─▶ Segments, and their bytes
//!  all of an FLV file ─▶ flv::Scan ──┘
//! ```
//!
//! A VOD file knows where each frame is in its file. A [`Segment`] is made of these frames whenever it is read, so nothing is
//! copied. Its name depends on the file alone: every origin that has the same file has the same segments.

pub mod flv;
pub mod mp4;
mod samples;

use std::io;
use std::ops::Range;
use std::sync::Arc;

use ::flv::frame;
use bytes::{Bytes, BytesMut};
use media::{Configs, Limits};
use model::{Class, Epoch, Frame, Kind, MediaTime, RecordMode};
use segment::limits::PAUSE_MS;
use segment::{Cut, silence};

use self::samples::{Before, Sample, Samples};
use crate::limits::{SEGMENT_BYTES_MAX, SEGMENT_MS_MAX, VOD_BYTES_MAX, VOD_SEGMENT_MS};
use crate::segment_name::Segment;
use crate::span::Span;
use crate::writer::{EMPTY, encode, length};

/// The application whose streams are VOD files.
pub const APP: &str = "vod";

/// A file that can be played.
#[derive(Clone, Debug, Default)]
pub struct VodFile {
    forms: Vec<Form>,
    samples: Samples,
    parts: Vec<Part>,
    /// What cannot be played of it.
    missing: Vec<String>,
}

/// A segment, whose frames are numbered as the samples are.
#[derive(Clone, Debug)]
struct Part {
    segment: Segment,
    in_force: Arc<[Frame]>,
    /// Where its frames are in `samples`.
    place: usize,
    /// The stamp that names its tracks.
    cut: Option<Cut>,
    /// The pauses of its audio.
    silent: Box<[Range<u64>]>,
}

impl Part {
    fn stamps(&self) -> impl Iterator<Item = Frame> {
        let time = self.segment.time;
        let silent = self.silent.iter().map(move |it| silence::stored(it, time));
        silent.chain(self.cut.map(|cut| cut.frame(time)))
    }
}

/// How frames become messages.
#[derive(Clone, Debug)]
struct Form {
    kind: Kind,
    /// What stands before a key frame, and before others.
    heads: [Vec<u8>; 2],
    has_composition: bool,
}

/// Why a file cannot be played.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unplayable {
    /// It is neither MP4 nor FLV.
    #[error("the file is neither MP4 nor FLV")]
    Format,
    /// An MP4 file without its index: it is not complete.
    #[error("the file has no index (moov): it is not complete")]
    NoIndex,
    /// The index is damaged.
    #[error("the index of the file is damaged")]
    Damaged,
    /// Its frames are encrypted.
    #[error("the file is encrypted")]
    Encrypted,
    /// It has tracks, but none that players know.
    #[error("players do not know its codecs: {}", .0.join(", "))]
    Codecs(Vec<String>),
    /// It has neither pictures nor sound.
    #[error("the file has neither pictures nor sound")]
    Empty,
    /// Its index takes more than [`VOD_BYTES_MAX`].
    #[error("the file is too long: its index takes more than {} MiB", VOD_BYTES_MAX >> 20)]
    TooLong,
    /// It uses a feature of its format that cannot be honoured. The text says which.
    #[error("{0}; encode the file again, for example with FFmpeg")]
    Unsupported(&'static str),
}

impl VodFile {
    /// Its segments.
    pub fn segments(&self) -> impl Iterator<Item = Segment> {
        self.parts.iter().map(|part| part.segment)
    }

    /// What cannot be played of it: names of codecs.
    #[must_use]
    pub fn missing(&self) -> &[String] {
        &self.missing
    }

    /// Bytes in memory.
    #[must_use]
    pub const fn weight(&self) -> usize {
        self.samples.len() + self.parts.len() * size_of::<Part>()
    }

    /// The part of the VOD file's file that a segment is made of; `None` if it is not of this VOD file.
    #[must_use]
    pub fn range(&self, segment: &Segment) -> Option<Range<u64>> {
        let range = |sample: Sample| sample.at..sample.at + u64::from(sample.len);
        let ranges = self.samples(self.part(segment)?).map(range);
        ranges.reduce(|all, it| all.start.min(it.start)..all.end.max(it.end))
    }

    /// The file of a segment; `None` if it is not of this VOD file. `read` returns so many bytes of the VOD file's file, from an
    /// offset on.
    ///
    /// # Errors
    /// Those of `read`, or the file has changed.
    pub fn file(
        &self,
        segment: &Segment,
        mut read: impl FnMut(u64, usize) -> io::Result<BytesMut>,
    ) -> io::Result<Option<Vec<Bytes>>> {
        let Some(part) = self.part(segment) else {
            return Ok(None);
        };
        let mut frames = Vec::new();
        for sample in self.samples(part) {
            let data = read(sample.at, sample.len as usize)?;
            frames.extend(self.frame(&sample, data));
        }
        let in_force: Vec<Frame> = part.in_force.iter().cloned().chain(part.stamps()).collect();
        let (data, bytes) = encode(&in_force, &frames);
        if bytes != segment.bytes {
            let changed = "the file has changed while it was read";
            return Err(io::Error::new(io::ErrorKind::InvalidData, changed));
        }
        Ok(Some(data))
    }

    fn part(&self, segment: &Segment) -> Option<&Part> {
        let before = |part: &Part| part.segment.first < segment.first;
        let part = self.parts.get(self.parts.partition_point(before))?;
        (part.segment == *segment).then_some(part)
    }

    fn samples(&self, part: &Part) -> impl Iterator<Item = Sample> {
        let count = part.segment.next - part.segment.first;
        let samples = self.samples.from(part.place);
        samples.take(usize::try_from(count).unwrap_or(usize::MAX))
    }

    fn frame(&self, sample: &Sample, data: BytesMut) -> Option<Frame> {
        let form = self.forms.get(usize::from(sample.form & !DELTA))?;
        let head = &form.heads[usize::from(sample.form & DELTA != 0)];
        let payload = if head.is_empty() {
            data.freeze()
        } else {
            let mut payload = BytesMut::with_capacity(head.len() + 3 + data.len());
            payload.extend_from_slice(head);
            if form.has_composition {
                payload.extend_from_slice(&sample.composition.to_be_bytes()[1..]);
            }
            payload.extend_from_slice(&data);
            payload.freeze()
        };
        let time = MediaTime(sample.time.into());
        frame(form.kind, time, payload).ok().flatten()
    }
}

/// In `Sample::form`: it depends on other frames.
const DELTA: u8 = 0x80;

/// Milliseconds of an audio frame at the usual sample rates.
const AUDIO_FRAME_MS: u64 = 22;

/// Cuts a VOD file into segments.
#[derive(Debug, Default)]
struct Editor {
    vod: VodFile,
    configs: Configs,
    open: Option<Open>,
    /// The number of the next frame, and what it differs from.
    next: u64,
    before: Before,
    /// The file has a video track, which may begin late.
    has_pictures: bool,
    /// The time of the last video frame.
    video: Option<MediaTime>,
    /// Its distance from the one before.
    step_ms: Option<u64>,
    /// The time of the last audio frame.
    audio: Option<MediaTime>,
    /// Where the last pause of audio ends, so far.
    silent_until: u64,
    /// A configuration has changed with this frame.
    is_changed: bool,
    /// The last cut, if the file has the stamps of a publish, and whether a segment begins with the next frame.
    cut: Option<(Cut, bool)>,
    discontinuity: u64,
    /// Milliseconds of all segments.
    duration_ms: u64,
}

#[derive(Debug)]
struct Open {
    first: u64,
    place: usize,
    time: MediaTime,
    in_force: Arc<[Frame]>,
    span: Span,
    bytes: u64,
    /// The last cut before one of its frames.
    cut: Option<Cut>,
    silent: Vec<Range<u64>>,
}

/// What the editor must know of a frame.
struct Shot<'a> {
    kind: Kind,
    class: Class,
    /// Bytes in the file of a segment.
    bytes: u64,
    /// The frame, if it is a configuration.
    config: Option<&'a Frame>,
}

impl Editor {
    /// An HLS segment begins with the next frame. From now on, recording segments begin only at such cuts.
    fn handle_cut(&mut self, cut: Cut) {
        let begins = self.cut.is_some_and(|(_, begins)| begins) || cut.is_major();
        self.cut = Some((cut, begins));
    }

    /// Audio pauses at these times.
    fn handle_silence(&mut self, times: Range<u64>) {
        self.silent_until = times.end;
        let Some(open) = &mut self.open else { return };
        match open.silent.last_mut() {
            Some(last) if last.end == times.start => last.end = times.end,
            Some(_) | None => open.silent.push(times),
        }
    }

    /// Finds the pauses of audio in a file without cuts, whose frames are in the order of their times.
    fn find_silence(&mut self, time: MediaTime) {
        if let Some(audio) = self.audio.filter(|_| self.video.is_some())
            && time.0 >= audio.0 + PAUSE_MS
            && time.0 > self.silent_until
        {
            self.handle_silence(self.silent_until.max(audio.0 + AUDIO_FRAME_MS)..time.0);
        }
    }

    /// Whether a segment begins with a frame of a file without cuts. Counts changed configurations.
    fn begins_at(&mut self, time: MediaTime, shot: &Shot<'_>) -> bool {
        let is_changed = shot.config.is_some_and(|new| {
            let mut known = self.configs.frames().iter();
            let same = known.find(|old| (old.kind, old.slot) == (new.kind, new.slot));
            new.kind != Kind::Data && same.is_some_and(|old| old.payload != new.payload)
        });
        let passed = |since: MediaTime| time.0.saturating_sub(since.0);
        // A pause of one track stays within a segment if it can: browsers stall at one that lacks a track.
        let began = self.open.as_ref().map(|open| open.time);
        let video = self.video.or(began.filter(|_| self.has_pictures));
        let can_begin = match shot.class {
            Class::Key => self.audio.is_none_or(|audio| {
                passed(audio) < PAUSE_MS || began.is_some_and(|it| passed(it) >= SEGMENT_MS_MAX)
            }),
            Class::Audio => video.is_none_or(|video| passed(video) >= SEGMENT_MS_MAX),
            Class::Config | Class::Clear | Class::Delta | Class::Data | Class::Cut => false,
        };
        let is_long = began.is_some_and(|began| passed(began) >= VOD_SEGMENT_MS);
        self.is_changed |= is_changed;
        is_changed || can_begin && is_long
    }

    fn push(&mut self, sample: Sample, shot: &Shot<'_>) -> Result<(), Unplayable> {
        if self.vod.weight() >= VOD_BYTES_MAX {
            return Err(Unplayable::TooLong);
        }
        let time = MediaTime(sample.time.into());
        let is_due = match &mut self.cut {
            Some((_, begins)) => std::mem::take(begins),
            None => {
                self.find_silence(time);
                self.begins_at(time, shot)
            }
        };
        match shot.class {
            Class::Key | Class::Delta => {
                let step = self
                    .video
                    .replace(time)
                    .map(|it| time.0.saturating_sub(it.0));
                self.step_ms = step.filter(|step| *step > 0).or(self.step_ms);
            }
            Class::Audio => self.audio = Some(time),
            Class::Config | Class::Clear | Class::Data | Class::Cut => {}
        }
        let begins = self.open.as_ref().is_none_or(|open| {
            let is_full = open.bytes + shot.bytes > SEGMENT_BYTES_MAX as u64;
            open.span.newest().is_some() && (is_due || is_full)
        });
        if begins {
            self.close(Some(time));
            self.discontinuity += u64::from(self.is_changed);
            let in_force = self.configs.frames().clone();
            self.before = Before::default();
            self.open = Some(Open {
                first: self.next,
                place: self.vod.samples.len(),
                time,
                bytes: EMPTY + in_force.iter().map(length).sum::<u64>(),
                in_force,
                span: Span::default(),
                cut: None,
                silent: Vec::new(),
            });
        }
        self.is_changed = false;
        if let Some(config) = shot.config {
            self.configs.note(config, &Limits::DEFAULT);
        }
        if let Some(open) = &mut self.open {
            open.span.note(shot.kind, shot.class, time);
            open.bytes += shot.bytes;
            open.cut = self.cut.map(|(cut, _)| cut);
            if self.vod.parts.is_empty() {
                open.time = open.span.earliest().unwrap_or(open.time);
            }
        }
        self.vod.samples.push(&mut self.before, &sample);
        self.next += 1;
        Ok(())
    }

    fn close(&mut self, next: Option<MediaTime>) {
        let Some(open) = self.open.take() else { return };
        let step_ms = self.step_ms;
        let Some(duration_ms) = open.span.duration_ms(open.time, next, step_ms) else {
            return;
        };
        let segment = Segment {
            // To be completed at the end.
            wall_ms: self.duration_ms,
            epoch: Epoch(0),
            first: open.first,
            next: self.next,
            time: open.time,
            duration_ms,
            discontinuity: open.cut.map_or(self.discontinuity, |cut| cut.discontinuity),
            bytes: open.bytes,
            mode: RecordMode::Replace,
        };
        self.duration_ms += duration_ms;
        self.vod.parts.push(Part {
            segment,
            in_force: open.in_force,
            place: open.place,
            cut: open.cut,
            silent: open.silent.into(),
        });
    }

    /// The VOD file of a file that was changed at this time: milliseconds since 1970. A newer file replaces an older one, as
    /// a newer recording would.
    fn finish(mut self, changed_ms: u64) -> Result<VodFile, Unplayable> {
        self.close(None);
        if self.vod.parts.is_empty() {
            return Err(Unplayable::Empty);
        }
        let began = changed_ms.saturating_sub(self.duration_ms).max(1);
        let (video, audio) = (self.video.map(|_| 0), self.audio.map(|_| 0));
        for part in &mut self.vod.parts {
            part.cut = part
                .cut
                .or(Some(Cut::of_file(video, audio, video.is_none())));
            part.segment.bytes += part.stamps().map(|it| length(&it)).sum::<u64>();
            part.segment.wall_ms += began;
            part.segment.epoch = Epoch(began);
        }
        Ok(self.vod)
    }
}
