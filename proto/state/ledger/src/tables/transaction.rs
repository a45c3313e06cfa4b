//! Entries that change several rows, all or none.

use std::collections::BTreeMap;

use model::LogIndex;

use super::{Effect, Outcome, Path, Tables, Value};
use crate::codec::pieces::{PieceReader, PieceWriter};
use crate::codec::{Error, layout};
use crate::limits::{COMMAND_BYTES_MAX, TRANSACTED_BYTES_MAX, TRANSACTIONS_KEPT};
use crate::table::Table;
use crate::work::{ROW_NS, TRANSACTION_NS};

/// Changes that are made together if all conditions hold. A [`Draft`](super::Draft) builds a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transaction {
    /// The proposing origin draws the number, and finds the [`Effect`] by it. A repeated number changes nothing.
    pub number: u64,
    pub(super) conditions: Vec<Condition>,
    pub(super) changes: BTreeMap<Path, Option<Value>>,
}

/// What the writer has read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Condition {
    /// The row has this version, which is 0 for an absent row.
    Row { path: Path, version: LogIndex },
    /// The rows below a prefix are unchanged: a write would raise `newest`, and a removal would lower `rows`.
    Range {
        prefix: Path,
        rows: u64,
        newest: LogIndex,
    },
}

/// The outcomes of the recent transactions. An origin repeats a proposal that has no answer, and may have missed the first
/// outcome. Conditions alone would report a conflict then, and the origin would make its change a second time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Transactions {
    enabled: LogIndex,
    /// The number and the outcome of each entry.
    recent: Table<LogIndex, (u64, Outcome)>,
}

impl Transaction {
    /// The transaction with this number.
    #[must_use]
    pub fn numbered(self, number: u64) -> Self {
        Self { number, ..self }
    }

    /// Whether the transaction adds more rows to these tables than it removes.
    #[must_use]
    pub fn adds_rows(&self, to: &[&str], tables: &Tables) -> bool {
        let changes = self.changes.iter();
        let counted = changes.filter(|(path, _)| to.contains(&path.table()));
        let added = counted.map(|(path, value)| {
            i64::from(value.is_some()) - i64::from(tables.rows.get(path).is_some())
        });
        added.sum::<i64>() > 0
    }

    pub(crate) fn work_ns(&self) -> u64 {
        let rows = self.conditions.iter().map(|it| match it {
            Condition::Row { .. } => 1,
            Condition::Range { rows, .. } => (*rows).min(u32::MAX.into()),
        });
        TRANSACTION_NS + rows.sum::<u64>() * ROW_NS
    }
}

impl Condition {
    pub(super) fn row(tables: &Tables, path: Path) -> Self {
        let version = tables.version(&path);
        Self::Row { path, version }
    }

    pub(super) fn range(tables: &Tables, prefix: Path) -> Self {
        let (mut rows, mut newest) = (0, LogIndex(0));
        for (_, (version, _)) in tables.range(prefix.clone()) {
            (rows, newest) = (rows + 1, newest.max(*version));
        }
        Self::Range {
            prefix,
            rows,
            newest,
        }
    }

    fn holds(&self, tables: &Tables) -> bool {
        match self {
            Self::Row { path, version } => tables.version(path) == *version,
            Self::Range { prefix, .. } => Self::range(tables, prefix.clone()) == *self,
        }
    }
}

impl Tables {
    /// Applies a transaction to these tables alone, for a copy. The ledger also remembers the outcome.
    pub fn transact(&mut self, transaction: &Transaction, index: LogIndex) -> Outcome {
        if !transaction.conditions.iter().all(|it| it.holds(self)) {
            return Outcome::Conflict;
        }
        if !self.has_room(&transaction.changes, TRANSACTED_BYTES_MAX) {
            return Outcome::Full;
        }
        for (path, value) in &transaction.changes {
            self.set(path, value.clone(), index);
        }
        Outcome::Done
    }
}

impl Transactions {
    pub(crate) const fn enabled(&self) -> Option<LogIndex> {
        match self.enabled {
            LogIndex(0) => None,
            index => Some(index),
        }
    }

    pub(crate) fn apply(
        &mut self,
        transaction: &Transaction,
        index: LogIndex,
        tables: &mut Tables,
    ) -> Effect {
        self.enabled = self.enabled().unwrap_or(index);
        tables.enabled = tables.enabled().unwrap_or(index);
        let (number, mut paths) = (transaction.number, Vec::new());
        let earlier = self.recent.iter().find(|(_, it)| it.0 == number);
        let outcome = match earlier {
            Some((_, (_, outcome))) => *outcome,
            None => {
                let outcome = tables.transact(transaction, index);
                if outcome == Outcome::Done {
                    paths.extend(transaction.changes.keys().cloned());
                }
                self.remember(index, number, outcome);
                outcome
            }
        };
        Effect::Transacted {
            number,
            paths,
            outcome,
        }
    }

    fn remember(&mut self, index: LogIndex, number: u64, outcome: Outcome) {
        self.recent.insert(index, (number, outcome));
        let oldest = self.recent.iter().next().map(|(index, _)| *index);
        if let Some(oldest) = oldest.filter(|_| self.recent.len() > TRANSACTIONS_KEPT) {
            self.recent.remove(&oldest);
        }
    }

    pub(crate) fn write<E>(&self, out: &mut PieceWriter<'_, E>) -> Result<(), E> {
        out.put(&self.enabled)?;
        out.rows(self.recent.len(), self.recent.iter())
    }

