//! Reads an archive by ranges:
//!
//! 1. [`check_head`] with its first [`HEAD_BYTES`].
//! 2. [`tail`] with its last [`TAIL_BYTES`] gives the extent of the manifest.
//! 3. The [`content`] of that extent is the [`manifest`], and that of the manifest's extents are the [`items`].

use std::ops::Range;

use crate::{ENTRY_BYTES_MAX, Error, Extent, FORMAT, Id, Item, Manifest, write};

/// Bytes of the first entry.
pub const HEAD_BYTES: u64 = 1024;

/// Bytes of the last entry, with the end of the tar archive.
pub const TAIL_BYTES: u64 = 2048;

/// Checks that a file is an archive of a known format.
///
/// # Errors
/// It is not.
pub fn check_head(head: &[u8]) -> Result<(), Error> {
    let format = || {
        let text = std::str::from_utf8(&head[content_range(head)?]).ok()?;
        text.strip_prefix("format ")?.trim_end().parse().ok()
    };
    match format().filter(|_| head.starts_with(write::HEAD.as_bytes())) {
        Some(format) if format > FORMAT => Err(Error::Newer(format)),
        Some(format @ 1..) if write::head(format).is_ok_and(|own| own == head) => Ok(()),
        Some(_) | None => Err(Error::Foreign),
    }
}

/// The extent of the manifest, from the last bytes of a file of `length` bytes. It has the ID of the archive.
///
/// # Errors
/// The file is not whole.
pub fn tail(tail: &[u8], length: u64) -> Result<Extent, Error> {
    let extent = content_range(tail).and_then(|range| serde_json::from_slice(&tail[range]).ok());
    let is_last = |it: &Extent| it.offset.checked_add(it.bytes) == length.checked_sub(TAIL_BYTES);
    let is_exact = |it: &Extent| write::tail(it).is_ok_and(|bytes| bytes == tail);
    extent
        .filter(is_last)
        .filter(is_exact)
        .ok_or(Error::Truncated)
}

/// The bytes to read for an extent, in an archive of `length` bytes.
///
/// # Errors
/// The extent is outside the archive, or too long to be kept in memory.
pub fn range(extent: &Extent, length: u64) -> Result<Range<u64>, Error> {
    let end = extent.offset.checked_add(extent.bytes);
    let end = end.filter(|end| *end <= length && (1..=ENTRY_BYTES_MAX).contains(&extent.bytes));
    end.map(|end| extent.offset..end)
        .ok_or(Error::Invalid("an entry is outside of it, or too long"))
}

/// Verifies the bytes of an extent, and returns where the content of its entry is in them.
///
/// # Errors
/// They are damaged.
pub fn content(extent: &Extent, bytes: &[u8]) -> Result<Range<usize>, Error> {
    if bytes.len() as u64 != extent.bytes || crc32c::crc32c(bytes) != extent.crc {
        return Err(Error::Damaged(*extent));
    }
    content_range(bytes).ok_or(Error::Invalid("an entry is no file"))
}

/// Parses the manifest of the archive whose [`tail`] has this ID.
///
/// # Errors
/// It is malformed, or the name of a base leads to another folder.
pub fn manifest(content: &[u8], id: Id) -> Result<Manifest, Error> {
    let manifest: Manifest =
        serde_json::from_slice(content).map_err(|_| Error::Invalid("its manifest is malformed"))?;
    if manifest.id != id {
        return Err(Error::Truncated);
    }
    let is_path = |name: &str| ["", ".", ".."].contains(&name) || name.contains(['/', '\0']);
    match manifest.bases.iter().any(|base| is_path(&base.name)) {
        true => Err(Error::Invalid("the name of a base is a path")),
        false => Ok(manifest),
    }
}

/// Parses a part of the index.
///
/// # Errors
/// It is malformed, or has an invalid name.
pub fn items(content: &[u8]) -> Result<Vec<Item>, Error> {
    let items = serde_json::Deserializer::from_slice(content).into_iter();
    let items: Result<_, _> = items.collect();
    items.map_err(|_| Error::Invalid("its index is malformed, or has a path that is not allowed"))
}

/// The content of the first tar entry, if that is a whole regular file.
fn content_range(bytes: &[u8]) -> Option<Range<usize>> {
    let mut archive = tar::Archive::new(bytes);
    let entry = archive.entries().ok()?.next()?.ok()?;
    let start = usize::try_from(entry.raw_file_position()).ok()?;
    let end = start.checked_add(usize::try_from(entry.size()).ok()?)?;
    (entry.header().entry_type().is_file() && end <= bytes.len()).then_some(start..end)
}
