//! Removes from an image what may tell where, when or by whom it was taken: Exif, XMP, IPTC, texts, and appended files such as a
//! phone's video clip. The pixels and the colour profile stay byte for byte, and a JPEG keeps its orientation.

use bytes::Bytes;
use img_parts::png::Png;
use img_parts::riff::RiffContent;
use img_parts::webp::{CHUNK_VP8X, WebP};

use crate::Error;

/// The chunks of PNG that have no meaning for the pixels.
const PNG_METADATA: [&[u8; 4]; 6] = [b"eXIf", b"tEXt", b"zTXt", b"iTXt", b"tIME", b"caBX"];

/// The chunks of WebP that a decoder reads.
const WEBP_PIXELS: [&[u8; 4]; 7] = [
    b"VP8 ", b"VP8L", b"VP8X", b"ALPH", b"ANIM", b"ANMF", b"ICCP",
];

/// The flags of `VP8X` that announce Exif and XMP.
const WEBP_METADATA_FLAGS: u8 = 0x0c;

/// The file of an image that [`inspect`](super::poster::inspect) has accepted, without its metadata.
///
/// # Errors
/// The file is damaged, so metadata could remain in it.
pub fn strip(file: &[u8]) -> Result<Vec<u8>, Error> {
    let stripped = match file.first() {
        Some(0x89) => png(file),
        Some(0xff) => jpeg(file),
        _ => webp(file),
    };
    stripped.ok_or_else(|| Error::Invalid("the image is damaged: save it again".to_owned()))
}

fn png(file: &[u8]) -> Option<Vec<u8>> {
    let mut png = Png::from_bytes(Bytes::copy_from_slice(file)).ok()?;
    png.chunks_mut()
        .retain(|chunk| !PNG_METADATA.contains(&&chunk.kind()));
    Some(png.encoder().bytes().into())
}

fn webp(file: &[u8]) -> Option<Vec<u8>> {
    let mut webp = WebP::from_bytes(Bytes::copy_from_slice(file)).ok()?;
    webp.chunks_mut()
        .retain(|chunk| WEBP_PIXELS.contains(&&chunk.id()));
    for chunk in webp
        .chunks_mut()
        .iter_mut()
        .filter(|chunk| chunk.id() == CHUNK_VP8X)
    {
        let (flags, rest) = chunk.content().data()?.split_first()?;
        let header = [&[flags & !WEBP_METADATA_FLAGS], rest].concat();
        *chunk.content_mut() = RiffContent::Data(header.into());
    }
    Some(webp.encoder().bytes().into())
}

/// `img_parts` would keep all that follows the first scan: further segments, and appended files.
fn jpeg(file: &[u8]) -> Option<Vec<u8>> {
    let (start, mut rest) = file.split_at_checked(2)?;
    let mut out = start.to_vec();
    loop {
        // Coded pixels last until the next marker that is neither a stuffed zero, a restart nor a fill byte.
        let is_marker = |it: &[u8]| it[0] == 0xff && !matches!(it[1], 0 | 0xd0..=0xd7 | 0xff);
        let pixels = rest.windows(2).position(is_marker)?;
        out.extend_from_slice(rest.split_off(..pixels)?);
        if rest[1] == 0xd9 {
            out.extend_from_slice(&rest[..2]);
            return Some(out);
        }
        let length = u16::from_be_bytes(*rest.get(2..)?.first_chunk()?);
        let segment = rest.split_off(..2 + usize::from(length))?;
        match (segment[1], segment.get(4..)?) {
            (0xe1, body) => out.extend(orientation(body).into_iter().flat_map(exif_with)),
            (0xe2, body) if !body.starts_with(b"ICC_PROFILE\0") => {}
            // JFIF and Adobe's segment say how to read the colours.
            (0xe3..=0xed | 0xef | 0xfe, _) => {}
            _ => out.extend_from_slice(segment),
        }
    }
}

