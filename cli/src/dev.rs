//! `selvage dev`: a whole cluster in this process.
//!
//! The origins and edges are the real ones. They use the real gRPC services, over in-process pipes
//! instead of TCP.

mod origins;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use edge::{BuildError, Coalesce, Edge};
use node::config::{Invalid, Loaded, Secret, Sources};
use node::process::{Failure, Setup};
use node::resolve::Entry;
use node::shutdown::Drain;
use tokio::task::JoinSet;

use self::origins::Origins;

/// A cluster for trials.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Flags {
    /// Number of origins.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=64))]
    origins: u16,
    /// Number of edges; edge N uses the ports below plus N.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=64))]
    edges: u16,
    /// Address to listen on.
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1")]
    bind: IpAddr,
    /// Port of edge 0 for RTMP, SRT and RTMFP [default: 1935].
    #[arg(long, value_name = "PORT")]
    rtmp_port: Option<u16>,
    /// Port of edge 0 for RTMPS, with a self-signed certificate [default: 19350].
    #[arg(long, value_name = "PORT")]
    rtmps_port: Option<u16>,
    /// Port of edge 0 for probes and metrics [default: 8080].
    #[arg(long, value_name = "PORT")]
    http_port: Option<u16>,
    /// Port of edge 0 for `selvage status`, `trace` and `drain` [default: 9352].
    #[arg(long, value_name = "PORT")]
    admin_port: Option<u16>,
    /// Folder that keeps the Raft logs, the recordings and the certificate [default: nothing is kept].
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Streams to record, such as 'live/*' [default: those whose publishers ask for it].
    #[arg(long, value_name = "STREAM,...", value_delimiter = ',')]
    record: Vec<String>,
    /// Folder with applications: NAME/main.asc [default: none].
    #[arg(long, value_name = "DIR")]
    apps: Option<PathBuf>,
    /// Configuration file of the origins; flags take precedence [default: none].
    #[arg(long, value_name = "FILE")]
    origin_config: Option<PathBuf>,
    /// Configuration file of the edges; flags take precedence [default: none].
    #[arg(long, value_name = "FILE")]
    edge_config: Option<PathBuf>,
    /// Folder with the npm packages hls.js and mpegts.js, or 'none' [default: /usr/share/selvage/web if it exists].
    #[arg(long, value_name = "DIR")]
    player_libraries: Option<PathBuf>,
    /// Time for which an edge collects media for viewers, in ms [default: audio waits for the next video frame].
    #[arg(long, value_name = "MS")]
    coalesce_ms: Option<u32>,
    /// Time for which an edge collects media for the origin, in ms [default: audio waits for the next video frame].
    #[arg(long, value_name = "MS")]
    publish_coalesce_ms: Option<u32>,
    /// Threads for connections, per edge; 0 is one per core.
    #[arg(long, default_value_t = 0, value_name = "N")]
    shards: usize,
    /// Trace one in N key frames of each stream; 0 is none.
    #[arg(long, default_value_t = 0, value_name = "N")]
    trace_frames: u32,
    /// Log levels by module, such as info,selvage_edge=debug.
    #[arg(long, default_value = "warn", value_name = "FILTER")]
    log: String,
}

const HELP: &str = "\
Port 0 selects a free port. If a default port is in use, a free one is used instead. Traces are exported
if the OTEL_* variables name a collector. Configuration files cannot set names, addresses, data folders, the
members of the cluster or the log.";

/// Runs the cluster until it is stopped.
pub(crate) fn main(flags: &Flags) -> ExitCode {
    let setup = Setup {
        service: "selvage-dev",
        node: "dev".into(),
        log: node::telemetry::Log {
            filter: flags.log.clone(),
            ..node::telemetry::Log::default()
        },
        trace: node::telemetry::Trace::default(),
        threads: Some(1),
    };
    node::process::run(&setup, run(flags))
}

