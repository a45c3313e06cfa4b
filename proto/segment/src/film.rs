//! MP4 files that begin with their index.

mod table;

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use bytes::Bytes;
use model::{Class, Frame, Kind, Slot};
use shiguredo_mp4::boxes::{Brand, FtypBox, MoovBox, MvhdBox};
use shiguredo_mp4::{Encode as _, Mp4FileTime};

use self::table::{Added, Table, shift};
pub use crate::recorded::{fragment, whole};
use crate::track::Track;

/// Makes the index of an MP4 file. Its media follows behind, frame by frame.
#[derive(Clone, Debug, Default)]
pub struct Film {
    /// The configurations in force.
    configs: BTreeMap<(Kind, Slot), Frame>,
    chosen: Chosen,
    refused: Vec<Kind>,
    is_broken: bool,
    /// The tracks as they are now.
    tracks: BTreeMap<Kind, Current>,
    /// The track of the newest frame.
    newest: Option<Kind>,
    /// Bytes of all frames.
    len: u64,
}

/// The tracks of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Chosen {
    video: Option<Slot>,
    audio: Option<Slot>,
}

/// One track while the file is made.
#[derive(Clone, Debug)]
struct Current {
    config: Bytes,
    track: Track,
    table: Table,
}

impl Chosen {
    /// What the file has of a frame.
    #[must_use]
    pub fn data(self, frame: &Frame) -> Option<Bytes> {
        self.content(frame).map(|content| content.data)
    }

    fn content(self, frame: &Frame) -> Option<flv::Content> {
        let slot = match frame.kind {
            Kind::Video => self.video,
            Kind::Audio => self.audio,
            Kind::Data => None,
        };
        let is_in = slot == Some(frame.slot) && is_media(frame);
        is_in.then(|| flv::content(frame.kind, &frame.payload))?
    }
}

const fn is_media(frame: &Frame) -> bool {
    matches!(frame.class, Class::Key | Class::Delta | Class::Audio)
}

impl Film {
    /// A configuration is in force from now on.
    pub fn configure(&mut self, frame: &Frame) {
        if frame.class == Class::Config && frame.kind != Kind::Data {
            self.configs.insert((frame.kind, frame.slot), frame.clone());
        }
    }

    /// Bytes that the index takes in memory.
    #[must_use]
    pub fn memory(&self) -> usize {
        self.tracks.values().map(|it| it.table.memory()).sum()
    }

    /// Adds the next frame, which is shown at this millisecond of the file. Returns how many bytes it has there.
    pub fn push(&mut self, frame: &Frame, at_ms: u64) -> u64 {
        self.configure(frame);
        let chosen = match frame.kind {
            Kind::Video => &mut self.chosen.video,
            Kind::Audio => &mut self.chosen.audio,
            Kind::Data => return 0,
        };
        if !is_media(frame) || self.refused.contains(&frame.kind) {
            return 0;
        }
        // The first track of each kind.
        chosen.get_or_insert(frame.slot);
        let Some(content) = self.chosen.content(frame) else {
            return 0;
        };
        let (at, newest) = (self.len, self.newest);
        let Some(Current { track, table, .. }) = self.track(frame, &content.data) else {
            self.refuse(frame.kind);
            return 0;
        };
        let Ok(len) = u32::try_from(content.data.len()) else {
            return 0;
        };
        let length = (frame.kind == Kind::Audio).then(|| track.length(&content.data).into());
        table.push(Added {
            at,
            len,
            begins: (at_ms * u64::from(track.timescale.get()) + 500) / 1_000,
            length,
            composition: content.composition_ms,
            is_key: frame.class != Class::Delta,
            is_next: newest == Some(frame.kind),
        });
        self.newest = Some(frame.kind);
        self.len += u64::from(len);
        len.into()
    }

