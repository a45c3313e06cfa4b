//! The recordings of an origin as files: `live/_definst_/a/` has the pieces of the stream `live/a`.
//!
//! A file has the name of a piece only when it is whole. What a crash leaves behind has another name, or not the length
//! that its name says.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, IoSlice, Write as _};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use model::{StreamKey, VhostName};
use recording::Piece;
use recording::limits::PIECE_BYTES_MAX;

/// The folder of all recordings.
#[derive(Clone, Debug)]
pub(crate) struct Folder {
    root: PathBuf,
    pace: Arc<Pace>,
}

/// How much the disk takes in [`TURN`], bytes. The log of the origins may be on the same disk, and waits behind what is
/// being written. So a slow disk gets pieces in small parts.
#[derive(Debug)]
struct Pace(AtomicUsize);

/// How long others wait for the disk while a piece is written, about.
const TURN: Duration = Duration::from_millis(100);

/// The least and the greatest part of a piece that is written at a time. Each costs a change of the file system's journal.
const PARTS: RangeInclusive<usize> = 64 << 10..=PIECE_BYTES_MAX;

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

/// How often a piece is written whose folder is removed meanwhile, because it was empty.
const ATTEMPTS: usize = 4;

/// Folders below one another. A stream's path has 511 bytes, at most.
const DEPTH_MAX: usize = 256;

impl Folder {
    /// The folder at this path, which is created with the first recording.
    pub(crate) fn new(root: PathBuf) -> Self {
        let pace = Arc::new(Pace(AtomicUsize::new(*PARTS.end())));
        Self { root, pace }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.root
    }

