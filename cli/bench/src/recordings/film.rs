//! A recording of the synthetic stream, as an origin would have written it.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use flv::file::Tag;
use recording::{Finished, Importer};
use rustix::fs::Advice;

use crate::stream::{Due, Synthetic};

/// The files of a recording.
pub(super) struct Film {
    folder: PathBuf,
    pub(super) bytes: u64,
    pub(super) segments: usize,
}

impl Film {
    /// Writes a recording of this length, as the segments of the stream `live/NAME`.
    pub(super) fn write(
        recordings: &Path,
        name: &str,
        seconds: u64,
        bits_per_second: u64,
    ) -> io::Result<Self> {
        let folder = recordings.join("live/_definst_").join(name);
        fs::create_dir_all(&folder)?;
        let mut film = Self {
            folder,
            bytes: 0,
            segments: 0,
        };
        let began_ms = crate::wall_micros() / 1_000 - seconds * 1_000;
        let mut importer = Importer::new(began_ms);
        for (kind, payload) in Synthetic::configs() {
            let type_id = kind.type_id();
            let time = 0;
            let config = Tag {
                type_id,
                time,
                payload,
            };
            film.store(importer.push(config))?;
        }
        let mut stream = Synthetic::new(bits_per_second);
        loop {
            let due = stream.next();
            if due.at_micros >= seconds * 1_000_000 {
                film.store(importer.end())?;
                return Ok(film);
            }
            film.store(importer.push(tag(&due)))?;
        }
    }

    fn store(&mut self, segments: impl IntoIterator<Item = Finished>) -> io::Result<()> {
        for Finished { segment, data } in segments {
            let mut file = File::create(self.folder.join(segment.to_string()))?;
            file.write_all(&data.concat())?;
            // Only what is on the disk can be forgotten.
            file.sync_data()?;
            self.bytes += segment.bytes;
            self.segments += 1;
        }
        Ok(())
    }

    /// Has the kernel read the files from the disk again.
    pub(super) fn forget(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.folder)? {
            let file = File::open(entry?.path())?;
            rustix::fs::fadvise(&file, 0, None, Advice::DontNeed)?;
        }
        Ok(())
    }
}

fn tag(due: &Due) -> Tag {
    Tag {
        type_id: due.kind.type_id(),
        time: due.time(),
        payload: due.payload(due.at_micros),
    }
}
