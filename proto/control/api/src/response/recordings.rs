//! Recordings and their segments.

use serde::{Deserialize, Serialize};

use super::Paging;

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Recordings {
    pub recordings: Vec<RecordingSummary>,
    #[serde(flatten)]
    pub paging: Paging,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RecordingSummary {
    pub stream: String,
    /// Seconds since 1970.
    pub began: u64,
    pub seconds: u64,
    pub bytes: u64,
    /// The stream is being recorded now.
    pub recording: bool,
    /// Present if it is an import that still runs, or was interrupted.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub importing: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Recording {
    #[serde(flatten)]
    pub summary: RecordingSummary,
    /// Nodes that have not answered. What only they know is missing.
    pub silent: Vec<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RecordingState {
    pub live: bool,
    pub recording: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Deleted {
    /// How many it had.
    pub segments: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Segments {
    /// The names of the segments, in order.
    pub segments: Vec<String>,
    /// More will follow.
    pub recording: bool,
    /// The time of the first segment in the recording or broadcast.
    pub offset_ms: u64,
    /// Describes media that no store has, and that may belong among these segments.
    pub missing: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Ticket {
    pub ticket: String,
    /// Seconds since 1970.
    pub until: u64,
    /// The path and query of the player page at an edge.
    pub page: String,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct StoredSegment {
    /// Origins that have stored it.
    pub copies: usize,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Forgotten {
    /// How many recordings lacked media.
    pub recordings: usize,
}
