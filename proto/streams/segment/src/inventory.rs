//! The tracks of a publish, as a multivariant playlist and a transcoder need to know them.

use flv::TrackList;
use model::{Class, FourCc, Frame, Kind};

use crate::browsers::Verdict;
use crate::sei::Captions;
use crate::track::{Look, Presentation, Track, is_carried};

/// Finds the tracks of a publish in its frames.
#[derive(Clone, Debug, Default)]
pub struct Inventory {
    list: TrackList,
    tracks: Vec<Listed>,
    captions: Captions,
    verdict: Verdict,
    /// The pixel aspect ratio in the metadata.
    aspect: Option<[i32; 2]>,
}

/// A video or audio track.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Video or audio.
    pub kind: Kind,
    /// 0 without multitrack.
    pub id: u8,
    /// Its codec.
    pub codec: FourCc,
    /// Its name in `CODECS`, if HLS carries the codec and the frames have said enough.
    pub codecs: Option<String>,
    /// Width and height, under the same conditions.
    pub size: Option<(u16, u16)>,
    /// How its codec says that video is shown.
    pub look: Look,
}

impl Inventory {
    /// Looks at the next frame, or at a configuration in force.
    pub fn note(&mut self, frame: &Frame) {
        self.verdict.note(frame);
        if self.list.note(frame) {
            let known = std::mem::take(&mut self.tracks);
            let listed = self.list.tracks().iter().map(|it| {
                let (kind, id, codec) = (it.kind, it.id, it.codec);
                let is_it = |it: &&Listed| (it.kind, it.id, it.codec) == (kind, id, codec);
                known.iter().find(is_it).cloned().unwrap_or(Listed {
                    kind,
                    id,
                    codec,
                    codecs: None,
                    size: None,
                    look: Look::default(),
                })
            });
            self.tracks = listed.collect();
        }
        let is_config = frame.class == Class::Config;
        if is_config && frame.slot == flv::METADATA_SLOT {
            self.aspect = Presentation::in_force(std::slice::from_ref(frame)).aspect;
        } else if matches!(frame.class, Class::Key | Class::Delta) {
            self.captions.note(frame);
        }
        if !is_config && !matches!(frame.class, Class::Key | Class::Audio) {
            return;
        }
        for listed in &mut self.tracks {
            let is_open = is_config || listed.codecs.is_none();
            if !is_open || listed.kind != frame.kind || !is_carried(listed.codec) {
                continue;
            }
            let Some(own) = flv::plain_track(frame, listed.id) else {
                continue;
            };
            let found = match is_config {
                true => Track::of(std::slice::from_ref(&own), (frame.kind, 0), None),
                false => Track::of(&[], (frame.kind, 0), Some(&own)),
            };
            if let Some(found) = found {
                listed.look = found.look();
                (listed.codecs, listed.size) = (Some(found.codec), found.size);
            }
        }
    }

    /// Whether HLS carries an audio track, and browsers play it.
    #[must_use]
    pub fn is_audible(&self, track: &Listed) -> bool {
        track.codecs.is_some() && self.verdict.of_audio(track.id).is_none()
    }

    /// The closed captions that its video has had so far.
    #[must_use]
    pub const fn captions(&self) -> Captions {
        self.captions
    }

    /// Whether the metadata has a pixel aspect ratio, which replaces that of the codec in every variant.
    #[must_use]
    pub const fn has_aspect(&self) -> bool {
        self.aspect.is_some()
    }

    /// The size of a video track in square pixels. If the metadata [stretches](Self::has_aspect) it, the size before that.
    #[must_use]
    pub fn shape(&self, track: &Listed) -> Option<(u16, u16)> {
        track.size.map(|size| match self.aspect {
            Some(_) => size,
            None => track.look.shown(size),
        })
    }

    /// The tracks of a kind, the main one first.
    pub fn of(&self, kind: Kind) -> impl Iterator<Item = &Listed> {
        self.tracks.iter().filter(move |it| it.kind == kind)
    }

    /// The main track of a kind.
    #[must_use]
    pub fn main(&self, kind: Kind) -> Option<&Listed> {
        self.of(kind).next()
    }
}
