//! Makes renditions of a stream with the help of FFmpeg.
//!
//! ```text
//!  source ─┬─▶ main video, and audio that HLS cannot carry ─▶ FFmpeg ─┬─▶ Aligner ─▶ 720p
//!          └─▶ stamps, data, and other audio ─────────────────────────┴─▶ Aligner ─▶ 480p
//! ```
//!
//! FFmpeg reads the times of the source's timeline, so it never sees a jump. Each encoded frame gets the decoding time of
//! the source's frame with the same index, which gives a rendition the source's parts as well as its segments.
//!
//! The machine outlasts FFmpeg. The next process decodes from the last key frame on, and encodes from the first missing
//! frame on. When the source changes its size or its look, one process finishes the old frames and another one follows.
//!
//! If the source may have B-frames, FFmpeg keeps its last frames until more follow, so renditions of slides lag by a slide or two.

mod order;
mod start;
mod supervision;

use std::collections::VecDeque;

use bytes::{BufMut as _, Bytes, BytesMut};
use flv::file::{Tag, Writer};
use model::{Class, Frame, Kind, MediaTime};
use segment::aligner::{Aligner, Selection, Take, composition};
use segment::inventory::Inventory;
use segment::timeline::{self, is_media};

use self::order::Order;
pub use self::start::{Start, inventory};
pub use self::supervision::{BEHIND_MS, FrameLimit, Watchdog};
use crate::ffmpeg::{Source, Video};
use crate::ladder::{CONVERTED, Renditions, Rung};

/// What is made of a source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outputs {
    /// The transcoded renditions.
    pub rungs: Vec<Rung>,
    /// Whether audio is converted: for the rungs, and for the rendition [`CONVERTED`].
    pub converts: bool,
    /// The one rung is a [conversion](crate::conversion): video alone, from the live point on, with a key frame every 2 s.
    pub is_for_webrtc: bool,
}

/// See the [module](self).
///
/// 1. [`Self::begin_process`] for each FFmpeg, then write [`Self::take_input`] to it.
/// 2. [`Self::push`] the frames of the source from a [`Start`] on, while it [wants frames](Self::wants_frames).
/// 3. [`Self::handle_output`] for what FFmpeg writes, and publish what [`Self::poll`] returns.
#[derive(Debug)]
pub struct Transcoder {
    outputs: Outputs,
    /// The tracks at the newest frame, and the video that the process is set up for.
    tracks: Inventory,
    source: Source,
    renditions: Vec<Rendition>,
    timeline: timeline::Reader,
    /// What is added to times of the timeline for FFmpeg.
    offset: Option<i64>,
    newest: u64,
    frame_rate: u64,
    /// See [`Self::write`].
    any_audio: Option<Bytes>,
    /// Whether this process has had a frame.
    has_frame: bool,
    /// The video that the next process must decode: a configuration, and frames from a key frame on.
    video: VecDeque<Frame>,
    video_bytes: usize,
    /// Whether FFmpeg has had a key frame.
    has_key: bool,
    /// The audio that is not converted yet, and the time of the last converted frame.
    audio: VecDeque<Frame>,
    converted: Option<u64>,
    input: BytesMut,
}

#[derive(Debug)]
struct Rendition {
    order: Order,
    pending: VecDeque<Pending>,
    /// The presentation time of the newest encoded frame.
    done: Option<i64>,
}

/// A frame of the source without an encoded one.
#[derive(Clone, Copy, Debug)]
struct Pending {
    /// Its decoding time.
    time: u64,
    /// Its presentation time.
    shown: i64,
    is_key: bool,
    /// Its [orientation](segment::sei::orientation), which encoders do not pass on.
    orientation: Option<[u8; 11]>,
}

/// The time of FFmpeg's first frame. Encoders begin somewhat before their input.
const FIRST_MS: i64 = 10_000;

/// FFmpeg fills a gap of this length with silence exactly. It ignores short ones.
const LEAD_MS: i64 = 1_000;

/// FFmpeg writes times of 31 bits.
const LAST_MS: i64 = i32::MAX as i64 - 3_600_000;

/// Frames of a kind that FFmpeg may be behind. Further ones wait in the stream's backlog.
const PENDING_MAX: usize = 150;

