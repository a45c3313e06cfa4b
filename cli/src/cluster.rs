//! `selvage cluster`: shows and changes the members of a cluster.
//!
//! These commands use the link port instead of the admin API. An origin has an admin port only if one is configured, and in
//! the Helm chart it is on the loopback, while the chart's jobs run in other pods. Membership needs the link secret, so the
//! admin token cannot add an origin that would receive the Raft log.

mod size;
mod transfer;

use std::cell::Cell;
use std::hash::{BuildHasher as _, RandomState};
use std::process::ExitCode;
use std::time::Duration;

use api::Words as _;
use fabric::v1::cluster_client::ClusterClient;
use fabric::v1::{AddRequest, ClusterStatus, RemoveRequest, Removed, StatusRequest};
use node::config::Validate;
use node::link::{Address, SecretFile, Settings, Tls};
use node::process::chain;
use serde_json::{Value, json};
use tonic::transport::Channel;

use crate::operate::{Setting, optional, path_of};
use cli_exit::{self as exit, cause};

/// Show or change a cluster of origins.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Show the members, the leader, and how much of the Raft log each member has.
    Status(OriginArgs),
    /// Add an origin; one that is started with --join adds itself.
    Add {
        #[command(flatten)]
        at: OriginArgs,
        /// Address of the new origin.
        #[arg(value_name = "ADDR")]
        new: Address,
    },
    /// Remove origins permanently, in one step.
    #[command(after_help = REMOVE_HELP)]
    Remove {
        #[command(flatten)]
        at: OriginArgs,
        /// Skip the checks that a majority of the remaining origins is reachable, and that no recording is lost.
        #[arg(long)]
        force: bool,
        /// Give up moving recordings after this time, with exit code 3. A second attempt continues.
        #[arg(long, value_name = "TIME", default_value = "1h", value_parser = crate::operate::time)]
        timeout: Duration,
        /// Names or numbers.
        #[arg(value_name = "NAME|NODE", required = true)]
        origins: Vec<String>,
    },
    /// Make another origin the leader. Fails if that origin is not the leader after 15 s.
    Transfer {
        #[command(flatten)]
        at: OriginArgs,
        /// Name or number [default: the origin with the most complete log].
        #[arg(value_name = "NAME|NODE")]
        to: Option<String>,
    },
    /// Wait until an origin or its disk may be replaced: all origins vote, and all recordings have verified copies.
    #[command(after_help = "\
        Only the present members count, so run `selvage cluster check` first in a new or restored cluster. One or two origins keep \
        only one copy by default, and the command then warns.")]
    Wait {
        #[command(flatten)]
        at: OriginArgs,
        /// Give up after this time, with exit code 3.
        #[arg(long, value_name = "TIME", default_value = "10m", value_parser = crate::operate::time)]
        timeout: Duration,
    },
    /// Check that the voters are exactly the origins at --origin and at the other addresses.
    Check {
        #[command(flatten)]
        at: OriginArgs,
        /// Addresses of all other origins.
        #[arg(value_name = "ADDR")]
        others: Vec<Address>,
        /// Give up after this time, and name the difference.
        #[arg(long, value_name = "TIME", default_value = "15s", value_parser = crate::operate::time)]
        timeout: Duration,
    },
    /// Remove origins one by one and wait for the copies of recordings, before an orchestrator stops them.
    #[command(after_help = size::RETIRE_HELP)]
    Retire {
        #[command(flatten)]
        at: OriginArgs,
        /// Another origin to ask; may be repeated.
        #[arg(long, value_name = "ADDR")]
        fallback: Vec<Address>,
        /// DNS domain in which each running origin has its name.
        #[arg(long)]
        domain: Option<String>,
        /// Give up after this time, with exit code 3.
        #[arg(long, value_name = "TIME", default_value = "10m", value_parser = crate::operate::time)]
        timeout: Duration,
        /// Names of the origins.
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
    },
}

