//! The few fields of NAL units that decide where frames begin, and which of them are key frames.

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
    let mut zeros = 0_usize;
    let bytes = unit.iter().skip(1 + usize::from(codec == Codec::Hevc));
    bytes.copied().filter(move |byte| {
        let is_inserted = zeros >= 2 && *byte == 3;
        zeros = if *byte == 0 { zeros + 1 } else { 0 };
        !is_inserted
    })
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

/// H.265, 7.3.2.2 and 7.3.3.
pub(super) fn skip_to_hevc_sequence_id(bits: &mut Reader<'_>) -> Option<()> {
    let sub_layers = bits.take(8)? >> 1 & 7;
    bits.skip(96)?;
    let flags = if sub_layers > 0 { bits.take(16)? } else { 0 };
    (0..sub_layers).try_for_each(|layer| {
        let present = (flags >> (14 - 2 * layer)) as usize;
        bits.skip((present >> 1 & 1) * 88 + (present & 1) * 8)
    })
}

/// Whether an SEI unit says that decoding may begin at its picture.
pub(super) fn has_recovery_point(codec: Codec, unit: &[u8]) -> bool {
    const RECOVERY_POINT: usize = 6;
    fn number(bytes: &mut impl Iterator<Item = u8>) -> Option<usize> {
        let mut sum = 0;
        loop {
            let byte = bytes.next()?;
            sum += usize::from(byte);
            if byte != 0xff {
                return Some(sum);
            }
        }
    }
    let mut bytes = content(codec, unit);
    while let Some((kind, len)) = number(&mut bytes).zip(number(&mut bytes)) {
        if kind == RECOVERY_POINT {
            return true;
        }
        bytes.by_ref().take(len).for_each(drop);
    }
    false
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
        let content: Vec<u8> = content(codec, set).collect();
        let mut bits = Some(Reader::new(&content)).filter(|_| codec == Codec::H264)?;
        let interlace = Self::read(&mut bits)?;
        let has_only_frames = bits.flag()?;
        (!has_only_frames).then_some(interlace)
    }

    /// Reads a sequence parameter set up to `frame_mbs_only_flag`.
    pub(super) fn read(bits: &mut Reader<'_>) -> Option<Self> {
        let profile = bits.take(24)? >> 16;
        bits.golomb()?;
        let mut has_colour_planes = false;
        if !matches!(profile, 66 | 77 | 88) {
            let is_444 = bits.golomb()? == 3;
            has_colour_planes = is_444 && bits.flag()?;
            skip_codes(bits, 2)?;
            if bits.take(2)? & 1 == 1 {
                for list in 0..if is_444 { 12 } else { 8 } {
                    if bits.flag()? {
                        skip_scaling_list(bits, if list < 6 { 16 } else { 64 })?;
                    }
                }
            }
        }
        let frame_number_bits = bits.golomb().filter(|it| *it <= 12)? as usize + 4;
        match bits.golomb()? {
            0 => skip_codes(bits, 1)?,
            1 => {
                bits.skip(1)?;
                skip_codes(bits, 2)?;
                let cycle = bits.golomb()?;
                skip_codes(bits, cycle)?;
            }
            _ => {}
        }
        skip_codes(bits, 1)?;
        bits.skip(1)?;
        skip_codes(bits, 2)?;
        Some(Self {
            has_colour_planes,
            frame_number_bits,
        })
    }

    /// Reads a slice header (7.3.3). `None` for a slice of a whole frame.
    pub(super) fn field(self, slice: &[u8]) -> Option<Field> {
        let head = head(Codec::H264, slice);
        let mut bits = Reader::new(&head);
        skip_codes(&mut bits, 3)?;
        bits.skip(2 * usize::from(self.has_colour_planes))?;
        let frame_number = bits.take(self.frame_number_bits)?;
        let (is_field, is_bottom) = (bits.flag()?, bits.flag()?);
        is_field.then_some(Field {
            frame_number,
            is_bottom,
        })
    }
}

pub(super) fn skip_codes(bits: &mut Reader<'_>, count: u32) -> Option<()> {
    (0..count).try_for_each(|_| bits.golomb().map(drop))
}

/// 7.3.2.1.1.1: a scale of 0 ends the list.
fn skip_scaling_list(bits: &mut Reader<'_>, len: usize) -> Option<()> {
    let mut scale = 8;
    for _ in 0..len {
        let code = i64::from(bits.golomb()?);
        let delta = if code % 2 == 1 { code + 1 } else { -code } / 2;
        scale = (scale + delta).rem_euclid(256);
        if scale == 0 {
            break;
        }
    }
    Some(())
}
