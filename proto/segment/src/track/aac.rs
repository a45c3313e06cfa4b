//! Headers of AAC (ISO/IEC 14496-3). FLV and MP4 have raw frames, but some encoders leave the ADTS headers on.

use super::Bits;

/// The sample rates of AAC by their index (1.6.3.4).
pub const RATES: [u32; 13] = [
    96_000, 88_200, 64_000, 48_000, 44_100, 32_000, 24_000, 22_050, 16_000, 12_000, 11_025, 8_000,
    7_350,
];

/// The core of the codec: with SBR, decoders double rate and samples.
pub(super) struct Format {
    pub(super) rate: u32,
    pub(super) channels: u16,
    /// Samples of a frame.
    pub(super) samples: u32,
}

/// Reads an `AudioSpecificConfig`. Encoders append extensions, so only the beginning is read.
pub(super) fn format(config: &[u8]) -> Option<Format> {
    const LC: u32 = 2;
    const ESCAPE: u32 = 31;
    let mut bits = Bits::new(config);
    let object_type = bits.take(5);
    if config.len() < 2 || object_type == ESCAPE {
        return None;
    }
    let rate = match bits.take(4) {
        15 => bits.take(24),
        index => *RATES.get(index as usize)?,
    };
    let channels = match bits.take(4) {
        7 => 8,
        channels => u16::try_from(channels).ok()?,
    };
    let is_short = object_type == LC && bits.take(1) == 1;
    Some(Format {
        rate,
        channels,
        samples: if is_short { 960 } else { 1024 },
    })
}

/// An ADTS header (1.A.2.2). A raw frame cannot be taken for one: its first bits would end the frame.
#[derive(Clone, Copy, Debug)]
pub struct Adts {
    /// The `AudioSpecificConfig` that the header stands for.
    pub config: [u8; 2],
    /// Bytes of the header.
    pub header_len: usize,
    /// Bytes of the header and its frames.
    pub len: usize,
    /// The number of raw frames after the header.
    pub frames: u32,
}

impl Adts {
    /// Reads the header at the beginning of `data`.
    #[must_use]
    pub fn read(data: &[u8]) -> Option<Self> {
        if !matches!(data, [0xff, second, _, _, _, _, _, ..] if second & 0xf6 == 0xf0) {
            return None;
        }
        let mut bits = Bits::new(data);
        let has_crc = bits.take(16) & 1 == 0;
        let (object_type, rate) = (bits.take(2) + 1, bits.take(4));
        let channels = bits.take(4) & 7;
        let len = bits.take(17) & 0x1fff;
        let config = u16::try_from(object_type << 11 | rate << 7 | channels << 3).ok()?;
        Some(Self {
            config: config.to_be_bytes(),
            header_len: if has_crc { 9 } else { 7 },
            len: len as usize,
            frames: (bits.take(13) & 3) + 1,
        })
    }
}

/// The `AudioSpecificConfig` that an ADTS header stands for.
pub(super) fn adts_config(data: &[u8]) -> Option<[u8; 2]> {
    Adts::read(data).map(|header| header.config)
}

/// The bytes before the raw frame. Several frames in one message keep their headers, which alone tell where they end.
pub(super) fn header_len(data: &[u8]) -> usize {
    let header = Adts::read(data).filter(|_| frames(data) == 1);
    header.map_or(0, |header| header.header_len.min(data.len()))
}

/// The number of frames in a message.
pub(super) fn frames(mut data: &[u8]) -> u32 {
    let mut frames = 0;
    while let Some(header) = Adts::read(data) {
        frames += header.frames;
        let len = header.len.max(header.header_len);
        data = data.get(len..).unwrap_or_default();
    }
    frames.max(1)
}