/// The origin to ask.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct OriginArgs {
    /// Address of any origin of the cluster.
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:9350")]
    origin: Address,
    /// File with the secret of the cluster, as in `link.secret_file` [default: without TLS, link.secret in selvage-data or
    /// /etc/selvage].
    #[arg(
        long,
        env = "SELVAGE_LINK__SECRET_FILE",
        hide_env_values = true,
        value_name = "FILE",
        value_parser = optional::<String>
    )]
    secret_file: Option<Setting<String>>,
    /// Also connect to origins without a secret, as with `link.secret_optional`.
    #[arg(
        long,
        env = "SELVAGE_LINK__SECRET_OPTIONAL",
        hide_env_values = true,
        value_parser = clap::builder::FalseyValueParser::new()
    )]
    secret_optional: bool,
    #[command(flatten)]
    tls: Certificates,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// The result of a command, for `--json` and as text.
struct Outcome {
    value: Value,
    text: String,
}

impl Outcome {
    fn new(value: Value, text: impl Into<String>) -> Self {
        let text = text.into();
        Self { value, text }
    }

    fn removed(all: &[Removed]) -> Self {
        let line = |it: &Removed| {
            let what = if it.before { "gone" } else { "removed" };
            format!("{what} node={} name={}\n", it.node, it.name)
        };
        let value = |it: &Removed| json!({"node": it.node, "name": it.name, "before": it.before});
        let values: Vec<_> = all.iter().map(value).collect();
        Self::new(
            json!({ "removed": values }),
            all.iter().map(line).collect::<String>(),
        )
    }
}

/// TLS files for origins with `link.tls`; those of any origin work.
#[derive(Clone, Debug, clap::Args)]
struct Certificates {
    /// PEM certificate, as in `link.tls.cert`.
    #[arg(
        long,
        env = "SELVAGE_LINK__TLS__CERT",
        hide_env_values = true,
        value_name = "FILE",
        value_parser = optional::<String>
    )]
    tls_cert: Option<Setting<String>>,
    /// PEM key of the certificate.
    #[arg(
        long,
        env = "SELVAGE_LINK__TLS__KEY",
        hide_env_values = true,
        value_name = "FILE",
        value_parser = optional::<String>
    )]
    tls_key: Option<Setting<String>>,
    /// PEM roots that signed the origins' certificates.
    #[arg(
        long,
        env = "SELVAGE_LINK__TLS__CA",
        hide_env_values = true,
        value_name = "FILE",
        value_parser = optional::<String>
    )]
    tls_ca: Option<Setting<String>>,
    /// Name in the origins' certificates, if it is not the host of the address.
    #[arg(
        long,
        env = "SELVAGE_LINK__TLS__NAME",
        hide_env_values = true,
        value_name = "NAME",
        value_parser = optional::<String>
    )]
    tls_name: Option<Setting<String>>,
}

const REMOVE_HELP: &str = "\
If the leader is removed, it transfers leadership first. Numbers are not reused. Removing an origin again
is no error. Origins first copy their recordings to the remaining ones.

A majority of the current members must be running, and a majority of the remaining ones, unless --force
is given. The last origin cannot be removed. To go from three origins to one, name both in one command: a
cluster of two tolerates no failure.

Exit codes:
  0   the origins are removed, or were removed before
  1   refused
  2   wrong arguments
  3   no connection, no leader, or no answer in time
  4   there is no such origin; one that was removed long ago is forgotten";

/// How long a removal is retried if too few of the remaining origins are reachable: a new leader
/// has not contacted all of them yet.
const RETRY_FOR: Duration = Duration::from_secs(2);

/// How long the command may take: a change needs a majority.
const PATIENCE: Duration = Duration::from_secs(15);

/// How often and how many times the leader is polled: longer than an election, and shorter than
/// [`PATIENCE`].
const POLL_EVERY: Duration = Duration::from_millis(200);
const POLLS: u32 = 25;

