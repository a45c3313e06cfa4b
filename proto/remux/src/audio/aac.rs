//! The configuration of AAC, and its transport formats ADTS and LATM (ISO/IEC 14496-3).

use segment::elementary::{AAC_RATES, Adts};

use crate::bits::{Reader, Writer};

/// The ID of a program config element in a raw frame. It describes a layout that has no channel configuration.
const PROGRAM_CONFIG: u32 = 5;

const ADTS_HEADER: usize = 7;

/// An `AudioSpecificConfig` (1.6.2.1). With SBR, these are the values of the core codec.
#[derive(Clone, Debug)]
pub(crate) struct Config {
    /// The configuration, from a byte boundary on.
    pub(crate) bytes: Vec<u8>,
    pub(crate) rate: u32,
    /// Samples of a frame.
    pub(crate) samples: u32,
    object_type: u32,
    channels: u32,
    /// The program config element as it stands in a raw frame, if `channels` is 0.
    layout: Vec<u8>,
}

impl Config {
    /// Reads AAC Main, LC, SSR or LTP, also with SBR and PS.
    pub(crate) fn read(bits: &mut Reader<'_>) -> Option<Self> {
        let mut out = Writer::default();
        let rate = |out: &mut Writer, bits: &mut Reader<'_>| match out.copy(bits, 4)? {
            15 => out.copy(bits, 24).filter(|rate| *rate > 0),
            index => AAC_RATES.get(index as usize).copied(),
        };
        let start = bits.position();
        let mut object_type = out.copy(bits, 5)?;
        let (core_rate, channels) = (rate(&mut out, bits)?, out.copy(bits, 4)?);
        if matches!(object_type, 5 | 29) {
            rate(&mut out, bits)?;
            object_type = out.copy(bits, 5)?;
        }
        let is_short = out
            .copy(bits, 1)
            .filter(|_| (1..=4).contains(&object_type))?
            == 1;
        if out.copy(bits, 1)? == 1 {
            out.copy(bits, 14)?;
        }
        let has_extension = out.copy(bits, 1)? == 1;
        let mut layout = Vec::new();
        if channels == 0 {
            let mut element = Writer::default();
            element.put(3, PROGRAM_CONFIG);
            copy_layout(&mut bits.clone(), start, &mut element)?;
            copy_layout(bits, start, &mut out)?;
            layout = element.bytes;
        }
        out.copy(bits, has_extension.into())?;
        Some(Self {
            bytes: out.bytes,
            rate: core_rate,
            samples: if is_short { 960 } else { 1024 },
            object_type,
            channels,
            layout,
        })
    }

    /// A raw frame with an ADTS header. `None` if such a header cannot describe it.
    pub(crate) fn adts(&self, frame: &[u8]) -> Option<Vec<u8>> {
        let rate = AAC_RATES.iter().position(|it| *it == self.rate)?;
        let len = ADTS_HEADER + self.layout.len() + frame.len();
        if self.samples != 1024 || self.channels > 7 || len >= 1 << 13 {
            return None;
        }
        let fields = 0xfff1 << 40
            | u64::from(self.object_type - 1) << 38
            | (rate as u64) << 34
            | u64::from(self.channels) << 30
            | (len as u64) << 13
            | 0x1ffc;
        Some([&fields.to_be_bytes()[1..], &self.layout, frame].concat())
    }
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

/// The raw frame of an ADTS frame, and the configuration with the layout if the frame begins with one.
pub(super) fn from_adts<'a>(header: &Adts, frame: &'a [u8]) -> (&'a [u8], Option<Vec<u8>>) {
    // Only a decoder can tell where several raw frames end, so they keep their header.
    let Some(raw) = frame
        .get(header.header_len..)
        .filter(|_| header.frames == 1)
    else {
        return (frame, None);
    };
    let (mut bits, mut layout) = (Reader::new(raw), Writer::default());
    let has_layout = header.config[1] & 0x78 == 0
        && bits.take(3) == Some(PROGRAM_CONFIG)
        && copy_layout(&mut bits, 0, &mut layout).is_some();
    match has_layout {
        true => (
            &raw[bits.position() / 8..],
            Some([&header.config[..], &layout.bytes].concat()),
        ),
        false => (raw, None),
    }
}

/// Bytes of the header of a LOAS frame, which wraps an element of LATM.
const LOAS_HEADER: usize = 3;

/// The length of the LOAS frame at the beginning of `data` (1.7.2).
pub(super) fn loas_len(data: &[u8]) -> Option<usize> {
    let [0x56, high @ 0xe0..=0xff, low, ..] = *data else {
        return None;
    };
    Some(LOAS_HEADER + usize::from(u16::from_be_bytes([high & 0x1f, low])))
}

/// A `StreamMuxConfig` (1.7.3) with one program and one layer.
#[derive(Debug)]
pub(super) struct Latm {
    pub(super) config: Config,
    frames: u32,
}

impl Latm {
    /// The raw frames of a LOAS frame. If it has a configuration, that replaces `known`.
    pub(super) fn frames(known: &mut Option<Self>, loas: &[u8]) -> Option<Vec<Vec<u8>>> {
        let mut bits = Reader::new(loas.get(LOAS_HEADER..)?);
        if !bits.flag()? {
            *known = Self::read(&mut bits);
        }
        let frames = (0..known.as_ref()?.frames).map(|_| {
            let mut len = 0;
            loop {
                let part = bits.take(8)?;
                len += part;
                if part != 255 {
                    break (0..len).map(|_| bits.byte()).collect();
                }
            }
        });
        frames.collect()
    }

    fn read(bits: &mut Reader<'_>) -> Option<Self> {
        fn value(bits: &mut Reader<'_>) -> Option<usize> {
            let bytes = bits.take(2)? as usize + 1;
            Some(bits.take(8 * bytes)? as usize)
        }
        let is_version_1 = bits.flag()?;
        if is_version_1 {
            bits.flag().filter(|is_reserved| !is_reserved)?;
            value(bits)?;
        }
        let frames = (bits.take(7)? & 0x3f) + 1;
        bits.take(7)
            .filter(|further_streams| *further_streams == 0)?;
        let config = if is_version_1 {
            let len = value(bits)?;
            let config = Config::read(&mut bits.clone())?;
            bits.skip(len).map(|()| config)?
        } else {
            Config::read(bits)?
        };
        bits.take(3).filter(|length_type| *length_type == 0)?;
        bits.skip(8)?;
        match (bits.flag()?, is_version_1) {
            (false, _) => {}
            (true, true) => value(bits).map(drop)?,
            (true, false) => while bits.take(9)? >> 8 == 1 {},
        }
        if bits.flag()? {
            bits.skip(8)?;
        }
        Some(Self { config, frames })
    }
}
