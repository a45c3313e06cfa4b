//! gzip (RFC 1952) for responses that are made chunk by chunk.
//!
//! A compressor takes about 300 KiB, which a client that does not read must not hold. So each chunk is compressed by itself,
//! with the compressor of the thread, into blocks that end at a byte boundary. Such blocks can be joined (RFC 1951 §3.2.3), and
//! shared by all responses that have the same chunk.

use std::cell::RefCell;
use std::io;
use std::sync::LazyLock;

use bytes::{BufMut as _, Bytes, BytesMut};
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use zlib_rs::crc32::crc32;
use zlib_rs::{Deflate, DeflateFlush};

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

/// Chunks and their blocks, by the checksum of the chunk.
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
#[derive(Default)]
pub(super) struct Gzip {
    has_begun: bool,
    checksum: u32,
    len: u64,
}

impl Gzip {
    /// The bytes that the client gets for the next chunk.
    pub(super) fn encode(&mut self, chunk: &[u8], is_last: bool) -> io::Result<Bytes> {
        let blocks = shared_blocks(chunk)?;
        self.checksum = crc32(self.checksum, chunk);
        self.len += chunk.len() as u64;
        let mut out = BytesMut::with_capacity(blocks.len() + 2 * HEADER.len());
        if !std::mem::replace(&mut self.has_begun, true) {
            out.put_slice(&HEADER);
        }
        out.put_slice(&blocks);
        if is_last {
            out.put_slice(&LAST_BLOCK);
            out.put_u32_le(self.checksum);
            out.put_slice(&self.len.to_le_bytes()[..4]);
        }
        Ok(out.freeze())
    }
}

fn shared_blocks(chunk: &[u8]) -> io::Result<Bytes> {
    let key = crc32(0, chunk);
    // Another client's chunk may have the same checksum, and has that client's token.
    if let Some((_, blocks)) = COMPRESSED.get(&key).filter(|(known, _)| known == chunk) {
        return Ok(blocks);
    }
    let blocks = blocks(chunk)?;
    COMPRESSED.insert(key, (Bytes::copy_from_slice(chunk), blocks.clone()));
    Ok(blocks)
}

fn blocks(chunk: &[u8]) -> io::Result<Bytes> {
    // The flush adds an empty block.
    let mut room = vec![0; zlib_rs::compress_bound(chunk.len()) + 16];
    let written = COMPRESSOR.with_borrow_mut(|compressor| {
        compressor.reset();
        let status = compressor.compress(chunk, &mut room, DeflateFlush::SyncFlush);
        let written = usize::try_from(compressor.total_out()).ok();
        written.filter(|written| status.is_ok() && *written < room.len())
    });
    let written = written.ok_or_else(|| io::Error::other("the playlist cannot be compressed"))?;
    Ok(Bytes::copy_from_slice(&room[..written]))
}
