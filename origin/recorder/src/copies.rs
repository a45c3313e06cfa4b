//! Stores the segments that other origins and imports send, and reads segments for others. Both verify the files.

use std::io;

use bytes::Bytes;
use fabric::v1::SegmentQuery;
use fabric::v1::segment_query::Purpose;
use model::StreamKey;
use recording::Segment;
use recording::seal::{self, Provenance};
use tracing::warn;

use super::Recorder;
use super::store::folder::Vouched;

impl Recorder {
    /// Returns the checksum of a file that was received. Works with the disk.
    pub fn verify(&self, key: &StreamKey, segment: &Segment, file: &[u8]) -> io::Result<u32> {
        let verified = seal::verify(segment, file, || self.folder.checksum(key, segment));
        verified.map_err(|damage| io::Error::new(io::ErrorKind::InvalidInput, damage))
    }

    /// Stores a verified segment. A repair leaves room for new recordings.
    pub fn keep_copy(
        &self,
        (key, segment): (&StreamKey, &Segment),
        (file, checksum): (Bytes, u32),
        details: &SegmentQuery,
    ) -> io::Result<()> {
        let purpose = details.purpose();
        let keep_free = self
            .keep_free
            .saturating_mul(1 + u64::from(purpose == Purpose::Repair));
        self.folder.make_room(keep_free, segment.bytes)?;
        let filled = Provenance::new(self.folder.log(), key).fill_in(&file);
        let (file, checksum) = filled.unwrap_or((file, checksum));
        // A segment of another server's publish is like a file that an operator has copied here.
        let is_ours = purpose != Purpose::Unspecified || segment.is_imported();
        let stored_ms = Some(details.stored_ms).filter(|it| *it > 0);
        self.folder.put(
            key,
            segment,
            &[file],
            is_ours.then_some(Vouched {
                checksum,
                stored_ms,
            }),
        )?;
        if !is_ours {
            self.repair.check(key);
        }
        if let Some(remote) = &self.remote {
            remote.uploading.wake();
        }
        Ok(())
    }

    /// The file of a segment in the folder. A damaged one is [not found](io::ErrorKind::NotFound), so that another origin is
    /// asked. Works with the disk.
    pub fn read_file(&self, key: &StreamKey, segment: &Segment) -> io::Result<Bytes> {
        match self.folder.read(key, segment) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                self.repair.check(key);
                Err(io::ErrorKind::NotFound.into())
            }
            read => read.map(Bytes::from),
        }
    }

    /// The same for a file that the object store has sent.
    pub fn check_object(
        &self,
        key: &StreamKey,
        segment: &Segment,
        file: Bytes,
    ) -> io::Result<Bytes> {
        // Edges check the structure of a segment without a seal.
        let is_sealed = seal::Seal::read(&file).is_some();
        match is_sealed.then(|| seal::verify(segment, &file, || None)) {
            Some(Err(damage)) => {
                warn!(stream = %key, %segment, %damage, "a recording segment in the object store is damaged");
                self.repair.report.note_damaged_object(key, *segment);
                Err(io::ErrorKind::NotFound.into())
            }
            Some(Ok(_)) | None => Ok(file),
        }
    }
}
