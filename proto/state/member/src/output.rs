//! A member's configuration, outputs and status.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::{About, Entry, EntryKind, HardState, Membership, Role, Ticket, Write};
use ledger::watchers::{AttachId, Refusal};
use ledger::{Applied, Command, Ledger, LogName};
use model::{LogIndex, NodeId};

use crate::state::{Snapshot, State};

/// A member's identity and intervals.
#[derive(Clone, Debug)]
pub struct Setup {
    /// Its number, seed and timeouts.
    pub consensus: consensus::Setup,
    /// The random stamp of its data folder. Not 0.
    pub stamp: u64,
    /// How long an edge may be without contact.
    pub edge_lease: Duration,
    /// How often a follower reports its edges to the leader. Well below the lease.
    pub contacts_every: Duration,
    /// The state is saved when this many entries were applied since the last time.
    pub snapshot_entries: u64,
    /// The state is saved when entries with this many bytes were applied since the last time, or
    /// with a quarter of its own size if that is more.
    pub snapshot_bytes: u64,
    /// Entries that are kept after the state was saved, for members that are slightly behind.
    pub tail_entries: u64,
    /// See [`Space::memory`](crate::space::Space::memory).
    pub memory: u64,
}

impl Setup {
    /// The usual values.
    #[must_use]
    pub fn new(id: NodeId, stamp: u64, seed: u64) -> Self {
        Self {
            consensus: consensus::Setup::new(id, seed),
            stamp,
            edge_lease: ledger::expiry::EDGE_LEASE,
            contacts_every: Duration::from_millis(500),
            snapshot_entries: 100_000,
            snapshot_bytes: 64 << 20,
            tail_entries: 10_000,
            memory: 0,
        }
    }
}

/// The content of the disk. The default is a new member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restored {
    /// The newest that was written.
    pub hard_state: HardState,
    /// The newest that was saved.
    pub saved: Option<State>,
    /// In order, without a gap; entries that the saved state includes may be among them.
    pub entries: Vec<Entry>,
}

impl Restored {
    /// A founding member of a cluster: all must get the same founders, each with the stamp of its
    /// folder. `saved` must be saved before the member runs.
    #[must_use]
    pub fn founding(founders: impl IntoIterator<Item = (NodeId, About)>) -> Self {
        let founders = Membership::of(founders);
        let stamps = founders
            .about
            .iter()
            .map(|(id, about)| (id.0.get(), about.stamp));
        let name = LogName::founded_by(stamps);
        let founding = consensus::Restored::founding(founders);
        let saved = founding.snapshot.map(|meta| {
            let mut ledger = Ledger::founded(name);
            ledger.skip(meta.index);
            State { meta, ledger }
        });
        Self {
            hard_state: founding.hard_state,
            saved,
            entries: Vec::new(),
        }
    }
}

impl Restored {
    /// Continues as a cluster with this single member, when the others are lost. All entries count,
    /// since acknowledged ones are among them. The other members count as removed. `saved` must be
    /// saved before the member runs. `chance` tells the log from others that began with the same copy.
    #[must_use]
    pub fn found_again(self, (founder, about): (NodeId, About), chance: u64) -> Self {
        let State {
            mut meta,
            mut ledger,
        } = self.saved.unwrap_or_default();
        for entry in self.entries {
            if entry.index <= meta.index {
                continue;
            }
            match (entry.kind, Command::decode(&entry.data)) {
                (EntryKind::Command, Ok(command)) => drop(ledger.apply(entry.index, &command)),
                (EntryKind::Command, Err(_)) => ledger.skip(entry.index),
                (EntryKind::Membership, _) => {
                    // Members that joined after the state was saved count as removed, too.
                    meta.membership.note_entry(&entry.data);
                    ledger.skip(entry.index);
                }
            }
            (meta.index, meta.term) = (entry.index, entry.term);
        }
        meta.index.0 += 1;
        meta.term = meta.term.max(self.hard_state.term) + 1;
        ledger.skip(meta.index);
        let stamps = [
            (founder.0.get(), about.stamp),
            (meta.index.0, meta.term ^ chance),
        ];
        ledger.rename(LogName::founded_by(stamps));
        meta.membership = meta.membership.left_to(founder, about);
        let hard_state = HardState {
            term: meta.term,
            vote: None,
            commit: meta.index,
        };
        Self {
            hard_state,
            saved: Some(State { meta, ledger }),
            entries: Vec::new(),
        }
    }
}

