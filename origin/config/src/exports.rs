//! Keeps recordings out of the folders whose files everybody may play.
//!
//! A file in `record.files.folder` may be a private or hidden broadcast, and a VOD file has no such visibility. Settings do not tell
//! whether two folders overlap: there are symbolic links, mounts, other origins, and earlier configurations. So a folder with such files
//! gets a marker, and a file is judged by its real path.

use std::io;
use std::path::{Path, PathBuf};

/// The name of the marker.
pub const MARKER: &str = ".selvage-private";

const MARKER_TEXT: &str = "Selvage has written recordings to this folder, which may be private. \
    While this file exists, no file in or below this folder is played as a VOD file.\n";

/// Marks an existing folder, unless a marker covers it already.
///
/// # Errors
/// The folder does not exist, or takes no file.
pub fn mark(folder: &Path) -> io::Result<()> {
    match marker_for(&folder.canonicalize()?) {
        Some(_) => Ok(()),
        None => std::fs::write(folder.join(MARKER), MARKER_TEXT),
    }
}

/// The marker that covers a file or a folder. The path must be canonical.
#[must_use]
pub fn marker_for(real: &Path) -> Option<PathBuf> {
    let mut markers = real.ancestors().map(|folder| folder.join(MARKER));
    markers.find(|marker| marker.exists())
}

/// Checks that the files of `vod.folder` can be played.
pub(crate) fn check_playable(folder: &Path) -> io::Result<()> {
    node::check::readable(folder)?;
    match marker_for(&folder.canonicalize()?) {
        None => Ok(()),
        Some(marker) => Err(io::Error::other(format!(
            "it is or was within record.files.folder, whose recordings may be private. Keep the two apart, and then remove {}",
            marker.display()
        ))),
    }
}
