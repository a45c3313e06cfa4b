//! gzip for viewers with a token each, without compressing or even writing each viewer's playlist.
//!
//! The first suffix is stored as it is, and the others are references to the one before. So the blocks after the first suffix
//! depend only on its length, and all viewers share them.

use std::io;

use bytes::Bytes;
use zlib_rs::crc32::{crc32, crc32_combine_gen, crc32_combine_op};

use super::gzip::{HEADER, compress, compress_first, finish, shared};
use super::{CHUNK, MARK, fill, plain_len, repeats};

/// The size limit for spliced playlists, in bytes. Compressing one blocks the thread's other clients.
const SPLICED_MAX: usize = 4 * CHUNK;

/// Bytes that a response has beside its text and blocks: the header, the head of a stored block, the last block and the trailer.
const FRAMING: usize = HEADER.len() + 5 + 2 + 8;

/// The length and CRC-32 of a template with any suffix of one length.
///
/// A CRC is linear. Each copy of the suffix adds its own CRC, times a factor that depends only on the number of bytes after it.
pub(super) struct Trailer {
    len: usize,
    /// The sum of the factors of all copies.
    factor: u32,
    /// The part of the CRC that does not depend on the suffix.
    constant: u32,
}

/// The whole response for a template with `suffix` at its marks; `None` if they are too short or too long to be spliced.
pub(super) fn response(template: &[u8], suffix: &[u8]) -> Option<Bytes> {
    // These bounds keep each distance within the window.
    if !(repeats::LEN_MIN..=CHUNK).contains(&suffix.len()) || template.len() > CHUNK {
        return None;
    }
    let head = &template[..memchr::memchr(MARK, template)?];
    let stored = u16::try_from(head.len() + suffix.len()).ok()?;
    let make = || {
        if plain_len(template, suffix.len()) > SPLICED_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        Ok((
            blocks_behind_first(template, suffix.len())?,
            Some(Trailer::new(template, suffix)),
        ))
    };
    let rest = shared(template, suffix.len().try_into().ok()?, &make).ok()?;
    let trailer = rest.trailer.as_ref()?;
    let mut out = Vec::with_capacity(usize::from(stored) + rest.blocks.len() + FRAMING);
    let ([low, high], is_last) = (stored.to_le_bytes(), 0);
    for piece in [
        &HEADER[..],
        &[is_last, low, high, !low, !high],
        head,
        suffix,
        &rest.blocks,
    ] {
        out.extend_from_slice(piece);
    }
    finish(
        &mut out,
        trailer.constant ^ product(trailer.factor, suffix),
        trailer.len,
    );
    Some(out.into())
}

impl Trailer {
    fn new(template: &[u8], suffix: &[u8]) -> Self {
        let (mut factor, mut after) = (0, 0);
        let marks = memchr::memchr_iter(MARK, template).count();
        for piece in template.rsplit(|byte| *byte == MARK).take(marks) {
            factor ^= crc32_combine_gen((after + piece.len()) as u64);
            after += piece.len() + suffix.len();
        }
        let mut plain = Vec::new();
        fill(&mut plain, template, suffix, usize::MAX);
        Self {
            len: plain.len(),
            factor,
            constant: crc32(0, &plain) ^ product(factor, suffix),
        }
    }
}

/// What all copies of a suffix add to the CRC.
fn product(factor: u32, suffix: &[u8]) -> u32 {
    match factor {
        // `crc32_combine_op` loops forever on a factor of 0.
        0 => 0,
        _ => crc32_combine_op(crc32(0, suffix), 0, factor),
    }
}

/// The compressor gets marks instead of each suffix. The text between them has none, so it never refers to a suffix.
fn blocks_behind_first(template: &[u8], suffix_len: usize) -> io::Result<Vec<u8>> {
    let (marks, mut blocks) = (vec![MARK; suffix_len], Vec::new());
    let mut pieces = template.split(|byte| *byte == MARK).peekable();
    compress_first(pieces.next().unwrap_or_default())?;
    while let Some(piece) = pieces.next() {
        compress(&marks)?;
        blocks.extend(compress(piece)?);
        if pieces.peek().is_some() {
            blocks.extend(repeats::block(suffix_len, suffix_len + piece.len()));
        }
    }
    Ok(blocks)
}
