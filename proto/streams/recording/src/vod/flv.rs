//! FLV files: everything is read once, to find the frames. Damaged parts are left out.

use ::flv::file::{Piece as Part, Repairer, Tag};
use ::flv::frame;
use bytes::BytesMut;
use media::limits::FRAME_PAYLOAD_MAX;
use model::{Class, Epoch, Kind, MediaTime, Unwrapper};
use segment::limits::APART_MS;
use segment::{Cut, Cutter, timeline};

use super::{Editor, Form, Sample, Shot, Unplayable, VodFile};
use crate::writer::length;

/// Reads a file from its beginning to its end.
#[derive(Debug)]
pub struct Scan {
    reader: Repairer,
    input: BytesMut,
    /// Bytes that were read.
    read: u64,
    editor: Editor,
    /// The file has the timeline and the segments that it would have as a publish.
    clock: Unwrapper,
    cutter: Cutter,
    timeline: timeline::Reader,
    /// What is taken from its times, so that they fit into 32 bits.
    zero: Option<u64>,
}

const KINDS: [Kind; 3] = [Kind::Audio, Kind::Video, Kind::Data];

impl Default for Scan {
    fn default() -> Self {
        let mut editor = Editor::default();
        // The messages are in the file.
        editor.vod.forms = Vec::from(KINDS.map(|kind| Form {
            kind,
            heads: [Vec::new(), Vec::new()],
            has_composition: false,
        }));
        let mut cutter = Cutter::default();
        cutter.begin(Epoch(1), None);
        Self {
            clock: Unwrapper::default(),
            cutter,
            zero: None,
            timeline: timeline::Reader::default(),
            reader: Repairer::new(),
            input: BytesMut::new(),
            read: 0,
            editor,
        }
    }
}

impl Scan {
    /// Takes the next bytes of the file; none at its end.
    ///
    /// # Errors
    /// The file cannot be played.
    pub fn handle_bytes(&mut self, bytes: &[u8]) -> Result<(), Unplayable> {
        self.input.extend_from_slice(bytes);
        self.read += bytes.len() as u64;
        loop {
            match self.reader.handle_bytes(&mut self.input, bytes.is_empty()) {
                Ok(Some(Part::Tag(tag))) => self.push(tag)?,
                Ok(Some(Part::Gap(_))) => {}
                Ok(None) => return Ok(()),
                Err(::flv::Error::FilteredTag | ::flv::Error::Version(_)) => {
                    return Err(Unplayable::Encrypted);
                }
                Err(_) => return Err(Unplayable::Format),
            }
        }
    }

    fn push(&mut self, tag: Tag) -> Result<(), Unplayable> {
        let len = tag.payload.len();
        let at = self.read - (self.input.len() + len) as u64;
        let (Some(kind), Ok(bytes)) = (tag.kind(), u32::try_from(len)) else {
            return Ok(());
        };
        let time = self.clock.unwrap(tag.time);
        let frame = frame(kind, time, tag.payload).ok().flatten();
        let Some(frame) = frame.filter(|_| len <= FRAME_PAYLOAD_MAX) else {
            return Ok(());
        };
        for stamp in self.cutter.note_stored(&frame, 0) {
            self.timeline.place(&stamp);
            let zero = self.zero.unwrap_or_default();
            if let Some(cut) = Cut::read(&stamp.payload) {
                self.editor.handle_cut(cut.moved_back(zero));
            } else if let Some(times) = segment::silence::times(&stamp) {
                let [from, until] = [times.start, times.end].map(|it| it.saturating_sub(zero));
                self.editor.handle_silence(from..until);
            }
        }
        let time = self.timeline.place(&frame).0;
        if timeline::is_media(&frame) {
            self.zero.get_or_insert(time.saturating_sub(APART_MS));
        }
        let form = KINDS.iter().position(|it| *it == kind);
        let sample = Sample {
            at,
            len: bytes,
            time: MediaTime(time.saturating_sub(self.zero.unwrap_or(time))).wire(),
            composition: 0,
            form: u8::try_from(form.unwrap_or_default()).unwrap_or_default(),
        };
        let is_config = matches!(frame.class, Class::Config | Class::Clear);
        let shot = Shot {
            kind,
            class: frame.class,
            bytes: length(&frame),
            config: is_config.then_some(&frame),
        };
        self.editor.push(sample, &shot)
    }

    /// The VOD file of a file that was changed at this time: milliseconds since 1970.
    ///
    /// # Errors
    /// There is nothing to play.
    pub fn finish(self, changed_ms: u64) -> Result<VodFile, Unplayable> {
        self.editor.finish(changed_ms)
    }
}
