//! A recording of the synthetic stream.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};

use flv::file::Writer;
use rustix::fs::Advice;

use crate::stream::Synthetic;

/// The files of a recording.
pub(super) struct Film {
    segments: Vec<PathBuf>,
    pub(super) bytes: u64,
}

/// Writes an FLV file of this length.
pub(super) fn write(path: &Path, seconds: u64, bits_per_second: u64) -> io::Result<()> {
    let mut file = BufWriter::new(File::create(path)?);
    file.write_all(&Writer::header(true, true))?;
    let mut stream = Synthetic::new(bits_per_second);
    let frames = std::iter::repeat_with(|| stream.next())
        .take_while(|due| due.at_micros < seconds * 1_000_000)
        .map(|due| (due.kind, due.time(), due.payload(due.at_micros)));
    let configs = Synthetic::configs().into_iter();
    for (kind, time, payload) in configs
        .map(|(kind, payload)| (kind, 0, payload))
        .chain(frames)
    {
        file.write_all(&Writer::tag(kind.type_id(), time, &payload).map_err(io::Error::other)?)?;
    }
    file.flush()
}

impl Film {
    /// The recording of the stream `live/NAME` in an origin's folder.
    pub(super) fn find(recordings: &Path, name: &str) -> io::Result<Self> {
        let (mut segments, mut bytes) = (Vec::new(), 0);
        for entry in fs::read_dir(recordings.join("live/_definst_").join(name))? {
            let path = entry?.path();
            if path.extension().is_some_and(|ending| ending == "flv") {
                bytes += path.metadata()?.len();
                segments.push(path);
            }
        }
        Ok(Self { segments, bytes })
    }

    pub(super) const fn segments(&self) -> usize {
        self.segments.len()
    }

    /// Has the kernel read the files from the disk again.
    pub(super) fn forget(&self) -> io::Result<()> {
        for path in &self.segments {
            rustix::fs::fadvise(&File::open(path)?, 0, None, Advice::DontNeed)?;
        }
        Ok(())
    }
}
