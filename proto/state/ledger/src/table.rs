//! An ordered map with cheap copies: a copy shares all rows that neither side has changed since.
//!
//! Saving or sending a state must not stop the work, so a copy is saved while the ledger applies entries.
//! The rows are in chunks that copies share. A copy costs as much as the list of chunks; changing a
//! shared row copies the pointers of its chunk and that one row.
//!
//! The crates for this have no mutable access to a row of an ordered map, or a license that this
//! project does not accept.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Rows of one chunk: a chunk is copied in microseconds, and the list of the chunks of 200,000
/// rows in less than a millisecond.
const CHUNK_MAX: usize = 128;

/// Rows in the order of their keys.
type Chunk<K, V> = Vec<(K, Arc<V>)>;

/// See the [module](self).
pub(crate) struct Table<K, V> {
    /// In order. No chunk is empty.
    chunks: Vec<Arc<Chunk<K, V>>>,
    len: usize,
    /// The place of the row that was found last: chunk times [`CHUNK_MAX`] plus row. An entry looks up
    /// the same row several times. It is only a guess, and atomic because threads share copies.
    last: AtomicUsize,
}

impl<K: Ord + Clone, V: Clone> Table<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The chunk for a key, and the row that has it or where it belongs.
    fn find(&self, key: &K) -> (usize, Result<usize, usize>) {
        let last = self.last.load(Ordering::Relaxed);
        let (chunk, row) = (last / CHUNK_MAX, last % CHUNK_MAX);
        let guess = self.chunks.get(chunk).and_then(|rows| rows.get(row));
        if guess.is_some_and(|row| row.0 == *key) {
            return (chunk, Ok(row));
        }
        let Some(later) = self.chunks.get(1..) else {
            return (0, Err(0));
        };
        let chunk = later.partition_point(|rows| rows[0].0 <= *key);
        let row = self.chunks[chunk].binary_search_by(|row| row.0.cmp(key));
        if let Ok(row) = row {
            self.last.store(chunk * CHUNK_MAX + row, Ordering::Relaxed);
        }
        (chunk, row)
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        let (chunk, row) = self.find(key);
        row.ok().map(|row| &*self.chunks[chunk][row].1)
    }

    pub(crate) fn contains_key(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let (chunk, Ok(row)) = self.find(key) else {
            return None;
        };
        let rows = Arc::make_mut(&mut self.chunks[chunk]);
        Some(Arc::make_mut(&mut rows[row].1))
    }

    /// Inserts a row and returns the one that had the key.
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (chunk, row) = self.find(&key);
        if self.chunks.is_empty() {
            self.chunks.push(Arc::default());
        }
        let rows = Arc::make_mut(&mut self.chunks[chunk]);
        let value = Arc::new(value);
        match row {
            Ok(row) => {
                let before = std::mem::replace(&mut rows[row].1, value);
                return Some(Arc::unwrap_or_clone(before));
            }
            Err(row) => rows.insert(row, (key, value)),
        }
        self.len += 1;
        if rows.len() == CHUNK_MAX {
            let upper = rows.split_off(CHUNK_MAX / 2);
            rows.shrink_to_fit();
            self.chunks.insert(chunk + 1, Arc::new(upper));
        }
        None
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        let (chunk, Ok(row)) = self.find(key) else {
            return None;
        };
        let rows = Arc::make_mut(&mut self.chunks[chunk]);
        let (_, removed) = rows.remove(row);
        if rows.is_empty() {
            self.chunks.remove(chunk);
        } else if rows.len() < rows.capacity() / 4 {
            rows.shrink_to_fit();
        }
        self.len -= 1;
        Some(Arc::unwrap_or_clone(removed))
    }

    /// The rows from this key on, in order.
    pub(crate) fn iter_from(&self, key: &K) -> impl Iterator<Item = (&K, &V)> + use<'_, K, V> {
        let (chunk, Ok(row) | Err(row)) = self.find(key);
        let rows = self
            .chunks
            .iter()
            .skip(chunk)
            .flat_map(|chunk| chunk.iter());
        rows.skip(row).map(|(key, value)| (key, value.as_ref()))
    }

    /// A copy with only the chunks whose first and last key `is_wanted` accepts. The copy shares these chunks.
    pub(crate) fn chunks_where(&self, is_wanted: impl Fn(&K, &K) -> bool) -> Self {
        let chunks = self.chunks.iter();
        let chunks = chunks.filter(|rows| is_wanted(&rows[0].0, &rows[rows.len() - 1].0));
        let chunks: Vec<_> = chunks.cloned().collect();
        Self {
            len: chunks.iter().map(|rows| rows.len()).sum(),
            chunks,
            ..Self::default()
        }
    }

    /// As [`Self::iter_from`], but with only the last row of each chunk that `other` shares. Two copies differ in no omitted row.
    pub(crate) fn unshared_from<'a>(
        &'a self,
        key: &K,
        other: &'a Self,
    ) -> impl Iterator<Item = (&'a K, &'a V)> + use<'a, K, V> {
        let (first, Ok(row) | Err(row)) = self.find(key);
        let chunks = self.chunks.iter().enumerate().skip(first);
        let rows = chunks.flat_map(move |(index, rows)| {
            let twin = other.chunks.get(other.find(&rows[0].0).0);
            let is_shared = twin.is_some_and(|twin| Arc::ptr_eq(twin, rows));
            let skipped = if index == first { row } else { 0 };
            &rows[skipped.max(if is_shared { rows.len() - 1 } else { 0 })..]
        });
        rows.map(|(key, value)| (key, value.as_ref()))
    }

    /// All rows in the order of their keys.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        let rows = self.chunks.iter().flat_map(|chunk| chunk.iter());
        rows.map(|(key, value)| (key, value.as_ref()))
    }
}

