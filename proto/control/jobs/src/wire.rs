//! Messages between edges and origins, as JSON. A later release may add fields that have defaults.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::fallback::Memo;
use crate::via::Via;
use crate::{About, Definition, Kind};

/// [`Report::lacks_ffmpeg`] of an edge that has not needed FFmpeg yet.
pub const CHECKING_FFMPEG: &str = "FFmpeg is being checked";

/// What an edge tells every origin.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// Its name.
    pub edge: String,
    /// The entry of the Raft log since which it has had leases, or 0. `None` without leases.
    pub leases_since: Option<u64>,
    /// Whether it takes jobs other than exchanges. An edge that drains does not.
    pub is_worker: bool,
    /// A draining edge takes no exchanges either.
    pub is_draining: bool,
    /// Why it cannot run FFmpeg; `None` if it can.
    pub lacks_ffmpeg: Option<String>,
    /// Its FFmpeg is not installed. Unlike `lacks_ffmpeg`, this is known before a rule needs FFmpeg.
    pub misses_ffmpeg: bool,
    /// The rules for fallbacks whose image or file this worker cannot read, with the reason.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub unusable_fallbacks: BTreeMap<String, String>,
    /// How many streams it may transcode.
    pub transcodes: usize,
    /// The hosts that rules from the API may name.
    pub hosts: Vec<String>,
    /// Whether they may also name any host that an operator has confirmed.
    pub takes_confirmed: bool,
    /// The rules of its configuration, by name, except exchanges.
    pub rules: BTreeMap<String, About>,
    /// The rules for fallbacks, which `rules` lacks.
    pub fallbacks: BTreeMap<String, About>,
    /// `rules` is left out, because the last report on this link had the same ones.
    pub has_same_rules: bool,
    /// When it last loaded those rules, in milliseconds since 1970.
    pub loaded_ms: u64,
    /// Rules without a `name` whose key or URL has changed in its configuration, by their former names. Other edges may not
    /// have the new key yet, and must not run the rule beside its successor.
    pub replaced: Vec<String>,
    /// The exchanges of its configuration: the path of the stream, by the name of the rule.
    pub exchanges: BTreeMap<String, String>,
    /// Streams that are pulled on demand and have viewers here.
    pub demand: BTreeMap<String, Via>,
    /// Some addresses that ask for each stream of `demand`, unless the stream is [served](Plan::served).
    pub viewers: BTreeMap<String, Vec<IpAddr>>,
    /// The [conversions](crate::conversion) that viewers need here.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub conversions: Vec<JobId>,
    /// Streams that the job of another cluster publishes here.
    pub routes: BTreeMap<String, Via>,
    /// The jobs that it was offered.
    pub jobs: Vec<Status>,
}

/// A rule and a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct JobId {
    /// The name of the rule.
    pub rule: String,
    /// The path of the stream.
    pub stream: String,
}

/// How a job does at its worker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// The job.
    pub id: JobId,
    /// The role that the edge was last offered.
    pub role: Role,
    /// The epoch of its lease, or 0 while the worker waits for it.
    pub epoch: u64,
    /// Its state.
    pub state: State,
    /// When that began, in seconds since 1970.
    pub since: u64,
    /// Attempts that have failed.
    pub failures: u64,
    /// Bytes of media that it has sent or published.
    pub bytes: u64,
    /// The job runs, but `bytes` has not grown for `problems.stall`, whether by its own fault or by that of its stream.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_stalled: bool,
    /// How often a slow destination has missed frames.
    pub skips: u64,
    /// How far renditions are behind their source.
    pub lag_ms: u64,
    /// The last failure. It stays when the job runs again.
    pub error: Option<Failure>,
    /// Set while it has an SRT connection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub srt: Option<Link>,
    /// Set while a fallback has a broadcast to cover.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memo: Option<Memo>,
    /// The rungs of the present broadcast. The next attempt keeps them, even if the source has become smaller.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rungs: Vec<String>,
}

/// The network path of an SRT connection. The fields are those of [`srt::Stats`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[allow(missing_docs, reason = "srt::Stats describes the fields")]
pub struct Link {
    pub latency_ms: u32,
    pub round_trip_ms: Option<u32>,
    pub lost_packets: u64,
    pub repaired_packets: u64,
    pub dropped_packets: u64,
}

impl From<&srt::Stats> for Link {
    fn from(stats: &srt::Stats) -> Self {
        let millis =
            |time: std::time::Duration| u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
        Self {
            latency_ms: millis(stats.latency),
            round_trip_ms: stats.round_trip.map(|time| millis(time).max(1)),
            lost_packets: stats.lost,
            repaired_packets: stats.repaired,
            dropped_packets: stats.dropped,
        }
    }
}

