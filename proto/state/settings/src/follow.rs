//! The tables that edges follow. An origin sends the rows that differ from what it has sent before, and an edge applies each
//! change as a whole. So an edge, too, never sees half a transaction.
//!
//! To let edges follow another table, add it to [`FOLLOWED`].

use std::sync::Arc;

use access::Verb;
use access::channel::{ChannelName, Visibility};
use access::gate::{Gate, Now, Withdrawal};
use access::issued::{Hash, IssuedKey, LinkTo};
use bytes::Bytes;
use ledger::tables::{Difference, Draft, Path, Schema, Stored, Tables, Transaction};
use model::LogIndex;
use recording::Started;
use recording::broadcast::Broadcast;
use recording::sessions::{Tickets, Unlabelled};

use crate::Refusal;
use crate::ban::Ban;
use crate::channel::Channel;
use crate::deployment::Deployment;
use crate::erasure::Erasure;
use crate::guard::{ClosedPath, Scripted};
use crate::key::{Key, Named};
use crate::link::Link;

/// The tables that every edge has a copy of.
pub const FOLLOWED: [&str; 16] = [
    Channel::TABLE,
    crate::chat::Current::TABLE,
    Link::TABLE,
    Key::TABLE,
    ClosedPath::TABLE,
    Ban::TABLE,
    crate::closure::Reason::TABLE,
    Deployment::TABLE,
    Scripted::TABLE,
    Broadcast::TABLE,
    crate::past::Opening::TABLE,
    Unlabelled::TABLE,
    Started::TABLE,
    Tickets::TABLE,
    Erasure::TABLE,
    Position::TABLE,
];

/// Bytes of the rows in one message, and the row that crosses this limit.
const MESSAGE_BYTES: usize = 256 << 10;

/// An empty row that each change of a followed table writes. The [migration](crate::migration) writes it first.
pub(crate) struct Position;

impl Schema for Position {
    const TABLE: &'static str = "settings";

    fn encode(&self) -> Bytes {
        Bytes::new()
    }

    fn decode(_: &[u8]) -> Option<Self> {
        Some(Self)
    }
}

/// The last entry that changed a followed table. `None` until the [migration](crate::migration) is complete.
#[must_use]
pub fn position(tables: &Tables) -> Option<LogIndex> {
    let read = tables.get::<Position>("");
    read.row.map(|Position| read.version)
}

/// Whether a copy with this position has all rows. An origin that follows fewer tables writes rows without a new position.
#[must_use]
pub fn is_at(tables: &Tables, copied: LogIndex) -> bool {
    let nothing = Tables::default();
    let mut rows = differences(&nothing, tables).filter_map(|row| row.after);
    position(tables) == Some(copied) && rows.all(|row| row.version <= copied)
}

/// The transaction of a draft.
///
/// # Errors
/// The change is too large for one entry.
pub fn finish(mut draft: Draft<'_>) -> Result<Transaction, Refusal> {
    if draft.changed().any(|it| FOLLOWED.contains(&it.table())) {
        draft.overwrite("", &Position);
    }
    let too_large = |why| Refusal::Invalid(format!("the change is too large to store: {why}"));
    draft.finish().map_err(too_large)
}

/// A part of a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    /// This message and the following ones replace the whole copy.
    pub is_whole: bool,
    /// The rows that are new, changed or gone.
    pub rows: Vec<Row>,
    /// More messages belong to this change.
    pub has_more: bool,
}

/// A row on its way to an edge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The table and the key.
    pub path: Path,
    /// The entry that wrote the row.
    pub version: LogIndex,
    /// `None` if the row is gone.
    pub bytes: Option<Bytes>,
}

/// The messages that bring an edge from the tables `sent`, or from nothing, to the tables `now`. There is at least one.
#[must_use]
pub fn messages(sent: Option<&Tables>, now: &Tables) -> Vec<Message> {
    let (nothing, mut messages, mut bytes) = (Tables::default(), Vec::new(), 0);
    let mut message = Message {
        is_whole: sent.is_none(),
        ..Message::default()
    };
    for Difference { path, after, .. } in differences(sent.unwrap_or(&nothing), now) {
        if bytes >= MESSAGE_BYTES {
            (message.has_more, bytes) = (true, 0);
            messages.push(std::mem::take(&mut message));
        }
        let row = Row {
            path: path.clone(),
            version: after.map_or(LogIndex(0), |it| it.version),
            bytes: after.map(|it| for_edges(path, it)),
        };
        bytes += path.as_str().len() + row.bytes.as_ref().map_or(0, Bytes::len);
        message.rows.push(row);
    }
    messages.push(message);
    messages
}

