//! Opens the [indexes](recording::index) of long recordings, and runs their scans.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fs, io};

use model::StreamKey;
use node::clock::now_ms;
use parking_lot::{Mutex, MutexGuard};
use recording::Segment;
use recording::index::{Disk, HEAD, Index, UNINDEXED_MAX};
use recording::manifest::Change;
use tracing::{debug, info, warn};

use super::Folder;
use super::disk::Paths;

/// After a scan has failed, as on a full disk, the recording is listed without an index for this long.
const SCAN_AGAIN: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Indexes {
    /// By the folder of the index, whose name has the Raft log.
    open: Mutex<BTreeMap<PathBuf, Arc<Indexed>>>,
    /// Scans run one at a time.
    scanning: Mutex<()>,
}

/// A long recording.
#[derive(Debug)]
pub(super) struct Indexed {
    paths: Paths,
    index: Mutex<Index>,
    /// A thread scans the folder, or waits for its turn.
    has_scanner: AtomicBool,
    /// When the last scan has failed, and why.
    failed: Mutex<Option<(Instant, String)>>,
}

/// Held while a file and its line in the manifest change together. Changes without it count as those of other programs.
pub(super) struct Holding<'a> {
    indexed: Option<Arc<Indexed>>,
    _lock: MutexGuard<'a, ()>,
}

/// What a question does about a stale index.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stale {
    /// Takes the answer, or fails with [`io::ErrorKind::WouldBlock`] if there is none.
    Accept,
    /// Waits for a scan.
    Wait,
}

impl Holding<'_> {
    pub(super) const fn is_indexed(&self) -> bool {
        self.indexed.is_some()
    }

    /// See [`Index::note`].
    pub(super) fn note(&self, segment: &Segment, change: Option<Change>) {
        if let Some(it) = &self.indexed {
            it.index.lock().note(&it.paths, segment, change);
        }
    }
}

impl Drop for Holding<'_> {
    fn drop(&mut self) {
        if let Some(it) = &self.indexed {
            it.index.lock().commit(&it.paths);
        }
    }
}

