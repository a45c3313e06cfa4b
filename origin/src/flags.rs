//! The command `selvage origin`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use node::config::{Loaded, Sources};
use node::process::Setup;
use node::reload::Followed;
use node::shutdown::{Drain, on_signals};
use tracing::{info, warn};

use crate::Origin;
use origin_config::Config;

/// Flags take precedence over variables, and these over the file.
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
    /// Name of this origin, unique in the cluster (`id`) [default: origin-0].
    #[arg(long)]
    pub id: Option<String>,
    /// Address for edges and other origins (`listen`); port 0 takes a free port [default: 0.0.0.0:9350].
    #[arg(long, value_name = "ADDR")]
    pub listen: Option<String>,
    /// Address for probes and metrics (`http`) [default: 127.0.0.1:9351].
    #[arg(long, value_name = "ADDR")]
    pub http: Option<String>,
    /// Address for the console, the API and commands such as `selvage key` (`admin.listen`).
    #[arg(long, value_name = "ADDR")]
    pub admin: Option<String>,
    /// Address for tools that administer Flash Media Server (`fms_admin.listen`); needs `fms_admin.users_file`.
    #[arg(long, value_name = "ADDR")]
    pub fms_admin: Option<String>,
    /// Data folder with the Raft log (`data`) [default: selvage-data/ID].
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Number among the initial members, from 1 (`node`) [default: the number at the end of the name, plus 1].
    #[arg(long, value_name = "N")]
    pub node: Option<std::num::NonZeroU64>,
    /// Initial members of the cluster, the same list at all of them (`cluster.peers`): 1=HOST:PORT,2=HOST:PORT,...
    #[arg(long, value_name = "N=ADDR,...", value_delimiter = ',')]
    pub peers: Option<Vec<String>>,
    /// Addresses of a cluster to join (`cluster.join`). Initial members also ask these origins before they create a
    /// cluster.
    #[arg(long, value_name = "ADDR,...", value_delimiter = ',')]
    pub join: Option<Vec<String>>,
    /// Address at which other origins reach this one (`cluster.advertise`).
    #[arg(long, value_name = "ADDR")]
    pub advertise: Option<String>,
    /// Print the configuration, and try the files, folders and ports that it names, without starting. The check runs as the current
    /// user, and fails with exit code 64. A port that is in use or needs privileges is only a warning.
    #[arg(long)]
    pub check: bool,
}

const HELP: &str = "\
All keys can be set in the file and by variables: SELVAGE_LIMITS__LINKS=500 sets limits.links.
Variables take precedence over the file, and flags over both. Exit codes: 64 for an invalid
configuration, 1 for a failure.";

impl Flags {
    /// The configuration they result in.
    ///
    /// # Errors
    /// The error names the key, its value and what is expected.
    pub fn load(&self) -> Result<Loaded<Config>, node::config::Error> {
        let mut sources = Sources::new()
            .environment()
            .ignore_variable("SELVAGE_CONFIG");
        if let Some(path) = &self.config {
            sources = sources.file(path);
        }
        sources
            .flag("id", "--id", &self.id)
            .flag("listen", "--listen", &self.listen)
            .flag("http", "--http", &self.http)
            .flag("admin.listen", "--admin", &self.admin)
            .flag("fms_admin.listen", "--fms-admin", &self.fms_admin)
            .flag("data", "--data", &self.data)
            .flag("node", "--node", self.node)
            .flag("cluster.peers", "--peers", &self.peers)
            .flag("cluster.join", "--join", &self.join)
            .flag("cluster.advertise", "--advertise", &self.advertise)
            .load()
    }
}

/// Whether `selvage serve` has written this data folder.
fn is_of_one_server(folder: &Path) -> bool {
    folder.with_file_name(origin_config::SHOWN).exists()
}

/// Runs an origin until a signal stops it. Exit code 64 is an invalid configuration, 1 a failure.
/// `edge_keys` are the keys of an edge, for messages.
pub fn main(flags: &Flags, edge_keys: &[String]) -> ExitCode {
    let loaded = match flags.load() {
        Ok(loaded) => loaded,
        Err(error) => return node::process::refuse(&error.beside("an edge", edge_keys)),
    };
    let mut warnings = loaded.value.warnings();
    warnings.extend(loaded.exposure());
    if flags.check {
        return node::process::check(&loaded, warnings, &|findings| {
            let config = &loaded.value;
            node::secrets::check(&config.link, &config.admin, findings);
            findings.tcp_ports(&[
                ("listen", Some(config.listen)),
                ("http", Some(config.http)),
                ("admin.listen", config.admin.listen),
                ("fms_admin.listen", config.fms_admin.listen),
            ]);
            Box::pin(std::future::ready(
                crate::check(config, findings).map_err(Into::into),
            ))
        });
    }
    let setup = Setup {
        service: "selvage-origin",
        node: loaded.value.id.clone(),
        log: loaded.value.log.clone(),
        trace: loaded.value.trace.clone(),
        threads: None,
    };
    node::process::run(&setup, async {
        info!("configuration: {}", loaded.changes());
        for warning in &warnings {
            warn!("{warning}");
        }
        let drain = Drain::new();
        on_signals(drain.clone())?;
        let started = loaded.digest();
        let is_listed = loaded.is_set("record.streams");
        let mut config = loaded.value;
        node::secrets::provide(&mut config.link, &mut config.admin)?;
        config.record.spares_undecided = !is_listed && !is_of_one_server(&config.folder());
        let mut origin = Origin::build(config).await?;
        if let Some(path) = flags.config.clone().filter(|it| !it.as_os_str().is_empty()) {
            let flags = flags.clone();
            let load = Arc::new(move || Ok(((), flags.load()?.digest())));
            origin.follow(Followed {
                path,
                started,
                load,
            });
        }
        origin.announce();
        Ok(origin.run(drain).await?)
    })
}