/// Frames of a kind that FFmpeg keeps until more follow.
const KEPT_MAX: usize = 8;

/// The aligner waits this long, in the time of the source, for the frames that FFmpeg keeps.
const SPARSE_MS: u64 = 1_500;

/// Video that is kept for the next process. After that it begins at the next key frame.
const REPLAY_BYTES: usize = 32 << 20;

impl Outputs {
    /// The rungs of an earlier attempt, as far as the rule still has them.
    #[must_use]
    pub fn with_rungs(rule: &Renditions, names: &[String]) -> Self {
        let all = rule.all_rungs();
        let named = |name: &String| all.iter().find(|it| it.name == *name).cloned();
        Self {
            rungs: names.iter().filter_map(named).collect(),
            ..Self::default()
        }
    }

    /// What a rule makes of a source. These rungs stay, because players do not read the multivariant playlist again.
    #[must_use]
    pub fn for_source(&self, rule: &Renditions, source: &Inventory) -> Self {
        let mut rungs = self.rungs.clone();
        rungs.retain(|_| source.main(Kind::Video).is_some());
        rungs.extend(
            rule.rungs_for(source)
                .into_iter()
                .filter(|it| !self.rungs.contains(it)),
        );
        Self {
            rungs,
            converts: rule.converts(source),
            is_for_webrtc: false,
        }
    }

    /// The names of the renditions, in the order of [`Transcoder::poll`].
    #[must_use]
    pub fn names(&self) -> Vec<&str> {
        let rungs = self.rungs.iter().map(|it| it.name.as_str());
        rungs.chain(self.converts.then_some(CONVERTED)).collect()
    }
}

impl Transcoder {
    /// A transcoder for a source with these tracks.
    #[must_use]
    pub fn new(outputs: Outputs, source: &Inventory, start: &Start) -> Self {
        let audio = if outputs.converts {
            Take::Encoded
        } else {
            Take::Main
        };
        let videos = outputs
            .rungs
            .iter()
            .map(|_| Take::Encoded)
            .chain(outputs.converts.then_some(Take::Main));
        let renditions = videos.map(|video| Rendition {
            order: match outputs.is_for_webrtc {
                true => Order::Direct(VecDeque::new()),
                false => Order::Aligned(Box::new(Aligner::new(Selection { video, audio }, true))),
            },
            pending: VecDeque::new(),
            done: start.past.as_ref().map(|it| it.end),
        });
        let mut this = Self {
            tracks: source.clone(),
            source: Source::default(),
            renditions: renditions.collect(),
            outputs,
            timeline: timeline::Reader::default(),
            offset: start.past.as_ref().map(|it| FIRST_MS - it.start),
            newest: 0,
            frame_rate: start.frame_rate,
            any_audio: start.audio.clone(),
            has_frame: false,
            video: VecDeque::new(),
            video_bytes: 0,
            has_key: false,
            audio: VecDeque::new(),
            converted: None,
            input: BytesMut::new(),
        };
        let main = source.main(Kind::Video).map_or(0, |it| it.id);
        for config in &start.configs {
            this.tracks.note(config);
            for rendition in &mut this.renditions {
                rendition.order.push_source(config);
            }
            if config.kind == Kind::Video {
                this.video
                    .extend(flv::plain_track(config, main).map(std::borrow::Cow::into_owned));
            }
        }
        this.source = this.current();
        this
    }

    /// Call it before a segment boundary is pushed. Returns whether the video has another size or look from there on.
    /// The process must then finish, and the boundary is the first frame for the next one.
    pub fn reshape(&mut self) -> bool {
        let current = self.current();
        if self.outputs.rungs.is_empty() || current.size.is_none() || current == self.source {
            return false;
        }
        self.source = current;
        self.forget(self.video.len());
        true
    }

    /// Whether the process has had a frame.
    #[must_use]
    pub const fn has_frame(&self) -> bool {
        self.has_frame
    }

    fn current(&self) -> Source {
        let video = self.tracks.main(Kind::Video);
        Source {
            size: video.and_then(|it| self.tracks.shape(it)),
            look: video.map(|it| it.look).unwrap_or_default(),
            has_aspect: self.tracks.has_aspect(),
        }
    }

