//! Frame headers of MPEG audio: ISO/IEC 11172-3, ISO/IEC 13818-3, and the unofficial MPEG-2.5.

use super::Bits;

/// What all frames of a stream have in common. Bit rate and stereo mode change from frame to frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Format {
    pub(super) rate: u32,
    pub(super) channels: u16,
    /// Samples of a frame.
    pub(super) samples: u32,
}

/// Bit rates in kbit/s, for layers II and III of MPEG-1 and for both layers at the lower sample rates.
const BIT_RATES: [[u32; 15]; 3] = [
    [
        0, 32, 48, 56, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320, 384,
    ],
    [
        0, 32, 40, 48, 56, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320,
    ],
    [0, 8, 16, 24, 32, 40, 48, 56, 64, 80, 96, 112, 128, 144, 160],
];

/// The bytes of the longest frame. A message that begins within a frame has a header after at most this many.
const FRAME_BYTES_MAX: usize = 2_881;

/// The format of a frame and its length in bytes, which is unknown at a free bit rate.
pub(super) fn header(data: &[u8]) -> Option<(Format, Option<usize>)> {
    if !matches!(data, [0xff, 0xe0..=0xff, _, _, ..]) {
        return None;
    }
    let mut bits = Bits::new(data);
    let divisor = [Some(4), None, Some(2), Some(1)][bits.take(13) as usize & 3]?;
    let (table, samples) = match (bits.take(3) >> 1, divisor) {
        (2, 1) => (0, 1152),
        (1, 1) => (1, 1152),
        (2, _) => (2, 1152),
        (1, _) => (2, 576),
        _ => return None,
    };
    let bit_rate = BIT_RATES[table].get(bits.take(4) as usize)?;
    let rate = [44_100, 48_000, 32_000].get(bits.take(2) as usize)? / divisor;
    let padding = bits.take(2) >> 1;
    let format = Format {
        rate,
        channels: if bits.take(2) == 3 { 1 } else { 2 },
        samples,
    };
    let len = samples * 125 * bit_rate / rate + padding;
    Some((format, (*bit_rate > 0).then_some(len as usize)))
}

/// The data from its first header on. Audio data can look like a header, so one within the message needs a second one.
fn synchronized(data: &[u8]) -> Option<&[u8]> {
    let is_confirmed = |rest: &[u8]| {
        let (format, len) = header(rest)?;
        Some(header(rest.get(len?..)?)?.0 == format)
    };
    if header(data).is_some() {
        return Some(data);
    }
    let mut rests = (1..data.len().min(FRAME_BYTES_MAX)).map(|at| &data[at..]);
    rests.find(|rest| is_confirmed(rest) == Some(true))
}

pub(super) fn format(data: &[u8]) -> Option<Format> {
    Some(header(synchronized(data)?)?.0)
}

/// The bytes of the first frame, if another one follows it.
pub(super) fn first_of_several(data: &[u8]) -> Option<usize> {
    let len = header(data)?.1?;
    header(data.get(len..)?).map(|_| len)
}

/// The number of frames that begin in a message, at least one. Flash Media Live Encoder sends several.
pub(super) fn frames(data: &[u8]) -> u32 {
    let mut rest = synchronized(data).unwrap_or_default();
    let mut frames = 0;
    while let Some((_, len)) = header(rest) {
        frames += 1;
        rest = len.and_then(|len| rest.get(len..)).unwrap_or_default();
    }
    frames.max(1)
}
