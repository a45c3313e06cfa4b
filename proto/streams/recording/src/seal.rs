//! The seal of a recording segment names the Raft log and the stream that it was recorded for, and has a checksum of the file.
//!
//! ```text
//!   file = FLV header | seal | tags
//!   seal = a tag of type 0 with: "selvage2" | name of the log u64 | CRC-32C of the stream's path u32
//!          | CRC-32C of all other bytes of the file u32
//! ```
//!
//! Players and release 0.3.0 skip tags of an unknown type. Segments of format 1 have no seal; the
//! [manifest](crate::manifest) has their checksums.

use bytes::{BufMut as _, Bytes, BytesMut};
use crc_fast::{CrcAlgorithm, Digest};
use model::StreamKey;

use crate::content::{Content, Damage};
use crate::segment_name::Segment;
use crate::writer::Finished;

/// The FLV header with the first back-pointer.
const FILE_HEADER: usize = 13;

/// The header of a tag with 24 bytes, and the first 8 of them.
const TAG_START: &[u8; 19] = b"\0\0\0\x18\0\0\0\0\0\0\0selvage2";
const BACK_POINTER: u32 = 35;

const LOG_AT: usize = FILE_HEADER + TAG_START.len();
const CHECKSUM_AT: usize = LOG_AT + 12;

/// So many bytes at the start of a file are enough for [`Seal::read`].
pub const HEAD_BYTES: usize = CHECKSUM_AT + 4;

/// The recording that a segment was made for. The default is none: an import is sealed before it reaches a server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Provenance {
    log: u64,
    stream: u32,
}

/// What a seal says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seal {
    provenance: Provenance,
    /// Of the whole file, without the checksum's own bytes.
    pub checksum: u32,
}

impl Provenance {
    /// The recording of a stream under the Raft log with this name.
    #[must_use]
    pub fn new(log: u64, key: &StreamKey) -> Self {
        let stream = checksum([key.to_string().as_bytes()]);
        Self { log, stream }
    }

    fn bytes(self) -> Vec<u8> {
        [&self.log.to_be_bytes()[..], &self.stream.to_be_bytes()].concat()
    }

    /// Puts itself into the seal of an import, which must be verified. Returns the new file and its checksum; `None` if the
    /// file has no seal, or names a log already.
    #[must_use]
    pub fn fill_in(self, file: &[u8]) -> Option<(Bytes, u32)> {
        Seal::read(file).filter(|seal| seal.provenance.log == 0)?;
        let mut file = file.to_vec();
        file[LOG_AT..CHECKSUM_AT].copy_from_slice(&self.bytes());
        let sum = checksum([&file[..CHECKSUM_AT], &file[HEAD_BYTES..]]);
        file[CHECKSUM_AT..HEAD_BYTES].copy_from_slice(&sum.to_be_bytes());
        Some((file.into(), sum))
    }
}

impl Seal {
    /// The log that has recorded the segment for this stream. `None` for a file that was moved here from another stream: the
    /// deletions of this stream have not meant it.
    #[must_use]
    pub fn log_of(&self, key: &StreamKey) -> Option<u64> {
        let log = self.provenance.log;
        (self.provenance == Provenance::new(log, key)).then_some(log)
    }

    /// The seal at the start of a file, if there is one. The checksum is not verified.
    #[must_use]
    pub fn read(head: &[u8]) -> Option<Self> {
        let fields = head.get(FILE_HEADER..)?.strip_prefix(TAG_START)?;
        let (log, rest) = fields.split_first_chunk()?;
        let (stream, rest) = rest.split_first_chunk()?;
        Some(Self {
            provenance: Provenance {
                log: u64::from_be_bytes(*log),
                stream: u32::from_be_bytes(*stream),
            },
            checksum: u32::from_be_bytes(*rest.first_chunk()?),
        })
    }
}

impl Finished {
    /// Adds the seal to a segment of the [`Writer`](crate::Writer). The first part of `data` then has the whole seal.
    #[must_use]
    pub fn sealed(mut self, provenance: Provenance) -> Self {
        let Some(first) = self.data.first_mut().filter(|it| it.len() >= FILE_HEADER) else {
            return self;
        };
        let mut head = BytesMut::with_capacity(HEAD_BYTES + 4);
        head.put_slice(&first.split_to(FILE_HEADER));
        head.put_slice(TAG_START);
        head.put_slice(&provenance.bytes());
        let back_pointer = BACK_POINTER.to_be_bytes();
        let parts = self.data.iter().map(Bytes::as_ref);
        let sum = checksum([&head[..], &back_pointer].into_iter().chain(parts));
        head.put_u32(sum);
        head.put_slice(&back_pointer);
        self.segment.bytes += (head.len() - FILE_HEADER) as u64;
        self.data.insert(0, head.freeze());
        self
    }
}

