//! Memory for the payloads of a stream.

use bytes::{Bytes, BytesMut};

use crate::blocks::Blocks;
use crate::limits::BLOCK_REST;

/// The memory of a backlog's payloads.
///
/// A payload arrives as a slice of the buffer that it was read into. Kept as it is, it would keep the
/// whole buffer: often twenty times its size, with frames of other streams.
#[derive(Debug)]
pub(crate) enum Payloads {
    /// Payloads are copied: small ones into blocks. The first field is the rest of the newest block.
    Own(BytesMut, Blocks),
    /// Payloads are in another backlog's memory already.
    Shared,
}

impl Payloads {
    /// Memory of its own, allocated with the first payload.
    pub(crate) fn own() -> Self {
        Self::Own(BytesMut::new(), Blocks::default())
    }

    /// The payload in this memory.
    pub(crate) fn keep(&mut self, payload: Bytes) -> Bytes {
        let Self::Own(room, blocks) = self else {
            return payload;
        };
        if payload.is_empty() {
            return Bytes::new();
        }
        if payload.len() > room.capacity() {
            if payload.len() > BLOCK_REST {
                return exactly_sized(payload);
            }
            *room = blocks.take();
        }
        room.extend_from_slice(&payload);
        room.split().freeze()
    }

    /// Releases all memory without payloads, because no payload is expected for now.
    pub(crate) fn rest(&mut self) {
        if let Self::Own(..) = self {
            *self = Self::own();
        }
    }
}

/// The payload in an allocation of its size. A message that was assembled from chunks has one already, and is not copied.
fn exactly_sized(payload: Bytes) -> Bytes {
    // The conversion to a `Vec` moves a slice to the front of its buffer, which is wasted if the slice is then copied.
    let bytes = match payload.try_into_mut() {
        Ok(unique) if unique.capacity() == unique.len() => Vec::from(unique),
        Ok(unique) => return Bytes::copy_from_slice(&unique),
        Err(shared) => return Bytes::copy_from_slice(&shared),
    };
    match bytes.capacity() == bytes.len() {
        true => bytes.into(),
        false => Bytes::copy_from_slice(&bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::BLOCK;

    #[test]
    fn small_payloads_share_blocks_and_none_keeps_the_read_buffer() {
        let mut payloads = Payloads::own();
        let read = Bytes::from(vec![7; 65_536]);
        let mut kept = Vec::new();
        for len in [300, 90, 0, 500, 20_000, 90, 7_000, 90] {
            let payload = payloads.keep(read.slice(..len));
            assert_eq!(payload, read[..len]);
            kept.push(payload);
        }
        assert!(read.is_unique(), "no payload holds the read buffer");
        let place = |index: usize| kept[index].as_ptr() as usize;
        assert_eq!(place(0) + 300, place(1));
        assert_eq!(place(1) + 90, place(3));
        assert_eq!(place(3) + 500, place(5), "the large one lies elsewhere");
        assert_eq!(place(5) + 90, place(6));
        assert_eq!(place(6) + 7_000, place(7));
    }

    #[test]
    fn a_large_payload_is_copied_unless_it_fills_its_allocation() {
        for (range, is_copied) in [(0..20_000, false), (0..9_000, true), (9_000..20_000, true)] {
            let buffer = Bytes::from(vec![7; 20_000]);
            let (allocation, payload) = (buffer.as_ptr_range(), buffer.slice(range.clone()));
            drop(buffer);
            let kept = Payloads::own().keep(payload);
            assert_eq!(kept, vec![7; range.len()]);
            assert_eq!(allocation.contains(&kept.as_ptr()), !is_copied);
        }
    }

    #[test]
    fn little_of_a_block_remains_unused() {
        let mut payloads = Payloads::own();
        let read = Bytes::from(vec![7; 65_536]);
        let mut blocks = 0;
        let (mut inside, mut room) = (0, 0);
        for len in (0..10_000).map(|index| 90 + index * 7919 % 1_800) {
            let payload = payloads.keep(read.slice(..len));
            let Payloads::Own(block, _) = &payloads else {
                unreachable!("it owns")
            };
            blocks += usize::from(block.capacity() > room);
            // What went elsewhere has memory of exactly its size.
            if block.capacity() != room {
                inside += payload.len();
            }
            room = block.capacity();
        }
        assert!(blocks > 100, "{blocks} blocks");
        assert!(inside * 100 > blocks * BLOCK * 93, "{inside} in {blocks}");
    }
}
