//! Segments that the repair has removed wait in `.selvage/trash/SECONDS/STREAM`, where `SECONDS` is the time of the removal.
//!
//! What was stored or removed while the clock was not set gets its date when the clock is.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::UNIX_EPOCH;

use model::StreamKey;
use model::date::SET_SINCE_MS;
use origin_raft::RaftHandle;
use recording::Segment;

use super::Folder;
use crate::TRASHED;

/// The Raft log that says whether anything [may be deleted](settings::closure::may_delete).
#[derive(Default)]
pub(super) struct Hold(OnceLock<RaftHandle>);

impl std::fmt::Debug for Hold {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Hold")
    }
}

impl Folder {
    /// From now on, the trash takes everything and loses nothing while this Raft log is closed.
    pub(crate) fn hold_while_closed(&self, raft: RaftHandle) {
        self.0.hold.0.get_or_init(|| raft);
    }

    /// See [`settings::closure::may_delete`].
    pub(crate) fn may_delete(&self) -> bool {
        let raft = self.0.hold.0.get();
        raft.is_none_or(|raft| settings::closure::may_delete(&raft.tables()))
    }

    /// Moves segments to the trash, or removes them if there is none or space is short. Returns how many were there.
    pub(crate) fn discard(&self, key: &StreamKey, segments: &[Segment]) -> io::Result<u64> {
        if self.may_delete() && (self.0.settings.keep_trash.is_zero() || self.is_short_of_space()) {
            return self.remove(key, segments);
        }
        let batch = node::clock::since_1970().as_secs().to_string();
        let trash = self.own("trash").join(batch).join(key.to_string());
        if !segments.is_empty() {
            fs::create_dir_all(&trash)?;
        }
        let moved = self.take_out(key, segments, |segment, path| {
            let to = trash.join(format!("{segment}{TRASHED}"));
            match fs::rename(path, &to) {
                Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
                    let moved = fs::copy(path, &to).and_then(|_| fs::remove_file(path));
                    // Otherwise each attempt would leave another copy.
                    moved.inspect_err(|_| drop(path.exists().then(|| fs::remove_file(&to))))
                }
                moved => moved,
            }
        });
        if moved.is_err() {
            let mut empty = trash.ancestors().take_while(|it| *it != self.own("trash"));
            empty.all(|it| fs::remove_dir(it).is_ok());
        }
        moved
    }

    /// Gives the files of segments the present time, from which retention counts their age.
    pub(crate) fn redate(&self, key: &StreamKey, segments: &[Segment]) -> io::Result<()> {
        for segment in segments {
            let held = self.hold(key);
            match fs::File::open(self.file(key, segment)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                file => file?.set_modified(UNIX_EPOCH + node::clock::since_1970())?,
            }
            held.note(segment, None);
            self.note_changed(key);
        }
        Ok(())
    }

    /// The repair needs twice `record.keep_free` for its copies.
    fn is_short_of_space(&self) -> bool {
        let needed = self.0.settings.keep_free.saturating_mul(2);
        self.free().is_ok_and(|free| free < needed)
    }

    /// Checks that a segment of `bytes` stays within `record.max_size`, and leaves `keep_free` bytes on the disk. Only the trash is
    /// emptied for it. A disk that does not state its free space is tried.
    pub(crate) fn make_room(&self, keep_free: u64, bytes: u64) -> io::Result<()> {
        let full = |why| Err(io::Error::new(io::ErrorKind::StorageFull, why));
        if !self.quota().admit(bytes) {
            return full("the recordings have reached record.max_size");
        }
        let needed = keep_free.saturating_add(bytes);
        let has_room = || !self.free().is_ok_and(|free| free < needed);
        let makes_room = |(_, batch)| fs::remove_dir_all::<PathBuf>(batch).is_ok() && has_room();
        if has_room() || self.may_delete() && self.batches().into_iter().any(makes_room) {
            Ok(())
        } else {
            full("its disk is full, or has less than record.keep_free left")
        }
    }

    /// Empties the trash of what was removed before `before_ms`, and of the oldest files while space is short or the trash
    /// has more than `room` bytes.
    pub(crate) fn empty_trash(&self, before_ms: u64, room: Option<u64>) -> io::Result<()> {
        self.redate_batches();
        let batches = self.batches().into_iter();
        let weighed =
            batches.map(|(seconds, path)| (seconds, room.map_or(0, |_| size(&path)), path));
        let weighed: Vec<_> = weighed.collect();
        let mut left: u64 = weighed.iter().map(|it| it.1).sum();
        for (seconds, bytes, path) in weighed {
            let ended_ms = seconds.saturating_add(1).saturating_mul(1_000);
            let is_old = (SET_SINCE_MS..=before_ms).contains(&ended_ms);
            if !is_old && room.is_none_or(|room| left <= room) && !self.is_short_of_space() {
                break;
            }
            match fs::remove_dir_all(path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                Ok(()) | Err(_) => left -= bytes,
            }
        }
        Ok(())
    }

    fn redate_batches(&self) {
        let (now, set) = (node::clock::since_1970().as_secs(), SET_SINCE_MS / 1_000);
        let undated = self
            .batches()
            .into_iter()
            .filter(|it| it.0 < set && set <= now);
        for ((_, path), seconds) in undated.zip(now..) {
            // If the name is taken, the next round tries another one.
            let _ = fs::rename(&path, path.with_file_name(seconds.to_string()));
        }
    }

    /// The folders in the trash with their times, the oldest first.
    fn batches(&self) -> Vec<(u64, PathBuf)> {
        let entries = fs::read_dir(self.own("trash"))
            .into_iter()
            .flatten()
            .flatten();
        let timed =
            entries.filter_map(|it| Some((it.file_name().to_str()?.parse().ok()?, it.path())));
        let mut batches: Vec<_> = timed.collect();
        batches.sort();
        batches
    }
}

