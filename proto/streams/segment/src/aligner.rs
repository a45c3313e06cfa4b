//! Makes a variant of a stream: other video or audio, within the segment boundaries of the source.
//!
//! ```text
//!  source ── stamps, audio, data, and a marker for each replaced frame ──┐
//!                                                                        ├─▶ frames and stamps of the variant
//!  another track, an encoder, or another publish ── replacements ────────┘
//! ```
//!
//! So all variants have the source's numbers, dates and discontinuities. The result depends on the order within each input,
//! and not on how the inputs alternate, unless a replacement is overdue. Its times are those of the source's
//! [timeline](crate::timeline).
//!
//! Each edge aligns the tracks of one publish itself, because the result depends only on the frames. FFmpeg's output and the arrival
//! of a second publish are not reproducible, so one worker aligns those and publishes the result.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use model::{Class, Frame, Kind, MediaTime};

use crate::cut::Cut;
use crate::limits::APART_MS;
use crate::mapping::{Both, Mapping, Medium, is_media};
use crate::silence::Silence;
use crate::timeline::Reader;
use crate::track;

/// Where a variant has its video or its audio from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Take {
    /// The source's main track.
    #[default]
    Main,
    /// Another track of the source.
    Track(u8),
    /// An encoder that has read the source, with the times of the timeline.
    Encoded,
    /// Another publish with the source's clock. Only for video.
    Published,
    /// The variant has none.
    Nothing,
}

/// What a variant consists of. The default is the source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Selection {
    /// Its video.
    pub video: Take,
    /// Its audio.
    pub audio: Take,
}

/// See the [module](self). Drain [`Self::poll`] after each push.
#[derive(Debug)]
pub struct Aligner {
    takes: Both<Take>,
    timeline: Reader,
    source: VecDeque<Held>,
    /// Markers in `source`.
    markers: Both<usize>,
    replacements: Both<VecDeque<Numbered>>,
    ready: VecDeque<Numbered>,
    /// The greatest time of the source.
    newest: u64,
    /// What makes the publisher's times of video those of the timeline, at the front of `source`.
    offset: i64,
    /// By how much the variant decodes its key frames later than the source.
    delay: i64,
    /// The last replacement was a key frame.
    is_after_key: bool,
    stage: Stage,
    is_flushing: bool,
    is_misaligned: bool,
}

/// A frame, and its number in the source or 0.
type Numbered = (u64, Frame);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The replacement of the first key frame may have come before the first frame that was seen.
    Joining,
    /// The variant begins at the next boundary.
    Ready,
    Running,
}

#[derive(Debug)]
struct Held {
    seq: u64,
    time: u64,
    /// The greatest time of the source when it came. Another track may be seconds ahead.
    came: u64,
    what: What,
}

#[derive(Debug)]
enum What {
    Frame(Frame),
    /// Stands for a frame that is replaced, with the presentation time if it is a key frame.
    Marker(Medium, Option<i64>),
    Cut(Cut),
    Shift(Mapping, Option<Silence>),
}

/// Key frames match if they are shown this close together. Muxers shift a stream by the delay of its B-frames.
const MATCH_MS: i64 = 100;

/// The same where every frame may be a key frame: less than half a frame.
const CLOSE_MATCH_MS: i64 = 5;

/// How far the source may be ahead of another track, and of another publish.
const TRACK_WAIT_MS: u64 = 2_000;
const PUBLISH_WAIT_MS: u64 = 5_000;

/// An encoder keeps its last frames until more follow. In a pause of their track, the rest goes on after this time.
const ENCODER_FRAMES: usize = 6;
const ENCODER_WAIT_MS: u64 = 1_500;

/// Frames that wait in each input, at most: it bounds a stream whose clock stands still.
const HELD_MAX: usize = 4_096;

impl Aligner {
    /// `is_whole` says that the replacements are complete from the first frame of the source on.
    #[must_use]
    pub fn new(selection: Selection, is_whole: bool) -> Self {
        let may_lack = matches!(selection.video, Take::Track(_) | Take::Published);
        Self {
            takes: Both([selection.video, selection.audio]),
            timeline: Reader::default(),
            source: VecDeque::new(),
            markers: Both::default(),
            replacements: Both::default(),
            ready: VecDeque::new(),
            newest: 0,
            offset: 0,
            delay: 0,
            is_after_key: false,
            stage: match may_lack && !is_whole {
                true => Stage::Joining,
                false => Stage::Ready,
            },
            is_flushing: false,
            is_misaligned: false,
        }
    }

