//! `selvage serve`: an edge and an origin in one process, linked by an in-process pipe.

mod acme;
mod copies;
mod settings;
mod welcome;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use edge::{Edge, Restart};
use node::link::Listener;
use node::process::{Failure, Setup};
use node::reload::Followed;
use node::shutdown::Drain;
use origin::log::Folder;
use origin::{Origin, Parts};
use tokio::signal::unix::{SignalKind, signal};
use tracing::{info, warn};

use self::acme::Acme;
use self::settings::Settings;
#[cfg(test)]
pub(crate) use self::settings::defaults;
pub(crate) use self::settings::{DATA, FILE, TOKEN};
pub(crate) use self::welcome::SHOWN;

/// Flags override variables, which override the file.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Flags {
    /// The configuration file, in TOML; `selvage init` writes one [default: selvage.toml if it exists].
    #[arg(
        long,
        value_name = "FILE",
        env = "SELVAGE_CONFIG",
        hide_env_values = true
    )]
    config: Option<PathBuf>,
    /// Serve HTTPS and RTMPS for this DNS name at port 443, with a certificate from Let's Encrypt, whose terms you accept.
    #[arg(long, value_name = "NAME")]
    domain: Option<String>,
    /// Folder for keys, shared objects, recordings and the admin token [default: selvage-data].
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Address for RTMP, SRT, RTMFP and HTTP clients; port 0 takes a free port [default: 0.0.0.0:1935].
    #[arg(long, value_name = "ADDR")]
    rtmp: Option<String>,
    /// Address for HTTPS and RTMPS [default: port 443 with --domain].
    #[arg(long, value_name = "ADDR")]
    rtmps: Option<String>,
    /// Address for probes and metrics [default: 127.0.0.1:8080].
    #[arg(long, value_name = "ADDR")]
    http: Option<String>,
    /// Address for the console, the API and commands such as `selvage key` [default: 127.0.0.1:9352].
    #[arg(long, value_name = "ADDR")]
    admin: Option<String>,
    /// Address for the certificate authority's challenges and the redirect to HTTPS [default: port 80 with --domain].
    #[arg(long, value_name = "ADDR")]
    acme_listen: Option<String>,
    /// ACME directory of the certificate authority [default: that of Let's Encrypt].
    #[arg(long, value_name = "URL")]
    acme_directory: Option<String>,
    /// PEM file with the authorities that sign the HTTPS certificate of the ACME directory.
    #[arg(long, value_name = "FILE")]
    acme_ca: Option<PathBuf>,
    /// Write the secrets of the first start to this file instead of standard error.
    #[arg(long, value_name = "FILE")]
    welcome_file: Option<PathBuf>,
    /// Print the configuration, and try the files, folders and ports that it names, without starting. The check runs as the current
    /// user, and fails with exit code 64. A port that is in use or needs privileges is only a warning.
    #[arg(long)]
    check: bool,
}

const HELP: &str = "\
The first start makes a channel, and prints its settings for OBS, its URL for viewers, and the console's token.
The file has the keys of an edge, and data, record, vod, apps, events and fms_admin of an origin.
Exit code 64 is a refused configuration, 1 a failure.
After SIGUSR2 the server exits with 75 as soon as nothing is on air, so that its supervisor restarts it.";

/// The exit code that asks for a restart (`EX_TEMPFAIL` of sysexits). The systemd unit names it, too.
const RESTART: u8 = 75;

/// The origin. It is named as the first one of a cluster, which it may become.
pub(crate) const ORIGIN: &str = "origin-0";

/// Runs the server until it receives a signal.
pub(crate) fn main(flags: &Flags) -> ExitCode {
    let settings = match Settings::load(flags) {
        Ok(settings) => settings,
        Err(error) => return node::process::refuse(&*error),
    };
    if flags.check {
        return node::process::check(&settings, settings.warnings(), &|findings| {
            let settings = settings.clone();
            Box::pin(async move { settings.check(findings).await })
        });
    }
    let edge = &settings.edge.value;
    let setup = Setup {
        service: "selvage",
        node: edge.id.clone(),
        log: edge.log.clone(),
        trace: edge.trace.clone(),
        threads: Some(1),
    };
    let restart = Restart::default();
    let code = node::process::run(&setup, node::task::boxed(run(flags, settings, &restart)));
    match restart.begun.is_draining() && code == ExitCode::SUCCESS {
        true => ExitCode::from(RESTART),
        false => code,
    }
}

/// Makes the data folder private. If it has anything else, as a home folder has, other users may need those, and only the
/// origin's folder and the token are private.
fn restrict(data: &Path) {
    let is_foreign = |it: std::fs::DirEntry| {
        ![
            ORIGIN,
            TOKEN,
            SHOWN,
            origin::copies::IDENTITY,
            acme::FOLDER,
            "lost+found",
        ]
        .iter()
        .any(|own| it.file_name() == *own)
    };
    if std::fs::read_dir(data).is_ok_and(|all| !all.flatten().any(is_foreign)) {
        node::private::restrict(data);
    }
}

