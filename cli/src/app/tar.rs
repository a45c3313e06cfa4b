//! Reads a tar archive as a stream: ustar, with the long names of GNU and pax. Nothing is written to a disk.

use std::io::{self, Read};

const BLOCK: usize = 512;

/// Bytes of a long name, or of the pax records of one entry.
const EXTENSION_MAX: u64 = 1 << 20;

/// An entry that is no folder.
pub(super) enum Entry<'a> {
    /// A file, with its content.
    File(&'a mut dyn Read),
    /// A link, a device or a sparse file.
    Other,
}

/// Calls `visit` with the path of each entry.
pub(super) fn read(
    mut input: impl Read,
    mut visit: impl FnMut(&str, Entry<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let mut long_name = None;
    loop {
        let mut header = [0; BLOCK];
        input.read_exact(&mut header).map_err(|error| {
            match error.kind() == io::ErrorKind::UnexpectedEof {
                true => incomplete(),
                false => error,
            }
        })?;
        if header == [0; BLOCK] {
            // The writer of a pipe fails if its padding is not read.
            return io::copy(&mut input.take(EXTENSION_MAX), &mut io::sink()).map(drop);
        }
        let size = size_of_entry(&header).ok_or_else(|| {
            io::Error::other("this is no tar archive, or a compressed or damaged one")
        })?;
        let mut content = input.by_ref().take(size);
        match header[156] {
            kind @ (b'L' | b'x') => {
                if size > EXTENSION_MAX {
                    return Err(io::Error::other("a header of the archive is too large"));
                }
                let mut bytes = Vec::new();
                content.read_to_end(&mut bytes)?;
                long_name = match kind {
                    b'L' => Some(text(&bytes)),
                    _ => pax_path(&bytes).or(long_name),
                };
            }
            // The long target of a link, and records for all entries.
            b'K' | b'g' => {}
            kind => {
                let path = long_name.take().unwrap_or_else(|| path_of(&header));
                match kind {
                    b'5' => {}
                    0 | b'0' | b'7' => visit(&path, Entry::File(&mut content))?,
                    _ => visit(&path, Entry::Other)?,
                }
            }
        }
        let rest = content.limit() + (size.next_multiple_of(BLOCK as u64) - size);
        if io::copy(&mut input.by_ref().take(rest), &mut io::sink())? < rest {
            return Err(incomplete());
        }
    }
}

fn incomplete() -> io::Error {
    io::Error::other("the tar archive is empty, compressed or incomplete; kubectl exec needs -i")
}

/// The size in a header with the right checksum.
fn size_of_entry(header: &[u8; BLOCK]) -> Option<u64> {
    let octal = |field: &[u8]| u64::from_str_radix(text(field).trim(), 8).ok();
    let sum = |bytes: &[u8]| bytes.iter().copied().map(u64::from).sum::<u64>();
    // The checksum's own field counts as spaces.
    let checksum = sum(header) - sum(&header[148..156]) + sum(&[b' '; 8]);
    (octal(&header[148..156])? == checksum).then(|| octal(&header[124..136]))?
}

fn path_of(header: &[u8; BLOCK]) -> String {
    let name = text(&header[..100]);
    // GNU's format has other fields in the place of the prefix.
    match &header[257..263] == b"ustar\0" && header[345] != 0 {
        true => format!("{}/{name}", text(&header[345..500])),
        false => name,
    }
}

/// The path among records of the form `LENGTH KEY=VALUE\n`.
fn pax_path(mut records: &[u8]) -> Option<String> {
    loop {
        let space = records.iter().position(|byte| *byte == b' ')?;
        let length = text(records.get(..space)?).parse().ok()?;
        let (record, rest) = records.split_at_checked(length)?;
        if let Some(path) = record.get(space + 1..)?.strip_prefix(b"path=") {
            return path.strip_suffix(b"\n").map(text);
        }
        records = rest;
    }
}

/// The text before the first zero.
fn text(field: &[u8]) -> String {
    let used = field.split(|byte| *byte == 0).next().unwrap_or_default();
    String::from_utf8_lossy(used).into_owned()
}
