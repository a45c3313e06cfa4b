//! What `selvage backup` and `selvage restore` need of an origin: its client of object stores, and its data folder.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use object_store::aws::AmazonS3;

use origin_raft::log::{self, COPIED, Disk as _, Folder, Log, Owner, RESTORE, RESTORING};

/// The bucket of `s3://BUCKET/KEY`, with the credentials and settings of the environment, and the key.
///
/// # Errors
/// The URL or the settings are invalid.
pub fn object_store(url: &str) -> io::Result<(AmazonS3, &str)> {
    let invalid = || io::Error::other("expected s3://BUCKET/KEY");
    let (_, key) = origin_config::parse_store(url).ok_or_else(invalid)?;
    let store = origin_recorder::Retries::BACKUP.connect(url);
    Ok((store.map_err(io::Error::other)?, key))
}

/// Whether a folder has the Raft log of an origin.
#[must_use]
pub fn has_log(folder: &Path) -> bool {
    folder.join(log::STAMP).exists()
}

/// Makes the origin of a data folder continue its log under a new name, as after a restore, but without pausing pushes. It then
/// stays closed until an operator opens it, and looks for recordings that are newer than the folder.
///
/// # Errors
/// The folder cannot be written.
pub fn mark_as_copy(folder: &Path) -> io::Result<()> {
    node::private::create(&folder.join(COPIED))?;
    File::open(folder)?.sync_all()
}

/// The state of a Raft log, from a backup.
pub struct State(member::State);

impl State {
    /// `None` if the parts are no state that this release knows.
    #[must_use]
    pub fn read(parts: Vec<Bytes>) -> Option<Self> {
        let mut parts = parts.into_iter();
        member::State::read(&mut || parts.next(), None).map(Self)
    }
}

/// The data folder of an origin while a backup is restored to it.
///
/// The folder is locked, and has the file `restoring`, with which no origin starts. So a restore that is killed does not look
/// complete, and the next one knows that the log in the folder is not in use.
pub struct Target {
    path: PathBuf,
    disk: Folder,
    /// Whether the folder has no data of this restore or of an interrupted one.
    is_untouched: bool,
}

/// Why a backup cannot be restored to a folder.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The folder has files.
    #[error(
        "it is not empty, and a restore replaces no data: move it away, or name another folder"
    )]
    NotEmpty,
    /// The folder is in use, or the log cannot be written.
    #[error(transparent)]
    Log(#[from] log::Error),
    /// The system refuses.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl Target {
    /// Locks a folder, and creates it if necessary. It may have subfolders, such as `lost+found`.
    ///
    /// # Errors
    /// It has files, is in use, or cannot be written.
    pub fn open(path: &Path) -> Result<Self, Error> {
        let had_lock = path.join(log::LOCK).exists();
        let mut disk = Folder::open(path)?;
        let names = disk.names()?;
        if names.iter().any(|name| name == RESTORING) {
            for name in names.iter().filter(|name| log::is_own(name)) {
                disk.remove(name)?;
            }
        } else if !names.is_empty() {
            if !had_lock {
                disk.remove(log::LOCK)?;
            }
            return Err(Error::NotEmpty);
        }
        disk.create(RESTORING)?;
        disk.sync_dir()?;
        Ok(Self {
            path: path.to_owned(),
            disk,
            is_untouched: names.is_empty(),
        })
    }

    /// Writes the log. It belongs to the first origin that starts with the folder, whatever its name and cluster are. From
    /// now on, the folder stays unusable unless the restore [finishes](Self::finish).
    ///
    /// # Errors
    /// The disk fails.
    pub fn write(&mut self, state: State) -> Result<(), Error> {
        self.is_untouched = false;
        let (mut log, _) = Log::open(self.disk.share(), Owner::NOBODY, node::random::nonzero())?;
        Ok(origin_raft::restore::write_state(&mut log, state.0)?)
    }

    /// Makes the folder usable, in one step. Its origin will found a new cluster.
    ///
    /// # Errors
    /// The disk fails.
    pub fn finish(mut self) -> Result<(), Error> {
        self.disk.rename(RESTORING, RESTORE)?;
        Ok(self.disk.sync_dir()?)
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        if self.is_untouched {
            for name in [RESTORING, log::LOCK] {
                // What is left does no harm to the next restore.
                let _ = fs::remove_file(self.path.join(name));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use model::NodeId;

    use super::*;

    fn state() -> State {
        let about = member::about::write(1, "origin-0", "");
        let founding = member::Restored::founding([(NodeId(1.try_into().unwrap()), about)]);
        State::read(vec![founding.saved.unwrap().snapshot().encode()]).unwrap()
    }

    fn start(folder: &Path, name: &str) -> Result<bool, log::Error> {
        let owner = Owner {
            name: name.to_owned(),
            node: 2,
            cluster: 9,
        };
        let (_, recovered) = Log::open(Box::new(Folder::open(folder)?), owner, 5)?;
        Ok(recovered.snapshot.is_some())
    }

    #[test]
    fn only_a_finished_restore_starts_and_it_belongs_to_its_first_origin() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        drop(Target::open(folder).unwrap());
        assert_eq!(folder.read_dir().unwrap().count(), 0);
        for is_finished in [false, true] {
            let mut target = Target::open(folder).unwrap();
            assert!(matches!(Target::open(folder), Err(Error::Log(_))));
            target.write(state()).unwrap();
            if is_finished {
                target.finish().unwrap();
            } else {
                drop(target);
                assert!(matches!(start(folder, "a"), Err(log::Error::Restoring)));
            }
        }
        assert!(matches!(Target::open(folder), Err(Error::NotEmpty)));
        assert!(start(folder, "a").unwrap());
        assert!(matches!(
            start(folder, "b"),
            Err(log::Error::Foreign { .. })
        ));
    }
}