/// Runs the command. Exit codes: 1 refused, 3 no connection, 4 no such origin.
pub(crate) fn main(command: &Command) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let asked = Cell::new(&command.at().origin);
    let done = match runtime {
        Ok(runtime) => runtime.block_on(run(command, &asked)),
        Err(error) => Err(tonic::Status::internal(error.to_string())),
    };
    match done {
        Ok(Outcome { value, text }) => {
            exit::report(exit::print_as(command.at().json, &value, &text))
        }
        Err(status) => {
            let unknown = status.code() == tonic::Code::NotFound;
            // The cause of a failed connection is more specific.
            let below = std::error::Error::source(&status);
            let unreachable = status.code() == tonic::Code::Unavailable || below.is_some();
            match (node::link::refusal(&status), below) {
                (Some(reason), _) => print_error(&format!(
                    "{}: {reason}; this command takes the file as --secret-file",
                    asked.get()
                )),
                (None, Some(below)) => print_error(&format!(
                    "no connection to an origin at {}: {}; give the address that the origin has \
                     as `listen`",
                    asked.get(),
                    cause(below)
                )),
                (None, None) => print_error(status.message()),
            }
            ExitCode::from(match (unknown, unreachable) {
                (true, _) => 4,
                (_, true) => 3,
                (false, false) => 1,
            })
        }
    }
}

impl Command {
    const fn at(&self) -> &OriginArgs {
        match self {
            Self::Status(at)
            | Self::Add { at, .. }
            | Self::Remove { at, .. }
            | Self::Transfer { at, .. }
            | Self::Check { at, .. }
            | Self::Retire { at, .. }
            | Self::Wait { at, .. } => at,
        }
    }
}

/// `asked` is updated to the origin that is being asked, for error messages.
async fn run<'a>(
    command: &'a Command,
    asked: &Cell<&'a Address>,
) -> Result<Outcome, tonic::Status> {
    // The last refusal, which says more than a timeout.
    let mut refused = None;
    let work = async {
        match command {
            Command::Status(at) => {
                let status = at
                    .client(&at.origin)?
                    .status(StatusRequest {
                        digest: true,
                        ..StatusRequest::default()
                    })
                    .await?;
                Ok(Outcome::new(
                    status_value(status.get_ref()),
                    table(status.get_ref()),
                ))
            }
            Command::Add { at, new } => {
                asked.set(new);
                let status = at
                    .client(new)?
                    .status(StatusRequest::default())
                    .await?
                    .into_inner();
                asked.set(&at.origin);
                let request = AddRequest {
                    node: 0,
                    address: new.to_string(),
                    name: status.name,
                    stamp: status.stamp,
                };
                let reply = at.client_with_leader().await?.add(request).await?;
                let node = reply.get_ref().node;
                Ok(Outcome::new(
                    json!({ "node": node }),
                    format!("added node={node}\n"),
                ))
            }
            Command::Remove {
                at, force, origins, ..
            } => Ok(Outcome::removed(
                &remove(at, *force, origins, &mut refused).await?,
            )),
            Command::Transfer { at, to } => transfer::run(at, to.as_deref(), &mut refused).await,
            Command::Wait { at, .. } => wait(at, &mut refused).await,
            Command::Check { at, others, .. } => size::check(at, others, &mut refused).await,
            Command::Retire {
                at,
                fallback,
                domain,
                names,
                ..
            } => size::retire(at, fallback, (names, domain.as_deref()), &mut refused).await,
        }
    };
    let timeout = match command {
        Command::Wait { timeout, .. }
        | Command::Check { timeout, .. }
        | Command::Remove { timeout, .. }
        | Command::Retire { timeout, .. } => *timeout,
        Command::Status(_) | Command::Add { .. } | Command::Transfer { .. } => PATIENCE,
    };
    let done = tokio::time::timeout(timeout, work).await;
    done.unwrap_or_else(|_| Err(refused.unwrap_or_else(late)))
}

