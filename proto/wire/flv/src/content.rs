//! What a codec reads of a message: the part behind the headers of FLV and enhanced RTMP.

use bytes::Bytes;
use model::Kind;

use crate::verdict::Head;

/// The codec's own data in an audio or video message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Content {
    /// A configuration record, a picture or an audio frame. It shares the memory of the message.
    pub data: Bytes,
    /// Milliseconds from decoding a picture to showing it.
    pub composition_ms: i32,
}

/// The content of a message. `None` if it has none, has several tracks, or is truncated.
#[must_use]
pub fn content(kind: Kind, payload: &Bytes) -> Option<Content> {
    let (at, composition_ms) = header(kind, payload)?;
    Some(Content {
        data: payload.slice(at..),
        composition_ms,
    })
}

/// Whether [`content`] finds at least one byte. It avoids [`Bytes::slice`], which may allocate.
#[must_use]
pub fn has_content(kind: Kind, payload: &[u8]) -> bool {
    header(kind, payload).is_some_and(|(len, _)| len < payload.len())
}

/// The length of the headers, and [`Content::composition_ms`].
fn header(kind: Kind, payload: &[u8]) -> Option<(usize, i32)> {
    let mut head = Head::new(payload);
    let composition_ms = match kind {
        Kind::Video => video(&mut head)?,
        Kind::Audio => {
            audio(&mut head)?;
            0
        }
        Kind::Data => return None,
    };
    Some((payload.len() - head.left(), composition_ms))
}

/// As [`content`], but of a message with several tracks, the content of the first track.
#[must_use]
pub fn first_content(kind: Kind, payload: &Bytes) -> Option<Content> {
    content(kind, payload).or_else(|| first_of_several(kind, payload))
}

fn first_of_several(kind: Kind, payload: &Bytes) -> Option<Content> {
    let mut head = Head::new(payload);
    let (high, low) = head.nibbles()?;
    let multitrack = match kind {
        Kind::Video if high & 0x8 != 0 => VIDEO_MULTITRACK,
        Kind::Audio if high == EX_HEADER => AUDIO_MULTITRACK,
        Kind::Video | Kind::Audio | Kind::Data => return None,
    };
    head.skip_mod_ex(low).filter(|it| *it == multitrack)?;
    // With one codec or many, the first track has its codec, its ID and its length in this order.
    let (_, packet_type) = head.nibbles().filter(|(layout, _)| *layout != 0)?;
    let (codec, _id) = (head.fourcc()?, head.byte()?);
    let len = usize::try_from(head.i24()? & 0xff_ffff).ok()?;
    let after = head.left().checked_sub(len)?;
    let composition_ms = match packet_type {
        CODED_FRAMES if matches!(&codec.0, b"avc1" | b"hvc1" | b"vvc1") => head.i24()?,
        SEQUENCE_START | CODED_FRAMES => 0,
        CODED_FRAMES_X if kind == Kind::Video => 0,
        _ => return None,
    };
    let data = payload.len() - head.left()..payload.len() - after;
    (data.start <= data.end).then(|| Content {
        data: payload.slice(data),
        composition_ms,
    })
}

fn video(head: &mut Head<'_>) -> Option<i32> {
    let (high, low) = head.nibbles()?;
    if high & 0x8 == 0 {
        return match low {
            // AVC, and HEVC and AV1 in the same layout.
            7 | 12 | 13 => match head.byte()? {
                0 | 1 => head.i24(),
                _ => None,
            },
            _ => Some(0),
        };
    }
    let packet_type = head.skip_mod_ex(low)?;
    let (packet_type, codec) = if packet_type == VIDEO_MULTITRACK {
        let tracks = head.tracks().filter(|tracks| tracks.is_single())?;
        (tracks.packet_type, tracks.codec)
    } else {
        (packet_type, head.fourcc()?)
    };
    match packet_type {
        // Codecs with pictures out of order have the time in the message.
        CODED_FRAMES if matches!(&codec.0, b"avc1" | b"hvc1" | b"vvc1") => head.i24(),
        SEQUENCE_START | CODED_FRAMES | CODED_FRAMES_X => Some(0),
        _ => None,
    }
}

