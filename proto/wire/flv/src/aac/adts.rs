//! ADTS (1.A.2). FLV and MP4 have raw frames, but some encoders leave the ADTS headers on.

use super::{Config, Head, PROGRAM_CONFIG, RATES, copy_layout};
use crate::bits::{Reader, Writer};

/// Bytes of a header without a checksum.
const HEADER_BYTES: usize = 7;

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
    #[inline]
    #[must_use]
    pub fn read(data: &[u8]) -> Option<Self> {
        let header: &[u8; HEADER_BYTES] = data.first_chunk()?;
        if header[0] != 0xff || header[1] & 0xf6 != 0xf0 {
            return None;
        }
        let mut bits = Reader::new(header);
        let has_crc = bits.take(16)? & 1 == 0;
        let (object_type, rate) = (bits.take(2)? + 1, bits.take(4)?);
        let channels = bits.take(4)? & 7;
        let len = bits.take(17)? & 0x1fff;
        let config = u16::try_from(object_type << 11 | rate << 7 | channels << 3).ok()?;
        Some(Self {
            config: config.to_be_bytes(),
            header_len: HEADER_BYTES + if has_crc { 2 } else { 0 },
            len: len as usize,
            frames: (bits.take(13)? & 3) + 1,
        })
    }

    /// The sample rate. `None` if its index is invalid.
    #[inline]
    #[must_use]
    pub fn rate(&self) -> Option<u32> {
        Head::read(&mut Reader::new(&self.config))?.rate
    }

    /// The raw frame of the ADTS frame with this header, and the configuration with the layout if the frame begins with one.
    #[must_use]
    pub fn unpack<'a>(&self, frame: &'a [u8]) -> (&'a [u8], Option<Vec<u8>>) {
        // Only a decoder can tell where several raw frames end, so they keep their header.
        let Some(raw) = frame.get(self.header_len..).filter(|_| self.frames == 1) else {
            return (frame, None);
        };
        let (mut bits, mut layout) = (Reader::new(raw), Writer::default());
        let has_layout = self.config[1] & 0x78 == 0
            && bits.take(3) == Some(PROGRAM_CONFIG)
            && copy_layout(&mut bits, 0, &mut layout).is_some();
        match has_layout {
            true => (
                &raw[bits.position() / 8..],
                Some([&self.config[..], &layout.bytes].concat()),
            ),
            false => (raw, None),
        }
    }
}

impl Config {
    /// A raw frame with an ADTS header. `None` if such a header cannot describe it.
    #[must_use]
    pub fn adts(&self, frame: &[u8]) -> Option<Vec<u8>> {
        let rate = RATES.iter().position(|it| *it == self.rate)?;
        let len = HEADER_BYTES + self.layout.len() + frame.len();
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

/// The bytes before the raw frame. Several frames in one message keep their headers, which alone tell where they end.
#[inline]
#[must_use]
pub fn header_len(data: &[u8]) -> usize {
    let header = Adts::read(data).filter(|_| frames(data) == 1);
    header.map_or(0, |header| header.header_len.min(data.len()))
}

/// The number of frames in a message.
#[inline]
#[must_use]
pub fn frames(mut data: &[u8]) -> u32 {
    let mut frames = 0;
    while let Some(header) = Adts::read(data) {
        frames += header.frames;
        let len = header.len.max(header.header_len);
        data = data.get(len..).unwrap_or_default();
    }
    frames.max(1)
}
