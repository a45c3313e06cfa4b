//! The jobs of a cluster: their FFmpeg, their states and their processes.

use std::collections::BTreeMap;
use std::net::TcpStream;
use std::path::Path;

use serde_json::Value;

use super::api::Api;
use super::cluster::{Cluster, Node};
use super::peer::Ffmpeg;
use super::process::PLANTED;
use super::until::{PLAYER, until_ok};

/// The table `jobs` with FFmpeg 5.1.
pub fn with_ffmpeg() -> String {
    with(Ffmpeg::Legacy)
}

/// The table `jobs` with an FFmpeg. Only the modern one has SRT.
pub fn with(ffmpeg: Ffmpeg) -> String {
    format!(
        "[jobs]\nffmpeg = {:?}\n",
        Path::new(ffmpeg.command().get_program())
    )
}

impl Cluster {
    /// The API of the last edge that runs. The cluster chooses workers, so a test may have killed any.
    fn observer(&self) -> Api {
        let mut edges = self.edges.iter().rev().map(Node::api);
        let running = edges.find(|it| TcpStream::connect(it.addr).is_ok());
        running.expect("an edge runs")
    }

    /// The jobs of a rule.
    pub fn jobs(&self, rule: &str) -> Result<Vec<Value>, String> {
        let (_, all) = self.observer().ask("GET /jobs");
        assert!(!all.to_string().contains(PLANTED), "{all}");
        let rules = all["rules"].as_array().into_iter().flatten();
        let found = rules.into_iter().find(|it| it["name"] == rule);
        found
            .and_then(|it| it["jobs"].as_array().cloned())
            .ok_or(format!("no rule {rule}: {all}"))
    }

    /// The first job of a rule that is as wanted.
    #[track_caller]
    pub fn until_job(&self, rule: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
        until_ok(PLAYER, || {
            let jobs = self.jobs(rule)?;
            jobs.iter()
                .find(|it| is_wanted(it))
                .cloned()
                .ok_or(format!("{rule} has {jobs:?}"))
        })
    }

    /// The index of the edge at which a job of the rule runs.
    #[track_caller]
    pub fn until_running(&self, rule: &str) -> usize {
        worker(&self.until_job(rule, |it| it["state"] == "running"))
    }

    /// The message of a job's failure with this code.
    #[track_caller]
    pub fn until_error(&self, rule: &str, code: &str) -> String {
        let job = self.until_job(rule, |it| it["error"]["code"] == code);
        job["error"]["message"].as_str().unwrap().to_owned()
    }

    /// Waits until the worker of a stream's fallback has seen the encoder. A fallback does not cover an encoder that fails before that.
    #[track_caller]
    pub fn until_fallback_is_ready(&self, stream: &str) {
        self.observer().until("/jobs", |all| {
            let rules = all["rules"].as_array().into_iter().flatten();
            let mut jobs = rules.filter_map(|it| it["jobs"].as_array()).flatten();
            jobs.any(|it| it["stream"] == stream && it["state"] == "idle")
        });
    }

    /// Waits until a rule has no job.
    #[track_caller]
    pub fn until_no_job(&self, rule: &str) {
        until_ok(PLAYER, || {
            self.jobs(rule)
                .and_then(|it| it.is_empty().then_some(()).ok_or(format!("{it:?}")))
        });
    }

    /// The index of the origin that leads.
    pub fn leader(&self) -> usize {
        let overview = self
            .observer()
            .until("/overview", |it| it["leader"].is_string());
        index(&overview["leader"])
    }

    /// The processes that edges have started, each with its arguments, except the keeper of their groups. No secret is among those.
    pub fn children(&self) -> BTreeMap<i32, String> {
        let parents: Vec<_> = self
            .edges
            .iter()
            .map(|it| format!("PPid:\t{}\n", it.process.id()))
            .collect();
        let children = std::fs::read_dir("/proc").unwrap().filter_map(|entry| {
            let path = entry.ok()?.path();
            let status = std::fs::read_to_string(path.join("status")).ok()?;
            parents
                .iter()
                .find(|it| status.contains(*it) && !status.contains("zombie"))?;
            let [arguments, variables] =
                ["cmdline", "environ"].map(|it| std::fs::read(path.join(it)).unwrap_or_default());
            let [arguments, variables] =
                [arguments, variables].map(|it| String::from_utf8_lossy(&it).replace('\0', " "));
            assert!(
                !arguments.contains(PLANTED) && !variables.contains("SELVAGE"),
                "{arguments} {variables}"
            );
            Some((path.file_name()?.to_str()?.parse().ok()?, arguments))
        });
        let is_keeper = |arguments: &String| arguments.contains("--keep-children");
        children.filter(|(_, it)| !is_keeper(it)).collect()
    }
}

/// The index of the edge that runs a job.
pub fn worker(job: &Value) -> usize {
    index(&job["edge"])
}

/// The number in a node's name, such as `edge-1`.
pub fn index(name: &Value) -> usize {
    name.as_str()
        .unwrap()
        .rsplit('-')
        .next()
        .unwrap()
        .parse()
        .unwrap()
}
