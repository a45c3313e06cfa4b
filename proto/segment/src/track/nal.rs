//! NAL units of H.264 and HEVC. FLV and MP4 put a length before each unit, but some cameras and SDKs send the start codes
//! of Annex B.

use model::FourCc;

/// The codec, which decides the header of a unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    /// ITU-T H.264.
    H264,
    /// ITU-T H.265.
    Hevc,
}

/// The parameter sets before the first slice.
#[derive(Debug, Default, PartialEq, Eq, Hash)]
pub struct Sets {
    /// Video parameter sets, which only HEVC has.
    pub vps: Vec<Vec<u8>>,
    /// Sequence parameter sets.
    pub sps: Vec<Vec<u8>>,
    /// Picture parameter sets.
    pub pps: Vec<Vec<u8>>,
}

const START_CODE: [u8; 3] = [0, 0, 1];

/// An avcC box has room for 31 sequence parameter sets, HEVC for 64 picture parameter sets. Further units are not read.
const LEADING_UNITS_MAX: usize = 128;

impl Syntax {
    pub(super) const fn of(codec: FourCc) -> Option<Self> {
        match &codec.0 {
            b"avc1" => Some(Self::H264),
            b"hvc1" => Some(Self::Hevc),
            _ => None,
        }
    }

    /// The units with lengths of four bytes, if they have start codes.
    pub(super) fn with_lengths(self, data: &[u8]) -> Option<Vec<u8>> {
        let mut rest = self.annex_b(data)?;
        let mut converted = Vec::with_capacity(data.len() + 16);
        while !rest.is_empty() {
            let unit = until_start_code(&mut rest);
            if !unit.is_empty() {
                converted.extend(u32::try_from(unit.len()).ok()?.to_be_bytes());
                converted.extend_from_slice(unit);
            }
        }
        Some(converted)
    }

    /// The parameter sets of a key frame or of a configuration in either format. `None` if there are none.
    pub(super) fn parameter_sets(self, data: &[u8]) -> Option<Sets> {
        let annex_b = self.annex_b(data);
        let mut rest = annex_b.unwrap_or(data);
        let mut sets = Sets::default();
        for _ in 0..LEADING_UNITS_MAX {
            // The type is read first, so that no slice is searched for its end.
            let Some(header) = rest.get(if annex_b.is_some() { 0 } else { 4 }) else {
                break;
            };
            let list = match (self, header & 0x1f, header >> 1 & 0x3f) {
                (Self::H264, 1..=5, _) | (Self::Hevc, _, 0..=31) => break,
                (Self::Hevc, _, 32) => Some(&mut sets.vps),
                (Self::H264, 7, _) | (Self::Hevc, _, 33) => Some(&mut sets.sps),
                (Self::H264, 8, _) | (Self::Hevc, _, 34) => Some(&mut sets.pps),
                _ => None,
            };
            let unit = match annex_b {
                Some(_) => until_start_code(&mut rest),
                None => by_length(&mut rest)?,
            };
            if let Some(list) = list.filter(|list| !list.iter().any(|known| known == unit)) {
                list.push(unit.to_vec());
            }
        }
        (!sets.sps.is_empty() && !sets.pps.is_empty()).then_some(sets)
    }

    /// The data after the first start code, if the units have start codes.
    pub(super) fn annex_b(self, data: &[u8]) -> Option<&[u8]> {
        if let Some(rest) = after_start_code(data).filter(|_| !self.has_lengths(data)) {
            return Some(rest);
        }
        // Some encoders put one length before the whole frame and leave its start codes in.
        let mut rest = data;
        after_start_code(by_length(&mut rest).filter(|_| rest.is_empty())?)
    }

    /// Whether data that begins like a start code has lengths: 1, and 256 to 511, look the same.
    fn has_lengths(self, mut rest: &[u8]) -> bool {
        // The forbidden bit; for HEVC also the highest bit of the layer.
        let zero_bits = match self {
            Self::H264 => 0x80,
            Self::Hevc => 0x81,
        };
        let is_unit = |unit: &[u8]| unit.first().is_none_or(|header| header & zero_bits == 0);
        let first = by_length(&mut rest);
        if !first.is_some_and(|unit| is_unit(unit) && find_start_code(unit).is_none()) {
            return false;
        }
        while !rest.is_empty() {
            let is_padding = rest.len() < 4 && rest.iter().all(|byte| *byte == 0);
            if !by_length(&mut rest).is_some_and(is_unit) {
                return is_padding;
            }
        }
        true
    }
}

fn after_start_code(data: &[u8]) -> Option<&[u8]> {
    let long = || data.strip_prefix(&[0])?.strip_prefix(&START_CODE);
    data.strip_prefix(&START_CODE).or_else(long)
}

fn find_start_code(data: &[u8]) -> Option<usize> {
    let mut at = 0;
    loop {
        match *data.get(at + 2)? {
            0 => at += 1,
            1 if data[at..at + 2] == [0, 0] => return Some(at),
            // No start code includes this byte.
            _ => at += 3,
        }
    }
}

/// Takes a unit and the start code after it. Zeros at its end are padding, or part of a long start code.
fn until_start_code<'a>(rest: &mut &'a [u8]) -> &'a [u8] {
    let (unit, after) = rest.split_at(find_start_code(rest).unwrap_or(rest.len()));
    *rest = after.get(START_CODE.len()..).unwrap_or_default();
    let zeros = unit.iter().rev().take_while(|byte| **byte == 0).count();
    &unit[..unit.len() - zeros]
}

/// Takes a length of four bytes and its unit.
pub fn by_length<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (len, data) = rest.split_first_chunk()?;
    let (unit, after) = data.split_at_checked(u32::from_be_bytes(*len) as usize)?;
    *rest = after;
    Some(unit)
}
