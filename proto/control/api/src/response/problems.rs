//! Problems and events.

use std::collections::BTreeSet;

pub use ::problems::Severity;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::Paging;
use crate::word::{Word, words};

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ProblemPage {
    #[serde(flatten)]
    pub verdict: Verdict,
    pub problems: Problems,
    #[serde(flatten)]
    pub paging: Paging,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Verdict {
    pub status: Word<Health>,
    pub critical: usize,
    pub warning: usize,
    pub info: usize,
    /// Nodes that are shutting down.
    pub draining: BTreeSet<String>,
    /// Origins that have shut down in order, and are expected back.
    pub stopped: BTreeSet<String>,
    /// Nodes whose problems are unknown.
    pub unreported: Vec<String>,
}

words! {
    pub enum Health {
        Ok = "ok",
        Warning = "warning",
        Critical = "critical",
        Unknown = "unknown",
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Problems(pub Vec<Problem>);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Problem {
    /// Later releases may add codes.
    pub code: String,
    pub severity: Word<Severity>,
    pub subject: Subject,
    /// Seconds since 1970.
    pub since: u64,
    pub cause: String,
    pub remedy: String,
    /// The node that has found it.
    pub node: String,
}

words!(impl Severity { Info = "info", Warning = "warning", Critical = "critical" });

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Subject {
    /// `stream`, `recording`, `job` or `node`.
    pub kind: String,
    pub name: String,
    /// The affected stream.
    pub stream: Option<String>,
    /// A file, a configuration key or a codec.
    pub part: Option<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct EventLog {
    pub events: Vec<Event>,
    pub next: String,
    /// Some events after the position are no longer kept.
    pub missed: bool,
}

/// The further fields of an event depend on its type.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Event {
    /// Such as `stream.began` or `problem.ended`.
    #[serde(rename = "type")]
    pub kind: String,
    /// Unique in the cluster.
    pub id: String,
    /// Milliseconds since 1970.
    pub at_ms: u64,
    pub node: String,
    /// In `/event-log`: the position after this event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
    // Not typed, because nodes pass on the events of a later release unchanged.
    #[serde(flatten)]
    pub details: Map<String, Value>,
}

/// The data of the server-sent events `missed` and `unavailable`.
#[derive(Debug, Serialize)]
pub struct Notice {
    pub message: String,
}

impl<'a> FromIterator<&'a ::problems::Problem> for Problems {
    fn from_iter<I: IntoIterator<Item = &'a ::problems::Problem>>(all: I) -> Self {
        Self(all.into_iter().map(Problem::from).collect())
    }
}

impl From<&::problems::Problem> for Problem {
    fn from(it: &::problems::Problem) -> Self {
        Self {
            code: it.code.clone(),
            severity: it.severity.into(),
            subject: Subject {
                kind: it.subject.kind.clone(),
                name: it.subject.name.clone(),
                stream: it.subject.stream.clone(),
                part: it.subject.part.clone(),
            },
            since: it.since,
            cause: it.cause.clone(),
            remedy: it.remedy.clone(),
            node: it.node.clone(),
        }
    }
}