fn late() -> tonic::Status {
    tonic::Status::unavailable("no answer in time")
}

/// Polls until the cluster can lose an origin. The origin that is asked may be starting.
async fn wait(
    at: &OriginArgs,
    refused: &mut Option<tonic::Status>,
) -> Result<Outcome, tonic::Status> {
    let mut client = at.client(&at.origin)?;
    let audit = RandomState::new().hash_one(std::process::id()).max(1);
    loop {
        let request = StatusRequest {
            fresh_copies: true,
            audit,
            ..StatusRequest::default()
        };
        *refused = Some(match client.status(request).await {
            Ok(status) => match unsettled(status.get_ref()) {
                Some(why) => tonic::Status::unavailable(why),
                None => {
                    let origins = status.get_ref().members.len();
                    if origins < 3 {
                        print_error(&format!(
                            "the cluster has only {origins} of the 3 origins that it needs to survive the loss of one"
                        ));
                    }
                    return Ok(Outcome::new(
                        json!({"ready": true, "origins": origins}),
                        "ready\n",
                    ));
                }
            },
            Err(why) if node::link::refusal(&why).is_some() => return Err(why),
            Err(why) => why,
        });
        tokio::time::sleep(POLL_EVERY).await;
    }
}

/// Why no origin may be replaced now.
fn unsettled(status: &ClusterStatus) -> Option<String> {
    if status.blank || status.removed {
        return Some(format!("{} is no member of the cluster", status.name));
    }
    if status.leader == 0 {
        return Some("no leader is known".to_owned());
    }
    if let Some(learner) = status.members.iter().find(|member| !member.voter) {
        return Some(format!("{} does not vote yet", learner.name));
    }
    match &status.copies {
        Some(copies) => Some(copies.unsettled.clone()).filter(|why| !why.is_empty()),
        None => Some(format!("{} runs an earlier release", status.name)),
    }
}

/// Removes origins, and retries while there is no leader: the leader may be among them and
/// transfers leadership first. If an earlier answer was lost, the origins may be removed already.
async fn remove(
    at: &OriginArgs,
    force: bool,
    origins: &[String],
    refused: &mut Option<tonic::Status>,
) -> Result<Vec<Removed>, tonic::Status> {
    let mut started = tokio::time::Instant::now();
    loop {
        let request = RemoveRequest {
            origins: origins.to_vec(),
            force,
        };
        let asked = async { at.client_with_leader().await?.remove(request).await };
        let why = match tokio::time::timeout_at(started + PATIENCE, asked).await {
            Ok(Ok(reply)) => return Ok(reply.into_inner().removed),
            Ok(Err(why)) if started.elapsed() < PATIENCE => why,
            Ok(Err(why)) => return Err(why),
            Err(_) => return Err(refused.take().unwrap_or_else(late)),
        };
        if why.metadata().contains_key(fabric::segments::MOVING) {
            started = tokio::time::Instant::now();
        }
        let too_few = why.code() == tonic::Code::Aborted && started.elapsed() < RETRY_FOR;
        if why.code() != tonic::Code::Unavailable && !too_few {
            return Err(why);
        }
        *refused = Some(why);
        tokio::time::sleep(POLL_EVERY).await;
    }
}

impl OriginArgs {
    /// A client of the origin, as soon as it knows a leader. The origin forwards changes to the
    /// leader, which may not be reachable from here. Without a leader after some time, the origin
    /// reports the error.
    async fn client_with_leader(&self) -> Result<ClusterClient<Channel>, tonic::Status> {
        let mut client = self.client(&self.origin)?;
        for _ in 0..POLLS {
            let status = client.status(StatusRequest::default()).await?;
            let status = status.get_ref();
            if status.leader != 0 || status.blank || status.removed {
                break;
            }
            tokio::time::sleep(POLL_EVERY).await;
        }
        Ok(client)
    }

