//! Renditions with built-in rules.
//!
//! WebRTC viewers start two on demand: H.264 without B-frames, and Opus. Each has one track with the times of its source's timeline,
//! and no segments. A publish whose audio browsers cannot play starts the third, [`FOR_BROWSERS`].

use bytes::Bytes;
use model::{Class, FourCc, Frame, Kind, MediaTime, StreamKey};
use segment::aligner::composition;
use segment::inventory::Inventory;
use segment::timeline::is_media;

use crate::ladder::{Renditions, Rung};
use crate::transcoder::Outputs;
use crate::wire::JobId;
use crate::{About, Definition, Rule};

/// The track that is converted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Conversion {
    /// To H.264 without B-frames.
    Video,
    /// To Opus.
    Audio,
}

/// What one viewer needs of a stream, judged by the stream's frames.
#[derive(Debug, Default)]
pub struct Needs {
    /// The codecs that the viewer has offered for video and for audio. A list is empty if the viewer does not want the track.
    offered: [Vec<FourCc>; 2],
    /// The codecs of the stream's video and audio, once a frame has shown them.
    codecs: [Option<FourCc>; 2],
    video_config: Bytes,
    /// The presentation time of the last video frame.
    shown: i64,
    video_frames: usize,
    is_reordered: bool,
    /// The audio has a configuration of Opus with more channels than WebRTC carries.
    is_surround: bool,
}

/// The rule that makes the rendition [`CONVERTED`](crate::ladder::CONVERTED) for HLS: the source's video with AAC in stereo.
pub const FOR_BROWSERS: &str = "browsers.aac";

const H264: FourCc = FourCc(*b"avc1");
const OPUS: FourCc = FourCc(*b"Opus");

/// Larger video is scaled down.
const SIDE_MAX: u16 = 1_080;

/// A stream with B-frames usually has one among this many frames.
const FRAMES_TO_JUDGE: usize = 8;

/// A longer step back is a change of the clock.
const REORDERED_MS_MAX: i64 = 1_000;

impl Conversion {
    /// Both.
    pub const ALL: [Self; 2] = [Self::Video, Self::Audio];

    /// The name of its rule, and of its rendition. No other rendition can have a dot.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Video => "webrtc.h264",
            Self::Audio => "webrtc.opus",
        }
    }

    /// The conversion with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.name() == name)
    }

    /// The kind of its frames.
    #[must_use]
    pub const fn kind(self) -> Kind {
        match self {
            Self::Video => Kind::Video,
            Self::Audio => Kind::Audio,
        }
    }

    /// Its job for a stream.
    #[must_use]
    pub fn job(self, stream: &StreamKey) -> JobId {
        JobId {
            rule: self.name().to_owned(),
            stream: stream.source().path(),
        }
    }
}

/// Whether a rule with this name is built in.
#[must_use]
pub fn is_built_in(name: &str) -> bool {
    name == FOR_BROWSERS || Conversion::named(name).is_some()
}

/// The built-in rule with this name.
#[must_use]
pub fn rule(name: &str) -> Option<Rule> {
    is_built_in(name).then_some(())?;
    let kind = crate::Kind::Conversion;
    let rungs = (name == Conversion::Video.name()).then(|| rung((SIDE_MAX * 16 / 9, SIDE_MAX)));
    let about = About {
        kind,
        streams: crate::Streams::all(),
        on_demand: true,
        needs_ffmpeg: true,
        renditions: Renditions {
            rungs: rungs.into_iter().collect(),
            ..Renditions::default()
        },
        ..About::exchange(name, "")
    };
    Some(Rule {
        about,
        endpoints: Vec::new(),
        definition: Definition {
            name: name.to_owned(),
            kind,
            ..Definition::default()
        },
    })
}

/// What a transcoder makes of a source for [`Conversion::Video`].
#[must_use]
pub fn outputs(source: &Inventory) -> Outputs {
    let video = source.main(Kind::Video);
    let size = video.map(|it| source.shape(it).unwrap_or((640, 360)));
    Outputs {
        rungs: size.map(rung).into_iter().collect(),
        converts: false,
        is_for_webrtc: size.is_some(),
    }
}

/// 720p gets 2.3 Mbit/s, and 1080p 4.6 Mbit/s.
fn rung(size: (u16, u16)) -> Rung {
    let name = Some(Conversion::Video.name().to_owned());
    let mut rung = Rung::new(name, size.0.min(size.1).min(SIDE_MAX), 0);
    let (width, height) = rung.size(size);
    rung.bitrate = 450_000 + 2 * u64::from(width) * u64::from(height);
    rung
}

impl Needs {
    /// For a viewer who has offered these codecs.
    #[must_use]
    pub fn new(video: Vec<FourCc>, audio: Vec<FourCc>) -> Self {
        Self {
            offered: [video, audio],
            ..Self::default()
        }
    }

