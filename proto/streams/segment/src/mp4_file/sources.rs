//! Chooses the tracks of a stream that go into MP4 files, and describes their frames.

use std::fmt;
use std::sync::Arc;

use media::{Configs, Limits};
use model::{Class, FourCc, Frame, Kind};

use super::limits::OMITTED_MAX;
use super::{Excerpt, codecs};
use crate::pictureless::is_needless;
use crate::track::{self, Track, is_carried};

/// The index of the video track in arrays with both tracks, which is called its lane.
pub(super) const VIDEO: usize = 0;
pub(super) const AUDIO: usize = 1;

/// A track of the stream, as it is at some frame.
#[derive(Debug, PartialEq)]
pub(super) struct Source {
    pub(super) id: u8,
    pub(super) codec: FourCc,
    pub(super) track: Track,
}

/// A frame that MP4 can carry.
#[derive(Debug)]
pub(super) struct Sample {
    /// Its index in the excerpt.
    pub(super) index: usize,
    pub(super) lane: usize,
    pub(super) source: Arc<Source>,
    pub(super) ms: i64,
    pub(super) is_key: bool,
    pub(super) content: flv::Content,
}

/// Frames that MP4 files lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Omitted {
    /// Audio or video.
    pub kind: Kind,
    /// Their codec.
    pub codec: FourCc,
    /// The reason.
    pub why: Omission,
}

/// Why MP4 files lack frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Omission {
    /// MP4 cannot carry the codec.
    Codec,
    /// A file has one track of each kind, and this is another one, with this ID.
    Track(u8),
    /// Messages have several tracks, of which a file has the first.
    Bundled,
    /// No usable configuration precedes the frames.
    Configuration,
    /// The recording needs more than 1,000 files.
    Files,
}

/// ASCII without commas, so that an HTTP header can list several.
impl fmt::Display for Omitted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let codec = flv::codec_name(self.codec).replace(',', "?");
        let kind = match self.kind {
            Kind::Video => "video",
            Kind::Audio | Kind::Data => "audio",
        };
        match self.why {
            Omission::Codec => write!(f, "{kind} ({codec})"),
            Omission::Track(id) => write!(f, "{kind} track {id} ({codec})"),
            Omission::Bundled => write!(f, "further {kind} tracks"),
            Omission::Configuration => {
                write!(f, "{kind} frames without a configuration ({codec})")
            }
            Omission::Files => write!(f, "{kind} after too many changes ({codec})"),
        }
    }
}

/// The tracks at the newest frame.
#[derive(Clone, Debug, Default)]
pub(super) struct Sources {
    pub(super) current: [Option<Arc<Source>>; 2],
    /// Sorted.
    pub(super) omitted: Vec<Omitted>,
}

const fn lane(kind: Kind) -> Option<usize> {
    match kind {
        Kind::Video => Some(VIDEO),
        Kind::Audio => Some(AUDIO),
        Kind::Data => None,
    }
}

impl Sources {
    /// The frames of the chosen tracks. The others are noted as omitted.
    pub(super) fn read(&mut self, excerpt: &Excerpt<'_>) -> Vec<Sample> {
        let mut configs = Configs::new();
        for config in &excerpt.in_force {
            configs.note(config, &Limits::DEFAULT);
        }
        let chosen = [VIDEO, AUDIO].map(|lane| self.choose(lane, excerpt));
        let (mut is_stale, mut fingerprints) = ([true; 2], [None; 2]);
        let mut samples = Vec::with_capacity(excerpt.frames.len());
        for (index, &(frame, ms)) in excerpt.frames.iter().enumerate() {
            if matches!(frame.class, Class::Config | Class::Clear) {
                configs.note(frame, &Limits::DEFAULT);
                match lane(frame.kind) {
                    Some(lane) => is_stale[lane] = true,
                    // Another rotation applies from the next key frame on.
                    None => fingerprints[VIDEO] = None,
                }
            }
            let (Some(lane), Some(content)) = (lane(frame.kind), track::sample(frame)) else {
                continue;
            };
            let (id, is_key) = (track::id(frame), frame.class != Class::Delta);
            if !is_carried(frame.codec) {
                self.omit(frame, Omission::Codec);
                continue;
            }
            if chosen[lane] != Some(id) {
                self.omit(frame, Omission::Track(id));
                continue;
            }
            if frame.slot.0 & flv::slot::BUNDLE != 0 {
                self.omit(frame, Omission::Bundled);
            }
            let current = &mut self.current[lane];
            let is_other = current.take_if(|it| (it.id, it.codec) != (id, frame.codec));
            let has_config = || configs.frames().iter().any(|it| configures(it, frame));
            let fingerprint = is_key.then(|| track::fingerprint(frame, has_config()));
            let fingerprint = fingerprint.flatten();
            let is_new = fingerprint.is_some() && fingerprint != fingerprints[lane];
            if std::mem::take(&mut is_stale[lane]) || is_new || is_other.is_some() {
                fingerprints[lane] = fingerprint;
                let track = Track::of(configs.frames(), (frame.kind, id), Some(frame));
                // A frame that says too little continues the track as it was.
                if let Some(track) = track
                    && current.as_ref().is_none_or(|it| it.track != track)
                {
                    let codec = frame.codec;
                    *current = Some(Arc::new(Source { id, codec, track }));
                }
            }
            match current.clone() {
                None => self.omit(frame, Omission::Configuration),
                Some(it) if is_needless(it.codec, &content.data, || codecs::sets(&it.track)) => {}
                Some(source) => samples.push(Sample {
                    index,
                    lane,
                    source,
                    ms,
                    is_key,
                    content,
                }),
            }
        }
        samples
    }

    /// The lowest ID with a codec that MP4 carries. A track that only pauses keeps its place.
    fn choose(&self, of: usize, excerpt: &Excerpt<'_>) -> Option<u8> {
        let is_usable = |frame: &&Frame| lane(frame.kind) == Some(of) && is_carried(frame.codec);
        let frames = excerpt.frames.iter().map(|(frame, _)| *frame);
        let current = self.current[of].as_ref().map(|source| source.id);
        let paused = excerpt.in_force.iter();
        let paused = paused.filter(|config| Some(track::id(config)) == current);
        let media = frames.filter(|frame| frame.class != Class::Config);
        media.chain(paused).filter(is_usable).map(track::id).min()
    }

    pub(super) fn omit(&mut self, frame: &Frame, why: Omission) {
        let (kind, codec) = (frame.kind, frame.codec);
        let omitted = Omitted { kind, codec, why };
        if let Err(index) = self.omitted.binary_search(&omitted)
            && self.omitted.len() < OMITTED_MAX
        {
            self.omitted.insert(index, omitted);
        }
    }
}

/// Whether `config` is the codec configuration of the track of `frame`.
fn configures(config: &Frame, frame: &Frame) -> bool {
    let track = |frame: &Frame| (frame.kind, frame.codec, track::id(frame));
    track(config) == track(frame) && config.slot.0 & flv::slot::SIDE == 0
}
