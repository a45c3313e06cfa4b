//! The configuration of AAC, and its transport format ADTS (ISO/IEC 14496-3).
//!
//! [`Head`], [`Format`] and [`Config`] read more and more of an `AudioSpecificConfig`, and so accept fewer and fewer of them.

mod adts;

pub use self::adts::{Adts, frames, header_len};
use crate::bits::{Reader, Writer};

/// The object type of AAC-LC.
pub const LC: u32 = 2;

/// The object types of HE-AAC: with SBR, and with SBR and PS.
pub const HIGH_EFFICIENCY: [u32; 2] = [5, 29];

/// This object type says that six further bits have the real one.
const ESCAPE: u32 = 31;

/// The sample rates of AAC by their index (1.6.3.4).
const RATES: [u32; 13] = [
    96_000, 88_200, 64_000, 48_000, 44_100, 32_000, 24_000, 22_050, 16_000, 12_000, 11_025, 8_000,
    7_350,
];

/// This index says that 24 further bits have the rate.
const EXPLICIT_RATE: u32 = 15;

/// The ID of a program config element in a raw frame. It describes a layout that has no channel configuration.
const PROGRAM_CONFIG: u32 = 5;

/// The fields that every `AudioSpecificConfig` (1.6.2.1) begins with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    /// The audio object type.
    pub object_type: u32,
    /// The sample rate of the core codec. `None` if its index is reserved, or if the rate is 0.
    pub rate: Option<u32>,
    /// The rate is given as a number, and not by an index.
    pub has_explicit_rate: bool,
    /// The channel configuration. With 0, a program config element describes the layout.
    pub channels: u32,
}

impl Head {
    /// `None` if bits are missing.
    pub fn read(bits: &mut Reader<'_>) -> Option<Self> {
        let object_type = match bits.take(5)? {
            ESCAPE => ESCAPE + 1 + bits.take(6)?,
            object_type => object_type,
        };
        let (index, rate) = read_rate(bits)?;
        Some(Self {
            object_type,
            rate,
            has_explicit_rate: index == EXPLICIT_RATE,
            channels: bits.take(4)?,
        })
    }

    /// The rate, unless the object type is an escaped one such as AAC-ELD or USAC, whose frames have other lengths.
    #[must_use]
    pub fn core_rate(self) -> Option<u32> {
        self.rate.filter(|_| self.object_type < ESCAPE)
    }
}

/// Whether an `AudioSpecificConfig` names its channels by number. Missing bits count as zeros.
#[must_use]
pub fn has_standard_layout(config: &[u8]) -> bool {
    Head::read(&mut Reader::new(&padded(config))).is_some_and(|head| head.channels != 0)
}

/// The core of the codec: with SBR, decoders double rate and samples.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Format {
    /// Samples in a second.
    pub rate: u32,
    /// The number of channels, or 0 if a program config element has it.
    pub channels: u16,
    /// Samples of a frame.
    pub samples: u32,
}

impl Format {
    /// Reads an `AudioSpecificConfig`. Encoders append extensions, so only the beginning is read. After the first two bytes,
    /// missing bits count as zeros.
    #[must_use]
    pub fn read(config: &[u8]) -> Option<Self> {
        let padded = padded(config);
        let mut bits = Reader::new(&padded);
        let head = Head::read(&mut bits).filter(|_| config.len() >= 2)?;
        Some(Self {
            rate: head.core_rate()?,
            channels: match head.channels {
                7 => 8,
                channels => u16::try_from(channels).ok()?,
            },
            samples: frame_samples(head.object_type == LC && bits.flag()?),
        })
    }
}

/// A whole `AudioSpecificConfig`. With SBR, these are the values of the core codec.
#[derive(Clone, Debug)]
pub struct Config {
    /// The configuration, from a byte boundary on.
    pub bytes: Vec<u8>,
    /// Samples in a second.
    pub rate: u32,
    /// Samples of a frame.
    pub samples: u32,
    object_type: u32,
    channels: u32,
    /// The program config element as it stands in a raw frame, if `channels` is 0.
    layout: Vec<u8>,
}

