//! The names of recording segments in HLS playlists: `STEM.FROM[r]`.
//!
//! Release e8653ef3 packs some recording segments into other bytes, and a playlist cannot know which. So playlists have
//! names with `r`, which that release does not know. Its own names are served as long as the bytes are the same.

use crate::piece::Piece;
use crate::timeline::Entry;

/// What a playlist names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Named {
    /// The recording segment.
    pub piece: Piece,
    /// The first frame that counts.
    pub from: u64,
    /// The name is not one of release e8653ef3.
    pub is_revised: bool,
}

/// How a playlist names a recording segment, without an ending.
#[must_use]
pub fn name(entry: &Entry) -> String {
    let name = entry.piece.to_string();
    let stem = name.strip_suffix(".flv").unwrap_or(&name);
    format!("{stem}.{}r", entry.from)
}

/// Reads such a name.
#[must_use]
pub fn read_name(name: &str) -> Option<Named> {
    let (stem, from) = name.rsplit_once('.')?;
    let piece: Piece = format!("{stem}.flv").parse().ok()?;
    let is_revised = from.ends_with('r');
    let from = from.strip_suffix('r').unwrap_or(from).parse().ok()?;
    (piece.first..piece.next).contains(&from).then_some(Named {
        piece,
        from,
        is_revised,
    })
}
