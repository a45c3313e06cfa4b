//! The NAL units of H.264 and HEVC: where they begin and end, their types, and the few fields that say where decoding may begin.
//!
//! Some encoders mark every frame as a key frame. Viewers and segments would then begin at frames that cannot be decoded, so
//! the classification checks that mark against the [`leading`] units.

mod framing;
mod header;

use model::FourCc;

pub use self::framing::{
    START_CODE, Sets, between_start_codes, by_length, find_start_code, units, without_padding,
};
pub use self::header::{FORBIDDEN_BIT, HEVC_SPS, ROLE_BYTES, Role, SetType, Syntax, UnitType};
use crate::bits::Reader;

/// A NAL unit, without its header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit<'a> {
    /// A part of a picture, with the type of the unit.
    Slice(u8, &'a [u8]),
    /// Supplemental information about the next picture.
    Sei(&'a [u8]),
    /// A parameter set.
    Set,
    /// A delimiter, filler, or an unknown unit.
    Other,
}

/// How a slice of H.264 is predicted (table 7-6).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SliceType {
    /// A P slice.
    Predicted,
    /// A B slice.
    Bidirectional,
    /// An I slice.
    Intra,
}

/// Units of a frame that are read, at most.
const UNITS_MAX: usize = 64;

/// Bytes of an SEI unit that are read, at most. x264 describes its settings in about 700.
const SEI_MAX: usize = 4_096;

const RECOVERY_POINT: usize = 6;

/// The units of a frame up to its first slice. They have lengths of four bytes, or start codes. Other codecs have none.
pub fn leading(codec: FourCc, data: &[u8]) -> impl Iterator<Item = Unit<'_>> {
    read_units(codec, data, false)
}

/// The bodies of a frame's SEI units. OBS appends its captions after the slices. With start codes, only the [`leading`] units are read.
pub fn sei(codec: FourCc, data: &[u8]) -> impl Iterator<Item = &[u8]> {
    read_units(codec, data, true).filter_map(|unit| match unit {
        Unit::Sei(body) => Some(body),
        Unit::Slice(..) | Unit::Set | Unit::Other => None,
    })
}

fn read_units(codec: FourCc, data: &[u8], passes_slices: bool) -> impl Iterator<Item = Unit<'_>> {
    let has_start_codes = data.starts_with(&[0, 0, 0, 1]);
    let mut rest = data;
    let next = move || {
        let whole = match has_start_codes {
            true => &rest[find_start_code(rest)? + START_CODE.len()..],
            false => by_length(&mut rest)?,
        };
        let mut unit = unit(Syntax::of(codec)?, whole)?;
        if has_start_codes {
            rest = whole;
        }
        match &mut unit {
            Unit::Slice(..) if has_start_codes || !passes_slices => rest = &[],
            Unit::Sei(body) if has_start_codes => {
                let end = body.windows(3).position(|it| matches!(it, [0, 0, 0 | 1]));
                *body = &body[..end.unwrap_or(body.len())];
            }
            Unit::Slice(..) | Unit::Sei(_) | Unit::Set | Unit::Other => {}
        }
        Some(unit)
    };
    std::iter::from_fn(next).take(UNITS_MAX)
}

/// `None` if the header is truncated or invalid.
fn unit(syntax: Syntax, whole: &[u8]) -> Option<Unit<'_>> {
    let first = *whole.first().filter(|first| *first & FORBIDDEN_BIT == 0)?;
    let body = whole.get(syntax.header_len()..)?;
    Some(match syntax.unit_type(first) {
        UnitType::Slice => Unit::Slice(syntax.type_number(first), body),
        UnitType::Sei => Unit::Sei(body),
        UnitType::Set(_) => Unit::Set,
        UnitType::Delimiter | UnitType::Filler | UnitType::Suffix | UnitType::Other => Unit::Other,
    })
}

/// The body of a unit without the bytes that prevent the emulation of start codes.
pub fn unescaped(body: &[u8]) -> impl Iterator<Item = u8> {
    let mut zeros = 0_usize;
    body.iter().copied().filter(move |byte| {
        let is_inserted = zeros >= 2 && *byte == 3;
        zeros = if *byte == 0 { zeros + 1 } else { 0 };
        !is_inserted
    })
}

/// The first bytes of the body of a slice, [`unescaped`] and padded with zeros. They include the frame number and the field flags.
#[must_use]
pub fn slice_head(body: &[u8]) -> [u8; 16] {
    let mut bytes = unescaped(body);
    std::array::from_fn(|_| bytes.next().unwrap_or_default())
}

/// The type of a slice of H.264 with this body. `None` for a switching slice, and for an invalid one.
#[must_use]
pub fn slice_type(body: &[u8]) -> Option<SliceType> {
    let head = slice_head(body);
    let mut bits = Reader::new(&head);
    bits.skip_codes(1)?;
    match bits.golomb()? {
        0 | 5 => Some(SliceType::Predicted),
        1 | 6 => Some(SliceType::Bidirectional),
        2 | 7 => Some(SliceType::Intra),
        _ => None,
    }
}

