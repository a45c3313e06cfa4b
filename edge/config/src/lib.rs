//! The configuration of an edge: from a TOML file, `SELVAGE_` variables and flags, in ascending priority.

mod access;
mod coalesce;
mod domain;
mod encoders;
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
    /// The name of this edge, unique in the cluster; by default `edge-HOST-PORT`, with the port for RTMP. An edge waits
    /// while another running edge has its name.
    pub id: String,
    /// Required: the addresses of origins, as `host:port`, `unix:/path`, or `dns:name:port` for all addresses of a
    /// name, which is resolved periodically. The edge [learns the other origins](docs/clustering.md#start)
    /// from these.
    pub origins: Vec<String>,
    /// The number of threads that serve clients, at most 256. `0` is one per core.
    pub shards: usize,
    /// How long clients may stay connected while the edge drains. The edge spreads its requests to reconnect over 5 s, or a quarter
    /// of this time. After half of this time, HTTP connections close between two requests, so that HLS players move to another edge.
    #[serde(with = "node::config::duration")]
    pub drain_grace: Duration,
    /// The addresses at which the edge listens. With port 0, the system chooses a free port, which is printed.
    pub listen: Listen,
    /// The certificate for `listen.rtmps`.
    pub tls: Tls,
    /// Only for `selvage serve`: the DNS name for which it [gets a certificate](docs/https.md). A domain sets `listen.rtmps` to port
    /// 443, `http.public_url` to its HTTPS URL, and `admin.public` and `admin.require_tls` to `true`. The server then refuses to
    /// start with an admin token of fewer than 16 characters, or with `admin.require_tls = false`.
    pub domain: Option<String>,
    /// The certificate authority that issues the certificate for `domain`.
    pub acme: Acme,
    /// Streams and pages for browsers.
    pub http: Http,
    /// Clients that use [RTMFP](docs/rtmfp.md). Datagrams have up to 1,200 bytes, and down to 548 on narrower paths. Random loss of
    /// up to 3 % does not slow a stream down.
    pub rtmfp: Rtmfp,
    /// Encoders and players that use [SRT](docs/encoders.md#srt).
    pub srt: Srt,
    /// Encoders and players that use [WebRTC](docs/encoders.md#whip).
    pub webrtc: Webrtc,
    /// Streams that the cluster feeds into [RTMFP groups](docs/rtmfp.md#streams-of-the-cluster), or takes from them. The exchange
    /// also runs at an edge with `jobs.worker = false`. A stream cannot return to the group that it comes from. With
    /// `rtmfp.peers = "same-app"`, members must connect to the stream's application.
    pub groups: Vec<Group>,
    /// How this edge runs [jobs](docs/clustering.md#where-jobs-run): pushes, pulls, transcodes and fallbacks.
    pub jobs: Jobs,
    /// Job rules that [send streams to other servers](docs/restream.md).
    pub push: Vec<Push>,
    /// Job rules that [publish streams of other servers, cameras and SRT encoders](docs/cameras.md).
    pub pull: Vec<Pull>,
    /// Job rules that give streams [several qualities](docs/qualities.md).
    pub renditions: Vec<Renditions>,
    /// Job rules for the [fallback](docs/fallback.md#add-a-fallback) that viewers see while no encoder sends. A rule without
    /// `file`, `image` and `stream` shows a neutral image.
    pub fallback: Vec<Fallback>,
    /// [Who may publish, play, read and write](docs/access.md). Everybody may play and read the streams and objects
    /// that no access rule covers.
    pub access: Access,
    /// How streams are delivered to viewers.
    pub play: Play,
    /// How the edge treats publishers.
    pub publish: Publish,
    /// How clients use [shared objects](docs/shared-objects.md). With 200 or more clients of one object, an edge sends messages and
    /// the results of operations in batches, which wait 38 µs per client and at most 190 ms. From 1,000 clients on, it also collects
    /// operations for 20 µs per client, at most 100 ms. Ordinary writes do not wait. A temporary object ends 5 s after its last edge
    /// has died.
    pub objects: Objects,
    /// The connections between nodes.
    pub link: node::link::Settings,
    /// [Limits](docs/reference/limits.md) for the clients of this edge.
    pub limits: Limits,
    /// The [admin port](docs/security.md#the-admin-token), which serves the console, the API and commands.
    pub admin: node::admin::Settings,
    /// Optional [metrics](docs/monitoring.md#probes-and-metrics).
    pub metrics: node::metrics::Settings,
    /// The [timeouts](docs/monitoring.md#problems) of problems. Give all nodes the same values.
    pub problems: node::problems::Settings,
    /// The [log](docs/monitoring.md#logs) on standard error.
    pub log: node::telemetry::Log,
    /// The export of [traces](docs/monitoring.md#traces).
    pub trace: node::telemetry::Trace,
}

