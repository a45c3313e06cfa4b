//! Frames in memory, and their endless repetition.

use std::collections::VecDeque;
use std::sync::Arc;

use amf::Value;
use bytes::Bytes;
use model::{Class, Frame, Kind, MediaTime};
use segment::Presentation;
use segment::timeline::is_media;

use super::format::{Format, Meter};

/// Bytes of a clip in memory. Of a longer file, only the beginning is played.
pub const CLIP_BYTES_MAX: usize = 128 << 20;
/// The same in milliseconds. FFmpeg would fill a jump of a file's clock with frames.
const CLIP_MS_MAX: u64 = 3_600_000;
/// A shorter clip is repeated after this many milliseconds, which bounds the frames per second.
const PERIOD_MIN_MS: u64 = 200;
/// Audio that goes on for this many milliseconds after the video belongs to the clip. Less is the encoder's padding.
const OUTLASTS_MS: u64 = 200;

/// Key frames further apart, in milliseconds, make HLS segments longer than those of an encoder.
const KEY_FRAMES_APART_MS: u64 = 4_000;
/// Video frames further apart look like a stall to destinations.
const FRAMES_APART_MS: u64 = 1_000;

/// Collects the first video track and the first audio track of a file.
#[derive(Debug, Default)]
pub struct Collector {
    configs: Vec<Frame>,
    frames: Vec<Frame>,
    presentation: Presentation,
    bytes: usize,
}

/// Frames that begin with a key frame at the time 0.
#[derive(Debug)]
pub struct Clip {
    format: Format,
    pub(crate) presentation: Presentation,
    configs: Vec<Frame>,
    frames: Vec<Frame>,
    period_ms: u64,
    /// Microseconds from one audio frame to the next, or 0 if they are irregular.
    audio_step_us: u64,
}

/// Repeats a clip with times that go on.
#[derive(Debug)]
pub struct Loop {
    clip: Arc<Clip>,
    /// Replaces the clip at the end of the round.
    successor: Option<Arc<Clip>>,
    /// The configurations that are due, and all that are in force once those are sent.
    configs: VecDeque<Frame>,
    announced: Vec<Frame>,
    /// The H.264 configuration of the clip, if it travels in the key frames instead.
    inline: Option<Bytes>,
    next: usize,
    round_ms: u64,
    /// When the next audio frame is due. A round is no whole number of audio frames, and players hear gaps and overlaps.
    audio_us: u64,
}

impl Collector {
    /// Returns false, and leaves the frame out, if the clip ends before it: it is full, or the format changes.
    pub fn push(&mut self, frame: &Frame) -> bool {
        let is_metadata = (frame.kind, frame.class) == (Kind::Data, Class::Config)
            && frame.slot == flv::METADATA_SLOT;
        if is_metadata && self.frames.iter().all(|it| it.kind != Kind::Video) {
            self.presentation = Presentation::in_force(std::slice::from_ref(frame));
        }
        let Some(frame) = flv::Tracks::First
            .select(frame)
            .filter(|it| it.kind != Kind::Data)
        else {
            return true;
        };
        let bytes = frame.payload.len() + size_of::<Frame>();
        let is_late = self
            .frames
            .first()
            .is_some_and(|first| frame.time.0 > first.time.0 + CLIP_MS_MAX);
        if self.bytes + bytes > CLIP_BYTES_MAX || is_late {
            return false;
        }
        let list = if frame.class == Class::Config {
            match self
                .configs
                .iter()
                .find(|it| (it.kind, it.slot) == (frame.kind, frame.slot))
            {
                Some(known) => return known.payload == frame.payload,
                None => &mut self.configs,
            }
        } else if is_media(&frame) {
            &mut self.frames
        } else {
            return true;
        };
        // A slice would keep the buffer that it was read into.
        list.push(Frame {
            payload: Bytes::copy_from_slice(&frame.payload),
            ..frame.into_owned()
        });
        self.bytes += bytes;
        true
    }

