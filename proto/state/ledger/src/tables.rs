//! Replicated tables: rows of settings and jobs that every origin has.
//!
//! The ledger stores rows as bytes, and changes one only if it still has the version that the writer read. What a row means
//! is decided outside the ledger, so a new table is one implementation of [`Schema`], and no new kind of entry.
//! A [`Transaction`] changes several rows at once.

mod copies;
mod draft;
mod transaction;

use bytes::Bytes;
use model::LogIndex;

use crate::codec::pieces::{PieceReader, PieceWriter};
use crate::codec::{Error, layout};
use crate::limits::{COMMAND_BYTES_MAX, ROW_BYTES_MAX, TABLES_BYTES_MAX};
use crate::outcome::Audience;
use crate::table::Table;

pub use self::copies::{Difference, Stored};
pub use self::draft::Draft;
pub use self::transaction::Transaction;
pub(crate) use self::transaction::Transactions;

/// The rows of one table.
///
/// Rows are stored data: a later release may append fields, so [`decode`](Self::decode) ignores what follows the known ones.
pub trait Schema: Sized {
    /// The name of the table. It has no slash.
    const TABLE: &'static str;
    /// The row as it is stored.
    fn encode(&self) -> Bytes;
    /// Reads a stored row.
    fn decode(bytes: &[u8]) -> Option<Self>;
}

/// What an origin proposes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Drawn by the origin that proposes it, which finds the [`Effect`] by it.
    pub number: u64,
    /// `None` only enables tables and leases.
    pub write: Option<Write>,
}

/// A change of one row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    path: Path,
    version: LogIndex,
    value: Option<Value>,
}

/// The table and the key of a row.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Path {
    text: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Value {
    bytes: Bytes,
}

/// A row as it was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Versioned<R> {
    /// The entry that wrote it last; 0 if there is no row.
    pub version: LogIndex,
    /// The row.
    pub row: Option<R>,
}

/// What became of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The rows are written.
    Done,
    /// A row has another version. Read it again.
    Conflict,
    /// The tables have [`TABLES_BYTES_MAX`] bytes.
    Full,
}

/// What an entry did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// An entry was applied.
    Written {
        /// The number of the entry.
        number: u64,
        /// The row that it is about.
        path: Option<Path>,
        /// The result.
        outcome: Outcome,
    },
    /// A transaction was applied, or repeated.
    Transacted {
        /// The number of the entry.
        number: u64,
        /// The rows that this entry has changed. A repetition changes none.
        paths: Vec<Path>,
        /// The result of the first entry with this number.
        outcome: Outcome,
    },
}

/// All tables. A copy shares its rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tables {
    enabled: LogIndex,
    rows: Table<Path, (LogIndex, Value)>,
    bytes: usize,
}

impl Write {
    /// Replaces or removes the row that has this version.
    #[must_use]
    pub fn new<R: Schema>(key: &str, version: LogIndex, row: Option<&R>) -> Self {
        Self {
            path: Path::of::<R>(key),
            version,
            value: row.map(|row| Value {
                bytes: row.encode(),
            }),
        }
    }

    /// Whether the write makes a row that did not exist.
    #[must_use]
    pub const fn adds_row(&self) -> bool {
        self.version.0 == 0 && self.value.is_some()
    }
}

impl Path {
    fn of<R: Schema>(key: &str) -> Self {
        Self {
            text: format!("{}/{key}", R::TABLE),
        }
    }

    /// The path with this text: the table, a slash and the key.
    #[must_use]
    pub const fn new(text: String) -> Self {
        Self { text }
    }

    /// The table, a slash and the key.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The name of the table.
    #[must_use]
    pub fn table(&self) -> &str {
        self.text.split('/').next().unwrap_or_default()
    }

    /// The key, if the row belongs to the table of `R`.
    #[must_use]
    pub fn key<R: Schema>(&self) -> Option<&str> {
        self.text.strip_prefix(R::TABLE)?.strip_prefix('/')
    }
}

impl Effect {
    #[allow(clippy::unused_self, reason = "every effect has this method")]
    pub(crate) const fn audience(&self) -> Audience<'_> {
        Audience::Origins
    }
}

impl Tables {
    /// The first entry for tables. It shows that all origins know tables and leases; before it, none may be proposed.
    #[must_use]
    pub const fn enabled(&self) -> Option<LogIndex> {
        match self.enabled {
            LogIndex(0) => None,
            index => Some(index),
        }
    }

    /// Bytes of all rows in memory, about.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// One row.
    #[must_use]
    pub fn get<R: Schema>(&self, key: &str) -> Versioned<R> {
        let found = self.rows.get(&Path::of::<R>(key));
        Versioned {
            version: found.map_or(LogIndex(0), |(version, _)| *version),
            row: found.and_then(|(_, value)| R::decode(&value.bytes)),
        }
    }

    /// The rows of a table, in the order of their keys.
    pub fn rows<R: Schema>(&self) -> impl Iterator<Item = (&str, R)> {
        self.rows_below("")
    }

