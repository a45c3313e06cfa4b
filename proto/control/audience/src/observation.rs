//! What the cluster reports at one moment.

use std::collections::BTreeMap;

use crate::playback::Playback;

/// One count of the whole cluster.
#[derive(Clone, Debug, Default)]
pub struct Observation {
    /// The published streams, by path.
    pub streams: BTreeMap<String, Published>,
    /// The IDs of the stored broadcasts among them. Other streams are divided into broadcasts by their pauses.
    pub broadcasts: BTreeMap<String, u64>,
    /// Clients that play recordings or VOD files. Their traffic belongs to the history.
    pub recording_viewers: u64,
    /// The counters of the edges that have answered, by name.
    pub traffic: BTreeMap<String, Traffic>,
}

/// A stream with a publisher.
#[derive(Clone, Debug)]
pub struct Published {
    /// The epoch of the publish.
    pub epoch: u64,
    /// Who publishes.
    pub source: Source,
    /// The reports of all edges.
    pub viewers: Vec<Viewers>,
    /// What the viewers who send beacons add in a minute.
    pub playback: Playback,
}

/// The kind of a stream's publisher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// An encoder, a pull or a script.
    Encoder,
    /// A fallback. It may run between broadcasts, so it counts as off air.
    Fallback,
    /// The publisher's edge has not answered.
    Unknown,
}

/// The viewers of one stream at one edge who use one protocol and one quality.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Viewers {
    /// Such as `rtmp` or `hls`.
    pub protocol: String,
    /// [`SOURCE`](crate::SOURCE), or the name of a rendition or a track.
    pub quality: String,
    /// Their number. An HLS viewer may be shared by several edges.
    pub thousandths: u64,
    /// For HLS, the segment whose downloads were counted.
    pub segment: Option<Segment>,
}

/// A segment of HLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Segment {
    /// Its media sequence number.
    pub number: u64,
    /// The length of the stream's segments.
    pub duration_ms: u64,
}

/// The bytes that an edge has exchanged with clients since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// From clients.
    pub received: u64,
    /// To clients.
    pub sent: u64,
}

/// The number of all these viewers, in thousandths.
pub(crate) fn total(viewers: &[Viewers]) -> u64 {
    let each = viewers.iter().map(|it| it.thousandths);
    each.fold(0, u64::saturating_add)
}

/// Thousandths as the nearest whole number.
pub(crate) const fn rounded(thousandths: u64) -> u64 {
    thousandths.saturating_add(500) / 1_000
}