/// Whether two copies have the same rows in the followed tables.
#[must_use]
pub fn are_same(one: &Tables, other: &Tables) -> bool {
    differences(one, other).next().is_none()
}

fn for_edges(path: &Path, row: Stored<'_>) -> Bytes {
    match path.key::<Channel>() {
        Some(_) => row
            .row::<Channel>()
            .map_or_else(Bytes::new, |it| it.for_edges().encode()),
        None => row.bytes.clone(),
    }
}

fn differences<'a>(before: &'a Tables, after: &'a Tables) -> impl Iterator<Item = Difference<'a>> {
    FOLLOWED.iter().flat_map(|table| after.since(before, table))
}

/// Collects the messages of one stream from an origin.
#[derive(Debug)]
pub struct Receiver {
    copy: Arc<Tables>,
}

impl Receiver {
    /// Begins with the copy that the edge has.
    #[must_use]
    pub const fn new(copy: Arc<Tables>) -> Self {
        Self { copy }
    }

    /// Returns the new copy if the message completes a change.
    pub fn handle(&mut self, message: Message) -> Option<Arc<Tables>> {
        if message.is_whole {
            self.copy = Arc::default();
        }
        let copy = Arc::make_mut(&mut self.copy);
        for row in message.rows {
            // A slice would keep the whole message in memory.
            let bytes = row.bytes.as_deref().map(Bytes::copy_from_slice);
            copy.copy_row(&row.path, row.version, bytes);
        }
        (!message.has_more).then(|| self.copy.clone())
    }
}

/// What a gate must learn of a change. Finding that takes time in proportion to the keys, so an edge does not lock its gate meanwhile.
#[derive(Debug, Default)]
pub struct ForGate {
    closure: access::closure::Closure,
    /// `None` revokes the key.
    keys: Vec<(String, Option<IssuedKey>)>,
    channels: Vec<(ChannelName, Option<Visibility>)>,
    /// Whether each changed channel is in rehearsal.
    rehearsals: Vec<(ChannelName, bool)>,
    /// The destinations of each changed channel that are off.
    stopped: Vec<(ChannelName, Vec<String>)>,
    /// Whether each changed channel admits tokens, and the secret of its passes.
    credentials: Vec<(ChannelName, bool, Option<Hash>)>,
    /// A deleted channel is not listed, because its renditions stay closed for a while.
    suffixes: Vec<(ChannelName, Vec<String>)>,
    deployed: Vec<(String, bool)>,
    scripted: Vec<(String, bool)>,
    /// The actions that need a key on each changed path.
    closed: Vec<(String, Vec<Verb>)>,
    /// Each withdrawal has the wall time until which it matters.
    withdrawals: Vec<(Withdrawal, u64)>,
}

