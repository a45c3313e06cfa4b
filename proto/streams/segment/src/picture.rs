//! The size of a video frame.

use model::{Frame, Kind};

use crate::track;

/// The width and height of a key frame; `configs` are in force before it.
#[must_use]
pub fn picture_size(configs: &[Frame], key: &Frame) -> Option<(u32, u32)> {
    let (width, height) =
        track::Track::of(configs, (Kind::Video, track::id(key)), Some(key))?.size?;
    Some((width.into(), height.into()))
}
