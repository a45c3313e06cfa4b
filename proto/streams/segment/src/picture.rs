//! A single video frame as a file, for lists of streams.

use bytes::Bytes;
use model::{Frame, Kind, MediaTime};

use crate::recorded::whole;
use crate::track;

/// An MP4 file with this key frame alone, in slices; `configs` are in force before it. `None` if MP4 has no place for its
/// codec.
#[must_use]
pub fn picture(configs: &[Frame], key: &Frame) -> Option<Vec<Bytes>> {
    // The file begins at its frame, whatever the time of the stream is.
    let key = Frame {
        time: MediaTime(0),
        ..key.clone()
    };
    let is_own = |it: &&Frame| it.kind == Kind::Video && track::id(it) == track::id(&key);
    let configs: Vec<Frame> = configs.iter().filter(is_own).cloned().collect();
    let whole = whole(&configs, [&key], None)?;
    Some(std::iter::once(whole.init).chain(whole.media).collect())
}

/// The width and height of a key frame; `configs` are in force before it.
#[must_use]
pub fn picture_size(configs: &[Frame], key: &Frame) -> Option<(u32, u32)> {
    let (width, height) =
        track::Track::of(configs, (Kind::Video, track::id(key)), Some(key))?.size?;
    Some((width.into(), height.into()))
}
