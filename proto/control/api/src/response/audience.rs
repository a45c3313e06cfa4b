//! The audience of broadcasts, and the history of the cluster's totals.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Paging;

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Broadcasts {
    pub broadcasts: Vec<Broadcast>,
    #[serde(flatten)]
    pub paging: Paging,
}

/// A stream's time on air, as it was last stored. Times are seconds since 1970.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Broadcast {
    /// The ID in `/broadcasts`. For a broadcast that is not listed there, the ID equals `began`.
    pub id: u64,
    pub stream: String,
    pub began: u64,
    pub ended: Option<u64>,
    pub live: bool,
    /// From its beginning to its newest count, with pauses.
    pub seconds: u64,
    /// The most viewers at one time.
    pub peak: u64,
    pub peak_at: Option<u64>,
    /// Viewers while it was on air.
    pub average: f64,
    pub hours_watched: f64,
    pub by_protocol: AudienceShares,
    pub by_quality: AudienceShares,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AudienceShares(pub BTreeMap<String, AudienceShare>);

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct AudienceShare {
    pub peak: u64,
    pub hours_watched: f64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct BroadcastSamples {
    #[serde(flatten)]
    pub broadcast: Broadcast,
    /// Seconds of each sample.
    pub step: u64,
    /// Steps without a count have no sample.
    pub samples: Vec<BroadcastSample>,
    /// Null unless viewers behind a cache have sent beacons.
    pub playback: Option<Playback>,
}

/// How playback went for a sample of the viewers behind a cache.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Playback {
    /// How often a viewer's video stood still, per hour watched.
    pub stalls_per_hour: f64,
    /// The part of the watched time in which the video stood still.
    pub stalled_percent: f64,
    /// The average time from the start of a player to its first frame.
    pub startup_seconds: Option<f64>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct BroadcastSample {
    /// The beginning of the step.
    pub at: u64,
    /// The average.
    pub viewers: f64,
    pub peak: u64,
    pub by_protocol: BTreeMap<String, f64>,
    pub by_quality: BTreeMap<String, f64>,
}

/// Times are seconds since 1970.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct History {
    pub from: u64,
    /// The present, or the newest stored count while something is on air.
    pub to: u64,
    /// Seconds of each sample.
    pub step: u64,
    /// Averages. Steps in which nothing was on air or watched have no sample.
    pub samples: Vec<HistorySample>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct HistorySample {
    /// The beginning of the step.
    pub at: u64,
    pub viewers: f64,
    /// The most viewers at one time.
    pub peak: u64,
    pub streams: f64,
    /// Bits per second from clients.
    pub bitrate_in: f64,
    /// Bits per second to clients.
    pub bitrate_out: f64,
}
