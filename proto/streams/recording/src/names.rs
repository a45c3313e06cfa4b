//! The names of recording segments in HLS playlists: `STEM.FROMr`.
//!
//! The `r` has no meaning, and is optional. It stays so that all edges of a cluster use the same names.

use crate::segment_name::Segment;
use crate::timeline::Entry;

/// What a playlist names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Named {
    /// The recording segment.
    pub segment: Segment,
    /// The first frame that counts.
    pub from: u64,
}

/// How a playlist names a recording segment, without an ending.
#[must_use]
pub fn name(entry: &Entry) -> String {
    let name = entry.segment.to_string();
    let stem = name.strip_suffix(".flv").unwrap_or(&name);
    format!("{stem}.{}r", entry.from)
}

/// Reads such a name.
#[must_use]
pub fn read_name(name: &str) -> Option<Named> {
    let (stem, from) = name.rsplit_once('.')?;
    let segment: Segment = format!("{stem}.flv").parse().ok()?;
    let from = from.strip_suffix('r').unwrap_or(from).parse().ok()?;
    (segment.first..segment.next)
        .contains(&from)
        .then_some(Named { segment, from })
}
