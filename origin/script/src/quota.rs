//! The disk quota of an application.
//!
//! Usage is measured by walking the folder, so it survives restarts and includes what operators put there. Between walks only
//! growth is counted; the folder is walked again before a write is refused.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

use crate::limits::{DISK_BYTES, DISK_FILES};

/// How soon a full folder is walked again to notice files that an operator has removed.
const WALK_INTERVAL: Duration = Duration::from_secs(1);

/// The quota of one folder, which all instances of its application share. Clones are the same.
#[derive(Clone, Debug)]
pub struct Quota {
    limit: Usage,
    state: Arc<Mutex<State>>,
    /// Why scripts may change nothing in the folder.
    pub(crate) refusal: Option<&'static str>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    bytes: u64,
    /// Files and folders.
    files: u64,
}

#[derive(Debug, Default)]
struct State {
    used: Usage,
    walked: Option<Instant>,
    /// A script has removed or truncated a file since the last walk.
    has_shrunk: bool,
    /// A removed file takes disk space until it is closed.
    open: Vec<Weak<File>>,
}

impl Default for Quota {
    fn default() -> Self {
        Self::new(DISK_BYTES, DISK_FILES)
    }
}

impl Quota {
    /// Limits the bytes of all files, and the number of files and folders.
    #[must_use]
    pub fn new(bytes: u64, files: u64) -> Self {
        Self {
            limit: Usage { bytes, files },
            state: Arc::default(),
            refusal: None,
        }
    }

    /// Refuses every change with this message.
    #[must_use]
    pub fn read_only(why: &'static str) -> Self {
        Self {
            refusal: Some(why),
            ..Self::default()
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(crate) fn opened(&self, file: &Arc<File>) {
        let mut state = self.lock();
        state.open.retain(|file| file.strong_count() > 0);
        state.open.push(Arc::downgrade(file));
    }

    pub(crate) fn shrunk(&self) {
        self.lock().has_shrunk = true;
    }

    /// Reserves room for more bytes and files in `root`.
    ///
    /// # Errors
    /// A message that names the limit.
    pub(crate) fn reserve(&self, root: &Path, bytes: u64, files: u64) -> Result<(), String> {
        if bytes == 0 && files == 0 {
            return Ok(());
        }
        if let Some(why) = self.refusal {
            return Err(why.to_owned());
        }
        let more = Usage { bytes, files };
        let mut state = self.lock();
        let is_outdated = |at: Instant| state.has_shrunk || at.elapsed() > WALK_INTERVAL;
        let is_full = self.add(state.used, more).is_err();
        if state.walked.is_none_or(|at| is_full && is_outdated(at)) {
            let mut used = walk(root, self.limit.files).map_err(|error| {
                format!("the folder of the application cannot be measured: {error}")
            })?;
            let open = state.open.iter().filter_map(Weak::upgrade);
            let open = open.filter_map(|file| file.metadata().ok());
            for removed in open.filter(|about| about.nlink() == 0) {
                used.bytes = used.bytes.saturating_add(removed.len());
            }
            (state.used, state.walked, state.has_shrunk) = (used, Some(Instant::now()), false);
        }
        state.used = self.add(state.used, more)?;
        Ok(())
    }

    fn add(&self, used: Usage, more: Usage) -> Result<Usage, String> {
        let sum = Usage {
            bytes: used.bytes.saturating_add(more.bytes),
            files: used.files + more.files,
        };
        let full = "the folder of the application is full: it may have";
        if sum.files > self.limit.files {
            Err(format!("{full} {} files (apps.files)", self.limit.files))
        } else if sum.bytes > self.limit.bytes {
            Err(format!("{full} {} bytes (apps.disk)", self.limit.bytes))
        } else {
            Ok(sum)
        }
    }
}

/// Measures a folder, without following links. Stops when it has seen more than `files_max` entries.
fn walk(root: &Path, files_max: u64) -> io::Result<Usage> {
    // Scripts cannot make a folder unreadable, and other instances remove files meanwhile.
    let is_harmless = |error: &io::Error| {
        matches!(
            error.kind(),
            ErrorKind::NotFound | ErrorKind::PermissionDenied
        )
    };
    let mut used = Usage::default();
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        let entries = match fs::read_dir(folder) {
            Err(error) if is_harmless(&error) => continue,
            entries => entries?,
        };
        for entry in entries {
            let entry = entry?;
            match entry.metadata() {
                Ok(about) if about.is_dir() => folders.push(entry.path()),
                Ok(about) => used.bytes = used.bytes.saturating_add(about.len()),
                Err(error) if is_harmless(&error) => continue,
                Err(error) => return Err(error),
            }
            used.files += 1;
            if used.files > files_max {
                return Ok(used);
            }
        }
    }
    Ok(used)
}
