//! The interface of the log to a disk, and its implementation for a folder.
//!
//! It promises only what matters: synced data survives a crash, and so does a name once its folder
//! is synced. Anything else may be lost or torn, which `Ram` does on purpose.

use std::fs::{DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use node::private;
use rustix::fs::{FallocateFlags, fallocate, fstatvfs};
use rustix::io::Errno;

use super::Error;

/// One flat folder of files.
pub trait Disk: Send {
    /// The names in it.
    ///
    /// # Errors
    /// The system refuses.
    fn names(&self) -> io::Result<Vec<String>>;
    /// A whole file.
    ///
    /// # Errors
    /// The system refuses.
    fn read(&self, name: &str) -> io::Result<Vec<u8>>;
    /// A file, to be read from its beginning.
    ///
    /// # Errors
    /// The system refuses.
    fn open(&self, name: &str) -> io::Result<Box<dyn Read + Send>>;
    /// The same disk for another thread.
    fn share(&self) -> Box<dyn Disk>;
    /// Creates a file, replacing one with the same name.
    ///
    /// # Errors
    /// The system refuses.
    fn create(&mut self, name: &str) -> io::Result<Box<dyn DiskFile>>;
    /// Opens an existing file for writing.
    ///
    /// # Errors
    /// The system refuses.
    fn edit(&mut self, name: &str) -> io::Result<Box<dyn DiskFile>>;
    /// Renames a file, replacing one with the new name.
    ///
    /// # Errors
    /// The system refuses.
    fn rename(&mut self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file.
    ///
    /// # Errors
    /// The system refuses.
    fn remove(&mut self, name: &str) -> io::Result<()>;
    /// Makes creations, renames and removals durable.
    ///
    /// # Errors
    /// The system refuses.
    fn sync_dir(&mut self) -> io::Result<()>;
}

/// A file that is open for writing. The first write is at position 0.
pub trait DiskFile: Send {
    /// Writes some of `bytes` and returns how many.
    ///
    /// # Errors
    /// The system refuses.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize>;
    /// Makes all writes durable.
    ///
    /// # Errors
    /// The system refuses. Writes since the last success may or may not be durable, and a repeated
    /// sync proves nothing: the system may have dropped them.
    fn sync(&mut self) -> io::Result<()>;
    /// Sets the position of the next write.
    ///
    /// # Errors
    /// The system refuses.
    fn seek(&mut self, at: u64) -> io::Result<()>;
    /// Cuts the file to `len` bytes, and frees its reserve.
    ///
    /// # Errors
    /// The system refuses.
    fn truncate(&mut self, len: u64) -> io::Result<()>;
    /// Allocates up to `bytes` after the end of the file, which is at `len`, without changing its length. Returns how many
    /// bytes are reserved now.
    fn reserve(&mut self, len: u64, bytes: u64) -> u64;
}

/// Writes all of `bytes`.
pub(super) fn write_all(file: &mut dyn DiskFile, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match file.write(bytes) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(some) => bytes = bytes.get(some..).unwrap_or_default(),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// A folder of the file system, locked for this process while this value exists.
#[derive(Debug)]
pub struct Folder(Arc<LockedFolder>);

#[derive(Debug)]
struct LockedFolder {
    path: PathBuf,
    dir: File,
    /// Locked until it is closed.
    _lock: File,
}

/// The file whose lock protects the folder.
pub const LOCK: &str = "lock";

/// The other entries of a data folder that are private even if the folder cannot be. Operators may share `recordings`.
const PRIVATE: [&str; 4] = [LOCK, "apps", "record-orders", "record-files"];

/// The mode of missing folders above a data folder. They may also lead to folders that other users read.
const PARENT: u32 = 0o755;

impl Folder {
    /// Locks the folder, creates it if necessary, and makes it private: the Raft log has the secrets of jobs.
    ///
    /// # Errors
    /// Another process has locked it, or the system refuses.
    pub fn open(path: &Path) -> Result<Self, Error> {
        let failed = |what| {
            let file = path.display().to_string();
            move |source| Error::io(what, file, source)
        };
        create_folder(path, &mut |folder| File::open(folder)?.sync_all())
            .map_err(failed("create the folder"))?;
        let dir = File::open(path).map_err(failed("open the folder"))?;
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .mode(private::FILE)
            .open(path.join(LOCK))
            .map_err(failed("open the lock of"))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(Error::Locked {
                    folder: path.display().to_string(),
                });
            }
            Err(TryLockError::Error(source)) => return Err(failed("lock")(source)),
        }
        let folder = Self(Arc::new(LockedFolder {
            path: path.to_owned(),
            dir,
            _lock: lock,
        }));
        folder.restrict().map_err(failed("list the folder"))?;
        Ok(folder)
    }

    /// Makes the files of earlier releases and of copies private. A folder with other files and no log may have been named by
    /// mistake, and stays as it is.
    fn restrict(&self) -> io::Result<()> {
        let (path, names) = (&self.0.path, self.names()?);
        let is_own = |name: &&String| super::is_own(name) || super::aside::is_aside(name);
        if names.is_empty() || names.iter().any(|name| name == super::STAMP) {
            private::restrict(path);
            let files = names.iter().filter(is_own).map(String::as_str);
            for name in files.chain(PRIVATE) {
                private::restrict(&path.join(name));
            }
        }
        Ok(())
    }
}

/// Creates a folder and its missing parents. `sync` makes the name of each durable in its parent
/// before the next is created: a log in a folder without a durable name is lost with the name.
fn create_folder(path: &Path, sync: &mut dyn FnMut(&Path) -> io::Result<()>) -> io::Result<()> {
    // The parent of a path with one part is the current folder.
    let above = match path.parent() {
        Some(above) if above.as_os_str().is_empty() => Path::new("."),
        Some(above) => above,
        None => return Ok(()),
    };
    if path.is_dir() {
        // A process that created it may have ended before it synced. This process did not create a
        // folder that it may not sync.
        return match sync(above) {
            Err(error) if error.kind() != io::ErrorKind::PermissionDenied => Err(error),
            Ok(()) | Err(_) => Ok(()),
        };
    }
    create_folder(above, sync)?;
    match DirBuilder::new().mode(PARENT).create(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists || !path.is_dir() => Err(error),
        // Another process that created it at the same time may not have synced it yet.
        Ok(()) | Err(_) => sync(above),
    }
}

impl Disk for Folder {
    fn names(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(&self.0.path)? {
            let entry = entry?;
            let kind = match entry.file_type() {
                // Some file systems need a further call for this. Another thread removes files.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                kind => kind?,
            };
            // Folders are not part of the log: some file systems have one for recovered files.
            if !kind.is_dir()
                && let Ok(name) = entry.file_name().into_string()
                && name != LOCK
            {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        File::open(self.0.path.join(name))?.read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn Read + Send>> {
        Ok(Box::new(File::open(self.0.path.join(name))?))
    }

    fn share(&self) -> Box<dyn Disk> {
        Box::new(Self(Arc::clone(&self.0)))
    }

    fn create(&mut self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(private::create(&self.0.path.join(name))?))
    }

    fn edit(&mut self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = OpenOptions::new()
            .write(true)
            .open(self.0.path.join(name))?;
        Ok(Box::new(file))
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        std::fs::rename(self.0.path.join(from), self.0.path.join(to))
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        std::fs::remove_file(self.0.path.join(name))
    }

    fn sync_dir(&mut self) -> io::Result<()> {
        self.0.dir.sync_all()
    }
}

/// A reserve leaves this much of a disk free: a first start also writes a stamp, a snapshot and a token.
const LEFT_FREE: u64 = 1 << 20;

impl DiskFile for File {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Write::write(self, bytes)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.sync_data()
    }

    fn seek(&mut self, at: u64) -> io::Result<()> {
        Seek::seek(self, SeekFrom::Start(at)).map(drop)
    }

    fn truncate(&mut self, len: u64) -> io::Result<()> {
        self.set_len(len)
    }

    fn reserve(&mut self, len: u64, bytes: u64) -> u64 {
        let allocated = self.metadata().map_or(0, |it| it.blocks() * 512);
        let reserved = allocated.saturating_sub(len).min(bytes);
        let free = match fstatvfs(&*self) {
            Ok(disk) if disk.f_blocks > 0 => disk.f_bavail.saturating_mul(disk.f_frsize),
            // The file system states no size.
            Ok(_) | Err(_) => u64::MAX,
        };
        let wanted = bytes.min(reserved.saturating_add(free.saturating_sub(LEFT_FREE)));
        if wanted == reserved {
            return reserved;
        }
        match fallocate(&*self, FallocateFlags::KEEP_SIZE, len, wanted) {
            // On a file system that cannot allocate in advance, the free space is the only reserve.
            Ok(()) | Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => wanted,
            Err(_) => reserved,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_created_folder_is_synced_in_its_parent() {
        let place = std::env::temp_dir().join(format!("selvage-folders-{}", std::process::id()));
        let top = &place.join("top");
        std::fs::create_dir_all(top).unwrap();
        let mut synced = Vec::new();
        let mut sync = |folder: &Path| {
            synced.push(folder.to_owned());
            Ok(())
        };
        create_folder(&top.join("a/b/c"), &mut sync).unwrap();
        create_folder(&top.join("a/b/c"), &mut sync).unwrap();
        create_folder(&top.join("a/d"), &mut sync).unwrap();
        let [of_a, of_b, of_c] = ["", "a", "a/b"].map(|below| top.join(below));
        let first = [place.clone(), of_a.clone(), of_b.clone(), of_c.clone()];
        assert_eq!(synced[..4], first);
        assert_eq!(synced[4..], [of_c, of_a, of_b], "found, found and made");
        assert!(top.join("a/b/c").is_dir() && top.join("a/d").is_dir());
        drop(Folder::open(&top.join("e/f")).unwrap());
        std::fs::write(top.join("file"), "").unwrap();
        assert!(Folder::open(&top.join("file")).is_err());
        assert!(Folder::open(&top.join("file/below")).is_err());
        std::fs::create_dir(top.join("e/f/lost+found")).unwrap();
        let folder = Folder::open(&top.join("e/f")).unwrap();
        assert_eq!(folder.names().unwrap(), Vec::<String>::new());
        std::fs::remove_dir_all(place).unwrap();
    }
}
