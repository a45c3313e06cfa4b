//! The names of recording segments in HLS playlists.

use crate::piece::Piece;
use crate::timeline::Entry;

/// How a playlist names a piece, without an ending.
#[must_use]
pub fn name(entry: &Entry) -> String {
    let name = entry.piece.to_string();
    let stem = name.strip_suffix(".flv").unwrap_or(&name);
    format!("{stem}.{}", entry.from)
}

/// The piece that a playlist names so, and the first frame that counts.
#[must_use]
pub fn read_name(name: &str) -> Option<(Piece, u64)> {
    let (stem, from) = name.rsplit_once('.')?;
    let piece: Piece = format!("{stem}.flv").parse().ok()?;
    let from = from.parse().ok()?;
    (piece.first..piece.next)
        .contains(&from)
        .then_some((piece, from))
}
