//! The recordings of an origin as files: `live/_definst_/a/` has the segments of the stream `live/a`.
//!
//! A file has the name of a segment only when it is whole. What a crash leaves behind has another name, or not the length
//! that its name says. The folder `.selvage` has the [manifests], the [indexes], the [markers] and the [trash].

pub(crate) mod aliases;
mod disk;
mod indexes;
mod listing;
mod manifests;
mod markers;
mod trash;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, IoSlice, Write as _};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant, UNIX_EPOCH};

use bytes::Bytes;
use model::{StreamKey, VhostName};
use parking_lot::{Mutex, MutexGuard};
use recording::Segment;
use recording::limits::SEGMENT_BYTES_MAX;
use recording::manifest::Change;
use recording::quota::Quota;

use self::aliases::first_alias;
use self::indexes::Indexes;
pub use self::listing::{Listed, Wanted};
use self::manifests::{Manifests, stamp};
use self::markers::Marker;
use self::trash::Hold;
use origin_config::Record;

/// The folder of all recordings. Clones are the same.
#[derive(Clone, Debug)]
pub struct Folder(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    root: PathBuf,
    settings: Record,
    pace: Pace,
    quota: Mutex<Quota>,
    /// The name of the Raft log; 0 while it is not known.
    log: AtomicU64,
    manifests: Manifests,
    indexes: Indexes,
    marker: Mutex<Marker>,
    /// The markers that the folder had when it was opened.
    earlier_markers: Vec<std::ffi::OsString>,
    hold: Hold,
}

/// A segment was verified, and an origin of this cluster knows it as part of the recording.
#[derive(Clone, Copy, Debug)]
pub struct Vouched {
    pub checksum: u32,
    /// When its first copy was stored, unless that is now: milliseconds since 1970.
    pub(crate) stored_ms: Option<u64>,
}

/// The streams that have files in the folder.
pub struct Found {
    pub streams: BTreeSet<StreamKey>,
    /// A folder that was left out, and why.
    pub(crate) unreadable: Option<String>,
}

/// The folder for everything but segments.
const OWN: &str = ".selvage";

/// Every ext4 disk has this folder, which only root can read.
const LOST_AND_FOUND: &str = "lost+found";

/// Files that are removed at a time. New segments of the stream wait meanwhile.
const REMOVALS: usize = 256;

/// How much the disk takes in [`TURN`], bytes. The log of the origins may be on the same disk, and waits behind what is
/// being written. So a slow disk gets segments in small parts.
#[derive(Debug)]
struct Pace(AtomicUsize);

/// How long others wait for the disk while a segment is written, about.
const TURN: Duration = Duration::from_millis(100);

/// The least and the greatest part of a segment that is written at a time. Each costs a change of the file system's journal.
const PARTS: RangeInclusive<usize> = 64 << 10..=SEGMENT_BYTES_MAX;

impl Pace {
    fn part(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    /// The disk took `bytes` in `time`.
    fn note(&self, bytes: usize, time: Duration) {
        let in_turn = bytes as u128 * TURN.as_micros() / time.as_micros().max(1);
        let in_turn = usize::try_from(in_turn).unwrap_or(usize::MAX);
        // Small parts say little about a fast disk, so it is found again step by step.
        let part = in_turn.min(2 * self.part());
        let part = part.clamp(*PARTS.start(), *PARTS.end());
        self.0.store(part, Ordering::Relaxed);
    }
}

/// What the name of a file that is being written ends with.
const UNFINISHED: &str = ".part";

/// How often a segment is written whose folder is removed meanwhile, because it was empty.
const ATTEMPTS: usize = 4;

/// Folders below one another. A stream's path has 511 bytes, at most.
const DEPTH_MAX: usize = 256;

impl Folder {
    /// The folder at this path, which is created with the first recording.
    pub fn new(root: PathBuf, settings: Record) -> Self {
        Self(Arc::new(Shared {
            earlier_markers: markers::names(&root),
            root,
            quota: Mutex::new(Quota::new(settings.max_size)),
            settings,
            pace: Pace(AtomicUsize::new(*PARTS.end())),
            log: AtomicU64::new(0),
            manifests: Manifests::default(),
            indexes: Indexes::default(),
            marker: Mutex::default(),
            hold: Hold::default(),
        }))
    }

