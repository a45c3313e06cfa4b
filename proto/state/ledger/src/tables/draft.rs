//! Builds a transaction from reads and writes.

use std::collections::{BTreeMap, BTreeSet};

use model::LogIndex;

use super::transaction::Condition;
use super::{Path, Schema, Tables, Transaction, Value, Write};
use crate::Command;
use crate::codec::Error;

/// A transaction that is being built. Reads see the draft's own writes, and become conditions. So the
/// transaction is applied only if the code that built it would still decide the same.
pub struct Draft<'a> {
    base: &'a Tables,
    tables: Tables,
    conditions: BTreeSet<Condition>,
    changes: BTreeMap<Path, Option<Value>>,
    bytes: usize,
}

/// The version of a row that the draft has written: later than all entries.
const UNCOMMITTED: LogIndex = LogIndex(u64::MAX);

/// Bytes of the tags, lengths and versions of one condition or change, at most.
const NUMBERS_BYTES: usize = 16;

impl<'a> Draft<'a> {
    /// An empty draft.
    #[must_use]
    pub fn new(base: &'a Tables) -> Self {
        Self {
            base,
            tables: base.clone(),
            conditions: BTreeSet::new(),
            changes: BTreeMap::new(),
            bytes: 0,
        }
    }

    /// Reads one row.
    pub fn get<R: Schema>(&mut self, key: &str) -> Option<R> {
        self.require(Path::of::<R>(key));
        self.tables.get(key).row
    }

    /// Adds the condition that no row changes whose key begins with `prefix`. A new row among them is a conflict, too.
    pub fn depend_on<R: Schema>(&mut self, prefix: &str) {
        let condition = Condition::range(self.base, Path::of::<R>(prefix));
        self.conditions.insert(condition);
    }

    /// The tables with the draft's writes. These reads add no condition: use [`Self::depend_on`] for that.
    #[must_use]
    pub const fn peek(&self) -> &Tables {
        &self.tables
    }

    /// Replaces a row, or removes it for `None`. An equal row is not written.
    pub fn put<R: Schema>(&mut self, key: &str, row: Option<&R>) {
        let Write { path, value, .. } = Write::new(key, UNCOMMITTED, row);
        self.require(path.clone());
        if self.tables.rows.get(&path).map(|(_, it)| it) != value.as_ref() {
            self.change(path, value);
        }
    }

    /// Removes a row, if there is one.
    pub fn remove<R: Schema>(&mut self, key: &str) {
        self.put::<R>(key, None);
    }

    /// Writes a row without a condition, and gives it a new version even if it is equal.
    pub fn overwrite<R: Schema>(&mut self, key: &str, row: &R) {
        let Write { path, value, .. } = Write::new(key, UNCOMMITTED, Some(row));
        self.change(path, value);
    }

    /// The rows that the draft changes.
    pub fn changed(&self) -> impl Iterator<Item = &Path> {
        self.changes.keys()
    }

    /// The size of the transaction, about.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The transaction, which still needs its [number](Transaction::numbered).
    ///
    /// # Errors
    /// A row, a key or the whole entry is too large for the Raft log.
    pub fn finish(self) -> Result<Transaction, Error> {
        let transaction = Transaction {
            number: 0,
            conditions: self.conditions.into_iter().collect(),
            changes: self.changes,
        };
        Command::decode(&Command::Transaction(transaction.clone()).encode())?;
        Ok(transaction)
    }

    fn require(&mut self, path: Path) {
        self.bytes += path.text.len() + NUMBERS_BYTES;
        self.conditions.insert(Condition::row(self.base, path));
    }

    fn change(&mut self, path: Path, value: Option<Value>) {
        self.bytes +=
            path.text.len() + value.as_ref().map_or(0, |it| it.bytes.len()) + NUMBERS_BYTES;
        self.tables.set(&path, value.clone(), UNCOMMITTED);
        self.changes.insert(path, value);
    }
}