/// What a member's shell must do, in order.
#[derive(Clone, Debug)]
pub enum Output {
    /// An edge waits for operations on objects. Propose [`ledger::room::Entry::Enable`].
    RoomsWanted,
    /// Deliver this to that member's [`handle_peer`](crate::Member::handle_peer). It may be lost;
    /// it must not overtake an earlier one to the same member.
    ToPeer {
        /// The member.
        to: NodeId,
        /// The message.
        message: Bytes,
    },
    /// Deliver this to that member's [`handle_snapshot`](crate::Member::handle_snapshot), in
    /// parallel to the other messages, and report the result to
    /// [`handle_snapshot_sent`](crate::Member::handle_snapshot_sent): until then, or until the
    /// state is given up, the member is sent nothing else but heartbeats. Another one to the same
    /// member replaces it, and its result does not matter any more.
    SnapshotToPeer {
        /// The member.
        to: NodeId,
        /// The message.
        message: Bytes,
        /// The state, which may be large.
        state: Arc<Snapshot>,
        /// What the state includes.
        index: LogIndex,
    },
    /// Write this after all earlier writes, and call
    /// [`handle_persisted`](crate::Member::handle_persisted); one call can stand for several
    /// writes. A failure is final: the process must end.
    Persist {
        /// The ticket to pass then.
        ticket: Ticket,
        /// What to write.
        write: Write,
        /// The state that belongs to `write.snapshot`, to be saved first.
        state: Option<Arc<Snapshot>>,
    },
    /// Save this state, then call [`handle_snapshot_saved`](crate::Member::handle_snapshot_saved).
    SaveSnapshot {
        /// The state.
        state: Arc<Snapshot>,
    },
    /// Entries before this one are not needed any more: the log on the disk may drop them.
    Compacted {
        /// The first that must stay.
        first: LogIndex,
    },
    /// Send this to the edge, in order.
    ToEdge {
        /// Which attachment.
        attach: AttachId,
        /// An encoded [`ToEdge`](ledger::wire::ToEdge), shared by all edges that are sent the same.
        message: Bytes,
    },
    /// End the attachment.
    RefuseEdge {
        /// Which attachment.
        attach: AttachId,
        /// The reason.
        why: Refusal,
    },
    /// The ledger has everything that was committed before this [read](crate::Member::handle_read) was requested.
    Read(u64),
    /// An entry had effects.
    Applied(Arc<Applied>),
    /// The state was replaced by the leader's, up to this entry. The effects in between are not
    /// reported; see [`ledger`](crate::Member::ledger).
    Restored {
        /// What it includes.
        index: LogIndex,
    },
    /// A state that was replaced or not used. Dropping a large one takes a while: do it on another
    /// thread.
    Discarded(Box<Ledger>),
    /// The membership of the cluster has changed.
    Membership(Membership),
    /// The leader, as far as this member knows, and the member's own role.
    Role {
        /// Its role.
        role: Role,
        /// The term.
        term: u64,
        /// The leader.
        leader: Option<NodeId>,
    },
}

/// The status of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The log.
    pub log: consensus::Status,
    /// Commands that wait to be proposed.
    pub waiting: usize,
    /// Whether the member shuts down.
    pub leaving: bool,
    /// Other members know this member's number with another data folder, and ignore it: it must be
    /// removed, and added under a new number.
    pub ignored: bool,
}
