//! Multitrack messages (enhanced RTMP v2), and what a player without multitrack gets of them.

use std::borrow::Cow;

use bytes::Bytes;
use model::{FourCc, Frame, Kind};

use crate::limits::TRACKS_MAX;
use crate::verdict::{Head, MANY_TRACKS_MANY_CODECS, ONE_TRACK};

/// The tracks that a player gets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tracks {
    /// All tracks, in the publisher's messages.
    #[default]
    All,
    /// Track 0 of each kind, never in a multitrack message.
    First,
}

impl Tracks {
    /// The tracks for a player with this query in its URL: all of them with `multitrack=1`.
    #[must_use]
    pub fn of_query(query: &str) -> Self {
        let mut values = model::url::values(query, "multitrack");
        match values.any(|value| matches!(value, "" | "1" | "true")) {
            true => Self::All,
            false => Self::First,
        }
    }

    /// Whether the player gets anything of a frame.
    #[must_use]
    #[inline]
    pub fn has(self, frame: &Frame) -> bool {
        self == Self::All || !is_multitrack(frame) || plain_parts(frame, 0).is_some()
    }

    /// The frame as the player gets it; `None` unless [`Self::has`]. Only track 0 of a multitrack message is copied.
    #[must_use]
    pub fn select(self, frame: &Frame) -> Option<Cow<'_, Frame>> {
        match self {
            Self::All => Some(Cow::Borrowed(frame)),
            Self::First => plain_track(frame, 0),
        }
    }
}

/// One track of a frame as a message without multitrack, which makes it track 0. `None` if the frame lacks the track.
#[must_use]
pub fn plain_track(frame: &Frame, id: u8) -> Option<Cow<'_, Frame>> {
    if !is_multitrack(frame) {
        return (id == 0).then_some(Cow::Borrowed(frame));
    }
    let (header, data) = plain_parts(frame, id)?;
    let payload = Bytes::from([header.bytes(), data].concat());
    let plain = crate::frame(frame.kind, frame.time, payload);
    plain.ok().flatten().map(Cow::Owned)
}

/// Whether a frame is a multitrack message. It may still have only one track.
#[must_use]
#[inline]
pub fn is_multitrack(frame: &Frame) -> bool {
    // Each backlog asks this for each frame, and most frames have no extended header.
    let is_extended = frame.payload.first().is_some_and(|first| match frame.kind {
        Kind::Video => (first >> 4) & EX_VIDEO != 0,
        Kind::Audio => first >> 4 == EX_AUDIO,
        Kind::Data => false,
    });
    is_extended && after_multitrack_type(frame).is_some()
}

/// The high half of the first byte, and the bytes after the packet type `Multitrack`.
fn after_multitrack_type(frame: &Frame) -> Option<(u8, Head<'_>)> {
    let mut head = Head::new(&frame.payload);
    let (high, low) = head.nibbles()?;
    let multitrack = match frame.kind {
        Kind::Video if high & EX_VIDEO != 0 && high != EX_VIDEO | COMMAND => VIDEO_MULTITRACK,
        // The frame type of `Metadata` is ignored, and some encoders call it a command. A real command has one more byte.
        Kind::Video if high & EX_VIDEO != 0 && head.left() > 1 => VIDEO_MULTITRACK,
        Kind::Audio if high == EX_AUDIO => AUDIO_MULTITRACK,
        Kind::Video | Kind::Audio | Kind::Data => return None,
    };
    (head.skip_mod_ex(low)? == multitrack).then_some((high, head))
}

/// One track of a multitrack message.
pub(crate) struct Part<'a> {
    pub(crate) id: u8,
    pub(crate) codec: FourCc,
    /// The high half of the message's first byte.
    high: u8,
    packet_type: u8,
    data: &'a [u8],
}

/// The tracks of a multitrack message, up to the first truncated one. Other frames have none.
pub(crate) fn parts(frame: &Frame) -> impl Iterator<Item = Part<'_>> {
    let tracks = after_multitrack_type(frame).and_then(|(high, mut head)| {
        let (layout, packet_type) = head.nibbles()?;
        let shared = match layout {
            MANY_TRACKS_MANY_CODECS => None,
            _ => Some(head.fourcc()?),
        };
        Some(std::iter::from_fn(move || {
            let codec = shared.or_else(|| head.fourcc())?;
            let id = head.byte()?;
            let len = match layout {
                ONE_TRACK => head.left(),
                _ => head.u24()?,
            };
            Some(Part {
                id,
                codec,
                high,
                packet_type,
                data: head.take(len)?,
            })
        }))
    });
    tracks.into_iter().flatten().take(TRACKS_MAX)
}

