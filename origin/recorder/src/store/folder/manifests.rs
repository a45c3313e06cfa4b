//! Keeps the [manifests](recording::manifest) of a folder, and verifies its files.

use std::collections::{BTreeSet, VecDeque};
use std::fs::{self, Metadata};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::StreamKey;
use parking_lot::{Mutex, MutexGuard};
use recording::limits::FILE_BYTES_MAX;
use recording::manifest::{Change, Condition, File, Held, Manifest};
use recording::repair::preference;
use recording::seal::{self, HEAD_BYTES, Seal};
use recording::{Day, Segment};
use rustix::fs::{Advice, fadvise};
use rustix::io::Errno;
use tracing::warn;

use super::indexes::{Holding, Stale};
use super::{Folder, segment};
use crate::hashed_name;

/// The manifests that are kept in memory for players have so many segments together, unless there is only one.
const CACHED_SEGMENTS: usize = 200_000;
const CACHED_MANIFESTS: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Manifests {
    /// One is held while a file and its line change together. Streams share them.
    locks: [Mutex<()>; 16],
    /// The streams whose files have changed since [`Folder::take_changed`].
    changed: Mutex<BTreeSet<StreamKey>>,
    /// For the checksums of segments without a seal, with the length of their text.
    cached: Mutex<VecDeque<(StreamKey, u64, Arc<Manifest>)>>,
}

/// The content of a file, or why it is damaged.
struct Checked {
    stamp: u64,
    whole: Result<(Vec<u8>, u32), String>,
}

/// See [`File::stamp`]. Unlike the time of modification, no program can set the time of change.
pub(super) fn stamp(about: &Metadata) -> u64 {
    let nanos = about.ctime().wrapping_mul(1_000_000_000);
    nanos.wrapping_add(about.ctime_nsec()).cast_unsigned()
}

/// What the file system says about the file of a segment.
pub(super) fn file(segment: Segment, path: &Path) -> Option<File> {
    let about = fs::metadata(path).ok()?;
    let seconds = u64::try_from(about.mtime()).unwrap_or_default();
    let millis = about.mtime_nsec().cast_unsigned() / 1_000_000;
    Some(File {
        segment,
        bytes: about.len(),
        stamp: stamp(&about),
        stored_ms: seconds.saturating_mul(1_000).saturating_add(millis),
    })
}

impl Folder {
    /// The name of the stream's manifest and of its index. Each Raft log has its own.
    pub(super) fn own_name(&self, key: &StreamKey) -> String {
        format!("{}.{:x}", hashed_name(key), self.log())
    }

    pub(super) fn manifest_path(&self, key: &StreamKey) -> PathBuf {
        self.own("manifests").join(self.own_name(key))
    }

