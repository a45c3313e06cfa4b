//! The configuration of one server: that of an edge and some tables of an origin, in one file.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use node::check::Findings;
use node::config::{Digest, Error, Loaded, Sources};
use node::process::Failure;

use super::Flags;

/// The defaults of `--config` and `--data`, and the file of the admin token in that folder.
pub(crate) const FILE: &str = "selvage.toml";
pub(crate) const DATA: &str = node::secrets::FOLDER;
pub(crate) const TOKEN: &str = node::secrets::ADMIN_TOKEN.name;

/// The keys that configure the origin.
const ORIGIN_KEYS: &[&str] = &["data", "record", "vod", "apps", "events", "fms_admin"];

/// Keys of an edge that make no sense without a cluster.
const CLUSTER_KEYS: &[&str] = &["origins", "link"];

/// The origin's log lines about elections and links say nothing on one server.
const LOG: &str = "info,selvage_origin_raft=warn,selvage_origin_raft::log=info,selvage_origin_service::media=warn,selvage_edge_cluster::link=warn,node::link=warn";

#[derive(Clone)]
pub(super) struct Settings {
    pub(super) file: Option<PathBuf>,
    pub(super) edge: Loaded<edge::Config>,
    pub(super) origin: Loaded<origin::Config>,
}

impl Settings {
    pub(super) fn load(flags: &Flags) -> Result<Self, Failure> {
        let given = flags
            .config
            .clone()
            .filter(|path| !path.as_os_str().is_empty());
        let file = given.or_else(|| Path::new(FILE).exists().then(|| FILE.into()));
        let sources = Sources::new()
            .file(file.clone().unwrap_or_default())
            .environment()
            .ignore_variable("SELVAGE_CONFIG")
            .flag("data", "--data", &flags.data)
            .flag("listen.rtmp", "--rtmp", &flags.rtmp)
            .flag("listen.rtmps", "--rtmps", &flags.rtmps)
            .flag("domain", "--domain", &flags.domain)
            .flag("acme.listen", "--acme-listen", &flags.acme_listen)
            .flag("acme.directory", "--acme-directory", &flags.acme_directory)
            .flag("acme.ca", "--acme-ca", &flags.acme_ca)
            .flag("listen.http", "--http", &flags.http)
            .flag("admin.listen", "--admin", &flags.admin);
        Self::with_defaults(sources, file)
    }

    /// The defaults here only fit the two roles into one process. Who gets in, what is recorded and what viewers get has one
    /// default, in the configuration of the role, so that a move to a cluster changes none of that.
    fn with_defaults(sources: Sources, file: Option<PathBuf>) -> Result<Self, Failure> {
        let (origin, edge) = sources
            .or_default("data", DATA)
            .or_default("id", "edge-0")
            // Only to be valid: the origin of this process replaces it.
            .or_default("origins", ["127.0.0.1:9350"])
            .or_default("drain_grace", "2s")
            .or_default("admin.listen", "127.0.0.1:9352")
            .or_default("log.filter", LOG)
            .split(ORIGIN_KEYS);
        let origin = origin.load::<origin::Config>()?;
        let token = origin.value.folder().join(TOKEN);
        let edge = edge.or_default("admin.token_file", token);
        let edge = edge.or_default("jobs.images", origin.value.folder().join("images"));
        let edge = load_edge(edge)?;
        if let Some(key) = CLUSTER_KEYS.iter().find(|key| edge.is_set(key)) {
            return Err(
                format!("`{key}` is for clusters: use selvage edge and selvage origin").into(),
            );
        }
        Ok(Self { file, edge, origin })
    }

    pub(super) fn data(&self) -> PathBuf {
        self.origin.value.folder()
    }

    /// The file of the admin token, if this command makes it.
    pub(super) fn own_token(&self) -> Option<PathBuf> {
        (!self.edge.is_set("admin.token_file")).then(|| self.data().join(TOKEN))
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let mut all = [self.edge.value.warnings(), self.origin.value.warnings()].concat();
        all.extend(self.edge.exposure().or(self.origin.exposure()));
        all
    }

    pub(super) fn changes(&self) -> String {
        match (self.edge.changes(), self.origin.changes()) {
            (edge, origin) if origin == "defaults" => edge,
            (edge, origin) if edge == "defaults" => origin,
            (edge, origin) => format!("{edge}, {origin}"),
        }
    }

