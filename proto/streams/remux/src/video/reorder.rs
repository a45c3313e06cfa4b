//! How far a video stream reorders its frames.

use flv::nal::{self, SliceType};
use segment::elementary::Sequence;

use super::Codec;

/// The most frames that precede a frame in decoding and follow it in presentation. `None` if the sequence parameter set
/// does not say.
pub(crate) fn depth(codec: Codec, set: &[u8]) -> Option<usize> {
    Sequence::read(codec, set).reordered.map(|it| it as usize)
}

/// Whether a slice of H.264 is a B slice. HEVC always declares its depth, so its slices are not read.
pub(crate) fn is_bidirectional(codec: Codec, slice: &[u8]) -> bool {
    codec == Codec::H264 && nal::slice_type(codec.body(slice)) == Some(SliceType::Bidirectional)
}
