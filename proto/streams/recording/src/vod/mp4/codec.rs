//! Codecs of MP4 files, as FLV and enhanced RTMP have them.

use bytes::Bytes;
use model::{FourCc, Kind};
use remux::audio;
use remux::mp4::boxes::{self, find};
use remux::mp4::entry::{self, Entry, VISUAL_FIELDS};
use segment::Presentation;

use super::display::Display;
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

impl Codec {
    /// Reads a box of `stsd`. `None` if the box is damaged, or if players do not know the codec.
    pub(super) fn read(description: boxes::Box<'_>, display: &Display) -> Option<Self> {
        let Entry { codec, config } = Entry::read(description)?;
        Some(match codec {
            entry::Codec::Video(codec) => video(codec, &config, description.content, display)?,
            entry::Codec::Audio(audio::Codec::Aac) => {
                plain(vec![0xaf, 1], Some([b"\xaf\x00", &config[..]].concat()))
            }
            entry::Codec::Audio(audio::Codec::Mp3) => plain(vec![0x2f], None),
            entry::Codec::Audio(codec) => enhanced(codec.fourcc().0, &config),
        })
    }
}

fn video(codec: FourCc, record: &[u8], entry: &[u8], display: &Display) -> Option<Codec> {
    let fourcc = &codec.0;
    let extensions = entry.get(VISUAL_FIELDS..)?;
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
            has_composition: matches!(fourcc, b"avc1" | b"hvc1"),
        },
        config: Some([&start, record].concat().into()),
        size: Some(size),
        presentation: display.presentation(size, find(extensions, &[b"pasp"])),
    })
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
