//! A disk in memory that loses whatever a real disk may lose: for tests and simulations.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use super::disk::{Disk, DiskFile};

/// Clones are the same disk.
#[derive(Clone, Debug, Default)]
pub struct Ram(Arc<Mutex<Inner>>);

#[derive(Debug, Default)]
struct Inner {
    /// The content as the process sees it.
    names: BTreeMap<String, usize>,
    /// The content after a crash.
    durable_names: BTreeMap<String, usize>,
    files: Vec<Contents>,
    faults: Faults,
    syncs: u64,
}

#[derive(Clone, Debug, Default)]
struct Contents {
    bytes: Vec<u8>,
    synced: usize,
    /// A sync has failed up to here. As on Linux, these bytes then count as written: no later sync
    /// writes them, and reads return them until a crash.
    dropped: usize,
    /// The bytes that a crash reveals as missing.
    holes: Vec<Range<usize>>,
    /// The bytes that were written since the last attempt to sync.
    dirty: Option<Range<usize>>,
    /// Writes up to this position need no free space.
    allocated: usize,
}

impl Contents {
    fn sync(&mut self) {
        if self.dropped > self.synced {
            self.holes.push(self.synced..self.dropped);
        }
        if let Some(dirty) = self.dirty.take() {
            let rest = |hole: &Range<usize>| {
                [
                    hole.start..hole.end.min(dirty.start),
                    hole.start.max(dirty.end)..hole.end,
                ]
            };
            let holes = self.holes.iter().flat_map(rest);
            self.holes = holes.filter(|hole| !hole.is_empty()).collect();
        }
        self.synced = self.bytes.len();
    }
}

/// Injected faults.
#[derive(Clone, Debug, Default)]
pub struct Faults {
    /// Maximum size of one write.
    pub short_writes: Option<usize>,
    /// Free space in bytes.
    pub room: Option<usize>,
    /// A sync succeeds without making anything durable.
    pub lost_syncs: bool,
    /// Every sync fails. A later one makes only those bytes durable that were written again.
    pub failing_syncs: bool,
    /// Syncs hang.
    pub hanging_syncs: bool,
}

/// What a crash leaves of unsynced bytes.
#[derive(Clone, Copy, Debug)]
pub enum Crash {
    /// The first bytes of each file.
    Keeps(usize),
    /// All files keep their size, but sectors whose bit is 0 here are zeros.
    Sectors(u64),
}

const SECTOR: usize = 512;

/// How often a hanging sync checks whether it may continue.
const HANGING: Duration = Duration::from_millis(5);

impl Ram {
    /// An empty disk.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the faults from now on.
    pub fn set_faults(&self, faults: Faults) {
        self.lock().faults = faults;
    }

    /// How often something was synced.
    #[must_use]
    pub fn syncs(&self) -> u64 {
        self.lock().syncs
    }

    /// How many bytes of all files are not synced.
    #[must_use]
    pub fn unsynced(&self) -> usize {
        self.lock()
            .files
            .iter()
            .map(|file| file.bytes.len().saturating_sub(file.synced))
            .sum()
    }

    /// The content after a crash. This disk is unchanged.
    #[must_use]
    pub fn crash(&self, how: Crash) -> Self {
        let inner = self.lock();
        let mut files = inner.files.clone();
        for file in &mut files {
            for hole in std::mem::take(&mut file.holes) {
                let end = hole.end.min(file.bytes.len());
                file.bytes[hole.start.min(end)..end].fill(0);
            }
            let (len, synced) = (file.bytes.len(), file.synced.min(file.bytes.len()));
            match how {
                Crash::Keeps(bytes) => file.bytes.truncate(len.min(synced.saturating_add(bytes))),
                Crash::Sectors(bits) => {
                    for (at, byte) in file.bytes.iter_mut().enumerate().skip(synced) {
                        if bits >> (at / SECTOR % 64) & 1 == 0 {
                            *byte = 0;
                        }
                    }
                }
            }
            (file.synced, file.dropped, file.dirty) = (file.bytes.len(), 0, None);
        }
        Self(Arc::new(Mutex::new(Inner {
            names: inner.durable_names.clone(),
            durable_names: inner.durable_names.clone(),
            files,
            faults: Faults::default(),
            syncs: 0,
        })))
    }

    /// Changes the content of a file, as a failing disk does.
    pub fn damage(&self, name: &str, change: impl FnOnce(&mut Vec<u8>)) {
        let mut inner = self.lock();
        if let Some(file) = inner.file(name) {
            change(&mut file.bytes);
            file.synced = file.bytes.len();
        }
    }

