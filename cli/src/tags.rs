//! Reads the tags of an FLV file that may be damaged, truncated or of another format.

use std::collections::VecDeque;
use std::io::{Read as _, Seek as _};
use std::path::{Path, PathBuf};

use bytes::BytesMut;
use flv::Error;
use flv::file::{Damage, Gap, Piece, Repairer, Tag};

use cli_exit::Failure;

/// Bytes per read.
const CHUNK: usize = 64 * 1024;

/// Damaged parts with a message of their own; the others are only counted.
const NAMED_MAX: usize = 10;

/// The tags of a file, read in pieces.
pub(crate) struct Tags {
    path: PathBuf,
    file: std::fs::File,
    reader: Repairer,
    input: BytesMut,
    chunk: Vec<u8>,
    /// `input` has the last bytes of the file.
    is_over: bool,
    /// The first tag, which proves that the file has content.
    first: Option<Tag>,
    /// The time of the last tag.
    time: u32,
    damaged: usize,
    warnings: VecDeque<String>,
    /// The file is being repeated, so its damage was already reported.
    is_known: bool,
}

impl Tags {
    /// Opens a file with at least one tag.
    pub(crate) fn open(path: &Path) -> Result<Self, Failure> {
        let file =
            std::fs::File::open(path).map_err(|source| Failure::file(path.display(), source))?;
        let mut this = Self {
            path: path.to_owned(),
            file,
            reader: Repairer::new(),
            input: BytesMut::new(),
            chunk: vec![0; CHUNK],
            is_over: false,
            first: None,
            time: 0,
            damaged: 0,
            warnings: VecDeque::new(),
            is_known: false,
        };
        this.first = this.read()?;
        match (&this.first, this.damaged) {
            (Some(_), _) => Ok(this),
            (None, 0) => Err(this.wrong("the file has neither audio nor video")),
            (None, _) => Err(this.wrong("the file is damaged and has no readable part")),
        }
    }

    pub(crate) fn next(&mut self) -> Result<Option<Tag>, Failure> {
        match self.first.take() {
            Some(tag) => Ok(Some(tag)),
            None => self.read(),
        }
    }

    /// The next message about damage in the file.
    pub(crate) fn next_warning(&mut self) -> Option<String> {
        self.warnings.pop_front()
    }

    /// Starts over at the beginning of the file.
    pub(crate) fn restart(&mut self) -> Result<(), Failure> {
        self.file
            .rewind()
            .map_err(|source| Failure::file(self.path.display(), source))?;
        self.reader = Repairer::new();
        self.input.clear();
        self.is_over = false;
        self.is_known = true;
        Ok(())
    }

    fn read(&mut self) -> Result<Option<Tag>, Failure> {
        loop {
            match self.reader.handle_bytes(&mut self.input, self.is_over) {
                Ok(Some(Piece::Tag(tag))) => {
                    self.time = tag.time;
                    return Ok(Some(tag));
                }
                Ok(Some(Piece::Gap(gap))) => {
                    self.note(&gap);
                    continue;
                }
                Ok(None) if self.is_over => {
                    self.sum_up();
                    return Ok(None);
                }
                Ok(None) => {}
                Err(Error::NotFlv) => {
                    return Err(self.wrong(&another_kind(&self.path, &self.input)));
                }
                Err(error) => return Err(self.wrong(&error.to_string())),
            }
            let read = self.file.read(&mut self.chunk);
            let read = read.map_err(|source| Failure::file(self.path.display(), source))?;
            self.is_over = read == 0;
            self.input
                .extend_from_slice(self.chunk.get(..read).unwrap_or_default());
            if self.is_over && self.file.stream_position().is_ok_and(|at| at == 0) {
                return Err(self.wrong("the file is empty"));
            }
        }
    }

    fn note(&mut self, gap: &Gap) {
        self.damaged += 1;
        if self.damaged <= NAMED_MAX && !self.is_known {
            let Gap { at, len, why } = gap;
            let (path, seconds) = (self.path.display(), f64::from(self.time) / 1000.0);
            let is_last = self.is_over && self.input.is_empty();
            self.warnings.push_back(if is_last && *why == Damage::NoTag {
                format!(
                    "{path}: the last {len} bytes, from byte {at} on, are not FLV; they are skipped"
                )
            } else {
                format!(
                    "{path}: {why}; skipped {len} bytes at byte {at}, after {seconds:.1} s of media"
                )
            });
        }
    }

