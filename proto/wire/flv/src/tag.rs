//! Tags of FLV files: FLV 10.1 §E.4.1.

use bytes::Bytes;
use model::Kind;

use crate::error::Error;
use crate::limits::{TAG_FORMAT_MAX, TAG_MAX};

/// A tag: a message with its timestamp.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tag {
    /// The tag type, which is also the RTMP message type: 8 audio, 9 video, 18 data.
    pub type_id: u8,
    /// Milliseconds. The format defines a signed number; recordings of more than 24 days exceed
    /// it, so all 32 bits are used.
    pub time: u32,
    /// The message body.
    pub payload: Bytes,
}

impl Tag {
    /// Bytes of the header before the payload.
    pub const HEADER_LEN: usize = 11;

    /// The kind of the message, if the tag type is known.
    #[must_use]
    pub const fn kind(&self) -> Option<Kind> {
        kind_of(self.type_id)
    }
}

/// The type of a tag, which is also that of the RTMP message.
#[must_use]
pub const fn type_id(kind: Kind) -> u8 {
    match kind {
        Kind::Audio => 8,
        Kind::Video => 9,
        Kind::Data => 18,
    }
}

/// The inverse of [`type_id`].
#[must_use]
pub const fn kind_of(type_id: u8) -> Option<Kind> {
    match type_id {
        8 => Some(Kind::Audio),
        9 => Some(Kind::Video),
        18 => Some(Kind::Data),
        _ => None,
    }
}

/// The fields of a tag's header.
pub(crate) struct Header {
    /// The first byte: reserved bits, the filter bit and the type.
    kind: u8,
    pub(crate) type_id: u8,
    pub(crate) time: u32,
    pub(crate) len: usize,
    pub(crate) stream: [u8; 3],
}

impl Header {
    /// Parses a header. Reserved bits and the stream id are ignored.
    pub(crate) fn decode(bytes: &[u8; Tag::HEADER_LEN]) -> Result<Self, Error> {
        let header = Self::fields(bytes);
        if header.is_filtered() {
            return Err(Error::FilteredTag);
        }
        let len = header.len;
        if len > TAG_MAX {
            return Err(Error::TagSize { len, max: TAG_MAX });
        }
        Ok(header)
    }

    /// Parses the fields without validation.
    pub(crate) fn fields(bytes: &[u8; Tag::HEADER_LEN]) -> Self {
        let [kind, l2, l1, l0, t2, t1, t0, t3, s2, s1, s0] = *bytes;
        Self {
            kind,
            type_id: kind & 0x1f,
            time: u32::from_be_bytes([t3, t2, t1, t0]),
            len: u32::from_be_bytes([0, l2, l1, l0]) as usize,
            stream: [s2, s1, s0],
        }
    }

    /// Whether it looks like the header of audio, video or data.
    pub(crate) const fn is_media(&self) -> bool {
        matches!(self.kind, 8 | 9 | 18)
    }

    /// Whether the payload is encrypted, if this is a header.
    pub(crate) const fn is_filtered(&self) -> bool {
        self.kind & FILTER != 0
    }

    /// Whether it looks like the header of an encrypted tag.
    pub(crate) const fn is_encrypted_media(&self) -> bool {
        matches!(self.kind ^ FILTER, 8 | 9 | 18)
    }

    /// Encodes a header.
    pub(crate) fn encode(
        type_id: u8,
        time: u32,
        len: usize,
    ) -> Result<[u8; Tag::HEADER_LEN], Error> {
        let max = TAG_FORMAT_MAX;
        let Ok([0, l2, l1, l0]) = u32::try_from(len).map(u32::to_be_bytes) else {
            return Err(Error::TagSize { len, max });
        };
        let [t3, t2, t1, t0] = time.to_be_bytes();
        Ok([type_id & 0x1f, l2, l1, l0, t2, t1, t0, t3, 0, 0, 0])
    }
}

const FILTER: u8 = 0x20;