    pub fn path(&self) -> &Path {
        &self.0.root
    }

    /// The name of the Raft log; 0 while it is not known.
    pub fn log(&self) -> u64 {
        self.0.log.load(Ordering::Relaxed)
    }

    /// What the recordings use of `record.max_size`.
    pub fn quota(&self) -> MutexGuard<'_, Quota> {
        self.0.quota.lock()
    }

    /// Returns whether the name is new.
    pub(crate) fn set_log(&self, name: u64) -> bool {
        self.0.log.swap(name, Ordering::Relaxed) != name
    }

    /// Works with the files without holding up the runtime.
    pub async fn in_thread<T: Send + 'static>(
        &self,
        act: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let folder = self.clone();
        let done = node::task::spawn_blocking(move || act(&folder)).await;
        done.map_err(io::Error::other)?
    }

    fn of(&self, key: &StreamKey) -> PathBuf {
        // Names have no `..`.
        self.path().join(key.to_string())
    }

    /// Fails with [`io::ErrorKind::NotFound`] if the stream's path leads to the folder of another stream.
    fn check_spelling(&self, key: &StreamKey) -> io::Result<()> {
        let Some(path) = first_alias(self.path(), &key.to_string()) else {
            return Ok(());
        };
        let why = format!(
            "{} exists in another spelling, and this disk does not tell the two apart",
            path.display()
        );
        Err(io::Error::new(io::ErrorKind::NotFound, why))
    }

    fn file(&self, key: &StreamKey, segment: &Segment) -> PathBuf {
        self.of(key).join(segment.to_string())
    }

    fn own(&self, name: &str) -> PathBuf {
        self.path().join(OWN).join(name)
    }

    /// Stores a segment, in the place of any file of its name. Unless it is `vouched` for, the repair decides whether to claim it.
    pub fn put(
        &self,
        key: &StreamKey,
        segment: &Segment,
        data: &[Bytes],
        vouched: Option<Vouched>,
    ) -> io::Result<()> {
        if key.at.app.as_str() == OWN {
            return Err(io::Error::other(format!(
                "{OWN} is no name for an application that records"
            )));
        }
        let (folder, path) = (self.of(key), self.file(key, segment));
        // Two origins may send the same segment at the same time.
        let unfinished = folder.join(format!(
            "{segment}.{:x}{UNFINISHED}",
            node::random::nonzero()
        ));
        let finish = |file: File| {
            if let Some(stored_ms) = vouched.and_then(|it| it.stored_ms) {
                // The age of a segment does not begin again with each copy.
                let _ = file.set_modified(UNIX_EPOCH + Duration::from_millis(stored_ms));
            }
            let held = self.hold(key);
            fs::rename(&unfinished, &path)?;
            if let (Some(Vouched { checksum, .. }), Ok(about)) = (vouched, file.metadata()) {
                let stamp = stamp(&about);
                // Without this line, the next sweep claims and verifies the file.
                let _ = self.note(
                    &held,
                    key,
                    [(segment, Change::Verified { checksum, stamp })],
                );
            } else {
                held.note(segment, None);
            }
            Ok(())
        };
        let create = || {
            let _held = self.hold(key);
            File::create(&unfinished)
        };
        let mut written = Err(io::ErrorKind::NotFound.into());
        for _ in 0..ATTEMPTS {
            fs::create_dir_all(&folder)?;
            self.check_spelling(key).map_err(io::Error::other)?;
            written = create()
                .and_then(|it| self.write(it, data))
                .and_then(finish);
            if !matches!(&written, Err(error) if error.kind() == io::ErrorKind::NotFound) {
                break;
            }
        }
        // A part takes space that may be missing. The sweep reports a marker that cannot be written.
        let _ = if written.is_ok() {
            self.quota().add(segment.bytes);
            self.mark()
        } else {
            let _held = self.hold(key);
            fs::remove_file(&unfinished)
        };
        written
    }

    fn write(&self, mut file: File, data: &[Bytes]) -> io::Result<File> {
        let pace = &self.0.pace;
        // Tags alternate with the bytes around them, so most parts are small.
        let mut slices: Vec<IoSlice<'_>> = data.iter().map(|part| IoSlice::new(part)).collect();
        let mut left = &mut slices[..];
        IoSlice::advance_slices(&mut left, 0);
        let (mut unsynced, mut since) = (0, Instant::now());
        while !left.is_empty() {
            let mut len = 0;
            let most = pace.part() - unsynced.min(pace.part());
            let count = left.iter().take_while(|slice| {
                len += slice.len();
                len <= most
            });
            let count = count.count().max(1);
            match file.write_vectored(&left[..count]) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    IoSlice::advance_slices(&mut left, written);
                    unsynced += written;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
            if left.is_empty() || unsynced >= pace.part() / 2 && len > most {
                // Otherwise the kernel collects what a slow disk does not take, and everyone waits who uses this disk.
                file.sync_data()?;
                pace.note(unsynced, since.elapsed());
                (unsynced, since) = (0, Instant::now());
            }
        }
        Ok(file)
    }

    fn list<T>(&self, key: &StreamKey, read: fn(&fs::DirEntry) -> Option<T>) -> io::Result<Vec<T>> {
        let checked = self.check_spelling(key);
        let entries = match checked.and_then(|()| fs::read_dir(self.of(key))) {
            Err(error) if is_absent(&error) => return Ok(Vec::new()),
            entries => entries?,
        };
        let mut all = Vec::new();
        for entry in entries {
            all.extend(read(&entry?));
        }
        Ok(all)
    }

    /// How long ago a segment was written.
    pub fn age(&self, key: &StreamKey, segment: &Segment) -> io::Result<Duration> {
        let written = fs::metadata(self.file(key, segment))?.modified()?;
        Ok(written.elapsed().unwrap_or_default())
    }

    /// Removes segments of a stream for good, and its folder if nothing is left. Returns how many were there.
    pub fn remove(&self, key: &StreamKey, segments: &[Segment]) -> io::Result<u64> {
        self.take_out(key, segments, |_, path| fs::remove_file(path))
    }

    /// `take` makes the file of a segment disappear. One that fails does not hold up the others.
    fn take_out(
        &self,
        key: &StreamKey,
        segments: &[Segment],
        take: impl Fn(&Segment, &Path) -> io::Result<()>,
    ) -> io::Result<u64> {
        if self.check_spelling(key).is_err() {
            return Ok(0);
        }
        let (folder, mut removed, mut result) = (self.of(key), 0, Ok(()));
        for some in segments.chunks(REMOVALS) {
            let (held, mut gone) = (self.hold(key), Vec::new());
            for segment in some {
                let path = self.file(key, segment);
                match take(segment, &path) {
                    Ok(()) => {
                        removed += 1;
                        self.quota().remove(segment.bytes);
                    }
                    Err(error) if is_absent(&error) && !path.exists() => {}
                    Err(error) => {
                        result = Err(io::Error::new(
                            error.kind(),
                            format!("{}: {error}", path.display()),
                        ));
                        continue;
                    }
                }
                gone.push((segment, Change::Removed));
            }
            let mut empty = folder.ancestors().take_while(|it| *it != self.path());
            if empty.next().is_some_and(|it| fs::remove_dir(it).is_ok()) {
                self.drop_manifest(key);
                empty.all(|it| fs::remove_dir(it).is_ok());
            } else if !gone.is_empty() && folder.exists() {
                // Without these lines, the repair finds that the files are not needed.
                let _ = self.note(&held, key, gone);
            }
        }
        result.map(|()| removed)
    }

    /// All streams with a recording, and its segments.
    pub fn all(&self) -> io::Result<Vec<(StreamKey, Vec<Segment>)>> {
        let streams = self.streams()?.streams.into_iter();
        let listed = |key| Ok((self.segments(&key, &(0..u64::MAX))?, key));
        streams
            .map(|key| listed(key).map(|(segments, key)| (key, segments)))
            .collect()
    }

    /// All streams with a recording.
    pub fn streams(&self) -> io::Result<Found> {
        self.walk(|_| {})
    }

    /// Finds the streams, and visits the other files except those in [`OWN`] and in indexed folders. Only the root must be readable.
    fn walk(&self, mut visit: impl FnMut(&fs::DirEntry)) -> io::Result<Found> {
        let mut folders = vec![(self.path().to_owned(), 0)];
        let (mut streams, mut unreadable) = (BTreeSet::new(), None);
        while let Some((folder, depth)) = folders.pop() {
            // `live/a` would name the stream that is stored in `live/_definst_/a`.
            let key = self.stream_in(&folder);
            let indexed = key.as_ref().filter(|it| self.of(it) == folder);
            if let Some(below) = indexed.and_then(|it| self.folders_in(it)) {
                folders.extend(below.iter().map(|it| (folder.join(it), depth + 1)));
                streams.extend(key);
                continue;
            }
            let mut has_segments = false;
            let read = |mut entries: fs::ReadDir| {
                entries.try_for_each(|entry| {
                    let entry = entry?;
                    if entry.file_type().is_ok_and(|it| it.is_dir()) {
                        let is_searched =
                            depth < DEPTH_MAX && (depth > 0 || entry.file_name() != OWN);
                        folders.extend(is_searched.then(|| (entry.path(), depth + 1)));
                    } else if segment(&entry).is_some() {
                        has_segments = true;
                    } else {
                        visit(&entry);
                    }
                    Ok(())
                })
            };
            match fs::read_dir(&folder).and_then(read) {
                Ok(()) => streams.extend(key.filter(|_| has_segments)),
                // The folder was removed meanwhile.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) if depth == 0 => return Err(error),
                Err(_) if folder.ends_with(LOST_AND_FOUND) => {}
                Err(error) => unreadable = Some(format!("{}: {error}", folder.display())),
            }
        }
        Ok(Found {
            streams,
            unreadable,
        })
    }

    fn stream_in(&self, folder: &Path) -> Option<StreamKey> {
        let path = folder.strip_prefix(self.path()).ok()?.to_str()?;
        StreamKey::at_path(VhostName::default_vhost(), path).ok()
    }

    /// Removes what crashes have left: files that were being written, and were not for so long.
    pub(crate) fn remove_unfinished(&self, age: Duration) -> io::Result<()> {
        self.walk(|file| remove_if_unfinished(file, age)).map(drop)
    }

    /// Bytes that can be written. The folder need not exist.
    pub fn free(&self) -> io::Result<u64> {
        let mut folders = self.path().ancestors();
        let existing = folders.find(|folder| folder.is_dir());
        let of = existing.unwrap_or_else(|| Path::new("."));
        let found = rustix::fs::statvfs(of)?;
        Ok(found.f_bavail.saturating_mul(found.f_frsize))
    }
}

