//! The folder of one origin, with real files in memory.

use std::collections::BTreeMap;

use model::StreamKey;
use recording::manifest::{Change, File, Held, Manifest};
use recording::quota::Quota;
use recording::seal::{self, Seal};
use recording::{Owner, Segment};

use super::{NEIGHBOUR, THIS};

#[derive(Default)]
pub(crate) struct Disk {
    pub(crate) files: BTreeMap<Segment, Stored>,
    pub(crate) manifest: Manifest,
    /// Another cluster runs on this folder, too.
    pub(crate) is_shared: bool,
    pub(crate) is_down: bool,
    pub(crate) is_read_only: bool,
    pub(crate) is_full: bool,
    pub(crate) max_size: u64,
    /// How far the clock of the disk's origin is ahead.
    pub(crate) ahead_ms: i64,
    pub(crate) writes: u64,
}

#[derive(Clone)]
pub(crate) struct Stored {
    pub(crate) content: Vec<u8>,
    pub(crate) stamp: u64,
    pub(crate) stored_ms: u64,
    /// The content has changed without a write, and nobody has read it since.
    pub(crate) has_rotted: bool,
}

impl Disk {
    pub(crate) fn takes_files(&self) -> bool {
        let mut quota = Quota::new(self.max_size);
        quota.set_used(self.files.keys().map(|segment| segment.bytes).sum());
        !self.is_down && !self.is_read_only && !self.is_full && quota.admit(1)
    }

    /// `checksum` is given if an origin vouches for the file.
    pub(crate) fn put(
        &mut self,
        segment: Segment,
        content: Vec<u8>,
        stored_ms: u64,
        checksum: Option<u32>,
    ) {
        self.writes += 1;
        let stamp = self.writes;
        let file = Stored {
            content,
            stamp,
            stored_ms,
            has_rotted: false,
        };
        self.files.insert(segment, file);
        if let Some(checksum) = checksum {
            self.note(&segment, Change::Verified { checksum, stamp });
        }
    }

    pub(crate) fn note(&mut self, segment: &Segment, change: Change) {
        if !self.is_read_only {
            self.manifest.apply(segment, change);
        }
    }

    pub(crate) fn survey(&self, now_ms: u64) -> Vec<Held> {
        let files = self.files.iter().map(|(segment, it)| File {
            segment: *segment,
            bytes: it.content.len() as u64,
            stamp: it.stamp,
            stored_ms: it.stored_ms,
        });
        self.manifest.survey(files.collect(), now_ms)
    }

    /// A verified file with its checksum. The manifest gets the result.
    pub(crate) fn read(&mut self, segment: &Segment) -> Option<(Vec<u8>, u32)> {
        let file = self.files.get_mut(segment)?;
        file.has_rotted &= self.is_read_only;
        let verified = seal::verify(segment, &file.content, || self.manifest.checksum(segment));
        let (stamp, content) = (file.stamp, file.content.clone());
        let result = match verified {
            Ok(checksum) => Change::Verified { checksum, stamp },
            Err(_) => Change::Damaged { stamp },
        };
        if self.manifest.is_changed_by(segment, result) {
            self.note(segment, result);
        }
        Some((content, verified.ok()?))
    }

    /// Verifies and stores another origin's file. Returns whether that worked.
    pub(crate) fn put_copy(&mut self, segment: Segment, content: Vec<u8>, stored_ms: u64) -> bool {
        let verified = seal::verify(&segment, &content, || self.manifest.checksum(&segment));
        let checksum = verified.ok().filter(|_| self.takes_files());
        if checksum.is_some() {
            self.put(segment, content, stored_ms, checksum);
        }
        checksum.is_some()
    }

    /// The Raft log in the seal of a file.
    pub(crate) fn sealed_by(&self, key: &StreamKey, segment: &Segment) -> Option<u64> {
        Seal::read(&self.files.get(segment)?.content)?.log_of(key)
    }

    pub(crate) fn owner(&self, key: &StreamKey, segment: &Segment) -> Owner {
        let neighbours: &[u64] = if self.is_shared { &[NEIGHBOUR] } else { &[] };
        Owner::of(self.sealed_by(key, segment), THIS, neighbours)
    }
}
