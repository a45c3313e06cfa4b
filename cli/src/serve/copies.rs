//! Data folders that were put back from a copy.
//!
//! The Raft log of a copy believes that its catalog has all recordings of the bucket, and would grant the IDs of later
//! sessions again. So it must continue under a new name. It may also lack later changes, so it stays closed until an operator opens it.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use origin::copies;
use origin::log::RESTORE;
use tracing::warn;

/// Tells the origin if the operator has marked the data folder as restored, or if the folder is a copy.
pub(super) fn check(data: &Path, origin: &Path, has_bucket: bool) -> io::Result<()> {
    if data.join(RESTORE).is_file() {
        fs::rename(data.join(RESTORE), origin.join(RESTORE))?;
        File::open(origin)?.sync_all()?;
    }
    if copies::is_copy(data, has_bucket)? && origin::backup::has_log(origin) {
        warn!("the data folder is a copy, and may lack later changes");
        origin::backup::mark_as_copy(origin)?;
    }
    copies::note_original(data);
    Ok(())
}
