//! Settings of applications.

use std::path::PathBuf;
use std::time::Duration;

use node::config::{Invalid, Validate};
use serde::{Deserialize, Serialize};

/// Applications with scripts, which run at the origins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Apps {
    /// The folder with a folder for each application, which has a `main.asc`. Without it there are only those that were
    /// deployed.
    #[serde(deserialize_with = "node::config::path")]
    pub folder: Option<PathBuf>,
    /// Hosts that scripts may connect to, such as `api.example.com`, `*.example.com` or `10.0.0.5:8080`. `*` is all.
    pub connect: Vec<String>,
    /// Memory of one instance. One that needs more is started again.
    #[serde(with = "node::config::bytes")]
    pub memory: u64,
    /// Bytes in the folder of one application. Beyond, its scripts cannot make files grow.
    #[serde(with = "node::config::bytes")]
    pub disk: u64,
    /// Files and folders in the folder of one application. Beyond, its scripts cannot create more.
    pub files: u64,
    /// `NetConnection`s that one instance has open, and as many streams that it publishes.
    pub connections: usize,
    /// The longest time that a script may take for one event.
    #[serde(with = "node::config::duration")]
    pub event_time: Duration,
    /// How long an instance is kept without clients.
    #[serde(with = "node::config::duration")]
    pub idle: Duration,
    /// Instances of all applications at this origin.
    pub instances: usize,
    /// Instances without clients at this origin. Beyond, the oldest ends before `idle`.
    pub idle_instances: usize,
    /// What clients notice when another origin continues their instance.
    pub takeover: Takeover,
}

/// What clients notice when another origin continues their instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Takeover {
    /// Nothing: they are presented to `onConnect` again.
    Present,
    /// They are disconnected, and connect again themselves.
    Disconnect,
}

impl Default for Apps {
    fn default() -> Self {
        Self {
            folder: None,
            connect: Vec::new(),
            memory: 64 << 20,
            disk: script::limits::DISK_BYTES,
            files: script::limits::DISK_FILES,
            connections: 256,
            event_time: Duration::from_secs(1),
            idle: Duration::from_secs(20 * 60),
            instances: 10_000,
            idle_instances: 256,
            takeover: Takeover::Present,
        }
    }
}

impl Validate for Apps {
    fn validate(&self) -> Result<(), Invalid> {
        let format = node::config::format_duration;
        if self.memory < 1 << 20 {
            let value = node::config::format_bytes(self.memory);
            return Err(Invalid::new("memory", value, "at least 1MiB"));
        }
        if self.event_time < Duration::from_millis(10) {
            let expected = "at least 10ms";
            return Err(Invalid::new(
                "event_time",
                format(self.event_time),
                expected,
            ));
        }
        if self.instances == 0 {
            return Err(Invalid::new("instances", 0, "at least 1"));
        }
        for host in &self.connect {
            let is_plain = |c: char| c.is_ascii_alphanumeric() || "*.-_:[]".contains(c);
            if host.is_empty() || !host.chars().all(is_plain) {
                let expected = "a host such as api.example.com or *.example.com, without a path";
                return Err(Invalid::new("connect", format!("{host:?}"), expected));
            }
        }
        Ok(())
    }
}
