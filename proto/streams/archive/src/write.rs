//! Writes an archive.

use std::collections::BTreeSet;
use std::io;

use crate::{Extent, FORMAT, Id, Item, Manifest, Name};

/// The name of the first entry.
pub(crate) const HEAD: &str = "selvage-backup";

/// A part of the index ends after this many bytes, so that neither a writer nor a reader holds all of it.
const INDEX_PART_BYTES: usize = 1 << 20;

/// Makes the bytes of an archive. [Take](Self::take) them after each call.
#[derive(Debug)]
pub struct Writer {
    id: Id,
    /// The date of the entries: seconds since 1970.
    time: u64,
    output: Vec<u8>,
    /// Bytes that were taken.
    taken: u64,
    lines: Vec<u8>,
    index: Vec<Extent>,
    /// The archives that have listed items.
    used: BTreeSet<Id>,
}

impl Writer {
    /// Begins an archive at `time`: seconds since 1970.
    ///
    /// # Errors
    /// None that depend on the arguments.
    pub fn new(id: Id, time: u64) -> io::Result<Self> {
        Ok(Self {
            id,
            time,
            output: head(FORMAT)?,
            taken: 0,
            lines: Vec::new(),
            index: Vec::new(),
            used: BTreeSet::new(),
        })
    }

    /// Writes an entry. It belongs to the backup only once it is [listed](Self::list).
    ///
    /// # Errors
    /// A reader would refuse the name.
    pub fn append(&mut self, name: &Name, content: &[u8]) -> io::Result<Extent> {
        let path = name.to_string();
        Name::try_from(path.clone()).map_err(|why| io::Error::other(format!("{path:?}: {why}")))?;
        self.entry(&path, content)
    }

    /// Adds an entry of this archive, or of an earlier one, to the backup.
    ///
    /// # Errors
    /// None that depend on the arguments.
    pub fn list(&mut self, item: &Item) -> io::Result<()> {
        self.used.insert(item.extent.archive);
        serde_json::to_writer(&mut self.lines, item)?;
        self.lines.push(b'\n');
        if self.lines.len() >= INDEX_PART_BYTES {
            self.end_index_part()?;
        }
        Ok(())
    }

    /// Ends the archive. Of the manifest's bases, it keeps those that have a listed item.
    ///
    /// # Errors
    /// None that depend on the arguments.
    pub fn finish(&mut self, manifest: &mut Manifest) -> io::Result<()> {
        self.end_index_part()?;
        (manifest.id, manifest.index) = (self.id, std::mem::take(&mut self.index));
        manifest.bases.retain(|base| self.used.contains(&base.id));
        let extent = self.entry("manifest.json", &serde_json::to_vec(manifest)?)?;
        self.output.extend(tail(&extent)?);
        Ok(())
    }

    /// The bytes since the last call.
    pub fn take(&mut self) -> Vec<u8> {
        self.taken += self.output.len() as u64;
        std::mem::take(&mut self.output)
    }

    /// The length of the archive so far.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.taken + self.output.len() as u64
    }

    fn end_index_part(&mut self) -> io::Result<()> {
        let (path, lines) = (
            format!("index/{}", self.index.len()),
            std::mem::take(&mut self.lines),
        );
        let extent = self.entry(&path, &lines)?;
        self.index.push(extent);
        Ok(())
    }

    fn entry(&mut self, path: &str, content: &[u8]) -> io::Result<Extent> {
        let bytes = entry(path, self.time, content)?;
        let extent = Extent {
            archive: self.id,
            offset: self.bytes(),
            bytes: bytes.len() as u64,
            crc: crc32c::crc32c(&bytes),
        };
        self.output.extend(bytes);
        Ok(extent)
    }
}

/// The first bytes of every archive of a format.
pub(crate) fn head(format: u32) -> io::Result<Vec<u8>> {
    entry(HEAD, 0, format!("format {format}\n").as_bytes())
}

/// The last bytes of an archive: the entry `end`, and the two empty blocks of tar.
pub(crate) fn tail(manifest: &Extent) -> io::Result<Vec<u8>> {
    let mut bytes = entry("end", 0, &serde_json::to_vec(manifest)?)?;
    bytes.extend([0; 1024]);
    Ok(bytes)
}

pub(crate) fn entry(path: &str, time: u64, content: &[u8]) -> io::Result<Vec<u8>> {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::Regular);
    header.set_mode(0o600);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(time);
    header.set_size(content.len() as u64);
    let mut builder = tar::Builder::new(Vec::with_capacity(content.len() + 2048));
    builder.append_data(&mut header, path, content)?;
    // The builder would add the end of an archive.
    Ok(std::mem::take(builder.get_mut()))
}