/// What an edge does about a job that it is offered. Only exchanges have roles other than [`Self::Worker`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// It requests the lease, and runs the job.
    #[default]
    Worker,
    /// It is the next worker, and prepares for that.
    Standby,
    /// It only remembers its failures, so that a job which fails everywhere moves no faster than its back-off allows.
    Reserve,
}

/// The state of a job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// It waits for its lease or its stream, or has nothing to convert.
    #[default]
    Idle,
    /// An attempt has begun.
    Connecting,
    /// Media flows.
    Running,
    /// The last attempt has failed, and the next one follows.
    Waiting,
}

impl Status {
    /// Whether a draining worker may keep the job: it is a push whose destination would notice a move.
    #[must_use]
    pub fn outlasts_drain(&self, kind: Kind) -> bool {
        kind == Kind::Push && self.state == State::Running && self.epoch > 0
    }
}

/// Why an attempt has failed. It has no secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// For programs.
    pub code: String,
    /// For people.
    pub message: String,
}

/// What an origin tells an edge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Replaces the last plan.
    Plan(Box<Plan>),
    /// The jobs of the rule with this name begin a new attempt.
    Restart(String),
    /// The leader has the edge's report, and offers its jobs to no other worker for now.
    Heard,
    /// Other workers have these jobs of the edge, each in this epoch. Any origin says so, also without a majority.
    Superseded(Vec<(JobId, u64)>),
}

/// What the leader wants of an edge.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Plan {
    /// Identifies the cluster.
    pub cluster: u64,
    /// All rules, by name, except exchanges: no edge needs to know those of the others.
    pub rules: Vec<About>,
    /// `rules` is left out, because the last plan on this link had the same ones.
    pub has_same_rules: bool,
    /// The streams of the edge's demand that have a job or a publisher. The edge must go on reporting them.
    pub served: BTreeSet<String>,
    /// Streams whose renditions no worker makes.
    pub unserved: BTreeSet<String>,
    /// Streams whose pull fails, with the code of the error, to tell their viewers.
    pub failing: BTreeMap<String, String>,
    /// Conversions that have no worker or fail, each with the reason.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unconverted: Vec<(JobId, String)>,
    /// Streams whose audio is [converted for browsers](crate::conversion::FOR_BROWSERS) at the moment.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub converted: BTreeSet<String>,
    /// Streams whose fallback is on air, to tell their viewers.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub on_fallback: BTreeSet<String>,
    /// Streams whose fallback shows "starting soon", each with the time of that request. The time is `None` after the request has
    /// ended, until the job has taken the picture off the air.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub starting_soon: BTreeMap<String, Option<u64>>,
    /// The leader has no current report of the edge. The edge ignores `offers`, and keeps the jobs that it has.
    pub keeps_jobs: bool,
    /// The jobs for this edge.
    pub offers: Vec<Offer>,
}

/// A job that a worker runs once it has the lease.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Offer {
    /// The job.
    pub id: JobId,
    /// What the edge does about it.
    pub role: Role,
    /// Its rule, unless that is in the worker's configuration.
    pub stored: Option<Definition>,
    /// What the job passes on.
    pub via: Via,
    /// Whether the job exists only because viewers have asked for its stream.
    pub is_for_viewers: bool,
    /// Whether the job ends at its first failure, because it has delivered nothing for a name that a viewer has chosen.
    pub is_trial: bool,
    /// The last [`Status::memo`] of the job, from any worker.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memo: Option<Memo>,
    /// The last [`Status::rungs`] of the job, from any worker.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rungs: Vec<String>,
}

impl State {
    /// All states.
    pub const ALL: [Self; 4] = [Self::Idle, Self::Connecting, Self::Running, Self::Waiting];

    /// Its name in the API and in metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Idle => "idle",
            Self::Connecting => "connecting",
            Self::Running => "running",
            Self::Waiting => "waiting",
        }
    }
}

impl Failure {
    /// Long messages are cut, since another server has written a part of them.
    #[must_use]
    pub fn new(code: &str, message: &str) -> Self {
        Self {
            code: code.to_owned(),
            message: message.chars().take(500).collect(),
        }
    }
}

macro_rules! json {
    ($($name:ident),*) => {$(
        impl $name {
            /// As JSON.
            #[must_use]
            pub fn encode(&self) -> Bytes {
                serde_json::to_vec(self).unwrap_or_default().into()
            }

            /// Reads JSON. There is no error text, since it could quote a secret.
            #[must_use]
            pub fn decode(bytes: &[u8]) -> Option<Self> {
                serde_json::from_slice(bytes).ok()
            }
        }
    )*};
}

json!(Report, Command, Definition);