    /// The memory of the frames so far.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// `None` if there is nothing that a decoder could begin with.
    #[must_use]
    pub fn finish(self) -> Option<Clip> {
        let Self {
            configs,
            mut frames,
            presentation,
            ..
        } = self;
        frames.sort_by_key(|frame| frame.time);
        let has_video = frames.iter().any(|it| it.kind == Kind::Video);
        let first = frames
            .iter()
            .position(|it| it.class == Class::Key || !has_video)?;
        frames.drain(..first);
        let start = frames.first()?.time.0;
        frames.iter_mut().for_each(|frame| frame.time.0 -= start);

        let times = |kind| -> Vec<u64> {
            frames
                .iter()
                .filter(|it| it.kind == kind)
                .map(|it| it.time.0)
                .collect()
        };
        let (video, audio) = (times(Kind::Video), times(Kind::Audio));
        let end = |times: &[u64]| {
            times
                .last()
                .map_or(0, |last| last + (step_us(times) / 1_000).max(1))
        };
        let outlasts = !has_video || end(&audio) > end(&video) + OUTLASTS_MS;
        let period_ms = end(if outlasts { &audio } else { &video }).max(PERIOD_MIN_MS);
        let is_regular = audio
            .windows(2)
            .all(|it| (it[1] - it[0]) * 1_000 < 2 * step_us(&audio));
        frames.retain(|frame| frame.time.0 < period_ms);

        let mut meter = Meter::default();
        configs
            .iter()
            .chain(&frames)
            .for_each(|frame| meter.note(frame));
        let format = meter.format()?;
        Some(Clip {
            format,
            presentation,
            configs: metadata(format).into_iter().chain(configs).collect(),
            frames,
            period_ms,
            audio_step_us: if is_regular { step_us(&audio) } else { 0 },
        })
    }
}

/// The mean distance between increasing times, in microseconds.
fn step_us(times: &[u64]) -> u64 {
    match times {
        [first, .., last] => (last - first) * 1_000 / (times.len() as u64 - 1),
        [] | [_] => 0,
    }
}

/// An `onMetaData` that replaces that of the encoder, and tells HLS which tracks to wait for.
fn metadata(format: Format) -> Option<Frame> {
    let id = |codec: [u8; 4]| match &codec {
        b"avc1" => 7.0,
        b"mp4a" => 10.0,
        b".mp3" => 2.0,
        _ => f64::from(u32::from_be_bytes(codec)),
    };
    let video = format.video.into_iter().flat_map(|it| {
        [
            ("width", it.size.0.into()),
            ("height", it.size.1.into()),
            ("framerate", f64::from(it.rate) / 1_000.0),
            ("videocodecid", id(it.codec)),
        ]
    });
    let audio = format.audio.into_iter().flat_map(|it| {
        [
            ("audiosamplerate", it.rate.into()),
            ("audiochannels", it.channels.into()),
            ("audiocodecid", id(it.codec)),
        ]
    });
    let fields = video
        .chain(audio)
        .map(|(name, value): (&str, f64)| (name, Value::Number(value)));
    let body = amf::amf0::write_all(&["onMetaData".into(), Value::ecma_array(fields)]).ok()?;
    flv::frame(Kind::Data, MediaTime(0), body).ok()?
}

impl Clip {
    /// The format of its frames.
    #[must_use]
    pub const fn format(&self) -> Format {
        self.format
    }

    /// Whether its video, if it has any, has frames and key frames as often as a live stream should, also from one round to the next.
    #[must_use]
    pub fn is_like_live(&self) -> bool {
        let is_even = |is_meant: fn(&Frame) -> bool, apart_ms| {
            let frames = self.frames.iter().filter(|it| is_meant(it));
            let times: Vec<_> = frames.map(|it| it.time.0).chain([self.period_ms]).collect();
            times.windows(2).all(|it| it[1] - it[0] <= apart_ms)
        };
        is_even(|it| it.class == Class::Key, KEY_FRAMES_APART_MS)
            && is_even(|it| it.kind == Kind::Video, FRAMES_APART_MS)
    }

    /// Whether its file rotates, flips or stretches the video. A live stream has no place for that, so the video must be encoded.
    #[must_use]
    pub fn is_transformed(&self) -> bool {
        let Presentation { matrix, aspect } = self.presentation;
        matrix.is_some() || aspect.is_some_and(|[wide, high]| wide != high)
    }

    pub(crate) const fn period_ms(&self) -> u64 {
        self.period_ms
    }