    pub(super) fn lock(&self, key: &StreamKey) -> MutexGuard<'_, ()> {
        let locks = &self.0.manifests.locks;
        locks[usize::from(preference(key, "").to_be_bytes()[0]) % locks.len()].lock()
    }

    /// Reads all of a manifest. See [`Self::manifest_of`] for a long recording.
    pub fn manifest(&self, key: &StreamKey) -> io::Result<Manifest> {
        match fs::read(self.manifest_path(key)) {
            Err(error) if super::is_absent(&error) => Ok(Manifest::default()),
            text => Ok(Manifest::read(&text?)),
        }
    }

    /// The next sweep makes the stream's digest again.
    pub(super) fn note_changed(&self, key: &StreamKey) {
        self.0.manifests.changed.lock().insert(key.clone());
    }

    /// Adds lines to a manifest, and returns its file.
    pub(super) fn note<'a>(
        &self,
        held: &Holding<'_>,
        key: &StreamKey,
        changes: impl IntoIterator<Item = (&'a Segment, Change)>,
    ) -> io::Result<fs::File> {
        self.note_changed(key);
        let changes: Vec<_> = changes.into_iter().collect();
        let appended = self.append(key, &changes);
        for (segment, change) in changes {
            held.note(segment, appended.is_ok().then_some(change));
        }
        appended
    }

    fn append(&self, key: &StreamKey, changes: &[(&Segment, Change)]) -> io::Result<fs::File> {
        if self.log() == 0 {
            return Err(io::Error::other("the Raft log is not known yet"));
        }
        let lines = changes.iter().map(|(segment, it)| it.line(segment));
        let (text, path): (String, _) = (lines.collect(), self.manifest_path(key));
        let open = || fs::File::options().append(true).create(true).open(&path);
        let mut file = open().or_else(|_| fs::create_dir_all(self.own("manifests")).and(open()))?;
        file.write_all(text.as_bytes())?;
        // Otherwise players would parse the whole manifest again after each segment that is verified.
        let mut cached = self.0.manifests.cached.lock();
        if let Some((_, bytes, manifest)) = cached.iter_mut().find(|it| it.0 == *key) {
            *bytes += text.len() as u64;
            for (segment, change) in changes {
                Arc::make_mut(manifest).apply(segment, *change);
            }
        }
        Ok(file)
    }

    /// The stream has no file left. The caller must [hold](Self::hold) it.
    pub(super) fn drop_manifest(&self, key: &StreamKey) {
        self.note_changed(key);
        let _ = fs::remove_file(self.manifest_path(key));
        self.drop_index(key);
    }

    pub(crate) fn take_changed(&self) -> BTreeSet<StreamKey> {
        self.0.manifests.cached.lock().clear();
        std::mem::take(&mut self.0.manifests.changed.lock())
    }

    /// Compares all files of a stream with its manifest.
    pub(super) fn survey_folder(&self, key: &StreamKey) -> io::Result<Vec<Held>> {
        let manifest = self.manifest(key)?;
        let files = self.list(key, |entry| file(segment(entry)?, &entry.path()))?;
        let mut all = manifest.survey(files, node::clock::now_ms());
        let is_gone = |held: &Held| held.condition == Condition::Vanished;
        if manifest.is_bloated() || all.iter().any(is_gone) {
            // This origin may have removed those files since the manifest was read.
            let _held = self.hold(key);
            let manifest = self.manifest(key)?;
            all.retain(|held| !is_gone(held) || manifest.has(&held.segment));
            if manifest.is_bloated() {
                // The long text is as good.
                let _ = self.rewrite(key, &manifest);
            }
        }
        Ok(all)
    }

    fn rewrite(&self, key: &StreamKey, manifest: &Manifest) -> io::Result<()> {
        let mut file = tempfile::NamedTempFile::new_in(self.own("manifests"))?;
        file.write_all(manifest.text().as_bytes())?;
        file.as_file().sync_data()?;
        file.persist(self.manifest_path(key))?;
        Ok(())
    }

    /// Claims segments of the recording, except those of a log that shares the folder.
    pub fn claim(&self, key: &StreamKey, mut segments: Vec<Segment>) -> io::Result<()> {
        self.mark()?;
        let neighbours = self.neighbours();
        let is_theirs = |it: &Segment| {
            self.sealed_by(key, it)
                .is_some_and(|it| neighbours.contains(&it))
        };
        let held = self.hold(key);
        segments
            .retain(|it| self.file(key, it).exists() && (neighbours.is_empty() || !is_theirs(it)));
        if segments.is_empty() {
            return Ok(());
        }
        let file = self.note(&held, key, segments.iter().map(|it| (it, Change::Claimed)))?;
        drop(held);
        // A deleted segment that has lost its claim would be adopted again.
        file.sync_data()
    }

    /// Takes segments that have vanished out of the manifest.
    pub fn forget(&self, key: &StreamKey, segments: &[Segment]) -> io::Result<()> {
        let held = self.hold(key);
        if !held.is_indexed()
            && !self.of(key).exists()
            && self.manifest(key)?.count() <= segments.len()
        {
            self.drop_manifest(key);
            return Ok(());
        }
        let gone = segments.iter().filter(|it| !self.file(key, it).exists());
        self.note(&held, key, gone.map(|it| (it, Change::Removed)))
            .map(drop)
    }

    /// The log in the seal of a segment.
    pub(crate) fn sealed_by(&self, key: &StreamKey, segment: &Segment) -> Option<u64> {
        let (mut file, mut head) = (
            fs::File::open(self.file(key, segment)).ok()?,
            [0; HEAD_BYTES],
        );
        file.read_exact(&mut head).ok()?;
        Seal::read(&head)?.log_of(key)
    }

    /// The file of a segment, verified. A damaged one gives [`io::ErrorKind::InvalidData`], and is marked.
    pub fn read(&self, key: &StreamKey, segment: &Segment) -> io::Result<Vec<u8>> {
        let checked = self.check(key, segment, false, || self.checksum(key, segment))?;
        let why = match checked.whole {
            Ok((file, _)) => return Ok(file),
            Err(ref why) => why.clone(),
        };
        if let Some(manifest) = self.cached_manifest(key, segment, |_| false) {
            let _ = self.record(key, segment, &checked, &manifest);
        }
        Err(io::Error::new(io::ErrorKind::InvalidData, why))
    }

    /// Reads a claimed segment from the disk itself, and notes the result. Returns whether its file is whole.
    pub(crate) fn scrub(
        &self,
        key: &StreamKey,
        segment: &Segment,
        manifest: &Manifest,
    ) -> io::Result<bool> {
        let checked = match self.check(key, segment, true, || manifest.checksum(segment)) {
            // The next survey says whether it should be there.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(true),
            checked => checked?,
        };
        self.record(key, segment, &checked, manifest)?;
        Ok(checked.whole.is_ok())
    }

    /// The checksum that a segment had when it was last whole.
    pub fn checksum(&self, key: &StreamKey, segment: &Segment) -> Option<u32> {
        self.cached_manifest(key, segment, |it| it.checksum(segment).is_some())?
            .checksum(segment)
    }

    /// The manifest that has a segment. That of a short recording is read again if it has grown, unless the one in memory `is_enough`.
    fn cached_manifest(
        &self,
        key: &StreamKey,
        segment: &Segment,
        is_enough: impl Fn(&Manifest) -> bool,
    ) -> Option<Arc<Manifest>> {
        let page = self.ask(key, Stale::Accept, |index, disk| {
            index.page(disk, Day::of(segment))
        });
        if let Some(page) = page.ok()? {
            return Some(Arc::new(page.manifest));
        }
        let bytes = fs::metadata(self.manifest_path(key)).ok()?.len();
        let cached = &self.0.manifests.cached;
        let known = cached.lock().iter().find(|it| it.0 == *key).cloned();
        if let Some((_, _, manifest)) = known.filter(|it| it.1 == bytes || is_enough(&it.2)) {
            return Some(manifest);
        }
        let manifest = Arc::new(self.manifest(key).ok()?);
        let mut cached = cached.lock();
        cached.retain(|it| it.0 != *key);
        let mut segments = manifest.count();
        cached.retain(|it| {
            segments += it.2.count();
            segments <= CACHED_SEGMENTS
        });
        cached.truncate(CACHED_MANIFESTS);
        cached.push_front((key.clone(), bytes, manifest.clone()));
        Some(manifest)
    }

    /// Fails if the error says nothing about the file, as with too many open files.
    fn check(
        &self,
        key: &StreamKey,
        segment: &Segment,
        bypasses_cache: bool,
        known: impl FnOnce() -> Option<u32>,
    ) -> io::Result<Checked> {
        self.check_spelling(key)?;
        let path = self.file(key, segment);
        let about = fs::metadata(&path)?;
        let read = || {
            let file = fs::File::open(&path)?;
            let drop_cache = || bypasses_cache.then(|| fadvise(&file, 0, None, Advice::DontNeed));
            let most = about.len().min(FILE_BYTES_MAX + 1);
            let mut data = Vec::with_capacity(usize::try_from(most).unwrap_or_default());
            drop_cache();
            (&file).take(most).read_to_end(&mut data)?;
            drop_cache();
            Ok::<_, io::Error>(data)
        };
        let of_file = [Errno::IO, Errno::ACCESS, Errno::BADMSG, Errno::ISDIR];
        let whole = match read() {
            Ok(data) => match seal::verify(segment, &data, known) {
                Ok(checksum) => Ok((data, checksum)),
                Err(damage) => Err(damage.to_string()),
            },
            Err(error) if Errno::from_io_error(&error).is_some_and(|it| of_file.contains(&it)) => {
                Err(error.to_string())
            }
            Err(error) => return Err(error),
        };
        let stamp = stamp(&about);
        Ok(Checked { stamp, whole })
    }

    fn record(
        &self,
        key: &StreamKey,
        segment: &Segment,
        Checked { stamp, whole }: &Checked,
        manifest: &Manifest,
    ) -> io::Result<()> {
        let stamp = *stamp;
        let change = match *whole {
            Ok((_, checksum)) => Change::Verified { checksum, stamp },
            Err(_) => Change::Damaged { stamp },
        };
        if !manifest.is_changed_by(segment, change) {
            return Ok(());
        }
        if let Err(why) = whole {
            warn!(stream = %key, %segment, why, "a recording segment is damaged");
        }
        let held = self.hold(key);
        match fs::metadata(self.file(key, segment)) {
            Ok(now) if self::stamp(&now) == stamp => {
                self.note(&held, key, [(segment, change)]).map(drop)
            }
            // The file was replaced or removed meanwhile.
            Ok(_) | Err(_) => Ok(()),
        }
    }
}
