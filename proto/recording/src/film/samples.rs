//! Where frames are in a file, in some 5 bytes each: a film of two days has 13 million.

use super::DELTA;

/// A frame in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Sample {
    pub(super) at: u64,
    pub(super) len: u32,
    /// Milliseconds.
    pub(super) time: u32,
    /// Milliseconds from decoding to showing.
    pub(super) composition: i32,
    /// The index of its form, and whether it depends on other frames ([`DELTA`]).
    pub(super) form: u8,
}

/// Frames in a row, each as its difference from those before.
///
/// The first byte of a frame has its form, [`DELTA`], [`BEHIND`] and [`SAME`]. Numbers follow, seven bits a byte: its length, the
/// milliseconds since the frame before, and its place and composition unless the first byte says them. Forms from
/// [`LATER_FORM`] on are rare, and follow the first byte in a byte of their own.
#[derive(Clone, Debug, Default)]
pub(super) struct Samples(Vec<u8>);

/// What the next frame differs from. It is the same where frames are written and read.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Before {
    /// The end of the last frame.
    end: u64,
    /// The same of each form; the later forms count as one.
    ends: [u64; FORMS],
    compositions: [i32; FORMS],
    time: u32,
}

/// Forms that the first byte tells apart.
const FORMS: usize = 4;

/// FLV files have three forms. So do MP4 files, unless they have several sample descriptions.
const LATER_FORM: u8 = 3;

/// Bytes of the shortest frames.
pub(super) const FRAME_BYTES_MIN: usize = 3;

const FORM: u8 = 0x03;
/// It follows the last frame of its form in the file.
const BEHIND: u8 = 0x04;
/// It is shown as late as the last frame of its form.
const SAME: u8 = 0x08;

impl Samples {
    pub(super) const fn len(&self) -> usize {
        self.0.len()
    }

    /// Adds a frame behind `before`.
    pub(super) fn push(&mut self, before: &mut Before, sample: &Sample) {
        let form = (sample.form & !DELTA).min(LATER_FORM);
        let of = usize::from(form);
        let is_behind = sample.at == before.ends[of];
        let is_same = sample.composition == before.compositions[of];
        let mut first = form | sample.form & DELTA;
        first |= if is_behind { BEHIND } else { 0 };
        first |= if is_same { SAME } else { 0 };
        self.0.push(first);
        if form == LATER_FORM {
            self.0.push(sample.form & !DELTA);
        }
        self.number(sample.len.into());
        self.signed(i64::from(sample.time) - i64::from(before.time));
        if !is_behind {
            self.signed(sample.at.wrapping_sub(before.end).cast_signed());
        }
        if !is_same {
            self.signed(sample.composition.into());
        }
        before.note(sample);
    }

    /// The frames from a place on, behind `Before::default()`.
    pub(super) fn from(&self, place: usize) -> Reading<'_> {
        Reading {
            bytes: self.0.get(place..).unwrap_or_default(),
            before: Before::default(),
        }
    }

    fn number(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.0.push(number.to_le_bytes()[0] | 0x80);
            number >>= 7;
        }
        self.0.push(number.to_le_bytes()[0]);
    }

    /// Small numbers are short, whatever their sign is.
    fn signed(&mut self, number: i64) {
        self.number((number << 1 ^ number >> 63).cast_unsigned());
    }
}

impl Before {
    fn note(&mut self, sample: &Sample) {
        let of = usize::from((sample.form & !DELTA).min(LATER_FORM));
        self.end = sample.at.wrapping_add(sample.len.into());
        self.ends[of] = self.end;
        self.compositions[of] = sample.composition;
        self.time = sample.time;
    }
}

/// Reads frames again.
pub(super) struct Reading<'a> {
    bytes: &'a [u8],
    before: Before,
}

impl Reading<'_> {
    fn number(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let (byte, rest) = self.bytes.split_first()?;
            self.bytes = rest;
            number |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Some(number);
            }
        }
        None
    }

    fn signed(&mut self) -> Option<i64> {
        let number = self.number()?;
        Some((number >> 1).cast_signed() ^ -(number & 1).cast_signed())
    }
}

impl Iterator for Reading<'_> {
    type Item = Sample;

    fn next(&mut self) -> Option<Sample> {
        let (&first, rest) = self.bytes.split_first()?;
        self.bytes = rest;
        let of = usize::from(first & FORM);
        let form = match first & FORM {
            LATER_FORM => u8::try_from(self.number()?).ok()?,
            form => form,
        };
        let len = u32::try_from(self.number()?).ok()?;
        let time = i64::from(self.before.time) + self.signed()?;
        let at = match first & BEHIND {
            0 => self.before.end.wrapping_add(self.signed()?.cast_unsigned()),
            _ => self.before.ends[of],
        };
        let composition = match first & SAME {
            0 => i32::try_from(self.signed()?).ok()?,
            _ => self.before.compositions[of],
        };
        let sample = Sample {
            at,
            len,
            time: u32::try_from(time).ok()?,
            composition,
            form: form | first & DELTA,
        };
        self.before.note(&sample);
        Some(sample)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn sample() -> impl Strategy<Value = Sample> {
        let place = prop_oneof![0..90_000_u64, any::<u64>()];
        let small = || prop_oneof![0..100_u32, any::<u32>()];
        let composition = prop_oneof![Just(0), Just(80), any::<i32>()];
        let form = (prop_oneof![0..5_u8, 0..DELTA], any::<bool>());
        (place, small(), small(), composition, form).prop_map(
            |(at, len, time, composition, (form, delta))| Sample {
                at,
                len,
                time,
                composition,
                form: form | if delta { DELTA } else { 0 },
            },
        )
    }

    proptest! {
        #[test]
        fn frames_are_read_as_they_were(all in prop::collection::vec(sample(), 0..99)) {
            let (mut samples, mut before) = (Samples::default(), Before::default());
            for sample in &all {
                samples.push(&mut before, sample);
            }
            prop_assert_eq!(samples.from(0).collect::<Vec<_>>(), all);
        }
    }

    #[test]
    fn usual_frames_take_few_bytes() {
        let (mut samples, mut before) = (Samples::default(), Before::default());
        let mut at = 40;
        for number in 0..3_000 {
            // Sound and pictures, in turns.
            let (form, len) = [(0, 11_000), (1, 370)][number as usize % 2];
            let sample = Sample {
                at,
                len,
                time: number * 20,
                composition: if form == 0 {
                    40 * (number as i32 % 3)
                } else {
                    0
                },
                form,
            };
            at += u64::from(len);
            samples.push(&mut before, &sample);
        }
        assert!(samples.len() < 3_000 * 6, "{}", samples.len());
    }
}
