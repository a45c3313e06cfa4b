//! What is written to a log and read from it.

use std::io;
use std::sync::Arc;

use bytes::Bytes;

/// One entry of the log. The payload comes from the consensus.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its index, from 1.
    pub index: u64,
    /// The term it was proposed in.
    pub term: u64,
    /// Opaque here.
    pub payload: Bytes,
}

/// Data that must become durable together.
#[derive(Clone, Debug, Default)]
pub struct Write {
    /// A snapshot from another origin, which replaces everything before. The entries follow it.
    pub snapshot: Option<Snapshot>,
    /// Votes and terms, if they changed. Opaque here.
    pub hard_state: Option<Bytes>,
    /// Entries in order. They replace existing entries with the same or greater indexes.
    pub entries: Vec<Entry>,
    /// The hard state may wait until something else is written. Losing it only costs work.
    pub lazy: bool,
}

/// A state that replaces all entries up to an index.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// The last entry it includes.
    pub index: u64,
    /// That entry's term.
    pub term: u64,
    /// Opaque here.
    pub data: Arc<dyn Contents>,
}

/// The content of a snapshot, produced in pieces.
pub trait Contents: std::fmt::Debug + Send + Sync {
    /// Passes all bytes to `sink`, in pieces, and the same in each call.
    ///
    /// # Errors
    /// The first error of the sink, which ends it.
    fn write(&self, sink: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()>;
}

impl Contents for Bytes {
    fn write(&self, sink: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        sink(self)
    }
}

/// A snapshot on disk, to be read with [`Log::read`](super::Log::read).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Found {
    /// The last entry it includes.
    pub index: u64,
    /// That entry's term.
    pub term: u64,
}

/// The owner of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    /// The origin's name.
    pub name: String,
    /// Its number. That in an existing log takes precedence.
    pub node: u64,
    /// The number of the cluster.
    pub cluster: u64,
}

impl Owner {
    /// The owner of a log that `selvage restore` has written, until an origin opens it.
    pub const NOBODY: Self = Self {
        name: String::new(),
        node: 0,
        cluster: 0,
    };
}

/// The content of a log when it was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    /// The newest hard state.
    pub hard_state: Option<Bytes>,
    /// The newest snapshot.
    pub snapshot: Option<Found>,
    /// The entry before the first of `entries`; index 0 where the log is whole. Not above
    /// the snapshot's.
    pub before: (u64, u64),
    /// Without a gap, in order. They may begin below the snapshot's index.
    pub entries: Vec<Entry>,
}

impl Recovered {
    /// Whether nothing was ever written.
    #[must_use]
    pub const fn is_blank(&self) -> bool {
        self.hard_state.is_none() && self.snapshot.is_none() && self.entries.is_empty()
    }
}
