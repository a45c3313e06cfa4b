//! The whole state as bytes, in one canonical form, and their hash.
//!
//! What can be derived (the sessions of an edge, the locks of a session, the size of all objects)
//! is not written but derived again, so it cannot contradict the rest.
//!
//! A state may have a gigabyte. So a [`Snapshot`] is a copy that shares its rows with the ledger,
//! and it is written and read in [`pieces`](crate::codec::pieces): another thread can do that while
//! the ledger applies entries.

use bytes::Bytes;
use model::{LogIndex, ObjectKey, SessionId, SlotName, SlotValue};

use super::Ledger;
use crate::access::Access;
use crate::claim::{self, Claims};
use crate::codec::pieces::{PieceReader, PieceWriter};
use crate::codec::{Error, FORMAT};
use crate::edge::{self, Edges};
use crate::lease::Leases;
use crate::local::Local;
use crate::name::LogName;
use crate::object::{self, Objects};
use crate::room::{self, Rooms};
use crate::session::{Session, Sessions};
use crate::table::Table;
use crate::tables::{Tables, Transactions};

/// Ends a state.
///
/// A replicated type that is newer than claims comes before it, with a tag from 1, as [`ACCESS`] does. Unused, it has
/// neither tag nor part, so that an earlier release can read the state until the type is used.
const END: u8 = 0;

/// Begins the keys and bans of operators.
const ACCESS: u8 = 1;

/// Begins the replicated tables.
const TABLES: u8 = 2;

/// Begins the leases.
const LEASES: u8 = 3;

/// Begins the state of operations.
const ROOMS: u8 = 4;

/// Begins the outcomes of the recent transactions.
const TRANSACTIONS: u8 = 5;

/// Begins the names of the vacant objects.
const VACANT: u8 = 6;

/// The state as of one entry. See the [module](self).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    name: LogName,
    applied: LogIndex,
    edges: edge::Saved,
    sessions: Table<SessionId, Session>,
    objects: object::Saved,
    claims: claim::Saved,
    access: Access,
    tables: Tables,
    leases: Leases,
    rooms: room::Saved,
    transactions: Transactions,
}

impl Snapshot {
    /// Gives the canonical form of this state to `sink`, piece by piece.
    ///
    /// # Errors
    /// The sink's, which ends it.
    pub fn write<E>(&self, sink: &mut dyn FnMut(&[u8]) -> Result<(), E>) -> Result<(), E> {
        let mut out = PieceWriter::new(sink);
        out.byte(FORMAT);
        out.put(&self.name)?;
        out.put(&self.applied)?;
        self.edges.write(&mut out)?;
        out.rows(self.sessions.len(), self.sessions.iter())?;
        self.objects.write(&mut out)?;
        self.claims.write(&mut out)?;
        if !self.access.is_unused() {
            out.byte(ACCESS);
            self.access.write(&mut out)?;
        }
        if self.tables.enabled().is_some() {
            out.byte(TABLES);
            self.tables.write(&mut out)?;
        }
        if !self.leases.is_empty() {
            out.byte(LEASES);
            self.leases.write(&mut out)?;
        }
        if self.rooms.enabled.is_some() {
            out.byte(ROOMS);
            self.rooms.write(&mut out)?;
        }
        if self.transactions.enabled().is_some() {
            out.byte(TRANSACTIONS);
            self.transactions.write(&mut out)?;
        }
        if self.objects.has_vacant() {
            out.byte(VACANT);
            self.objects.write_vacant(&mut out)?;
        }
        out.byte(END);
        out.flush()
    }

    /// See [`Ledger::tables`].
    #[must_use]
    pub const fn tables(&self) -> &Tables {
        &self.tables
    }

    /// See [`Ledger::access`].
    #[must_use]
    pub const fn access(&self) -> &Access {
        &self.access
    }

    /// The shared objects, in no certain order.
    pub fn objects(&self) -> impl Iterator<Item = object::Summary<'_>> {
        self.objects.summaries()
    }

    /// The slots of a shared object.
    pub fn slots(&self, key: &ObjectKey) -> impl Iterator<Item = (&SlotName, &SlotValue)> {
        self.objects.slots(key)
    }

    /// The slots of a shared object that a session with this [prefix](crate::replica::Setup::session_prefix) wrote last.
    pub fn written_by(&self, key: &ObjectKey, prefix: u32) -> impl Iterator<Item = &SlotName> {
        self.objects.written_by(key, prefix)
    }

    /// All of it in one piece.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut all = Vec::new();
        self.each_piece(|piece| all.extend_from_slice(piece));
        all.into()
    }

    /// A hash of the [bytes](Self::write): two ledgers that have applied the same log, from the
    /// first entry or from a snapshot, have the same.
    #[must_use]
    pub fn digest(&self) -> u128 {
        let mut hash = FNV_OFFSET;
        self.each_piece(|piece| hash = fnv1a(hash, piece));
        hash
    }

    fn each_piece(&self, mut each: impl FnMut(&[u8])) {
        let Ok(()) = self.write::<!>(&mut |piece| {
            each(piece);
            Ok(())
        });
    }

    fn read(source: &mut dyn FnMut() -> Option<Bytes>, like: Option<&Self>) -> Result<Self, Error> {
        let mut from = PieceReader::new(source);
        match from.byte()? {
            FORMAT => {}
            other => return Err(Error::Format(other)),
        }
        let mut read = Self {
            name: from.take()?,
            applied: from.take()?,
            edges: edge::Saved::read(&mut from)?,
            ..Self::default()
        };
        from.rows(|id, session| {
            read.sessions.insert(id, session);
        })?;
        read.objects = object::Saved::read(&mut from, like.map(|like| &like.objects))?;
        read.claims = claim::Saved::read(&mut from)?;
        let mut tag = from.byte()?;
        if tag == ACCESS {
            read.access = Access::read(&mut from)?;
            tag = from.byte()?;
        }
        if tag == TABLES {
            read.tables = Tables::read(&mut from)?;
            tag = from.byte()?;
        }
        if tag == LEASES {
            read.leases = Leases::read(&mut from)?;
            tag = from.byte()?;
        }
        if tag == ROOMS {
            read.rooms = room::Saved::read(&mut from)?;
            tag = from.byte()?;
        }
        if tag == TRANSACTIONS {
            read.transactions = Transactions::read(&mut from)?;
            tag = from.byte()?;
        }
        if tag == VACANT {
            read.objects.read_vacant(&mut from)?;
            tag = from.byte()?;
        }
        if tag != END {
            return Err(Error::Tag { of: "state", tag });
        }
        from.end()?;
        Ok(read)
    }
}

