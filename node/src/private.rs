//! Files and folders that only their owner can read, whatever the umask is.

use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{
    DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _,
};
use std::path::Path;

/// The mode of a private file.
pub const FILE: u32 = 0o600;

/// The mode of a private folder.
pub const FOLDER: u32 = 0o700;

const GROUP: u32 = 0o070;
const OTHERS: u32 = 0o007;
const READ_BY_OTHERS: u32 = 0o004;
const SEARCH_BY_OTHERS: u32 = 0o001;
const SETGID: u32 = 0o2000;
const STICKY: u32 = 0o1000;

/// Like [`File::create`], for a private file.
///
/// # Errors
/// Those of the system.
pub fn create(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    options.write(true).create(true).truncate(true).mode(FILE);
    options.open(path)
}

/// Like [`fs::create_dir_all`], for private folders.
///
/// # Errors
/// Those of the system.
pub fn create_folders(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(FOLDER).create(path)
}

/// Makes a file or folder private, if it exists. A failure does not keep a server from starting: a mount point often belongs
/// to root, and some file systems have no modes. The log names a file that everybody can still read.
///
/// A folder with the setgid bit keeps the rights of its group, because it is shared on purpose, by an operator or by
/// Kubernetes for `fsGroup`. Folders of other users, and folders such as `/tmp`, stay as they are.
pub fn restrict(path: &Path) {
    let Ok(found) = fs::metadata(path) else {
        return;
    };
    let is_own = found.uid() == rustix::process::geteuid().as_raw();
    let mode = private_mode(&found, is_own);
    if mode != found.mode() {
        // The check below reports the result.
        let _ = fs::set_permissions(path, Permissions::from_mode(mode));
    }
    if found.is_file() && is_readable_by_all(path) {
        let file = path.display();
        tracing::warn!(%file, "every user of this machine can read a file with secrets, and its mode cannot be changed");
    }
}

fn private_mode(found: &Metadata, is_own: bool) -> u32 {
    match (found.is_dir(), found.mode()) {
        (true, mode) if !is_own || mode & STICKY != 0 => mode,
        (true, mode) if mode & SETGID != 0 => mode & !OTHERS,
        (_, mode) => mode & !(GROUP | OTHERS),
    }
}

/// Whether the modes of a file and of the folders above it let every user read it.
#[must_use]
pub fn is_readable_by_all(file: &Path) -> bool {
    let has = |path: &Path, bit| fs::metadata(path).is_ok_and(|it| it.mode() & bit != 0);
    file.canonicalize().is_ok_and(|file| {
        let mut folders = file.ancestors().skip(1);
        has(&file, READ_BY_OTHERS) && folders.all(|it| has(it, SEARCH_BY_OTHERS))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folders_that_are_shared_on_purpose_stay_shared() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path();
        for (before, after) in [(0o755, 0o700), (0o2775, 0o2770), (0o1777, 0o1777)] {
            fs::set_permissions(path, Permissions::from_mode(before)).unwrap();
            let found = fs::metadata(path).unwrap();
            assert_eq!(private_mode(&found, false), found.mode());
            restrict(path);
            assert_eq!(fs::metadata(path).unwrap().mode() & 0o7777, after);
        }
    }
}
