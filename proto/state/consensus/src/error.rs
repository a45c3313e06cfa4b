//! Errors, by cause.

use model::{LogIndex, NodeId};

use crate::membership::Refusal;

/// Why a request was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// This node knows no leader, and passed the request to no node.
    #[error("there is no leader")]
    NoLeader,
    /// This node is not the leader; the leader may be known or not.
    #[error(
        "{}",
        .0.map_or("this node is not the leader".to_owned(), |id| format!("node {id} is the leader"))
    )]
    NotLeader(Option<NodeId>),
    /// The leader accepts nothing right now: too much is uncommitted, or it transfers its
    /// leadership.
    #[error("the leader is busy")]
    Busy,
    /// The proposal is empty or longer than
    /// [`ENTRY_BYTES_MAX`](crate::limits::ENTRY_BYTES_MAX).
    #[error("a proposal may not have {0} bytes")]
    Size(usize),
    /// The membership cannot be changed in this way.
    #[error("{0}")]
    Membership(Refusal),
    /// Another node violated the protocol.
    #[error("node {0} sent {1}")]
    Misbehaved(NodeId, Misbehaviour),
}

/// A protocol violation by another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Misbehaviour {
    /// Bytes that are not a message.
    #[display("a malformed message")]
    Malformed,
    /// A limit was exceeded.
    #[display("a message above a limit")]
    TooMuch,
    /// A kind of message, or of entry, that does not exist or is not for other nodes.
    #[display("an unexpected kind of message or entry")]
    Kind,
    /// It is for another node, or names another sender.
    #[display("a message with a wrong sender or receiver")]
    Address,
    /// Its sender was removed from the cluster, or answers without being a member.
    #[display("an answer without being a member")]
    NotMember,
    /// An impossible term.
    #[display("an impossible term")]
    Term,
    /// An impossible index.
    #[display("an impossible index")]
    Index,
    /// Entries that are out of order, or of a kind that such a message may not have.
    #[display("invalid entries")]
    Entries,
    /// An impossible snapshot, or one without its state.
    #[display("an invalid snapshot")]
    Snapshot,
    /// It claims that we have acknowledged entries that we do not have: one of us has lost data.
    #[display("that entry {said} is here, where {last} is the last: data was lost")]
    Lost {
        /// The index that it claims.
        said: LogIndex,
        /// Our last index.
        last: LogIndex,
    },
    /// It is the leader and has another entry instead of a committed one: it has lost acknowledged
    /// data.
    #[display("another entry {at} than the one that was decided: data was lost")]
    Undone {
        /// The first such entry.
        at: LogIndex,
    },
}

/// Why a node cannot be restored: the disk does not have what was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// The entries are out of order, or leave a gap after the snapshot.
    #[error("the log has no entry {at}")]
    Gap {
        /// The index of the missing entry.
        at: LogIndex,
    },
    /// Committed entries are missing.
    #[error("entries up to {commit} were decided, the log ends at {last}")]
    Missing {
        /// The commit index.
        commit: LogIndex,
        /// The last entry.
        last: LogIndex,
    },
    /// An impossible number.
    #[error("a number in the log is impossible")]
    Number,
    /// An impossible membership.
    #[error("the membership is invalid")]
    Membership,
    /// The times of [`Setup`](crate::Setup) do not fit together.
    #[error("the election must take longer than two heartbeats")]
    Setup,
}
