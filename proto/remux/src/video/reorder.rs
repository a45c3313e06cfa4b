//! How far a video stream reorders its frames.

use segment::elementary::Sequence;

use super::{Codec, nal};
use crate::bits::Reader;

/// The most frames that precede a frame in decoding and follow it in presentation. `None` if the sequence parameter set
/// does not say.
pub(crate) fn depth(codec: Codec, set: &[u8]) -> Option<usize> {
    Sequence::read(codec, set).reordered.map(|it| it as usize)
}

/// Whether a slice of H.264 is a B slice. HEVC always declares its depth, so its slices are not read.
pub(crate) fn is_bidirectional(codec: Codec, slice: &[u8]) -> bool {
    let head = nal::head(codec, slice);
    let mut bits = Reader::new(&head);
    codec == Codec::H264 && matches!((bits.golomb(), bits.golomb()), (Some(_), Some(1 | 6)))
}
