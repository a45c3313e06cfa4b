//! `application.durable` and `client.durable` of scripts, as rows of the replicated tables.
//!
//! An instance has one row for each object, and a *head* that names the incarnation that may write. Every transaction of a
//! [`Store`] depends on the head and writes it again. So the Raft log refuses the late transaction of an earlier incarnation,
//! and also an earlier attempt of the same one.
//!
//! 1. [`Store::new`] begins an incarnation. If the instance has rows, the store [has changes](Store::has_changes): its claim.
//! 2. While it has changes, commit a [`Store::draft`] on the current tables, and call [`Store::handle_committed`] if that
//!    succeeds. Change nothing between the two. After a conflict or a timeout, draft again.
//! 3. Hold back what the script sends until the store has no changes.
//!
//! The state is stored instead of the script's inputs. A replay of inputs could not follow a new version of the script, and would
//! keep passwords in the Raft log.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use ledger::tables::Schema;
use model::{AppInstance, VhostName};
use serde::{Deserialize, Serialize};

use crate::row::json_table;
use crate::{Draft, Tables};

/// The owner of `application.durable`. Clients have their numbers, from 1.
pub const APPLICATION: u64 = 0;

/// Bytes of `application.durable` and `client.durable` of all instances. The catalog of recordings shares the tables, and must keep
/// its room.
pub const CLUSTER_BYTES_MAX: usize = 64 << 20;

/// How long the object of a client is kept while the client may return: after a takeover, or the loss of its edge.
pub const ABSENCE_MAX: Duration = Duration::from_secs(120);

/// Bytes at which a transaction takes no further row. With its last row, it still fits into one entry.
pub const TRANSACTION_BYTES: usize = 400 << 10;

/// What a row takes in memory besides its key and content.
const ROW_COST: usize = 160;

/// The row that names the incarnation that may write. Its key is the instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Head {
    vhost: String,
    incarnation: u64,
}

json_table!(Head, "app_instances");

/// An object in AMF0. Its key is the instance, a line feed, and for a client the hash of its identity.
struct Object(Bytes);

impl Schema for Object {
    const TABLE: &'static str = "app_state";

    fn encode(&self) -> Bytes {
        self.0.clone()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        Some(Self(Bytes::copy_from_slice(bytes)))
    }
}

/// Another incarnation has written. This one must end without sending anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Superseded;

/// The objects of all instances would exceed [`CLUSTER_BYTES_MAX`], or the memory of an origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Full;

/// What one draft carries, for [`Store::handle_committed`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Drafted {
    rows: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The instance had no rows at its start, and has written none.
    Blank,
    /// The rows of an earlier incarnation are read once this one has the head.
    Claiming,
    Writing,
    /// The head is removed after the objects.
    Ending,
    Ended,
}

/// The durable objects of one incarnation of an instance.
#[derive(Debug)]
pub struct Store {
    instance: String,
    head: Head,
    stage: Stage,
    /// The objects by the last part of their keys, with the changes that are not committed.
    objects: BTreeMap<String, Bytes>,
    /// The objects that differ from their rows, with their bytes.
    changed: BTreeMap<String, usize>,
    clients: BTreeMap<u64, String>,
    /// Objects without a client, and when they end.
    absent: BTreeMap<String, Instant>,
    /// No object of `absent` ends before this.
    first_end: Option<Instant>,
}

/// The instances that have durable objects, in a stable order.
pub fn instances(tables: &Tables) -> impl Iterator<Item = AppInstance> {
    tables.rows::<Head>().filter_map(|(path, head)| {
        AppInstance::at_path(VhostName::new(&head.vhost).ok()?, path).ok()
    })
}

/// What the objects of all instances count towards [`CLUSTER_BYTES_MAX`].
#[must_use]
pub fn bytes(tables: &Tables) -> usize {
    let rows = tables.rows::<Object>();
    rows.map(|(key, it)| key.len() + it.0.len() + ROW_COST)
        .sum()
}