/// The header of a message with one track.
enum Header {
    One([u8; 1]),
    Two([u8; 2]),
    Five([u8; 5]),
}

impl Header {
    const fn bytes(&self) -> &[u8] {
        match self {
            Self::One(bytes) => bytes,
            Self::Two(bytes) => bytes,
            Self::Five(bytes) => bytes,
        }
    }
}

/// A track as a message of its own: in the legacy form if the codec has one, and without `ModEx`. `None` if there is no
/// such track, or if the legacy form has no such packet, as for `colorInfo` and channel maps.
fn plain_parts(frame: &Frame, id: u8) -> Option<(Header, &[u8])> {
    let part = parts(frame).find(|part| part.id == id)?;
    let avc = (part.high & !EX_VIDEO) << 4 | LEGACY_AVC;
    let header = match (frame.kind, &part.codec.0, part.packet_type) {
        // `Multitrack` and `ModEx` are not allowed here, and would make the new message another multitrack message.
        (Kind::Video, _, VIDEO_MULTITRACK..) | (Kind::Audio, _, AUDIO_MULTITRACK..) => return None,
        (Kind::Video, ..) if part.high == EX_VIDEO | COMMAND && part.packet_type != METADATA => {
            return None;
        }
        (Kind::Video, b"avc1", SEQUENCE_START) => Header::Five([avc, 0, 0, 0, 0]),
        // The data begins with the composition time.
        (Kind::Video, b"avc1", CODED_FRAMES) => Header::Two([avc, 1]),
        (Kind::Video, b"avc1", CODED_FRAMES_X) => Header::Five([avc, 1, 0, 0, 0]),
        (Kind::Video, b"avc1", SEQUENCE_END) => Header::Five([avc, 2, 0, 0, 0]),
        (Kind::Audio, b"mp4a", SEQUENCE_START) => Header::Two([LEGACY_AAC, 0]),
        (Kind::Audio, b"mp4a", CODED_FRAMES) => Header::Two([LEGACY_AAC, 1]),
        (Kind::Audio, b".mp3", CODED_FRAMES) => Header::One([legacy_mp3(part.data)]),
        (Kind::Video, b"avc1", _) | (Kind::Audio, b"mp4a" | b".mp3", _) | (Kind::Data, ..) => {
            return None;
        }
        (Kind::Video | Kind::Audio, &[a, b, c, d], packet_type) => {
            Header::Five([part.high << 4 | packet_type, a, b, c, d])
        }
    };
    Some((header, part.data))
}

/// The first byte of a legacy message with this MP3 frame: format, nearest rate, 16 bits, channels (FLV 10.1 §E.4.2.1).
fn legacy_mp3(frame: &[u8]) -> u8 {
    let &[_, version, _, mode, ..] = frame else {
        return 0x2f;
    };
    // ISO/IEC 11172-3 §2.4.2.3: MPEG-1 has about 44 kHz, MPEG-2 half of that, and MPEG-2.5 a quarter.
    let rate = (version >> 3 & 3).max(1);
    let is_stereo = mode >> 6 != 3;
    0x22 | rate << 2 | u8::from(is_stereo)
}

const EX_VIDEO: u8 = 8;
const EX_AUDIO: u8 = 9;
const COMMAND: u8 = 5;
const LEGACY_AVC: u8 = 7;
/// AAC always claims 44 kHz, 16 bits and stereo.
const LEGACY_AAC: u8 = 0xaf;

const SEQUENCE_START: u8 = 0;
const CODED_FRAMES: u8 = 1;
const SEQUENCE_END: u8 = 2;
const CODED_FRAMES_X: u8 = 3;
const METADATA: u8 = 4;
const AUDIO_MULTITRACK: u8 = 5;
const VIDEO_MULTITRACK: u8 = 6;
