//! Gives a WHEP viewer's frames their RTP timestamps.
//!
//! Each track maps the stream's times to the viewer's clock by the least delay that its frames have had. So the frames since the last
//! key frame, which a new viewer gets faster than they play, are stamped with the time at which they leave, and the viewer keeps no delay from them.
//! The tracks may come from different streams with different delays; sender reports align them.

use std::time::Duration;

use bytes::Bytes;
use model::{Class, FourCc, Frame, Kind, MediaTime};
use segment::{elementary, transport};

/// A track that is this much later than before has another clock, or has stalled. Its delay is measured anew.
const LATE_MS: i64 = 1_000;

/// Tracks whose delays differ by more have no common clock, as while the publisher changes.
const APART_MS: i64 = 2_000;

/// Audio timestamps count samples while they are this close to the stream's times.
const AUDIO_DRIFT_MS: i64 = 30;
const AUDIO_TICKS_PER_MS: i64 = 48;
const VIDEO_TICKS_PER_MS: i64 = 90;

/// The timestamps of one WHEP viewer. In all methods, `now` is the time since the session began.
#[derive(Debug, Default)]
pub struct Playout {
    /// The least delay that the frames of each track have had, video first: the send time minus the presentation time, in ms.
    delays: [Option<i64>; 2],
    config: Option<Frame>,
    /// Set from a key frame on. It has the parameter sets of H.264 and HEVC.
    video: Option<Option<transport::Video>>,
    last_video_ms: i64,
    next_audio_ticks: i64,
}

/// A frame for the viewer.
#[derive(Debug, PartialEq, Eq)]
pub struct Sample {
    /// The RTP timestamp, without its wraps.
    pub ticks: u64,
    /// How long ago the frame was due, on the clock that both tracks share.
    pub age: Duration,
    /// The codec's data, in the memory of the stream. [`Playout::for_rtp`] gives it the form that RTP needs.
    pub data: Bytes,
}

impl Playout {
    /// Takes the next frame of a track. Returns what the viewer gets of it.
    pub fn push(&mut self, frame: &Frame, time: MediaTime, now: Duration) -> Option<Sample> {
        if frame.class == Class::Config && frame.kind == Kind::Video && frame.slot.0 == 0 {
            self.config = Some(frame.clone());
        }
        if !segment::timeline::is_media(frame) {
            return None;
        }
        let content = elementary::sample(frame)?;
        if frame.kind == Kind::Video && !self.is_decodable(frame) {
            return None;
        }
        let data = content.data;
        let now_ms = i64::try_from(now.as_millis()).ok()?;
        let shown = time.0.cast_signed() + i64::from(content.composition_ms);
        let index = usize::from(frame.kind == Kind::Audio);
        let before = self.delays[index].filter(|it| now_ms - shown < it + LATE_MS);
        let delay = before.map_or(now_ms - shown, |it| it.min(now_ms - shown));
        self.delays[index] = Some(delay);
        let ticks = match frame.kind {
            Kind::Video => {
                self.last_video_ms = (shown + delay).max(self.last_video_ms + 1);
                self.last_video_ms * VIDEO_TICKS_PER_MS
            }
            Kind::Audio | Kind::Data => {
                let gained = before.map_or(0, |it| it - delay);
                self.audio_ticks(shown + delay, gained, &data)?
            }
        };
        let other = self.delays[1 - index].filter(|it| (it - delay).abs() <= APART_MS);
        let shared = other.map_or(delay, |it| it.min(delay));
        Some(Sample {
            ticks: ticks.try_into().ok()?,
            age: Duration::from_millis((now_ms - shown - shared).try_into().ok()?),
            data,
        })
    }

    /// Frames of this kind are missing, or come from another stream from now on.
    pub fn restart(&mut self, kind: Kind) {
        self.delays[usize::from(kind == Kind::Audio)] = None;
        if kind == Kind::Video {
            self.video = None;
        }
    }

    /// The `profile_idc` of H.264, or 0.
    #[must_use]
    pub fn profile(&self) -> u8 {
        let config = self.config.as_ref().filter(|it| it.codec.0 == *b"avc1");
        let record = config.and_then(|it| flv::content(Kind::Video, &it.payload));
        record.and_then(|it| it.data.get(1).copied()).unwrap_or(0)
    }

    /// Converts the data that [`Self::push`] has just returned for `frame` to the form of RTP. H.264 and HEVC get start codes, and
    /// parameter sets before each key frame.
    #[must_use]
    pub fn for_rtp(&self, frame: &Frame, data: &[u8]) -> Vec<u8> {
        match &self.video {
            Some(Some(video)) if has_units(frame) => {
                video.access_unit(data, frame.class == Class::Key)
            }
            Some(_) | None => data.to_vec(),
        }
    }

    /// Whether the viewer has had a key frame, and the parameter sets that the codec needs.
    fn is_decodable(&mut self, frame: &Frame) -> bool {
        if frame.class == Class::Key {
            let config = self.config.as_ref().filter(|it| it.codec == frame.codec);
            let described = transport::Video::new(config.cloned().as_slice(), frame);
            // Without a configuration, only some key frames may have the parameter sets.
            self.video = Some(described.or(self.video.take().flatten()));
        }
        (self.video.as_ref()).is_some_and(|it| it.is_some() || !has_units(frame))
    }

    /// `None` if the frame is dropped, because audio cannot be played faster. `gained` is how much the frame has lowered the delay.
    fn audio_ticks(&mut self, ms: i64, gained: i64, packet: &[u8]) -> Option<i64> {
        let len = i64::from(elementary::opus_samples(packet));
        let ahead = ms * AUDIO_TICKS_PER_MS - self.next_audio_ticks;
        let drift = AUDIO_DRIFT_MS * AUDIO_TICKS_PER_MS;
        if 2 * gained * AUDIO_TICKS_PER_MS > len || ahead < -drift {
            return None;
        }
        let ticks = self.next_audio_ticks + if ahead > drift { ahead } else { 0 };
        self.next_audio_ticks = ticks + len;
        Some(ticks)
    }
}

/// Whether the codec has NAL units.
fn has_units(frame: &Frame) -> bool {
    [FourCc(*b"avc1"), FourCc(*b"hvc1")].contains(&frame.codec)
}
