//! gzip (RFC 1952) for responses that are made chunk by chunk.
//!
//! A compressor takes about 300 KiB, which a client that does not read must not hold. So each chunk is compressed by itself,
//! with the compressor of the thread, into blocks that end at a byte boundary. Such blocks can be joined (RFC 1951 §3.2.3), and
//! shared by all responses that have the same chunk.
//!
//! Viewers with a token each have no chunk in common. Their playlists are [spliced](super::splice).

use std::cell::RefCell;
use std::io;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use zlib_rs::crc32::crc32;
use zlib_rs::{Deflate, DeflateFlush};

use super::splice::Trailer;
use edge_config::limits::COMPRESSED_BYTES;

/// Deflate, without a name or a time, from an unknown system.
pub(super) const HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];

/// An empty final block.
const LAST_BLOCK: [u8; 2] = [3, 0];

/// The fastest level that fits its codes to the text. Playlists are mostly digits.
const LEVEL: i32 = 2;

thread_local! {
    static COMPRESSOR: RefCell<Deflate> = RefCell::new(Deflate::new(LEVEL, false, 15));
}

/// Compressed chunks and templates, by a checksum.
static COMPRESSED: LazyLock<Cache<u32, Arc<Compressed>, BothLengths>> =
    LazyLock::new(|| Cache::with_weighter(256, COMPRESSED_BYTES, BothLengths));

/// A chunk or a template, and its deflate blocks.
pub(super) struct Compressed {
    text: Box<[u8]>,
    pub(super) blocks: Box<[u8]>,
    /// `None` for a chunk.
    pub(super) trailer: Option<Trailer>,
}

#[derive(Clone)]
struct BothLengths;

impl Weighter<u32, Arc<Compressed>> for BothLengths {
    fn weight(&self, _: &u32, entry: &Arc<Compressed>) -> u64 {
        // The entry itself counts, too: the shortest playlists have 100 bytes.
        (entry.text.len() + entry.blocks.len() + 256) as u64
    }
}

/// Compresses one response.
#[derive(Default)]
pub(super) struct Gzip {
    has_begun: bool,
    /// The CRC-32 of the chunks so far.
    checksum: u32,
    len: usize,
}

impl Gzip {
    /// The bytes that the client gets for the next chunk.
    pub(super) fn encode(&mut self, chunk: &[u8], is_last: bool) -> io::Result<Bytes> {
        let blocks = &shared(chunk, 0, &|| Ok((compress_first(chunk)?, None)))?.blocks;
        let mut out = Vec::with_capacity(blocks.len() + 2 * HEADER.len());
        if !std::mem::replace(&mut self.has_begun, true) {
            out.extend_from_slice(&HEADER);
        }
        self.checksum = crc32(self.checksum, chunk);
        self.len += chunk.len();
        out.extend_from_slice(blocks);
        if is_last {
            finish(&mut out, self.checksum, self.len);
        }
        Ok(out.into())
    }
}

/// Appends the end of a gzip file.
pub(super) fn finish(out: &mut Vec<u8>, checksum: u32, len: usize) {
    out.extend_from_slice(&LAST_BLOCK);
    out.extend_from_slice(&checksum.to_le_bytes());
    out.extend_from_slice(&len.to_le_bytes()[..4]);
}

/// Finds a text in the cache, or calls `make`. `suffix_len` is 0 for a chunk.
pub(super) fn shared(
    text: &[u8],
    suffix_len: u16,
    make: &dyn Fn() -> io::Result<(Vec<u8>, Option<Trailer>)>,
) -> io::Result<Arc<Compressed>> {
    let key = crc32(0, text) ^ u32::from(suffix_len);
    // Another client's chunk may have the same checksum, and has that client's token.
    if let Some(known) = COMPRESSED.get(&key).filter(|known| *known.text == *text) {
        return Ok(known);
    }
    let (blocks, trailer) = make()?;
    let (text, blocks) = (text.into(), blocks.as_slice().into());
    let made = Arc::new(Compressed {
        text,
        blocks,
        trailer,
    });
    COMPRESSED.insert(key, made.clone());
    Ok(made)
}

/// Resets the thread's compressor, so that no block refers to another client's text, and returns the first blocks.
pub(super) fn compress_first(text: &[u8]) -> io::Result<Vec<u8>> {
    COMPRESSOR.with_borrow_mut(Deflate::reset);
    compress(text)
}

/// The next blocks of the thread's compressor.
pub(super) fn compress(text: &[u8]) -> io::Result<Vec<u8>> {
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