    /// A process begins. Returns its video outputs and the frame rate, for [`crate::ffmpeg::transcode`].
    pub fn begin_process(&mut self) -> (Vec<Video>, u64) {
        let has_video = !self.outputs.rungs.is_empty();
        self.input = Writer::header(self.outputs.converts, has_video).into();
        self.has_frame = false;
        let mut replay: Vec<Frame> = self.video.iter().filter(|_| has_video).cloned().collect();
        self.has_key = replay.iter().any(|it| it.class == Class::Key);
        replay.extend(self.audio.iter().cloned());
        // Stable, and a configuration stays before the frames that follow it.
        let mut time = 0;
        let mut replay: Vec<_> = replay
            .iter()
            .map(|it| {
                time = if it.class == Class::Config {
                    time
                } else {
                    it.time.0
                };
                (time, it)
            })
            .collect();
        replay.sort_by_key(|(time, _)| *time);
        for (time, frame) in replay {
            self.write(frame, time);
        }
        let offset = self.offset.unwrap_or_default();
        let videos = self
            .outputs
            .rungs
            .iter()
            .zip(&self.renditions)
            .map(|(rung, it)| Video {
                size: self.source.size.map(|size| rung.size(size)),
                source: self.source,
                height: rung.height,
                bitrate: rung.bitrate,
                is_for_webrtc: self.outputs.is_for_webrtc,
                from_ms: it
                    .done
                    .map_or(0, |done| (done + offset + 1).max(0).cast_unsigned()),
            });
        (videos.collect(), self.frame_rate)
    }

    /// Takes the next frame of the source.
    pub fn push(&mut self, frame: &Frame) {
        for rendition in &mut self.renditions {
            rendition.order.push_source(frame);
        }
        self.tracks.note(frame);
        let time = self.timeline.place(frame);
        self.offset.get_or_insert(FIRST_MS - time.0.cast_signed());
        let is_wanted = match frame.kind {
            Kind::Video => {
                !self.outputs.rungs.is_empty() && (is_media(frame) || frame.class == Class::Config)
            }
            Kind::Audio => self.outputs.converts && is_media(frame),
            Kind::Data => false,
        };
        let plain = (is_wanted && self.timeline.is_main(frame))
            .then(|| flv::plain_track(frame, segment::track_id(frame)));
        let Some(plain) = plain.flatten() else { return };
        if is_media(frame) {
            self.newest = self.newest.max(time.0);
        }
        let frame = Frame {
            time,
            ..plain.into_owned()
        };
        self.has_key |= frame.class == Class::Key;
        if frame.class == Class::Delta && !self.has_key {
            return;
        }
        self.write(
            &frame,
            if is_media(&frame) {
                time.0
            } else {
                self.newest
            },
        );
        if frame.kind == Kind::Audio {
            return self.audio.push_back(frame);
        }
        if is_media(&frame) && !segment::lacks_picture(&frame) {
            let is_key = frame.class == Class::Key;
            let pending = Pending {
                time: time.0,
                shown: shown(&frame),
                is_key,
                orientation: is_key.then(|| segment::sei::orientation(&frame)).flatten(),
            };
            for rendition in &mut self.renditions[..self.outputs.rungs.len()] {
                // FFmpeg only decodes the past of a conversion.
                if !self.outputs.is_for_webrtc || Some(pending.shown) > rendition.done {
                    rendition.pending.push_back(pending);
                }
            }
        }
        self.keep(frame);
    }

    /// What FFmpeg must read next.
    pub fn take_input(&mut self) -> Bytes {
        self.input.split().freeze()
    }

    /// FFmpeg has written a tag to the pipe with this index.
    pub fn handle_output(&mut self, pipe: usize, tag: Tag) {
        let time = (i64::from(tag.time) - self.offset.unwrap_or_default()).try_into();
        let frame = tag
            .kind()
            .and_then(|kind| flv::frame(kind, MediaTime(time.unwrap_or(0)), tag.payload).ok()?);
        let Some(frame) = frame.filter(|it| it.kind != Kind::Data) else {
            return;
        };
        if pipe < self.outputs.rungs.len() {
            let rendition = &mut self.renditions[pipe];
            let frame = if is_media(&frame) {
                rendition.retime(frame)
            } else {
                frame
            };
            return rendition.order.push_replacement(frame);
        }
        if is_media(&frame) {
            // A new process repeats some frames, and the encoder begins before the stream.
            if time.is_err() || Some(frame.time.0) <= self.converted {
                return;
            }
            self.converted = Some(frame.time.0);
            while self
                .audio
                .pop_front_if(|it| it.time <= frame.time)
                .is_some()
            {}
        }
        for rendition in &mut self.renditions {
            rendition.order.push_replacement(frame.clone());
        }
    }

