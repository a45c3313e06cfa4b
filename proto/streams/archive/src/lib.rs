//! The file format of backups, without I/O: a tar archive that is written in one pass and read by ranges.
//!
//! | entry | content |
//! |---|---|
//! | `selvage-backup` | the number of the format; always first |
//! | `recordings/…`, `state/N`, `files/N/…` | the data; see [`Name`] and [`Seal`] |
//! | `index/N` | a line for each [`Item`] of the backup |
//! | `manifest.json` | the [`Manifest`], with the extents of the index |
//! | `end` | the extent of the manifest; always last |
//!
//! Each reference is an [`Extent`] with a checksum, so a reader that begins at the end verifies all that it uses. An item of
//! an incremental backup has its extent in an earlier archive. An entry that no index lists, such as a segment that was deleted
//! while the backup ran, is no part of the backup.
//!
//! Readers take names from the index, where they are validated, and never from tar headers.

#![forbid(unsafe_code)]

#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod name;
pub mod read;
#[cfg(test)]
mod tests;
mod write;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

pub use self::name::Name;
pub use self::write::Writer;

/// The format that this release writes, and the newest one that it reads.
pub const FORMAT: u32 = 2;

/// Bytes of an entry with its headers. The largest is a recording segment.
pub const ENTRY_BYTES_MAX: u64 = recording::limits::FILE_BYTES_MAX + (1 << 20);

/// Identifies an archive, whatever its file is called. It is random.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Id(pub u64);

/// Where a tar entry is, with its headers and its padding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extent {
    /// The archive that has the entry.
    pub archive: Id,
    /// Its first byte.
    pub offset: u64,
    /// Its length.
    pub bytes: u64,
    /// CRC-32C of these bytes.
    pub crc: u32,
}

/// A line of the index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    /// What the entry contains.
    pub name: Name,
    /// Where the entry is.
    pub extent: Extent,
}

/// Describes a backup. Its texts may have any characters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// Its archive. [`Writer::finish`] sets it.
    pub id: Id,
    /// The release of the origin that gave the state.
    pub version: String,
    /// When the state was taken: seconds since 1970.
    pub time: u64,
    /// Whether recording segments were backed up.
    pub has_media: bool,
    /// The earlier archives that have items of this backup.
    pub bases: Vec<Base>,
    /// What belongs into the backup and could not be read.
    pub missing: Omissions,
    /// The origins that did not answer. The backup may lack what only they have.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub silent: BTreeSet<String>,
    /// `None` in format 1, which has all entries in clear.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seal: Option<Seal>,
    /// The parts of the index. [`Writer::finish`] sets them.
    pub index: Vec<Extent>,
}

/// How the key for the [secret](Name::is_secret) entries is made from the admin token. Texts are hexadecimal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seal {
    /// The salt of PBKDF2.
    pub salt: String,
    /// The rounds of PBKDF2.
    pub rounds: u32,
    /// An empty entry without a name, sealed. It shows whether a token is right before any media is read.
    pub check: String,
}

/// An earlier archive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Base {
    /// Identifies it.
    pub id: Id,
    /// The name that its file had, without a folder.
    pub name: String,
}

/// What a backup or a restore lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Omissions {
    /// How many there are.
    pub count: u64,
    /// The first [`Self::LISTED_MAX`] of them, each with its cause.
    pub first: Vec<String>,
}

impl Omissions {
    /// Bounds the manifest and the output of commands.
    pub const LISTED_MAX: usize = 1_000;

    /// Adds one.
    pub fn push(&mut self, text: String) {
        self.count = self.count.saturating_add(1);
        if self.first.len() < Self::LISTED_MAX {
            self.first.push(text);
        }
    }
}

/// Why an archive cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The file does not begin as a backup does.
    #[error("this is no backup of Selvage, or its beginning is damaged")]
    Foreign,
    /// A later release has written it.
    #[error(
        "the backup has format {0}, and this release reads format {FORMAT}: use a later release"
    )]
    Newer(u32),
    /// The file does not end as a backup does.
    #[error("the backup is truncated, or its end is damaged")]
    Truncated,
    /// An entry does not have its checksum.
    #[error("the backup is damaged between byte {} and byte {}", .0.offset, .0.offset.saturating_add(.0.bytes))]
    Damaged(Extent),
    /// The checksums are right, but no release writes this content.
    #[error("the backup is invalid: {0}")]
    Invalid(&'static str),
}