/// Says what to do if the port for HTTPS of a domain cannot be bound.
fn with_advice(error: edge::BuildError, settings: &Settings) -> Failure {
    if let edge::BuildError::Listen {
        what: "rtmps",
        addr,
        source,
    } = &error
        && settings.edge.value.domain.is_some()
    {
        let advice = acme::advice(source, *addr);
        return format!("cannot listen for HTTPS and RTMPS on {addr}: {source}{advice}").into();
    }
    error.into()
}

async fn run(flags: &Flags, settings: Settings, restart: &Restart) -> Result<(), Failure> {
    let (mut asked, requested) = (
        signal(SignalKind::user_defined2())?,
        restart.requested.clone(),
    );
    node::task::spawn(async move {
        asked.recv().await;
        requested.start();
    });
    info!("configuration: {}", settings.changes());
    for warning in [settings.warnings(), settings.edge.value.unusable()].concat() {
        warn!("{warning}");
    }
    let drain = Drain::new();
    node::shutdown::on_signals(drain.clone())?;
    let data = settings.data();
    // First, since it locks the folder against a second server.
    let folder = data.join(ORIGIN);
    let disk = Folder::open(&folder)
        .map_err(|why| format!("{}: {}", folder.display(), node::process::chain(&why)))?;
    restrict(&data);
    copies::check(&data, &folder, settings.origin.value.record.store.is_some())
        .map_err(|why| format!("{}: {why}", data.display()))?;
    let (address, incoming) = node::link::duplex(ORIGIN);
    let config = origin::Config {
        id: ORIGIN.to_owned(),
        data: Some(folder),
        problems: settings.edge.value.problems,
        metrics: settings.edge.value.metrics,
        limits: origin::limits::Limits {
            memory: settings.edge.value.limits.memory,
            ..settings.origin.value.limits.clone()
        },
        ..settings.origin.value.clone()
    };
    let parts = Parts {
        listener: Listener::duplex(incoming),
        founders: BTreeMap::new(),
        join: Vec::new(),
        disk: Box::new(disk),
    };
    let origin = Origin::compose(config, parts)?.with_fms_admin().await?;
    // Only once the log is open: an unfinished restore has yet to write its token.
    if let Some(path) = settings.own_token() {
        welcome::make_token(&path)?;
    }
    origin.set_only_origin();
    let origins = edge::Origins::Given(vec![address.into()]);
    let built = Edge::build(settings.edge.value.clone(), origins, &drain).await;
    let mut edge = built.map_err(|error| with_advice(error, &settings))?;
    let acme = Acme::start(&edge, &data).await?;
    (edge.is_only_edge, edge.restart) = (true, restart.clone());
    edge.metrics().include(origin.metrics().clone());
    let reloaded = flags.clone();
    edge.follow(Followed {
        // The default file is also followed if it does not exist yet.
        path: settings.file.clone().unwrap_or_else(|| FILE.into()),
        started: settings.digest(),
        load: Arc::new(move || {
            let settings = Settings::load(&reloaded)?;
            let digest = settings.digest();
            Ok((settings.edge.value, digest))
        }),
    });
    let server = welcome::Server::of(&edge, &settings, origin.api());
    let (id, health, listeners) = (edge.id.clone(), edge.health(), edge.listeners());
    let read_only = origin.until_read_only();
    origin.announce();

    // The edge ends first, because its streams need the origin.
    let drain_origin = Drain::new();
    let mut origin = node::task::spawn(origin.run(drain_origin.clone()));
    let mut edge = node::task::spawn(edge.run(drain));
    let announce = || {
        if let Some(acme) = &acme {
            node::announce::listening(&id, "acme", acme.addr);
        }
        listeners.announce();
    };
    let greet = async {
        let is_ready = tokio::select! {
            () = health.until_ready() => true,
            () = read_only => false,
        };
        if !is_ready {
            // The admin API names the problem until the disk works.
            announce();
            health.until_ready().await;
        }
        let without_tls = match &acme {
            Some(acme) => acme.why_missing().await,
            None => None,
        };
        let file = flags.welcome_file.as_deref();
        let greeted = server.greet(file, without_tls.as_deref()).await;
        if is_ready {
            // Printed addresses work at once.
            announce();
        }
        greeted?;
        std::future::pending::<Result<(), Failure>>().await
    };
    tokio::select! {
        ended = &mut edge => ended??,
        ended = &mut origin => return Ok(ended??),
        failed = greet => failed?,
    }
    drain_origin.start();
    Ok(origin.await??)
}