impl Ledger {
    /// The state as it is now. This takes well below a millisecond, and so does the first change
    /// of each row afterwards.
    #[must_use]
    pub fn freeze(&self) -> Snapshot {
        Snapshot {
            name: self.name,
            applied: self.applied,
            edges: self.edges.save(),
            sessions: self.sessions.all().clone(),
            objects: self.objects.save(),
            claims: self.claims.save(),
            access: self.access.clone(),
            tables: self.tables.clone(),
            leases: self.leases.clone(),
            rooms: self.rooms.save(),
            transactions: self.transactions.clone(),
        }
    }

    /// Everything, as bytes in one canonical form.
    #[must_use]
    pub fn snapshot(&self) -> Bytes {
        self.freeze().encode()
    }

    /// The state that a snapshot holds.
    ///
    /// # Errors
    /// As [`read`](Self::read).
    pub fn restore(snapshot: Bytes) -> Result<Self, Error> {
        let mut once = Some(snapshot);
        Self::read(&mut || once.take(), None)
    }

    /// The state whose bytes `source` gives, piece by piece until there are no more. Values that
    /// are equal in `like` are shared with it.
    ///
    /// # Errors
    /// The bytes are not a snapshot, or its parts contradict each other.
    pub fn read(
        source: &mut dyn FnMut() -> Option<Bytes>,
        like: Option<&Snapshot>,
    ) -> Result<Self, Error> {
        let read = Snapshot::read(source, like)?;
        let mut edges = Edges::restored(read.edges)?;
        let sessions = Sessions::restored(read.sessions)?;
        for (id, session) in sessions.all().iter() {
            if session.own && !edges.all().any(|edge| edge.session == *id) {
                return Err(Error::Contradiction("an edge's session without the edge"));
            }
            if let Some(life) = &session.edge {
                let edge = edges.get_mut(life);
                let edge = edge.ok_or(Error::Contradiction("a session at an unknown edge"))?;
                edge.sessions.insert(*id);
            }
        }
        let mut objects = Objects::restored(read.objects);
        if read.rooms.enabled.is_some() {
            objects.reserve_presence_slots();
        }
        if objects.edges().any(|life| edges.get(life).is_none()) {
            return Err(Error::Contradiction("opened by an unknown edge"));
        }
        if objects.sessions().any(|id| sessions.get(*id).is_none()) {
            return Err(Error::Contradiction("a lock of an unknown session"));
        }
        Ok(Self {
            name: read.name,
            applied: read.applied,
            objects,
            claims: Claims::restored(read.claims)?,
            access: read.access,
            tables: read.tables,
            leases: read.leases,
            transactions: read.transactions,
            rooms: Rooms::restored(read.rooms, |life| edges.get(life).is_some()),
            edges,
            sessions,
            work_ns: Local::default(),
        })
    }

    /// The [digest](Snapshot::digest) of the state as it is now.
    #[must_use]
    pub fn digest(&self) -> u128 {
        self.freeze().digest()
    }
}

const FNV_OFFSET: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;

/// FNV-1a with 128 bits: a few lines with the same result on every machine and in every release.
/// It detects accidental differences, not forged ones.
fn fnv1a(hash: u128, bytes: &[u8]) -> u128 {
    const PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;
    bytes.iter().fold(hash, |hash, byte| {
        (hash ^ u128::from(*byte)).wrapping_mul(PRIME)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_is_the_published_one() {
        assert_eq!(
            fnv1a(FNV_OFFSET, b""),
            0x6c62_272e_07bb_0142_62b8_2175_6295_c58d
        );
        assert_eq!(
            fnv1a(FNV_OFFSET, b"a"),
            0xd228_cb69_6f1a_8caf_7891_2b70_4e4a_8964
        );
        assert_eq!(
            fnv1a(FNV_OFFSET, b"foobar"),
            0x343e_1662_793c_64bf_6f0d_3597_ba44_6f18
        );
    }
}
