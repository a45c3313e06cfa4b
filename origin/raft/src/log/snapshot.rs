//! Snapshots of the ledger in files.
//!
//! ```text
//!   file = "SELVAGE SNAP 1\n\0"  instance u64  index u64  term u64  length u64  data  crc32c u32
//! ```
//!
//! A file gets its final name when it is complete and on disk, so an invalid file with such a name
//! was damaged later. A snapshot may have a gigabyte, so it is written and read in pieces, and
//! synced while it is written: other writers wait for each sync.

use std::io;

use bytes::{Bytes, BytesMut};
use crc32c::{crc32c, crc32c_append, crc32c_combine};

use super::disk::{Disk, DiskFile, write_all};
use super::{Contents, Error, Found, Snapshot};

const MAGIC: &[u8; 16] = b"SELVAGE SNAP 1\n\0";
const HEAD_BYTES: usize = 16 + 8 * 4;
const CRC_BYTES: usize = 4;
const SUFFIX: &str = ".snapshot";

/// How many are kept: if the newest is damaged, the one before it and the log serve.
pub(super) const KEPT: usize = 2;

/// Temporary names: of a snapshot of this origin, and of one from another origin.
pub(super) const OWN: &str = "unfinished.snapshot-part";
pub(super) const ARRIVED: &str = "arrived.snapshot-part";

/// Bytes between two syncs. The log shares the disk: a sync of its own waits for that many at most.
const SYNC_BYTES: usize = 2 << 20;

/// Bytes that are read at once.
const PIECE_BYTES: usize = 256 << 10;

fn name((index, term): (u64, u64)) -> String {
    format!("{index:016x}-{term:016x}{SUFFIX}")
}

/// Index and term by the file's name.
fn parse(name: &str) -> Option<(u64, u64)> {
    let (index, term) = name.strip_suffix(SUFFIX)?.split_once('-')?;
    let number = |text: &str| {
        (text.len() == 16)
            .then(|| u64::from_str_radix(text, 16).ok())
            .flatten()
    };
    Some((number(index)?, number(term)?))
}

/// The existing snapshots, newest first.
pub(super) fn list(names: &[String]) -> Vec<(u64, u64)> {
    let mut found: Vec<_> = names.iter().filter_map(|name| parse(name)).collect();
    found.sort_unstable_by(|a, b| b.cmp(a));
    found
}

/// The number of bytes of a snapshot, and their CRC-32C. `step` is called after each piece, and may
/// end it.
///
/// # Errors
/// That of `step`.
pub fn measure(
    data: &dyn Contents,
    step: &mut dyn FnMut() -> io::Result<()>,
) -> io::Result<(u64, u32)> {
    let (mut bytes, mut crc) = (0, 0);
    data.write(&mut |piece| {
        bytes += piece.len() as u64;
        crc = crc32c_append(crc, piece);
        step()
    })?;
    Ok((bytes, crc))
}

fn head(instance: u64, (index, term): (u64, u64), bytes: u64) -> Vec<u8> {
    let mut head = Vec::with_capacity(HEAD_BYTES);
    head.extend_from_slice(MAGIC);
    for number in [instance, index, term, bytes] {
        head.extend_from_slice(&number.to_le_bytes());
    }
    head
}

/// Writes a state into a new file, on the disk when it returns. `step` is called whenever some of
/// it is measured or on the disk, and may end it.
pub(super) fn write(
    file: &mut dyn DiskFile,
    instance: u64,
    snapshot: &Snapshot,
    step: &mut dyn FnMut() -> io::Result<()>,
) -> io::Result<()> {
    let data = snapshot.data.as_ref();
    let (bytes, of_data) = measure(data, step)?;
    let head = head(instance, (snapshot.index, snapshot.term), bytes);
    let crc = crc32c_combine(
        crc32c(&head),
        of_data,
        usize::try_from(bytes).unwrap_or(usize::MAX),
    );
    write_all(file, &head)?;
    let mut unsynced = 0;
    data.write(&mut |piece| {
        for part in piece.chunks(SYNC_BYTES) {
            write_all(file, part)?;
            unsynced += part.len();
            if unsynced >= SYNC_BYTES {
                unsynced = 0;
                file.sync()?;
                step()?;
            }
        }
        Ok(())
    })?;
    write_all(file, &crc.to_le_bytes())?;
    file.sync()
}

