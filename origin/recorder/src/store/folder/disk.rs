//! The files behind the [index](recording::index) of one recording.

use std::fs;
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};

use recording::Segment;
use recording::index::{Disk, Mark};
use recording::manifest::File;

use super::manifests::{file, stamp};
use super::{is_absent, remove_if_unfinished, segment};
use crate::capture::storing::TIDY_AFTER;

#[derive(Debug)]
pub(super) struct Paths {
    pub(super) recording: PathBuf,
    pub(super) manifest: PathBuf,
    pub(super) index: PathBuf,
}

impl Paths {
    fn open(&self, name: &str, options: &mut fs::OpenOptions) -> io::Result<fs::File> {
        options.create(true).open(self.index.join(name))
    }

    fn manifest_from(&self, offset: u64) -> io::Result<fs::File> {
        let mut manifest = fs::File::open(&self.manifest)?;
        manifest.seek(SeekFrom::Start(offset))?;
        Ok(manifest)
    }
}

/// 0 if nothing is at the path.
fn measure(path: &Path, of: fn(&fs::Metadata) -> u64) -> io::Result<u64> {
    match fs::metadata(path) {
        Err(error) if is_absent(&error) => Ok(0),
        about => Ok(of(&about?)),
    }
}

impl Disk for Paths {
    fn mark(&self) -> io::Result<Mark> {
        Ok(Mark {
            folder: measure(&self.recording, stamp)?,
            manifest: measure(&self.manifest, fs::Metadata::len)?,
        })
    }

    fn file(&self, segment: &Segment) -> Option<File> {
        file(*segment, &self.recording.join(segment.to_string()))
    }

    fn list(&self, visit: &mut dyn FnMut(Segment) -> io::Result<()>) -> io::Result<Vec<String>> {
        let mut folders = Vec::new();
        let entries = match fs::read_dir(&self.recording) {
            Err(error) if is_absent(&error) => return Ok(folders),
            entries => entries?,
        };
        for entry in entries {
            let entry = entry?;
            match segment(&entry) {
                Some(segment) => visit(segment)?,
                None if entry.file_type().is_ok_and(|it| it.is_dir()) => {
                    folders.extend(entry.file_name().into_string());
                }
                // Nothing else reads all names of this folder.
                None => remove_if_unfinished(&entry, TIDY_AFTER),
            }
        }
        Ok(folders)
    }

    fn lines(
        &self,
        bytes: Range<u64>,
        visit: &mut dyn FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        if bytes.is_empty() {
            return Ok(());
        }
        let text = self
            .manifest_from(bytes.start)?
            .take(bytes.end - bytes.start);
        BufReader::new(text)
            .split(b'\n')
            .try_for_each(|line| visit(&line?))
    }

    fn replace_manifest(&self, bytes: u64, name: &str) -> io::Result<()> {
        let mut shorter = self.open(name, fs::File::options().append(true))?;
        io::copy(&mut self.manifest_from(bytes)?, &mut shorter)?;
        shorter.sync_data()?;
        fs::rename(self.index.join(name), &self.manifest)
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        fs::read(self.index.join(name))
    }

    /// The file is never empty in between, so a killed process leaves the old mark or the new one.
    fn write(&self, name: &str, data: &[u8]) -> io::Result<()> {
        let mut file = self.open(name, fs::File::options().write(true))?;
        file.write_all(data)?;
        file.set_len(data.len() as u64)
    }

    fn append(&self, name: &str, data: &[u8]) -> io::Result<()> {
        self.open(name, fs::File::options().append(true))?
            .write_all(data)
    }

    fn retain(&self, is_needed: &dyn Fn(&str) -> bool) {
        for entry in fs::read_dir(&self.index).into_iter().flatten().flatten() {
            if !entry.file_name().to_str().is_some_and(is_needed) {
                let _ = fs::remove_file(entry.path());
            }
        }
    }
}