impl Store {
    /// `incarnation` is random. `tables` must be at least as new as the grant of the instance's lease.
    #[must_use]
    pub fn new(at: &AppInstance, incarnation: u64, tables: &Tables) -> Self {
        let instance = at.to_string();
        Self {
            stage: match tables.get::<Head>(&instance).row {
                Some(_) => Stage::Claiming,
                None => Stage::Blank,
            },
            instance,
            head: Head {
                vhost: at.vhost.to_string(),
                incarnation,
            },
            objects: BTreeMap::new(),
            changed: BTreeMap::new(),
            clients: BTreeMap::new(),
            absent: BTreeMap::new(),
            first_end: None,
        }
    }

    /// A client has connected. `identity` is the same when the client is presented again, and no other client can have it.
    pub fn handle_enter(&mut self, client: u64, identity: &[u8]) {
        // The identity contains the arguments of `connect`, which are often passwords.
        let hash = <sha2::Sha256 as sha2::Digest>::digest(identity);
        let name = hash[..16]
            .iter()
            .fold(0, |sum, it| sum << 8 | u128::from(*it));
        let name = format!("{name:032x}");
        self.absent.remove(&name);
        self.clients.insert(client, name);
    }

    /// A client has disconnected. Its object ends at once, unless the client `may_return`.
    pub fn handle_gone(&mut self, client: u64, may_return: bool, now: Instant) {
        let name = self.clients.remove(&client);
        let Some(name) = name.filter(|it| self.objects.contains_key(it)) else {
            return;
        };
        match may_return {
            true => self.keep_absent(name, now),
            false => self.put(name, None),
        }
    }

    /// The object of a client or of the [`APPLICATION`], unless it is empty.
    #[must_use]
    pub fn get(&self, owner: u64) -> Option<&Bytes> {
        self.objects.get(self.name(owner)?)
    }

    /// Replaces objects, all or none; `None` is an empty one. `used` is the [`bytes`] of the cluster, which this updates.
    /// The objects may grow by `room` bytes at most.
    ///
    /// # Errors
    /// The objects grow, and the cluster has no room for that.
    pub fn set(
        &mut self,
        changes: &[(u64, Option<Bytes>)],
        used: &mut usize,
        room: usize,
    ) -> Result<(), Full> {
        let cost = |object: Option<&Bytes>| {
            object.map_or(0, |it| self.instance.len() + it.len() + ROW_COST)
        };
        let before: usize = changes.iter().map(|it| cost(self.get(it.0))).sum();
        let after: usize = changes.iter().map(|it| cost(it.1.as_ref())).sum();
        let total = (*used + after).saturating_sub(before);
        if after > before && (total > CLUSTER_BYTES_MAX || after - before > room) {
            return Err(Full);
        }
        *used = total;
        for (owner, object) in changes {
            if let Some(name) = self.name(*owner) {
                self.put(name.to_owned(), object.clone());
            }
        }
        Ok(())
    }

    /// The instance is unloaded: all its objects end.
    pub fn end(&mut self) {
        for name in Vec::from_iter(self.objects.keys().cloned()) {
            self.put(name, None);
        }
        self.stage = match self.stage {
            Stage::Writing | Stage::Ending => Stage::Ending,
            // A store that is claiming has not read its rows. A later incarnation removes them.
            Stage::Blank | Stage::Claiming | Stage::Ended => Stage::Ended,
        };
    }

    /// When to call [`Self::handle_timeout`].
    #[must_use]
    pub const fn deadline(&self) -> Option<Instant> {
        self.first_end
    }

