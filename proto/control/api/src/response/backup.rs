//! What `selvage backup` reads. No field has a default, so that a damaged response cannot pass for an empty one.

use serde::{Deserialize, Serialize};

use super::{Base64, Paging};

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Snapshot {
    /// The origin that keeps it.
    pub origin: String,
    pub id: String,
    /// The last entry of the Raft log in the snapshot.
    pub entry: u64,
    pub version: String,
    /// All members.
    pub origins: Vec<String>,
}

/// A part of a snapshot or of a file.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Part {
    /// At most 4 MiB, in base64.
    pub data: Base64,
    pub last: bool,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct StoredStreams {
    pub streams: Vec<String>,
    /// Origins that have not answered.
    pub silent: Vec<String>,
    #[serde(flatten)]
    pub paging: Paging,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct StoredSegments {
    pub segments: Vec<String>,
    pub live: bool,
    /// An origin that has answered carries the live stream, so no silent origin records it.
    pub carried: bool,
    pub recording: bool,
    /// If requested, the segment that is being recorded. It can be read for two seconds.
    pub open: Option<String>,
    /// False if a store that does not answer may have further segments.
    pub complete: bool,
    /// With `open`, on the first page: what the catalog expects of the recording, in an encoding for `selvage backup`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected: Option<Base64>,
    /// Origins that have not answered.
    pub silent: Vec<String>,
    #[serde(flatten)]
    pub paging: Paging,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ApplicationFiles {
    pub files: Vec<ApplicationFile>,
    #[serde(flatten)]
    pub paging: Paging,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ApplicationFile {
    pub path: String,
    pub changed_ms: u64,
}
