//! Tells edges that a whole recording was deleted or replaced, so that they drop the segments in their memory.
//!
//! Streams share a fixed number of rows, because scripts may delete recordings under ever new names.

use bytes::Bytes;
use ledger::tables::{Draft, Schema, Tables};
use model::{LogIndex, StreamKey};

/// The name of the stream that was erased last.
pub(crate) struct Erasure(pub(crate) String);

impl Schema for Erasure {
    const TABLE: &'static str = "recording-erasures";

    fn encode(&self) -> Bytes {
        self.0.clone().into()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        Some(Self(str::from_utf8(bytes).ok()?.to_owned()))
    }
}

/// Changes whenever the stream's recording is deleted or replaced by an import, and sometimes for another stream.
#[must_use]
pub fn generation(tables: &Tables, stream: &StreamKey) -> LogIndex {
    tables.get::<Erasure>(&key(stream)).version
}

pub(crate) fn note(draft: &mut Draft<'_>, stream: &StreamKey) {
    draft.overwrite(&key(stream), &Erasure(stream.to_string()));
}

fn key(stream: &StreamKey) -> String {
    access::issued::hash(&stream.to_string())[0].to_string()
}
