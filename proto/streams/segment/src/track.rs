//! Tracks and samples as MP4 has them, from the configurations and frames that encoders send.

mod audio;
mod dolby;
pub mod elementary;
mod look;
mod mp3;
mod presentation;
mod sequence;
pub(crate) mod silent;
#[cfg(test)]
mod tests;
mod video;

use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::num::NonZeroU32;

use flv::aac::{self, Adts};
use flv::nal::Syntax;
use model::{Class, FourCc, Frame, Kind};
use shiguredo_mp4::boxes::{SampleEntry, TkhdBox, UnknownBox};
use shiguredo_mp4::{BoxSize, BoxType, Decode};

use self::audio::FrameLength;
pub use self::look::{Colours, Look};
pub use self::presentation::Presentation;

/// One track of an init segment.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Track {
    pub(crate) entry: SampleEntry,
    /// As in `CODECS` of a playlist.
    pub(crate) codec: String,
    /// Units per second.
    pub(crate) timescale: NonZeroU32,
    /// Width and height of video frames.
    pub(crate) size: Option<(u16, u16)>,
    /// The length of audio frames.
    frame: FrameLength,
    presentation: Presentation,
}

/// Whether HLS and MP4 can carry a codec.
#[must_use]
pub const fn is_carried(codec: FourCc) -> bool {
    matches!(&codec.0, b"avc1" | b"hvc1" | b"av01" | b"vp09")
        || matches!(
            &codec.0,
            b"mp4a" | b".mp3" | b"Opus" | b"fLaC" | b"ac-3" | b"ec-3"
        )
}

/// The ID of the track that a frame belongs to.
#[must_use]
pub const fn id(frame: &Frame) -> u8 {
    frame.slot.0.to_le_bytes()[0]
}

/// The media of a frame as the encoder sent it; of several tracks, the first. `None` if the frame has no media.
fn media(frame: &Frame) -> Option<flv::Content> {
    const VIDEO_COMMAND: u8 = 5;
    let is_media = match frame.class {
        Class::Key | Class::Audio => true,
        Class::Delta => frame.payload.first()? >> 4 & 7 != VIDEO_COMMAND,
        Class::Config | Class::Clear | Class::Data | Class::Cut => false,
    };
    let content = flv::first_content(frame.kind, &frame.payload).filter(|_| is_media)?;
    // The legacy format for Opus sends its header as an audio frame.
    let is_header = &frame.codec.0 == b"Opus" && content.data.starts_with(audio::OPUS_HEAD);
    (!content.data.is_empty() && !is_header).then_some(content)
}

/// A frame as a sample of MP4: without start codes and ADTS headers. `None` if the frame has no media.
pub(crate) fn sample(frame: &Frame) -> Option<flv::Content> {
    let mut content = media(frame)?;
    if let Some(syntax) = Syntax::of(frame.codec) {
        if let Some(converted) = syntax.with_lengths(&content.data) {
            content.data = converted.into();
        }
    } else if &frame.codec.0 == b"mp4a" {
        content.data = content.data.slice(aac::header_len(&content.data)..);
    }
    (!content.data.is_empty()).then_some(content)
}

/// A fingerprint of what a key frame or an audio frame itself says about its track. If it differs from that of an
/// earlier frame, [`Track::of`] may differ. `has_config` says whether the track has a configuration.
///
/// `None` if the frame says nothing, such as a key frame that does not repeat the parameter sets. Only headers are read.
/// Fingerprints are not stable between releases.
pub(crate) fn fingerprint(frame: &Frame, has_config: bool) -> Option<u64> {
    if has_config && &frame.codec.0 == b"mp4a" {
        // AAC with a sequence header has a constant fingerprint, so this frequent case avoids the slice and the hash.
        let has_media = flv::has_content(frame.kind, &frame.payload) || media(frame).is_some();
        return has_media.then_some(0);
    }
    let data = media(frame)?.data;
    let mut hasher = DefaultHasher::new();
    frame.codec.hash(&mut hasher);
    match (&frame.codec.0, Syntax::of(frame.codec)) {
        (_, Some(syntax)) if !has_config => syntax.parameter_sets(&data)?.hash(&mut hasher),
        (b"av01", _) => video::av1_sequence_header(&data)?.hash(&mut hasher),
        (b"vp09", _) => video::vp9_format(&data)?.hash(&mut hasher),
        (b"mp4a", _) => Adts::read(&data)?.config.hash(&mut hasher),
        (b".mp3", _) => mp3::format(&data)?.hash(&mut hasher),
        (b"ac-3" | b"ec-3", _) => dolby::format(&data)?.hash(&mut hasher),
        _ => {}
    }
    Some(hasher.finish())
}

