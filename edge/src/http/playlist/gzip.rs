//! gzip (RFC 1952) for responses that are made chunk by chunk.
//!
//! A compressor takes about 300 KiB, which a client that does not read must not hold. So each chunk is compressed by itself,
//! with the compressor of the thread, into blocks that end at a byte boundary. Such blocks can be joined (RFC 1951 §3.2.3), and
//! shared by all responses that have the same chunk.
//!
//! Viewers with a token each have no chunk in common. Their playlists are [`spliced`].

use std::cell::RefCell;
use std::io;
use std::sync::LazyLock;

use bytes::{BufMut as _, Bytes, BytesMut};
use crc_fast::{CrcAlgorithm, Digest, crc32_iso_hdlc as crc32};
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use zlib_rs::{Deflate, DeflateFlush};

use super::{CHUNK, MARK, fill, repeats};
use crate::limits::COMPRESSED_BYTES;

/// Deflate, without a name or a time, from an unknown system.
const HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];

/// An empty final block.
const LAST_BLOCK: [u8; 2] = [3, 0];

/// The fastest level that fits its codes to the text. Playlists are mostly digits.
const LEVEL: i32 = 2;

thread_local! {
    static COMPRESSOR: RefCell<Deflate> = RefCell::new(Deflate::new(LEVEL, false, 15));
}

/// Bytes of the longest playlist that is spliced. It is made at once, while the thread's other clients wait.
const SPLICED_MAX: usize = 4 * CHUNK;

/// Chunks or templates, and their blocks, by a checksum.
static COMPRESSED: LazyLock<Cache<u32, (Bytes, Bytes), BothLengths>> =
    LazyLock::new(|| Cache::with_weighter(256, COMPRESSED_BYTES, BothLengths));

#[derive(Clone)]
struct BothLengths;

impl Weighter<u32, (Bytes, Bytes)> for BothLengths {
    fn weight(&self, _: &u32, (chunk, blocks): &(Bytes, Bytes)) -> u64 {
        // The entry itself counts, too: the shortest playlists have 100 bytes.
        (chunk.len() + blocks.len() + 256) as u64
    }
}

/// Compresses one response.
pub(super) struct Gzip {
    has_begun: bool,
    digest: Digest,
}

impl Default for Gzip {
    fn default() -> Self {
        Self {
            has_begun: false,
            digest: Digest::new(CrcAlgorithm::Crc32IsoHdlc),
        }
    }
}

impl Gzip {
    /// The bytes that the client gets for the next chunk.
    pub(super) fn encode(&mut self, chunk: &[u8], is_last: bool) -> io::Result<Bytes> {
        let blocks = shared(crc32(chunk), chunk, &|| {
            COMPRESSOR.with_borrow_mut(Deflate::reset);
            compress(chunk)
        })?;
        self.digest.update(chunk);
        let mut out = BytesMut::with_capacity(blocks.len() + 2 * HEADER.len());
        if !std::mem::replace(&mut self.has_begun, true) {
            out.put_slice(&HEADER);
        }
        out.put_slice(&blocks);
        if is_last {
            finish(&mut out, self.digest.finalize(), self.digest.get_amount());
        }
        Ok(out.freeze())
    }
}

/// The whole response for a template with `suffix` at its marks; `None` if they are too short or too long for this way.
///
/// The first suffix is stored as it is, and the others are references to the one before. So the blocks behind the first one depend
/// only on its length, and all viewers share them.
pub(super) fn spliced(template: &[u8], suffix: &[u8], plain_len: usize) -> Option<Bytes> {
    // These bounds keep each distance within the window.
    if !(repeats::LEN_MIN..=CHUNK).contains(&suffix.len())
        || template.len() > CHUNK
        || plain_len > SPLICED_MAX
    {
        return None;
    }
    let stored = u16::try_from(memchr::memchr(MARK, template)? + suffix.len()).ok()?;
    // The cached blocks depend on the suffix's length, so the key includes it.
    let key = crc32(template) ^ u32::try_from(suffix.len()).ok()?;
    let rest = shared(key, template, &|| {
        blocks_behind_first(template, suffix.len())
    })
    .ok()?;
    let mut plain = Vec::with_capacity(plain_len);
    fill(&mut plain, template, suffix, usize::MAX);
    let mut out = BytesMut::with_capacity(usize::from(stored) + rest.len() + 3 * HEADER.len());
    out.put_slice(&HEADER);
    // The head of a stored block.
    out.put_u8(0);
    out.put_u16_le(stored);
    out.put_u16_le(!stored);
    out.put_slice(&plain[..stored.into()]);
    out.put_slice(&rest);
    finish(&mut out, crc32(&plain).into(), plain.len() as u64);
    Some(out.freeze())
}

fn finish(out: &mut BytesMut, checksum: u64, len: u64) {
    out.put_slice(&LAST_BLOCK);
    out.put_slice(&checksum.to_le_bytes()[..4]);
    out.put_slice(&len.to_le_bytes()[..4]);
}

fn shared(key: u32, text: &[u8], make: &dyn Fn() -> io::Result<Vec<u8>>) -> io::Result<Bytes> {
    // Another client's chunk may have the same checksum, and has that client's token.
    if let Some((_, blocks)) = COMPRESSED.get(&key).filter(|(known, _)| known == text) {
        return Ok(blocks);
    }
    let blocks = Bytes::copy_from_slice(&make()?);
    COMPRESSED.insert(key, (Bytes::copy_from_slice(text), blocks.clone()));
    Ok(blocks)
}

/// The compressor gets marks instead of each suffix. The text between them has none, so it never refers to a suffix.
fn blocks_behind_first(template: &[u8], suffix_len: usize) -> io::Result<Vec<u8>> {
    COMPRESSOR.with_borrow_mut(Deflate::reset);
    let (marks, mut blocks) = (vec![MARK; suffix_len], Vec::new());
    let mut pieces = template.split(|byte| *byte == MARK).peekable();
    compress(pieces.next().unwrap_or_default())?;
    while let Some(piece) = pieces.next() {
        compress(&marks)?;
        blocks.extend(compress(piece)?);
        if pieces.peek().is_some() {
            blocks.extend(repeats::block(suffix_len, suffix_len + piece.len()));
        }
    }
    Ok(blocks)
}

/// The next blocks of the thread's compressor.
fn compress(text: &[u8]) -> io::Result<Vec<u8>> {
    if text.is_empty() {
        return Ok(Vec::new());
    }
    // The flush adds an empty block.
    let mut room = vec![0; zlib_rs::compress_bound(text.len()) + 16];
    let written = COMPRESSOR.with_borrow_mut(|compressor| {
        let before = compressor.total_out();
        let status = compressor.compress(text, &mut room, DeflateFlush::SyncFlush);
        let written = usize::try_from(compressor.total_out() - before).ok();
        written.filter(|written| status.is_ok() && *written < room.len())
    });
    room.truncate(written.ok_or_else(|| io::Error::other("the playlist cannot be compressed"))?);
    Ok(room)
}