    /// Takes the next frame of the source.
    pub fn push_source(&mut self, seq: u64, frame: &Frame) {
        self.is_flushing = false;
        let was_placed = self.timeline.ids().is_some();
        let time = self.timeline.place(frame).0;
        if !was_placed {
            // Before the first stamp, times are those of the publisher.
            self.newest = time;
        }
        let placed = |frame: &Frame| {
            What::Frame(Frame {
                time: MediaTime(time),
                ..frame.clone()
            })
        };
        let what = match Medium::of(frame.kind) {
            None if frame.class != Class::Cut => Some(placed(frame)),
            None => Cut::read(&frame.payload).map(What::Cut).or_else(|| {
                let mapping = Mapping::of_shift(&frame.payload)?;
                Some(What::Shift(mapping, Silence::read(frame)))
            }),
            Some(medium) => {
                let main = self.timeline.ids().unwrap_or_default()[medium];
                let is_main = track::id(frame) == main && is_media(frame);
                if is_main {
                    self.newest = self.newest.max(time);
                }
                let marker = is_main.then(|| {
                    let shown = time.cast_signed() + composition(frame);
                    What::Marker(medium, (frame.class == Class::Key).then_some(shown))
                });
                match (self.takes[medium], medium) {
                    (Take::Main, Medium::Video) => {
                        flv::plain_track(frame, main).map(|it| placed(&it))
                    }
                    (Take::Main, Medium::Audio) => Some(placed(frame)),
                    (Take::Track(id), Medium::Audio) => {
                        flv::plain_track(frame, id).map(|it| placed(&it))
                    }
                    (Take::Track(id), Medium::Video) => {
                        if let Some(own) = flv::plain_track(frame, id) {
                            self.queue(medium, (seq, own.into_owned()));
                        }
                        marker
                    }
                    (Take::Encoded | Take::Published, _) => marker,
                    (Take::Nothing, _) => None,
                }
            }
        };
        if let Some(what) = what {
            if let What::Marker(medium, _) = what {
                self.markers[medium] += 1;
            }
            self.source.push_back(Held {
                seq,
                time,
                came: self.newest.max(time),
                what,
            });
        }
    }

    /// Takes the next frame of an encoder, or of track 0 of another publish.
    pub fn push_replacement(&mut self, frame: Frame) {
        if let Some(medium) = Medium::of(frame.kind) {
            self.queue(medium, (0, frame));
        }
    }

    /// No more replacements will come for the frames that were pushed.
    pub const fn flush(&mut self) {
        self.is_flushing = true;
    }

    /// The next frame of the variant, with its number in the source.
    pub fn poll(&mut self) -> Option<(u64, Frame)> {
        while self.ready.is_empty() && self.step() {}
        self.ready.pop_front()
    }

    /// Whether the replacement had no key frame at the last segment boundary.
    #[must_use]
    pub const fn is_misaligned(&self) -> bool {
        self.is_misaligned
    }

    /// Milliseconds of the source that wait for replacements.
    #[must_use]
    pub fn lag_ms(&self) -> u64 {
        let oldest = self.source.front();
        oldest.map_or(0, |oldest| self.newest.saturating_sub(oldest.came))
    }

    fn queue(&mut self, medium: Medium, numbered: Numbered) {
        let queue = &mut self.replacements[medium];
        if queue.len() >= HELD_MAX {
            let oldest = queue.iter().position(|(_, it)| it.class != Class::Config);
            queue.remove(oldest.unwrap_or_default());
        }
        if is_media(&numbered.1) || numbered.1.class == Class::Config {
            queue.push_back(numbered);
        }
    }

