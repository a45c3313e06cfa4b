//! The properties that a fallback shares with the encoder, and how they are measured.

use media::{Configs, Limits};
use model::{Class, Frame, Kind};
use segment::timeline::is_media;
use serde::{Deserialize, Serialize};

/// Milliseconds of media that are measured. Timestamps in milliseconds tell 29.97 from 30 frames per second only after this time.
const MEASURED_MS: u64 = 2_000;
/// The usual frame rates, in frames per 1,000 s. A measurement within 3 % of one is that rate.
const RATES: [u32; 8] = [
    23_976, 24_000, 25_000, 29_970, 30_000, 50_000, 59_940, 60_000,
];

/// The main tracks of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Format {
    /// `None` without video.
    pub video: Option<Video>,
    /// `None` without audio.
    pub audio: Option<Audio>,
}

/// A video track.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Video {
    /// The FourCC of its codec.
    pub codec: [u8; 4],
    /// Width and height.
    pub size: (u16, u16),
    /// Frames per 1,000 s.
    pub rate: u32,
}

/// An audio track.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Audio {
    /// The FourCC of its codec.
    pub codec: [u8; 4],
    /// Samples per second.
    pub rate: u32,
    /// The number of channels.
    pub channels: u16,
}

/// Finds the format of one publish or one file.
#[derive(Debug, Default)]
pub(super) struct Meter {
    configs: Configs,
    video: Option<Video>,
    audio: Option<Audio>,
    video_times: Span,
    audio_times: Span,
}

/// The first frames of a track, until they cover [`MEASURED_MS`].
#[derive(Clone, Copy, Debug, Default)]
struct Span {
    first: u64,
    last: u64,
    frames: u64,
}

impl Video {
    /// Stands in for properties that the frames do not reveal.
    const USUAL: Self = Self {
        codec: *b"avc1",
        size: (1_280, 720),
        rate: 30_000,
    };
}

impl Audio {
    const USUAL: Self = Self {
        codec: *b"mp4a",
        rate: 48_000,
        channels: 2,
    };
}

impl Format {
    pub(super) const USUAL: Self = Self {
        video: Some(Video::USUAL),
        audio: Some(Audio::USUAL),
    };

    /// Whether media of this format can follow media of the other one as it is.
    #[must_use]
    pub fn suits(&self, other: &Self) -> bool {
        let is_like = |(own, other): (Video, Video)| {
            (own.codec, own.size) == (other.codec, other.size)
                && own.rate.abs_diff(other.rate) <= own.rate / 100
        };
        self.audio == other.audio
            && (self.video == other.video || self.video.zip(other.video).is_some_and(is_like))
    }

    /// The same with H.264 and AAC, which every supported FFmpeg can write.
    #[must_use]
    pub fn with_usual_codecs(self) -> Self {
        Self {
            video: self.video.map(|it| Video {
                codec: Video::USUAL.codec,
                ..it
            }),
            audio: self.audio.map(|it| Audio {
                codec: Audio::USUAL.codec,
                ..it
            }),
        }
    }
}

impl Span {
    fn note(&mut self, time: u64) {
        if self.is_complete() {
            return;
        }
        // A gap or a step back says nothing about the rate.
        if self.frames == 0 || !(self.last..=self.last + 2 * MEASURED_MS).contains(&time) {
            (self.first, self.frames) = (time, 0);
        }
        (self.last, self.frames) = (time, self.frames + 1);
    }

    const fn is_complete(self) -> bool {
        self.last - self.first >= MEASURED_MS
    }

    fn rate(self) -> Option<u32> {
        let measured =
            (self.frames.checked_sub(1)? * 1_000_000).checked_div(self.last - self.first)?;
        let measured = u32::try_from(measured.clamp(1_000, 120_000)).ok()?;
        let nearest = RATES.into_iter().min_by_key(|it| it.abs_diff(measured));
        let usual = nearest.filter(|it| it.abs_diff(measured) <= it * 3 / 100);
        Some(usual.unwrap_or((measured + 500) / 1_000 * 1_000))
    }
}

impl Meter {
    pub(super) fn note(&mut self, frame: &Frame) {
        if frame.kind == Kind::Data || segment::track_id(frame) != 0 {
            return;
        }
        if frame.class == Class::Config {
            if self
                .configs
                .frames()
                .iter()
                .all(|it| it.payload != frame.payload)
            {
                self.configs.note(frame, &Limits::DEFAULT);
                match frame.kind == Kind::Video {
                    true => (self.video, self.video_times) = Default::default(),
                    false => (self.audio, self.audio_times) = Default::default(),
                }
            }
        } else if frame.kind == Kind::Video && !self.video_times.is_complete() && is_media(frame) {
            self.video_times.note(frame.time.0);
            if self.video.is_none() || frame.class == Class::Key {
                let size = segment::picture_size(self.configs.frames(), frame);
                let size = size
                    .and_then(|(width, height)| width.try_into().ok().zip(height.try_into().ok()));
                self.video = Some(Video {
                    codec: frame.codec.0,
                    size: size.unwrap_or(Video::USUAL.size),
                    ..Video::USUAL
                });
            }
        } else if frame.kind == Kind::Audio && !self.audio_times.is_complete() && is_media(frame) {
            self.audio_times.note(frame.time.0);
            if self.audio.is_none() {
                let found = segment::format::audio(self.configs.frames(), frame);
                self.audio = Some(found.map_or(Audio::USUAL, |(rate, channels)| Audio {
                    codec: frame.codec.0,
                    rate,
                    channels,
                }));
            }
        }
    }

    /// Whether more frames would not change the format, unless a track begins or changes.
    pub(super) const fn is_complete(&self) -> bool {
        match self.video {
            Some(_) => self.video_times.is_complete(),
            None => self.audio_times.is_complete(),
        }
    }

    /// `None` before the first video or audio frame.
    pub(super) fn format(&self) -> Option<Format> {
        let video = self.video.map(|it| Video {
            rate: self.video_times.rate().unwrap_or(it.rate),
            ..it
        });
        (video.is_some() || self.audio.is_some()).then_some(Format {
            video,
            audio: self.audio,
        })
    }
}
