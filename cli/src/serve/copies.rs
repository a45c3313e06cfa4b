//! Data folders that were put back from a copy.
//!
//! The Raft log of a copy believes that its catalog has all recordings of the bucket, and would grant the IDs of later
//! sessions again. So it must continue under a new name.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use origin::log::RESTORE;
use tracing::warn;

/// A file that contains its own [`identity`]. In a copy of the file, the two differ.
pub(super) const IDENTITY: &str = "folder-identity";

/// Tells the origin if the operator has marked the data folder as restored, or if the folder is a copy and there is a bucket.
/// Without a bucket, a copy has all that its log knows.
pub(super) fn check(data: &Path, origin: &Path, has_bucket: bool) -> io::Result<()> {
    if data.join(RESTORE).is_file() {
        fs::rename(data.join(RESTORE), origin.join(RESTORE))?;
        File::open(origin)?.sync_all()?;
    }
    let path = data.join(IDENTITY);
    let noted = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        noted => noted?,
    };
    if !noted.is_empty() {
        if noted == identity(&fs::metadata(&path)?).as_bytes() {
            return Ok(());
        }
        if has_bucket && origin::backup::has_log(origin) {
            warn!("the data folder is a copy: the bucket is searched for newer recordings");
            origin::backup::mark_as_copy(origin)?;
        }
    }
    // A full disk must not keep the server from starting. The next start tries again.
    if let Err(error) = note_identity(&path) {
        warn!(%error, "cannot write {IDENTITY}: a copy of the data folder is not recognized");
        let _ = fs::remove_file(&path);
    }
    Ok(())
}

fn note_identity(path: &Path) -> io::Result<()> {
    let mut file = node::private::create(path)?;
    file.write_all(identity(&file.metadata()?).as_bytes())?;
    file.sync_all()
}

/// A copy may get the inode of a removed original, but not its time of birth.
fn identity(file: &fs::Metadata) -> String {
    let born = file.created().ok();
    let born = born.and_then(|it| it.duration_since(std::time::UNIX_EPOCH).ok());
    format!("{} {}\n", file.ino(), born.unwrap_or_default().as_nanos())
}
