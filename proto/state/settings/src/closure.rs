//! The rows that keep data [closed](access::closure), and the one step that opens it.

use access::Verb;
use access::closure::{Actions, Closure, Stance};
use bytes::Bytes;
use ledger::tables::{Draft, Schema, Tables, Write};
use model::LogIndex;

use crate::{Refusal, lease};

/// An empty row, under [`RESTORED`] and an entry, or under [`GUARDED`] and an action. Edges follow this table.
pub struct Reason;

impl Schema for Reason {
    const TABLE: &'static str = "closures";

    fn encode(&self) -> Bytes {
        Bytes::new()
    }

    fn decode(_: &[u8]) -> Option<Self> {
        Some(Self)
    }
}

const RESTORED: &str = "restored/";
const GUARDED: &str = "guarded/";

/// What [`open`] would end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Review {
    /// See [`Closure::is_restored`].
    pub is_restored: bool,
    /// The actions that everybody may do at some edge once the data is open.
    pub unruled: Actions,
    /// Those of them that were guarded.
    pub missing: Actions,
    /// The keys of the rows that keep the data closed.
    keys: Vec<String>,
}

/// The write that closes restored data. `entry` tells this restore from earlier ones.
#[must_use]
pub fn after_restore(entry: LogIndex) -> Write {
    Write::new(&format!("{RESTORED}{entry}"), LogIndex(0), Some(&Reason))
}

/// Closes the data as a restore does.
pub fn close(draft: &mut Draft<'_>, entry: LogIndex) {
    draft.overwrite(&format!("{RESTORED}{entry}"), &Reason);
}

/// See [`Closure::is_restored`].
#[must_use]
pub fn is_restored(tables: &Tables) -> bool {
    tables.keys::<Reason>(RESTORED).next().is_some()
}

/// Whether the server may delete anything for good. Restored rows may lack the setting that keeps a recording.
#[must_use]
pub fn may_delete(tables: &Tables) -> bool {
    crate::position(tables).is_some() && !is_restored(tables)
}

/// What a gate must know.
#[must_use]
pub fn of(tables: &Tables) -> Closure {
    Closure {
        is_restored: is_restored(tables),
        guarded: Actions::matching(|verb| tables.get::<Reason>(&key_of(verb)).row.is_some()),
    }
}

/// Lists an edge as the holder of a [lease], and remembers the actions that it guards. The draft stays empty if both are known.
pub fn list_edge(draft: &mut Draft<'_>, edge: &str, stance: Stance) {
    lease::list(draft, edge, stance);
    for key in stance.guarded.verbs().map(key_of) {
        if draft.get::<Reason>(&key).is_none() {
            draft.put(&key, Some(&Reason));
        }
    }
}

/// Opens the data, if the [ID](Review::id) of its review is still `reviewed`. Returns whether the data was closed.
///
/// # Errors
/// The data is closed for other reasons by now, or an edge would close it again at once.
pub fn open(draft: &mut Draft<'_>, reviewed: &str) -> Result<bool, Refusal> {
    draft.depend_on::<Reason>("");
    let review = Review::of(draft.peek());
    if review.is_closed() && review.id() != reviewed {
        let why = "the reasons why the server is closed have changed: review them again";
        return Err(Refusal::Refused(why.to_owned()));
    }
    for verb in review.missing.verbs() {
        let mut edges = lease::stances(draft.peek());
        if let Some((edge, _)) = edges.find(|(_, stance)| stance.guarded.has(verb)) {
            return Err(Refusal::Refused(format!(
                "{edge} has access rules for {verb}, and another edge has none. Give that edge the same rules, \
                 or a rule with only may = [\"{verb}\"]"
            )));
        }
    }
    for key in &review.keys {
        draft.remove::<Reason>(key);
    }
    Ok(review.is_closed())
}

impl Review {
    /// The review of these tables, with the edges that hold a lease.
    #[must_use]
    pub fn of(tables: &Tables) -> Self {
        let closure = of(tables);
        let unruled = Actions::matching(|verb| {
            lease::stances(tables).any(|(_, stance)| stance.unruled.has(verb))
        });
        let missing = Actions::matching(|verb| unruled.has(verb) && closure.guarded.has(verb));
        let restores = tables.keys::<Reason>(RESTORED).map(str::to_owned);
        Self {
            is_restored: closure.is_restored,
            unruled,
            missing,
            keys: restores.chain(missing.verbs().map(key_of)).collect(),
        }
    }

    /// Whether any client is refused for these reasons.
    #[must_use]
    pub const fn is_closed(&self) -> bool {
        !self.keys.is_empty()
    }

    /// Names the reasons, so that an operator ends only those that were shown.
    #[must_use]
    pub fn id(&self) -> String {
        self.keys.join(",")
    }
}

fn key_of(verb: Verb) -> String {
    format!("{GUARDED}{verb}")
}