/// Listeners. Port 0 lets the system choose a free port, which is printed.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Listen {
    /// The address for RTMP. Browsers and HLS players use this port, too.
    pub rtmp: SocketAddr,
    /// The address for RTMP over TLS, and for HTTPS. Needs a certificate from the table `tls`, or a `domain`.
    pub rtmps: Option<SocketAddr>,
    /// Whether RTMP and RTMPS clients connect through [load balancers](docs/https.md#load-balancers) that send a
    /// PROXY header (version 1 or 2): `true`, or the networks of the load balancers. Connections without a header are
    /// then refused.
    pub proxy_protocol: Trust,
    /// The networks of [HTTP proxies](docs/https.md#reverse-proxy) whose header `X-Forwarded-For`, `Forwarded` or `X-Real-IP` names
    /// the client. With `admin.require_tls`, the proxy must also send the scheme, for example with
    /// `http-request set-header X-Forwarded-Proto %[ssl_fc,iif(https,http)]` in `haproxy.cfg`.
    pub trusted_proxies: Vec<String>,
    /// Whether old players may use RTMPE at the ports for RTMP. Its encryption protects nothing. With RTMPE, the librtmp of Debian
    /// 12, which `rtmpdump` uses, fails with `Couldn't write public key` before it sends anything.
    pub rtmpe: bool,
    /// The UDP address for RTMFP; by default the address of `listen.rtmp`.
    pub rtmfp: Option<SocketAddr>,
    /// The UDP address for SRT; by default the address of `listen.rtmp`. SRT and RTMFP can share an address.
    pub srt: Option<SocketAddr>,
    /// The UDP address for WebRTC; by default the address of `listen.rtmp`.
    pub webrtc: Option<SocketAddr>,
    /// The HTTP address for probes and metrics. It also serves streams if `http.streams` is `true`.
    pub http: SocketAddr,
}

/// Streams over HTTP.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Http {
    /// Where browsers and HLS players [get live streams](docs/watching.md#other-players). By default they get them at the ports for
    /// RTMP. `true` adds `listen.http`, and `false` turns streams over HTTP off. `false` also turns WebRTC off. `listen.http` takes
    /// 48 viewers of HTTP-FLV.
    pub streams: Option<bool>,
    /// Other web origins, such as `https://www.example.com`, whose pages may [connect to the
    /// edge](docs/shared-objects.md#put-the-page-on-a-real-server) and use [access rules by network](docs/security.md#what-can-go-wrong).
    /// `*` allows all. A rule with only `from` does not apply to requests from other web origins, because any page could otherwise
    /// read what its visitor's network may see.
    pub pages: Vec<String>,
    /// A `node_modules` folder with hls.js and mpegts.js for the player page, or the word `none`. By default `/usr/share/selvage/web`
    /// is used if it exists. To install the libraries in a copy of the sources, run `npm ci --prefix edge/web`, and name
    /// `edge/web/node_modules`. If the folder lacks a library, the edge does not start. Without the libraries, the page has no menu
    /// for languages, and Firefox does not change the quality by itself.
    #[serde(deserialize_with = "node::config::path")]
    pub player_libraries: Option<PathBuf>,
    /// A JSON file with [translations or other words](docs/watching.md#change-the-pages-language) for the viewers' page. A text that
    /// a language lacks is shown in English. If the file has an unknown name of a text, the edge does not start, and lists the known
    /// names.
    #[serde(deserialize_with = "node::config::path")]
    pub words: Option<PathBuf>,
    /// The URL at which viewers reach the edges, such as `https://tv.example.com`. The [console](docs/channels.md#open-the-console)
    /// builds its links from this URL. Behind a proxy, link previews in messengers need this URL.
    pub public_url: Option<String>,
    /// Whether viewers reach the edges through a [CDN or cache](docs/https.md#cdn). The viewers' page then plays HLS, and viewers are
    /// counted by its beacons. Caches may keep the page, the status and live playlists for 1 s; scripts, posters and finished
    /// playlists for 60 s; and segments for a day. Responses that need a key, a token, a webhook, a script or a network are
    /// `private`. Low-latency HLS multiplies the requests at the CDN by four.
    pub cdn: bool,
}