    /// Passes on the oldest item of the source, and the replacements before it. Returns false if it must wait.
    fn step(&mut self) -> bool {
        let Some(held) = self.source.front() else {
            return false;
        };
        let (seq, time) = (held.seq, held.time);
        let is_done = match held.what {
            What::Frame(_) | What::Shift(..) => true,
            What::Marker(Medium::Audio, _) => self.pass_audio(time),
            What::Marker(Medium::Video, key) => self.pass_video(time, key),
            What::Cut(cut) => self.pass_cut(seq, time, cut),
        };
        match self.source.pop_front_if(|_| is_done).map(|held| held.what) {
            Some(What::Frame(frame)) => self.emit((seq, frame)),
            Some(What::Marker(medium, _)) => self.markers[medium] -= 1,
            Some(What::Shift(mapping, silence)) => {
                self.note_offset(&mapping);
                let silence = silence.filter(|_| self.has_main_audio(&mapping));
                let (mapping, time) = (self.adapt(mapping), MediaTime(time));
                let stamp = match silence {
                    Some(silence) => silence.stamp(&mapping, time),
                    None => mapping.frame(time),
                };
                self.emit((seq, stamp));
            }
            Some(What::Cut(_)) | None => {}
        }
        is_done
    }

    fn pass_audio(&mut self, until: u64) -> bool {
        while let Some((_, next)) = self.replacements[Medium::Audio].front() {
            if next.class != Class::Config && next.time.0 > until {
                return true;
            }
            if let Some(next) = self.replacements[Medium::Audio].pop_front() {
                self.emit(next);
            }
        }
        self.is_overdue(Medium::Audio)
    }

    /// `key` is the presentation time of the source's frame if that is a key frame.
    fn pass_video(&mut self, time: u64, key: Option<i64>) -> bool {
        while let Some(next) = self.next_video(time) {
            let (now, tolerance) = (time.cast_signed(), self.tolerance());
            let is_due = match (next.is_key, key) {
                (true, Some(shown)) => next.shown <= shown + tolerance,
                // It may belong after a boundary that is still to come.
                (true, None) => next.shown + tolerance < now,
                (false, _) => next.decoded <= now,
            };
            if !is_due {
                return true;
            }
            self.emit_video(next.decoded);
            if next.decoded >= now {
                return true;
            }
        }
        self.is_overdue(Medium::Video)
    }

    fn pass_cut(&mut self, seq: u64, time: u64, mut cut: Cut) -> bool {
        let mut is_start = self.stage == Stage::Ready;
        if let Some(layout) = &cut.layout {
            self.note_offset(&layout.mapping);
        }
        if !matches!(self.takes[Medium::Video], Take::Main | Take::Nothing) {
            let later = self.source.iter().skip(1);
            let first = later.map(|it| (it.time, &it.what)).find_map(|it| match it {
                (time, What::Marker(Medium::Video, key)) => Some(key.map(|shown| (time, shown))),
                (_, What::Cut(_)) => Some(None),
                (_, What::Marker(Medium::Audio, _) | What::Frame(_) | What::Shift(..)) => None,
            });
            let is_overdue = self.is_overdue(Medium::Video);
            match first {
                None if !is_overdue => return false,
                Some(Some(key)) => match self.pass_to_key(key) {
                    None if !is_overdue => return false,
                    Some(true) => is_start = true,
                    Some(false) | None => {
                        self.delay = 0;
                        let is_track = matches!(self.takes[Medium::Video], Take::Track(_));
                        if self.stage == Stage::Joining && is_track {
                            self.stage = Stage::Ready;
                        }
                    }
                },
                Some(None) | None => {
                    let before = (time.saturating_add_signed(self.delay)).saturating_sub(1);
                    if !self.pass_video(before, None) {
                        return false;
                    }
                }
            }
        }
        if is_start {
            self.stage = Stage::Running;
        }
        self.adapt_cut(&mut cut);
        self.emit((seq, cut.frame(MediaTime(time))));
        true
    }

    /// Passes on the video before the source's key frame. Returns whether a matching key frame is next; `None` if
    /// that is not known yet.
    fn pass_to_key(&mut self, (time, shown): (u64, i64)) -> Option<bool> {
        loop {
            let next = self.next_video(time)?;
            let (miss, tolerance) = (next.shown - shown, self.tolerance());
            if next.is_key && miss.abs() <= tolerance {
                (self.delay, self.is_misaligned) = (next.decoded - time.cast_signed(), false);
                return Some(true);
            }
            if miss > tolerance {
                self.is_misaligned = true;
                return Some(false);
            }
            self.emit_video(next.decoded);
        }
    }