    /// The next frame of the rendition with this index.
    pub fn poll(&mut self, index: usize) -> Option<Frame> {
        self.renditions.get_mut(index)?.order.poll()
    }

    /// The source has paused and FFmpeg has ended: what waits for it goes on.
    pub fn flush(&mut self) {
        let aligners = self
            .renditions
            .iter_mut()
            .filter_map(|it| it.order.aligner());
        aligners.for_each(Aligner::flush);
    }

    /// Whether FFmpeg keeps up.
    #[must_use]
    pub fn wants_frames(&self) -> bool {
        self.pending() < PENDING_MAX && self.input.len() < 1 << 20
    }

    /// Whether FFmpeg has so many frames that it must write some.
    #[must_use]
    pub fn expects_output(&self) -> bool {
        self.pending() > KEPT_MAX
    }

    /// Whether FFmpeg has a few video frames that are far apart, as when a job starts late on slides. [`Self::poll`] would
    /// take the older ones for lost, and put them into a later segment.
    #[must_use]
    pub fn awaits_sparse_frames(&self) -> bool {
        self.renditions.iter().any(|it| {
            let span = it.pending.front().zip(it.pending.back());
            it.pending.len() <= KEPT_MAX
                && span.is_some_and(|(old, new)| new.time > old.time + SPARSE_MS)
        })
    }

    /// Whether the times have become too great for FFmpeg, after 24 days. A new transcoder must go on.
    #[must_use]
    pub fn is_exhausted(&self) -> bool {
        self.newest.cast_signed() + self.offset.unwrap_or_default() > LAST_MS
    }

    /// How far the slowest rendition is behind the frames that were pushed.
    #[must_use]
    pub fn lag_ms(&self) -> u64 {
        self.renditions
            .iter()
            .map(|it| match (&it.order, it.pending.front()) {
                (Order::Aligned(aligner), _) => aligner.lag_ms(),
                (Order::Direct(_), oldest) => {
                    oldest.map_or(0, |it| self.newest.saturating_sub(it.time))
                }
            })
            .max()
            .unwrap_or_default()
    }

    fn pending(&self) -> usize {
        self.renditions
            .iter()
            .map(|it| it.pending.len())
            .fold(self.audio.len(), usize::max)
    }

    /// FFmpeg finds only the tracks that it has met up to the first frame. So audio that it converts must come first: if
    /// necessary a frame from elsewhere, so early that its output is dropped.
    fn write(&mut self, frame: &Frame, placed: u64) {
        let time = self
            .offset
            .map_or(0, |offset| placed.cast_signed() + offset);
        let is_first = is_media(frame) && !std::mem::replace(&mut self.has_frame, true);
        if is_first
            && frame.kind == Kind::Video
            && self.outputs.converts
            && let Some(audio) = self.any_audio.clone()
        {
            self.write_tag(
                Kind::Audio,
                u32::try_from(time - LEAD_MS).unwrap_or_default(),
                &audio,
            );
            self.converted = self.converted.max(placed.checked_sub(1));
        }
        let reordered = segment::sei::before_slices(frame);
        self.write_tag(
            frame.kind,
            u32::try_from(time).unwrap_or_default(),
            reordered.as_deref().unwrap_or(&frame.payload),
        );
    }

    fn write_tag(&mut self, kind: Kind, time: u32, payload: &[u8]) {
        if let Ok((front, back)) = Writer::around(flv::type_id(kind), time, payload.len()) {
            [&front[..], payload, &back]
                .into_iter()
                .for_each(|it| self.input.put_slice(it));
        }
    }

