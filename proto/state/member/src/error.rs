//! Faults of another member, or of the disk.

use std::fmt;

use model::NodeId;

/// A violation by another member. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Error {
    /// The log refuses the message.
    Consensus(consensus::Error),
    /// Bytes that are not a message of a member.
    Malformed(NodeId),
    /// Bytes that are not a state of a member.
    State(NodeId),
    /// The message is for a node of this number with another data folder: this node has lost
    /// acknowledged entries. It must be removed, and added under a new number.
    OurFolder(NodeId),
    /// The cluster knows a node of this number with another data folder.
    TheirFolder(NodeId),
}

impl From<consensus::Error> for Error {
    fn from(error: consensus::Error) -> Self {
        Self::Consensus(error)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Consensus(error) => error.fmt(f),
            Self::Malformed(from) => write!(f, "node {from} sent a malformed message"),
            Self::State(from) => write!(f, "node {from} sent a malformed state"),
            Self::OurFolder(from) => write!(
                f,
                "node {from} knows this node's number with another data folder"
            ),
            Self::TheirFolder(from) => write!(
                f,
                "node {from} is known with another data folder: it must be removed and added again"
            ),
        }
    }
}

impl std::error::Error for Error {}

/// Why a member cannot be restored from the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoreError {
    /// The log.
    Log(consensus::RestoreError),
    /// The saved state is damaged, or not the expected one.
    State,
}

impl fmt::Display for RestoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Log(error) => error.fmt(f),
            Self::State => f.write_str("the saved state cannot be read"),
        }
    }
}

impl std::error::Error for RestoreError {}
