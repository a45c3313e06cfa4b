//! Whether browsers can play a publish, judged by its configurations and the kind of its key frames.
//!
//! HLS carries more than Chromium decodes. Playlists order the audio tracks by this verdict, and operators get its causes.

use flv::TrackList;
use flv::aac::{self, Adts};
use flv::nal::{self, Unit};
use model::{Class, Frame, Kind};

/// Why browsers cannot play a track that HLS carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// AC-3 or E-AC-3, which only some systems decode.
    Dolby,
    /// MPEG audio of layer II, which FLV labels as MP3.
    Mp2,
    /// AAC with the channel configuration 0, whose layout is in a program config element.
    AacLayout,
    /// H.264 whose key frames are not IDR pictures. A viewer who comes late has no frame at which decoding surely begins.
    OpenGop,
}

/// Follows the frames of one publish.
#[derive(Clone, Debug, Default)]
pub struct Verdict {
    list: TrackList,
    /// The audio tracks that a frame or a configuration has described.
    audio: Vec<(flv::Track, Option<Obstacle>)>,
    /// One bit for each of the last 8 key frames of the main video track, set if the frame begins an open GOP.
    open_gops: u8,
    has_open_gops: bool,
}

/// Open GOPs among the last 8 that are an obstacle. A single one may be a splice.
const OPEN_GOPS_MIN: u32 = 2;

/// The type of the NAL units of an IDR picture (H.264, table 7-1).
const IDR: u8 = 5;

impl Obstacle {
    /// The kind of the track, and a sentence with the setting of the encoder that avoids the obstacle.
    #[must_use]
    pub const fn explain(self) -> (&'static str, &'static str) {
        match self {
            Self::Dolby => (
                "audio",
                "Most browsers cannot play AC-3 or E-AC-3; set the encoder's first audio track to AAC.",
            ),
            Self::Mp2 => (
                "audio",
                "Browsers cannot play MP2; set the encoder's first audio track to AAC.",
            ),
            Self::AacLayout => (
                "audio",
                "Chromium cannot play AAC whose channel layout is in a program config element; set the encoder's first \
                 audio track to stereo or standard 5.1 (in FFmpeg, -ac 2).",
            ),
            Self::OpenGop => (
                "video",
                "The key frames are not IDR frames, so browsers that join later may show no video; set the encoder to \
                 closed GOPs without intra refresh (in x264, open-gop=0).",
            ),
        }
    }
}

impl Verdict {
    /// Looks at the next frame, or at a configuration in force.
    pub fn note(&mut self, frame: &Frame) {
        if self.list.note(frame) {
            let tracks = self.list.tracks();
            self.audio.retain(|(it, _)| tracks.contains(it));
        }
        match (frame.kind, frame.class) {
            (Kind::Video, Class::Key) => self.note_key_frame(frame),
            (Kind::Audio, Class::Config | Class::Audio) => self.note_audio(frame),
            _ => {}
        }
    }

    /// The obstacle of the audio track with this ID.
    #[must_use]
    pub fn of_audio(&self, id: u8) -> Option<Obstacle> {
        self.audio.iter().find(|(it, _)| it.id == id)?.1
    }

    /// The obstacles of the main tracks. FLV players and recordings get those, even if live HLS has a better audio track.
    pub fn obstacles(&self) -> impl Iterator<Item = Obstacle> + use<> {
        let audio = self.main(Kind::Audio).and_then(|it| self.of_audio(it.id));
        let video = self.has_open_gops.then_some(Obstacle::OpenGop);
        video.into_iter().chain(audio)
    }

    /// Whether the publish has audio, and browsers can play none of its audio tracks.
    #[must_use]
    pub fn needs_conversion(&self) -> bool {
        !self.audio.is_empty() && self.audio.iter().all(|(_, obstacle)| obstacle.is_some())
    }

    fn main(&self, kind: Kind) -> Option<&flv::Track> {
        self.list.tracks().iter().find(|it| it.kind == kind)
    }

