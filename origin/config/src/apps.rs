//! Settings of applications.

use std::path::PathBuf;
use std::time::Duration;

use node::config::{Invalid, Validate};
use serde::{Deserialize, Serialize};

/// Applications with scripts, which run at the origins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Apps {
    /// The folder with the applications, each as `NAME/main.asc`. Other applications can be [deployed](docs/scripts.md#deploy). The
    /// main script is the first of `main.asc`, `main.js`, `main.as`, `NAME.asc`, `NAME.js`, `main.far` and `NAME.far`, in any letter
    /// case, or else one of them in `scripts`. New folders are found within seconds. All origins need the same files.
    #[serde(deserialize_with = "node::config::path")]
    pub folder: Option<PathBuf>,
    /// Hosts that scripts may connect to, such as `api.example.com`, `*.example.com` or `10.0.0.5:8080`. `*` allows all hosts. Host
    /// and port are checked again at each HTTP redirect. A script in a group with IP multicast needs the group's addresses here. A
    /// listed RTMFP server can introduce the script to members at any address.
    pub connect: Vec<String>,
    /// The memory of one instance of an application. An instance that needs more is started again after a second.
    #[serde(with = "node::config::bytes")]
    pub memory: u64,
    /// The maximum size of one application's folder. Above it, the application's scripts cannot make files grow.
    #[serde(with = "node::config::bytes")]
    pub disk: u64,
    /// The maximum number of files and folders in one application's folder. Above it, the application's scripts cannot
    /// create more.
    pub files: u64,
    /// Lets scripts write files although the cluster has several origins. Such a file stays at one origin, so an instance that moves to
    /// another origin does not find it. That suits logs, or an `apps.folder` that all origins share.
    pub local_files: bool,
    /// The maximum number of `NetConnection`s that one instance has open, and also of streams that it publishes.
    pub connections: usize,
    /// The longest time that a script may take for one event.
    #[serde(with = "node::config::duration")]
    pub event_time: Duration,
    /// How long an instance is kept without clients.
    #[serde(with = "node::config::duration")]
    pub idle: Duration,
    /// The maximum number of instances of all applications at this origin.
    pub instances: usize,
    /// The maximum number of instances without clients at this origin. Above it, the oldest one ends before `apps.idle`
    /// is over.
    pub idle_instances: usize,
    /// What happens to the clients when another origin continues their instance.
    pub takeover: Takeover,
}

/// What clients notice when another origin continues their instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Takeover {
    /// Clients stay connected, and are presented to `onConnect` again.
    Present,
    /// Clients are disconnected, and must connect again.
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
            local_files: false,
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
