//! Identities of processes and sessions.

use crate::name::NameError;
use crate::name::name_type;

name_type! {
    /// An edge process, unique in the cluster; `edge-0` or a pod's name.
    EdgeId, max = 64, slashes = false
}

name_type! {
    /// An origin process, unique in the cluster; `origin-0` or a pod's name.
    OriginId, max = 64, slashes = false
}

/// One incarnation of a publish. A later publish of a name has a greater epoch; anything with a
/// smaller epoch is stale and refused.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display,
)]
pub struct Epoch(pub u64);

/// One life of an edge's process.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("{edge}#{incarnation:x}")]
pub struct EdgeLife {
    /// Its name.
    pub edge: EdgeId,
    /// Different after a restart.
    pub incarnation: u64,
}

/// An origin's number in the replicated log; never 0, never given to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
pub struct NodeId(pub std::num::NonZeroU64);

/// An index in the replicated log. The first entry has 1.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display,
)]
pub struct LogIndex(pub u64);

/// One client's session at an edge. Drawn at random by the edge, or brought by a client that uses
/// several edges under one identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("{_0:032x}")]
pub struct SessionId(pub u128);