    fn sum_up(&mut self) {
        if self.damaged > NAMED_MAX && !self.is_known {
            let more = self.damaged - NAMED_MAX;
            let path = self.path.display();
            self.warnings
                .push_back(format!("{path}: {more} more places are damaged"));
        }
    }

    fn wrong(&self, why: &str) -> Failure {
        Failure::Unusable {
            path: self.path.display().to_string(),
            why: why.to_owned(),
        }
    }
}

/// Recognises other formats by their first bytes, and says how to convert them.
fn another_kind(path: &Path, bytes: &[u8]) -> String {
    let at = |place: usize, magic: &[u8]| {
        bytes
            .get(place..)
            .is_some_and(|rest| rest.starts_with(magic))
    };
    const ATOMS: [&[u8]; 6] = [b"ftyp", b"moov", b"mdat", b"wide", b"free", b"skip"];
    let (kind, codecs) = if ATOMS.iter().any(|atom| at(4, atom)) {
        ("an MP4 file", COPY)
    } else if at(0, b"\x1a\x45\xdf\xa3") {
        ("a Matroska or WebM file", COPY)
    } else if at(0, b"G") && at(188, b"G") || at(4, b"G") && at(196, b"G") {
        ("an MPEG transport stream", COPY)
    } else if at(0, b"#EXTM3U") {
        ("an HLS playlist", COPY)
    } else if at(8, b"AVI ") {
        ("an AVI file", ENCODE)
    } else if at(0, b"\0\0\x01\xba") {
        ("an MPEG program stream", ENCODE)
    } else if at(0, b"\x30\x26\xb2\x75") {
        ("a Windows Media file", ENCODE)
    } else if at(0, b"OggS") {
        ("an Ogg file", ENCODE)
    } else if at(8, b"WAVE") || at(0, b"ID3") || at(0, b"fLaC") {
        ("a sound file", ENCODE)
    } else if bytes.iter().all(|byte| *byte == 0) {
        return "the file begins with zeros only: perhaps an interrupted copy or download"
            .to_owned();
    } else {
        // The text itself may contain secrets.
        return match text(bytes) {
            Some(text) if text.starts_with('<') => "this is a web page, not an FLV file: perhaps \
                                                    a server's error page was saved"
                .to_owned(),
            Some(_) => "this is a text, not an FLV file".to_owned(),
            None => "this is not an FLV file".to_owned(),
        };
    };
    let mut to = path.with_extension("flv");
    if to == path {
        to = path.with_extension("new.flv");
    }
    let (from, to) = (quoted(path), quoted(&to));
    let mut text =
        format!("this is {kind}, not an FLV file. Convert it: ffmpeg -i {from} {codecs} {to}");
    if codecs == COPY {
        text.push_str(&format!(
            " (if FLV does not support a codec, replace {COPY} with {ENCODE})"
        ));
    }
    text
}

/// Lossless.
const COPY: &str = "-c copy";
const ENCODE: &str = "-c:v libx264 -c:a aac";

/// The beginning of a text; `None` for binary data.
fn text(bytes: &[u8]) -> Option<&str> {
    let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
    let start = bytes.get(..60).unwrap_or(bytes);
    let text = match std::str::from_utf8(start) {
        Ok(text) => text,
        // A character of several bytes is cut.
        Err(error) if error.error_len().is_none() => {
            std::str::from_utf8(start.get(..error.valid_up_to())?).ok()?
        }
        Err(_) => return None,
    };
    let is_binary = |c: char| c.is_control() && !c.is_whitespace();
    (!text.contains(is_binary)).then(|| text.trim_start())
}

