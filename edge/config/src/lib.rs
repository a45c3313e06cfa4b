//! The configuration of an edge: from a TOML file, `SELVAGE_` variables and flags, in ascending priority.

mod access;
mod coalesce;
mod domain;
mod groups;
mod jobs;
pub mod limits;
mod name;
pub mod prices;
mod proxy;
mod srt;
mod validation;
mod warnings;
mod webrtc;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use node::config::Secret;
use serde::{Deserialize, Serialize};

pub use self::access::http_url;
pub use self::access::read_file;
pub use self::access::{Access, Allow, Ask, Bitrate, KeyFileError, May, Method, Style, TokenRules};
pub use self::coalesce::Coalesce;
pub use self::domain::Acme;
pub use self::groups::{Direction, Group, Unusable};
pub use self::groups::{Exchange, load as load_exchanges};
pub use self::jobs::{Fallback, Jobs, Pull, Push, Renditions, Rung, Transcode};
pub use self::proxy::Trust;
pub use self::srt::LATENCY_MAX as SRT_LATENCY_MAX;
pub use self::srt::{PassphraseError, Srt};
pub use self::webrtc::Announced;
pub use self::webrtc::{Convert, Webrtc};

/// The configuration of an edge. Every key except `origins` has a default.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The edge's name, unique in the cluster. Empty means `edge-HOST-PORT`, with the port for RTMP.
    pub id: String,
    /// Addresses of origins: `host:port`, `unix:/path`, or `dns:name:port` for all records of a name, which
    /// is resolved periodically.
    pub origins: Vec<String>,
    /// Threads that serve clients; 0 is one per core.
    pub shards: usize,
    /// How long clients may stay connected while the edge drains.
    #[serde(with = "node::config::duration")]
    pub drain_grace: Duration,
    /// Listeners.
    pub listen: Listen,
    /// RTMPS certificates.
    pub tls: Tls,
    /// The DNS name for which `selvage serve` gets a certificate.
    pub domain: Option<String>,
    /// The certificate authority for `domain`.
    pub acme: Acme,
    /// Streams over HTTP.
    pub http: Http,
    /// RTMFP clients.
    pub rtmfp: Rtmfp,
    /// SRT clients.
    pub srt: Srt,
    /// WHIP and WHEP.
    pub webrtc: Webrtc,
    /// Streams that are exchanged with RTMFP groups.
    pub groups: Vec<Group>,
    /// How this edge runs pushes, pulls and transcodes.
    pub jobs: Jobs,
    /// Streams that are sent to other servers.
    pub push: Vec<Push>,
    /// Streams that come from other servers, cameras and SRT encoders.
    pub pull: Vec<Pull>,
    /// The variants of streams in HLS.
    pub renditions: Vec<Renditions>,
    /// What is on air while no encoder of a stream is.
    pub fallback: Vec<Fallback>,
    /// Who may publish, play, read and write.
    pub access: Access,
    /// Players.
    pub play: Play,
    /// Publishers.
    pub publish: Publish,
    /// Shared objects.
    pub objects: Objects,
    /// Windows, pings and certificates of the links to origins.
    pub link: node::link::Settings,
    /// Limits.
    pub limits: Limits,
    /// The listener for operators.
    pub admin: node::admin::Settings,
    /// Metrics of single streams.
    pub metrics: node::metrics::Settings,
    /// When a lack of progress is a problem.
    pub problems: node::problems::Settings,
    /// Logging.
    pub log: node::telemetry::Log,
    /// Traces.
    pub trace: node::telemetry::Trace,
}