    /// Removes a file durably, as an operator may do.
    pub fn lose(&self, name: &str) {
        let mut inner = self.lock();
        inner.names.remove(name);
        inner.durable_names.remove(name);
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock()
    }
}

impl Inner {
    fn file(&mut self, name: &str) -> Option<&mut Contents> {
        let at = *self.names.get(name)?;
        self.files.get_mut(at)
    }
}

fn missing() -> io::Error {
    io::ErrorKind::NotFound.into()
}

impl Disk for Ram {
    fn names(&self) -> io::Result<Vec<String>> {
        Ok(self.lock().names.keys().cloned().collect())
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let mut inner = self.lock();
        inner
            .file(name)
            .map(|file| file.bytes.clone())
            .ok_or_else(missing)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn io::Read + Send>> {
        Ok(Box::new(io::Cursor::new(self.read(name)?)))
    }

    fn share(&self) -> Box<dyn Disk> {
        Box::new(self.clone())
    }

    fn create(&mut self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let mut inner = self.lock();
        let at = inner.files.len();
        inner.files.push(Contents::default());
        inner.names.insert(name.to_owned(), at);
        Ok(Box::new(RamFile {
            disk: self.clone(),
            at,
            position: 0,
        }))
    }

    fn edit(&mut self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let at = *self.lock().names.get(name).ok_or_else(missing)?;
        Ok(Box::new(RamFile {
            disk: self.clone(),
            at,
            position: 0,
        }))
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        let mut inner = self.lock();
        let at = inner.names.remove(from).ok_or_else(missing)?;
        inner.names.insert(to.to_owned(), at);
        Ok(())
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        self.lock()
            .names
            .remove(name)
            .map(|_| ())
            .ok_or_else(missing)
    }

    fn sync_dir(&mut self) -> io::Result<()> {
        let mut inner = self.lock();
        inner.durable_names = inner.names.clone();
        Ok(())
    }
}

struct RamFile {
    disk: Ram,
    at: usize,
    position: usize,
}

impl Inner {
    /// Allocates a file up to `end`, as far as there is room. Returns up to where it is allocated.
    fn allocate(&mut self, file: usize, end: usize) -> usize {
        let Some(file) = self.files.get_mut(file) else {
            return 0;
        };
        file.allocated = file.allocated.max(file.bytes.len());
        let mut more = end.saturating_sub(file.allocated);
        if let Some(room) = &mut self.faults.room {
            more = more.min(*room);
            *room -= more;
        }
        file.allocated += more;
        file.allocated
    }
}

fn size(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

impl DiskFile for RamFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut inner = self.disk.lock();
        let mut len = bytes.len();
        if let Some(most) = inner.faults.short_writes {
            len = len.min(most);
        }
        let start = self.position;
        let end = inner.allocate(self.at, start + len).min(start + len);
        if end <= start {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let file = inner.files.get_mut(self.at).ok_or_else(missing)?;
        file.bytes.resize(end.max(file.bytes.len()), 0);
        file.bytes[start..end].copy_from_slice(&bytes[..end - start]);
        let dirty = file.dirty.take().unwrap_or(start..end);
        file.dirty = Some(dirty.start.min(start)..dirty.end.max(end));
        self.position = end;
        Ok(end - start)
    }

    fn sync(&mut self) -> io::Result<()> {
        while self.disk.lock().faults.hanging_syncs {
            std::thread::park_timeout(HANGING);
        }
        let mut inner = self.disk.lock();
        inner.syncs += 1;
        let Faults {
            failing_syncs,
            lost_syncs,
            ..
        } = inner.faults;
        let file = inner.files.get_mut(self.at).ok_or_else(missing)?;
        if failing_syncs {
            (file.dropped, file.dirty) = (file.bytes.len(), None);
            return Err(io::Error::other("the disk does not answer"));
        }
        if !lost_syncs {
            file.sync();
        }
        Ok(())
    }

    fn seek(&mut self, at: u64) -> io::Result<()> {
        self.position = size(at);
        Ok(())
    }

    fn truncate(&mut self, len: u64) -> io::Result<()> {
        let (mut inner, len) = (self.disk.lock(), size(len));
        let file = inner.files.get_mut(self.at).ok_or_else(missing)?;
        let freed = file.allocated.saturating_sub(len);
        file.bytes.truncate(len);
        for end in [&mut file.synced, &mut file.dropped, &mut file.allocated] {
            *end = len.min(*end);
        }
        if let Some(room) = &mut inner.faults.room {
            *room += freed;
        }
        Ok(())
    }

    fn reserve(&mut self, len: u64, bytes: u64) -> u64 {
        let allocated = self.disk.lock().allocate(self.at, size(len + bytes));
        (allocated as u64).saturating_sub(len).min(bytes)
    }
}