impl Config {
    /// Reads AAC Main, LC, SSR or LTP, also with SBR and PS.
    pub fn read(bits: &mut Reader<'_>) -> Option<Self> {
        let (start, mut uncopied) = (bits.position(), bits.clone());
        let head = Head::read(bits)?;
        let mut object_type = head.object_type;
        if HIGH_EFFICIENCY.contains(&object_type) {
            read_rate(bits).and_then(|(_, rate)| rate)?;
            object_type = bits.take(5)?;
        }
        let is_short = bits.flag().filter(|_| (1..=4).contains(&object_type))?;
        if bits.flag()? {
            // The delay of a core coder.
            bits.skip(14)?;
        }
        let has_extension = bits.flag()?;
        let mut out = Writer::default();
        (start..bits.position()).try_for_each(|_| out.copy(&mut uncopied, 1).map(drop))?;
        let mut layout = Vec::new();
        if head.channels == 0 {
            let mut element = Writer::default();
            element.put(3, PROGRAM_CONFIG);
            copy_layout(&mut bits.clone(), start, &mut element)?;
            copy_layout(bits, start, &mut out)?;
            layout = element.bytes;
        }
        out.copy(bits, has_extension.into())?;
        Some(Self {
            bytes: out.bytes,
            rate: head.rate?,
            samples: frame_samples(is_short),
            object_type,
            channels: head.channels,
            layout,
        })
    }
}

/// The index of a rate, and the rate if it is valid. `None` if bits are missing.
fn read_rate(bits: &mut Reader<'_>) -> Option<(u32, Option<u32>)> {
    let index = bits.take(4)?;
    let rate = match index {
        EXPLICIT_RATE => Some(bits.take(24)?).filter(|rate| *rate > 0),
        index => RATES.get(index as usize).copied(),
    };
    Some((index, rate))
}

const fn frame_samples(is_short: bool) -> u32 {
    if is_short { 960 } else { 1024 }
}

/// Enough bytes for the longest [`Head`] and the flag after it.
fn padded(config: &[u8]) -> [u8; 6] {
    std::array::from_fn(|at| config.get(at).copied().unwrap_or_default())
}

/// Copies a program config element (4.4.1.1). Its comment begins at a byte boundary, counted from the bit `start`.
fn copy_layout(bits: &mut Reader<'_>, start: usize, out: &mut Writer) -> Option<()> {
    out.copy(bits, 10)?;
    // The numbers of front, side, back, low-frequency, data and coupling elements, and the bits that describe each.
    let mut described = 0;
    for (len, each) in [(4, 5), (4, 5), (4, 5), (2, 4), (3, 4), (4, 5)] {
        described += out.copy(bits, len)? * each;
    }
    for mixdown in [4, 4, 3] {
        if out.copy(bits, 1)? == 1 {
            out.copy(bits, mixdown)?;
        }
    }
    (0..described).try_for_each(|_| out.copy(bits, 1).map(drop))?;
    bits.skip((8 - (bits.position() - start) % 8) % 8)?;
    out.align();
    (0..out.copy(bits, 8)?).try_for_each(|_| out.copy(bits, 8).map(drop))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reader_accepts_the_configurations_that_it_can_use() {
        // The rates by `Format` and by `Config`, and whether the layout is a standard one.
        for (config, expected) in [
            (&b"\x12\x10"[..], (Some(44_100), Some(44_100), true)),
            // HE-AAC.
            (b"\x2b\x11\x88\0", (Some(24_000), Some(24_000), true)),
            // An explicit rate, whole and truncated.
            (b"\x17\x80\x56\x22\x10", (Some(44_100), Some(44_100), true)),
            (b"\x17\x80\x56", (Some(44_032), None, false)),
            // The program config element is missing.
            (b"\x12\0", (Some(44_100), None, false)),
            // A reserved index.
            (b"\x16\x90", (None, None, true)),
            // AAC-ELD.
            (b"\xf8\xe8\x40", (None, None, true)),
            (b"\x12", (None, None, false)),
        ] {
            let format = Format::read(config).map(|it| it.rate);
            let whole = Config::read(&mut Reader::new(config));
            assert!(whole.as_ref().is_none_or(|it| it.bytes == config));
            let found = (format, whole.map(|it| it.rate), has_standard_layout(config));
            assert_eq!(found, expected, "{config:02x?}");
        }
    }
}