/// Listeners. Port 0 lets the system choose a free port, which is printed.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Listen {
    /// RTMP.
    pub rtmp: SocketAddr,
    /// RTMP over TLS; off if absent.
    pub rtmps: Option<SocketAddr>,
    /// Whether RTMP and RTMPS clients connect through load balancers that send a PROXY header (version 1 or
    /// 2): `true`, or the networks of the load balancers. Connections without a header are then refused.
    pub proxy_protocol: Trust,
    /// The networks of HTTP proxies whose `X-Forwarded-For`, `Forwarded` or `X-Real-IP` names the client.
    pub trusted_proxies: Vec<String>,
    /// Whether clients may use RTMPE at the ports for RTMP. It protects nothing.
    pub rtmpe: bool,
    /// RTMFP, over UDP; the address of RTMP if absent.
    pub rtmfp: Option<SocketAddr>,
    /// SRT, over UDP; the address of RTMP if absent. It may be that of RTMFP.
    pub srt: Option<SocketAddr>,
    /// WebRTC by UDP; the address for RTMP if absent.
    pub webrtc: Option<SocketAddr>,
    /// HTTP: probes, metrics, and streams if `http.streams` is `true`.
    pub http: SocketAddr,
}

/// Streams over HTTP.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Http {
    /// Whether browsers get live streams: at the ports for RTMP unless it is `false`, and beside probes and metrics only if
    /// it is `true`.
    pub streams: Option<bool>,
    /// Whether the page at `/` shows what is live in the whole cluster, to everybody who reaches it.
    pub console: bool,
    /// Pages of other hosts that may connect to shared objects and streams by RTMP over a WebSocket; `*` is all.
    pub pages: Vec<String>,
    /// A `node_modules` folder with hls.js and mpegts.js for the player page, or `none`. If absent,
    /// `/usr/share/selvage/web` is used if it exists.
    #[serde(deserialize_with = "node::config::path")]
    pub player_libraries: Option<PathBuf>,
    /// A JSON file with translations or other words for the viewers' page.
    #[serde(deserialize_with = "node::config::path")]
    pub words: Option<PathBuf>,
    /// How viewers reach the edges, such as `https://tv.example.com`, for the links in the console.
    pub public_url: Option<String>,
}

/// RTMFP clients.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Rtmfp {
    /// Whether RTMFP is served.
    pub enabled: bool,
    /// Which clients are introduced to clients of this edge, to connect to them directly.
    pub peers: Introductions,
    /// Whether clients may join groups. Their members are introduced to each other as `peers` allows.
    pub groups: bool,
    /// A key that clients must present: as an argument of `connect`, as a segment of their URL's path, or as
    /// `developerKey` in its query. No key is needed if absent.
    pub developer_key: Option<Secret>,
    /// How long a live video frame is worth sending to a player. After that time it is dropped, and so is video up to the
    /// next key frame. Audio has 1.5 times as long, and key frames 2.5 times.
    #[serde(with = "node::config::duration")]
    pub late_after: Duration,
}

/// Which clients are introduced to each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Introductions {
    /// Any client that knows the peer ID.
    #[default]
    All,
    /// Only clients of the same application instance.
    SameApp,
    /// No clients.
    None,
}

/// RTMPS certificates.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Tls {
    /// PEM certificate chain; reloaded when it changes.
    #[serde(deserialize_with = "node::config::path")]
    pub cert: Option<PathBuf>,
    /// PEM private key.
    #[serde(deserialize_with = "node::config::secret_file")]
    pub key: Option<PathBuf>,
    /// Generate a certificate for this run, for trials: clients cannot verify it.
    pub self_signed: bool,
}

/// Players.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Play {
    /// What frames of a stream wait for, so that several leave in one system call.
    pub coalesce: Coalesce,
    /// Chunk size towards clients, bytes.
    pub chunk_size: u32,
    /// How long a stream stays subscribed after its last viewer.
    #[serde(with = "node::config::duration")]
    pub linger: Duration,
    /// How long viewers wait for a publisher that was lost, before they are notified of the end.
    #[serde(with = "node::config::duration")]
    pub interrupted: Duration,
    /// How long viewers wait for the next publisher after one that ended its stream, before they are
    /// notified of the end.
    #[serde(with = "node::config::duration")]
    pub republish_wait: Duration,
    /// How far behind the live point a viewer may join, to begin with a key frame. If the newest
    /// key frame is older, the viewer gets sound at once and pictures from the next key frame.
    #[serde(with = "node::config::duration")]
    pub join_age: Duration,
    /// Streams, such as `live/*`, whose players wait for a publisher even if there is a recording of that name. Players
    /// that ask for a recording still get it.
    pub live_only: Vec<String>,
}

