//! Finds file names that a disk treats as another name. Access is decided by exact names, so a disk that ignores letter case,
//! Unicode forms or trailing dots must not open the files of `live/play` for `live/Play`.

use std::fs;
use std::path::{Path, PathBuf};

/// Whether `name` opens an entry of `folder` that is spelled otherwise. An entry of a folder that cannot be listed may be, and
/// counts as such.
pub(crate) fn is_alias(folder: &Path, name: &str) -> bool {
    let exists = |name: &str| fs::symlink_metadata(folder.join(name)).is_ok();
    let other_case = match name.to_ascii_uppercase() {
        upper if upper == name => name.to_ascii_lowercase(),
        upper => upper,
    };
    // Listing a folder is slow, and a disk that tells letter case apart needs none.
    let is_distinct = name.bytes().all(|it| it.is_ascii_digit())
        || name.is_ascii() && other_case != name && !exists(&other_case);
    if is_distinct || !exists(name) {
        return false;
    }
    let mut entries = fs::read_dir(folder).into_iter().flatten().flatten();
    // The entry may have been removed meanwhile.
    !entries.any(|it| it.file_name() == name) && exists(name)
}

/// The first part of a path below `root` that is an [alias](is_alias).
pub(crate) fn first_alias(root: &Path, path: &str) -> Option<PathBuf> {
    let mut folder = root.to_owned();
    let has_alias = path.split('/').any(|name| {
        let is_other = is_alias(&folder, name);
        folder.push(name);
        is_other
    });
    has_alias.then_some(folder)
}