    pub(crate) fn read(from: &mut PieceReader<'_>) -> Result<Self, Error> {
        let mut read = Self {
            enabled: from.take()?,
            ..Self::default()
        };
        from.rows(|index, transaction| {
            read.recent.insert(index, transaction);
        })?;
        match read.enabled() {
            Some(_) => Ok(read),
            None => Err(Error::Contradiction("transactions without a first one")),
        }
    }
}

layout! {
    struct Transaction { number, conditions: several(COMMAND_BYTES_MAX), changes }
    enum Condition {
        0 => Row { path, version },
        1 => Range { prefix, rows, newest },
    }
}

#[cfg(test)]
mod tests {
    use super::super::Draft;
    use super::super::tests::Text;
    use super::*;
    use crate::{Command, Ledger, access};

    fn text(text: &str) -> Text {
        Text(text.to_owned())
    }

    fn drafted(ledger: &Ledger, number: u64, plan: impl FnOnce(&mut Draft<'_>)) -> Command {
        let mut draft = Draft::new(ledger.tables());
        plan(&mut draft);
        Command::Transaction(draft.finish().unwrap().numbered(number))
    }

    /// Each entry also passes through its encoding, and the state through a snapshot.
    fn apply(ledger: &mut Ledger, command: &Command) -> String {
        let command = Command::decode(&command.encode()).unwrap();
        let applied = ledger.apply(LogIndex(ledger.applied().0 + 1), &command);
        assert_eq!(Ledger::restore(ledger.snapshot()).unwrap(), *ledger);
        let rows = ledger.tables().rows::<Text>();
        let rows = Vec::from_iter(rows.map(|(key, it)| format!("{key}={}", it.0))).join(" ");
        match &applied.effects[..] {
            [crate::Effect::Tables(Effect::Transacted { outcome, .. })] => {
                format!("{outcome:?} {rows}")
            }
            other => format!("{other:?}"),
        }
    }

    fn with_rows(keys: &[&str]) -> Ledger {
        let mut ledger = Ledger::new();
        let command = drafted(&ledger, 1, |draft| {
            for key in keys {
                draft.put(key, Some(&text("old")));
            }
        });
        apply(&mut ledger, &command);
        ledger
    }

    #[test]
    fn a_transaction_changes_all_rows_or_none() {
        let mut ledger = with_rows(&["a", "b"]);
        let both = drafted(&ledger, 2, |draft| {
            draft.put("a", Some(&text("new")));
            draft.remove::<Text>("b");
        });
        let rival = drafted(&ledger, 3, |draft| draft.put("b", Some(&text("rival"))));
        assert_eq!(apply(&mut ledger.clone(), &both), "Done a=new");
        assert_eq!(apply(&mut ledger, &rival), "Done a=old b=rival");
        assert_eq!(apply(&mut ledger, &both), "Conflict a=old b=rival");
    }

    #[test]
    fn a_range_conflicts_with_each_change_inside_and_with_none_outside() {
        for (key, value, outcome) in [
            ("x/1", Some("new"), "Conflict"),
            ("x/1", None, "Conflict"),
            ("x/3", Some("new"), "Conflict"),
            ("y/1", None, "Done"),
        ] {
            let mut ledger = with_rows(&["x/1", "x/2", "y/1"]);
            let count = drafted(&ledger, 2, |draft| {
                draft.depend_on::<Text>("x/");
                let rows = draft.peek().rows_below::<Text>("x/").count();
                draft.put("count", Some(&text(&rows.to_string())));
            });
            let rival = drafted(&ledger, 3, |it| it.put(key, value.map(text).as_ref()));
            apply(&mut ledger, &rival);
            assert!(apply(&mut ledger, &count).starts_with(outcome), "{key}");
        }
    }

    #[test]
    fn a_repeated_transaction_has_its_first_outcome_and_restores_nothing() {
        let mut ledger = with_rows(&[]);
        let create = drafted(&ledger, 2, |it| it.put("link", Some(&text("valid"))));
        assert_eq!(apply(&mut ledger, &create), "Done link=valid");
        assert_eq!(apply(&mut ledger, &create), "Done link=valid");
        let revoke = drafted(&ledger, 3, |it| it.remove::<Text>("link"));
        apply(&mut ledger, &revoke);
        assert_eq!(apply(&mut ledger, &create), "Done ");
    }

    #[test]
    fn only_the_recent_outcomes_are_kept() {
        let (mut all, mut tables) = (Transactions::default(), Tables::default());
        for number in 1..2 * TRANSACTIONS_KEPT as u64 {
            let transaction = Transaction {
                number,
                ..Transaction::default()
            };
            all.apply(&transaction, LogIndex(number), &mut tables);
        }
        assert_eq!(all.recent.len(), TRANSACTIONS_KEPT);
    }

    #[test]
    fn the_first_transaction_freezes_the_old_keys() {
        let change = access::Change::Revoke { name: "a".into() };
        let entry = Command::Access(access::Entry {
            number: 1,
            now: 0,
            change,
        });
        assert!(apply(&mut Ledger::new(), &entry).contains("Unknown"));
        assert!(apply(&mut with_rows(&[]), &entry).contains("Frozen"));
    }

    #[test]
    fn transactions_keep_their_bytes() {
        let command = drafted(&with_rows(&["a"]), 7, |draft| {
            draft.depend_on::<Text>("");
            draft.remove::<Text>("a");
            draft.overwrite("b", &text("x"));
        });
        let expected: &[u8] =
            b"\x02\x08\x07\x02\x00\x07texts/a\x01\x01\x06texts/\x01\x01\x02\x07texts/a\x00\x07texts/b\x01\x01x";
        assert_eq!(command.encode(), expected);
    }
}