/// Checks that a file is the whole segment with this name, and returns its checksum.
///
/// `known` is called only for a file without a seal. It returns the checksum that the file had earlier; if there is none, only
/// the structure of the file can be checked.
///
/// # Errors
/// The file is damaged.
pub fn verify(
    segment: &Segment,
    file: &[u8],
    known: impl FnOnce() -> Option<u32>,
) -> Result<u32, Damage> {
    let bytes = file.len() as u64;
    if bytes != segment.bytes {
        return Err(Damage::Length { bytes });
    }
    let (found, expected) = match Seal::read(file) {
        Some(seal) => {
            let parts = [&file[..CHECKSUM_AT], &file[HEAD_BYTES..]];
            (checksum(parts), Some(seal.checksum))
        }
        None => (checksum([file]), known()),
    };
    match expected {
        Some(expected) if found != expected => Err(Damage::Checksum),
        Some(_) => Ok(found),
        None => Content::read(segment, file.into()).map(|_| found),
    }
}

/// CRC-32C.
pub(crate) fn checksum<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> u32 {
    let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
    parts.into_iter().for_each(|part| digest.update(part));
    u32::try_from(digest.finalize()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use model::{Class, Epoch, FourCc, Frame, Kind, MediaTime, RecordMode, Slot};

    use super::*;
    use crate::writer::encode;

    fn key(path: &str) -> StreamKey {
        StreamKey::at_path(model::VhostName::default_vhost(), path).unwrap()
    }

    fn plain() -> Finished {
        let frame = Frame {
            kind: Kind::Video,
            class: Class::Key,
            codec: FourCc(*b"avc1"),
            slot: Slot(0),
            time: MediaTime(0),
            payload: Bytes::from_static(b"\x17\x01\0\0\0\0\0\0\x02\x65\x01"),
        };
        let (data, bytes) = encode(&[], &[frame]);
        let segment = Segment {
            wall_ms: 1_766_000_000_000,
            epoch: Epoch(9),
            first: 0,
            next: 1,
            time: MediaTime(0),
            duration_ms: 40,
            discontinuity: 0,
            bytes,
            mode: RecordMode::Append,
        };
        Finished { segment, data }
    }

    #[test]
    fn the_checksum_is_crc_32c() {
        assert_eq!(checksum([&b"1234"[..], b"56789"]), 0xe306_9283);
    }

    #[test]
    fn a_sealed_segment_names_its_log_and_has_the_same_frames() {
        let (plain, sealed) = (
            plain(),
            plain().sealed(Provenance::new(0xabc, &key("live/a"))),
        );
        assert_eq!(Seal::read(&plain.data.concat()), None);
        let seal = Seal::read(&sealed.data[0]).unwrap();
        assert_eq!(
            ["live/a", "live/b"].map(|it| seal.log_of(&key(it))),
            [Some(0xabc), None]
        );
        let imported = self::plain().sealed(Provenance::default()).data.concat();
        let filled = seal.provenance.fill_in(&imported).unwrap();
        assert_eq!(filled, (sealed.data.concat().into(), seal.checksum));
        assert_eq!(Provenance::new(7, &key("live/a")).fill_in(&filled.0), None);
        let read = |it: &Finished| Content::read(&it.segment, it.data.concat()[..].into()).unwrap();
        assert_eq!(read(&sealed).frames, read(&plain).frames);
        assert_eq!(read(&sealed).in_force, []);
    }

    #[test]
    fn every_flipped_bit_is_found_with_and_without_a_seal() {
        for Finished { segment, data } in
            [plain(), plain().sealed(Provenance::new(7, &key("live/a")))]
        {
            let file = data.concat();
            let known = verify(&segment, &file, || None).unwrap();
            for bit in 0..8 * file.len() {
                let mut damaged = file.clone();
                damaged[bit / 8] ^= 1 << (bit % 8);
                assert!(verify(&segment, &damaged, || Some(known)).is_err(), "{bit}");
            }
            assert!(verify(&segment, &file[1..], || None).is_err());
        }
    }
}