    /// The clip as a segment of HLS, if it has a codec of enhanced RTMP. FFmpeg 5.1 reads none of those from FLV.
    pub(crate) fn segment(&self) -> Option<segment::Whole> {
        let mut codecs = self.frames.iter().map(|it| it.codec);
        let is_carried = codecs.clone().all(segment::is_carried);
        let is_enhanced = codecs.any(|it| !matches!(&it.0, b"avc1" | b"mp4a" | b".mp3"));
        (is_carried && is_enhanced).then(|| segment::whole(&self.configs, &self.frames, None))?
    }

    /// The clip as an FLV file, in slices.
    pub(crate) fn flv(&self) -> impl Iterator<Item = Bytes> + Send {
        let header =
            flv::file::Writer::header(self.format.audio.is_some(), self.format.video.is_some());
        let configs = self.configs.iter().map(|it| (0, it));
        let frames = configs.chain(self.frames.iter().map(|it| (it.time.wire(), it)));
        let tags = frames.filter_map(|(time, it)| {
            flv::file::Writer::tag(flv::type_id(it.kind), time, &it.payload).ok()
        });
        std::iter::once(header).chain(tags)
    }
}

impl Loop {
    /// Begins at the time 0.
    #[must_use]
    pub fn new(clip: Arc<Clip>) -> Self {
        Self {
            configs: clip.configs.iter().cloned().collect(),
            announced: clip.configs.clone(),
            inline: None,
            clip,
            successor: None,
            next: 0,
            round_ms: 0,
            audio_us: 0,
        }
    }

    /// Plays another clip from the next round on.
    pub fn replace(&mut self, clip: Arc<Clip>) {
        self.successor = Some(clip).filter(|it| !Arc::ptr_eq(it, &self.clip));
    }

    /// The next frame that is due after so many milliseconds.
    pub fn poll(&mut self, elapsed_ms: u64) -> Option<Frame> {
        while self.round_ms <= elapsed_ms {
            if let Some(config) = self.configs.pop_front() {
                return Some(Frame {
                    time: MediaTime(self.round_ms),
                    ..config
                });
            }
            let Some(frame) = self.clip.frames.get(self.next) else {
                self.begin_round();
                continue;
            };
            let mut time = self.round_ms + frame.time.0;
            if time > elapsed_ms {
                break;
            }
            self.next += 1;
            let step = self.clip.audio_step_us;
            if frame.kind == Kind::Audio && step > 0 {
                if self.audio_us > time * 1_000 + step {
                    continue;
                } else if self.audio_us + 4 * step < time * 1_000 {
                    self.audio_us = time * 1_000;
                } else if self.audio_us + step < time * 1_000 {
                    // The audio is a little shorter than the round, so this frame is played twice.
                    self.next -= 1;
                }
                time = (self.audio_us + 500) / 1_000;
                self.audio_us += step;
            }
            let sets = self.inline.as_ref().filter(|_| frame.class == Class::Key);
            let whole = sets.and_then(|it| segment::with_parameter_sets(it, &frame.payload));
            return Some(Frame {
                time: MediaTime(time),
                payload: whole.unwrap_or_else(|| frame.payload.clone()),
                ..frame.clone()
            });
        }
        None
    }

    fn begin_round(&mut self) {
        (self.next, self.round_ms) = (0, self.round_ms + self.clip.period_ms);
        let Some(clip) = self.successor.take() else {
            return;
        };
        // A new configuration within a publish is a discontinuity in HLS, at which VLC 3 stops.
        let is_same_format = clip.format.suits(&self.clip.format);
        self.inline = None;
        for config in &clip.configs {
            let is_same_track = |it: &Frame| (it.kind, it.slot) == (config.kind, config.slot);
            let known = self.announced.iter().find(|it| is_same_track(it));
            match (known.map(|it| &it.payload[..]), &config.payload[..]) {
                (Some(known), new) if known == new => {}
                (Some([0x17, 0, ..]), [0x17, 0, ..]) if is_same_format => {
                    self.inline = Some(config.payload.clone());
                }
                // Further bytes of an AAC configuration only say that it has no extensions.
                (Some(known), new @ [0xaf, 0, _, _, ..])
                    if is_same_format && known.get(..4) == new.get(..4) => {}
                _ => {
                    self.announced.retain(|it| !is_same_track(it));
                    self.announced.push(config.clone());
                    self.configs.push_back(config.clone());
                }
            }
        }
        self.clip = clip;
    }
}
