//! Where NAL units begin and end. FLV and MP4 put a length before each unit. Transport streams have the start codes of
//! Annex B, and some cameras and SDKs send these in FLV, too.

use super::{FORBIDDEN_BIT, SetType, Syntax, UnitType};

/// The bytes before each unit in Annex B. A further zero may precede them.
pub const START_CODE: &[u8] = &[0, 0, 1];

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

/// An avcC box has room for 31 sequence parameter sets, HEVC for 64 picture parameter sets. Further units are not read.
const LEADING_UNITS_MAX: usize = 128;

impl Syntax {
    /// The units with lengths of four bytes, if they have start codes.
    #[must_use]
    pub fn with_lengths(self, data: &[u8]) -> Option<Vec<u8>> {
        let units = between_start_codes(self.annex_b(data)?).map(without_padding);
        let mut converted = Vec::with_capacity(data.len() + 16);
        for unit in units {
            converted.extend(u32::try_from(unit.len()).ok()?.to_be_bytes());
            converted.extend_from_slice(unit);
        }
        Some(converted)
    }

    /// The parameter sets of a key frame or of a configuration in either format. `None` if there are none.
    #[must_use]
    pub fn parameter_sets(self, data: &[u8]) -> Option<Sets> {
        let annex_b = self.annex_b(data);
        let mut rest = annex_b.unwrap_or(data);
        let mut sets = Sets::default();
        for _ in 0..LEADING_UNITS_MAX {
            // The type is read first, so that no slice is searched for its end.
            let Some(header) = rest.get(if annex_b.is_some() { 0 } else { 4 }) else {
                break;
            };
            let list = match self.unit_type(*header) {
                UnitType::Slice => break,
                UnitType::Set(SetType::Video) => Some(&mut sets.vps),
                UnitType::Set(SetType::Sequence) => Some(&mut sets.sps),
                UnitType::Set(SetType::Picture) => Some(&mut sets.pps),
                UnitType::Sei
                | UnitType::Delimiter
                | UnitType::Filler
                | UnitType::Suffix
                | UnitType::Other => None,
            };
            let unit = match annex_b {
                Some(_) => without_padding(until_start_code(&mut rest)),
                None => by_length(&mut rest)?,
            };
            if let Some(list) = list.filter(|list| !list.iter().any(|known| known == unit)) {
                list.push(unit.to_vec());
            }
        }
        (!sets.sps.is_empty() && !sets.pps.is_empty()).then_some(sets)
    }

    /// The data after the first start code, if the units have start codes.
    #[must_use]
    pub fn annex_b(self, data: &[u8]) -> Option<&[u8]> {
        if let Some(rest) = after_start_code(data).filter(|_| !self.has_lengths(data)) {
            return Some(rest);
        }
        // Some encoders put one length before the whole frame and leave its start codes in.
        let mut rest = data;
        after_start_code(by_length(&mut rest).filter(|_| rest.is_empty())?)
    }

    /// Whether data that begins like a start code has lengths: 1, and 256 to 511, look the same.
    fn has_lengths(self, mut rest: &[u8]) -> bool {
        // The lowest bit of HEVC is the highest bit of the layer.
        let zero_bits = match self {
            Self::H264 => FORBIDDEN_BIT,
            Self::Hevc => FORBIDDEN_BIT | 1,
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

/// The units of a sample in which each has a length of four bytes, up to the first truncated one.
#[inline]
pub fn units(mut sample: &[u8]) -> impl Iterator<Item = &[u8]> + Clone {
    std::iter::from_fn(move || by_length(&mut sample))
}

/// Takes a length of four bytes and its unit.
#[inline]
pub fn by_length<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (len, data) = rest.split_first_chunk()?;
    let (unit, after) = data.split_at_checked(u32::from_be_bytes(*len) as usize)?;
    *rest = after;
    Some(unit)
}

/// The units before, between and after start codes, each with its padding. Units that have only zeros are left out.
#[inline]
pub fn between_start_codes(mut rest: &[u8]) -> impl Iterator<Item = &[u8]> {
    let all = std::iter::from_fn(move || (!rest.is_empty()).then(|| until_start_code(&mut rest)));
    all.filter(|unit| unit.iter().any(|byte| *byte != 0))
}

/// A unit without the zeros at its end, which are padding, or part of a long start code.
#[inline]
#[must_use]
pub fn without_padding(unit: &[u8]) -> &[u8] {
    let zeros = unit.iter().rev().take_while(|byte| **byte == 0).count();
    &unit[..unit.len() - zeros]
}

/// The offset of the first [`START_CODE`].
#[inline]
#[must_use]
pub fn find_start_code(data: &[u8]) -> Option<usize> {
    memchr::memmem::find(data, START_CODE)
}

fn after_start_code(data: &[u8]) -> Option<&[u8]> {
    let long = || data.strip_prefix(&[0])?.strip_prefix(START_CODE);
    data.strip_prefix(START_CODE).or_else(long)
}

/// Takes a unit with its padding, and the start code after it.
#[inline]
fn until_start_code<'a>(rest: &mut &'a [u8]) -> &'a [u8] {
    let (unit, after) = rest.split_at(find_start_code(rest).unwrap_or(rest.len()));
    *rest = after.get(START_CODE.len()..).unwrap_or_default();
    unit
}