    /// Keeps a video frame for the next process, and drops those before the last key frame that all renditions have reached.
    fn keep(&mut self, frame: Frame) {
        let is_key = frame.class == Class::Key;
        if frame.class == Class::Delta && self.video.iter().all(|it| it.class == Class::Config) {
            return;
        }
        self.video_bytes += frame.payload.len();
        self.video.push_back(frame);
        let rungs = &self.renditions[..self.outputs.rungs.len()];
        let done = rungs.iter().map(|it| it.done).min().flatten();
        let is_reached = |it: &Frame| it.class == Class::Key && Some(shown(it)) <= done;
        let first = match self.video_bytes > REPLAY_BYTES {
            true => Some(self.video.len()),
            false => is_key
                .then(|| self.video.iter().rposition(is_reached))
                .flatten(),
        };
        if let Some(first) = first {
            self.forget(first);
        }
    }

    /// Drops the kept video frames before this index, except the configuration that is in force there.
    fn forget(&mut self, first: usize) {
        let config = self
            .video
            .drain(..first)
            .rfind(|it| it.class == Class::Config && it.slot.0 == 0);
        if let Some(config) = config {
            self.video.push_front(config);
        }
        self.video_bytes = self.video.iter().map(|it| it.payload.len()).sum();
    }
}

impl Rendition {
    /// Gives an encoded frame the decoding time of the source's next frame. Key frames make up for frames that the decoder
    /// has dropped.
    fn retime(&mut self, frame: Frame) -> Frame {
        let shown = shown(&frame);
        self.done = self.done.max(Some(shown));
        let is_reached = |it: &Pending| it.is_key && it.shown.abs_diff(shown) <= 1;
        let reached = (frame.class == Class::Key).then(|| self.pending.iter().position(is_reached));
        self.pending.drain(..reached.flatten().unwrap_or(0));
        let is_due = |it: &Pending| !it.is_key || it.shown <= shown + 1;
        // In an open group of pictures, frames follow their key frame and are shown before it. The encoder has them first.
        if let [key, leading, ..] = self.pending.make_contiguous()
            && !is_due(key)
            && leading.shown < key.shown
        {
            std::mem::swap(&mut key.time, &mut leading.time);
            std::mem::swap(key, leading);
        }
        let next = self.pending.pop_front_if(|it| is_due(it));
        // Only H.264 in its classic form is rewritten; other encoders keep their own times.
        let Some(Pending {
            time, orientation, ..
        }) = next.filter(|_| matches!(frame.payload[..], [0x17 | 0x27, 1, _, _, _, ..]))
        else {
            return frame;
        };
        let mut payload = BytesMut::from(frame.payload);
        if let Some(unit) = orientation {
            // SEI must follow an access unit delimiter.
            let has_delimiter = matches!(payload[5..], [0, 0, 0, 2, 9, _, ..]);
            let slices = payload.split_off(if has_delimiter { 11 } else { 5 });
            payload.put_slice(&unit);
            payload.put_slice(&slices);
        }
        payload[2..5].copy_from_slice(&(shown - time.cast_signed()).to_be_bytes()[5..]);
        Frame {
            time: MediaTime(time),
            payload: payload.freeze(),
            ..frame
        }
    }
}

fn shown(frame: &Frame) -> i64 {
    frame.time.0.cast_signed() + composition(frame)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decoding_times_increase_across_an_open_group_of_pictures() {
        let source = [(0, 80), (40, 200), (80, 120), (120, 160), (160, 240)];
        let pending = source.map(|(time, shown)| Pending {
            time,
            shown,
            is_key: shown == 200,
            orientation: None,
        });
        let mut rendition = Rendition {
            order: Order::Aligned(Box::new(Aligner::new(Selection::default(), true))),
            pending: pending.into(),
            done: None,
        };
        let times = [80, 120, 160, 200, 240].map(|time| {
            let payload: &[u8] = if time == 200 {
                b"\x17\x01\0\0\0key"
            } else {
                b"\x27\x01\0\0\0delta"
            };
            let frame = flv::frame(Kind::Video, MediaTime(time), payload.into());
            let frame = rendition.retime(frame.unwrap().unwrap());
            (frame.time.0, shown(&frame))
        });
        assert_eq!(
            times,
            [(0, 80), (40, 120), (80, 160), (120, 200), (160, 240)]
        );
    }
}