impl ForGate {
    /// The change from one copy to the next.
    #[must_use]
    pub fn between(before: &Tables, after: &Tables) -> Self {
        let (set, revoked) = key_changes(before, after);
        let set = set
            .into_iter()
            .map(|(key, link)| (key.name.clone(), key.issued(link)));
        let channels = after.since(before, Channel::TABLE).filter_map(|row| {
            // A row that this release cannot read may be that of a private channel.
            let visibility = |it: Stored<'_>| {
                it.row()
                    .map_or(Visibility::Private, |it: Channel| it.visibility())
            };
            Some((
                row.path.key::<Channel>()?.parse().ok()?,
                row.after.map(visibility),
            ))
        });
        let rehearsals = after.since(before, Channel::TABLE).filter_map(|row| {
            let channel = row.after.map(Stored::row::<Channel>);
            let is_on = channel.flatten().is_some_and(|it| it.settings.rehearsal);
            Some((row.path.key::<Channel>()?.parse().ok()?, is_on))
        });
        let stopped = after.since(before, Channel::TABLE).filter_map(|row| {
            let channel = row.after.and_then(Stored::row::<Channel>);
            let jobs = channel.into_iter().flat_map(|channel| channel.jobs);
            let off = jobs.filter(|job| job.definition.is_off);
            let names = off.map(|job| job.definition.name).collect();
            Some((row.path.key::<Channel>()?.parse().ok()?, names))
        });
        let credentials = after.since(before, Channel::TABLE).filter_map(|row| {
            let channel = row.after.and_then(|it| it.row::<Channel>());
            let admits = channel.as_ref().is_some_and(|it| it.settings.admit_tokens);
            let secret = channel.and_then(|it| Some(it.pass_secret?.0));
            Some((row.path.key::<Channel>()?.parse().ok()?, admits, secret))
        });
        let suffixes = after.since(before, Channel::TABLE).filter_map(|row| {
            let channel = row.after?.row::<Channel>()?;
            Some((row.path.key::<Channel>()?.parse().ok()?, channel.suffixes))
        });
        let deployed = after.since(before, Deployment::TABLE).filter_map(|row| {
            let current = row.after.and_then(|it| it.row::<Deployment>()?.current);
            Some((row.path.key::<Deployment>()?.to_owned(), current.is_some()))
        });
        let scripted = after
            .since(before, Scripted::TABLE)
            .filter_map(|row| Some((row.path.key::<Scripted>()?.to_owned(), row.after.is_some())));
        let closed = after.since(before, ClosedPath::TABLE).filter_map(|row| {
            let unreadable = ClosedPath { may: u32::MAX };
            let closed = row.after.map(|stored| stored.row().unwrap_or(unreadable));
            let on = row.path.key::<ClosedPath>()?.to_owned();
            Some((on, closed.unwrap_or_default().actions()))
        });
        Self {
            closure: crate::closure::of(after),
            keys: revoked
                .into_iter()
                .map(|it| (it, None))
                .chain(set)
                .collect(),
            channels: channels.collect(),
            rehearsals: rehearsals.collect(),
            stopped: stopped.collect(),
            credentials: credentials.collect(),
            suffixes: suffixes.collect(),
            deployed: deployed.collect(),
            scripted: scripted.collect(),
            closed: closed.collect(),
            withdrawals: crate::broadcast::withdrawals(before, after),
        }
    }

    /// Returns whether a client may have lost access, so that grants must be reviewed.
    pub fn apply(self, gate: &mut Gate, now: Now) -> bool {
        let mut is_less = gate.set_closure(self.closure);
        for (name, key) in self.keys {
            is_less |= match key {
                Some(key) => gate.issued().insert(key),
                None => gate.issued().revoke(&name),
            };
        }
        for (name, visibility) in self.channels {
            is_less |= gate.set_channel(name, visibility, now);
        }
        for (name, is_on) in self.rehearsals {
            is_less |= gate.set_rehearsal(name, is_on);
        }
        for (name, rules) in self.stopped {
            is_less |= gate.set_stopped_destinations(name, rules);
        }
        for (name, admits, secret) in self.credentials {
            is_less |= gate.set_pass_secret(name.clone(), secret);
            is_less |= gate.set_admits_tokens(name, admits);
        }
        for (name, suffixes) in self.suffixes {
            is_less |= gate.set_suffixes(name, suffixes);
        }
        for (app, is_deployed) in self.deployed {
            gate.set_deployed(&app, is_deployed);
        }
        for (app, is_scripted) in self.scripted {
            gate.set_scripted(&app, is_scripted);
        }
        for (on, actions) in self.closed {
            gate.set_closed(&on, &actions);
            is_less = true;
        }
        for (withdrawal, until_ms) in self.withdrawals {
            if now.unix.as_millis() < until_ms.into() {
                gate.withdraw(withdrawal, now);
                is_less = true;
            }
        }
        is_less
    }
}

/// The keys in the rows that have changed, and the names of the keys that are gone. A key may have moved to another row.
pub(crate) fn key_changes(
    before: &Tables,
    after: &Tables,
) -> (Vec<(Named, Option<LinkTo>)>, Vec<String>) {
    let (mut set, mut revoked) = (Vec::new(), std::collections::BTreeSet::new());
    for row in differences(before, after) {
        revoked.extend(key_in(row.path, row.before).map(|(it, _)| it.name));
        set.extend(key_in(row.path, row.after));
    }
    for (kept, _) in &set {
        revoked.remove(&kept.name);
    }
    (set, revoked.into_iter().collect())
}

fn key_in(path: &Path, row: Option<Stored<'_>>) -> Option<(Named, Option<LinkTo>)> {
    if let Some(name) = path.key::<Key>() {
        let (name, key) = (name.to_owned(), row?.row()?);
        Some((Named { name, key }, None))
    } else if let Some(key) = path.key::<Link>() {
        let (key, link) = row?.row::<Link>()?.as_key(key)?;
        Some((key, Some(link)))
    } else {
        path.key::<Channel>()?;
        Some((row?.row::<Channel>()?.key?, None))
    }
}
