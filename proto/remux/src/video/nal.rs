//! The few fields of NAL units that decide where frames begin, and which of them are key frames.

use segment::elementary::{Sequence, skip_to_hevc_sequence_id};

use super::Codec;
use crate::bits::Reader;

/// What a NAL unit is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Slice {
        /// The first slice of its picture.
        is_first: bool,
        is_key: bool,
    },
    Set(SetType),
    /// Supplemental information that precedes a picture.
    Sei,
    Delimiter,
    /// Filler, or an empty or invalid unit.
    Filler,
    Other,
}

/// In the order in which decoders need them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SetType {
    Video,
    Sequence,
    Picture,
}

/// A parameter set replaces the one with the same ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SetId {
    pub(super) kind: SetType,
    number: u32,
}

/// [`role`] reads this many bytes of a unit.
pub(super) const ROLE_BYTES: usize = 3;

pub(crate) fn role(codec: Codec, unit: &[u8]) -> Role {
    let byte = |at: usize| unit.get(at).copied().unwrap_or_default();
    if unit.is_empty() || byte(0) & 0x80 != 0 {
        return Role::Filler;
    }
    let slice = |header_len: usize, is_key| Role::Slice {
        is_first: byte(header_len) & 0x80 != 0,
        is_key,
    };
    match codec {
        Codec::H264 => match byte(0) & 0x1f {
            kind @ (1 | 2 | 5) => slice(1, kind == 5),
            6 => Role::Sei,
            7 => Role::Set(SetType::Sequence),
            8 => Role::Set(SetType::Picture),
            9 => Role::Delimiter,
            0 | 12 => Role::Filler,
            _ => Role::Other,
        },
        // Further layers belong to the picture of layer 0.
        Codec::Hevc if byte(0) & 1 != 0 || byte(1) >> 3 != 0 => Role::Other,
        Codec::Hevc => match byte(0) >> 1 {
            kind @ 0..=31 => slice(2, (16..=21).contains(&kind)),
            32 => Role::Set(SetType::Video),
            33 => Role::Set(SetType::Sequence),
            34 => Role::Set(SetType::Picture),
            35 => Role::Delimiter,
            38 => Role::Filler,
            39 => Role::Sei,
            _ => Role::Other,
        },
    }
}

/// The bytes after the header of a unit, without emulation prevention.
pub(super) fn content(codec: Codec, unit: &[u8]) -> impl Iterator<Item = u8> {
    flv::nal::unescaped(body(codec, unit))
}

fn body(codec: Codec, unit: &[u8]) -> &[u8] {
    let header = 1 + usize::from(codec == Codec::Hevc);
    unit.get(header..).unwrap_or_default()
}

/// The beginning of [`content`], which has the fields of a slice header that are read here.
pub(super) fn head(codec: Codec, unit: &[u8]) -> [u8; 16] {
    let mut bytes = content(codec, unit);
    std::array::from_fn(|_| bytes.next().unwrap_or_default())
}

/// `None` unless the unit is a parameter set.
pub(super) fn set_id(codec: Codec, unit: &[u8]) -> Option<SetId> {
    let Role::Set(kind) = role(codec, unit) else {
        return None;
    };
    let content: Vec<u8> = content(codec, unit).take(128).collect();
    let mut bits = Reader::new(&content);
    match (kind, codec) {
        (SetType::Sequence, Codec::H264) => bits.skip(24)?,
        (SetType::Sequence, Codec::Hevc) => skip_to_hevc_sequence_id(&mut bits)?,
        (SetType::Video | SetType::Picture, _) => {}
    }
    let number = match kind {
        SetType::Video => bits.take(4)?,
        SetType::Sequence | SetType::Picture => bits.golomb()?,
    };
    Some(SetId { kind, number })
}

/// Whether an SEI unit says that decoding may begin at its picture.
pub(super) fn has_recovery_point(codec: Codec, unit: &[u8]) -> bool {
    flv::nal::has_recovery_point(body(codec, unit))
}

/// Whether a slice of H.264 is an I slice.
pub(super) fn is_intra(codec: Codec, slice: &[u8]) -> bool {
    let head = head(codec, slice);
    let mut bits = Reader::new(&head);
    codec == Codec::H264 && matches!((bits.golomb(), bits.golomb()), (Some(_), Some(2 | 7)))
}

/// What is needed to read the slice headers of H.264 that may be coded in fields.
#[derive(Clone, Copy, Debug)]
pub(super) struct Interlace {
    has_colour_planes: bool,
    frame_number_bits: usize,
}

/// A picture that is half a frame.
#[derive(Clone, Copy, Debug)]
pub(super) struct Field {
    frame_number: u32,
    is_bottom: bool,
}

impl Field {
    pub(super) const fn follows(self, first: Self) -> bool {
        self.frame_number == first.frame_number && self.is_bottom != first.is_bottom
    }
}

impl Interlace {
    /// Reads a sequence parameter set (H.264, 7.3.2.1.1). `None` if all pictures are frames.
    pub(super) fn of(codec: Codec, set: &[u8]) -> Option<Self> {
        let sequence = Sequence::read(codec, set);
        sequence.look.is_interlaced.then_some(Self {
            has_colour_planes: sequence.has_colour_planes,
            frame_number_bits: sequence.frame_number_bits,
        })
    }

    /// Reads a slice header (7.3.3). `None` for a slice of a whole frame.
    pub(super) fn field(self, slice: &[u8]) -> Option<Field> {
        let head = head(Codec::H264, slice);
        let mut bits = Reader::new(&head);
        bits.skip_codes(3)?;
        bits.skip(2 * usize::from(self.has_colour_planes))?;
        let frame_number = bits.take(self.frame_number_bits)?;
        let (is_field, is_bottom) = (bits.flag()?, bits.flag()?);
        is_field.then_some(Field {
            frame_number,
            is_bottom,
        })
    }
}