/// Removes a file that was being written, and was not for so long.
fn remove_if_unfinished(file: &fs::DirEntry, age: Duration) {
    let is_unfinished = file.file_name().to_str().is_some_and(|name| {
        let name = name.strip_suffix(UNFINISHED);
        let name = name.and_then(|name| name.split_inclusive(".flv").next());
        name.is_some_and(|name| name.parse::<Segment>().is_ok())
    });
    let changed = || file.metadata()?.modified();
    let is_old = || changed().is_ok_and(|at| at.elapsed().is_ok_and(|it| it >= age));
    if is_unfinished && is_old() {
        let _ = fs::remove_file(file.path());
    }
}

fn is_absent(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
    )
}

fn segment(entry: &fs::DirEntry) -> Option<Segment> {
    entry.file_name().to_str()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use model::{Epoch, MediaTime, RecordMode};

    use super::*;

    fn key(path: &str) -> StreamKey {
        StreamKey::at_path(VhostName::default_vhost(), path).unwrap()
    }

    fn segment(first: u64) -> Segment {
        Segment {
            wall_ms: 1_766_000_000_000 + first,
            epoch: Epoch(1),
            first,
            next: first + 1,
            time: MediaTime(first),
            duration_ms: 1,
            discontinuity: 0,
            bytes: 3_000,
            mode: RecordMode::Append,
        }
    }

    #[test]
    fn a_segment_that_was_removed_after_the_listing_has_no_evidence() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = Folder::new(temporary.path().to_owned(), Record::default());
        let (key, listed) = (key("live/a"), vec![segment(0), segment(1)]);
        for segment in &listed {
            folder
                .put(&key, segment, &[vec![0; 3_000].into()], None)
                .unwrap();
        }
        folder.remove(&key, &listed[..1]).unwrap();
        let evidence = folder.evidence(&key, listed).unwrap();
        assert_eq!(
            Vec::from_iter(evidence.iter().map(|found| found.0)),
            [segment(1)]
        );
    }

    #[test]
    fn segments_are_found_under_the_names_of_their_streams() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = Folder::new(temporary.path().join("recordings"), Record::default());
        assert!(folder.free().unwrap() > 0);
        assert_eq!(folder.all().unwrap(), []);
        let data: Vec<Bytes> = (0..3_000).map(|_| Bytes::from_static(b"x")).collect();
        let names = [
            "live/a",
            "live/A",
            "live/a/b",
            "live/кино и \"ещё\"",
            "chat/room/1",
        ];
        for name in names {
            for first in [0, 1] {
                folder
                    .put(&key(name), &segment(first), &data, None)
                    .unwrap();
            }
        }
        let unfinished = folder.of(&key("live/a")).join("vod.flv.part");
        fs::write(&unfinished, "half").unwrap();
        let mut expected = names.map(key);
        expected.sort();
        let all = folder.all().unwrap();
        assert!(all.iter().map(|(key, _)| key).eq(&expected), "{all:?}");
        assert!(all.iter().all(|(_, segments)| segments.len() == 2));
        let crashed = folder
            .of(&key("live/a"))
            .join(format!("{}.part", segment(2)));
        fs::write(&crashed, "half").unwrap();
        folder.remove_unfinished(Duration::from_secs(60)).unwrap();
        assert!(crashed.exists(), "it may still be written");
        folder.remove_unfinished(Duration::ZERO).unwrap();
        assert!(!crashed.exists() && unfinished.exists());
        assert_eq!(
            fs::read(folder.file(&key("live/a"), &segment(1))).unwrap(),
            vec![b'x'; 3_000]
        );

        let both = [segment(0), segment(1), segment(2)];
        assert_eq!(folder.remove(&key("live/a/b"), &both).unwrap(), 2);
        assert_eq!(
            folder.segments(&key("live/a/b"), &(0..u64::MAX)).unwrap(),
            []
        );
        assert_eq!(
            folder
                .segments(&key("live/a"), &(0..u64::MAX))
                .unwrap()
                .len(),
            2
        );
        folder.remove(&key("chat/room/1"), &both).unwrap();
        assert!(
            !folder.path().join("chat").exists(),
            "nothing is left of it"
        );
    }

    #[test]
    fn a_cached_manifest_is_not_read_again_after_its_own_changes() {
        let (temporary, key) = (tempfile::tempdir().unwrap(), key("live/a"));
        let folder = Folder::new(temporary.path().to_owned(), Record::default());
        folder.set_log(1);
        let put = |checksum: u32| {
            let vouched = Vouched {
                checksum,
                stored_ms: None,
            };
            folder
                .put(&key, &segment(checksum.into()), &[], Some(vouched))
                .unwrap();
        };
        put(1);
        assert_eq!(folder.checksum(&key, &segment(1)), Some(1));
        put(2);
        // Reading this text would find no checksum.
        let manifest = fs::read_dir(folder.own("manifests")).unwrap().next();
        let path = manifest.unwrap().unwrap().path();
        fs::write(&path, vec![b' '; fs::read(&path).unwrap().len()]).unwrap();
        assert_eq!(folder.checksum(&key, &segment(2)), Some(2));
    }

    #[test]
    fn the_trash_keeps_files_until_their_time_is_over_or_their_space_is_needed() {
        let (temporary, key) = (tempfile::tempdir().unwrap(), key("live/a"));
        let settings = Record {
            keep_free: 0,
            ..Record::default()
        };
        let folder = Folder::new(temporary.path().to_owned(), settings);
        let fill = || {
            let data = [Bytes::from(vec![0; 3_000])];
            folder.put(&key, &segment(0), &data, None).unwrap();
            assert_eq!(folder.discard(&key, &[segment(0)]).unwrap(), 1);
            assert_eq!(folder.all().unwrap(), []);
        };
        let is_empty = || fs::read_dir(folder.own("trash")).unwrap().count() == 0;
        let now_ms = node::clock::now_ms();
        fill();
        folder.empty_trash(now_ms, Some(3_000)).unwrap();
        assert!(folder.make_room(0, 1).is_ok() && !is_empty());
        folder.empty_trash(now_ms, Some(2_999)).unwrap();
        assert!(is_empty());
        fill();
        folder
            .empty_trash(node::clock::now_ms() + 1_000, None)
            .unwrap();
        assert!(is_empty());
        fill();
        assert!(folder.make_room(u64::MAX, 1).is_err() && is_empty());
    }
}
