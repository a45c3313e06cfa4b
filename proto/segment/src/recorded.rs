//! A recording segment as one segment of HLS.

mod fragment;

use model::{Class, Epoch, Frame, Position};

use crate::cut::Cut;
use crate::packager::{Packager, Segment};
use crate::part::Whole;

/// Packs frames into one segment. `None` if MP4 has no place for their codecs.
#[must_use]
pub fn whole<'a>(in_force: &[Frame], frames: impl IntoIterator<Item = &'a Frame>) -> Option<Whole> {
    let segment = pack(in_force, frames)?;
    let media = segment.parts.into_iter().flat_map(|part| part.data);
    Some(Whole {
        init: segment.tracks.init.clone(),
        media: media.collect(),
    })
}

/// The same with a single `moof`: in files with an index, some players see only one at each place.
#[must_use]
pub fn fragment<'a>(
    in_force: &[Frame],
    frames: impl IntoIterator<Item = &'a Frame>,
) -> Option<Whole> {
    let segment = pack(in_force, frames)?;
    Some(Whole {
        init: segment.tracks.init.clone(),
        media: fragment::join(segment.parts)?,
    })
}

fn pack<'a>(in_force: &[Frame], frames: impl IntoIterator<Item = &'a Frame>) -> Option<Segment> {
    let mut packager = Packager::default();
    for config in in_force {
        packager.prime(config);
    }
    let mut frames = frames
        .into_iter()
        .filter(|it| it.class != Class::Cut)
        .peekable();
    let cut = Cut {
        number: 1,
        discontinuity: 0,
        wall_ms: 0,
        longest_ms: 0,
    };
    let first = cut.frame(frames.peek()?.time);
    let at = |seq| Position {
        epoch: Epoch(1),
        seq,
    };
    packager.push(at(0), &first);
    for (frame, seq) in frames.zip(1..) {
        packager.push(at(seq), frame);
    }
    packager.end();
    packager.into_first()
}
