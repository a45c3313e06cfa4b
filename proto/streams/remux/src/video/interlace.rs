//! Pictures of H.264 that are coded as two fields.

use flv::nal;
use segment::elementary::Sequence;

use super::Codec;
use crate::bits::Reader;

/// What is needed to read the slice headers of H.264 that may be coded in fields.
#[derive(Clone, Copy, Debug)]
pub(super) struct Interlace {
    has_colour_planes: bool,
    frame_number_bits: usize,
}

/// A picture that is half a frame.
#[derive(Clone, Copy, Debug)]
pub(super) struct Field {
    frame_number: u32,
    is_bottom: bool,
}

impl Field {
    pub(super) const fn follows(self, first: Self) -> bool {
        self.frame_number == first.frame_number && self.is_bottom != first.is_bottom
    }
}

impl Interlace {
    /// Reads a sequence parameter set (H.264, 7.3.2.1.1). `None` if all pictures are frames.
    pub(super) fn of(codec: Codec, set: &[u8]) -> Option<Self> {
        let sequence = Sequence::read(codec, set);
        sequence.look.is_interlaced.then_some(Self {
            has_colour_planes: sequence.has_colour_planes,
            frame_number_bits: sequence.frame_number_bits,
        })
    }

    /// Reads a slice header (7.3.3). `None` for a slice of a whole frame.
    pub(super) fn field(self, slice: &[u8]) -> Option<Field> {
        let head = nal::slice_head(Codec::H264.body(slice));
        let mut bits = Reader::new(&head);
        bits.skip_codes(3)?;
        bits.skip(2 * usize::from(self.has_colour_planes))?;
        let frame_number = bits.take(self.frame_number_bits)?;
        let (is_field, is_bottom) = (bits.flag()?, bits.flag()?);
        is_field.then_some(Field {
            frame_number,
            is_bottom,
        })
    }
}
