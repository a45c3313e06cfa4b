//! Where frames are in a file, in some 5 bytes each: a VOD file of two days has 13 million.

use model::leb128::{put, put_signed, take, take_signed};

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
        put(&mut self.0, sample.len.into());
        put_signed(&mut self.0, i64::from(sample.time) - i64::from(before.time));
        if !is_behind {
            put_signed(
                &mut self.0,
                sample.at.wrapping_sub(before.end).cast_signed(),
            );
        }
        if !is_same {
            put_signed(&mut self.0, sample.composition.into());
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

impl Iterator for Reading<'_> {
    type Item = Sample;

    fn next(&mut self) -> Option<Sample> {
        let (&first, rest) = self.bytes.split_first()?;
        self.bytes = rest;
        let of = usize::from(first & FORM);
        let form = match first & FORM {
            LATER_FORM => u8::try_from(take(&mut self.bytes)?).ok()?,
            form => form,
        };
        let len = u32::try_from(take(&mut self.bytes)?).ok()?;
        let time = i64::from(self.before.time) + take_signed(&mut self.bytes)?;
        let at = match first & BEHIND {
            0 => self
                .before
                .end
                .wrapping_add(take_signed(&mut self.bytes)?.cast_unsigned()),
            _ => self.before.ends[of],
        };
        let composition = match first & SAME {
            0 => i32::try_from(take_signed(&mut self.bytes)?).ok()?,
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