    /// MP4 has no place for a codec. If the file has had another one in this track, it cannot be made.
    fn refuse(&mut self, kind: Kind) {
        self.is_broken |= self.tracks.contains_key(&kind);
        self.refused.push(kind);
        match kind {
            Kind::Video => self.chosen.video = None,
            Kind::Audio | Kind::Data => self.chosen.audio = None,
        }
    }

    /// The track of a frame. `None` if MP4 has no place for the codec.
    fn track(&mut self, frame: &Frame, data: &Bytes) -> Option<&mut Current> {
        let config = self.configs.get(&(frame.kind, frame.slot))?;
        let current = self.tracks.get(&frame.kind);
        if current.is_none_or(|current| current.config != config.payload) {
            let content = flv::content(frame.kind, &config.payload)?.data;
            let track = match frame.kind {
                Kind::Video => Track::video(config.codec, &content, data),
                Kind::Audio => Track::audio(config.codec, &content, data),
                Kind::Data => None,
            }?;
            let before = self.tracks.remove(&frame.kind);
            let mut table =
                before.map_or_else(|| Table::new(track.timescale), |before| before.table);
            // All frames of a track have the same units.
            self.is_broken |= table.timescale != track.timescale;
            table.describe(track.entry.clone(), track.size);
            let config = config.payload.clone();
            let current = Current {
                config,
                track,
                table,
            };
            self.tracks.insert(frame.kind, current);
        }
        self.tracks.get_mut(&frame.kind)
    }

    /// The beginning of the file, behind which the media of all frames follows, and the tracks that it has. `None` if
    /// there is no media that MP4 can have, or a track changes in a way that it cannot have.
    #[must_use]
    pub fn finish(mut self) -> Option<(Bytes, Chosen)> {
        if self.is_broken || self.len == 0 {
            return None;
        }
        // Pictures come first.
        let tracks = [Kind::Video, Kind::Audio].map(|kind| self.tracks.remove(&kind));
        let mut tracks = tracks.into_iter().flatten().zip(1..);
        let is_large = self.len > LARGE;
        let tracks =
            tracks.try_fold(Vec::new(), |mut boxes, (Current { table, .. }, number)| {
                boxes.push(table.finish(number, is_large)?);
                Some(boxes)
            })?;
        let time = Mp4FileTime::default();
        let durations = tracks.iter().map(|track| track.tkhd_box.duration);
        let mut moov = MoovBox {
            mvhd_box: MvhdBox {
                creation_time: time,
                modification_time: time,
                timescale: MILLISECONDS,
                duration: durations.max().unwrap_or_default(),
                rate: MvhdBox::DEFAULT_RATE,
                volume: MvhdBox::DEFAULT_VOLUME,
                matrix: MvhdBox::DEFAULT_MATRIX,
                next_track_id: 3,
            },
            trak_boxes: tracks,
            mvex_box: None,
            unknown_boxes: Vec::new(),
        };
        let ftyp = FtypBox {
            major_brand: Brand::ISOM,
            minor_version: 0,
            compatible_brands: vec![Brand::ISOM, Brand::ISO2, Brand::MP41],
        };
        let mut head = ftyp.encode_to_vec().ok()?;
        // Its length does not depend on where the frames are.
        let len = moov.encode_to_vec().ok()?.len();
        let behind = (head.len() + len + MDAT_HEADER) as u64;
        for track in &mut moov.trak_boxes {
            shift(track, behind)?;
        }
        head.reserve_exact(len + MDAT_HEADER);
        head.extend(moov.encode_to_vec().ok()?);
        // A size of 1 says that 64 bits follow.
        head.extend(1_u32.to_be_bytes());
        head.extend(b"mdat");
        head.extend((self.len + MDAT_HEADER as u64).to_be_bytes());
        Some((head.into(), self.chosen))
    }
}

const MILLISECONDS: NonZeroU32 = NonZeroU32::new(1_000).unwrap();

/// Files with more media need places of 64 bits, since the index comes before it.
const LARGE: u64 = 3 << 30;

const MDAT_HEADER: usize = 16;