    /// The times of the next video frame. Configurations before it are passed on.
    fn next_video(&mut self, now: u64) -> Option<Times> {
        let is_config = |(_, it): &mut Numbered| it.class == Class::Config;
        while let Some((seq, config)) = self.replacements[Medium::Video].pop_front_if(is_config) {
            let time = MediaTime(now);
            self.emit((seq, Frame { time, ..config }));
        }
        let (_, frame) = self.replacements[Medium::Video].front()?;
        let decoded = frame.time.0.cast_signed() + self.offset;
        // The publisher's clock jumps a few frames before or after the stamp that says so.
        let is_astray = self.stage == Stage::Running
            && self.takes[Medium::Video] != Take::Encoded
            && decoded.abs_diff(now.cast_signed()) >= APART_MS;
        let decoded = if is_astray {
            now.cast_signed()
        } else {
            decoded
        };
        Some(Times {
            decoded,
            shown: decoded + composition(frame),
            is_key: frame.class == Class::Key,
        })
    }

    fn emit_video(&mut self, decoded: i64) {
        if let Some((seq, frame)) = self.replacements[Medium::Video].pop_front() {
            self.is_after_key = frame.class == Class::Key;
            let time = MediaTime(decoded.try_into().unwrap_or_default());
            self.emit((seq, Frame { time, ..frame }));
        }
    }

    fn emit(&mut self, numbered: Numbered) {
        let is_kept = matches!(numbered.1.class, Class::Config | Class::Clear);
        if self.stage == Stage::Running || is_kept {
            self.ready.push_back(numbered);
        }
    }

    fn tolerance(&self) -> i64 {
        match self.is_after_key || self.takes[Medium::Video] == Take::Encoded {
            true => CLOSE_MATCH_MS,
            false => MATCH_MS,
        }
    }

    fn is_overdue(&self, medium: Medium) -> bool {
        let passed = self.lag_ms();
        let is_late = match self.takes[medium] {
            Take::Encoded => self.markers[medium] <= ENCODER_FRAMES && passed > ENCODER_WAIT_MS,
            Take::Published => passed > PUBLISH_WAIT_MS,
            Take::Main | Take::Track(_) | Take::Nothing => passed > TRACK_WAIT_MS,
        };
        is_late || self.is_flushing || self.source.len() > HELD_MAX
    }

    fn note_offset(&mut self, mapping: &Mapping) {
        if self.takes[Medium::Video] != Take::Encoded {
            self.offset = mapping.offsets[Medium::Video];
        }
    }

    fn has_main_audio(&self, mapping: &Mapping) -> bool {
        [Take::Main, Take::Track(mapping.ids[Medium::Audio])].contains(&self.takes[Medium::Audio])
    }

    /// The mapping for frames that are on the timeline already, and are track 0 unless they are the source's audio.
    fn adapt(&self, mut mapping: Mapping) -> Mapping {
        if self.takes[Medium::Video] != Take::Main {
            mapping.clear_floor(Medium::Video);
        }
        if !self.has_main_audio(&mapping) {
            mapping.clear_floor(Medium::Audio);
        }
        if self.takes[Medium::Audio] != Take::Main {
            mapping.ids[Medium::Audio] = 0;
        }
        mapping.ids[Medium::Video] = 0;
        mapping.offsets = Both::default();
        mapping
    }

    fn adapt_cut(&self, cut: &mut Cut) {
        let Some(layout) = &mut cut.layout else {
            return;
        };
        for time in [&mut layout.time, &mut layout.shown_until] {
            time.0 = time.0.saturating_add_signed(self.delay);
        }
        if !self.has_main_audio(&layout.mapping) {
            layout.has[Medium::Audio] = self.takes[Medium::Audio] != Take::Nothing;
            layout.has_mp3 = false;
        }
        match self.takes[Medium::Video] {
            Take::Main => {}
            Take::Nothing => (layout.has[Medium::Video], layout.is_audio_first) = (false, true),
            Take::Track(_) | Take::Encoded | Take::Published => {
                layout.has[Medium::Video] = layout.is_led_by_video;
                layout.is_audio_first = false;
            }
        }
        layout.mapping = self.adapt(layout.mapping);
    }
}

/// Of a video frame, on the timeline.
#[derive(Clone, Copy)]
struct Times {
    decoded: i64,
    shown: i64,
    is_key: bool,
}

/// Milliseconds from decoding a frame to showing it.
#[must_use]
pub fn composition(frame: &Frame) -> i64 {
    let content =
        (frame.kind == Kind::Video).then(|| flv::first_content(frame.kind, &frame.payload));
    content.flatten().map_or(0, |it| it.composition_ms.into())
}
