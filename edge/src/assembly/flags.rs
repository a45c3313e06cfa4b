//! The command `selvage edge`.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use node::config::{Loaded, Sources};
use node::reload::Followed;
use node::shutdown::Drain;
use tracing::{info, warn};

use super::{Edge, Origins, check};
use edge_config::Config;

/// Flags override variables, which override the file.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(after_help = HELP)]
pub struct Flags {
    /// The configuration file, in TOML.
    #[arg(
        long,
        value_name = "FILE",
        env = "SELVAGE_CONFIG",
        hide_env_values = true
    )]
    pub config: Option<PathBuf>,
    /// Name of this edge, unique in the cluster (`id`) [default: edge-HOST-PORT].
    #[arg(long)]
    pub id: Option<String>,
    /// Origins (`origins`): HOST:PORT, unix:/PATH or dns:NAME:PORT, separated by commas.
    #[arg(long, value_name = "ADDR,...", value_delimiter = ',')]
    pub origins: Option<Vec<String>>,
    /// Address for RTMP (`listen.rtmp`); port 0 takes a free port [default: 0.0.0.0:1935].
    #[arg(long, value_name = "ADDR")]
    pub rtmp: Option<String>,
    /// Address for RTMPS (`listen.rtmps`).
    #[arg(long, value_name = "ADDR")]
    pub rtmps: Option<String>,
    /// UDP address for RTMFP (`listen.rtmfp`) [default: the address for RTMP].
    #[arg(long, value_name = "ADDR")]
    pub rtmfp: Option<String>,
    /// Address for probes and metrics (`listen.http`) [default: 127.0.0.1:8080].
    #[arg(long, value_name = "ADDR")]
    pub http: Option<String>,
    /// Address for the console, the API and commands such as `selvage key` (`admin.listen`).
    #[arg(long, value_name = "ADDR")]
    pub admin: Option<String>,
    /// Make a certificate for this run, for trials (`tls.self_signed`).
    #[arg(long)]
    pub tls_self_signed: bool,
    /// Time for which media is collected for viewers, in ms (`play.coalesce`) [default: audio waits for the next video
    /// frame].
    #[arg(long, value_name = "MS")]
    pub coalesce_ms: Option<u32>,
    /// Print the configuration, and try the files, folders and ports that it names, without starting. The check runs as the current
    /// user, and fails with exit code 64. A port that is in use or needs privileges is only a warning.
    #[arg(long)]
    pub check: bool,
}

const HELP: &str = "\
The file takes all keys, and so do variables: SELVAGE_PLAY__COALESCE=40ms sets play.coalesce.
Variables win over the file, and flags over both. Exit code 64 is a refused configuration, 1 a failure.";

impl Flags {
    /// Loads the configuration.
    ///
    /// # Errors
    /// Names the key, its value and what is expected.
    pub fn load(&self) -> Result<Loaded<Config>, node::config::Error> {
        let mut sources = Sources::new()
            .environment()
            .ignore_variable("SELVAGE_CONFIG");
        if let Some(path) = &self.config {
            sources = sources.file(path);
        }
        let loaded = sources
            .flag("id", "--id", &self.id)
            .flag("origins", "--origins", &self.origins)
            .flag("listen.rtmp", "--rtmp", &self.rtmp)
            .flag("listen.rtmps", "--rtmps", &self.rtmps)
            .flag("listen.rtmfp", "--rtmfp", &self.rtmfp)
            .flag("listen.http", "--http", &self.http)
            .flag("admin.listen", "--admin", &self.admin)
            .flag(
                "tls.self_signed",
                "--tls-self-signed",
                self.tls_self_signed.then_some(true),
            )
            .flag(
                "play.coalesce",
                "--coalesce-ms",
                self.coalesce_ms.map(|ms| format!("{ms}ms")),
            )
            .load::<Config>()?;
        match &loaded.value.domain {
            None => Ok(loaded),
            Some(domain) => Err(node::config::Error::BadValue {
                origin: loaded.origin("domain"),
                key: "domain".to_owned(),
                value: format!("{domain:?}"),
                expected:
                    "none: only `selvage serve` uses ACME, so give an edge tls.cert and tls.key"
                        .to_owned(),
            }),
        }
    }
}

/// Runs an edge until it receives a signal. Exit code 64 is an invalid configuration, 1 a failed start.
/// `origin_keys` are the keys of an origin, for messages.
pub fn main(flags: &Flags, origin_keys: &[String]) -> ExitCode {
    let mut loaded = match flags.load() {
        Ok(loaded) => loaded,
        Err(error) => return node::process::refuse(&error.beside("an origin", origin_keys)),
    };
    let mut warnings = loaded.value.warnings();
    warnings.extend(loaded.exposure());
    if flags.check {
        return node::process::check(&loaded, warnings, &|findings| {
            let config = loaded.value.clone();
            node::secrets::check(&config.link, &config.admin, findings);
            Box::pin(async move { check(&config, findings).await })
        });
    }
    let started = loaded.digest();
    loaded.value.settle_name();
    let setup = node::process::Setup {
        service: "selvage-edge",
        node: loaded.value.id.clone(),
        log: loaded.value.log.clone(),
        trace: loaded.value.trace.clone(),
        threads: Some(1),
    };
    node::process::run(&setup, async {
        info!("configuration: {}", loaded.changes());
        for warning in warnings.iter().chain(&loaded.value.unusable()) {
            warn!("{warning}");
        }
        let drain = Drain::new();
        node::shutdown::on_signals(drain.clone())?;
        let mut config = loaded.value;
        node::secrets::provide(&mut config.link, &mut config.admin)?;
        let edge = Edge::build(config, Origins::Configured, &drain).await?;
        edge.listeners().announce();
        if let Some(path) = flags.config.clone().filter(|it| !it.as_os_str().is_empty()) {
            let flags = flags.clone();
            let load = Arc::new(move || {
                let loaded = flags.load()?;
                let digest = loaded.digest();
                Ok((loaded.value, digest))
            });
            edge.follow(Followed {
                path,
                started,
                load,
            });
        }
        edge.run(drain).await?;
        Ok(())
    })
}