    /// Ends the objects of clients that have not returned.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.first_end.is_none_or(|end| now < end) {
            return;
        }
        let ended = self.absent.extract_if(.., |_, end| *end <= now);
        for (name, _) in Vec::from_iter(ended) {
            self.put(name, None);
        }
        // Edges are lost with many clients at once, so one walk a second is enough.
        let next = self.absent.values().min();
        self.first_end = next.map(|end| (now + Duration::from_secs(1)).max(*end));
    }

    /// Whether something must be committed.
    #[must_use]
    pub fn has_changes(&self) -> bool {
        match self.stage {
            Stage::Claiming | Stage::Ending => true,
            Stage::Blank | Stage::Writing => !self.changed.is_empty(),
            Stage::Ended => false,
        }
    }

    /// Whether changes wait, and further ones would fit into their transaction.
    #[must_use]
    pub fn has_room_for_more(&self) -> bool {
        let cost = |bytes: &usize| self.instance.len() + bytes + ROW_COST;
        let bytes: usize = self.changed.values().map(cost).sum();
        (1..TRANSACTION_BYTES / 4).contains(&bytes)
    }

    /// Drafts the next transaction.
    ///
    /// # Errors
    /// Another incarnation has the head, or has removed it.
    pub fn draft(&self, draft: &mut Draft<'_>) -> Result<Drafted, Superseded> {
        let head = draft.get::<Head>(&self.instance);
        let is_own = head.as_ref().map(|it| *it == self.head);
        match (self.stage, is_own) {
            (Stage::Claiming, _) | (Stage::Blank, None) | (_, Some(true)) => {}
            // An earlier attempt has removed the head.
            (Stage::Ending, None) if self.changed.is_empty() => {}
            _ => return Err(Superseded),
        }
        if self.stage == Stage::Ending && self.changed.is_empty() {
            draft.remove::<Head>(&self.instance);
            return Ok(Drafted { rows: 0 });
        }
        draft.overwrite(&self.instance, &self.head);
        let mut rows = 0;
        for name in self.changed.keys() {
            if draft.bytes() >= TRANSACTION_BYTES {
                break;
            }
            match self.objects.get(name) {
                Some(object) => draft.overwrite(&self.key(name), &Object(object.clone())),
                None => draft.remove::<Object>(&self.key(name)),
            }
            rows += 1;
        }
        Ok(Drafted { rows })
    }

    /// The Raft log has committed a draft, and `tables` have its changes.
    pub fn handle_committed(&mut self, drafted: Drafted, tables: &Tables, now: Instant) {
        self.stage = match self.stage {
            Stage::Claiming => {
                self.restore(tables, now);
                Stage::Writing
            }
            Stage::Blank | Stage::Writing => Stage::Writing,
            Stage::Ending if !self.changed.is_empty() => Stage::Ending,
            Stage::Ending | Stage::Ended => Stage::Ended,
        };
        for _ in 0..drafted.rows {
            self.changed.pop_first();
        }
    }

    fn restore(&mut self, tables: &Tables, now: Instant) {
        let prefix = self.key("");
        for (key, Object(object)) in tables.rows_below(&prefix) {
            let name = &key[prefix.len()..];
            self.objects.insert(name.to_owned(), object);
            if !name.is_empty() {
                self.keep_absent(name.to_owned(), now);
            }
        }
    }

    fn keep_absent(&mut self, name: String, now: Instant) {
        self.first_end.get_or_insert(now + ABSENCE_MAX);
        self.absent.insert(name, now + ABSENCE_MAX);
    }

    fn put(&mut self, name: String, object: Option<Bytes>) {
        let bytes = object.as_ref().map_or(0, Bytes::len);
        match object {
            Some(object) => self.objects.insert(name.clone(), object),
            None => self.objects.remove(&name),
        };
        self.changed.insert(name, bytes);
    }

    fn name(&self, owner: u64) -> Option<&str> {
        match owner {
            APPLICATION => Some(""),
            client => self.clients.get(&client).map(String::as_str),
        }
    }

    /// The name of an instance has no control characters, so no key of one instance begins with the prefix of another.
    fn key(&self, name: &str) -> String {
        format!("{}\n{name}", self.instance)
    }
}
