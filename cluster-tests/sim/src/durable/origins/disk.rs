//! The folder of one origin, with real files in memory.

use std::collections::BTreeMap;

use model::StreamKey;
use recording::manifest::{Change, File, Held, Manifest};
use recording::seal::{self, Seal};
use recording::{Owner, Piece};

use super::{NEIGHBOUR, THIS};

#[derive(Default)]
pub(crate) struct Disk {
    pub(crate) files: BTreeMap<Piece, Stored>,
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
    pub(crate) const fn takes_files(&self) -> bool {
        !self.is_down && !self.is_read_only && !self.is_full
    }

    /// `checksum` is given if an origin vouches for the file.
    pub(crate) fn put(
        &mut self,
        piece: Piece,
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
        self.files.insert(piece, file);
        if let Some(checksum) = checksum {
            self.note(&piece, Change::Verified { checksum, stamp });
        }
    }

    pub(crate) fn note(&mut self, piece: &Piece, change: Change) {
        if !self.is_read_only {
            self.manifest.apply(piece, change);
        }
    }

    pub(crate) fn survey(&self, now_ms: u64) -> Vec<Held> {
        let files = self.files.iter().map(|(piece, it)| File {
            piece: *piece,
            bytes: it.content.len() as u64,
            stamp: it.stamp,
            stored_ms: it.stored_ms,
        });
        self.manifest.survey(files.collect(), now_ms)
    }

    /// A verified file with its checksum. The manifest gets the result.
    pub(crate) fn read(&mut self, piece: &Piece) -> Option<(Vec<u8>, u32)> {
        let file = self.files.get_mut(piece)?;
        file.has_rotted &= self.is_read_only;
        let verified = seal::verify(piece, &file.content, || self.manifest.checksum(piece));
        let (stamp, content) = (file.stamp, file.content.clone());
        let result = match verified {
            Ok(checksum) => Change::Verified { checksum, stamp },
            Err(_) => Change::Damaged { stamp },
        };
        if self.manifest.is_changed_by(piece, result) {
            self.note(piece, result);
        }
        Some((content, verified.ok()?))
    }

    /// Verifies and stores another origin's file. Returns whether that worked.
    pub(crate) fn put_copy(&mut self, piece: Piece, content: Vec<u8>, stored_ms: u64) -> bool {
        let verified = seal::verify(&piece, &content, || self.manifest.checksum(&piece));
        let checksum = verified.ok().filter(|_| self.takes_files());
        if checksum.is_some() {
            self.put(piece, content, stored_ms, checksum);
        }
        checksum.is_some()
    }

    /// The Raft log in the seal of a file.
    pub(crate) fn sealed_by(&self, key: &StreamKey, piece: &Piece) -> Option<u64> {
        Seal::read(&self.files.get(piece)?.content)?.log_of(key)
    }

    pub(crate) fn owner(&self, key: &StreamKey, piece: &Piece) -> Owner {
        let neighbours: &[u64] = if self.is_shared { &[NEIGHBOUR] } else { &[] };
        Owner::of(self.sealed_by(key, piece), THIS, neighbours)
    }
}
