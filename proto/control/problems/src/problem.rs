//! A problem and its subject, as the API, the log and events show them.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::code::Severity;

/// What a problem is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Subject {
    /// `stream`, `job`, `recording` or `node`. It is a text, so that a later release can add kinds.
    pub kind: String,
    /// The path of the stream, or the name of the rule or the node.
    pub name: String,
    /// The path of the stream that is affected.
    pub stream: Option<String>,
    /// The codec, file or setting, if one subject can have a problem several times.
    pub part: Option<String>,
}

/// Something that is wrong now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// The name of its [`Code`](crate::Code). A node of a later release may report other names.
    pub code: String,
    /// How urgent it is.
    pub severity: Severity,
    /// What it is about.
    pub subject: Subject,
    /// When it began, in seconds since 1970.
    pub since: u64,
    /// A sentence without secrets. It has no running durations, so it rarely changes.
    pub cause: String,
    /// What an operator can do.
    pub remedy: String,
    /// The node that reports it.
    pub node: String,
    /// Whether the leader judges it for the whole cluster, so that the next leader takes it over.
    #[serde(default)]
    pub is_cluster_wide: bool,
}

impl Subject {
    fn new(kind: &str, name: &str, stream: Option<&str>) -> Self {
        Self {
            kind: kind.to_owned(),
            name: name.to_owned(),
            stream: stream.map(str::to_owned),
            part: None,
        }
    }

    /// The publish of a stream.
    #[must_use]
    pub fn stream(path: &str) -> Self {
        Self::new("stream", path, Some(path))
    }

    /// The recording of a stream.
    #[must_use]
    pub fn recording(path: &str) -> Self {
        Self::new("recording", path, Some(path))
    }

    /// The job of a rule for one stream.
    #[must_use]
    pub fn job(rule: &str, stream: &str) -> Self {
        Self::new("job", rule, Some(stream))
    }

    /// An edge or an origin.
    #[must_use]
    pub fn node(name: &str) -> Self {
        Self::new("node", name, None)
    }

    /// The same subject, narrowed to one codec, file or setting.
    #[must_use]
    pub fn with_part(self, part: &str) -> Self {
        let part = Some(part.to_owned());
        Self { part, ..self }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.name)?;
        match self.stream.as_ref().filter(|it| **it != self.name) {
            Some(stream) => write!(f, " of {stream}"),
            None => Ok(()),
        }
    }
}
