//! The frames of one publish on their way to the origin that carries it.

use std::sync::Arc;

use fabric::v1;
use relay::publisher::Outgoing;
use relay::{LinkId, Parting};

use super::{Command, LinkHandle};
use edge_observe::trace::{Sample, SentSample};

/// A publish at an origin. Frames are sent in batches.
#[derive(Debug)]
pub struct Uplink {
    link: LinkHandle,
    /// The publish's number on the link.
    id: u32,
    frames: Vec<v1::Frame>,
    /// The number of frames in the previous batch. The next batch is likely to have as many.
    last_batch: usize,
    traced: Vec<SentSample>,
    /// Bytes of payload in `frames`.
    bytes: usize,
    ingest_micros: u64,
}

impl Uplink {
    pub(super) fn new(link: LinkHandle, id: u32) -> Self {
        Self {
            link,
            id,
            frames: Vec::new(),
            traced: Vec::new(),
            last_batch: 0,
            bytes: 0,
            ingest_micros: 0,
        }
    }
}

/// An origin's question for the first open frame of a publish.
#[derive(Debug)]
pub struct Count {
    link: LinkHandle,
    asked: v1::Count,
}

impl Count {
    pub(super) const fn new(link: LinkHandle, asked: v1::Count) -> Self {
        Self { link, asked }
    }

    /// `next` is the position that the publisher gives its next frame.
    pub fn answer(self, next: model::Position) {
        let next = Some(v1::Resume {
            epoch: next.epoch.0,
            next: next.seq,
        });
        self.link
            .send(Command::Count(v1::Count { next, ..self.asked }));
    }
}

impl relay::publisher::Uplink for Uplink {
    type Sample = Arc<Sample>;

    fn link(&self) -> LinkId {
        self.link.id()
    }

    fn send(&mut self, item: Outgoing<'_>, sample: Option<&Arc<Sample>>, ingest_micros: u64) {
        let (wire, seq) = match item {
            Outgoing::InForce(at, frame) => {
                (fabric::convert::in_force(self.id, at.seq, frame), at.seq)
            }
            Outgoing::Frame(frame) => (fabric::convert::sequenced(self.id, frame), frame.at.seq),
        };
        if let Some(sample) = sample {
            self.traced.push(SentSample {
                id: self.id,
                seq,
                sample: sample.clone(),
            });
        }
        self.bytes += wire.payload.len();
        if self.frames.is_empty() {
            self.frames.reserve(self.last_batch);
        }
        self.frames.push(wire);
        self.ingest_micros = ingest_micros;
        // However much is ready, a message carries little more than the largest frame.
        if self.bytes >= fabric::BATCH_BYTES || self.frames.len() >= fabric::BATCH_FRAMES_MAX {
            self.flush();
        }
    }

    fn flush(&mut self) {
        if !self.frames.is_empty() {
            (self.bytes, self.last_batch) = (0, self.frames.len());
            self.link.send(Command::Frames {
                frames: std::mem::take(&mut self.frames),
                ingest_micros: self.ingest_micros,
                traced: std::mem::take(&mut self.traced),
            });
        }
    }

    fn unpublish(self, how: Parting) {
        self.link.send(Command::Unpublish { id: self.id, how });
    }
}
