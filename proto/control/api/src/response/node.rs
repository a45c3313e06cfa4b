//! What a node answers about itself.

use serde::{Deserialize, Serialize};

use super::{JobState, RaftRole, RuleKind, SrtLink};
use crate::word::{Word, words};

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct TokenRole {
    pub role: Word<Role>,
    pub node: String,
    pub version: String,
    /// At the admin port of an edge: the path below which this port has the viewers' pages and streams, until the edge restarts.
    pub view: Option<String>,
}

words! {
    /// What a token allows.
    pub enum Role {
        Admin = "admin",
        Reader = "reader",
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Drain {
    pub draining: bool,
    /// Connections at an edge; published streams at an origin.
    pub left: usize,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Traces {
    pub stream: String,
    /// Trace IDs; fewer than asked for if 15 s have passed.
    pub traces: Vec<String>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NodeStatus {
    pub version: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<Word<NodeRole>>,
    /// Instead of the status, while the node starts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    #[serde(flatten)]
    pub details: Option<NodeDetails>,
}

words! {
    pub enum NodeRole {
        Edge = "edge",
        Origin = "origin",
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum NodeDetails {
    Edge(EdgeStatus),
    Origin(OriginStatus),
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct EdgeStatus {
    pub draining: bool,
    pub connections: u64,
    pub viewers: u64,
    /// Streams that are published here.
    pub published: u64,
    /// Streams that are played here.
    pub watched: u64,
    /// RTMFP groups with a member here.
    pub groups: u64,
    /// The members of those groups.
    pub members: u64,
    /// The origins that the edge knows of.
    pub origins: Vec<OriginLink>,
    pub exchanges: Vec<Exchange>,
    pub jobs: Vec<EdgeJob>,
    pub tracks_not_in_hls: Vec<UncarriedTrack>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct OriginLink {
    pub name: String,
    /// `up` or `down`.
    pub link: &'static str,
}

/// An exchange of a stream with an RTMFP group.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Exchange {
    pub name: String,
    pub stream: String,
    pub direction: &'static str,
    pub active: bool,
    pub neighbours: u64,
    pub members: u64,
    /// Bytes to members of the group.
    pub sent: u64,
    /// Bytes from members of the group.
    pub received: u64,
}

/// A job that this edge runs, or has failed at.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct EdgeJob {
    /// The name of its rule.
    pub name: String,
    pub kind: Word<RuleKind>,
    pub stream: String,
    /// Scheme and host of its URL, or empty.
    pub target: String,
    pub state: Word<JobState>,
    /// When that state began.
    pub since: u64,
    pub failures: u64,
    pub bytes: u64,
    pub skips: u64,
    pub lag_ms: u64,
    pub srt: Option<SrtLink>,
    /// The message of the last failure.
    pub error: Option<String>,
}

/// A track whose codec HLS cannot carry.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct UncarriedTrack {
    pub stream: String,
    pub kind: &'static str,
    pub track: u8,
    pub codec: String,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct OriginStatus {
    /// The term of the Raft log.
    pub term: u64,
    /// The last entry that a majority has.
    pub committed: u64,
    /// The last entry that this origin has applied.
    pub applied: u64,
    pub origins: Vec<Member>,
    pub edges: Vec<EdgeLoad>,
    /// At most 1,000.
    pub streams: Vec<StreamPlacement>,
    pub tracks_not_in_hls: Vec<UncarriedTrack>,
    /// Connections of other nodes that have not proved the cluster's secret.
    pub links_without_secret: usize,
    /// Present if other machines can connect to the gRPC port without authentication.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<&'static str>,
}

/// An origin as a member of the Raft cluster. Only the leader knows `active` and `lag`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Member {
    pub name: String,
    pub number: u64,
    pub address: String,
    pub role: Word<RaftRole>,
    pub active: Option<bool>,
    /// Entries of the Raft log that it lacks.
    pub lag: Option<u64>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct EdgeLoad {
    pub edge: String,
    pub connections: u64,
    pub viewers: u64,
    pub published: u64,
    pub watched: u64,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct StreamPlacement {
    pub stream: String,
    pub epoch: u64,
    pub edge: Option<String>,
    pub origin: Option<String>,
}