/// Quotes a path for a shell.
fn quoted(path: &Path) -> String {
    let path = path.display().to_string();
    let plain = |c: char| c.is_alphanumeric() || "/._-+,=:@%".contains(c);
    if path.chars().all(plain) {
        path
    } else {
        format!("'{}'", path.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use flv::file::Writer;

    use super::*;

    /// The times of the tags and the messages about damage, or why the file was refused.
    fn read(file: &[u8]) -> Result<(Vec<u32>, Vec<String>), String> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("my file.flv");
        std::fs::write(&path, file).unwrap();
        let mut tags = Tags::open(&path).map_err(|failure| failure.to_string())?;
        let (mut times, mut warnings) = (Vec::new(), Vec::new());
        while let Some(tag) = tags.next().unwrap() {
            times.push(tag.time);
        }
        while let Some(warning) = tags.next_warning() {
            warnings.push(warning);
        }
        tags.restart().unwrap();
        assert_eq!(
            tags.next().unwrap().map(|tag| tag.time),
            times.first().copied()
        );
        Ok((times, warnings))
    }

    fn file() -> Vec<u8> {
        let mut file = Writer::header(true, true).to_vec();
        for index in 0..40 {
            file.extend_from_slice(&Writer::tag(9, index * 40, &[0x27; 100]).unwrap());
        }
        file
    }

    #[test]
    fn damage_is_reported_with_its_place() {
        let mut file = file();
        let at = 13 + 20 * 115;
        file.drain(at + 50..at + 90);
        let (times, warnings) = read(&file).unwrap();
        assert_eq!(times.len(), 39);
        let [warning] = &warnings[..] else {
            panic!("{warnings:?}")
        };
        for words in ["damaged", "75 bytes", "at byte 2313", "0.8 s"] {
            assert!(warning.contains(words), "{warning}");
        }
    }

    #[test]
    fn text_after_the_end_is_skipped() {
        let (whole, _) = read(&file()).unwrap();
        let (times, warnings) = read(&[&file()[..], b"<html>504</html>"].concat()).unwrap();
        assert_eq!(times, whole);
        assert_eq!(warnings.len(), 1);
        assert!(warnings[0].contains("the last 16 bytes"), "{warnings:?}");
    }

    #[test]
    fn many_damaged_parts_are_summed_up() {
        let mut file = file();
        for index in (1..39).step_by(2) {
            file[13 + index * 115] = 0xff;
        }
        let (times, warnings) = read(&file).unwrap();
        assert_eq!((times.len(), warnings.len()), (21, NAMED_MAX + 1));
        assert!(
            warnings[NAMED_MAX].contains("9 more places"),
            "{warnings:?}"
        );
    }

    #[test]
    fn unusable_files_are_refused_with_the_reason() {
        let encrypted = b"\x29\0\0\x01\0\0\0\0\0\0\0x\0\0\0\x0c";
        let header = Writer::header(true, true);
        for (file, words) in [
            (&b""[..], "empty"),
            (&header[..], "neither audio nor video"),
            (&[&header[..], encrypted].concat(), "encrypted"),
            (&[&header[..], b"damaged"].concat(), "damaged"),
            (b"\0\0\0\x20ftypisom", "ffmpeg -i '"),
            (b"\x1a\x45\xdf\xa3\x01", "-c copy '"),
            (&[b'G'; 400], "transport stream"),
            (b"<html>\r\n<body>504", "web page"),
            (b"\xef\xbb\xbfa letter", "this is a text"),
            (&[0; 100], "interrupted"),
            (b"\x89PNG\r\n\x1a\n\0\0", "not an FLV file"),
        ] {
            let refused = read(file).unwrap_err();
            assert!(refused.contains(words), "{refused}");
        }
    }

    #[test]
    fn the_suggested_command_does_not_overwrite_the_file() {
        let mp4 = b"\0\0\0\x20ftypisom";
        let text = another_kind(Path::new("a/file.mp4"), mp4);
        assert!(
            text.contains("ffmpeg -i a/file.mp4 -c copy a/file.flv"),
            "{text}"
        );
        let text = another_kind(Path::new("it's.flv"), mp4);
        assert!(
            text.contains(r"-i 'it'\''s.flv' -c copy 'it'\''s.new.flv'"),
            "{text}"
        );
    }
}
