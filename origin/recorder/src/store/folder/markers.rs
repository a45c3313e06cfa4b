//! A folder names the Raft logs that use it: each has a file in `.selvage/logs`, which its origins keep locked. A marker that
//! was copied here with another server's recordings is not locked.

use std::ffi::OsString;
use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::path::Path;

use model::StreamKey;
use recording::{Evidence, Owner, Segment};

use super::{Folder, OWN};

#[derive(Debug, Default)]
pub(super) struct Marker {
    /// The log, and its locked file.
    locked: Option<(u64, File)>,
    /// When this process had first claimed all segments of the folder.
    claimed_all_ms: Option<u64>,
}

/// The names of the markers below the root of a folder.
pub(super) fn names(root: &Path) -> Vec<OsString> {
    let markers = fs::read_dir(root.join(OWN).join("logs"))
        .into_iter()
        .flatten();
    markers.flatten().map(|marker| marker.file_name()).collect()
}

impl Folder {
    /// Creates and locks the marker of this log, unless that is done.
    pub(super) fn mark(&self) -> io::Result<()> {
        let (mut marker, log) = (self.0.marker.lock(), self.log());
        if log == 0 || marker.locked.as_ref().is_some_and(|it| it.0 == log) {
            return Ok(());
        }
        fs::create_dir_all(self.own("logs"))?;
        let path = self.own("logs").join(format!("{log:x}"));
        let mut written = File::options().append(true).create(true).open(&path)?;
        // A file that stays open for writing would keep the disk from being mounted read-only.
        let file = File::open(path)?;
        // Some network file systems have no locks. Seals and claims still protect the segments of others there.
        let _ = file.lock_shared();
        if let Some(since_ms) = marker.claimed_all_ms
            && file.metadata()?.len() == 0
        {
            writeln!(written, "{since_ms}")?;
        }
        marker.locked = Some((log, file));
        Ok(())
    }

    /// All segments of the folder that are played have been claimed. The marker keeps the first time of that.
    pub(crate) fn note_all_claimed(&self) -> io::Result<()> {
        let mut marker = self.0.marker.lock();
        marker
            .claimed_all_ms
            .get_or_insert_with(node::clock::now_ms);
        // The folder may be another one by now. The old lock is kept until the new one is taken.
        let _before = marker.locked.take();
        drop(marker);
        match self.own("").exists() {
            true => self.mark(),
            false => Ok(()),
        }
    }

    /// Whether this folder had another log's marker when the folder was opened.
    pub(crate) fn has_inherited(&self) -> bool {
        let own = format!("{:x}", self.log());
        self.0.earlier_markers.iter().any(|name| *name != *own)
    }

    /// The other logs whose origins run on this folder.
    pub fn neighbours(&self) -> Vec<u64> {
        let entries = fs::read_dir(self.own("logs"))
            .into_iter()
            .flatten()
            .flatten();
        // Two threads would see each other's lock.
        let _marker = self.0.marker.lock();
        let running = entries.filter_map(|entry| {
            let log = u64::from_str_radix(entry.file_name().to_str()?, 16).ok();
            let log = log.filter(|log| *log != self.log())?;
            let locked = File::open(entry.path()).ok()?.try_lock();
            matches!(locked, Err(TryLockError::WouldBlock)).then_some(log)
        });
        running.collect()
    }

    /// What is known about some segments of a stream.
    pub(crate) fn evidence(
        &self,
        key: &StreamKey,
        segments: Vec<Segment>,
    ) -> io::Result<Vec<(Segment, Evidence)>> {
        let days = segments.iter().map(recording::Day::of).collect();
        let (manifest, neighbours) = (self.manifest_of(key, &days)?, self.neighbours());
        let marked = fs::read_to_string(self.own("logs").join(format!("{:x}", self.log())));
        let marked = marked.ok().and_then(|it| it.lines().next()?.parse().ok());
        let since_ms = marked.or(self.0.marker.lock().claimed_all_ms);
        let of = |segment: Segment| {
            let evidence = Evidence {
                owner: Owner::of(self.sealed_by(key, &segment), self.log(), &neighbours),
                is_claimed: manifest.has(&segment),
                claims_since_ms: since_ms.unwrap_or(u64::MAX),
                may_be_shared: false,
            };
            (segment, evidence)
        };
        // Another pass may have removed a segment since the listing. Without its seal, that segment would seem foreign.
        let exists = |(segment, _): &(Segment, Evidence)| self.file(key, segment).exists();
        Ok(segments.into_iter().map(of).filter(exists).collect())
    }
}
