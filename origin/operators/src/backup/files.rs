//! The files that deployed applications have written into the data folder.

use std::fs;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use api::Error;
use api::backup::File;

use super::{PART_BYTES, Part};

/// The regular files below a folder, which need not exist. Scripts make no links.
pub(super) async fn list(root: PathBuf) -> Result<Vec<(String, File)>, Error> {
    in_thread(move || {
        let (mut all, mut folders) = (Vec::new(), vec![String::new()]);
        while let Some(folder) = folders.pop() {
            for entry in if_present(fs::read_dir(root.join(&folder)))?
                .into_iter()
                .flatten()
            {
                let entry = entry?;
                let path = format!("{folder}{}", entry.file_name().to_string_lossy());
                match if_present(entry.metadata())? {
                    Some(found) if found.is_dir() => folders.push(path + "/"),
                    Some(found) if found.is_file() => {
                        let changed = found.modified()?.duration_since(UNIX_EPOCH);
                        let changed_ms = changed.unwrap_or_default().as_millis();
                        let changed_ms = changed_ms.try_into().unwrap_or(u64::MAX);
                        all.push((path, File { changed_ms }));
                    }
                    Some(_) | None => {}
                }
            }
        }
        Ok(all)
    })
    .await
}

/// A part of a file that [`list`] names.
pub(super) async fn read(root: PathBuf, path: String, part: u64) -> Result<Part, Error> {
    in_thread(move || {
        let mut file = fs::File::open(below(&root, &path)?)?;
        file.seek(SeekFrom::Start(part * PART_BYTES as u64))?;
        let mut data = Vec::new();
        file.take(PART_BYTES as u64).read_to_end(&mut data)?;
        let is_last = data.len() < PART_BYTES;
        Ok(Part { data, is_last })
    })
    .await
}

/// Any path that leads elsewhere is not found, so that the answer says nothing about other files.
fn below(root: &Path, path: &str) -> io::Result<PathBuf> {
    let root = root.canonicalize()?;
    let found = root.join(path).canonicalize().ok();
    let found = found.filter(|it| it.starts_with(&root) && it.is_file());
    found.ok_or_else(|| io::ErrorKind::NotFound.into())
}

/// Scripts remove files at any time.
fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

async fn in_thread<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Error> {
    let done = node::task::spawn_blocking(work).await;
    match if_present(done.map_err(io::Error::other).flatten()) {
        Ok(Some(done)) => Ok(done),
        Ok(None) => Err(Error::NotFound("there is no such file".into())),
        Err(why) => Err(Error::Refused(format!(
            "the files of applications cannot be read: {why}"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_files_below_the_folder_are_listed_and_read() {
        let data = tempfile::tempdir().unwrap();
        let (root, outside) = (data.path().join("apps"), data.path().join("stamp"));
        assert_eq!(list(root.clone()).await, Ok(Vec::new()));
        fs::create_dir_all(root.join("chat/logs")).unwrap();
        fs::write(root.join("chat/logs/a"), vec![1; PART_BYTES + 3]).unwrap();
        fs::write(&outside, "").unwrap();
        std::os::unix::fs::symlink(&outside, root.join("link")).unwrap();
        let listed = list(root.clone()).await.unwrap();
        assert!(listed.iter().map(|it| &it.0).eq(["chat/logs/a"]));
        for (part, expected) in [(0, (PART_BYTES, false)), (1, (3, true))] {
            let part = read(root.clone(), "chat/logs/a".into(), part)
                .await
                .unwrap();
            assert_eq!((part.data.len(), part.is_last), expected);
        }
        for path in ["../stamp", "link", "chat", outside.to_str().unwrap()] {
            let refused = read(root.clone(), path.into(), 0).await;
            assert!(matches!(refused, Err(Error::NotFound(_))), "{path}");
        }
    }
}