/// RTMFP clients.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Rtmfp {
    /// Whether RTMFP clients may connect.
    pub enabled: bool,
    /// Which clients are introduced to the clients of this edge, so that they can connect to each other directly.
    pub peers: Introductions,
    /// Whether clients may join groups. The members of a group are introduced to each other as `rtmfp.peers` allows.
    pub groups: bool,
    /// A key that clients must present: as an argument of `connect`, as a segment of their URL's path, or as
    /// `developerKey` in its query.
    pub developer_key: Option<Secret>,
    /// The time after which a live video frame that has not reached a player is [dropped](docs/rtmfp.md#network),
    /// together with the video up to the next key frame. Audio frames have 1.5 times as long, and key frames 2.5 times.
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
    /// A PEM file with the certificate chain. The edge reloads the file when it changes.
    #[serde(deserialize_with = "node::config::path")]
    pub cert: Option<PathBuf>,
    /// A PEM file with the private key. The edge reloads the file when it changes.
    #[serde(deserialize_with = "node::config::secret_file")]
    pub key: Option<PathBuf>,
    /// Whether the edge creates a certificate at each start. This is for trials, because clients cannot verify such a
    /// certificate.
    pub self_signed: bool,
}

/// Players.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Play {
    /// When media is sent to viewers. `picture` sends each video frame at once, and audio with the next video frame, at
    /// most 40 ms later. A time of up to `1s`, such as `40ms`, collects all frames for that long, which takes less CPU
    /// with large audiences. `0s` sends every frame at once.
    pub coalesce: Coalesce,
    /// The size of the RTMP chunks that clients receive, from 128 to 65536 bytes.
    pub chunk_size: u32,
    /// How long the edge keeps receiving a stream after its last viewer has left. HLS viewers count until 30 s after
    /// their last request.
    #[serde(with = "node::config::duration")]
    pub linger: Duration,
    /// How long viewers wait for the next publisher after a publisher was lost. Then they are notified of the end.
    #[serde(with = "node::config::duration")]
    pub interrupted: Duration,
    /// How long viewers wait for the next publisher after a publisher has ended its stream. Then they are notified of
    /// the end.
    #[serde(with = "node::config::duration")]
    pub republish_wait: Duration,
    /// The greatest age of the key frame that a new viewer begins with, at most `10s`. If the newest key frame is
    /// older, the viewer gets audio at once, and video from the next key frame.
    #[serde(with = "node::config::duration")]
    pub join_age: Duration,
    /// Streams whose RTMP players wait for a publisher instead of getting the recording of that name. The players of a channel always
    /// wait. Players that ask for a recording still get it, among them librtmp without `live=1`.
    pub live_only: Vec<String>,
}

