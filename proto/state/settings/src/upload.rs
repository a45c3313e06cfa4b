//! Files that are too large for one row. Their chunks are written first, and one transaction then makes a row name the file. So a
//! failed upload changes no setting, and snapshots and backups have the files without further code.

use bytes::Bytes;
use ledger::tables::{Draft, Schema, Tables};
use serde::{Deserialize, Serialize};

use crate::Refusal;

/// Bytes of a chunk. A row has at most 64 KiB.
const CHUNK_BYTES: usize = 60 << 10;

/// Names a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upload {
    /// The time of the upload and a random number, in hexadecimal digits.
    pub id: String,
    /// The length of the file.
    pub bytes: usize,
}

/// A part of a file, under `ID/NUMBER`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chunk(Bytes);

impl Schema for Chunk {
    // Posters were the first uploads.
    const TABLE: &'static str = "channel-posters";

    fn encode(&self) -> Bytes {
        // A copy, so that the row does not keep the request's buffer.
        Bytes::copy_from_slice(&self.0)
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        Some(Self(Bytes::copy_from_slice(bytes)))
    }
}

impl Upload {
    /// A file of this length that is uploaded at `now`, in seconds since 1970.
    #[must_use]
    pub fn new(bytes: usize, now: u64, random: u64) -> Self {
        let id = format!("{now:x}-{random:x}");
        Self { id, bytes }
    }

    /// The file as rows.
    pub fn chunks(&self, file: &Bytes) -> impl Iterator<Item = (String, Chunk)> {
        let chunks = file.chunks(CHUNK_BYTES);
        self.keys().zip(chunks.map(|it| Chunk(file.slice_ref(it))))
    }

    /// The file; `None` if a chunk is missing.
    #[must_use]
    pub fn read(&self, tables: &Tables) -> Option<Vec<u8>> {
        let chunks = self
            .keys()
            .map(|key| Some(tables.get::<Chunk>(&key).row?.0));
        Some(chunks.collect::<Option<Vec<_>>>()?.concat())
    }

    fn keys(&self) -> impl Iterator<Item = String> {
        (0..self.bytes.div_ceil(CHUNK_BYTES)).map(|number| format!("{}/{number}", self.id))
    }

    /// Makes the draft depend on all chunks of the file.
    pub(crate) fn require(&self, draft: &mut Draft<'_>) -> Result<(), Refusal> {
        let prefix = format!("{}/", self.id);
        draft.depend_on::<Chunk>(&prefix);
        match draft.peek().keys::<Chunk>(&prefix).count() == self.keys().count() {
            true => Ok(()),
            false => Err(Refusal::Refused(
                "a part of the upload is missing: send the file again".to_owned(),
            )),
        }
    }

    pub(crate) fn remove(&self, draft: &mut Draft<'_>) {
        for key in self.keys() {
            draft.remove::<Chunk>(&key);
        }
    }
}
