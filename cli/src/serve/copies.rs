//! Data folders that were put back from a copy.
//!
//! The Raft log of a copy believes that its catalog has all recordings of the bucket, and would grant the IDs of later
//! sessions again. So it must continue under a new name. It may also lack later changes, so it stays closed until an operator opens it.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use origin::log::RESTORE;
use tracing::warn;

/// A file that contains its own [`identity`]. In a copy of the file, the two differ.
pub(super) const IDENTITY: &str = "folder-identity";

/// The second line of that file. Releases up to 0.5.0 do not write it, and a copy of their folder is closed only if it has a bucket.
const PROMISE: &str =
    "A server that starts with a copy of this folder is closed until `selvage open`.\n";

/// Tells the origin if the operator has marked the data folder as restored, or if the folder is a copy.
pub(super) fn check(data: &Path, origin: &Path, has_bucket: bool) -> io::Result<()> {
    if data.join(RESTORE).is_file() {
        fs::rename(data.join(RESTORE), origin.join(RESTORE))?;
        File::open(origin)?.sync_all()?;
    }
    let path = data.join(IDENTITY);
    let noted = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        noted => String::from_utf8_lossy(&noted?).into_owned(),
    };
    if let Some((then, promise)) = noted.split_once('\n') {
        let now = identity(&fs::metadata(&path)?);
        if then == now && promise == PROMISE {
            return Ok(());
        }
        // Some file systems number their inodes anew at each mount. That alone must not take a server off the air.
        let is_reborn = then.split(' ').nth(1) != now.split(' ').nth(1);
        let is_copy = has_bucket && then != now || is_reborn && promise == PROMISE;
        if is_copy && origin::backup::has_log(origin) {
            warn!("the data folder is a copy, and may lack later changes");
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
    let text = format!("{}\n{PROMISE}", identity(&file.metadata()?));
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

/// A copy may get the inode of a removed original, but not its time of birth.
fn identity(file: &fs::Metadata) -> String {
    let born = file.created().ok();
    let born = born.and_then(|it| it.duration_since(std::time::UNIX_EPOCH).ok());
    format!("{} {}", file.ino(), born.unwrap_or_default().as_nanos())
}