/// The messages in the body of an SEI unit: their types and payloads.
pub fn messages(body: &[u8]) -> impl Iterator<Item = (usize, Vec<u8>)> {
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
    let mut bytes = unescaped(body).take(SEI_MAX);
    std::iter::from_fn(move || {
        let (kind, len) = (number(&mut bytes)?, number(&mut bytes)?);
        Some((kind, bytes.by_ref().take(len).collect()))
    })
}

/// Whether the body of an SEI unit says that decoding may begin at its picture.
#[must_use]
pub fn has_recovery_point(body: &[u8]) -> bool {
    messages(body).any(|(kind, _)| kind == RECOVERY_POINT)
}

/// Whether the units prove that decoding cannot begin at a frame: its picture is predicted, or it has only SEI.
pub(crate) fn is_dependent(codec: FourCc, data: &[u8]) -> bool {
    let is_start = |unit| matches!(unit, Unit::Sei(body) if has_recovery_point(body));
    let is_dependent = match leading(codec, data).last() {
        Some(Unit::Slice(kind, body)) => {
            // In both codecs, the first slice of a picture begins with a 1.
            Reader::new(body).flag() == Some(true)
                && match &codec.0 {
                    b"avc1" => {
                        kind == 1 && slice_type(body).is_some_and(|it| it != SliceType::Intra)
                    }
                    _ => kind <= 9,
                }
        }
        Some(Unit::Sei(_)) => leading(codec, data).all(|unit| unit != Unit::Set),
        Some(Unit::Set | Unit::Other) | None => false,
    };
    is_dependent && !leading(codec, data).any(is_start)
}

#[cfg(test)]
mod tests {
    use model::Class;

    use super::*;

    const IDR: &[u8] = b"\x65\x88\x84";
    const INTRA: &[u8] = b"\x41\x88\x84";
    const PREDICTED: &[u8] = b"\x41\x9a\x21";
    const TIMING: &[u8] = b"\x06\x01\x04\0\0\x03\x01\x06\x80";
    const RECOVERY: &[u8] = b"\x06\x01\x04\0\0\x03\x01\x07\x06\x01\xc4\x80";
    const SPS: &[u8] = b"\x67\x42\xc0";

    #[test]
    fn a_role_depends_on_more_than_the_type() {
        let (h264, hevc, sps) = (Syntax::H264, Syntax::Hevc, SetType::Sequence);
        for (syntax, unit, unit_type, role) in [
            (h264, SPS, UnitType::Set(sps), Role::Set(sps)),
            (h264, b"\xe7\x42", UnitType::Set(sps), Role::Filler),
            (h264, b"\x00\x80", UnitType::Other, Role::Filler),
            (h264, b"\x03\x80", UnitType::Slice, Role::Other),
            (h264, b"\x0a", UnitType::Suffix, Role::Other),
            (hevc, b"\x42", UnitType::Set(sps), Role::Set(sps)),
            (hevc, b"\x42\x09", UnitType::Set(sps), Role::Other),
        ] {
            assert_eq!(syntax.unit_type(unit[0]), unit_type, "{unit:02x?}");
            assert_eq!(syntax.role(unit), role, "{unit:02x?}");
        }
    }

    #[test]
    fn padding_and_empty_units_get_no_lengths() {
        let data = b"\0\0\0\x01\x67a\0\0\0\x01\0\0\x01\x65b\0\0\x01";
        let found: Vec<_> = between_start_codes(data).collect();
        assert_eq!(found, [&b"\x67a\0"[..], b"\x65b"]);
        let converted = Syntax::H264.with_lengths(data).unwrap();
        assert_eq!(converted, b"\0\0\0\x02\x67a\0\0\0\x02\x65b");
    }

    #[test]
    fn a_frame_that_is_marked_as_a_key_frame_is_one_unless_its_units_prove_otherwise() {
        let (avc, hevc) = (&b"\x17\x01\0\0\0"[..], &b"\x93hvc1"[..]);
        for (head, units, class) in [
            (avc, &[TIMING, IDR][..], Class::Key),
            (avc, &[INTRA], Class::Key),
            (avc, &[RECOVERY, PREDICTED], Class::Key),
            (avc, &[SPS], Class::Key),
            (avc, &[SPS, TIMING], Class::Key),
            (avc, &[PREDICTED], Class::Delta),
            (avc, &[SPS, TIMING, PREDICTED], Class::Delta),
            (avc, &[TIMING], Class::Delta),
            (b"\x96\x01avc1\x02\0\0\0", &[PREDICTED], Class::Delta),
            (hevc, &[b"\x26\x01\xaf"], Class::Key),
            (hevc, &[b"\x2a\x01\xaf"], Class::Key),
            (hevc, &[b"\x02\x01\xd0"], Class::Delta),
            (b"\x91av01", &[PREDICTED], Class::Key),
        ] {
            for has_start_codes in [false, true] {
                let mut payload = head.to_vec();
                for unit in units {
                    let len = u32::try_from(unit.len()).unwrap();
                    payload.extend(if has_start_codes { 1 } else { len }.to_be_bytes());
                    payload.extend(*unit);
                }
                let found = crate::classify_video(&payload).class;
                assert_eq!(found, class, "{payload:02x?}");
                for len in 0..payload.len() {
                    let _ = crate::classify_video(&payload[..len]);
                }
            }
        }
    }
}