impl<K, V> Default for Table<K, V> {
    fn default() -> Self {
        Self {
            chunks: Vec::new(),
            len: 0,
            last: AtomicUsize::new(0),
        }
    }
}

impl<K, V> Clone for Table<K, V> {
    fn clone(&self) -> Self {
        Self {
            chunks: self.chunks.clone(),
            len: self.len,
            ..Self::default()
        }
    }
}

impl<K: Ord + Clone, V: Clone + PartialEq> PartialEq for Table<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

impl<K: Ord + Clone, V: Clone + Eq> Eq for Table<K, V> {}

impl<K: Ord + Clone + fmt::Debug, V: Clone + fmt::Debug> fmt::Debug for Table<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_change_copies_one_chunk_and_one_row() {
        let mut table = Table::default();
        for key in 0..1000 {
            table.insert(key, vec![key]);
        }
        let copy = table.clone();
        table.get_mut(&500).unwrap().push(1);
        let shared = |key| std::ptr::eq(table.get(&key).unwrap(), copy.get(&key).unwrap());
        let unlike: Vec<_> = (0..1000).filter(|key| !shared(*key)).collect();
        assert_eq!(unlike, [500]);
        let chunks = table.chunks.iter().zip(&copy.chunks);
        assert_eq!(chunks.filter(|(a, b)| !Arc::ptr_eq(a, b)).count(), 1);
        assert!(table.get_mut(&5000).is_none());
        assert_eq!(copy.get(&500), Some(&vec![500]));
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 64,
            failure_persistence: None,
            rng_seed: proptest::test_runner::RngSeed::Fixed(5),
            ..ProptestConfig::default()
        })]

        /// It behaves like a `BTreeMap`, and its copies do not change.
        #[test]
        fn it_does_what_a_map_does(
            steps in proptest::collection::vec((0u16..600, 0u8..8, any::<u32>()), 1..3000),
        ) {
            let (mut table, mut model) = (Table::default(), BTreeMap::new());
            let mut copies = Vec::new();
            for (key, what, value) in steps {
                match what {
                    0..4 => prop_assert_eq!(table.insert(key, value), model.insert(key, value)),
                    4..6 => prop_assert_eq!(table.remove(&key), model.remove(&key)),
                    6 => {
                        let (ours, theirs) = (table.get_mut(&key), model.get_mut(&key));
                        prop_assert_eq!(&ours, &theirs);
                        if let (Some(ours), Some(theirs)) = (ours, theirs) {
                            (*ours, *theirs) = (value, value);
                        }
                    }
                    _ if copies.len() < 4 => copies.push((table.clone(), model.clone())),
                    _ => prop_assert_eq!(table.get(&key), model.get(&key)),
                }
            }
            copies.push((table, model));
            for (table, model) in copies {
                prop_assert_eq!(table.len(), model.len());
                prop_assert!(table.iter().eq(model.iter()));
                prop_assert!(table.chunks.iter().all(|chunk| !chunk.is_empty()));
            }
        }
    }
}
