//! Posters: which files are accepted, and how the replicated tables hold them.
//!
//! Only the header of a file is read. Its kind decides the `Content-Type`, so no browser takes a poster for a document.

use bytes::Bytes;
use ledger::tables::{Schema, Tables};
use serde::{Deserialize, Serialize};

use crate::response::{self, Base64, ImageKind, PosterFile};
use crate::{Error, Words as _};

/// Width and height of a poster. A browser needs 64 MiB to show one of this size.
const SIDE_MAX: u32 = 4_096;

/// Bytes of a chunk. A row of a table has at most 64 KiB.
const CHUNK_BYTES: usize = 60 << 10;

/// An upload that no row names after this many seconds has failed.
const UPLOAD_SECONDS: u64 = 600;

/// A poster without its bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Poster {
    /// Differs for each upload: its time and a random number, in hexadecimal digits.
    pub id: String,
    /// Its format.
    #[serde(rename = "type")]
    pub kind: ImageKind,
    /// The length of its file.
    pub bytes: usize,
    /// In pixels.
    pub width: u32,
    /// In pixels.
    pub height: u32,
}

/// A part of a poster's file, under `ID/NUMBER`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chunk(Bytes);

/// A [`Chunk`] that is read without its bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChunkKey;

struct Header {
    kind: ImageKind,
    width: u32,
    height: u32,
}

impl Poster {
    /// Bytes of a poster's file.
    pub const BYTES_MAX: usize = 1 << 20;

    /// Bytes of all posters: a quarter of what the tables hold, which the catalog of recordings needs, too.
    pub const TOTAL_BYTES_MAX: usize = 64 << 20;

    /// Checks a file that is uploaded at `now`, in seconds since 1970.
    ///
    /// # Errors
    /// It is no PNG, JPEG or WebP image, or is too large.
    pub fn inspect(file: &[u8], now: u64, random: u64) -> Result<Self, Error> {
        if file.len() > Self::BYTES_MAX {
            let why = format!("a poster has at most {} bytes", Self::BYTES_MAX);
            return Err(Error::Invalid(why));
        }
        let header = png(file).or_else(|| jpeg(file)).or_else(|| webp(file));
        let header = header.filter(|it| it.width > 0 && it.height > 0);
        let Some(Header {
            kind,
            width,
            height,
        }) = header
        else {
            let why = "a poster is a PNG, JPEG or WebP image, and this file is none, or is cut off";
            return Err(Error::Invalid(why.to_owned()));
        };
        if width.max(height) > SIDE_MAX {
            return Err(Error::Invalid(format!(
                "a poster has at most {SIDE_MAX} x {SIDE_MAX} pixels, and this one has {width} x {height}"
            )));
        }
        Ok(Self {
            id: format!("{now:x}-{random:x}"),
            kind,
            bytes: file.len(),
            width,
            height,
        })
    }

    /// The keys of its chunks, in order.
    pub fn keys(&self) -> impl Iterator<Item = String> {
        (0..self.bytes.div_ceil(CHUNK_BYTES)).map(|number| format!("{}/{number}", self.id))
    }

    /// Its file as rows.
    pub fn chunks(&self, file: &Bytes) -> impl Iterator<Item = (String, Chunk)> {
        let chunks = file.chunks(CHUNK_BYTES);
        self.keys().zip(chunks.map(|it| Chunk(file.slice_ref(it))))
    }

    /// The `Content-Type` of its file.
    #[must_use]
    pub fn media_type(&self) -> &'static str {
        self.kind.word()
    }

    /// The poster in a response.
    #[must_use]
    pub fn show(&self) -> response::Poster {
        response::Poster {
            id: self.id.clone(),
            kind: self.kind.into(),
            bytes: self.bytes,
            width: self.width,
            height: self.height,
        }
    }

    /// The response with its file; `None` if a chunk is missing.
    #[must_use]
    pub fn show_with_file(&self, tables: &Tables) -> Option<PosterFile> {
        let chunks = self
            .keys()
            .map(|key| Some(tables.get::<Chunk>(&key).row?.0));
        Some(PosterFile {
            poster: self.show(),
            data: Base64(chunks.collect::<Option<Vec<_>>>()?.concat()),
        })
    }
}

impl ChunkKey {
    /// The keys of the chunks that failed uploads and replacements have left. An upload may be in progress at another origin, so
    /// recent chunks stay.
    #[must_use]
    pub fn abandoned(tables: &Tables, now: u64) -> Vec<String> {
        let posters = tables.rows::<super::Row>().filter_map(|(_, it)| it.poster);
        let used: std::collections::BTreeSet<_> = posters.map(|it| it.id).collect();
        let is_abandoned = |key: &&str| {
            let id = key.split('/').next().unwrap_or_default();
            let uploaded = u64::from_str_radix(id.split('-').next().unwrap_or_default(), 16);
            !used.contains(id) && uploaded.is_ok_and(|at| now.saturating_sub(at) > UPLOAD_SECONDS)
        };
        let keys = tables.rows::<Self>().map(|(key, _)| key);
        keys.filter(is_abandoned).map(str::to_owned).collect()
    }
}

impl Schema for Chunk {
    const TABLE: &'static str = "channel-posters";

    fn encode(&self) -> Bytes {
        // A copy, so that the row does not keep the request's buffer.
        Bytes::copy_from_slice(&self.0)
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        Some(Self(Bytes::copy_from_slice(bytes)))
    }
}

impl Schema for ChunkKey {
    const TABLE: &'static str = Chunk::TABLE;

    fn encode(&self) -> Bytes {
        Bytes::new()
    }

    fn decode(_: &[u8]) -> Option<Self> {
        Some(Self)
    }
}

fn big_endian(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0, |sum, it| sum << 8 | u32::from(*it))
}