async fn run(flags: &Flags) -> Result<(), Failure> {
    let drain = Drain::new();
    node::shutdown::on_signals(drain.clone())?;
    let certificate = match &flags.data {
        Some(dir) => Some(node::certificate::kept(dir)?),
        None => None,
    };

    // The edges end first, because their streams need the origins.
    let drain_origins = Drain::new();
    let scratch = tempfile::tempdir()?;
    let logs = flags.data.as_deref().unwrap_or(scratch.path());
    let file = flags.origin_config.clone().unwrap_or_default();
    let sources = Sources::new().file(file);
    let sources = sources.or_default("record.streams", NO_STREAMS);
    let loaded = sources.load::<origin::Config>()?;
    refuse_own_keys(
        &loaded,
        &[
            "id",
            "node",
            "listen",
            "http",
            "data",
            "cluster",
            "admin",
            "fms_admin",
            "log",
            "trace",
        ],
    )?;
    let mut config = loaded.value;
    if !flags.record.is_empty() {
        config.record.streams.clone_from(&flags.record);
    }
    config.record.patterns().map_err(|invalid| {
        let Invalid {
            value, expected, ..
        } = invalid;
        format!("--record: expected {expected}, found {value}")
    })?;
    config.apps.folder = flags.apps.clone().or(config.apps.folder);
    let origins = Origins::start(flags.origins, (logs, &config), &drain_origins).await?;

    // Whoever reaches another address needs a key.
    let key = match flags.bind.is_loopback() {
        true => None,
        false => Some(node::admin::new_key()?),
    };
    let mut built = Vec::new();
    for index in 0..flags.edges {
        let config = flags.edge_config(index, certificate.as_ref(), key.as_deref())?;
        let edge_drain = with(&drain);
        let edge = flags
            .build(config, &origins.addresses(), &edge_drain)
            .await?;
        built.push((edge, edge_drain));
    }
    let mut edges = JoinSet::new();
    let mut hints = String::new();
    for (edge, drain) in built {
        let health = edge.health();
        hints.push_str(&hint(&edge, key.as_deref()));
        let announce = edge.listeners();
        edges.spawn(node::task::boxed(edge.run(drain)));
        // Printed addresses work at once.
        health.until_ready().await;
        announce.announce();
    }
    origins.kill_at_signals()?;
    let process = std::process::id();
    say(&format!(
        "{hints}\nTo kill an origin for 5 s: kill -USR1 {process}"
    ));

    while let Some(ended) = edges.join_next().await {
        ended??;
    }
    drain_origins.start();
    origins.end().await
}

/// This command decides some keys for each node. A file that sets one would be ignored.
fn refuse_own_keys<T>(loaded: &Loaded<T>, own: &[&str]) -> Result<(), Failure> {
    match own.iter().find(|key| loaded.is_set(key)) {
        Some(key) => {
            Err(format!("`{key}` cannot be set in a file for selvage dev; see --help").into())
        }
        None => Ok(()),
    }
}

/// A drain of one edge, which also starts with the drain of all.
fn with(all: &Drain) -> Drain {
    let (one, started) = (Drain::new(), all.draining());
    let drain = one.clone();
    node::task::spawn(async move {
        started.await;
        drain.start();
    });
    one
}

/// A trial records a stream only if its publisher asks for that, and then plays the recording by the stream's name.
const NO_STREAMS: [&str; 0] = [];

/// How long clients may take to disconnect at the end.
const GRACE: Duration = Duration::from_secs(2);

impl Flags {
    fn edge_config(
        &self,
        index: u16,
        certificate: Option<&node::tls::Files>,
        key: Option<&str>,
    ) -> Result<edge::Config, Failure> {
        let file = self.edge_config.clone().unwrap_or_default();
        // A configuration is valid only with origins. Those of this process replace them.
        let sources = Sources::new()
            .file(file)
            .or_default("access.trust_loopback", self.bind.is_loopback())
            .or_default("play.live_only", NO_STREAMS)
            .flag("origins", "--origins", ["127.0.0.1:9350"]);
        let loaded = sources.load::<edge::Config>()?;
        refuse_own_keys(&loaded, &["id", "listen", "admin.listen", "log"])?;
        let is_free = |key| !loaded.is_set(key);
        let mut config = loaded.value.clone();
        config.id = format!("edge-{index}");
        config.origins = edge::Config::default().origins;
        if self.shards > 0 {
            config.shards = self.shards;
        }
        if self.trace_frames > 0 || is_free("trace.frames") {
            config.trace.frames = self.trace_frames;
        }
        if is_free("drain_grace") {
            config.drain_grace = GRACE;
        }
        config.http.player_libraries = self
            .player_libraries
            .clone()
            .or(config.http.player_libraries);
        config.listen.rtmp = self.listen(self.rtmp_port.unwrap_or(1935), index)?;
        config.listen.rtmps = Some(self.listen(self.rtmps_port.unwrap_or(19350), index)?);
        config.listen.http = self.listen(self.http_port.unwrap_or(8080), index)?;
        match key {
            Some(key) => config.access.allow.push(edge::config::Allow {
                may: vec![edge::config::May::Publish, edge::config::May::Write],
                key: Some(Secret::new(key)),
                ..edge::config::Allow::default()
            }),
            None => config.access.open |= is_free("access"),
        }
        if self.bind.is_loopback() {
            config.admin.is_open = true;
            config.admin.listen = Some(self.listen(self.admin_port.unwrap_or(9352), index)?);
            // All clients have the address of this machine.
            if is_free("limits.connections_per_address") {
                config.limits.connections_per_address = config.limits.connections;
            }
        }
        match certificate {
            _ if !is_free("tls") => {}
            Some(files) => {
                config.tls.cert = Some(files.cert.clone());
                config.tls.key = Some(files.key.clone());
            }
            None => config.tls.self_signed = true,
        }
        let time = |ms: u32| Coalesce::Time(Duration::from_millis(ms.into()));
        config.play.coalesce = self.coalesce_ms.map_or(config.play.coalesce, time);
        config.publish.coalesce = self
            .publish_coalesce_ms
            .map_or(config.publish.coalesce, time);
        Ok(config)
    }