    fn client(&self, address: &Address) -> Result<ClusterClient<Channel>, tonic::Status> {
        let wrong = |text: String| tonic::Status::invalid_argument(text);
        let files = Tls {
            cert: path_of("--tls-cert", self.tls.tls_cert.as_ref()).map_err(wrong)?,
            key: path_of("--tls-key", self.tls.tls_key.as_ref()).map_err(wrong)?,
            ca: path_of("--tls-ca", self.tls.tls_ca.as_ref()).map_err(wrong)?,
            name: Setting::value(self.tls.tls_name.as_ref()),
        };
        files.validate().map_err(|invalid| {
            let node::config::Invalid { key, expected, .. } = invalid;
            wrong(format!("--tls-{key}: expected {expected}"))
        })?;
        let loaded = files.load().map_err(|error| wrong(chain(&error)))?;
        let tls = loaded.map(|mutual| mutual.client);
        let secret_file = path_of("--secret-file", self.secret_file.as_ref()).map_err(wrong)?;
        let mut defaults = node::secrets::LINK_SECRET.files().filter(|_| tls.is_none());
        let secret_file = secret_file.or_else(|| defaults.next());
        let settings = Settings {
            secret_file: secret_file.map(SecretFile::new),
            secret_optional: self.secret_optional,
            ..Settings::default()
        };
        let checked = settings.check_secret();
        checked.map_err(|error| wrong(chain(&error)))?;
        let channel = node::link::connect_tls(address, &settings, tls.as_ref())
            .map_err(|error| wrong(error.to_string()))?;
        Ok(ClusterClient::new(channel))
    }
}

/// The figures of [`table`] as JSON.
fn status_value(status: &ClusterStatus) -> Value {
    // Only the leader knows the progress of members.
    let leads = status.leader == status.node;
    let members = status.members.iter().map(|member| {
        json!({
            "node": member.node,
            "name": member.name,
            "address": member.address,
            "role": api::cluster::role(status, member).word(),
            "matched": leads.then_some(member.matched),
            "active": leads.then_some(member.active),
        })
    });
    json!({
        "origin": status.name,
        "node": status.node,
        "leader": (status.leader != 0).then_some(status.leader),
        "term": status.term,
        "last": status.last,
        "committed": status.committed,
        "applied": status.applied,
        "digest": status.digest,
        "missing_copies": status.copies.as_ref().map(|it| it.missing),
        "blank": status.blank,
        "removed": status.removed,
        "waiting": status.waiting,
        "members": members.collect::<Vec<_>>(),
    })
}

/// One line for the origin and one for each member, as `key=value` pairs for programs.
fn table(status: &ClusterStatus) -> String {
    let mut text = format!(
        "origin={} node={} leader={} term={} last={} committed={} applied={} digest={}",
        status.name,
        status.node,
        status.leader,
        status.term,
        status.last,
        status.committed,
        status.applied,
        status.digest
    );
    if let Some(copies) = &status.copies {
        text.push_str(&format!(" missing_copies={}", copies.missing));
    }
    text.push('\n');
    if status.blank {
        text.push_str("it does not belong to a cluster yet");
        if !status.waiting.is_empty() {
            text.push_str(&format!(": {}", status.waiting));
        }
        text.push('\n');
        return text;
    }
    if status.removed {
        text.push_str(&format!(
            "it was removed from the cluster: {}\n",
            status.waiting
        ));
        return text;
    }
    let leads = status.leader == status.node;
    for member in &status.members {
        let role = api::cluster::role(status, member).word();
        text.push_str(&format!(
            "member={} name={} address={} role={role}",
            member.node, member.name, member.address
        ));
        // Only the leader has these.
        if leads {
            let active = if member.active { "yes" } else { "no" };
            text.push_str(&format!(" matched={} active={active}", member.matched));
        }
        text.push('\n');
    }
    text
}

#[allow(clippy::print_stderr, reason = "errors are printed for people")]
fn print_error(text: &str) {
    eprintln!("selvage: {}", node::arguments::redact(text));
}
