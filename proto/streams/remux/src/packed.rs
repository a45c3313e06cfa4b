//! Packed audio (RFC 8216, 3.4): segments with an ID3 tag, and then frames of AAC, MP3, AC-3 or E-AC-3.

use std::collections::VecDeque;

use model::Frame;

use crate::audio::splitter::{Format, Splitter};
use crate::clock::{self, Unwrapper};

/// The owner of the private ID3 frame that has the time of the first audio frame.
const TIMESTAMP: &[u8] = b"com.apple.streaming.transportStreamTimestamp\0";

const TAG_HEADER: usize = 10;

/// Reads the segments of one playlist.
#[derive(Debug, Default)]
pub struct Reader {
    splitter: Option<Splitter>,
    clock: Unwrapper,
    frames: VecDeque<Frame>,
}

/// Whether a segment is packed audio.
#[must_use]
pub fn is_packed(segment: &[u8]) -> bool {
    Format::detect(split_tags(segment).1).is_some()
}

/// The ID3 tags at the beginning of a segment, and the bytes after them.
#[must_use]
pub fn split_tags(segment: &[u8]) -> (&[u8], &[u8]) {
    let mut rest = segment;
    while let Some([b'I', b'D', b'3', _, _, flags, size @ ..]) = rest.first_chunk::<TAG_HEADER>() {
        let len = size
            .iter()
            .fold(0, |len, it| len << 7 | usize::from(it & 0x7f));
        let footer = usize::from(flags >> 4 & 1) * TAG_HEADER;
        rest = rest.get(TAG_HEADER + len + footer..).unwrap_or_default();
    }
    segment.split_at(segment.len() - rest.len())
}

impl Reader {
    /// Begins a segment, and returns its audio for [`Self::push`]. Without a timestamp, it continues the segment before it.
    pub fn begin<'a>(&mut self, segment: &'a [u8]) -> &'a [u8] {
        let (tags, audio) = split_tags(segment);
        let stamp = memchr::memmem::find(tags, TIMESTAMP)
            .and_then(|at| tags[at + TIMESTAMP.len()..].first_chunk())
            .map(|bytes| {
                self.clock
                    .unwrap(i64::from_be_bytes(*bytes) & 0x1_ffff_ffff)
            });
        let known = self.splitter.as_ref().map(|it| it.track.format);
        let format = Format::detect(audio).filter(|it| Some(*it) != known);
        if let Some(format) = format {
            self.splitter = Some(Splitter::new(format, 0));
        }
        if let Some(splitter) = &mut self.splitter {
            let mut made = Vec::new();
            splitter.begin(stamp.or(format.map(|_| 0)), &mut made);
            self.frames.extend(made);
        }
        audio
    }

    /// Reads the next bytes of audio.
    pub fn push(&mut self, audio: &[u8]) {
        if let Some(splitter) = &mut self.splitter {
            let mut made = Vec::new();
            splitter.push(audio, &mut made);
            splitter.split(&mut made);
            self.frames.extend(made);
        }
    }

    /// The next frame, with the source's own time.
    pub fn poll_frame(&mut self) -> Option<Frame> {
        let mut frame = self.frames.pop_front()?;
        frame.time = clock::media_time(clock::signed(frame.time));
        Some(frame)
    }
}