    fn listen(&self, port: u16, index: u16) -> Result<SocketAddr, Failure> {
        let port = match port {
            0 => 0,
            port => port.checked_add(index).ok_or_else(|| {
                format!("edge {index} has no port: {port} + {index} is too large")
            })?,
        };
        Ok((self.bind, port).into())
    }

    /// Builds an edge. If a default port is in use, a free one is used instead, so that several
    /// clusters can run side by side.
    async fn build(
        &self,
        mut config: edge::Config,
        origins: &[Entry],
        drain: &Drain,
    ) -> Result<Edge, Failure> {
        loop {
            let origins = edge::Origins::Given(origins.to_vec());
            let error = match Edge::build(config.clone(), origins, drain).await {
                Ok(edge) => return Ok(edge),
                Err(error) => error,
            };
            let (what, addr, source) = if let BuildError::Listen { what, addr, source } = &error {
                (*what, addr, source)
            } else if let BuildError::Admin(node::admin::Error::Listen { addr, source }) = &error {
                ("admin", addr, source)
            } else {
                return Err(error.into());
            };
            let (asked, place) = match what {
                "rtmp" | "rtmfp" => (self.rtmp_port, Some(&mut config.listen.rtmp)),
                "rtmps" => (self.rtmps_port, config.listen.rtmps.as_mut()),
                "http" => (self.http_port, Some(&mut config.listen.http)),
                _ => (self.admin_port, config.admin.listen.as_mut()),
            };
            match place {
                Some(place)
                    if asked.is_none()
                        && place.port() != 0
                        && source.kind() == io::ErrorKind::AddrInUse =>
                {
                    place.set_port(0);
                    let (port, id) = (addr.port(), &config.id);
                    say(&format!(
                        "selvage: port {port} is in use; {id} uses a free one for {what}"
                    ));
                }
                Some(_) | None => return Err(error.into()),
            }
        }
    }
}

fn hint(edge: &Edge, key: Option<&str>) -> String {
    let (id, rtmp) = (&edge.id, edge.rtmp_addr);
    let with_key = key.map_or_else(String::new, |key| format!("?key={key}"));
    // A shell would read the question mark.
    let quote = if key.is_some() { "'" } else { "" };
    let mut text = format!(
        "\n{id}\n  OBS     server  rtmp://{rtmp}/live    stream key  a{with_key}\n  \
         publish         ffmpeg -re -i FILE -c copy -f flv {quote}rtmp://{rtmp}/live/a{with_key}{quote}\n  \
         play            ffplay rtmp://{rtmp}/live/a\n  \
         in a browser    http://{rtmp}/live/a\n"
    );
    if let Some(admin) = edge.admin_addr {
        text.push_str(&format!(
            "  status          selvage status --admin {admin}\n"
        ));
    }
    text
}

#[allow(
    clippy::print_stderr,
    reason = "standard output is for what programs read"
)]
fn say(text: &str) {
    eprintln!("{text}");
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};

    use super::*;

    #[test]
    fn one_address_may_have_all_connections_only_on_the_loopback() {
        for (bind, may) in [("127.0.0.1", true), ("0.0.0.0", false)] {
            let command = Flags::augment_args(clap::Command::new("dev"));
            let flags = Flags::from_arg_matches(&command.get_matches_from(["dev", "--bind", bind]));
            let limits = flags.unwrap().edge_config(0, None, None).unwrap().limits;
            assert_eq!(limits.connections_per_address == limits.connections, may);
        }
    }

    #[test]
    fn a_file_replaces_the_defaults_of_this_command_but_not_its_addresses() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let config = |text: &str| {
            std::fs::write(&file, text).unwrap();
            let words = ["dev", "--edge-config", file.path().to_str().unwrap()];
            let command = Flags::augment_args(clap::Command::new("dev"));
            let flags = Flags::from_arg_matches(&command.get_matches_from(words));
            flags.unwrap().edge_config(0, None, None)
        };
        assert!(config("shards = 3").is_ok_and(|it| it.shards == 3 && it.access.open));
        assert!(
            !config("[[access.allow]]\nmay = ['publish']\nkey = '0123456789abcdef'")
                .unwrap()
                .access
                .open
        );
        let why = config("[listen]\nrtmp = '127.0.0.1:1'").unwrap_err();
        assert!(why.to_string().contains("`listen`"), "{why}");
    }
}