impl Folder {
    pub(super) fn hold(&self, key: &StreamKey) -> Holding<'_> {
        let lock = self.lock(key);
        let indexed = self.open_index(key, false);
        if let Some(it) = &indexed {
            it.index.lock().compare(&it.paths);
        }
        Holding {
            indexed,
            _lock: lock,
        }
    }

    /// Without `creates`, `None` if the recording has no index. The caller must have the stream's lock.
    fn open_index(&self, key: &StreamKey, creates: bool) -> Option<Arc<Indexed>> {
        let index = self.own("indexes").join(self.own_name(key));
        if let Some(open) = self.0.indexes.open.lock().get(&index) {
            return Some(open.clone());
        }
        if self.log() == 0 || !creates && !index.join(HEAD).exists() {
            return None;
        }
        let paths = Paths {
            recording: self.of(key),
            manifest: self.manifest_path(key),
            index: index.clone(),
        };
        let indexed = Arc::new(Indexed {
            index: Mutex::new(Index::open(&paths)),
            paths,
            has_scanner: AtomicBool::new(false),
            failed: Mutex::default(),
        });
        self.0.indexes.open.lock().insert(index, indexed.clone());
        Some(indexed)
    }

    /// The stream has no file left. The caller must [hold](Self::hold) it.
    pub(super) fn drop_index(&self, key: &StreamKey) {
        let index = self.own("indexes").join(self.own_name(key));
        if self.0.indexes.open.lock().remove(&index).is_some() {
            let _ = fs::remove_dir_all(index);
        }
    }

    /// Whether the recording has an index, or will get one.
    pub(crate) fn is_long(&self, key: &StreamKey) -> bool {
        self.hold(key).is_indexed()
    }

    /// `None` if the folder must be listed instead.
    fn indexed(&self, key: &StreamKey) -> io::Result<Option<Arc<Indexed>>> {
        if self.check_spelling(key).is_err() {
            return Ok(None);
        }
        let holding = self.hold(key);
        if let Some(indexed) = &holding.indexed {
            if indexed.index.lock().is_gone() {
                self.drop_index(key);
                return Ok(None);
            }
            let is_recent = |(at, _): &(Instant, _)| at.elapsed() < SCAN_AGAIN;
            let has_failed = indexed.failed.lock().as_ref().is_some_and(is_recent);
            return Ok((!has_failed).then(|| indexed.clone()));
        }
        drop(holding);
        // An emptied folder leaves a long manifest.
        let lines = fs::metadata(self.manifest_path(key)).map_or(0, |it| it.len() / 1_024);
        let mut entries = fs::read_dir(self.of(key)).into_iter().flatten();
        if lines <= UNINDEXED_MAX as u64 && entries.nth(UNINDEXED_MAX).is_none() {
            return Ok(None);
        }
        let _lock = self.lock(key);
        let opened = self.open_index(key, true);
        opened.map(Some).ok_or(io::ErrorKind::WouldBlock.into())
    }

    /// Asks the index of a long recording. `None` if the folder must be listed instead.
    pub(super) fn ask<T>(
        &self,
        key: &StreamKey,
        stale: Stale,
        mut question: impl FnMut(&mut Index, &dyn Disk) -> io::Result<T>,
    ) -> io::Result<Option<T>> {
        let Some(indexed) = self.indexed(key)? else {
            return Ok(None);
        };
        let mut ask = || {
            let mut index = indexed.index.lock();
            (question(&mut index, &indexed.paths), index.is_stale())
        };
        let (mut answer, is_stale) = ask();
        if is_stale && stale == Stale::Wait {
            if !self.scan(key, &indexed, false) {
                return Ok(None);
            }
            answer = ask().0;
        } else if indexed.index.lock().needs_scan(now_ms()) {
            self.scan_in_background(key, indexed);
        }
        answer.map(Some)
    }

    /// Compares the index of a long recording with all its files now.
    pub(crate) fn audit(&self, key: &StreamKey) {
        if let Ok(Some(indexed)) = self.indexed(key) {
            self.scan(key, &indexed, true);
        }
    }

    /// Why some long recording has no index.
    pub(crate) fn index_error(&self) -> Option<String> {
        let open = self.0.indexes.open.lock();
        open.values()
            .find_map(|it| Some(it.failed.lock().as_ref()?.1.clone()))
    }

    /// The folders in that of a long recording that has files; `None` if they must be listed.
    pub(super) fn folders_in(&self, key: &StreamKey) -> Option<Vec<String>> {
        let indexed = self.hold(key).indexed.clone()?;
        let mut index = indexed.index.lock();
        let mut days = index.days(&indexed.paths).ok()?.values();
        days.find(|it| !it.outline.segments.is_empty())?;
        index.folders().map(<[String]>::to_vec)
    }

    fn scan_in_background(&self, key: &StreamKey, indexed: Arc<Indexed>) {
        if indexed.has_scanner.swap(true, Ordering::AcqRel) {
            return;
        }
        let (this, key, shared) = (self.clone(), key.clone(), indexed.clone());
        let scan = move || {
            let began = Instant::now();
            this.scan(&key, &shared, false);
            // A program that copies files into the folder makes each scan stale.
            std::thread::sleep(began.elapsed());
            shared.has_scanner.store(false, Ordering::Release);
        };
        if let Err(error) = std::thread::Builder::new().name("index".into()).spawn(scan) {
            debug!(%error, "the recording is indexed later");
            indexed.has_scanner.store(false, Ordering::Release);
        }
    }

    /// Returns false if the scan has failed.
    fn scan(&self, key: &StreamKey, indexed: &Indexed, is_forced: bool) -> bool {
        let _turn = self.0.indexes.scanning.lock();
        let (holding, began) = (self.hold(key), Instant::now());
        let mut index = indexed.index.lock();
        if !is_forced && !index.needs_scan(now_ms()) {
            drop(index);
            return true;
        }
        let (was_stale, scan) = (index.is_stale(), index.begin_scan(now_ms()));
        drop((index, holding));
        let scanned =
            fs::create_dir_all(&indexed.paths.index).and_then(|()| scan.run(&indexed.paths));
        let holding = self.hold(key);
        let finished = indexed.index.lock().finish_scan(&indexed.paths, scanned);
        drop(holding);
        self.note_changed(key);
        let cause = |why| {
            (
                Instant::now(),
                format!("the index of {} cannot be written: {why}", key.path()),
            )
        };
        *indexed.failed.lock() = finished.as_ref().err().map(cause);
        match &finished {
            Ok(()) if was_stale => {
                info!(stream = %key, took = ?began.elapsed(), "indexed a recording");
            }
            Ok(()) => {}
            Err(error) => {
                warn!(stream = %key, %error, "cannot index a recording, so listing it is slow");
            }
        }
        finished.is_ok()
    }
}