/// Gives a complete snapshot its final name.
pub(super) fn publish(disk: &mut dyn Disk, part: &str, at: (u64, u64)) -> Result<(), Error> {
    let name = name(at);
    disk.rename(part, &name)
        .and_then(|()| disk.sync_dir())
        .map_err(|source| Error::io("name the snapshot", &name, source))
}

/// Whether the file contains what was written.
pub(super) fn verify(disk: &dyn Disk, instance: u64, at: (u64, u64)) -> Result<(), Error> {
    let name = name(at);
    let broken = |offset, what| Error::Broken {
        file: name.clone(),
        offset,
        what,
    };
    let failed = |source| Error::io("read the snapshot", &name, source);
    let mut file = disk.open(&name).map_err(failed)?;
    let mut begin = Vec::<u8>::with_capacity(HEAD_BYTES);
    let (mut total, mut crc) = (0, 0);
    // The checksum at the end does not include itself.
    let mut ahead = BytesMut::new();
    while let Some(piece) = next(file.as_mut()).map_err(failed)? {
        total += piece.len() as u64;
        ahead.extend_from_slice(&piece);
        let said = ahead.split_to(ahead.len().saturating_sub(CRC_BYTES));
        let missing = HEAD_BYTES - begin.len();
        begin.extend(said.iter().take(missing));
        crc = crc32c_append(crc, &said);
    }
    let Some(bytes) = total.checked_sub((HEAD_BYTES + CRC_BYTES) as u64) else {
        return Err(broken(total, "it ends too early"));
    };
    if ahead != crc.to_le_bytes()[..] {
        return Err(broken(0, "its checksum is wrong"));
    }
    if begin != head(instance, at, bytes) {
        return Err(broken(0, "it belongs to another folder or version"));
    }
    Ok(())
}

fn next(file: &mut dyn io::Read) -> io::Result<Option<Bytes>> {
    let mut piece = vec![0; PIECE_BYTES];
    loop {
        match file.read(&mut piece) {
            Ok(0) => return Ok(None),
            Ok(len) => {
                piece.truncate(len);
                return Ok(Some(piece.into()));
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

/// The data of a file that was verified, in pieces.
pub struct Pieces {
    name: String,
    file: Box<dyn io::Read + Send>,
    left: u64,
}

impl Pieces {
    pub(super) fn open(disk: &dyn Disk, found: Found) -> Result<Self, Error> {
        let name = name((found.index, found.term));
        let mut head = [0; HEAD_BYTES];
        let file = disk.open(&name).and_then(|mut file| {
            file.read_exact(&mut head)?;
            Ok(file)
        });
        let file = file.map_err(|source| Error::io("read the snapshot", &name, source))?;
        let left = head.last_chunk().copied().unwrap_or_default();
        Ok(Self {
            name,
            file,
            left: u64::from_le_bytes(left),
        })
    }
}

impl Iterator for Pieces {
    type Item = Result<Bytes, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.left == 0 {
            return None;
        }
        match next(self.file.as_mut()) {
            Ok(piece) => piece.map(|mut piece| {
                piece.truncate(usize::try_from(self.left).unwrap_or(usize::MAX));
                self.left -= piece.len() as u64;
                Ok(piece)
            }),
            Err(source) => Some(Err(Error::io("read the snapshot", &self.name, source))),
        }
    }
}

/// The files to remove so that the newest [`KEPT`] snapshots stay, or only the newest, and the
/// oldest that stays.
pub(super) fn obsolete(
    disk: &dyn Disk,
    newest_only: bool,
) -> Result<(Vec<String>, Option<u64>), Error> {
    let names = disk
        .names()
        .map_err(|source| Error::io("list", "the folder", source))?;
    let found = list(&names);
    let keep = if newest_only { 1 } else { KEPT };
    let obsolete = found.iter().skip(keep).copied().map(name);
    let oldest = found.iter().take(keep).next_back().map(|kept| kept.0);
    Ok((obsolete.collect(), oldest))
}

/// Renames a damaged file, so that it is not read again but can be examined.
pub(super) fn set_aside(disk: &mut dyn Disk, at: (u64, u64)) -> Result<(), Error> {
    let name = name(at);
    disk.rename(&name, &format!("{name}.damaged"))
        .and_then(|()| disk.sync_dir())
        .map_err(|source| Error::io("set aside", &name, source))
}
