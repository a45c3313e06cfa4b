//! Sample entries: the codec of a track, and its configuration.

use model::FourCc;

use super::boxes::{self, Fields, find};
use crate::audio;

/// Bytes of a video entry before its boxes.
pub const VISUAL_FIELDS: usize = 78;

/// The same for audio: in MP4, and in two versions of QuickTime.
const AUDIO_FIELDS: [usize; 3] = [28, 44, 64];

/// The codec of a sample entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Codec {
    /// As enhanced RTMP names it.
    Video(FourCc),
    /// Any but G.711.
    Audio(audio::Codec),
}

impl Codec {
    pub(super) const fn video(self) -> Option<FourCc> {
        match self {
            Self::Video(codec) => Some(codec),
            Self::Audio(_) => None,
        }
    }

    pub(super) const fn audio(self) -> Option<FourCc> {
        match self {
            Self::Video(_) => None,
            Self::Audio(codec) => Some(codec.fourcc()),
        }
    }
}

/// A sample entry.
#[derive(Debug, PartialEq, Eq)]
pub struct Entry {
    /// The codec.
    pub codec: Codec,
    /// The configuration as FLV has it; empty if the codec has none.
    pub config: Vec<u8>,
}

impl Entry {
    /// Reads a box of `stsd`. `None` if the box is damaged, or if FLV lacks the codec.
    #[must_use]
    pub fn read(entry: boxes::Box<'_>) -> Option<Self> {
        let video = |codec: &[u8; 4], name| {
            let config = find(entry.content.get(VISUAL_FIELDS..)?, &[name])?;
            Some((Codec::Video(FourCc(*codec)), config.to_vec()))
        };
        let inner = |name| {
            AUDIO_FIELDS.iter().find_map(|at| {
                let parts = entry.content.get(*at..)?;
                find(parts, &[name]).or_else(|| find(parts, &[b"wave", name]))
            })
        };
        let (codec, config) = match &entry.name {
            b"avc1" | b"avc3" | b"dva1" | b"dvav" => video(b"avc1", b"avcC")?,
            b"hvc1" | b"hev1" | b"dvh1" | b"dvhe" => video(b"hvc1", b"hvcC")?,
            b"av01" => video(b"av01", b"av1C")?,
            b"vp09" => video(b"vp09", b"vpcC")?,
            b"mp4a" => mpeg_audio(inner(b"esds")?)?,
            b"Opus" => (Codec::Audio(audio::Codec::Opus), opus(inner(b"dOps")?)?),
            b"fLaC" => {
                let blocks = inner(b"dfLa")?.get(4..)?;
                (Codec::Audio(audio::Codec::Flac), [b"fLaC", blocks].concat())
            }
            b".mp3" | b"ms\0U" => (Codec::Audio(audio::Codec::Mp3), Vec::new()),
            b"ac-3" => (Codec::Audio(audio::Codec::Ac3), Vec::new()),
            b"ec-3" => (Codec::Audio(audio::Codec::Eac3), Vec::new()),
            _ => return None,
        };
        Some(Self { codec, config })
    }
}

/// Reads the descriptors of `esds` (ISO/IEC 14496-1, 7.2.6).
fn mpeg_audio(esds: &[u8]) -> Option<(Codec, Vec<u8>)> {
    fn descriptor<'a>(fields: &mut Fields<'a>, tag: u8) -> Option<Fields<'a>> {
        fields.byte().filter(|it| *it == tag)?;
        let mut len = 0;
        for _ in 0..4 {
            let byte = fields.byte()?;
            len = len << 7 | usize::from(byte & 0x7f);
            if byte & 0x80 == 0 {
                break;
            }
        }
        fields.take(len.min(fields.0.len())).map(Fields)
    }
    let mut stream = descriptor(&mut Fields(esds.get(4..)?), 3)?;
    let flags = stream.take(3)?[2];
    stream.take(2 * usize::from(flags >> 7))?;
    if flags & 0x40 != 0 {
        let url = stream.byte()?;
        stream.take(url.into())?;
    }
    stream.take(2 * usize::from(flags >> 5 & 1))?;
    let mut decoder = descriptor(&mut stream, 4)?;
    match decoder.take(13)?[0] {
        0x40 | 0x66..=0x68 => {
            let config = descriptor(&mut decoder, 5)?.0;
            (config.len() >= 2).then(|| (Codec::Audio(audio::Codec::Aac), config.to_vec()))
        }
        0x69 | 0x6b => Some((Codec::Audio(audio::Codec::Mp3), Vec::new())),
        _ => None,
    }
}

/// The identification header for `dOps`, which has the same fields in big-endian.
fn opus(dops: &[u8]) -> Option<Vec<u8>> {
    let (&[_, channels, a, b, c, d, e, f, g, h, family], mapping) = dops.split_first_chunk()?;
    Some(
        [
            b"OpusHead",
            &[1, channels, b, a, f, e, d, c, h, g, family][..],
            mapping,
        ]
        .concat(),
    )
}