    pub(super) fn digest(&self) -> Digest {
        self.edge.digest().join(self.origin.digest())
    }

    pub(super) async fn check(&self, findings: &mut Findings) -> Result<(), Failure> {
        let mut edge = self.edge.value.clone();
        if self.own_token().is_some_and(|path| !path.exists()) {
            edge.admin.token_file = None;
        }
        findings.tcp_ports(&[("fms_admin.listen", self.origin.value.fms_admin.listen)]);
        if edge.domain.is_some() {
            findings.tcp_ports(&[("acme.listen", Some(edge.acme.listen))]);
            super::acme::trust(&edge.acme)?;
        }
        let mut origin = self.origin.value.clone();
        origin.data = Some(self.data().join(super::ORIGIN));
        origin::check(&origin, findings)?;
        edge::check(&edge, findings).await
    }
}

impl fmt::Display for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_in = |keys: &[&str], line: &str| {
            keys.contains(&line.split(['.', ' ']).next().unwrap_or_default())
        };
        let (edge, origin) = (self.edge.to_string(), self.origin.to_string());
        let mut lines: Vec<_> = edge.lines().filter(|it| !is_in(CLUSTER_KEYS, it)).collect();
        lines.extend(origin.lines().filter(|it| is_in(ORIGIN_KEYS, it)));
        lines.sort_unstable();
        f.write_str(&lines.join("\n"))
    }
}

/// The default of every key that `selvage serve` takes: those of its edge, and those of its origin.
#[cfg(test)]
pub(crate) fn defaults() -> (serde_json::Value, serde_json::Value) {
    let settings = Settings::with_defaults(Sources::new(), None).unwrap();
    let mut edge = serde_json::json!(settings.edge.value);
    let mut origin = serde_json::json!(settings.origin.value);
    (edge.as_object_mut().unwrap()).retain(|key, _| !CLUSTER_KEYS.contains(&key.as_str()));
    (origin.as_object_mut().unwrap()).retain(|key, _| ORIGIN_KEYS.contains(&key.as_str()));
    (edge, origin)
}

/// Loads the edge's configuration. A domain changes some defaults, and puts the console on the internet.
fn load_edge(sources: Sources) -> Result<Loaded<edge::Config>, Failure> {
    let loaded = sources.clone().load::<edge::Config>().map_err(explain)?;
    if loaded.value.domain.is_none() {
        return Ok(loaded);
    }
    let at = |port| SocketAddr::new(all_interfaces(), port).to_string();
    let loaded = sources
        .or_default("listen.rtmps", at(443))
        .or_default("acme.listen", at(80))
        .or_default("admin.public", true)
        .or_default("admin.require_tls", true)
        .load::<edge::Config>()?;
    let admin = &loaded.value.admin;
    let danger = if !admin.require_tls {
        Some("`admin.require_tls` is false: remove that key")
    } else if admin.has_short_token() {
        Some("an admin token is short enough to be guessed: make one with `openssl rand -hex 16`")
    } else {
        None
    };
    match danger.filter(|_| admin.public) {
        Some(danger) => Err(format!(
            "a domain puts the console on the internet, but {danger}, or set `admin.public = false`"
        )
        .into()),
        None => Ok(loaded),
    }
}

/// `[::]` if such a listener accepts IPv4, too. A domain often has addresses of both kinds.
fn all_interfaces() -> IpAddr {
    match std::fs::read("/proc/sys/net/ipv6/bindv6only") {
        Ok(setting) if setting.starts_with(b"0") => Ipv6Addr::UNSPECIFIED.into(),
        Ok(_) | Err(_) => Ipv4Addr::UNSPECIFIED.into(),
    }
}

/// The edge's configuration does not know the other keys of the file.
fn explain(error: Error) -> Error {
    let mut error = error.beside("`selvage origin`", &node::config::keys::<origin::Config>());
    if let Error::UnknownKey { key, known, .. } = &mut error
        && !key.contains('.')
    {
        known.retain(|key| !CLUSTER_KEYS.contains(&key.as_str()));
        known.extend(ORIGIN_KEYS.iter().map(|key| (*key).to_owned()));
    }
    error
}