/// Publishers.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Publish {
    /// What frames of a stream wait for, so that several leave for the origin in one message.
    pub coalesce: Coalesce,
    /// How long a publish is kept while no origin carries it.
    #[serde(with = "node::config::duration")]
    pub keep: Duration,
    /// How long a client waits for permission to publish while no origin answers.
    #[serde(with = "node::config::duration")]
    pub wait: Duration,
    /// How long a publisher may be silent when another client wants its name, before it counts as gone.
    #[serde(with = "node::config::duration")]
    pub timeout: Duration,
    /// How long a better encoder must have been healthy before the stream returns to it from a backup.
    #[serde(with = "node::config::duration")]
    pub return_after: Duration,
}

/// Shared objects.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Objects {
    /// How concurrent writes to one slot are resolved.
    pub policy: Conflict,
    /// Applications with last-writer-wins objects, whatever `policy` is.
    pub last_writer_wins: Vec<String>,
    /// How long a write may wait for a decision before it is refused.
    #[serde(with = "node::config::duration")]
    pub write_wait: Duration,
    /// How long an object stays open after its last client here has closed it.
    #[serde(with = "node::config::duration")]
    pub linger: Duration,
    /// Requests of one client that may be in flight before it is no longer read.
    pub under_way: usize,
    /// Objects and folders of objects that clients may use; `/` is all of them.
    pub read: Vec<String>,
    /// Objects and folders of objects that clients may change; `/` is all of them.
    pub write: Vec<String>,
}

/// How concurrent writes to one slot of an object are resolved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Conflict {
    /// The first write wins. A client that has not seen the newest value is refused, and gets it.
    #[default]
    Optimistic,
    /// The last write wins.
    LastWriterWins,
}

/// Limits.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Limits {
    /// The memory that the process may use; 0 is the limit of its control group, or the machine's memory.
    #[serde(with = "node::config::bytes")]
    pub memory: u64,
    /// Connections in total.
    pub connections: usize,
    /// Connections from one address.
    pub connections_per_address: usize,
    /// Connections that one address may open per second; 0 is any number.
    pub connections_per_second: u32,
    /// How often one address may ask to publish per second; 0 is any number of times.
    pub publishes_per_second: u32,
    /// Wrong keys and passwords that one address may try per second; 0 is any number.
    pub guesses_per_second: u32,
    /// Streams that clients may publish at once, and streams that they may play. Each live stream takes up to
    /// 16 MiB.
    pub streams: usize,
    /// How long a client may take to send `connect`. The TLS and RTMP handshakes may take ten seconds each.
    #[serde(with = "node::config::duration")]
    pub connect_time: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            id: String::new(),
            origins: Vec::new(),
            shards: 0,
            drain_grace: Duration::from_secs(30),
            listen: Listen::default(),
            tls: Tls::default(),
            domain: None,
            acme: Acme::default(),
            http: Http::default(),
            rtmfp: Rtmfp::default(),
            srt: Srt::default(),
            webrtc: Webrtc::default(),
            groups: Vec::new(),
            jobs: Jobs::default(),
            push: Vec::new(),
            pull: Vec::new(),
            renditions: Vec::new(),
            fallback: Vec::new(),
            access: Access::default(),
            play: Play::default(),
            publish: Publish::default(),
            objects: Objects::default(),
            link: node::link::Settings::default(),
            limits: Limits::default(),
            admin: node::admin::Settings::default(),
            metrics: node::metrics::Settings::default(),
            problems: node::problems::Settings::default(),
            log: node::telemetry::Log::default(),
            trace: node::telemetry::Trace::default(),
        }
    }
}

impl Default for Listen {
    fn default() -> Self {
        Self {
            rtmp: ([0, 0, 0, 0], 1935).into(),
            rtmps: None,
            proxy_protocol: Trust::default(),
            trusted_proxies: Vec::new(),
            rtmpe: false,
            rtmfp: None,
            srt: None,
            webrtc: None,
            http: ([127, 0, 0, 1], 8080).into(),
        }
    }
}

impl Default for Rtmfp {
    fn default() -> Self {
        Self {
            enabled: true,
            peers: Introductions::default(),
            groups: true,
            developer_key: None,
            late_after: Duration::from_secs(2),
        }
    }
}