/// The orientation in the body of an Exif segment, unless the image is upright.
fn orientation(body: &[u8]) -> Option<u8> {
    let tiff = body.strip_prefix(b"Exif\0\0")?;
    // Editors leave damaged fields behind, such as a pointer to a thumbnail that they have removed.
    let read = exif::Reader::new()
        .continue_on_error(true)
        .read_raw(tiff.to_vec());
    let fields = read
        .or_else(|error| error.distill_partial_result(drop))
        .ok()?;
    let field = fields.get_field(exif::Tag::Orientation, exif::In::PRIMARY)?;
    let orientation = u8::try_from(field.value.get_uint(0)?).ok()?;
    (2..=8).contains(&orientation).then_some(orientation)
}

/// An Exif segment that has only the orientation.
fn exif_with(orientation: u8) -> Vec<u8> {
    let head = b"\xff\xe1\0\x22Exif\0\0MM\0\x2a\0\0\0\x08\0\x01\x01\x12\0\x03\0\0\0\x01\0";
    [&head[..], &[orientation], &[0; 6]].concat()
}

#[cfg(test)]
mod tests {
    use img_parts::png::PngChunk;

    use super::*;
    use crate::channels::poster::inspect;

    const PLACE: &[u8] = b"GPS 52.5163 N 13.3777 E.";
    const JPEG: &[u8] = include_bytes!("../../../../fuzz/corpus/poster/jpeg");
    const PNG: &[u8] = include_bytes!("../../../../fuzz/corpus/poster/png");
    const WEBP: &[u8] = include_bytes!("../../../../fuzz/corpus/poster/webp-alpha");

    fn segment(marker: u8, body: &[u8]) -> Vec<u8> {
        let length = u16::try_from(body.len() + 2).unwrap().to_be_bytes();
        [&[0xff, marker][..], &length, body].concat()
    }

    #[test]
    fn a_jpeg_keeps_only_its_pixels_and_its_orientation() {
        let directory =
            b"Exif\0\0II\x2a\0\x08\0\0\0\x01\0\x12\x01\x03\0\x01\0\0\0\x06\0\0\0\0\0\0\0";
        let exif = segment(0xe1, &[&directory[..], PLACE].concat());
        let others = [0xe1, 0xe2, 0xeb, 0xed, 0xfe].map(|it| segment(it, PLACE));
        let photo = [&JPEG[..2], &exif, &others.concat(), &JPEG[2..], PLACE, JPEG].concat();
        let (plain, turned) = (strip(JPEG).unwrap(), exif_with(6));
        assert_eq!(
            strip(&photo).unwrap(),
            [&plain[..2], &turned, &plain[2..]].concat()
        );
        assert_eq!(orientation(&turned[4..]), Some(6));
        assert_eq!(turned, segment(0xe1, &turned[4..]));
        assert!(plain.ends_with(&JPEG[JPEG.len() / 2..]));
        inspect(&plain, 0, 0).unwrap();
    }

    #[test]
    fn a_png_loses_its_texts_and_what_follows_its_end() {
        let chunk = |kind: &[u8; 4]| PngChunk::new(*kind, PLACE.into()).encoder().bytes();
        let chunks = PNG_METADATA.map(chunk);
        let photo = [&PNG[..33], &chunks.concat(), &PNG[33..], PLACE].concat();
        assert_eq!(strip(&photo).unwrap(), PNG);
    }

    #[test]
    fn a_webp_loses_its_metadata_and_their_flags() {
        let length = u32::try_from(PLACE.len()).unwrap().to_le_bytes();
        let mut photo = [WEBP, b"EXIF", &length, PLACE, b"XMP ", &length, PLACE].concat();
        let whole = u32::try_from(photo.len() - 8).unwrap();
        photo[4..8].copy_from_slice(&whole.to_le_bytes());
        photo[20] |= WEBP_METADATA_FLAGS;
        assert_eq!(strip(&photo).unwrap(), WEBP);
    }
}
