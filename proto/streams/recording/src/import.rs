//! Recordings of files that people have.

use flv::file::Tag;
use model::{Epoch, Frame, Position, RecordMode, Sequenced, Unwrapper};
use segment::Cutter;

use crate::seal::Provenance;
use crate::writer::{Finished, Writer};

/// Makes segments of the tags of an FLV file, as if it had been published.
#[derive(Debug)]
pub struct Importer {
    cutter: Cutter,
    writer: Writer,
    /// The next frame.
    next: Position,
    began_ms: u64,
    clock: Unwrapper,
}

/// A sealed segment of an import.
#[derive(Clone, Debug)]
pub struct Imported {
    /// The segment.
    pub finished: Finished,
    /// Whether the import begins with it.
    pub is_first: bool,
    /// Whether the import ends with it.
    pub is_last: bool,
}

/// Holds each segment of an import back until it is known whether it is the last one.
#[derive(Debug, Default)]
pub struct ImportQueue(Option<Imported>);

impl ImportQueue {
    /// Takes the next segment, and returns the one before it.
    pub fn push(&mut self, finished: Finished) -> Option<Imported> {
        self.0.replace(Imported {
            finished: finished.sealed(Provenance::default()),
            is_first: self.0.is_none(),
            is_last: false,
        })
    }

    /// Returns the last segment of the import; `None` if the import has no segments.
    #[must_use]
    pub fn end(self) -> Option<Imported> {
        self.0.map(|it| Imported {
            is_last: true,
            ..it
        })
    }
}

impl Importer {
    /// The recording began at `began_ms`, milliseconds since 1970. That tells it from others with the same name, too.
    #[must_use]
    pub fn new(began_ms: u64) -> Self {
        let epoch = Epoch(began_ms);
        let mut cutter = Cutter::default();
        cutter.begin(epoch, None);
        Self {
            cutter,
            writer: Writer::new(RecordMode::Replace),
            next: Position { epoch, seq: 0 },
            began_ms,
            clock: Unwrapper::default(),
        }
    }

    /// Takes the next tag. Returns the segments that end before it.
    pub fn push(&mut self, tag: Tag) -> impl Iterator<Item = Finished> + use<> {
        let time = self.clock.unwrap(tag.time);
        let frame = tag.kind();
        let frame = frame.and_then(|kind| flv::frame(kind, time, tag.payload).ok().flatten());
        let stamps = frame
            .as_ref()
            .map(|it| self.cutter.note_stored(it, self.began_ms));
        let frames = stamps.into_iter().flatten().chain(frame);
        let finished: Vec<Finished> = frames.filter_map(|frame| self.take(frame)).collect();
        finished.into_iter()
    }

    /// The file is over: returns the last segment.
    pub fn end(&mut self) -> Option<Finished> {
        self.writer.end()
    }

    fn take(&mut self, frame: Frame) -> Option<Finished> {
        let at = self.next;
        self.next.seq += 1;
        self.writer.push(&Sequenced { at, frame }, self.began_ms)
    }
}