impl Default for Play {
    fn default() -> Self {
        Self {
            coalesce: Coalesce::Picture,
            chunk_size: 60_000,
            linger: Duration::from_secs(5),
            interrupted: Duration::from_secs(30),
            republish_wait: Duration::from_secs(2),
            join_age: Duration::from_millis(media::limits::JOIN_MS as u64),
            live_only: Vec::new(),
        }
    }
}

impl Default for Publish {
    fn default() -> Self {
        Self {
            coalesce: Coalesce::Picture,
            keep: Duration::from_secs(30),
            // Longer than the lease of a lost edge, which may hold the name.
            wait: Duration::from_secs(7),
            timeout: Duration::from_secs(2),
            return_after: Duration::from_secs(10),
        }
    }
}

impl Default for Objects {
    fn default() -> Self {
        Self {
            policy: Conflict::default(),
            last_writer_wins: Vec::new(),
            write_wait: Duration::from_secs(5),
            linger: Duration::from_secs(5),
            under_way: 16,
            read: vec!["/".into()],
            write: vec!["/".into()],
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            memory: 0,
            connections: 16_000,
            connections_per_address: 8_000,
            connections_per_second: 0,
            publishes_per_second: 0,
            guesses_per_second: 2,
            streams: 8_192,
            connect_time: Duration::from_secs(10),
        }
    }
}

impl Config {
    /// Sets the default name if none is configured.
    pub fn settle_name(&mut self) {
        if self.id.is_empty() {
            self.id = name::default_name(self.listen.rtmp);
        }
    }

    /// The number of shards.
    pub fn shard_count(&self) -> usize {
        match self.shards {
            0 => std::thread::available_parallelism().map_or(1, usize::from),
            count => count,
        }
    }

    /// The rules for jobs, with the secrets in files.
    pub fn load_rules(&self) -> Result<Vec<::jobs::Rule>, Unusable> {
        jobs::load((&self.push, &self.pull, &self.renditions, &self.fallback))
    }

    /// The files with the keys and URLs of those rules.
    pub fn rule_files(&self) -> Vec<PathBuf> {
        let of_pushes = self.push.iter().flat_map(|it| [&it.url_file, &it.key_file]);
        let of_pulls = self.pull.iter().map(|it| &it.url_file);
        of_pushes.chain(of_pulls).flatten().cloned().collect()
    }

    /// Whether the admin token may reach a public port unencrypted. Behind a proxy, the proxy may have TLS.
    pub fn exposes_admin_token(&self) -> bool {
        let has_proxy = !self.listen.trusted_proxies.is_empty()
            || self.listen.proxy_protocol.networks() != Ok(None);
        self.admin.public
            && self.http.streams != Some(false)
            && !self.admin.require_tls
            && !has_proxy
    }

    /// The limits of the gate.
    pub const fn gate(&self) -> ::access::gate::Settings {
        ::access::gate::Settings {
            wait: self.publish.wait,
            publishes_per_second: self.limits.publishes_per_second,
            guesses_per_second: self.limits.guesses_per_second,
        }
    }

    /// The networks of `listen.trusted_proxies`.
    pub fn trusted_proxies(&self) -> Result<Vec<::access::Network>, node::config::Invalid> {
        access::networks("listen.trusted_proxies", &self.listen.trusted_proxies)
    }

    /// The patterns of `play.live_only`.
    pub fn live_only(&self) -> Result<Vec<::access::Pattern>, node::config::Invalid> {
        let expected = "a stream, or a pattern such as live/*";
        let parse = |text: &String| {
            let invalid =
                |()| node::config::Invalid::new("play.live_only", format!("{text:?}"), expected);
            text.parse().map_err(invalid)
        };
        self.play.live_only.iter().map(parse).collect()
    }

    /// The access rules, beside what other keys say about access.
    pub fn access_rules(&self) -> Access {
        Access {
            has_object_limits: self.objects.write != ["/"],
            ..self.access.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_table_refuses_unknown_keys() {
        assert_eq!(
            node::config::lenient_tables::<Config>(),
            Vec::<String>::new()
        );
    }
}
