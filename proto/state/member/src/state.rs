//! A state as bytes: its index and term, the membership, and the ledger.
//!
//! ```text
//!   format u8 | index u64 | term u64 | length u32 | membership | ledger
//! ```

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use consensus::{Membership, SnapshotMeta};
use ledger::Ledger;
use model::LogIndex;

const FORMAT: u8 = 1;

const HEAD_BYTES: usize = 1 + 8 + 8 + 4;

/// The longest membership that is read: far above what its limits allow.
const MEMBERSHIP_BYTES_MAX: usize = 1 << 20;

/// The state of a member as of one entry, to be saved or sent. It shares unchanged rows with the
/// member, and another thread can write it meanwhile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    pub(crate) meta: SnapshotMeta,
    pub(crate) ledger: ledger::Snapshot,
}

impl Snapshot {
    /// What is in it.
    #[must_use]
    pub const fn ledger(&self) -> &ledger::Snapshot {
        &self.ledger
    }

    /// The last entry it includes.
    #[must_use]
    pub fn index(&self) -> LogIndex {
        self.meta.index
    }

    /// That entry's term.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.meta.term
    }

    /// Gives its canonical form to `sink`, piece by piece.
    ///
    /// # Errors
    /// The sink's, which ends it.
    pub fn write<E>(&self, sink: &mut dyn FnMut(&[u8]) -> Result<(), E>) -> Result<(), E> {
        let membership = self.meta.membership.encode();
        let mut head = BytesMut::with_capacity(HEAD_BYTES + membership.len());
        head.put_u8(FORMAT);
        head.put_u64(self.meta.index.0);
        head.put_u64(self.meta.term);
        // The limits keep a membership far below that.
        head.put_u32(u32::try_from(membership.len()).unwrap_or(u32::MAX));
        head.put_slice(&membership);
        sink(&head)?;
        self.ledger.write(sink)
    }

    /// All of it in one piece.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut all = BytesMut::new();
        let Ok(()) = self.write::<!>(&mut |piece| {
            all.extend_from_slice(piece);
            Ok(())
        });
        all.freeze()
    }

    /// A hash of the ledger: equal on all members that have applied the same entries. It reads the
    /// whole state.
    #[must_use]
    pub fn digest(&self) -> u128 {
        self.ledger.digest()
    }
}

/// A state that was read from the disk or received from another member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct State {
    pub(crate) meta: SnapshotMeta,
    pub(crate) ledger: Ledger,
}

impl Default for State {
    /// The state before the first entry.
    fn default() -> Self {
        Self {
            meta: SnapshotMeta {
                index: LogIndex(0),
                term: 0,
                membership: Membership::default(),
            },
            ledger: Ledger::new(),
        }
    }
}

impl State {
    /// The state whose bytes `source` gives, piece by piece until there are no more; `None` if they
    /// are not a state. Values that are equal in `like` are shared with it.
    pub fn read(
        source: &mut dyn FnMut() -> Option<Bytes>,
        like: Option<&Snapshot>,
    ) -> Option<Self> {
        let mut begin = BytesMut::new();
        let mut need = |begin: &mut BytesMut, bytes: usize| {
            while begin.len() < bytes {
                begin.extend_from_slice(&source()?);
            }
            Some(())
        };
        need(&mut begin, HEAD_BYTES)?;
        let mut head = begin.split_to(HEAD_BYTES);
        if head.get_u8() != FORMAT {
            return None;
        }
        let (index, term) = (LogIndex(head.get_u64()), head.get_u64());
        let len = usize::try_from(head.get_u32()).ok()?;
        if len > MEMBERSHIP_BYTES_MAX {
            return None;
        }
        need(&mut begin, len)?;
        let membership = Membership::decode(&begin.split_to(len))?;
        let mut rest = Some(begin.freeze());
        let mut source = || rest.take().or_else(&mut *source);
        let ledger = Ledger::read(&mut source, like.map(|like| &like.ledger)).ok()?;
        let meta = SnapshotMeta {
            index,
            term,
            membership,
        };
        (ledger.applied() == meta.index).then_some(Self { meta, ledger })
    }

    /// The state with these bytes.
    #[must_use]
    pub fn decode(bytes: &Bytes) -> Option<Self> {
        let mut once = Some(bytes.clone());
        Self::read(&mut || once.take(), None)
    }

    /// The same state, to be saved or sent.
    #[must_use]
    pub fn snapshot(&self) -> Arc<Snapshot> {
        Arc::new(Snapshot {
            meta: self.meta.clone(),
            ledger: self.ledger.freeze(),
        })
    }

    /// The last entry it includes.
    #[must_use]
    pub fn index(&self) -> LogIndex {
        self.meta.index
    }

    /// That entry's term.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.meta.term
    }
}
