//! Removes from an image what may tell where, when or by whom it was taken: Exif, XMP, IPTC, texts, and appended files such as a
//! phone's video clip. The pixels and the colour profile stay byte for byte, and a JPEG keeps its orientation.

use super::poster::{big_endian, little_endian};
use crate::Error;

/// The chunks of PNG that have no meaning for the pixels.
const PNG_METADATA: [&[u8]; 6] = [b"eXIf", b"tEXt", b"zTXt", b"iTXt", b"tIME", b"caBX"];

/// The chunks of WebP that a decoder reads.
const WEBP_PIXELS: [&[u8]; 7] = [
    b"VP8 ", b"VP8L", b"VP8X", b"ALPH", b"ANIM", b"ANMF", b"ICCP",
];

/// The flags of `VP8X` that announce Exif and XMP.
const WEBP_METADATA_FLAGS: u8 = 0x0c;

/// The tag of the orientation in Exif.
const ORIENTATION: u32 = 0x0112;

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
    let (signature, mut rest) = file.split_at_checked(8)?;
    let mut out = signature.to_vec();
    loop {
        let length = usize::try_from(big_endian(rest.get(..4)?)).ok()?;
        let chunk = rest.split_off(..length.checked_add(12)?)?;
        let kind = &chunk[4..8];
        if !PNG_METADATA.contains(&kind) {
            out.extend_from_slice(chunk);
        }
        if kind == b"IEND" {
            return Some(out);
        }
    }
}

fn webp(file: &[u8]) -> Option<Vec<u8>> {
    let end = usize::try_from(little_endian(file.get(4..8)?)).ok()?;
    let (head, mut rest) = file.get(..end.checked_add(8)?)?.split_at_checked(12)?;
    let mut out = head.to_vec();
    while !rest.is_empty() {
        let length = usize::try_from(little_endian(rest.get(4..8)?)).ok()?;
        let chunk = rest.split_off(..length.checked_add(8)?)?;
        let padding = rest.split_off(..length % 2).unwrap_or_default();
        let start = out.len();
        if WEBP_PIXELS.contains(&&chunk[..4]) {
            out.extend_from_slice(chunk);
            out.extend_from_slice(padding);
        }
        if chunk.starts_with(b"VP8X") {
            *out.get_mut(start + 8)? &= !WEBP_METADATA_FLAGS;
        }
    }
    let length = u32::try_from(out.len() - 8).ok()?;
    out[4..8].copy_from_slice(&length.to_le_bytes());
    Some(out)
}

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
        let segment = rest.split_off(..2 + big_endian(rest.get(2..4)?) as usize)?;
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
    let read = if tiff.starts_with(b"II") {
        little_endian
    } else {
        big_endian
    };
    let directory = tiff.get(usize::try_from(read(tiff.get(4..8)?)).ok()?..)?;
    let (count, entries) = directory.split_at_checked(2)?;
    let mut entries = entries.chunks_exact(12).take(read(count) as usize);
    let entry = entries.find(|it| read(&it[..2]) == ORIENTATION)?;
    u8::try_from(read(&entry[8..10]))
        .ok()
        .filter(|it| (2..=8).contains(it))
}

/// An Exif segment that has only the orientation.
fn exif_with(orientation: u8) -> Vec<u8> {
    let head = b"\xff\xe1\0\x22Exif\0\0MM\0\x2a\0\0\0\x08\0\x01\x01\x12\0\x03\0\0\0\x01\0";
    [&head[..], &[orientation], &[0; 6]].concat()
}

#[cfg(test)]
mod tests {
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
        assert_eq!(big_endian(&turned[2..4]) as usize, turned.len() - 2);
        assert!(plain.ends_with(&JPEG[JPEG.len() / 2..]));
        inspect(&plain, 0, 0).unwrap();
    }

    #[test]
    fn a_png_loses_its_texts_and_what_follows_its_end() {
        let length = u32::try_from(PLACE.len()).unwrap().to_be_bytes();
        let chunks = PNG_METADATA.map(|kind| [&length[..], kind, PLACE, &[0; 4]].concat());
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
