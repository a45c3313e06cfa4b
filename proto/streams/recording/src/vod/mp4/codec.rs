//! Codecs of MP4 files, as FLV and enhanced RTMP have them.

use bytes::Bytes;
use model::Kind;
use segment::Presentation;

use super::display::Display;
use super::find;
use crate::vod::Form;

/// A sample description.
#[derive(Clone, Debug)]
pub(super) struct Codec {
    pub(super) form: Form,
    /// The message that configures decoders.
    pub(super) config: Option<Bytes>,
    /// Width and height of pictures.
    pub(super) size: Option<(u16, u16)>,
    pub(super) presentation: Presentation,
}

/// The first box in the description of a picture track.
const VISUAL: usize = 78;

/// The same for sound: in MP4, and in two versions of QuickTime.
const AUDIBLE: [usize; 3] = [28, 44, 64];

pub(super) fn video(name: &[u8; 4], entry: &[u8], display: &Display) -> Option<Codec> {
    let (fourcc, config, has_composition) = match name {
        b"avc1" | b"avc3" | b"dva1" | b"dvav" => (b"avc1", b"avcC", true),
        b"hvc1" | b"hev1" | b"dvh1" | b"dvhe" => (b"hvc1", b"hvcC", true),
        b"av01" => (b"av01", b"av1C", false),
        b"vp09" => (b"vp09", b"vpcC", false),
        _ => return None,
    };
    let extensions = entry.get(VISUAL..)?;
    let record = find(extensions, &[config])?;
    let short = |at: usize| Some(u16::from_be_bytes(*entry.get(at..)?.first_chunk()?));
    let (heads, start) = if fourcc == b"avc1" {
        // What every player knows.
        ([vec![0x17, 1], vec![0x27, 1]], vec![0x17, 0, 0, 0, 0])
    } else {
        let head = |first: u8| [&[first], &fourcc[..]].concat();
        ([head(0x91), head(0xa1)], head(0x90))
    };
    let size = short(24).zip(short(26))?;
    Some(Codec {
        form: Form {
            kind: Kind::Video,
            heads,
            has_composition,
        },
        config: Some([&start, record].concat().into()),
        size: Some(size),
        presentation: display.presentation(size, find(extensions, &[b"pasp"])),
    })
}

pub(super) fn audio(name: &[u8; 4], entry: &[u8]) -> Option<Codec> {
    let part = |wanted: &[u8; 4]| {
        AUDIBLE.iter().find_map(|at| {
            let parts = entry.get(*at..)?;
            find(parts, &[wanted]).or_else(|| find(parts, &[b"wave", wanted]))
        })
    };
    match name {
        b"mp4a" => {
            let (format, config) = decoder(part(b"esds")?.get(4..)?)?;
            match format {
                // MPEG-4 and MPEG-2.
                0x40 | 0x66..=0x68 => {
                    let config = [b"\xaf\x00", config.filter(|it| it.len() >= 2)?].concat();
                    Some(plain(vec![0xaf, 1], Some(config)))
                }
                0x69 | 0x6b => Some(plain(vec![0x2f], None)),
                _ => None,
            }
        }
        b".mp3" | b"ms\x00U" => Some(plain(vec![0x2f], None)),
        b"Opus" => {
            // The same as the header of Ogg, in the other order of bytes.
            let (&[_, channels, a, b, r0, r1, r2, r3, g, h, family], rest) =
                part(b"dOps")?.split_first_chunk::<11>()?;
            let head = [1, channels, b, a, r3, r2, r1, r0, h, g, family];
            let config = [b"OpusHead", &head[..], rest].concat();
            Some(enhanced(*name, &config))
        }
        b"fLaC" => {
            let blocks = part(b"dfLa")?.get(4..)?;
            Some(enhanced(*name, &[b"fLaC", blocks].concat()))
        }
        b"ac-3" | b"ec-3" => Some(enhanced(*name, &[])),
        _ => None,
    }
}

fn plain(head: Vec<u8>, config: Option<Vec<u8>>) -> Codec {
    Codec {
        form: Form {
            kind: Kind::Audio,
            heads: [head.clone(), head],
            has_composition: false,
        },
        config: config.map(Bytes::from),
        size: None,
        presentation: Presentation::default(),
    }
}

fn enhanced(fourcc: [u8; 4], config: &[u8]) -> Codec {
    let head = [&[0x91], &fourcc[..]].concat();
    let config = [&[0x90], &fourcc[..], config].concat();
    plain(head, Some(config))
}

/// The format and the configuration in an elementary stream descriptor: ISO/IEC 14496-1, 7.2.6.
fn decoder(descriptor: &[u8]) -> Option<(u8, Option<&[u8]>)> {
    let (_, stream) = next(descriptor).filter(|(tag, _)| *tag == 3)?;
    let flags = *stream.get(2)?;
    let mut at = 3 + 2 * usize::from(flags >> 7 & 1);
    if flags & 0x40 != 0 {
        at += 1 + usize::from(*stream.get(at)?);
    }
    at += 2 * usize::from(flags >> 5 & 1);
    let (_, config) = next(stream.get(at..)?).filter(|(tag, _)| *tag == 4)?;
    let specific = config.get(13..).and_then(next);
    let specific = specific.filter(|(tag, _)| *tag == 5).map(|it| it.1);
    Some((*config.first()?, specific))
}

/// A descriptor: its tag and content.
fn next(bytes: &[u8]) -> Option<(u8, &[u8])> {
    let (tag, mut rest) = bytes.split_first()?;
    let mut len = 0;
    for _ in 0..4 {
        let (byte, behind) = rest.split_first()?;
        rest = behind;
        len = len << 7 | usize::from(byte & 0x7f);
        if byte & 0x80 == 0 {
            break;
        }
    }
    Some((*tag, rest.get(..len).unwrap_or(rest)))
}
