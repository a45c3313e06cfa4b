//! A node's outputs and status.

use bytes::Bytes;
use model::{LogIndex, NodeId};

use crate::membership::Membership;

/// What a node's owner must do, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Deliver this to that node. It may be lost; it must not overtake an earlier one to the same
    /// node.
    Send {
        /// The node.
        to: NodeId,
        /// For its `handle_message`.
        message: Bytes,
    },
    /// Deliver the state as it is right now, and this message, to that node. Call
    /// [`handle_snapshot_sent`](crate::Node::handle_snapshot_sent) when it is done or has failed:
    /// until then nothing else is sent there but heartbeats.
    SendSnapshot {
        /// The node.
        to: NodeId,
        /// For its `handle_snapshot`.
        message: Bytes,
        /// What the state includes: everything that was applied before this.
        index: LogIndex,
    },
    /// Write this after all earlier writes, then call
    /// [`handle_persisted`](crate::Node::handle_persisted). One call can stand for several writes.
    Persist {
        /// The ticket to pass then.
        ticket: Ticket,
        /// What to write.
        write: Write,
    },
    /// The entry is committed: apply it.
    Apply {
        /// Its index.
        index: LogIndex,
        /// The term it was proposed in.
        term: u64,
        /// The proposed data.
        data: Bytes,
    },
    /// The entry is committed and concerns only the log.
    Skip {
        /// Its index.
        index: LogIndex,
        /// The term it was proposed in.
        term: u64,
    },
    /// The entry is committed, and this is the membership. Part of the state.
    Membership {
        /// Its index.
        index: LogIndex,
        /// The term it was proposed in.
        term: u64,
        /// The members.
        membership: Membership,
    },
    /// The state is replaced by the one that came with this snapshot.
    Restore {
        /// The snapshot's position.
        snapshot: SnapshotMeta,
    },
    /// Everything that was acknowledged anywhere before the request is applied.
    ReadReady {
        /// The request's number.
        ctx: u64,
        /// The commit index at that time.
        index: LogIndex,
    },
    /// The leader, as far as this node knows, and the node's own role.
    Role {
        /// Its role.
        role: Role,
        /// The term.
        term: u64,
        /// The leader.
        leader: Option<NodeId>,
    },
}

/// A requested write. Later ones are greater; the default is before the first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub(crate) u64);

/// What to write, in this order: the snapshot, the entries, the hard state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Write {
    /// The state that came with this snapshot; it voids the log before it, and any entry after it
    /// that was written before.
    pub snapshot: Option<SnapshotMeta>,
    /// Entries, without a gap. They void entries with the same or greater indexes that were written
    /// before.
    pub entries: Vec<Entry>,
    /// The node's term, vote and commit index.
    pub hard_state: Option<HardState>,
    /// Whether it must be on the disk before it is acknowledged. If not, it only spares work
    /// after a restart.
    pub must_sync: bool,
}

/// What a node must not forget: its term, vote and commit index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// It has seen this term.
    pub term: u64,
    /// It has voted for this node in the term.
    pub vote: Option<NodeId>,
    /// The commit index.
    pub commit: LogIndex,
}

/// One entry of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its index.
    pub index: LogIndex,
    /// The term it was proposed in.
    pub term: u64,
    /// What it is for.
    pub kind: EntryKind,
    /// Its data.
    pub data: Bytes,
}

/// What an entry is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// The state; an empty one does nothing.
    Command,
    /// The membership.
    Membership,
}

impl HardState {}

impl EntryKind {}

/// The position of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotMeta {
    /// The last entry it includes.
    pub index: LogIndex,
    /// That entry's term.
    pub term: u64,
    /// The membership then.
    pub membership: Membership,
}

/// A node's role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// It follows the leader.
    #[default]
    Follower,
    /// It checks whether it would win an election (pre-vote).
    PreCandidate,
    /// It requests votes.
    Candidate,
    /// It leads, unless there is a newer leader that it has not heard from.
    Leader,
}

/// The status of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// Its number.
    pub id: NodeId,
    /// Its role.
    pub role: Role,
    /// Its term.
    pub term: u64,
    /// The leader, as far as it knows.
    pub leader: Option<NodeId>,
    /// The commit index, as far as it knows.
    pub commit: LogIndex,
    /// The last applied index.
    pub applied: LogIndex,
    /// The last entry it has, committed or not.
    pub last: LogIndex,
    /// The first entry it can still send.
    pub first: LogIndex,
    /// The members, as of `applied`.
    pub membership: Membership,
    /// The other nodes, if this node is the leader; in the order of their numbers.
    pub peers: Vec<Peer>,
}

/// The status of another node, at the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Its number.
    pub id: NodeId,
    /// The index up to which its disk has the same entries as the leader.
    pub matched: LogIndex,
    /// How entries are sent to it.
    pub progress: Progress,
    /// Whether there was contact within an election timeout.
    pub active: bool,
}

/// How entries are sent to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The end of its log is not known yet.
    Probing,
    /// It is sent entries as they come.
    Replicating,
    /// It is sent a snapshot.
    Snapshot,
}
