//! Frame headers of AC-3 and E-AC-3 (ETSI TS 102 366). Each frame has the whole configuration.

use super::Bits;

/// The fields that the sample entry repeats, by their names in the standard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Format {
    pub(super) rate: u32,
    fscod: u32,
    bsid: u32,
    bsmod: u32,
    acmod: u32,
    lfeon: u32,
    /// Only AC-3 has it.
    bit_rate_code: Option<u32>,
}

pub(super) struct Header {
    pub(super) format: Format,
    /// Bytes of the frame.
    pub(super) len: usize,
    /// 0 for a substream that adds channels or programmes to the first one.
    pub(super) samples: u32,
}

const RATES: [u32; 3] = [48_000, 44_100, 32_000];

/// In kbit/s.
const BIT_RATES: [u32; 19] = [
    32, 40, 48, 56, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320, 384, 448, 512, 576, 640,
];

const BLOCK_SAMPLES: u32 = 256;
const FRAME_SAMPLES: u32 = 6 * BLOCK_SAMPLES;

pub(super) fn header(frame: &[u8]) -> Option<Header> {
    let [0x0b, 0x77, _, _, _, stream, _, ..] = *frame else {
        return None;
    };
    let bits = Bits::new(&frame[2..]);
    match stream >> 3 {
        0..=10 => ac3(bits),
        11..=16 => eac3(bits),
        _ => None,
    }
}

/// 4.3.
fn ac3(mut bits: Bits) -> Option<Header> {
    let _crc = bits.take(16);
    let (fscod, size_code) = (bits.take(2), bits.take(6));
    let (bsid, bsmod, acmod) = (bits.take(5), bits.take(3), bits.take(3));
    // Levels of the centre and of the surround channels come before the bit for the low frequencies.
    for has_level in [acmod & 1 == 1 && acmod != 1, acmod & 4 != 0, acmod == 2] {
        if has_level {
            bits.take(2);
        }
    }
    let rate = *RATES.get(fscod as usize)?;
    let padding = if rate == 44_100 { size_code & 1 } else { 0 };
    let words = BIT_RATES.get(size_code as usize >> 1)? * 96_000 / rate + padding;
    Some(Header {
        format: Format {
            rate,
            fscod,
            bsid,
            bsmod,
            acmod,
            lfeon: bits.take(1),
            bit_rate_code: Some(size_code >> 1),
        },
        len: 2 * words as usize,
        samples: FRAME_SAMPLES,
    })
}

/// E.1.2.
fn eac3(mut bits: Bits) -> Option<Header> {
    const DEPENDENT: u32 = 1;
    let (stream_type, substream, words) = (bits.take(2), bits.take(3), bits.take(11) + 1);
    let (fscod, code) = (bits.take(2), bits.take(2) as usize);
    let (rate, blocks) = match RATES.get(fscod as usize) {
        Some(rate) => (*rate, [1, 2, 3, 6][code]),
        None => (RATES.get(code)? / 2, 6),
    };
    let (acmod, lfeon, bsid) = (bits.take(3), bits.take(1), bits.take(5));
    let is_first = stream_type != DEPENDENT && substream == 0;
    Some(Header {
        format: Format {
            rate,
            fscod,
            bsid,
            bsmod: 0,
            acmod,
            lfeon,
            bit_rate_code: None,
        },
        len: 2 * words as usize,
        samples: if is_first { blocks * BLOCK_SAMPLES } else { 0 },
    })
}

/// The format of the first substream. Decoders find the others in the frames.
pub(super) fn format(frame: &[u8]) -> Option<Format> {
    let header = header(frame).filter(|header| header.samples > 0)?;
    Some(header.format)
}

/// The samples of all frames in a message.
pub(super) fn samples(mut data: &[u8]) -> u32 {
    let mut samples = None;
    while let Some(header) = header(data) {
        samples = Some(header.samples.saturating_add(samples.unwrap_or(0)));
        data = data.get(header.len..).unwrap_or_default();
    }
    samples.unwrap_or(FRAME_SAMPLES)
}

impl Format {
    pub(super) fn channels(&self) -> u16 {
        [2, 1, 2, 3, 3, 4, 4, 5][self.acmod as usize] + u16::from(self.lfeon == 1)
    }

    /// Annex F: the type of the sample entry, and type and content of the box in it.
    pub(super) fn description(&self) -> (&'static [u8; 4], &'static [u8; 4], Vec<u8>) {
        let stream = self.fscod << 22 | self.bsid << 17;
        let modes = self.bsmod << 4 | self.acmod << 1 | self.lfeon;
        if let Some(code) = self.bit_rate_code {
            let dac3 = stream | modes << 10 | code << 5;
            return (b"ac-3", b"dac3", dac3.to_be_bytes()[1..].to_vec());
        }
        // The data rate stays 0: it can change with each frame.
        let substream = (stream | modes << 8).to_be_bytes();
        (b"ec-3", b"dec3", [&[0, 0], &substream[1..]].concat())
    }
}
