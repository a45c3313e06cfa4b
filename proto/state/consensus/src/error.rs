//! Errors, by cause.

use std::fmt;

use model::{LogIndex, NodeId};

use crate::membership::Refusal;

/// Why a request was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Error {
    /// This node knows no leader, and passed the request to no node.
    NoLeader,
    /// This node is not the leader; the leader may be known or not.
    NotLeader(Option<NodeId>),
    /// The leader accepts nothing right now: too much is uncommitted, or it transfers its
    /// leadership.
    Busy,
    /// The proposal is empty or longer than
    /// [`ENTRY_BYTES_MAX`](crate::limits::ENTRY_BYTES_MAX).
    Size(usize),
    /// The membership cannot be changed in this way.
    Membership(Refusal),
    /// Another node violated the protocol.
    Misbehaved(NodeId, Misbehaviour),
}

/// A protocol violation by another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Misbehaviour {
    /// Bytes that are not a message.
    Malformed,
    /// A limit was exceeded.
    TooMuch,
    /// A kind of message, or of entry, that does not exist or is not for other nodes.
    Kind,
    /// It is for another node, or names another sender.
    Address,
    /// Its sender was removed from the cluster, or answers without being a member.
    NotMember,
    /// An impossible term.
    Term,
    /// An impossible index.
    Index,
    /// Entries that are out of order, or of a kind that such a message may not have.
    Entries,
    /// An impossible snapshot, or one without its state.
    Snapshot,
    /// It claims that we have acknowledged entries that we do not have: one of us has lost data.
    Lost {
        /// The index that it claims.
        said: LogIndex,
        /// Our last index.
        last: LogIndex,
    },
    /// It is the leader and has another entry instead of a committed one: it has lost acknowledged
    /// data.
    Undone {
        /// The first such entry.
        at: LogIndex,
    },
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoLeader => f.write_str("there is no leader"),
            Self::NotLeader(Some(id)) => write!(f, "node {id} is the leader"),
            Self::NotLeader(None) => f.write_str("this node is not the leader"),
            Self::Busy => f.write_str("the leader is busy"),
            Self::Size(len) => write!(f, "a proposal may not have {len} bytes"),
            Self::Membership(refusal) => refusal.fmt(f),
            Self::Misbehaved(from, what) => write!(f, "node {from} sent {what}"),
        }
    }
}

impl fmt::Display for Misbehaviour {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Malformed => f.write_str("a malformed message"),
            Self::TooMuch => f.write_str("a message above a limit"),
            Self::Kind => f.write_str("an unexpected kind of message or entry"),
            Self::Address => f.write_str("a message with a wrong sender or receiver"),
            Self::NotMember => f.write_str("an answer without being a member"),
            Self::Term => f.write_str("an impossible term"),
            Self::Index => f.write_str("an impossible index"),
            Self::Entries => f.write_str("invalid entries"),
            Self::Snapshot => f.write_str("an invalid snapshot"),
            Self::Undone { at } => write!(
                f,
                "another entry {at} than the one that was decided: data was lost"
            ),
            Self::Lost { said, last } => write!(
                f,
                "that entry {said} is here, where {last} is the last: data was lost"
            ),
        }
    }
}

impl std::error::Error for Error {}

/// Why a node cannot be restored: the disk does not have what was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreError {
    /// The entries are out of order, or leave a gap after the snapshot.
    Gap {
        /// The index of the missing entry.
        at: LogIndex,
    },
    /// Committed entries are missing.
    Missing {
        /// The commit index.
        commit: LogIndex,
        /// The last entry.
        last: LogIndex,
    },
    /// An impossible number.
    Number,
    /// An impossible membership.
    Membership,
    /// The times of [`Setup`](crate::Setup) do not fit together.
    Setup,
}

impl fmt::Display for RestoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Gap { at } => write!(f, "the log has no entry {at}"),
            Self::Missing { commit, last } => {
                write!(
                    f,
                    "entries up to {commit} were decided, the log ends at {last}"
                )
            }
            Self::Number => f.write_str("a number in the log is impossible"),
            Self::Membership => f.write_str("the membership is invalid"),
            Self::Setup => f.write_str("the election must take longer than two heartbeats"),
        }
    }
}

impl std::error::Error for RestoreError {}