impl Track {
    /// Describes the track of a kind with this [`id`], by the configurations in force and by `first`, one of its key
    /// frames or audio frames. `None` if MP4 cannot carry the codec, or if these frames do not say enough.
    pub(crate) fn of(
        in_force: &[Frame],
        (kind, track): (Kind, u8),
        first: Option<&Frame>,
    ) -> Option<Self> {
        let first = first.and_then(|frame| Some((frame.codec, media(frame)?.data)));
        let (codec, first) = first.unzip();
        let first = first.unwrap_or_default();
        let describe = |codec, config: &[u8]| match kind {
            Kind::Video => Self::video(codec, config, &first),
            Kind::Audio => Self::audio(codec, config, &first),
            Kind::Data => None,
        };
        // A codec without configurations, such as MP3, leaves that of the previous codec in force.
        let is_own = |it: &&Frame| {
            (it.kind, it.class, id(it)) == (kind, Class::Config, track)
                && codec.is_none_or(|codec| codec == it.codec)
        };
        let mut configs: Vec<&Frame> = in_force.iter().filter(is_own).collect();
        configs.sort_by_key(|config| config.slot);
        let configured = configs.into_iter().find_map(|config| {
            let data = flv::first_content(kind, &config.payload)?.data;
            describe(config.codec, &data)
        });
        let mut track = configured.or_else(|| describe(codec?, &[]))?;
        if kind == Kind::Video {
            track.set_presentation(Presentation::in_force(in_force));
        }
        Some(track)
    }

    pub(crate) fn is_mp3(&self) -> bool {
        self.codec == audio::MP3_CODEC
    }

    /// Sets rotation and display size in the header of the track.
    pub(crate) fn present(&self, header: &mut TkhdBox) {
        if let Some(size) = self.size {
            self.presentation.apply(size, header);
        }
    }

    /// The length of an audio [`sample`], in units of the track.
    pub(crate) fn length(&self, frame: &[u8]) -> u32 {
        self.frame.of(frame)
    }

    /// Splits the first frame from a sample with several MP3 frames, which Chromium decodes only one by one.
    pub(crate) fn split_frame<'a>(&self, sample: &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
        let len = matches!(self.frame, FrameLength::Mp3(_)).then(|| mp3::first_of_several(sample));
        Some(sample.split_at(len??))
    }

    fn set_presentation(&mut self, presentation: Presentation) {
        self.presentation = presentation;
        if let Some(boxes) = video::extensions(&mut self.entry) {
            boxes.extend(presentation.pasp());
        }
    }
}

/// Reads a box whose content the publisher has sent.
fn read<T: Decode>(name: &[u8; 4], content: &[u8]) -> Option<T> {
    let len = u32::try_from(content.len() + 8).ok()?;
    let whole = [&len.to_be_bytes(), &name[..], content].concat();
    Some(T::decode(&whole).ok()?.0)
}

/// A box for which the library has no type.
fn raw(name: &[u8; 4], payload: Vec<u8>) -> Option<UnknownBox> {
    Some(UnknownBox {
        box_type: BoxType::Normal(*name),
        box_size: BoxSize::U32(u32::try_from(payload.len() + 8).ok()?),
        payload,
    })
}

/// Reads bit fields from the first 16 bytes of a header. Missing bits are 0.
struct Bits(u128);

impl Bits {
    fn new(header: &[u8]) -> Self {
        let mut bytes = [0; 16];
        let len = header.len().min(bytes.len());
        bytes[..len].copy_from_slice(&header[..len]);
        Self(u128::from_be_bytes(bytes))
    }

    /// The next field, of 1 to 32 bits.
    fn take(&mut self, len: u32) -> u32 {
        let field = self.0 >> (128 - len);
        self.0 <<= len;
        u32::try_from(field).unwrap_or_default()
    }
}
