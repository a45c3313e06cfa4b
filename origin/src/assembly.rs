//! Builds an origin from its configuration.

mod run;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use model::{NameError, NodeId, OriginId};
use node::check::Findings;
use node::health::{Health, Server};
use node::link::{Address, Admission, Listener, Mutual};
use node::metrics::{Calls, Metrics};
use node::problems::Problems;
use node::reload::Followed;
use node::resolve::Entry;
use node::shutdown::Drain;
use node_admin::Admin;
use tokio::sync::watch;

use crate::metrics;
use crate::status;
use crate::status::Exposure;
use crate::webhook::Webhook;
use hub::Hub;
use origin_config::{Cluster, Config};
use origin_operators::Operators;
use origin_raft as raft;
use origin_raft::copies;
use origin_raft::log::{Disk, Folder, Log, Owner, Recovered};
use origin_raft::{AddressBook, Discovery, Leadership, RaftHandle, RaftTask, Times};
use origin_service::fms::{self, Port};

/// An origin whose listeners are bound, and that does not serve yet.
pub struct Origin {
    /// Where edges connect, if that is a TCP address.
    pub grpc_addr: Option<SocketAddr>,
    /// Where health and metrics are served, if anywhere.
    pub http_addr: Option<SocketAddr>,
    /// Where the admin interface is served, if anywhere.
    pub admin_addr: Option<SocketAddr>,
    /// Where the administration API of Flash Media Server is served, if anywhere.
    pub fms_admin_addr: Option<SocketAddr>,
    id: OriginId,
    config: Config,
    listener: Listener,
    direct_links: origin_service::media::DirectLinks,
    tls: Option<Mutual>,
    exposure: Exposure,
    http: Option<(Server, Health, Drain)>,
    admin: Option<Server>,
    fms_admin: Option<Port>,
    /// Started by an operator.
    admin_drain: Drain,
    operators: Operators,
    hub: Arc<Hub>,
    raft: RaftHandle,
    raft_task: RaftTask,
    log: (Log, Recovered),
    lead: watch::Receiver<Leadership>,
    metrics: Metrics,
    problems: Problems,
    webhook: Option<Webhook>,
    /// Keeps the follower of the configuration file running.
    followed: Option<watch::Receiver<Option<()>>>,
}

/// The parts of an origin, for programs that choose them themselves.
pub struct Parts {
    /// Where edges and other origins connect, such as an in-process pipe.
    pub listener: Listener,
    /// The founders and their addresses, instead of `cluster.peers`.
    pub founders: BTreeMap<NodeId, Address>,
    /// Origins of an existing cluster, instead of `cluster.join`.
    pub join: Vec<Entry>,
    /// Where the log is kept.
    pub disk: Box<dyn Disk>,
}

