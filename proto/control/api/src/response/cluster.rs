//! The totals and the nodes of a cluster.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Verdict;
use crate::word::{Word, words};

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Overview {
    /// Milliseconds since 1970.
    pub at_ms: u64,
    pub streams: usize,
    pub streams_with_warnings: usize,
    pub problems: Verdict,
    /// Of live streams.
    pub viewers: u64,
    pub origins: usize,
    pub edges: usize,
    pub leader: Option<String>,
    /// Edges that have not answered. Their figures are missing. `/problems` reports silent origins.
    pub silent: Vec<String>,
    /// From clients, since each edge started.
    pub bytes_received: u64,
    /// To clients, since each edge started.
    pub bytes_sent: u64,
    /// With `names=true`: the epoch of each live stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub names: Option<BTreeMap<String, u64>>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Nodes {
    pub origins: Vec<Origin>,
    pub edges: Vec<Edge>,
    /// The `publish.urls` of the edges, without a final slash: where encoders connect by RTMP or RTMPS, SRT and WHIP
    /// (HTTP or HTTPS). The host `HOST` is a placeholder. Absent if no edge has that setting.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub publish_urls: Vec<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Origin {
    pub name: String,
    pub address: Option<String>,
    pub role: Word<RaftRole>,
    pub up: bool,
    /// The node is shutting down, and takes no new clients or streams.
    pub draining: bool,
    pub version: Option<String>,
}

words! {
    pub enum RaftRole {
        Leader = "leader",
        Voter = "voter",
        Learner = "learner",
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Edge {
    pub name: String,
    pub up: bool,
    /// The node is shutting down, and takes no new clients or streams.
    pub draining: bool,
    /// The encoders and pushes that a draining edge keeps, and until when.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<String>,
    pub version: Option<String>,
    pub publishers: Option<usize>,
    pub viewers: Option<u64>,
    pub rtmp_port: Option<u32>,
    pub rtmps_port: Option<u32>,
    pub srt_port: Option<u32>,
    pub public_url: Option<String>,
    /// The most public IP address that the edge listens on.
    pub address: Option<String>,
}