    fn note_key_frame(&mut self, frame: &Frame) {
        let main = self.main(Kind::Video);
        let Some(own) = main.and_then(|it| flv::plain_track(frame, it.id)) else {
            return;
        };
        let content = flv::content(Kind::Video, &own.payload).filter(|_| own.codec.0 == *b"avc1");
        let is_open = content.is_some_and(|it| {
            matches!(nal::leading(own.codec, &it.data).last(), Some(Unit::Slice(kind, _)) if kind != IDR)
        });
        self.open_gops = self.open_gops << 1 | u8::from(is_open);
        // An encoder that mixes both kinds must not begin and end a problem again and again.
        let least = if self.has_open_gops { 1 } else { OPEN_GOPS_MIN };
        self.has_open_gops = self.open_gops.count_ones() >= least;
    }

    fn note_audio(&mut self, frame: &Frame) {
        let is_config = frame.class == Class::Config;
        for track in self.list.tracks() {
            let is_known = self.audio.iter().any(|(it, _)| it == track);
            if track.kind != Kind::Audio || is_known && !is_config {
                continue;
            }
            let own = flv::plain_track(frame, track.id);
            // A channel map is a configuration too, but has no content.
            let Some(content) = own.and_then(|it| flv::content(Kind::Audio, &it.payload)) else {
                continue;
            };
            self.audio.retain(|(it, _)| it != track);
            let obstacle = audio_obstacle(track, &content.data, is_config);
            self.audio.push((*track, obstacle));
        }
    }
}

/// `data` is a configuration or a frame of the track.
fn audio_obstacle(track: &flv::Track, data: &[u8], is_config: bool) -> Option<Obstacle> {
    match (&track.codec.0, data) {
        (b"ac-3" | b"ec-3", _) => Some(Obstacle::Dolby),
        (b".mp3", [0xff, second, ..]) if second & 0xe6 == 0xe4 => Some(Obstacle::Mp2),
        (b"mp4a", _) => {
            let format = match Adts::read(data) {
                Some(header) => aac::Format::read(&header.config),
                None => aac::Format::read(data).filter(|_| is_config),
            };
            (format?.channels == 0).then_some(Obstacle::AacLayout)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use model::MediaTime;

    use super::*;

    const CLOSED: &[u8] = b"\x17\x01\0\0\0\0\0\0\x03\x65\x88\x84";
    const OPEN: &[u8] = b"\x17\x01\0\0\0\0\0\0\x03\x41\x88\x84";

    fn after(verdict: &mut Verdict, kind: Kind, payload: &'static [u8]) -> Vec<Obstacle> {
        let frame = flv::frame(kind, MediaTime(0), Bytes::from_static(payload));
        verdict.note(&frame.unwrap().unwrap());
        verdict.obstacles().collect()
    }

    #[test]
    fn one_open_gop_is_no_obstacle_and_the_obstacle_ends_after_eight_closed_ones() {
        let mut verdict = Verdict::default();
        let mut key = |payload| after(&mut verdict, Kind::Video, payload);
        assert_eq!([key(CLOSED), key(OPEN), key(CLOSED)].concat(), []);
        for payload in [OPEN].into_iter().chain([CLOSED; 7]) {
            assert_eq!(key(payload), [Obstacle::OpenGop]);
        }
        assert_eq!(key(CLOSED), []);
    }

    #[test]
    fn the_verdict_follows_the_codec_and_the_configuration_of_the_audio() {
        let mut verdict = Verdict::default();
        for (payload, expected) in [
            (&b"\x91ec-3\x0b\x77"[..], Some(Obstacle::Dolby)),
            // A raw frame is no configuration.
            (b"\xaf\x01\x12\0", None),
            (b"\xaf\0\x12\0", Some(Obstacle::AacLayout)),
            (b"\xaf\x01raw", Some(Obstacle::AacLayout)),
            (b"\xaf\0\x12\x10", None),
            (b"\x2f\xff\xfd\x90\0", Some(Obstacle::Mp2)),
            // ADTS without a configuration.
            (
                b"\xaf\x01\xff\xf1\x50\0\x01\x1f\xfc\0",
                Some(Obstacle::AacLayout),
            ),
            (b"\x2f\xff\xfb\x90\0", None),
        ] {
            let found = after(&mut verdict, Kind::Audio, payload);
            assert_eq!(found, expected.as_slice(), "{payload:x?}");
        }
    }
}
