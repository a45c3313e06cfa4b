//! H.264 and HEVC messages without a picture. Some encoders send parameter sets or SEI as messages of their own, and browsers
//! stop with a decoding error at a sample that has nothing else.

use bytes::{BufMut as _, Bytes};
use flv::nal::{self, FORBIDDEN_BIT, Syntax, UnitType};
use model::{FourCc, Frame};

/// Bytes that wait for the next picture, at most.
const LEADING_MAX: usize = 64 << 10;

/// Takes the first unit of a sample with its length, unless it may be a part of a picture.
fn take<'a>(codec: FourCc, rest: &mut &'a [u8]) -> Option<(UnitType, &'a [u8])> {
    let mut after = *rest;
    let first = *nal::by_length(&mut after)?.first()?;
    let unit_type = Syntax::of(codec)?.unit_type(first);
    if first & FORBIDDEN_BIT != 0 || matches!(unit_type, UnitType::Slice | UnitType::Other) {
        return None;
    }
    Some((unit_type, rest.split_off(..rest.len() - after.len())?))
}

/// The units of a sample without a picture; `None` for any other sample.
fn units(codec: FourCc, sample: &[u8]) -> Option<impl Iterator<Item = (UnitType, &[u8])>> {
    let mut rest = sample;
    while !rest.is_empty() {
        take(codec, &mut rest)?;
    }
    rest = sample;
    Some(std::iter::from_fn(move || take(codec, &mut rest)))
}

/// Whether a video frame has only parameter sets, SEI and the like.
#[must_use]
pub fn lacks_picture(frame: &Frame) -> bool {
    crate::track::sample(frame).is_some_and(|sample| units(frame.codec, &sample.data).is_some())
}

/// Whether a sample has no picture, and no parameter set but those in `known`, which are given with their lengths.
pub(crate) fn is_needless(
    codec: FourCc,
    sample: &[u8],
    known: impl FnOnce() -> Option<Bytes>,
) -> bool {
    units(codec, sample).is_some_and(|mut units| {
        let known = known().unwrap_or_default();
        units.all(|(unit_type, unit)| {
            !matches!(unit_type, UnitType::Set(_)) || known.windows(unit.len()).any(|it| it == unit)
        })
    })
}

/// The parameter sets and SEI that have come since the last picture.
#[derive(Debug, Default)]
pub(crate) struct Leading(Vec<u8>);

impl Leading {
    /// The sample with the units that came before it; `None` if it has no picture.
    pub(crate) fn join(&mut self, codec: FourCc, sample: Bytes) -> Option<Bytes> {
        if let Some(units) = units(codec, &sample) {
            for (unit_type, unit) in units {
                let is_wanted = matches!(unit_type, UnitType::Set(_) | UnitType::Sei);
                if is_wanted && self.0.len() + unit.len() <= LEADING_MAX {
                    self.0.put_slice(unit);
                }
            }
            return None;
        }
        if self.0.is_empty() {
            return Some(sample);
        }
        let first = take(codec, &mut &sample[..]).filter(|(it, _)| *it == UnitType::Delimiter);
        let (delimiter, rest) = sample.split_at(first.map_or(0, |(_, unit)| unit.len()));
        let leading = std::mem::take(&mut self.0);
        Some([delimiter, &leading, rest].concat().into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(units: &[u8]) -> Bytes {
        let unit = |header: &u8| [0, 0, 0, 2, *header, 1];
        units.iter().flat_map(unit).collect()
    }

    #[test]
    fn units_without_a_picture_join_the_next_one_after_its_delimiter() {
        for (codec, [delimiter, set, sei, end, slice]) in [
            (b"avc1", [0x09, 0x67, 0x06, 0x0a, 0x65]),
            (b"hvc1", [0x46, 0x42, 0x4e, 0x48, 0x26]),
        ] {
            let (codec, mut leading) = (FourCc(*codec), Leading::default());
            let mut join = |units: &[u8]| leading.join(codec, sample(units));
            assert_eq!(join(&[end]), None);
            assert_eq!(join(&[delimiter, set]), None);
            assert_eq!(join(&[sei]), None);
            let whole = sample(&[delimiter, set, sei, slice]);
            assert_eq!(join(&[delimiter, slice]), Some(whole));
            assert_eq!(join(&[sei, slice]), Some(sample(&[sei, slice])));

            let known = || Some(sample(&[set]));
            assert!(is_needless(codec, &sample(&[set, sei]), known));
            assert!(!is_needless(codec, &sample(&[set, slice]), known));
            assert!(!is_needless(codec, &sample(&[set]), || None));
        }
    }

    #[test]
    fn other_codecs_and_damaged_samples_stay_as_they_are() {
        let set = sample(&[0x67]);
        for (codec, sample) in [(b"av01", set.clone()), (b"avc1", set.slice(..5))] {
            let joined = Leading::default().join(FourCc(*codec), sample.clone());
            assert_eq!(joined, Some(sample));
        }
    }
}