/// Publishers.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Publish {
    /// When media is sent to the origin, with the values of `play.coalesce`. A time delays the stream for all viewers, and takes less
    /// CPU at the origin and at all edges. This time and `play.coalesce` add up. Set `play.coalesce` to a few milliseconds, because
    /// collected frames may arrive in several messages. Waiting frames are lost if the edge fails.
    pub coalesce: Coalesce,
    /// How long a publisher stays connected while no origin accepts its stream.
    #[serde(with = "node::config::duration")]
    pub keep: Duration,
    /// How long a client waits for the right to publish. Keep this longer than `cluster.edge_lease` of the origins,
    /// because a lost edge may hold the name. A client waits at least one second longer than `publish.timeout`.
    #[serde(with = "node::config::duration")]
    pub wait: Duration,
    /// How long a publisher may be silent before another client gets its stream name. The time is 0.5 s if both have the same IP
    /// address and use the same edge. While the present publisher sends, another one is refused with `NetStream.Publish.BadName`.
    /// Many encoders ignore that status, so the edge closes their connection after 2 s.
    #[serde(with = "node::config::duration")]
    pub timeout: Duration,
    /// How long a better encoder must have been healthy before the stream [returns to
    /// it](docs/fallback.md#add-a-backup-encoder) from a backup encoder.
    #[serde(with = "node::config::duration")]
    pub return_after: Duration,
    /// How long a [draining](docs/clustering.md#drain) edge keeps its encoders and its running pushes, until their broadcasts end.
    /// With 0, encoders have only `drain_grace`, and pushes move at once. If a backup encoder is ready at another edge, it goes on
    /// air before this edge disconnects the main encoder.
    #[serde(with = "node::config::duration")]
    pub drain_grace: Duration,
    /// The [URLs at which encoders reach the cluster](docs/channels.md#what-can-go-wrong), such as `rtmps://ingest.example.com:443`
    /// and `srt://ingest.example.com:1935`. Commands and the console show these instead of the host of `http.public_url`. An entry
    /// names a server, without application and stream key. An entry for RTMP or RTMPS is required, and an entry with `http` or
    /// `https` is for WHIP. Give all edges that have a list the same one, and set `http.public_url`, too. The list changes no
    /// listener.
    pub urls: Vec<String>,
}

/// Shared objects.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Objects {
    /// Which of two concurrent writes to one slot wins.
    pub policy: Conflict,
    /// Applications in which the last write wins, regardless of `objects.policy`.
    pub last_writer_wins: Vec<String>,
    /// The time limit for the decision about a write. After it, the client is told that the [outcome is
    /// unknown](docs/shared-objects.md#undecided-writes).
    #[serde(with = "node::config::duration")]
    pub write_wait: Duration,
    /// How long an object stays open after the last client of this edge has closed it.
    #[serde(with = "node::config::duration")]
    pub linger: Duration,
    /// The number of pending requests that one client may have. Above it, the edge stops reading from that client.
    pub under_way: usize,
    /// Objects and folders of objects that clients may read. `/` stands for all objects.
    pub read: Vec<String>,
    /// Objects and folders of objects that clients may change. `/` stands for all objects.
    pub write: Vec<String>,
}

/// How concurrent writes to one slot of an object are resolved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Conflict {
    /// The first write wins. A client that has not seen the newest value is refused, and receives that value.
    #[default]
    Optimistic,
    /// The last write wins.
    LastWriterWins,
}

/// Limits.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Limits {
    /// The memory that the process may use, which determines its [budget](docs/reference/limits.md#the-memory-budget). `0` takes
    /// the limit of its control group, or else the machine's memory.
    #[serde(with = "node::config::bytes")]
    pub memory: u64,
    /// The maximum number of connected clients. Fewer can connect over TCP if the process may open [fewer
    /// files](docs/capacity.md#plan).
    pub connections: usize,
    /// Further connections that [only encoders can keep](docs/reference/limits.md#the-reserve-for-encoders) when `limits.connections`
    /// is reached. `0` means none.
    pub encoder_reserve: usize,
    /// The maximum number of connections from one IP address.
    pub connections_per_address: usize,
    /// How many connections one IP address may open per second. `0` means no limit.
    pub connections_per_second: u32,
    /// How often one IP address may ask to publish per second. `0` means no limit.
    pub publishes_per_second: u32,
    /// How many [wrong keys and passwords](docs/security.md#what-can-go-wrong) one IP address may try per second. `0` means no limit.
    /// Each edge counts on its own, and an IPv6 /64 is one address. Refusals of the webhook count as wrong keys. Rejections by a
    /// script do not, so a script that checks passwords must limit them itself.
    pub guesses_per_second: u32,
    /// The maximum number of streams that clients publish at a time, and also of streams that they play. Each live
    /// stream takes up to 16 MiB.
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
            live_only: vec!["live/*".to_owned()],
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
            drain_grace: Duration::ZERO,
            urls: Vec::new(),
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
            encoder_reserve: 256,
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
            has_read_limits: self.objects.read != ["/"],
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
