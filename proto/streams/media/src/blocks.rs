//! Reuses the blocks that hold small payloads.
//!
//! A backlog drops a whole GOP at once. The allocator would return those pages to the system, and the next GOP would fault them in
//! again. All streams of a process share one pool, so that the pool stays small when their GOPs end at different times.

#![expect(
    clippy::disallowed_types,
    reason = "like the allocator, the pool is shared and has no effect on results"
)]

use std::collections::VecDeque;

use bytes::BytesMut;
use parking_lot::{Mutex, MutexGuard};

use crate::limits::{BLOCK, FREE_BLOCKS_MAX, REUSED_BLOCKS_MAX};

/// One of so many returned blocks is freed, so that the pool shrinks when streams need less.
const FREED_ONE_IN: usize = 32;

static POOL: Mutex<Pool> = Mutex::new(Pool::new());

/// An empty handle of each of a stream's newest blocks, oldest first. A handle reclaims its block once no payload refers to it.
type Handles = VecDeque<BytesMut>;

/// The source of one stream's blocks.
#[derive(Debug, Default)]
pub(crate) struct Blocks(Handles);

impl Blocks {
    /// Returns an empty block of [`BLOCK`] bytes.
    pub(crate) fn take(&mut self) -> BytesMut {
        pool().exchange(&mut self.0)
    }
}

impl Drop for Blocks {
    fn drop(&mut self) {
        if !self.0.is_empty() {
            pool().remove_stream();
        }
    }
}

fn pool() -> MutexGuard<'static, Pool> {
    POOL.lock()
}

struct Pool {
    free: Vec<BytesMut>,
    /// The number of streams that have handles.
    streams: usize,
    returned: usize,
}

impl Pool {
    const fn new() -> Self {
        Self {
            free: Vec::new(),
            streams: 0,
            returned: 0,
        }
    }

    /// Takes back a stream's unused blocks, and gives it one block.
    fn exchange(&mut self, handles: &mut Handles) -> BytesMut {
        self.streams += usize::from(handles.is_empty());
        while let Some(unused) = handles.pop_front_if(|it| it.try_reclaim(BLOCK)) {
            self.returned = (self.returned + 1) % FREED_ONE_IN;
            if self.returned != 0 && self.free.len() < self.streams * FREE_BLOCKS_MAX {
                self.free.push(unused);
            }
        }
        if handles.len() == REUSED_BLOCKS_MAX {
            handles.pop_front();
        }
        let mut block = (self.free.pop()).unwrap_or_else(|| BytesMut::with_capacity(BLOCK));
        handles.push_back(block.split());
        block
    }

    fn remove_stream(&mut self) {
        self.streams -= 1;
        self.free.truncate(self.streams * FREE_BLOCKS_MAX);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    /// Fills so many blocks with one payload each.
    fn fill(pool: &mut Pool, handles: &mut Handles, blocks: usize, value: u8) -> Vec<Bytes> {
        let payload = |_| {
            let mut block = pool.exchange(handles);
            assert_eq!((block.len(), block.capacity()), (0, BLOCK));
            block.resize(BLOCK, value);
            block.freeze()
        };
        (0..blocks).map(payload).collect()
    }

    #[test]
    fn streams_share_the_blocks_of_a_dropped_gop_until_the_last_stream_ends() {
        let (mut pool, mut one, mut other) = (Pool::new(), Handles::new(), Handles::new());
        drop(fill(&mut pool, &mut one, 10, 1));
        drop(fill(&mut pool, &mut one, 1, 2));
        assert_eq!(pool.free.len(), 9);
        drop(fill(&mut pool, &mut other, 4, 3));
        pool.remove_stream();
        assert_eq!(pool.free.len(), 5);
        pool.remove_stream();
        assert_eq!(pool.free.len(), 0);
    }

    #[test]
    fn the_pool_keeps_only_a_part_of_a_large_gop() {
        let (mut pool, mut handles) = (Pool::new(), Handles::new());
        drop(fill(&mut pool, &mut handles, REUSED_BLOCKS_MAX, 1));
        drop(fill(&mut pool, &mut handles, 1, 2));
        assert_eq!(pool.free.len() + handles.len(), FREE_BLOCKS_MAX);
    }

    #[test]
    fn a_kept_payload_stays_intact_and_surplus_blocks_are_freed() {
        let (mut pool, mut handles) = (Pool::new(), Handles::new());
        let kept = fill(&mut pool, &mut handles, 1, 1).remove(0);
        for _ in 0..REUSED_BLOCKS_MAX * FREED_ONE_IN {
            drop(fill(&mut pool, &mut handles, 3, 2));
            assert!(pool.free.len() + handles.len() <= REUSED_BLOCKS_MAX);
        }
        assert_eq!(kept, [1; BLOCK][..]);
        assert_eq!(pool.free.len() + handles.len(), 3);
    }
}
