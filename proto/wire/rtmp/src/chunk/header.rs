//! Chunk headers: the basic header, the message header, the extended timestamp
//! (§5.3.1.1 to §5.3.1.3).

use bytes::BufMut;

/// This 24-bit time means that a 32-bit time follows.
pub(super) const EXTENDED: u32 = 0xff_ffff;

/// Which fields a message header contains. The others are those of the previous header on the
/// same chunk stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// 0: all fields.
    Full,
    /// 1: all but the message stream.
    SameStream,
    /// 2: only the time.
    SameLength,
    /// 3: no fields.
    Same,
}

impl Format {
    pub(super) const fn number(self) -> u8 {
        match self {
            Self::Full => 0,
            Self::SameStream => 1,
            Self::SameLength => 2,
            Self::Same => 3,
        }
    }
}

/// The basic header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Basic {
    pub(super) format: Format,
    pub(super) chunk_stream: u32,
    /// Its length in bytes, 1 to 3.
    pub(super) len: usize,
}

impl Basic {
    /// Parses the header at the start of `bytes`. `None` if it is incomplete.
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let first = *bytes.first()?;
        let format = match first >> 6 {
            0 => Format::Full,
            1 => Format::SameStream,
            2 => Format::SameLength,
            _ => Format::Same,
        };
        let (chunk_stream, len) = match first & 0x3f {
            0 => (64 + u32::from(*bytes.get(1)?), 2),
            1 => {
                let (low, high) = (*bytes.get(1)?, *bytes.get(2)?);
                (64 + u32::from(low) + 256 * u32::from(high), 3)
            }
            id => (u32::from(id), 1),
        };
        Some(Self {
            format,
            chunk_stream,
            len,
        })
    }
}

/// The message header of a chunk of format 0, 1 or 2, including the extended timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fields {
    /// The time (format 0), or the difference to the previous message (1, 2).
    pub(super) time: u32,
    /// Whether there is an extended timestamp.
    pub(super) extended: bool,
    /// Length and type id (formats 0, 1).
    pub(super) body: Option<(usize, u8)>,
    /// The message stream (format 0).
    pub(super) stream: Option<u32>,
    /// The header's length after the basic header, in bytes.
    pub(super) len: usize,
}

impl Fields {
    /// Parses the fields after the basic header. `None` if they are incomplete. Format 3 has
    /// none.
    pub(super) fn parse(format: Format, bytes: &[u8]) -> Option<Self> {
        let (body, stream, len) = match format {
            Format::Full => {
                let id = *bytes.get(7..)?.first_chunk::<4>()?;
                // The only little-endian number of the protocol.
                (
                    Some(length_and_type(bytes)?),
                    Some(u32::from_le_bytes(id)),
                    11,
                )
            }
            Format::SameStream => (Some(length_and_type(bytes)?), None, 7),
            Format::SameLength => (None, None, 3),
            Format::Same => (None, None, 0),
        };
        if format == Format::Same {
            return Some(Self {
                time: 0,
                extended: false,
                body,
                stream,
                len,
            });
        }
        let short = be24(bytes)?;
        if short < EXTENDED {
            return Some(Self {
                time: short,
                extended: false,
                body,
                stream,
                len,
            });
        }
        let time = u32::from_be_bytes(*bytes.get(len..)?.first_chunk::<4>()?);
        Some(Self {
            time,
            extended: true,
            body,
            stream,
            len: len + 4,
        })
    }
}

fn length_and_type(bytes: &[u8]) -> Option<(usize, u8)> {
    Some((be24(bytes.get(3..)?)? as usize, *bytes.get(6)?))
}

fn be24(bytes: &[u8]) -> Option<u32> {
    let [a, b, c] = *bytes.first_chunk::<3>()?;
    Some(u32::from_be_bytes([0, a, b, c]))
}

/// Writes a basic header in its shortest form (§5.3.1.1). The maximum id is 65599.
pub(super) fn put_basic(out: &mut impl BufMut, format: Format, chunk_stream: u32) {
    let format = format.number() << 6;
    match chunk_stream {
        0..=63 => out.put_u8(format | low_byte(chunk_stream)),
        64..=319 => out.put_slice(&[format, low_byte(chunk_stream - 64)]),
        _ => {
            let id = chunk_stream - 64;
            out.put_slice(&[format | 1, low_byte(id), low_byte(id >> 8)]);
        }
    }
}

/// Writes a chunk header of format 0.
pub(super) fn put_full(
    out: &mut impl BufMut,
    chunk_stream: u32,
    time: u32,
    len: usize,
    type_id: u8,
    stream: u32,
) {
    let mut header = [low_byte(chunk_stream); 12];
    let fields = &mut header[1..];
    fields[..3].copy_from_slice(&time.min(EXTENDED).to_be_bytes()[1..]);
    fields[3..6].copy_from_slice(&(len as u64).to_be_bytes()[5..]);
    fields[6] = type_id;
    fields[7..].copy_from_slice(&stream.to_le_bytes());
    if chunk_stream < 64 {
        // With format 0, the basic header is the number of the chunk stream.
        out.put_slice(&header);
    } else {
        put_basic(out, Format::Full, chunk_stream);
        out.put_slice(fields);
    }
    if time >= EXTENDED {
        out.put_u32(time);
    }
}

/// Writes the header of a further chunk of a message that started with [`put_full`].
pub(super) fn put_continuation(out: &mut impl BufMut, chunk_stream: u32, time: u32) {
    put_basic(out, Format::Same, chunk_stream);
    if time >= EXTENDED {
        out.put_u32(time);
    }
}

const fn low_byte(number: u32) -> u8 {
    number.to_le_bytes()[0]
}