fn size(folder: &Path) -> u64 {
    let of = |entry: fs::DirEntry| match entry.metadata() {
        Ok(about) if about.is_dir() => size(&entry.path()),
        about => about.map_or(0, |it| it.len()),
    };
    fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .map(of)
        .sum()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use origin_config::Record;
    use rustix::thread::{CapabilitySet, capabilities, set_capabilities};

    use super::*;

    fn with_segment(root: &Path) -> (Folder, StreamKey, Segment) {
        let settings = Record {
            keep_free: 0,
            ..Record::default()
        };
        let folder = Folder::new(root.to_owned(), settings);
        let key = crate::stream_named("live/a").unwrap();
        let segment = "1766000000000-7-0-1-0-1-0-1a.flv".parse().unwrap();
        folder.put(&key, &segment, &["x".into()], None).unwrap();
        (folder, key, segment)
    }

    #[test]
    fn a_segment_that_may_not_be_removed_leaves_nothing_in_the_trash() {
        // Permissions then apply to this thread, even if it belongs to root.
        let mut own = capabilities(None).unwrap();
        own.effective = CapabilitySet::empty();
        set_capabilities(None, own).unwrap();
        for other_disk in [None, Some(tempfile::tempdir_in("/dev/shm").unwrap())] {
            let root = tempfile::tempdir().unwrap();
            let (folder, key, segment) = with_segment(root.path());
            if let Some(disk) = &other_disk {
                fs::create_dir_all(folder.own("")).unwrap();
                symlink(disk, folder.own("trash")).unwrap();
            }
            let set_mode =
                |mode| fs::set_permissions(folder.of(&key), fs::Permissions::from_mode(mode));
            set_mode(0o500).unwrap();
            assert!(folder.discard(&key, &[segment]).is_err());
            assert_eq!(folder.batches(), []);
            set_mode(0o700).unwrap();
            assert_eq!(folder.discard(&key, &[segment]).unwrap(), 1);
            assert_eq!(size(&folder.own("trash")), 1);
        }
    }

    #[test]
    fn the_trash_of_an_unset_clock_is_kept_for_its_whole_time_after_the_correction() {
        let root = tempfile::tempdir().unwrap();
        let (folder, key, segment) = with_segment(root.path());
        folder.discard(&key, &[segment]).unwrap();
        fs::rename(&folder.batches()[0].1, folder.own("trash").join("90")).unwrap();
        folder
            .empty_trash(node::clock::now_ms() - 60_000, None)
            .unwrap();
        assert_eq!(size(&folder.own("trash")), 1);
        folder
            .empty_trash(node::clock::now_ms() + 60_000, None)
            .unwrap();
        assert_eq!(folder.batches(), []);
    }
}