fn little_endian(bytes: &[u8]) -> u32 {
    bytes.iter().rfold(0, |sum, it| sum << 8 | u32::from(*it))
}

fn png(file: &[u8]) -> Option<Header> {
    let header = file.strip_prefix(b"\x89PNG\r\n\x1a\n\0\0\0\x0dIHDR")?;
    // A file that was cut off has no last chunk.
    header.windows(4).rfind(|it| it == b"IEND")?;
    Some(Header {
        kind: ImageKind::Png,
        width: big_endian(header.get(..4)?),
        height: big_endian(header.get(4..8)?),
    })
}

fn jpeg(file: &[u8]) -> Option<Header> {
    let mut rest = file.strip_prefix(b"\xff\xd8")?;
    loop {
        rest = match rest {
            // A fill byte.
            [0xff, 0xff, ..] => &rest[1..],
            // The start of a baseline, extended or progressive frame. Browsers show no other kinds.
            [0xff, 0xc0..=0xc2, frame @ ..] => {
                // A file that was cut off has no marker for the end of the image.
                frame.windows(2).rfind(|it| it == b"\xff\xd9")?;
                return Some(Header {
                    kind: ImageKind::Jpeg,
                    height: big_endian(frame.get(3..5)?),
                    width: big_endian(frame.get(5..7)?),
                });
            }
            // Tables, application data and comments.
            [0xff, 0xc4 | 0xdb | 0xdd | 0xe0..=0xef | 0xfe, segment @ ..] => {
                segment.get(big_endian(segment.get(..2)?) as usize..)?
            }
            _ => return None,
        };
    }
}

fn webp(file: &[u8]) -> Option<Header> {
    let (length, rest) = file.strip_prefix(b"RIFF")?.split_at_checked(4)?;
    let chunk = rest.get(..little_endian(length) as usize)?;
    let chunk = chunk.strip_prefix(b"WEBP")?;
    let (data, low) = (chunk.get(8..)?, |bits: u32| bits & 0x3fff);
    let number = |at: usize, len: usize| data.get(at..at + len).map(little_endian);
    let (width, height) = match chunk.get(..4)? {
        b"VP8 " if data.get(3..6)? == b"\x9d\x01\x2a" => (low(number(6, 2)?), low(number(8, 2)?)),
        b"VP8L" if data.first() == Some(&0x2f) => {
            let bits = number(1, 4)?;
            (low(bits) + 1, low(bits >> 14) + 1)
        }
        b"VP8X" => (number(4, 3)? + 1, number(7, 3)? + 1),
        _ => return None,
    };
    Some(Header {
        kind: ImageKind::Webp,
        width,
        height,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    use super::*;

    /// FFmpeg made these files, of 48 x 32 pixels.
    const FILES: [(ImageKind, &[u8]); 5] = [
        (
            ImageKind::Png,
            include_bytes!("../../../fuzz/corpus/poster/png"),
        ),
        (
            ImageKind::Jpeg,
            include_bytes!("../../../fuzz/corpus/poster/jpeg"),
        ),
        (
            ImageKind::Webp,
            include_bytes!("../../../fuzz/corpus/poster/webp"),
        ),
        (
            ImageKind::Webp,
            include_bytes!("../../../fuzz/corpus/poster/webp-lossless"),
        ),
        (
            ImageKind::Webp,
            include_bytes!("../../../fuzz/corpus/poster/webp-alpha"),
        ),
    ];

    #[test]
    fn the_kind_and_the_size_are_read_from_the_file() {
        for (kind, file) in FILES {
            let poster = Poster::inspect(file, 1, 2).unwrap();
            assert_eq!((poster.kind, poster.width, poster.height), (kind, 48, 32));
            assert_eq!(serde_json::to_value(kind).unwrap(), poster.media_type());
        }
    }

    #[test]
    fn a_file_that_is_cut_off_is_refused() {
        for (kind, file) in FILES {
            // The checksum of a PNG's last chunk has no content.
            for length in 0..file.len() - 4 {
                let poster = Poster::inspect(&file[..length], 1, 2);
                assert!(poster.is_err(), "{length} bytes of {kind:?}");
            }
        }
    }

    #[test]
    fn documents_and_large_images_are_refused() {
        let mut wide = FILES[0].1.to_vec();
        wide[16..20].copy_from_slice(&4_097_u32.to_be_bytes());
        let long = [FILES[0].1, &vec![0; Poster::BYTES_MAX]].concat();
        for (file, cause) in [
            (
                &b"<svg xmlns='http://www.w3.org/2000/svg' onload='alert(1)'/>"[..],
                "PNG, JPEG",
            ),
            (b"\x89PNG\r\n\x1a\n<script>alert(1)</script>", "PNG, JPEG"),
            (b"\xff\xd8\xff<html>", "PNG, JPEG"),
            (b"", "PNG, JPEG"),
            (&FILES[0].1[..40], "PNG, JPEG"),
            (&wide, "4097 x 32"),
            (&long, "1048576 bytes"),
        ] {
            let (status, _, message) = Poster::inspect(file, 1, 2).unwrap_err().into_parts();
            assert!(status == 400 && message.contains(cause), "{message}");
        }
    }

    proptest! {
        #![proptest_config(Config { rng_seed: RngSeed::Fixed(56), ..Config::default() })]

        #[test]
        fn a_damaged_file_is_refused_or_within_the_limits(
            file in 0..FILES.len(),
            changes in prop::collection::vec((0..200_usize, any::<u8>()), 0..4),
            length in 0..600_usize,
        ) {
            let mut file = FILES[file].1.to_vec();
            for (at, byte) in changes {
                let at = at % file.len();
                file[at] = byte;
            }
            file.truncate(length);
            crate::fuzzing::poster(&file);
        }
    }
}