/// Why an origin cannot start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BuildError {
    /// The id is not a valid name.
    #[error("the origin's id {id:?} cannot be a name")]
    Id {
        /// The id.
        id: String,
        /// Why it is refused.
        source: NameError,
    },
    /// An address cannot be listened on.
    #[error("cannot listen on {addr} for {what}")]
    Listen {
        /// `grpc` or `http`.
        what: &'static str,
        /// The address.
        addr: SocketAddr,
        /// The error of the system.
        source: io::Error,
    },
    /// The configuration is invalid.
    #[error("invalid configuration: {what}")]
    Config {
        /// What is wrong.
        what: String,
    },
    /// The admin interface cannot be served.
    #[error(transparent)]
    Admin(#[from] node::admin::Error),
    /// The administration API of Flash Media Server cannot be served.
    #[error(transparent)]
    FmsAdmin(#[from] fms::Error),
    /// The certificates of links are unusable.
    #[error("link.tls")]
    Tls(#[source] node::tls::Error),
    /// The secret of links is unusable.
    #[error(transparent)]
    Secret(#[from] node::link::SecretError),
    /// The secret of the event webhook is unusable.
    #[error("events.secret_file: {0}")]
    Webhook(node::failure::Failure),
    /// The log cannot be used.
    #[error("the log in {folder}")]
    Log {
        /// The data folder.
        folder: String,
        /// The reason.
        source: origin_raft::log::Error,
    },
}

/// Why an origin stopped without being asked to.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RunError {
    /// The listener for edges failed.
    #[error("serving edges failed")]
    Grpc(#[source] tonic::transport::Error),
    /// The listener for health failed.
    #[error("serving health failed")]
    Http(#[source] io::Error),
    /// The threads for recordings could not be started.
    #[error("cannot start the recorder")]
    Recorder(#[source] io::Error),
    /// The log failed: entries that this origin acknowledged may not be written.
    #[error("the membership in the cluster failed")]
    Raft(#[from] raft::Error),
}

impl Origin {
    /// Opens the log and binds both listeners of the configuration.
    ///
    /// # Errors
    /// The id is no name, the log is damaged or in use, or an address is in use or not local.
    pub fn build(config: Config) -> node::task::Boxed<'static, Result<Self, BuildError>> {
        Box::pin(Self::bind(config))
    }

    async fn bind(config: Config) -> Result<Self, BuildError> {
        let folder = config.folder();
        let disk = Folder::open(&folder).map_err(|source| BuildError::Log {
            folder: folder.display().to_string(),
            source,
        })?;
        let addr = config.listen;
        let listener = Listener::tcp(addr)
            .await
            .map_err(|source| BuildError::Listen {
                what: "grpc",
                addr,
                source,
            })?;
        let addr = config.http;
        let parts = Parts {
            listener,
            founders: config.cluster.founders().map_err(wrong)?,
            join: config.cluster.to_join().map_err(wrong)?,
            disk: Box::new(disk),
        };
        // A folder that cannot be examined counts as a copy.
        let is_copy =
            crate::backup::has_log(&folder) && copies::is_copy(&folder, false).unwrap_or(true);
        let origin = Self::compose(config, parts)?;
        origin.raft.set_copy(is_copy);
        if !is_copy {
            copies::note_original(&folder);
        }
        // An origin that shares its process with an edge leaves this to the edge.
        node::budget::Budget::of_process(origin.config.limits.memory)
            .report(&origin.metrics, &origin.problems);
        let drain = Drain::new();
        let health = Health::new(drain.clone());
        let probes = health.router().merge(origin.metrics.router());
        let server = Server::bind(addr, probes)
            .await
            .map_err(|source| BuildError::Listen {
                what: "http",
                addr,
                source,
            })?;
        let http_addr = Some(server.addr());
        let admin = origin.admin_interface().bind(&origin.config.admin).await?;
        let origin = origin.with_fms_admin().await?;
        Ok(Self {
            http_addr,
            admin_addr: admin.as_ref().map(Server::addr),
            admin,
            http: Some((server, health, drain)),
            ..origin
        })
    }

    /// A single origin without disk and health server, on a listener such as an in-process one.
    ///
    /// # Errors
    /// The id is no name.
    #[cfg(feature = "ram-disk")]
    pub fn build_on(config: Config, listener: Listener) -> Result<Self, BuildError> {
        let parts = Parts {
            listener,
            founders: BTreeMap::new(),
            join: Vec::new(),
            disk: Box::new(origin_raft::log::Ram::new()),
        };
        Self::compose(config, parts)
    }

    /// An origin of these parts, without health server.
    ///
    /// # Errors
    /// The id is no name, or the log is damaged.
    pub fn compose(config: Config, parts: Parts) -> Result<Self, BuildError> {
        let Parts {
            listener,
            founders,
            join,
            disk,
        } = parts;
        let id = OriginId::new(&config.id).map_err(|source| BuildError::Id {
            id: config.id.clone(),
            source,
        })?;
        let tls = config.link.tls.load().map_err(BuildError::Tls)?;
        let listener = match &tls {
            Some(tls) => listener.with_tls(Arc::clone(&tls.server)),
            None => listener,
        };
        config.link.check_secret()?;
        let admission = Admission::new(&config.link);
        let listener = listener.with_admission(admission.clone());
        // Before the parts ask for the limit.
        drop(node::budget::Budget::of_process(config.limits.memory));
        let log = open_log(&config, disk)?;
        let grpc_addr = listener.local_addr();
        let exposure = Exposure::new(admission, grpc_addr);
        if let Some(warning) = exposure.warning {
            tracing::warn!("{warning}");
        }
        let hub = Arc::new(Hub::new(config.limits.of_hub(), config.publish_grace));
        let metrics = Metrics::new("origin", &config.id);
        let webhook = Webhook::new(&config.events).map_err(BuildError::Webhook)?;
        let problems =
            Problems::of_origin(&config.id, webhook.is_some(), config.problems, &metrics);
        metrics::of_hub(&metrics, &hub);
        metrics::of_streams(&metrics, config.metrics, &hub);
        let discovery = Discovery {
            founders,
            join,
            is_advertised: config.cluster.advertise.is_some(),
        };
        let client_tls = tls.as_ref().map(|tls| tls.client.clone());
        let client =
            node::origins::Client::new(config.link.clone(), client_tls, Calls::made(&metrics));
        let raft = RaftHandle::new(
            config.id.clone(),
            advertised(&config, &discovery.founders, grpc_addr),
            config.cluster.id(),
            AddressBook::new(discovery.founders.clone()),
            client,
        );
        let (lead_sender, lead) = watch::channel(Leadership::default());
        metrics::of_raft(&metrics, &raft, &lead);
        let raft_task = RaftTask {
            discovery,
            times: times(&config.cluster),
            raft: raft.clone(),
            hub: Arc::clone(&hub),
            lead: lead_sender,
            timing: origin_raft::metrics::timing(&metrics),
            commits: origin_raft::metrics::commits(&metrics),
        };
        Ok(Self {
            grpc_addr,
            http_addr: None,
            admin_addr: None,
            fms_admin_addr: None,
            id,
            hub,
            config,
            direct_links: listener.direct_calls(),
            listener,
            tls,
            exposure,
            http: None,
            admin: None,
            fms_admin: None,
            admin_drain: Drain::new(),
            operators: Operators::default(),
            raft,
            raft_task,
            log,
            lead,
            metrics,
            problems,
            webhook,
            followed: None,
        })
    }

    /// The admin interface.
    fn admin_interface(&self) -> Admin {
        let (hub, raft) = (Arc::clone(&self.hub), self.raft.clone());
        let published = Arc::clone(&hub);
        let (exposure, operators) = (self.exposure.clone(), self.operators.clone());
        self.operators.admin(
            self.id.to_string(),
            self.admin_drain.clone(),
            Arc::new(move || published.published()),
            Arc::new(move || {
                let (hub, raft) = (Arc::clone(&hub), raft.clone());
                let (exposure, operators) = (exposure.clone(), operators.clone());
                Box::pin(async move {
                    status::describe(&raft, &hub, &operators.view().await, &exposure).await
                })
            }),
        )
    }

    /// Binds the port for the administration API of Flash Media Server, if one is configured.
    ///
    /// # Errors
    /// The file of its users cannot be used, or the system refuses the address.
    pub async fn with_fms_admin(mut self) -> Result<Self, BuildError> {
        self.fms_admin = Port::bind(&self.config.fms_admin).await?;
        self.fms_admin_addr = self.fms_admin.as_ref().map(|port| port.addr);
        Ok(self)
    }

    /// Follows the configuration file. An origin reloads nothing, so every change is a problem until a restart.
    pub fn follow(&mut self, file: Followed<()>) {
        self.followed = Some(file.follow(&[], &self.problems));
    }

    /// See [`Hub::set_only_origin`].
    pub fn set_only_origin(&self) {
        self.hub.set_only_origin();
    }

    /// The admin API, which answers once the origin runs.
    #[must_use]
    pub fn api(&self) -> node_admin::Api {
        self.admin_interface().api
    }

    /// Resolves when this origin is the only voter and cannot write its Raft log.
    pub fn until_read_only(&self) -> impl Future<Output = ()> + use<> {
        let mut fault = self.raft.disk_fault();
        async move {
            let is_read_only = fault.wait_for(|it| it.as_ref().is_some_and(|it| it.is_read_only()));
            if is_read_only.await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Its metrics.
    #[must_use]
    pub const fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// Its streams, for observation while it runs.
    #[must_use]
    pub fn hub(&self) -> Arc<Hub> {
        Arc::clone(&self.hub)
    }

    /// Prints its addresses on standard output, one a line.
    pub fn announce(&self) {
        for (what, addr) in [
            ("grpc", self.grpc_addr),
            ("http", self.http_addr),
            ("admin", self.admin_addr),
            ("fms_admin", self.fms_admin_addr),
        ] {
            if let Some(addr) = addr {
                node::announce::listening(&self.id, what, addr);
            }
        }
    }
}

/// Tries the folders that a configuration names, and reads its certificates, secrets and passwords.
///
/// # Errors
/// The first file that is unusable.
pub fn check(config: &Config, findings: &mut Findings) -> Result<(), BuildError> {
    let written = [
        ("data", Some(config.folder())),
        ("record.folder", config.record.folder.clone()),
    ];
    for (key, folder) in written.into_iter().filter_map(|(key, it)| Some((key, it?))) {
        findings.folder(key, &folder, node::check::writable(&folder));
    }
    for (key, folder, check) in config.other_folders() {
        findings.folder(key, &folder, check(&folder));
    }
    Webhook::new(&config.events).map_err(BuildError::Webhook)?;
    config.link.tls.load().map_err(BuildError::Tls)?;
    config.link.check_secret()?;
    config.admin.tokens()?;
    Ok(fms::check_users(&config.fms_admin)?)
}

fn open_log(config: &Config, disk: Box<dyn Disk>) -> Result<(Log, Recovered), BuildError> {
    let owner = Owner {
        name: config.id.clone(),
        node: number(config),
        cluster: config.cluster.id(),
    };
    Log::open(disk, owner, node::random::nonzero()).map_err(|source| BuildError::Log {
        folder: config.folder().display().to_string(),
        source,
    })
}

/// The number of an origin with an empty folder.
fn number(config: &Config) -> u64 {
    config.number().map_or(1, |number| number.0.get())
}

const fn times(cluster: &Cluster) -> Times {
    Times {
        heartbeat: cluster.heartbeat,
        election: cluster.election,
        edge_lease: cluster.edge_lease,
        disk: cluster.disk_patience,
        snapshot_entries: cluster.snapshot_entries,
        rejoin: cluster.rejoin_after,
    }
}

/// The address at which other origins reach this one: as configured, else that of the founder with
/// its number, else where it listens. Empty if none is known.
fn advertised(
    config: &Config,
    founders: &BTreeMap<NodeId, Address>,
    listens: Option<SocketAddr>,
) -> String {
    let number = number(config);
    let configured = config.cluster.advertise.clone();
    let founder = || {
        let mut founders = founders.iter();
        let founder = founders.find(|(id, _)| id.0.get() == number);
        founder.map(|(_, address)| address.to_string())
    };
    let listens = listens.filter(|addr| !addr.ip().is_unspecified());
    configured
        .or_else(founder)
        .or_else(|| listens.map(|addr| addr.to_string()))
        .unwrap_or_default()
}

/// Loaded configurations are valid. One that a program has built may not be.
fn wrong(invalid: node::config::Invalid) -> BuildError {
    let node::config::Invalid {
        key,
        value,
        expected,
    } = invalid;
    BuildError::Config {
        what: format!("`{key}` is {value}, expected {expected}"),
    }
}