    /// Takes the stream's next frame.
    pub fn note(&mut self, frame: &Frame, time: MediaTime) {
        let is_config = frame.class == Class::Config && frame.slot.0 == 0;
        if frame.kind == Kind::Data || frame.codec == FourCc::NONE || !is_config && !is_media(frame)
        {
            return;
        }
        self.codecs[usize::from(frame.kind == Kind::Audio)] = Some(frame.codec);
        if frame.kind == Kind::Audio {
            if is_config || frame.codec != OPUS {
                // The number of channels is byte 9 of the header (RFC 7845, 5.1).
                let head = flv::content(Kind::Audio, &frame.payload);
                let channels = head.and_then(|it| it.data.get(9).copied());
                self.is_surround = frame.codec == OPUS && channels > Some(2);
            }
            return;
        }
        if is_config {
            // Another encoder, or other settings, get another chance.
            self.is_reordered &= self.video_config == frame.payload;
            self.video_config = Bytes::copy_from_slice(&frame.payload);
            return;
        }
        let shown = time.0.cast_signed() + composition(frame);
        let back = self.shown - shown;
        self.is_reordered |= frame.class == Class::Delta && (1..REORDERED_MS_MAX).contains(&back);
        self.shown = shown;
        self.video_frames += 1;
    }

    /// Whether enough frames have passed to tell what the viewer needs.
    #[must_use]
    pub const fn is_settled(&self) -> bool {
        self.is_reordered || self.video_frames >= FRAMES_TO_JUDGE
    }

    /// The track without which the viewer has no use for the stream. `None` if the stream has no track that the viewer wants.
    #[must_use]
    pub fn main_track(&self) -> Option<Conversion> {
        (Conversion::ALL.into_iter()).find(|it| self.codec(*it).is_some())
    }

    /// Whether the viewer gets the stream's own frames of this kind.
    #[must_use]
    pub fn passes(&self, kind: Kind) -> bool {
        let own = Conversion::ALL.into_iter().find(|it| it.kind() == kind);
        own.is_some_and(|it| self.codec(it).is_some() && !self.lacks(it))
    }

    /// Whether the viewer wants a track of the stream, and cannot play it as it is.
    #[must_use]
    pub fn lacks(&self, track: Conversion) -> bool {
        self.codec(track).is_some_and(|codec| {
            !self.offered[track as usize].contains(&codec)
                || track == Conversion::Video && self.is_reordered
                || track == Conversion::Audio && self.is_surround
        })
    }

    /// Whether the viewer can play what a transcoder makes.
    #[must_use]
    pub fn takes_h264(&self) -> bool {
        self.offered[0].contains(&H264)
    }

    /// The viewer takes no other video codecs than these from now on.
    pub fn keep_to(&mut self, codecs: &[FourCc]) {
        self.offered[0].retain(|it| codecs.contains(it));
    }

    /// Why a conversion of a [lacking](Self::lacks) track would not help.
    #[must_use]
    pub fn obstacle(&self, track: Conversion) -> Option<&'static str> {
        match (track, &self.codec(track)?.0) {
            (Conversion::Video, _) if !self.takes_h264() => Some("the viewer does not offer H.264"),
            (Conversion::Audio, b"lpcm" | b"adpc" | b"nmos" | b"spex") => {
                Some("this codec is not converted")
            }
            _ => None,
        }
    }

    /// Whether the viewer has neither the stream's video codec nor H.264. No usual setting of the encoder or the server helps then.
    #[must_use]
    pub fn is_viewers_fault(&self, track: Conversion) -> bool {
        let is_unknown = |codec| !self.offered[0].contains(&codec);
        track == Conversion::Video
            && !self.takes_h264()
            && self.codec(track).is_some_and(is_unknown)
    }

    /// Why a track is [lacking](Self::lacks), and the setting of the encoder that avoids it.
    #[must_use]
    pub fn explain(&self, track: Conversion) -> String {
        let codec = flv::codec_name(self.codec(track).unwrap_or(FourCc::NONE));
        match track {
            Conversion::Video if self.is_viewers_fault(track) => {
                format!("The video is {codec}, and the viewer has no H.264 for WebRTC. Use another protocol.")
            }
            Conversion::Video if self.is_reordered => {
                "The video has B-frames, which WebRTC cannot play. Turn them off; in OBS, add the x264 option bframes=0.".to_owned()
            }
            Conversion::Video => {
                format!("The viewer cannot play {codec}. Set the encoder to H.264 without B-frames.")
            }
            Conversion::Audio if self.is_surround => {
                "The audio has more than two channels. Set the encoder to stereo.".to_owned()
            }
            Conversion::Audio => {
                format!("The audio is {codec}, and WebRTC needs Opus. Set the encoder to Opus.")
            }
        }
    }

    /// The stream's codec of a track that the viewer wants.
    fn codec(&self, track: Conversion) -> Option<FourCc> {
        self.codecs[track as usize].filter(|_| !self.offered[track as usize].is_empty())
    }
}