    /// The rows whose keys begin with `prefix`, in the order of their keys.
    pub fn rows_below<R: Schema>(
        &self,
        prefix: &str,
    ) -> impl Iterator<Item = (&str, R)> + use<'_, R> {
        let rows = self.range(Path::of::<R>(prefix));
        rows.filter_map(|(path, (_, value))| Some((path.key::<R>()?, R::decode(&value.bytes)?)))
    }

    /// The keys that begin with `prefix`, in order. No row is decoded.
    pub fn keys<R: Schema>(&self, prefix: &str) -> impl Iterator<Item = &str> + use<'_, R> {
        let rows = self.range(Path::of::<R>(prefix));
        rows.filter_map(|(path, _)| path.key::<R>())
    }

    fn range(&self, prefix: Path) -> impl Iterator<Item = (&Path, &(LogIndex, Value))> {
        let rows = self.rows.iter_from(&prefix);
        rows.take_while(move |(path, _)| path.text.starts_with(&prefix.text))
    }

    fn version(&self, path: &Path) -> LogIndex {
        let row = self.rows.get(path);
        row.map_or(LogIndex(0), |(version, _)| *version)
    }

    pub(crate) fn apply(&mut self, entry: &Entry, index: LogIndex) -> Effect {
        if self.enabled().is_none() {
            self.enabled = index;
        }
        let write = entry.write.as_ref();
        Effect::Written {
            number: entry.number,
            path: write.map(|write| write.path.clone()),
            outcome: write.map_or(Outcome::Done, |write| self.change(write, index)),
        }
    }

    fn change(&mut self, write: &Write, index: LogIndex) -> Outcome {
        if self.version(&write.path) != write.version {
            return Outcome::Conflict;
        }
        if !self.has_room([(&write.path, &write.value)], TABLES_BYTES_MAX) {
            return Outcome::Full;
        }
        self.set(&write.path, write.value.clone(), index);
        Outcome::Done
    }

    /// Changes that free memory always have room.
    fn has_room<'a>(
        &self,
        changes: impl IntoIterator<Item = (&'a Path, &'a Option<Value>)>,
        limit: usize,
    ) -> bool {
        let (mut freed, mut added) = (0, 0);
        for (path, value) in changes {
            freed += self.rows.get(path).map_or(0, |(_, it)| weight(path, it));
            added += value.as_ref().map_or(0, |it| weight(path, it));
        }
        added <= freed || self.bytes + added - freed <= limit
    }

    fn set(&mut self, path: &Path, value: Option<Value>, version: LogIndex) {
        self.bytes += value.as_ref().map_or(0, |it| weight(path, it));
        let before = match value {
            Some(value) => self.rows.insert(path.clone(), (version, value)),
            None => self.rows.remove(path),
        };
        self.bytes -= before.map_or(0, |(_, it)| weight(path, &it));
    }

    pub(crate) fn write<E>(&self, out: &mut PieceWriter<'_, E>) -> Result<(), E> {
        out.put(&self.enabled)?;
        out.rows(self.rows.len(), self.rows.iter())
    }

    pub(crate) fn read(from: &mut PieceReader<'_>) -> Result<Self, Error> {
        let mut read = Self {
            enabled: from.take()?,
            ..Self::default()
        };
        from.rows(|path, row: (LogIndex, Value)| {
            read.bytes += weight(&path, &row.1);
            read.rows.insert(path, row);
        })?;
        if read.enabled().is_none() {
            return Err(Error::Contradiction("tables that no entry has enabled"));
        }
        Ok(read)
    }
}

/// Bytes that a row takes in memory, about.
fn weight(path: &Path, value: &Value) -> usize {
    path.text.len() + value.bytes.len() + 128
}

layout! {
    struct Entry { number, write }
    struct Write { path, version, value }
    struct Path { text }
    struct Value { bytes: bytes(ROW_BYTES_MAX) }
    enum Outcome {
        0 => Done,
        1 => Conflict,
        2 => Full,
    }
    enum Effect {
        10 => Written { number, path, outcome },
        12 => Transacted { number, paths: several(COMMAND_BYTES_MAX), outcome },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Eq)]
    pub(super) struct Text(pub(super) String);

    impl Schema for Text {
        const TABLE: &'static str = "texts";
        fn encode(&self) -> Bytes {
            self.0.clone().into()
        }
        fn decode(bytes: &[u8]) -> Option<Self> {
            String::from_utf8(bytes.to_vec()).ok().map(Self)
        }
    }

    pub(super) fn put(
        tables: &mut Tables,
        index: u64,
        key: &str,
        read: u64,
        text: Option<&str>,
    ) -> Outcome {
        let row = text.map(|text| Text(text.to_owned()));
        let write = Some(Write::new(key, LogIndex(read), row.as_ref()));
        let (Effect::Written { outcome, .. } | Effect::Transacted { outcome, .. }) =
            tables.apply(&Entry { number: 1, write }, LogIndex(index));
        outcome
    }

    #[test]
    fn a_row_changes_only_for_a_writer_that_has_read_its_version() {
        let mut tables = Tables::default();
        assert_eq!(put(&mut tables, 5, "a", 0, Some("one")), Outcome::Done);
        assert_eq!(tables.enabled(), Some(LogIndex(5)));
        assert_eq!(put(&mut tables, 6, "a", 0, Some("late")), Outcome::Conflict);
        assert_eq!(put(&mut tables, 7, "a", 5, Some("two")), Outcome::Done);
        let rows: Vec<_> = tables.rows::<Text>().collect();
        assert_eq!(rows, [("a", Text("two".into()))]);
        assert_eq!(put(&mut tables, 8, "a", 7, None), Outcome::Done);
        assert_eq!((tables.get::<Text>("a").row, tables.bytes), (None, 0));
    }

    #[test]
    fn full_tables_still_take_a_removal() {
        let mut tables = Tables::default();
        put(&mut tables, 1, "a", 0, Some("one"));
        tables.bytes = TABLES_BYTES_MAX;
        assert_eq!(put(&mut tables, 2, "b", 0, Some("two")), Outcome::Full);
        assert_eq!(put(&mut tables, 3, "a", 1, None), Outcome::Done);
    }
}
