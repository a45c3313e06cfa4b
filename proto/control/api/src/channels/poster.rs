//! Posters: which files are accepted.
//!
//! Only the header of a file is read. Its kind decides the `Content-Type`, so no browser takes a poster for a document.

use settings::Tables;
use settings::channel::{Channel, ChannelName};
use settings::poster::{Poster, Slot};
use settings::upload::Upload;

pub use super::metadata::strip;
use crate::response::{self, Base64, ImageKind, PosterFile};
use crate::{Error, Word, Words as _};

/// Width and height of a poster. A browser needs 64 MiB to show one of this size.
const SIDE_MAX: u32 = 4_096;

/// Bytes of a poster's file.
pub const BYTES_MAX: usize = 1 << 20;

struct Header {
    kind: ImageKind,
    width: u32,
    height: u32,
}

/// Checks a file that is uploaded at `now`, in seconds since 1970.
///
/// # Errors
/// It is no PNG, JPEG or WebP image, or is too large.
pub fn inspect(file: &[u8], now: u64, random: u64) -> Result<Poster, Error> {
    if file.len() > BYTES_MAX {
        let why = format!("a poster has at most {BYTES_MAX} bytes");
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
    let Upload { id, bytes } = Upload::new(file.len(), now, random);
    Ok(Poster {
        id,
        media_type: kind.word().to_owned(),
        bytes,
        width,
        height,
    })
}

/// A poster in a response.
#[must_use]
pub fn show(poster: &Poster) -> response::Poster {
    response::Poster {
        id: poster.id.clone(),
        kind: Word::from(poster.media_type.clone()),
        bytes: poster.bytes,
        width: poster.width,
        height: poster.height,
    }
}

/// An image of a channel with its file.
///
/// # Errors
/// The channel has no such image.
pub fn file(
    tables: &Tables,
    name: &ChannelName,
    row: &Channel,
    slot: Slot,
) -> Result<PosterFile, Error> {
    let with_file = row.image(slot).and_then(|poster| {
        Some(PosterFile {
            poster: show(poster),
            data: Base64(poster.upload().read(tables)?),
        })
    });
    with_file.ok_or_else(|| Error::NotFound(format!("{name} has no {}", slot.name())))
}

pub(super) fn big_endian(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0, |sum, it| sum << 8 | u32::from(*it))
}

pub(super) fn little_endian(bytes: &[u8]) -> u32 {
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
            include_bytes!("../../../../fuzz/corpus/poster/png"),
        ),
        (
            ImageKind::Jpeg,
            include_bytes!("../../../../fuzz/corpus/poster/jpeg"),
        ),
        (
            ImageKind::Webp,
            include_bytes!("../../../../fuzz/corpus/poster/webp"),
        ),
        (
            ImageKind::Webp,
            include_bytes!("../../../../fuzz/corpus/poster/webp-lossless"),
        ),
        (
            ImageKind::Webp,
            include_bytes!("../../../../fuzz/corpus/poster/webp-alpha"),
        ),
    ];

    #[test]
    fn the_kind_and_the_size_are_read_from_the_file() {
        for (kind, file) in FILES {
            let poster = inspect(file, 1, 2).unwrap();
            assert_eq!((poster.width, poster.height), (48, 32));
            assert_eq!(poster.media_type, kind.word());
        }
    }

    #[test]
    fn a_file_that_is_cut_off_is_refused() {
        for (kind, file) in FILES {
            // The checksum of a PNG's last chunk has no content.
            for length in 0..file.len() - 4 {
                let poster = inspect(&file[..length], 1, 2);
                assert!(poster.is_err(), "{length} bytes of {kind:?}");
            }
        }
    }

    #[test]
    fn documents_and_large_images_are_refused() {
        let mut wide = FILES[0].1.to_vec();
        wide[16..20].copy_from_slice(&4_097_u32.to_be_bytes());
        let long = [FILES[0].1, &vec![0; BYTES_MAX]].concat();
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
            let (status, _, message) = inspect(file, 1, 2).unwrap_err().into_parts();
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
