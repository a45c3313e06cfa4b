//! Leases: at most one node does a job at a time.
//!
//! ```text
//!   Holder ── Keep ──▶ any origin: Observer adds who has expired ──▶ the log ──▶ Leases
//!   Holder ◀─ Reply ─────────────────────────────────────────────────────────────┘
//! ```
//!
//! A [`Holder`] renews all its leases with one entry. It uses them for less than [`TERM`] from when it *sent* that entry. An
//! [`Observer`] reports it as expired only [`TERM`] after it has *applied* the same entry, and the report is void if another
//! renewal is committed first. So the old holder stops before the next one starts, whatever the wall clocks say.
//!
//! A lease expires only when another node wants one, so a cluster that was paused as a whole loses none.
//!
//! The holder of a job needs its lease only to open a connection, so it may [rest](Holder::rest_until) instead of renewing. An
//! origin that is [in contact](Observer::handle_contact) with such a holder does not report it. Contacts only delay an expiry,
//! and never make a lease usable.
//!
//! A process may be paused between checking its lease and acting. So its requests carry a [`Fence`], and the ledger refuses
//! those of an earlier epoch.

mod holder;
mod observer;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use model::{Epoch, LogIndex};

pub use self::holder::{Holder, Standing};
pub use self::observer::Observer;
use crate::codec::pieces::{PieceReader, PieceWriter};
use crate::codec::{Error, Reader, decode, encode, layout};
use crate::limits::{COMMAND_BYTES_MAX, LEASE_NAMES_MAX, LEASES_MAX};
use crate::outcome::Audience;
use crate::table::Table;

/// For how long a renewal counts. It outlasts an election, and is the time that a job rests after its node has failed. All
/// nodes must have the same.
pub const TERM: Duration = Duration::from_millis(2_500);

/// Identifies the holder of one process. It is drawn at random.
pub type HolderId = u64;

/// Renews the leases of a holder, and changes which ones it has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keep {
    /// The holder.
    pub holder: HolderId,
    /// The name of its node.
    pub node: String,
    /// Counts its requests. A late one is ignored.
    pub seq: u64,
    /// [`Reply::since`] of the last reply. If the ledger has another value, the holder has lost all leases.
    pub since: LogIndex,
    /// Leases that it wants.
    pub acquire: Vec<String>,
    /// Leases that it gives back.
    pub release: Vec<String>,
}

/// What an origin proposes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Drawn by the origin that proposes it, which finds the [`Effect`] by it.
    pub number: u64,
    /// The request.
    pub keep: Keep,
    /// Holders whose renewal in this entry of the log is older than [`TERM`].
    pub expired: Vec<(HolderId, LogIndex)>,
}

/// The answer to a [`Keep`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The entry since which the holder has had leases without interruption; 0 if it has none.
    pub since: LogIndex,
    /// One for each name of [`Keep::acquire`].
    pub found: Vec<Found>,
}

/// Who has a lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// The holder that asked.
    Granted {
        /// Greater than that of every earlier holder.
        epoch: Epoch,
    },
    /// Another holder.
    Taken {
        /// The name of its node.
        node: String,
        /// Its last renewal.
        renewed: LogIndex,
    },
    /// Nobody, but the cluster has [`LEASES_MAX`] leases.
    Full,
}

/// The lease under which a request is made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fence {
    /// The lease.
    pub name: String,
    /// The epoch of its grant.
    pub epoch: Epoch,
}

/// What an entry did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// An entry was applied.
    Kept {
        /// The number of the entry.
        number: u64,
        /// `None` if a later request of the holder was applied before.
        reply: Option<Reply>,
    },
}

/// All leases.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leases {
    holders: BTreeMap<HolderId, Record>,
    grants: Table<String, (HolderId, Epoch)>,
}

/// A holder that has leases.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Record {
    node: String,
    seq: u64,
    since: LogIndex,
    renewed: LogIndex,
    leases: u64,
}

impl Keep {
    /// The request as an edge sends it.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        encode(self)
    }

    /// Reads a request.
    ///
    /// # Errors
    /// The bytes are not the canonical form of one within the limits.
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        decode(Reader::copying(bytes), COMMAND_BYTES_MAX / 2)
    }
}

impl Reply {
    /// The reply as an origin sends it.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        encode(self)
    }

    /// Reads a reply.
    ///
    /// # Errors
    /// The bytes are not the canonical form of one within the limits.
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        decode(Reader::copying(bytes), COMMAND_BYTES_MAX)
    }
}

