//! Asks the processor for memory before the media path reads it.
//!
//! With hundreds of streams or viewers, their state leaves the cache between two video frames. Code that then follows its pointers
//! waits for one cache line after the other. Prefetched lines arrive together.
//!
//! A prefetch is only a hint: it reads no value, and an outdated or invalid address has no effect on the program.

use std::collections::{BTreeMap, VecDeque};

const LINE: usize = 64;

/// The bytes that one mask of a [`Footprint`] covers.
const BLOCK: usize = LINE * u64::BITS as usize;

/// A [`Footprint`] ignores further blocks. The state of an RTMP publisher is spread over up to this many.
const BLOCKS_MAX: usize = 16;

/// A [`Footprint`] is collected again after so many uses, because buffers move and clients change their roles.
const USES_MAX: u8 = 64;

/// Prefetches a value, but nothing that it points to.
#[inline]
pub fn value<T: ?Sized>(value: &T) {
    lines(std::ptr::from_ref(value).addr(), size_of_val(value)).for_each(line);
}

/// Prefetches `count` values from `first` on. They need not exist.
#[inline]
pub fn array<T>(first: *const T, count: usize) {
    lines(first.addr(), count * size_of::<T>()).for_each(line);
}

/// The cache lines of scattered values, remembered so that they can be prefetched without following the pointers between them.
#[derive(Debug, Default)]
pub struct Footprint {
    /// The address of each block, and a bit for each of its lines. Unused entries are last, and have no bits.
    blocks: [(usize, u64); BLOCKS_MAX],
    uses_left: u8,
}

impl Footprint {
    /// Prefetches all lines. `collect` adds the values at the first call, and again from time to time.
    #[inline]
    pub fn prefetch(&mut self, collect: impl FnOnce(&mut Self)) {
        if self.uses_left == 0 {
            (self.blocks, self.uses_left) = (Default::default(), USES_MAX);
            collect(self);
        }
        self.uses_left -= 1;
        self.for_each_line(line);
    }

    /// Adds a value, but nothing that it points to.
    pub fn add<T: ?Sized>(&mut self, value: &T) {
        self.add_range(std::ptr::from_ref(value).addr(), size_of_val(value));
    }

    /// Adds the first `count` slots of a queue. They keep their addresses if the queue is cleared whenever it is empty.
    pub fn add_slots<T>(&mut self, queue: &VecDeque<T>, count: usize) {
        let bytes = count.min(queue.capacity()) * size_of::<T>();
        self.add_range(queue.as_slices().0.as_ptr().addr(), bytes);
    }

    /// Adds the first entry of a map.
    pub fn add_first<K: Ord, V>(&mut self, map: &BTreeMap<K, V>) {
        if let Some((key, value)) = map.first_key_value() {
            self.add(key);
            self.add(value);
        }
    }

    /// Adds so many bytes from an address on.
    pub fn add_range(&mut self, address: usize, bytes: usize) {
        for line in lines(address, bytes) {
            let block = line - line % BLOCK;
            if let Some(entry) = (self.blocks.iter_mut()).find(|it| it.0 == block || it.1 == 0) {
                *entry = (block, entry.1 | 1 << (line % BLOCK / LINE));
            }
        }
    }

    #[inline]
    fn for_each_line(&self, mut visit: impl FnMut(usize)) {
        for &(block, mut mask) in self.blocks.iter().take_while(|it| it.1 != 0) {
            while mask != 0 {
                visit(block + mask.trailing_zeros() as usize * LINE);
                mask &= mask - 1;
            }
        }
    }
}

#[inline]
fn lines(address: usize, bytes: usize) -> impl Iterator<Item = usize> {
    let end = if bytes == 0 {
        0
    } else {
        (address + bytes).div_ceil(LINE)
    };
    (address / LINE..end).map(|number| number * LINE)
}

#[inline]
fn line(address: usize) {
    // The library takes a slice and an index that may be out of bounds.
    let anchor: &[u8] = &[];
    prefetch_index::prefetch_index(anchor, address.wrapping_sub(anchor.as_ptr().addr()));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines_of(footprint: &Footprint) -> Vec<usize> {
        let mut all = Vec::new();
        footprint.for_each_line(|line| all.push(line));
        all
    }

    #[test]
    fn each_line_of_the_ranges_is_prefetched_once() {
        let mut footprint = Footprint::default();
        for (address, bytes) in [(4_090, 10), (4_096, 65), (9_000, 0), (64, 64)] {
            footprint.add_range(address, bytes);
        }
        assert_eq!(lines_of(&footprint), [64, 4_032, 4_096, 4_160]);
    }

    #[test]
    fn unmapped_addresses_do_no_harm_and_are_replaced() {
        let mut footprint = Footprint::default();
        footprint.prefetch(|it| it.add_range(0, 100 * BLOCK));
        assert_eq!(lines_of(&footprint).len(), BLOCKS_MAX * BLOCK / LINE);
        for _ in 0..USES_MAX {
            footprint.prefetch(|it| it.add_range(128, 1));
        }
        assert_eq!(lines_of(&footprint), [128]);
    }
}
