//! Copies of some tables, and how two copies differ. Edges follow tables this way.

use std::cmp::Ordering;

use bytes::Bytes;
use model::LogIndex;

use super::{Path, Schema, Tables, Value};

/// A row as the ledger has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stored<'a> {
    /// The entry that wrote the row last.
    pub version: LogIndex,
    /// See [`Schema::encode`].
    pub bytes: &'a Bytes,
}

/// A row that is new, changed or gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Difference<'a> {
    /// Its table and its key.
    pub path: &'a Path,
    /// The row in the earlier copy.
    pub before: Option<Stored<'a>>,
    /// The row in the later copy.
    pub after: Option<Stored<'a>>,
}

impl Stored<'_> {
    /// Decodes the row.
    #[must_use]
    pub fn row<R: Schema>(self) -> Option<R> {
        R::decode(self.bytes)
    }
}

impl Tables {
    /// A copy that has the named tables, and few other rows. Unlike a whole copy, it does not keep the outdated rows of
    /// large tables in memory. The copy is only for reading.
    #[must_use]
    pub fn part(&self, tables: &[&str]) -> Self {
        let prefixes = Vec::from_iter(tables.iter().map(|it| format!("{it}/")));
        let overlaps = |first: &Path, last: &Path| {
            prefixes.iter().any(|prefix| {
                last.text >= *prefix && (first.text < *prefix || first.text.starts_with(prefix))
            })
        };
        Self {
            rows: self.rows.chunks_where(overlaps),
            ..*self
        }
    }

    /// The rows of one table that differ from those of an earlier copy, in the order of their keys.
    pub fn since<'a>(
        &'a self,
        earlier: &'a Self,
        table: &str,
    ) -> impl Iterator<Item = Difference<'a>> + use<'a> {
        let rows = |tables: &'a Self, other: &'a Self| {
            let prefix = Path::new(format!("{table}/"));
            let rows = tables.rows.unshared_from(&prefix, &other.rows);
            let rows = rows.take_while(move |(path, _)| path.text.starts_with(&prefix.text));
            rows.peekable()
        };
        let (mut old, mut new) = (rows(earlier, self), rows(self, earlier));
        std::iter::from_fn(move || {
            loop {
                let order = match (old.peek(), new.peek()) {
                    (Some(old), Some(new)) => old.0.cmp(new.0),
                    (Some(_), None) => Ordering::Less,
                    (None, _) => Ordering::Greater,
                };
                let (before, after) = (
                    old.next_if(|_| order.is_le()),
                    new.next_if(|_| order.is_ge()),
                );
                let is_same =
                    (before.zip(after)).is_some_and(|(a, b)| std::ptr::eq(a.1, b.1) || a.1 == b.1);
                if !is_same {
                    return Some(Difference {
                        path: before.or(after)?.0,
                        before: before.map(|it| stored(it.1)),
                        after: after.map(|it| stored(it.1)),
                    });
                }
            }
        })
    }

    /// Sets a row of a copy to what the original has, or removes it for `None`.
    pub fn copy_row(&mut self, path: &Path, version: LogIndex, bytes: Option<Bytes>) {
        self.set(path, bytes.map(|bytes| Value { bytes }), version);
    }
}

const fn stored((version, value): &(LogIndex, Value)) -> Stored<'_> {
    Stored {
        version: *version,
        bytes: &value.bytes,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn tables(rows: &[(u8, u16, u8)], mut tables: Tables) -> Tables {
        for (table, key, value) in rows {
            let path = Path::new(format!("{}/{key}", ["a", "a-b", "b"][usize::from(*table)]));
            let bytes = (*value > 0).then(|| Bytes::from(vec![*value]));
            tables.copy_row(&path, LogIndex((*value).into()), bytes);
        }
        tables
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 32,
            failure_persistence: None,
            rng_seed: proptest::test_runner::RngSeed::Fixed(82),
            ..ProptestConfig::default()
        })]

        #[test]
        fn a_copy_that_takes_the_differences_of_parts_has_the_same_table(
            first in proptest::collection::vec((0u8..3, 0u16..400, 0u8..4), 0..1200),
            then in proptest::collection::vec((0u8..3, 0u16..400, 0u8..4), 0..100),
        ) {
            let earlier = tables(&first, Tables::default());
            let later = tables(&then, earlier.clone());
            for table in ["a", "a-b", "b"] {
                let (mut copy, old, new) = (earlier.clone(), earlier.part(&[table]), later.part(&[table]));
                for Difference { path, before, after } in new.since(&old, table) {
                    prop_assert!(before != after && path.table() == table);
                    let version = after.map_or(LogIndex(0), |it| it.version);
                    copy.copy_row(path, version, after.map(|it| it.bytes.clone()));
                }
                let rows = |it: &Tables| {
                    Vec::from_iter(it.range(Path::new(format!("{table}/"))).map(|(a, b)| (a.clone(), b.clone())))
                };
                prop_assert_eq!(rows(&copy), rows(&later));
            }
        }
    }
}