fn audio(head: &mut Head<'_>) -> Option<()> {
    let (format, low) = head.nibbles()?;
    match format {
        EX_HEADER => {
            let packet_type = head.skip_mod_ex(low)?;
            let packet_type = if packet_type == AUDIO_MULTITRACK {
                let tracks = head.tracks().filter(|tracks| tracks.is_single())?;
                tracks.packet_type
            } else {
                head.fourcc()?;
                packet_type
            };
            matches!(packet_type, SEQUENCE_START | CODED_FRAMES).then_some(())
        }
        // AAC, and Opus in the same layout.
        10 | 13 => head.skip(1),
        _ => Some(()),
    }
}

const EX_HEADER: u8 = 9;
const SEQUENCE_START: u8 = 0;
const CODED_FRAMES: u8 = 1;
const CODED_FRAMES_X: u8 = 3;
const AUDIO_MULTITRACK: u8 = 5;
const VIDEO_MULTITRACK: u8 = 6;

#[cfg(test)]
mod tests {
    use super::*;

    fn of(kind: Kind, payload: &[u8]) -> Option<(Vec<u8>, i32)> {
        let content = content(kind, &Bytes::copy_from_slice(payload));
        let has_data = content.as_ref().is_some_and(|it| !it.data.is_empty());
        assert_eq!(has_content(kind, payload), has_data);
        let content = content?;
        Some((content.data.to_vec(), content.composition_ms))
    }

    #[test]
    fn the_first_of_several_tracks_is_found() {
        for (kind, payload, ms) in [
            (
                Kind::Video,
                &b"\x96\x11avc1\0\0\0\x06\0\0\x28one\x01\0\0\x04\0\0\0b"[..],
                40,
            ),
            (
                Kind::Video,
                b"\x96\x23av01\0\0\0\x03onevp09\x01\0\0\x01b",
                0,
            ),
            (Kind::Audio, b"\x95\x11Opus\0\0\0\x03one\x01\0\0\x01b", 0),
        ] {
            let first = |len| first_content(kind, &Bytes::copy_from_slice(&payload[..len]));
            let whole = first(payload.len()).unwrap();
            assert_eq!((&whole.data[..], whole.composition_ms), (&b"one"[..], ms));
            assert!((0..payload.len()).filter_map(first).all(|it| it == whole));
        }
    }

    #[test]
    fn the_headers_of_every_layout_are_left_out() {
        for (kind, payload, expected) in [
            (
                Kind::Video,
                &b"\x17\x01\x00\x00\x28pic"[..],
                Some((&b"pic"[..], 40)),
            ),
            (Kind::Video, b"\x27\x01\xff\xff\xd8pic", Some((b"pic", -40))),
            (Kind::Video, b"\x17\x00\x00\x00\x00conf", Some((b"conf", 0))),
            (Kind::Video, b"\x17\x02\x00\x00\x00", None),
            (Kind::Video, b"\x12pic", Some((b"pic", 0))),
            (Kind::Video, b"\x91hvc1\x00\x00\x28pic", Some((b"pic", 40))),
            (Kind::Video, b"\x93hvc1pic", Some((b"pic", 0))),
            (Kind::Video, b"\x91av01pic", Some((b"pic", 0))),
            (Kind::Video, b"\x92av01", None),
            // One track: its number follows the codec.
            (
                Kind::Video,
                b"\x96\x01avc1\x02\x00\x00\x28pic",
                Some((b"pic", 40)),
            ),
            (
                Kind::Video,
                b"\x96\x11avc1\x00\x00\x00\x01a\x01\x00\x00\x01b",
                None,
            ),
            // An extension comes first.
            (Kind::Video, b"\x97\x02abc\x03av01pic", Some((b"pic", 0))),
            (Kind::Audio, b"\xaf\x01aac", Some((b"aac", 0))),
            (Kind::Audio, b"\x2fmp3", Some((b"mp3", 0))),
            (Kind::Audio, b"\x91Opusopus", Some((b"opus", 0))),
            (Kind::Audio, b"\x95\x01Opus\x00opus", Some((b"opus", 0))),
            (Kind::Audio, b"\x92Opus", None),
            (Kind::Audio, b"", None),
            (Kind::Data, b"data", None),
        ] {
            let expected = expected.map(|(data, ms)| (data.to_vec(), ms));
            assert_eq!(of(kind, payload), expected, "{payload:02x?}");
            for cut in 0..payload.len() {
                let _ = of(kind, &payload[..cut]);
            }
        }
    }
}
