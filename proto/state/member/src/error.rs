//! Faults of another member, or of the disk.

use model::NodeId;

/// A violation by another member. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The log refuses the message.
    #[error(transparent)]
    Consensus(#[from] consensus::Error),
    /// Bytes that are not a message of a member.
    #[error("node {0} sent a malformed message")]
    Malformed(NodeId),
    /// Bytes that are not a state of a member.
    #[error("node {0} sent a malformed state")]
    State(NodeId),
    /// The message is for a node of this number with another data folder: this node has lost
    /// acknowledged entries. It must be removed, and added under a new number.
    #[error("node {0} knows this node's number with another data folder")]
    OurFolder(NodeId),
    /// The cluster knows a node of this number with another data folder.
    #[error("node {0} is known with another data folder: it must be removed and added again")]
    TheirFolder(NodeId),
}

/// Why a member cannot be restored from the disk.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// The log.
    #[error("{0}")]
    Log(consensus::RestoreError),
    /// The saved state is damaged, or not the expected one.
    #[error("the saved state cannot be read")]
    State,
}
