//! Reads a tar archive as a stream. Nothing is written to a disk.
//!
//! The `tar` crate accepts an archive that ends between two entries, and reads long names of any size into memory.
//! [`Guarded`] refuses both.

use std::cell::Cell;
use std::io::{self, Read};

use tar::EntryType;

/// Bytes of the headers of one entry, with its long name or pax records.
const HEADERS_MAX: u64 = 1 << 20;

/// An entry that is no folder.
pub(super) enum Entry<'a> {
    /// A file, with its content.
    File(&'a mut dyn Read),
    /// A symbolic link. The archive does not say whether its target is a file or a folder.
    Symlink,
    /// A hard link, a device or a sparse file.
    Other,
}

/// Calls `visit` with the path of each entry.
pub(super) fn read(
    input: impl Read,
    mut visit: impl FnMut(&str, Entry<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let allowance = Cell::new(HEADERS_MAX);
    let mut archive = tar::Archive::new(Guarded {
        input,
        allowance: &allowance,
    });
    for entry in archive.entries()? {
        let mut entry = entry.map_err(without_content)?;
        allowance.set(entry.size().saturating_add(HEADERS_MAX));
        let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        let kind = entry.header().entry_type();
        if matches!(kind, EntryType::Regular | EntryType::Continuous) {
            visit(&path, Entry::File(&mut entry))?;
        } else if kind == EntryType::Symlink {
            visit(&path, Entry::Symlink)?;
        } else if !matches!(kind, EntryType::Directory | EntryType::XGlobalHeader) {
            visit(&path, Entry::Other)?;
        }
    }
    // The crate stops at the first block of zeros, which may be a damaged header. Reading on also keeps the writer of a pipe
    // from failing.
    let mut padding = Vec::new();
    let mut rest = archive.into_inner().input.take(HEADERS_MAX);
    rest.read_to_end(&mut padding)?;
    match padding.iter().all(|byte| *byte == 0) {
        true => Ok(()),
        false => Err(io::Error::other(
            "the tar archive is damaged: it has data after its end",
        )),
    }
}

/// The crate's own errors quote the bytes that it could not parse.
fn without_content(error: io::Error) -> io::Error {
    match error.kind() == io::ErrorKind::Other {
        true => io::Error::other("this is no tar archive, or a compressed or damaged one"),
        false => error,
    }
}

/// A reader that fails at the end of its input, and after `allowance` bytes. A whole archive has an end marker before that.
struct Guarded<'a, R> {
    input: R,
    allowance: &'a Cell<u64>,
}

impl<R: Read> Read for Guarded<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let refusal = |why| io::Error::new(io::ErrorKind::InvalidData, why);
        let count = self.input.read(buffer)?;
        if count == 0 && !buffer.is_empty() {
            let why = "the tar archive is empty, compressed or incomplete; kubectl exec needs -i";
            return Err(refusal(why));
        }
        let left = self.allowance.get().checked_sub(count as u64);
        let left = left.ok_or_else(|| refusal("a header of the archive is too large"))?;
        self.allowance.set(left);
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endless_name_is_refused_before_it_fills_the_memory() {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(EntryType::GNULongName);
        header.set_size(1 << 40);
        header.set_cksum();
        let endless = header.as_bytes().chain(io::repeat(b'a'));
        let error = read(endless, |_, _| Ok(())).unwrap_err();
        assert!(error.to_string().contains("too large"), "{error}");
    }
}