impl Effect {
    #[allow(clippy::unused_self, reason = "every effect has this method")]
    pub(crate) const fn audience(&self) -> Audience<'_> {
        Audience::Origins
    }
}

impl Leases {
    /// Whether a request under this fence may be applied.
    #[must_use]
    pub fn admits(&self, fence: &Fence) -> bool {
        let grant = self.grants.get(&fence.name);
        grant.is_some_and(|(_, epoch)| *epoch == fence.epoch)
    }

    pub(crate) fn apply(&mut self, entry: &Entry, index: LogIndex) -> Effect {
        for (holder, renewed) in &entry.expired {
            let record = self.holders.get(holder);
            if *holder != entry.keep.holder && record.is_some_and(|it| it.renewed == *renewed) {
                self.evict(*holder);
            }
        }
        Effect::Kept {
            number: entry.number,
            reply: self.keep(&entry.keep, index),
        }
    }

    fn keep(&mut self, keep: &Keep, index: LogIndex) -> Option<Reply> {
        if let Some(record) = self.holders.get(&keep.holder) {
            if keep.seq <= record.seq {
                return None;
            }
            if keep.since != record.since {
                self.evict(keep.holder);
            }
        }
        let before = self.holders.remove(&keep.holder);
        let (since, mut leases) = before.map_or((index, 0), |it| (it.since, it.leases));
        for name in &keep.release {
            if self.grants.get(name).is_some_and(|it| it.0 == keep.holder) {
                self.grants.remove(name);
                leases -= 1;
            }
        }
        let mut found = Vec::with_capacity(keep.acquire.len());
        for name in &keep.acquire {
            if !self.grants.contains_key(name) && self.grants.len() < LEASES_MAX {
                let grant = (keep.holder, Epoch(index.0));
                self.grants.insert(name.clone(), grant);
                leases += 1;
            }
            found.push(self.find(name));
        }
        if leases == 0 {
            let since = LogIndex(0);
            return Some(Reply { since, found });
        }
        let record = Record {
            node: keep.node.clone(),
            seq: keep.seq,
            since,
            renewed: index,
            leases,
        };
        self.holders.insert(keep.holder, record);
        Some(Reply { since, found })
    }

    /// The record of the holder that asks is not among the holders meanwhile.
    fn find(&self, name: &String) -> Found {
        let Some((holder, epoch)) = self.grants.get(name) else {
            return Found::Full;
        };
        match self.holders.get(holder) {
            Some(other) => Found::Taken {
                node: other.node.clone(),
                renewed: other.renewed,
            },
            None => Found::Granted { epoch: *epoch },
        }
    }

    fn evict(&mut self, holder: HolderId) {
        self.holders.remove(&holder);
        let grants = self.grants.iter().filter(|(_, grant)| grant.0 == holder);
        let names: BTreeSet<String> = grants.map(|(name, _)| name.clone()).collect();
        for name in &names {
            self.grants.remove(name);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.holders.is_empty()
    }

    pub(crate) fn write<E>(&self, out: &mut PieceWriter<'_, E>) -> Result<(), E> {
        out.rows(self.holders.len(), self.holders.iter())?;
        out.rows(self.grants.len(), self.grants.iter())
    }

    pub(crate) fn read(from: &mut PieceReader<'_>) -> Result<Self, Error> {
        let mut read = Self::default();
        from.rows(|holder, record| {
            read.holders.insert(holder, record);
        })?;
        let mut counted: BTreeMap<HolderId, u64> = BTreeMap::new();
        from.rows(|name, grant: (HolderId, Epoch)| {
            *counted.entry(grant.0).or_default() += 1;
            read.grants.insert(name, grant);
        })?;
        let stated = read.holders.iter().map(|(id, record)| (*id, record.leases));
        if read.is_empty() || !stated.eq(counted) {
            return Err(Error::Contradiction("leases and their holders differ"));
        }
        Ok(read)
    }
}

layout! {
    struct Keep {
        holder, node, seq, since,
        acquire: several(LEASE_NAMES_MAX),
        release: several(LEASE_NAMES_MAX),
    }
    struct Entry { number, keep, expired: several(LEASE_NAMES_MAX) }
    struct Reply { since, found: several(LEASE_NAMES_MAX) }
    enum Found {
        0 => Granted { epoch },
        1 => Taken { node, renewed },
        2 => Full,
    }
    struct Fence { name, epoch }
    struct Record { node, seq, since, renewed, leases }
    enum Effect {
        11 => Kept { number, reply },
    }
}

#[cfg(test)]
mod tests;
