//! The rules for jobs, and their jobs.

pub use ::jobs::Kind as RuleKind;
use serde::{Deserialize, Serialize};

use super::{Problems, SrtLink};
use crate::word::{Word, words};

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Rules {
    pub rules: Vec<Rule>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Rule {
    pub name: String,
    pub kind: Word<RuleKind>,
    pub streams: String,
    /// Scheme and host of its URL.
    pub target: Option<String>,
    pub on_demand: bool,
    /// The rule is in the configuration of an edge, and cannot be removed here.
    pub configured: bool,
    /// The rule is a push from a backup, and has no jobs until it is restarted.
    pub paused: bool,
    /// An operator has turned the push off, so the rule has no jobs.
    pub off: bool,
    pub jobs: Vec<Job>,
}

words!(impl RuleKind {
    Push = "push",
    Pull = "pull",
    Renditions = "renditions",
    Exchange = "exchange",
    Fallback = "fallback",
    Conversion = "conversion",
});

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Job {
    pub stream: String,
    /// The worker of the job.
    pub edge: Option<String>,
    pub state: Word<JobState>,
    pub problems: Problems,
    /// When that state began; 0 without a worker.
    pub since: u64,
    pub failures: u64,
    pub bytes: u64,
    /// How often a slow destination has missed frames.
    pub skips: u64,
    /// How far qualities are behind their source.
    pub lag_ms: u64,
    pub srt: Option<SrtLink>,
    /// The last failure, also if the job runs again.
    pub error: Option<JobError>,
}

words! {
    pub enum JobState {
        Idle = "idle",
        Connecting = "connecting",
        Running = "running",
        Stalled = "stalled",
        Waiting = "waiting",
    }
}

/// The last error of a job, which stays visible when the job runs again.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct JobError {
    /// `unreachable`: the host does not resolve or answer. `certificate`: TLS has failed. `refused`: the server has refused the
    /// stream, a redirect is not allowed, or the job is in a loop. `busy`: the destination has another publisher. `broken`: the
    /// connection was lost. `stalled`: nothing has moved for 10 s. `absent`: the source has sent no media within 15 s, a stream to
    /// transcode has had no key frame for 30 s, or the quality of a push does not exist. `ffmpeg`: FFmpeg has failed or hangs.
    /// `audio`: a camera's audio cannot be read. `fallback`: the file or image cannot be read. `slow`: FFmpeg is slower than the
    /// stream. `clock`: the publishes of several qualities have their key frames at different times. `cluster`: the job cannot
    /// publish. `lease`: the worker cannot confirm the job's lease. `limit`: the cluster has too many jobs. `memory`: the worker
    /// lacks memory. `too_large`: the video has more pixels than 8192 × 4352. `no_worker`: no worker can run the job.
    pub code: String,
    pub message: String,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct AddedRule {
    /// The name of the rule.
    pub name: String,
}
