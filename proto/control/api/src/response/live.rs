//! Live streams and their clients.

use std::collections::BTreeMap;

pub use ::problems::OnAir;
use serde::{Deserialize, Serialize};

use super::{Paging, Problems};
use crate::word::{Word, words};

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Streams {
    pub streams: Vec<Stream>,
    /// Nodes that have not answered. What only they know is missing.
    pub silent: Vec<String>,
    #[serde(flatten)]
    pub paging: Paging,
}

/// Figures are null until they are known.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Stream {
    pub name: String,
    /// The number of this publish.
    pub epoch: u64,
    /// Where the publisher is.
    pub edge: Option<String>,
    pub origin: Option<String>,
    pub publisher: Option<Client>,
    /// Which kind of source is on air.
    pub source: Option<Word<OnAir>>,
    /// The sources that are not on air.
    pub standby: Vec<Client>,
    pub seconds: Option<u64>,
    pub recording: bool,
    /// What is left out of an SRT encoder or of the source of a pull.
    pub skipped: Vec<String>,
    pub video: Option<Video>,
    pub audio: Option<Audio>,
    /// Bits per second, over the last 4 to 8 s.
    pub bitrate: Option<u64>,
    pub viewers: u64,
    pub viewers_by_edge: BTreeMap<String, u64>,
    pub viewers_by_protocol: BTreeMap<String, u64>,
    pub problems: Problems,
    /// The problems of its publisher.
    pub warnings: Vec<Warning>,
    pub trace_id: Option<String>,
    /// Needs `admin.trace_url`.
    pub trace_url: Option<String>,
}

words!(impl OnAir { Main = "main", Backup = "backup", Fallback = "fallback" });

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Video {
    pub codec: String,
    pub width: Option<u64>,
    pub height: Option<u64>,
    pub frame_rate: Option<f64>,
    pub key_frame_interval_ms: Option<u64>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Audio {
    pub codec: String,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Warning {
    pub code: String,
    pub message: String,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Clients {
    pub clients: Vec<Client>,
    /// `after` for the next page; null on the last one.
    pub next: Option<String>,
    /// Nodes that have not answered. What only they know is missing.
    pub silent: Vec<String>,
}

/// One publish or one play.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Client {
    /// For `POST /kicks`.
    pub id: String,
    pub edge: String,
    pub role: Word<ClientRole>,
    pub stream: String,
    pub plays_recording: bool,
    /// Of an encoder or a pull among the sources of its stream. 1 is the best.
    pub priority: Option<u32>,
    /// The client publishes, and another source is on air.
    pub standby: bool,
    pub address: String,
    pub protocol: String,
    /// The name of its issued key, or of its user.
    pub key: Option<String>,
    /// That claim of its token.
    pub sub: Option<String>,
    /// Seconds since 1970.
    pub began: u64,
    pub seconds: u64,
    pub srt: Option<SrtLink>,
}

words! {
    pub enum ClientRole {
        Publisher = "publisher",
        Viewer = "viewer",
    }
}

/// The network path of an SRT connection, counted since it began. Jobs have no `dropped_frames` and `encrypted`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct SrtLink {
    /// How long a lost packet is asked for again.
    pub latency_ms: u32,
    pub round_trip_ms: Option<u32>,
    pub lost_packets: u64,
    /// Lost, and sent again.
    pub repaired_packets: u64,
    /// Lost, and not repaired in time.
    pub dropped_packets: u64,
    /// Damaged by dropped packets, or left out because the receiver was too slow.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dropped_frames: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encrypted: Option<bool>,
}
