//! How far a video stream reorders its frames.

use super::Codec;
use super::nal::{self, Interlace, skip_codes};
use crate::bits::Reader;

/// The most frames that precede a frame in decoding and follow it in presentation. `None` if the sequence parameter set
/// does not say.
pub(crate) fn depth(codec: Codec, set: &[u8]) -> Option<usize> {
    let content: Vec<u8> = nal::content(codec, set).take(2_048).collect();
    let mut bits = Reader::new(&content);
    let depth = match codec {
        Codec::H264 => of_h264(&mut bits),
        Codec::Hevc => of_hevc(&mut bits),
    };
    depth.map(|it| it as usize)
}

/// Whether a slice of H.264 is a B slice. HEVC always declares its depth, so its slices are not read.
pub(crate) fn is_bidirectional(codec: Codec, slice: &[u8]) -> bool {
    let head = nal::head(codec, slice);
    let mut bits = Reader::new(&head);
    codec == Codec::H264 && matches!((bits.golomb(), bits.golomb()), (Some(_), Some(1 | 6)))
}

/// H.264, 7.3.2.1.1 and E.1.1.
fn of_h264(bits: &mut Reader<'_>) -> Option<u32> {
    Interlace::read(bits)?;
    let has_only_frames = bits.flag()?;
    bits.skip(1 + usize::from(!has_only_frames))?;
    // Cropping.
    if bits.flag()? {
        skip_codes(bits, 4)?;
    }
    bits.flag()?.then_some(())?;
    // The aspect ratio, overscan, the signal type, the location of chroma, and timing.
    if bits.flag()? && bits.take(8)? == 255 {
        bits.skip(32)?;
    }
    if bits.flag()? {
        bits.skip(1)?;
    }
    if bits.flag()? && bits.take(5)? & 1 == 1 {
        bits.skip(24)?;
    }
    if bits.flag()? {
        skip_codes(bits, 2)?;
    }
    if bits.flag()? {
        bits.skip(65)?;
    }
    let mut has_buffers = false;
    for _ in 0..2 {
        if bits.flag()? {
            has_buffers = true;
            let count = bits.golomb()?;
            bits.skip(8)?;
            (0..=count).try_for_each(|_| skip_codes(bits, 2).and_then(|()| bits.skip(1)))?;
            bits.skip(20)?;
        }
    }
    bits.skip(1 + usize::from(has_buffers))?;
    // The restrictions of the bit stream.
    bits.flag()?.then_some(())?;
    bits.skip(1)?;
    skip_codes(bits, 4)?;
    bits.golomb()
}

/// H.265, 7.3.2.2.1.
fn of_hevc(bits: &mut Reader<'_>) -> Option<u32> {
    let sub_layers = bits.clone().take(8)? >> 1 & 7;
    nal::skip_to_hevc_sequence_id(bits)?;
    bits.golomb()?;
    if bits.golomb()? == 3 {
        bits.skip(1)?;
    }
    skip_codes(bits, 2)?;
    // The conformance window.
    if bits.flag()? {
        skip_codes(bits, 4)?;
    }
    skip_codes(bits, 3)?;
    // The last sub-layer has the greatest depth.
    if bits.flag()? {
        skip_codes(bits, 3 * sub_layers)?;
    }
    bits.golomb()?;
    bits.golomb()
}
