//! Events, and positions among them.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::problem::Problem;

/// Something that has happened at a node. Origins store the JSON form for the webhook, so later releases must read it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Identifies the process that has recorded the event. See [`Identity::source`](crate::Identity::source).
    pub source: u32,
    /// Counts the events of that source from 1, without gaps.
    pub number: u64,
    /// The name of the node.
    pub node: String,
    /// Milliseconds since 1970, by the clock of that node.
    pub at_ms: u64,
    /// A [`Happening`] as JSON, so that origins pass on kinds of a later release unchanged.
    pub what: Value,
    /// The trace of its stream. Only nodes see it.
    #[serde(default)]
    pub tracing: Tracing,
}

/// How spans may refer to a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Tracing {
    /// The W3C context of the stream's publish, or empty.
    pub parent: String,
    /// Whether the name of the stream contains a key, and must stay out of spans and metrics.
    pub is_concealed: bool,
}

/// The kinds of events. `docs/webhooks.md#events` describes them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type")]
#[allow(missing_docs, reason = "the manual describes the fields")]
pub enum Happening {
    #[serde(rename = "stream.began")]
    StreamBegan {
        name: String,
        epoch: u64,
        /// `None` for a publisher at an edge that does not report.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        source: Option<OnAir>,
    },
    /// A publish has ended. If a node is cut off for a while, both the leader and that node may report the end, with different IDs.
    #[serde(rename = "stream.ended")]
    StreamEnded {
        name: String,
        epoch: u64,
        reason: End,
    },
    /// The first segment of a publish is on disk. The event is sent again if another origin continues the recording.
    #[serde(rename = "recording.began")]
    RecordingBegan { stream: String, epoch: u64 },
    /// The last segment of a publish is on disk.
    #[serde(rename = "recording.ended")]
    RecordingEnded { stream: String, epoch: u64 },
    #[serde(rename = "job.began")]
    JobBegan {
        name: String,
        kind: String,
        stream: String,
    },
    /// An attempt has failed, for the first time or for a new reason.
    #[serde(rename = "job.failed")]
    JobFailed {
        name: String,
        kind: String,
        stream: String,
        code: String,
        message: String,
    },
    #[serde(rename = "job.ended")]
    JobEnded {
        name: String,
        kind: String,
        stream: String,
    },
    #[serde(rename = "origin.started")]
    OriginStarted,
    #[serde(rename = "problem.began")]
    ProblemBegan(Problem),
    #[serde(rename = "problem.ended")]
    ProblemEnded(Problem),
}

/// Which kind of source a publish is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnAir {
    /// A publisher with the priority 1, or without one.
    Main,
    /// A publisher with another priority.
    Backup,
    /// The fallback.
    Fallback,
}

/// Why a publish has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum End {
    /// The publisher has ended the stream.
    Unpublished,
    /// The publisher's connection has broken.
    Lost,
    /// The publisher's edge has shut down.
    Drained,
    /// No origin has carried the stream for too long.
    NoOrigin,
    /// The publisher's edge no longer answers.
    EdgeLost,
    /// The time of the fallback is over, and no encoder has returned.
    Expired,
    /// The server has ended the publish: a kick, a limit, another publisher, or the end of a job.
    #[serde(other)]
    Closed,
}

/// A position among the events of a cluster: the number of the last event of each source.
///
/// Nodes number their events without asking each other, so a single number could not say what a client has seen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Cursor(pub(crate) BTreeMap<u32, u64>);

/// Sources whose events an origin keeps. A cursor with that many has about 3 kB, and fits into an HTTP header.
pub(crate) const SOURCES_MAX: usize = 256;

impl Event {
    /// Unique in the cluster, and the same at every node.
    #[must_use]
    pub fn id(&self) -> String {
        format!("{:x}-{}", self.source, self.number)
    }

    /// The field `type`, such as `stream.began`.
    #[must_use]
    pub fn kind(&self) -> &str {
        self.what["type"].as_str().unwrap_or_default()
    }

    /// The event as clients and the webhook get it.
    #[must_use]
    pub fn show(&self) -> Value {
        let mut shown = self.what.as_object().cloned().unwrap_or_default();
        shown.remove("is_cluster_wide");
        shown.insert("id".to_owned(), self.id().into());
        shown.insert("at_ms".to_owned(), self.at_ms.into());
        shown.entry("node").or_insert_with(|| json!(self.node));
        shown.into()
    }

    /// `None` for a kind of a later release.
    pub(crate) fn happening(&self) -> Option<Happening> {
        Happening::deserialize(&self.what).ok()
    }
}

impl Cursor {
    pub(crate) fn of(&self, source: u32) -> u64 {
        self.0.get(&source).copied().unwrap_or_default()
    }

    /// Each source with the number of its last event.
    pub fn positions(&self) -> impl Iterator<Item = (u32, u64)> {
        self.0.iter().map(|(source, number)| (*source, *number))
    }

    /// Moves past an event.
    pub fn pass(&mut self, event: &Event) {
        self.raise(event.source, event.number);
    }

    pub(crate) fn raise(&mut self, source: u32, number: u64) {
        if number > self.of(source) {
            self.0.insert(source, number);
        }
    }

    /// The part about one source.
    pub(crate) fn only(&self, source: u32) -> Self {
        let mut only = Self::default();
        only.raise(source, self.of(source));
        only
    }
}

impl FromIterator<(u32, u64)> for Cursor {
    fn from_iter<I: IntoIterator<Item = (u32, u64)>>(positions: I) -> Self {
        let mut cursor = Self::default();
        for (source, number) in positions {
            cursor.raise(source, number);
        }
        cursor
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        for (source, number) in &self.0 {
            write!(f, "{separator}{source:x}-{number}")?;
            separator = "_";
        }
        f.write_str(if self.0.is_empty() { "0" } else { "" })
    }
}

impl FromStr for Cursor {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let mut cursor = Self::default();
        for entry in text.trim().split('_').filter(|_| text.trim() != "0") {
            let (source, number) = entry.split_once('-').ok_or(())?;
            let source = u32::from_str_radix(source, 16).map_err(drop)?;
            cursor.raise(source, number.parse().map_err(drop)?);
        }
        (cursor.0.len() <= 2 * SOURCES_MAX)
            .then_some(cursor)
            .ok_or(())
    }
}
