//! Posters: which files are accepted.
//!
//! The pixels of a file are not decoded. Its kind decides the `Content-Type`, so no browser takes a poster for a document.

use bytes::Bytes;
use img_parts::DynImage;
use img_parts::jpeg::markers;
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

/// Checks a file that is uploaded at `now`, in seconds since 1970.
///
/// # Errors
/// It is no PNG, JPEG or WebP image, or is too large.
pub fn inspect(file: &[u8], now: u64, random: u64) -> Result<Poster, Error> {
    if file.len() > BYTES_MAX {
        let why = format!("a poster has at most {BYTES_MAX} bytes");
        return Err(Error::Invalid(why));
    }
    let Some((kind, (width, height))) = kind_and_size(file) else {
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

/// `None` if the file is cut off, or browsers do not show it.
fn kind_and_size(file: &[u8]) -> Option<(ImageKind, (u32, u32))> {
    let image = DynImage::from_bytes(Bytes::copy_from_slice(file)).ok()??;
    let kind = match &image {
        DynImage::Png(png) => png.chunk_by_type(*b"IEND").map(|_| ImageKind::Png)?,
        DynImage::Jpeg(jpeg) => {
            // Browsers show only baseline, extended and progressive frames.
            (markers::SOF0..=markers::SOF2).find_map(|frame| jpeg.segment_by_marker(frame))?;
            let scan = jpeg.segment_by_marker(markers::SOS)?;
            let pixels = &file[file.len() - (scan.len_with_entropy() - scan.len())..];
            let has_end = pixels.windows(2).any(|two| two == [0xff, markers::EOI]);
            has_end.then_some(ImageKind::Jpeg)?
        }
        DynImage::WebP(_) => ImageKind::Webp,
    };
    let size = image
        .dimensions()
        .filter(|(width, height)| *width > 0 && *height > 0)?;
    Some((kind, size))
}

#[cfg(test)]
mod tests {
    use img_parts::png::{Png, PngChunk};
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
            for length in 0..file.len() {
                let poster = inspect(&file[..length], 1, 2);
                assert!(poster.is_err(), "{length} bytes of {kind:?}");
            }
        }
    }

    #[test]
    fn documents_and_large_images_are_refused() {
        let mut wide = Png::from_bytes(FILES[0].1.into()).unwrap();
        let header = [&4_097_u32.to_be_bytes(), &wide.chunks()[0].contents()[4..]].concat();
        wide.chunks_mut()[0] = PngChunk::new(*b"IHDR", header.into());
        let wide = wide.encoder().bytes();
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