    /// Works with the files without holding up the runtime.
    pub(crate) async fn in_thread<T: Send + 'static>(
        &self,
        act: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let folder = self.clone();
        let done = node::task::spawn_blocking(move || act(&folder)).await;
        done.map_err(io::Error::other)?
    }

    fn of(&self, key: &StreamKey) -> PathBuf {
        // Names have no `..`.
        self.root.join(key.to_string())
    }

    /// Stores a piece. One that is there already is the same.
    pub(crate) fn put(&self, key: &StreamKey, piece: &Piece, data: &[Bytes]) -> io::Result<()> {
        let folder = self.of(key);
        let path = folder.join(piece.to_string());
        // Two origins may send the same piece at the same time.
        let unfinished = folder.join(format!("{piece}.{:x}{UNFINISHED}", crate::chance()));
        let mut written = Err(io::ErrorKind::NotFound.into());
        for _ in 0..ATTEMPTS {
            fs::create_dir_all(&folder)?;
            written = self
                .write(&unfinished, data)
                .and_then(|()| fs::rename(&unfinished, &path));
            if !matches!(&written, Err(error) if error.kind() == io::ErrorKind::NotFound) {
                break;
            }
        }
        if written.is_err() {
            // It takes space that may be missing.
            let _ = fs::remove_file(&unfinished);
        }
        written
    }

    fn write(&self, path: &Path, data: &[Bytes]) -> io::Result<()> {
        let mut file = File::create(path)?;
        // Tags alternate with the bytes around them, so most parts are small.
        let mut slices: Vec<IoSlice<'_>> = data.iter().map(|part| IoSlice::new(part)).collect();
        let mut left = &mut slices[..];
        IoSlice::advance_slices(&mut left, 0);
        let (mut unsynced, mut since) = (0, Instant::now());
        while !left.is_empty() {
            let mut len = 0;
            let most = self.pace.part() - unsynced.min(self.pace.part());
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
            if left.is_empty() || unsynced >= self.pace.part() / 2 && len > most {
                // Otherwise the kernel collects what a slow disk does not take, and everyone waits who uses this disk.
                file.sync_data()?;
                self.pace.note(unsynced, since.elapsed());
                (unsynced, since) = (0, Instant::now());
            }
        }
        Ok(())
    }

    /// The pieces of a stream, in no order.
    pub(crate) fn pieces(&self, key: &StreamKey) -> io::Result<Vec<Piece>> {
        self.pieces_by(key, piece)
    }

    /// Those of them that have the length that their names say, in order. A damaged copy counts as missing.
    pub(crate) fn whole_pieces(&self, key: &StreamKey) -> io::Result<Vec<Piece>> {
        let mut pieces = self.pieces_by(key, |entry| {
            let len = fs::metadata(entry.path()).ok()?.len();
            piece(entry).filter(|piece| piece.bytes == len)
        })?;
        pieces.sort();
        Ok(pieces)
    }

    fn pieces_by(
        &self,
        key: &StreamKey,
        read: fn(&fs::DirEntry) -> Option<Piece>,
    ) -> io::Result<Vec<Piece>> {
        let entries = match fs::read_dir(self.of(key)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let mut pieces = Vec::new();
        for entry in entries {
            pieces.extend(read(&entry?));
        }
        Ok(pieces)
    }

    /// How long ago a piece was written.
    pub(crate) fn age(&self, key: &StreamKey, piece: &Piece) -> io::Result<Duration> {
        let written = fs::metadata(self.of(key).join(piece.to_string()))?.modified()?;
        Ok(written.elapsed().unwrap_or_default())
    }

    /// The file of a piece.
    pub(crate) fn read(&self, key: &StreamKey, piece: &Piece) -> io::Result<Vec<u8>> {
        fs::read(self.of(key).join(piece.to_string()))
    }

    /// Removes pieces of a stream, and its folder if nothing is left. Returns how many were there.
    pub(crate) fn remove<'a>(
        &self,
        key: &StreamKey,
        pieces: impl IntoIterator<Item = &'a Piece>,
    ) -> io::Result<u64> {
        let folder = self.of(key);
        let mut removed = 0;
        for piece in pieces {
            match fs::remove_file(folder.join(piece.to_string())) {
                Ok(()) => removed += 1,
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        let mut empty = folder.as_path();
        while empty != self.root && fs::remove_dir(empty).is_ok() {
            let Some(above) = empty.parent() else { break };
            empty = above;
        }
        Ok(removed)
    }

    /// All streams with a recording, and its pieces.
    pub(crate) fn all(&self) -> io::Result<Vec<(StreamKey, Vec<Piece>)>> {
        let mut all = Vec::new();
        self.walk(|folder, files| {
            let pieces: Vec<Piece> = files.iter().filter_map(piece).collect();
            if let Some(key) = self.stream_in(folder).filter(|_| !pieces.is_empty()) {
                all.push((key, pieces));
            }
        })?;
        all.sort();
        Ok(all)
    }

    /// All streams with a recording.
    pub(crate) fn streams(&self) -> io::Result<BTreeSet<StreamKey>> {
        let mut all = BTreeSet::new();
        self.walk(|folder, files| {
            if files.iter().any(|file| piece(file).is_some()) {
                all.extend(self.stream_in(folder));
            }
        })?;
        Ok(all)
    }

    fn stream_in(&self, folder: &Path) -> Option<StreamKey> {
        let path = folder.strip_prefix(&self.root).ok()?.to_str()?;
        StreamKey::at_path(VhostName::default_vhost(), path).ok()
    }

    /// Removes what crashes have left: files that were being written, and were not for so long.
    pub(crate) fn remove_unfinished(&self, age: Duration) -> io::Result<()> {
        self.walk(|_, files| {
            for file in files {
                let is_unfinished = file.file_name().to_str().is_some_and(|name| {
                    let name = name.strip_suffix(UNFINISHED);
                    let name = name.and_then(|name| name.split_inclusive(".flv").next());
                    name.is_some_and(|name| name.parse::<Piece>().is_ok())
                });
                let changed = || file.metadata()?.modified();
                let is_old = || changed().is_ok_and(|at| at.elapsed().is_ok_and(|it| it >= age));
                if is_unfinished && is_old() {
                    let _ = fs::remove_file(file.path());
                }
            }
        })
    }

    /// Visits every folder with its files.
    fn walk(&self, mut visit: impl FnMut(&Path, &[fs::DirEntry])) -> io::Result<()> {
        let mut folders = vec![(self.root.clone(), 0)];
        while let Some((folder, depth)) = folders.pop() {
            let entries = match fs::read_dir(&folder) {
                // It was removed meanwhile.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                entries => entries?,
            };
            let mut files = Vec::new();
            for entry in entries {
                let entry = entry?;
                if !entry.file_type()?.is_dir() {
                    files.push(entry);
                } else if depth < DEPTH_MAX {
                    folders.push((entry.path(), depth + 1));
                }
            }
            visit(&folder, &files);
        }
        Ok(())
    }

    /// Bytes that can be written. The folder need not exist.
    pub(crate) fn free(&self) -> io::Result<u64> {
        let mut folders = self.root.ancestors();
        let existing = folders.find(|folder| folder.is_dir());
        let of = existing.unwrap_or_else(|| Path::new("."));
        let found = rustix::fs::statvfs(of)?;
        Ok(found.f_bavail.saturating_mul(found.f_frsize))
    }
}

fn piece(entry: &fs::DirEntry) -> Option<Piece> {
    entry.file_name().to_str()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use model::{Epoch, MediaTime, RecordMode};

    use super::*;

    fn key(path: &str) -> StreamKey {
        StreamKey::at_path(VhostName::default_vhost(), path).unwrap()
    }

    fn piece(first: u64) -> Piece {
        Piece {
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
    fn pieces_are_found_under_the_names_of_their_streams() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = Folder::new(temporary.path().join("recordings"));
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
                folder.put(&key(name), &piece(first), &data).unwrap();
            }
        }
        let unfinished = folder.of(&key("live/a")).join("film.flv.part");
        fs::write(&unfinished, "half").unwrap();
        let mut expected = names.map(key);
        expected.sort();
        let all = folder.all().unwrap();
        assert!(all.iter().map(|(key, _)| key).eq(&expected), "{all:?}");
        assert!(all.iter().all(|(_, pieces)| pieces.len() == 2));
        let crashed = folder.of(&key("live/a")).join(format!("{}.part", piece(2)));
        fs::write(&crashed, "half").unwrap();
        folder.remove_unfinished(Duration::from_secs(60)).unwrap();
        assert!(crashed.exists(), "it may still be written");
        folder.remove_unfinished(Duration::ZERO).unwrap();
        assert!(!crashed.exists() && unfinished.exists());
        assert_eq!(
            folder.read(&key("live/a"), &piece(1)).unwrap(),
            vec![b'x'; 3_000]
        );

        let both = [piece(0), piece(1), piece(2)];
        assert_eq!(folder.remove(&key("live/a/b"), &both).unwrap(), 2);
        assert_eq!(folder.pieces(&key("live/a/b")).unwrap(), []);
        assert_eq!(folder.pieces(&key("live/a")).unwrap().len(), 2);
        folder.remove(&key("chat/room/1"), &both).unwrap();
        assert!(
            !folder.path().join("chat").exists(),
            "nothing is left of it"
        );
    }
}
