//! Errors of a log, each with advice.

use std::io;

use super::Owner;

/// Why a log cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The system refuses something.
    #[error("cannot {what} {file}")]
    Io {
        /// The operation.
        what: &'static str,
        /// The file.
        file: String,
        /// The error of the system.
        source: io::Error,
    },
    /// The disk is full.
    #[error("the disk is full: cannot {what} {file}; make room, no data is lost")]
    Full {
        /// The operation.
        what: &'static str,
        /// The file.
        file: String,
    },
    /// This user may not write there.
    #[error(
        "cannot {what} {file}: the data folder and all in it must be writable for the user that \
         runs the origin"
    )]
    Denied {
        /// The operation.
        what: &'static str,
        /// The file.
        file: String,
        /// The error of the system.
        source: io::Error,
    },
    /// The bytes differ from those that were written. Acknowledged entries may be lost, so nothing
    /// is repaired automatically: an operator must decide, and can let the origin rejoin with an
    /// empty folder.
    #[error("{file} is damaged at byte {offset}: {what}")]
    Broken {
        /// The file.
        file: String,
        /// The position in it.
        offset: u64,
        /// The reason.
        what: &'static str,
    },
    /// Entries are missing.
    #[error("{file} does not continue the log: {what}")]
    Gap {
        /// The file behind the gap.
        file: String,
        /// The missing part.
        what: String,
    },
    /// Another process has the folder.
    #[error(
        "{folder} is in use by another process: every origin needs a folder of its own (--data)"
    )]
    Locked {
        /// The folder.
        folder: String,
    },
    /// Another version wrote it.
    #[error("{file} has a format that this version does not know: {found:?}")]
    Version {
        /// The file.
        file: String,
        /// The version that it states.
        found: String,
    },
    /// The folder has another owner.
    #[error(
        "the log is that of {} in cluster {:016x}, and this is {} in cluster {:016x}: {}",
        found.name, found.cluster, owner.name, owner.cluster, own(found, owner)
    )]
    Foreign {
        /// Its owner.
        found: Owner,
        /// This origin.
        owner: Owner,
    },
    /// A cluster cannot be restored from a folder without a log.
    #[error(
        "there is nothing to restore: the file restore must be in the copy of a data folder, \
         together with stamp, *.log and *.snapshot"
    )]
    NothingToRestore,
    /// `selvage restore` was interrupted.
    #[error("a restore to this folder has not finished: run selvage restore again")]
    Restoring,
    /// An earlier write failed, so the content of the disk is unknown.
    #[error("the log failed before")]
    Failed,
}

impl Error {
    pub fn io(what: &'static str, file: impl Into<String>, source: io::Error) -> Self {
        let file = file.into();
        let kind = source.kind();
        if kind == io::ErrorKind::StorageFull || kind == io::ErrorKind::QuotaExceeded {
            Self::Full { what, file }
        } else if kind == io::ErrorKind::PermissionDenied
            || kind == io::ErrorKind::ReadOnlyFilesystem
        {
            Self::Denied { what, file, source }
        } else {
            Self::Io { what, file, source }
        }
    }
}

/// Advice for a folder with another owner.
fn own(found: &Owner, owner: &Owner) -> &'static str {
    if found.name == owner.name {
        "the clusters have different names (cluster.name)"
    } else {
        "give this origin a folder of its own (--data), or the id that the folder belongs to (--id)"
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::Folder;

    #[test]
    fn errors_that_an_operator_can_fix_have_advice() {
        let full = Error::io("write", "0001.log", io::ErrorKind::StorageFull.into());
        assert!(full.to_string().contains("make room"), "{full}");
        let denied = Error::io(
            "write",
            "0001.log",
            io::ErrorKind::ReadOnlyFilesystem.into(),
        );
        assert!(denied.to_string().contains("must be writable"), "{denied}");
        let folder = tempfile::tempdir().unwrap();
        let held = Folder::open(folder.path()).unwrap();
        let locked = Folder::open(folder.path()).unwrap_err();
        assert!(locked.to_string().contains("--data"), "{locked}");
        drop(held);
        let owner = |name: &str, cluster| Owner {
            name: name.into(),
            node: 1,
            cluster,
        };
        let foreign = |found| Error::Foreign {
            found,
            owner: owner("origin-0", 1),
        };
        let other = foreign(owner("origin-1", 1)).to_string();
        assert!(other.contains("(--id)"), "{other}");
        let cluster = foreign(owner("origin-0", 2)).to_string();
        assert!(cluster.contains("cluster.name"), "{cluster}");
    }
}
