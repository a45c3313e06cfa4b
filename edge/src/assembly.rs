//! Puts an edge together: binds all listeners first, and serves when it runs.

mod check;
mod flags;
mod parts;
mod sockets;
mod watching;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use access::Verb;
use axum::Router;
use fabric::v1::EdgeSite;
use model::EdgeId;
use node::budget::Budget;
use node::health::{Health, Server};
use node::link::Mutual;
use node::metrics::{Calls, Metrics};
use node::origins::{Client, OriginList};
use node::problems::{LastError, Problems};
use node::reload::Followed;
use node::resolve::{Addresses, Entry};
use node::shutdown::Drain;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tracing::{info, warn};

pub use self::check::check;
pub use self::flags::{Flags, main};
use self::parts::Parts;
use self::sockets::Sockets;
use self::watching::Watched;
use crate::admin::api::Backend;
use crate::admin::status::{Broadcasts, Operators};
use edge_access::{AccessError, Gate};
use edge_cluster::apps::{self, Apps};
use edge_cluster::leases;
use edge_cluster::library::Library;
use edge_cluster::posters::Posters;
use edge_cluster::{origins, streams};
use edge_config::limits::{HTTP_STREAMS_MAX, RECONNECT_SPREAD};
use edge_config::{Config, Exchange, PassphraseError, Unusable, load_exchanges};
use edge_egress::segments::Lives;
use edge_egress::{Readers, Recordings};
use edge_http::{self as http, PlayerLibraries, Senders, UnreadableLibrary, Visits, Web};
use edge_jobs::exchange::{self, Exchanges};
use edge_jobs::reloading::{self, Configured};
use edge_jobs::worker::{Running, Worker};
use edge_jobs::{Context, Failures};
use edge_session::shard::ToShard;
use edge_transport::accept::Acceptor;
use edge_transport::tunnel::Tunnels;

/// How long clients wait for the keys of operators and the names of applications when the edge starts.
const KEYS_PATIENCE: Duration = Duration::from_secs(1);

/// Where origins are.
pub enum Origins {
    /// At the configured addresses.
    Configured,
    /// At these addresses, for example in the same process.
    Given(Vec<Entry>),
}

/// A request to drain once nothing is on air. Clones are the same.
#[derive(Clone, Default)]
pub struct Restart {
    /// The caller starts this.
    pub requested: Drain,
    /// The edge starts this when it drains because of the request.
    pub begun: Drain,
}

/// An edge with its listeners bound.
pub struct Edge {
    /// The edge's name.
    pub id: EdgeId,
    /// Address for RTMP.
    pub rtmp_addr: SocketAddr,
    /// Address for RTMPS.
    pub rtmps_addr: Option<SocketAddr>,
    /// Address for RTMFP.
    pub rtmfp_addr: Option<SocketAddr>,
    /// Address for SRT.
    pub srt_addr: Option<SocketAddr>,
    /// Address for probes and metrics.
    pub http_addr: SocketAddr,
    /// Address for operators.
    pub admin_addr: Option<SocketAddr>,
    /// Set it if no other edge can ever reach the origins. Jobs then need no leases, and connect without the Raft log.
    pub is_only_edge: bool,
    /// Ends the edge between two broadcasts.
    pub restart: Restart,
    config: Config,
    link_tls: Option<Mutual>,
    sockets: Sockets,
    srt_passphrase: Option<srt::Passphrase>,
    http: Server,
    admin: Option<Server>,
    public_admin: Option<Router>,
    operators: Operators,
    health: Health,
    metrics: Metrics,
    client: Client,
    addresses: watch::Receiver<Addresses>,
    origins: origins::Origins,
    gate: Gate,
    budget: Budget,
    web: Web,
    streams: (streams::Handle, mpsc::UnboundedReceiver<streams::Message>),
    apps: (Apps, apps::Inbox),
    exchanges: Vec<Exchange>,
    rules: Vec<jobs::Rule>,
    problems: Problems,
    /// The configuration as its file has it now.
    current: watch::Sender<Arc<Config>>,
}

/// Why an edge could not be built.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    /// A listener could not be bound.
    #[error("cannot listen for {what} on {addr}")]
    Listen {
        /// The protocol.
        what: &'static str,
        /// The address.
        addr: SocketAddr,
        /// The cause.
        source: io::Error,
    },
    /// The listener for operators could not be set up.
    #[error(transparent)]
    Admin(#[from] node::admin::Error),
    /// The certificate or key for RTMPS is unusable.
    #[error("cannot serve rtmps")]
    Tls(#[source] node::tls::Error),
    /// The certificate for links to origins, or the roots of theirs, are unusable.
    #[error("link.tls")]
    LinkTls(#[source] node::tls::Error),
    /// The secret of links is unusable.
    #[error(transparent)]
    LinkSecret(#[from] node::link::SecretError),
    /// The address of an origin is invalid.
    #[error("origins")]
    Origin(#[source] node::link::BadAddress),
    /// The access rules are unusable.
    #[error(transparent)]
    Access(#[from] AccessError),
    /// The folder of the player libraries lacks a file.
    #[error(transparent)]
    PlayerLibraries(#[from] UnreadableLibrary),
    /// The file with the words of the viewers' page is unusable.
    #[error(transparent)]
    Words(#[from] http::BadWords),
    /// No origin is configured.
    #[error("origins: at least one is needed, as host:port, unix:/path or dns:name:port")]
    NoOrigins,
    /// An exchange with a group, or a rule for jobs, is unusable.
    #[error(transparent)]
    Groups(#[from] Unusable),
    /// The edge's name is invalid.
    #[error("id: {0}")]
    Id(model::NameError),
    /// The keys for RTMFP could not be made.
    #[error("cannot serve rtmfp")]
    Rtmfp(#[source] rtmfp::Error),
    /// The passphrase for SRT is unusable.
    #[error(transparent)]
    Passphrase(#[from] PassphraseError),
    /// A shard's thread could not be started.
    #[error("cannot start a shard")]
    Shard(#[source] io::Error),
}

impl Edge {
    /// Binds everything. The edge is not ready once `drain` starts.
    ///
    /// # Errors
    /// Names what could not be bound or read.
    pub fn build(
        config: Config,
        origins: Origins,
        drain: &Drain,
    ) -> node::task::Boxed<'_, Result<Self, BuildError>> {
        Box::pin(Self::bind(config, origins, drain))
    }

    async fn bind(mut config: Config, origins: Origins, drain: &Drain) -> Result<Self, BuildError> {
        config.settle_name();
        let id = EdgeId::new(&config.id).map_err(BuildError::Id)?;
        let entries = entries(&config, origins)?;
        let link_tls = config.link.tls.load().map_err(BuildError::LinkTls)?;
        config.link.check_secret()?;
        let srt_passphrase = config.srt.passphrase()?;
        let sockets = Sockets::bind(&config)?;
        config.settle_public_url(sockets.rtmps.as_ref().map(|(_, addr, _)| addr.port()));
        let health = Health::new(drain.clone());
        let metrics = Metrics::new("edge", &config.id);
        let problems = Problems::of_edge(&config.id, config.problems, &metrics);
        let budget = Budget::of_process(config.limits.memory);
        budget.report(&metrics, &problems);
        let exchanges = load_exchanges(&config.groups)?;
        let rules = config.load_rules()?;
        let streams = streams::channel();
        let apps = apps::channel();
        let gate = Gate::load(
            config.access_rules(),
            config.gate(),
            apps.0.clone(),
            budget.clone(),
        )?;
        let mut routes = health.router().merge(metrics.router());
        let client_tls = link_tls.as_ref().map(|tls| tls.client.clone());
        let (origins, addresses) =
            origins::Origins::follow(entries, &mut config.link, client_tls.clone());
        let readers = Readers::new(&streams.0, config.play.join_age);
        let calls = Calls::made(&metrics).naming(Some(origins.following().header()));
        let client = Client::new(config.link.clone(), client_tls, calls);
        let listed = OriginList::new(client.clone(), addresses.clone());
        let library = Library::new(&listed, gate.leased_settings().clone(), &budget);
        // Both were validated.
        let (proxies, pages) = (config.trusted_proxies(), config.pages());
        let tunnels = Tunnels::default();
        let webrtc = sockets.udp.webrtc.map(|udp| {
            let tcp = [Some(sockets.rtmp.1), sockets.rtmps.as_ref().map(|it| it.1)];
            let ports = tcp.into_iter().flatten().map(|it| it.port()).collect();
            let candidates = http::Candidates::new(&config, udp, ports);
            http::Sessions::new(
                candidates,
                config.http.public_url.as_deref(),
                tunnels.passage(),
            )
        });
        let web = Web {
            webrtc,
            webrtc_readers: Readers::with_publish_times(&streams.0, config.play.join_age),
            gate: gate.clone(),
            senders: Senders::new(
                proxies.unwrap_or_default(),
                pages.unwrap_or(Some(Vec::new())),
                &config.limits,
                budget.clone(),
            ),
            visits: Visits::new(gate.clone(), config.limits.connections_per_address),
            readers,
            segments: Lives::new(streams.0.clone()),
            airs: edge_egress::air::Airs::new(&streams.0),
            crowds: http::Crowds::default(),
            chats: edge_cluster::chats::Chats::new(budget.clone()),
            leaving: Drain::new(),
            recordings: Recordings::new(library, gate.clone()),
            token_fingerprint: config.admin.fingerprint().into(),
            tunnels,
            channels: http::ChannelPages::new(gate.clone(), Posters::new(listed.clone(), &budget)),
            player_libraries: PlayerLibraries::load(config.http.player_libraries.as_deref())?,
            page: http::PageSettings::load(&config.http)?,
        };
        if config.http.streams == Some(true) {
            let streams = http::routes(&web, HTTP_STREAMS_MAX).router;
            routes = routes.merge(http::without_refused(streams, &web));
        }
        let http = Server::bind(config.listen.http, routes)
            .await
            .map_err(|source| BuildError::Listen {
                what: "http",
                addr: config.listen.http,
                source,
            })?;
        let operators = Operators::new(id.clone(), drain.clone());
        let backend = Backend {
            operators: operators.clone(),
            origins: listed,
            problems: problems.clone(),
        };
        let mut interface = operators.admin(backend.into_api());
        let viewers = http::routes(&web, HTTP_STREAMS_MAX).router;
        interface.viewers = Some(http::without_refused(viewers, &web));
        let public_admin = interface.public_routes(&config.admin)?;
        let admin = interface.bind(&config.admin).await?;
        Ok(Self {
            id,
            is_only_edge: false,
            restart: Restart::default(),
            rtmp_addr: sockets.rtmp.1,
            rtmps_addr: sockets.rtmps.as_ref().map(|(_, addr, _)| *addr),
            rtmfp_addr: sockets.udp.rtmfp,
            srt_addr: sockets.udp.srt,
            srt_passphrase,
            http_addr: http.addr(),
            admin_addr: admin.as_ref().map(Server::addr),
            addresses,
            origins,
            sockets,
            http,
            admin,
            public_admin,
            operators,
            health,
            metrics,
            client,
            link_tls,
            current: watch::Sender::new(Arc::new(config.clone())),
            problems,
            config,
            gate,
            budget,
            web,
            streams,
            apps,
            exchanges,
            rules,
        })
    }

    /// Follows the configuration file. Access rules and rules for jobs take effect at once; any other change is a problem.
    pub fn follow(&self, file: Followed<Config>) {
        watching::follow(
            file,
            self.gate.clone(),
            self.current.clone(),
            &self.problems,
        );
    }

    /// The listeners, to print them.
    pub fn listeners(&self) -> Listeners {
        let mut addrs = vec![("rtmp", self.rtmp_addr)];
        addrs.extend(self.rtmps_addr.map(|addr| ("rtmps", addr)));
        addrs.extend(self.rtmfp_addr.map(|addr| ("rtmfp", addr)));
        addrs.extend(self.srt_addr.map(|addr| ("srt", addr)));
        addrs.push(("http", self.http_addr));
        addrs.extend(self.admin_addr.map(|addr| ("admin", addr)));
        Listeners {
            id: self.id.clone(),
            addrs,
        }
    }

    /// The configuration at the start, with the defaults that depend on the bound ports.
    pub const fn config(&self) -> &Config {
        &self.config
    }

    /// The certificate for TLS, if the configuration has a domain. It is empty until the caller fills it.
    pub fn issued_certificate(&self) -> Option<Arc<node::tls::Issued>> {
        self.sockets.issued.clone()
    }

    /// Its problems.
    pub const fn problems(&self) -> &Problems {
        &self.problems
    }

    /// Its metrics.
    pub const fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// The port at which encoders reach RTMPS. `None` with a self-signed certificate, which they refuse.
    #[must_use]
    pub fn public_rtmps_port(&self) -> Option<u16> {
        let bound = self.rtmps_addr.filter(|_| !self.config.tls.self_signed)?;
        Some(self.config.port_of_domain().unwrap_or(bound.port()))
    }

    /// The edge's health, to wait until it is ready.
    pub fn health(&self) -> Health {
        self.health.clone()
    }

    /// Serves until `drain` starts, and then until all clients have disconnected or the grace time is over.
    ///
    /// # Errors
    /// A shard could not be started.
    pub fn run(self, drain: Drain) -> node::task::Boxed<'static, Result<(), BuildError>> {
        Box::pin(self.serve(drain))
    }

    async fn serve(self, drain: Drain) -> Result<(), BuildError> {
        let rtmps_port = self.public_rtmps_port().map_or(0, u32::from);
        let (grace, broadcasts_grace) = (self.config.drain_grace, self.config.publish.drain_grace);
        let networks = self.config.listen.proxy_protocol.networks();
        let Sockets {
            rtmp,
            rtmps,
            identity,
            issued: _,
            udp,
        } = self.sockets;
        let gate = self.gate;
        let is_local = rtmp.1.ip().is_loopback();
        // Connections there are limited already.
        let is_served = self.config.http.streams != Some(false);
        let http = is_served.then(|| {
            let admin = self
                .public_admin
                .map(|it| http::admin_routes(it, &self.web.senders, self.config.admin.require_tls));
            let mut routes = http::routes(&self.web, Semaphore::MAX_PERMITS);
            let all = admin.into_iter().fold(routes.router, Router::merge);
            routes.router = http::without_refused(all, &self.web);
            routes
        });
        let site = EdgeSite {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            rtmp_port: self.rtmp_addr.port().into(),
            rtmps_port,
            srt_port: self.srt_addr.map_or(0, |addr| addr.port().into()),
            public_url: self.config.http.public_url.clone().unwrap_or_default(),
            address: node::address::reachable(self.rtmp_addr).ip().to_string(),
            trace_url: self.config.admin.trace_url.clone().unwrap_or_default(),
            publish_urls: self.config.publish.urls.clone(),
            ..EdgeSite::default()
        };
        let tunnels = self.web.tunnels.clone();
        let pass = exchange::make_pass();
        // A configuration with exchanges has RTMFP.
        let exchanges = self
            .rtmfp_addr
            .map(|server| Exchanges::new(self.exchanges, server, &pass));
        let exchanges = exchanges.unwrap_or_default();
        exchanges.watch(&self.metrics);
        let (streams, settings) = (self.streams.0.for_jobs(), self.config.jobs.clone());
        let readers = Readers::new(&streams, self.config.play.join_age);
        let (running, failures) = (Running::default(), Failures::new(&self.metrics));
        running.watch(&self.metrics);
        let problems = self.problems;
        let following = self.origins.following().clone();
        let broadcasts = Broadcasts::new(gate.clone(), running.clone());
        let watched = Watched {
            broadcasts: broadcasts.clone(),
            following: following.clone(),
            gate: gate.clone(),
            streams: streams.clone(),
            jobs: running.clone(),
            health: self.health.clone(),
            certificates: identity
                .into_iter()
                .chain(self.link_tls.as_ref().map(Mutual::identity))
                .collect(),
        };
        watched.watch(&self.config, &problems);
        let tokens = self.config.admin.watch_tokens(&problems);
        if let Some(tls) = &self.link_tls {
            tls.watch();
        }
        let (name, addresses) = (self.id.to_string(), self.addresses.clone());
        let listed = OriginList::new(self.client.clone(), addresses.clone());
        let leases = leases::start(name.clone(), &listed);
        let (recordings, web_leaving) = (self.web.recordings.clone(), self.web.leaving.clone());
        let posters = self.web.channels.posters();
        let parts = Parts::start(parts::Setup {
            broadcasts: broadcasts.clone(),
            id: self.id,
            problems: problems.clone(),
            config: self.config,
            gate: gate.clone(),
            http,
            site,
            web: self.web,
            metrics: self.metrics,
            client: self.client.clone(),
            health: self.health.clone(),
            addresses: self.addresses,
            origins: self.origins,
            streams: self.streams,
            apps: self.apps,
            udp,
            srt_passphrase: self.srt_passphrase,
            pass,
            door: self.rtmfp_addr.map(exchange::reachable),
        })?;
        let configured = Configured {
            rules: self.rules,
            hosts: settings.hosts.clone(),
        };
        let context = Context {
            problems: problems.clone(),
            settings,
            streams,
            readers,
            ingests: parts.ingests.clone(),
            leases: (!self.is_only_edge).then(|| leases.clone()),
            gate: gate.clone(),
            exchanges: exchanges.clone(),
            failures,
            permits: edge_jobs::Permits::new(self.budget.clone()),
            cursors: edge_jobs::Cursors::default(),
            recordings,
            clips: edge_jobs::Clips::default(),
            posters,
        };
        let worker = Worker::new(name, configured.clone(), context, running.clone());
        let status = parts.status.clone().with_jobs(exchanges, running);
        self.operators.start(status);
        let stop = Drain::new();
        let mut servers = JoinSet::new();
        let health = self.health.clone();
        let ((reloaded, rules), not_loaded) = (watch::channel(configured), LastError::default());
        problems.watch_error(
            problems::Code::ConfigNotApplied,
            "jobs".to_owned(),
            not_loaded.clone(),
        );
        servers.spawn(node::task::boxed(reloading::follow(
            self.current.subscribe(),
            reloaded,
            not_loaded,
        )));
        servers.spawn(node::task::boxed(problems.clone().run()));
        servers.spawn(node::task::boxed(tokens));
        let drains = (drain.clone(), broadcasts.over.clone());
        let working = worker.run(self.client, following, addresses, rules, drains);
        servers.spawn(node::task::boxed(async move {
            // Only then is its name its own.
            health.until_ready().await;
            working.await;
        }));
        serve("probes and metrics", self.http, &stop, &mut servers);
        if let Some(server) = self.admin {
            serve("operators", server, &stop, &mut servers);
        }

        // The gate lets requests wait for the first reports of an origin, but a moment here saves most of them that.
        let known = async { tokio::join!(gate.until_known(), parts.apps.until_known()) };
        let _ = tokio::time::timeout(KEYS_PATIENCE, known).await;
        let mut listeners = JoinSet::new();
        let acceptor = |tls, seed| Acceptor {
            tls,
            permits: parts.permits.clone(),
            budget: self.budget.clone(),
            shards: parts
                .shards
                .iter()
                .map(|it| Arc::new(it.clone()) as _)
                .collect(),
            seed,
            metrics: parts.metrics.clone(),
            // Networks that cannot be parsed admit no clients. The configuration was validated.
            proxies: networks.clone().unwrap_or(Some(Vec::new())),
        };
        let entrance = Mutex::new(acceptor(None, parts.seed.rotate_left(32)));
        tunnels.connect(move |entering| {
            let mut acceptor = entrance.lock();
            acceptor.accept_tunnel(entering)
        });
        listeners.spawn(node::task::boxed(acceptor(None, parts.seed).run(rtmp.0)));
        if let Some((listener, _, tls)) = rtmps {
            listeners.spawn(node::task::boxed(
                acceptor(Some(tls), !parts.seed).run(listener),
            ));
        }
        if !is_local {
            let rules = gate.policy();
            if rules.is_open(Verb::Publish) {
                info!("every client that reaches this edge can publish: access.open is set");
            } else if rules.local_only.contains(&Verb::Publish) && !rules.distrusts_loopback {
                info!(
                    "clients from other machines need a key to publish and write: issue one with selvage key new, or set \
                     access.open"
                );
            }
        }
        self.health.started();

        let restart = async {
            self.restart.requested.draining().await;
            info!("restarting when nothing is on air");
            broadcasts.until_off_air(&problems).await;
            self.restart.begun.start();
        };
        tokio::select! {
            () = drain.draining() => {}
            () = restart => drain.start(),
        }
        problems.leave();
        info!(clients = parts.permits.held(), "draining");
        listeners.shutdown().await;
        let viewers = async {
            drain_clients(&parts, grace).await;
            if let Some(waiting) = broadcasts.waiting() {
                info!(
                    "closing the viewers, and waiting for {}",
                    waiting.describe()
                );
                web_leaving.start();
                for shard in &parts.shards {
                    shard.send_control(ToShard::CloseViewers);
                }
            }
        };
        let publishers = async {
            broadcasts.wait(broadcasts_grace, &drain).await;
            leases.until_released().await;
        };
        // The wait must have begun when the viewers' time ends.
        tokio::join!(biased; publishers, viewers);
        let last_report = parts.end().await;
        stop.start();
        servers.shutdown().await;
        last_report.await;
        gate.told().await;
        Ok(())
    }
}

/// The configured or given origins.
fn entries(config: &Config, origins: Origins) -> Result<Vec<Entry>, BuildError> {
    let entries: Vec<Entry> = match origins {
        Origins::Given(entries) => entries,
        Origins::Configured => config
            .origins
            .iter()
            .map(|text| text.parse())
            .collect::<Result<_, _>>()
            .map_err(BuildError::Origin)?,
    };
    if entries.is_empty() {
        return Err(BuildError::NoOrigins);
    }
    Ok(entries)
}

/// Serves HTTP until `stop` starts.
fn serve(what: &'static str, server: Server, stop: &Drain, servers: &mut JoinSet<()>) {
    let stopped = stop.draining();
    servers.spawn(node::task::boxed(async move {
        if let Err(error) = server.run(stopped).await {
            warn!(%error, "the HTTP listener for {what} failed");
        }
    }));
}

/// Asks clients to connect elsewhere, and waits until they have disconnected or the grace time is over.
async fn drain_clients(parts: &Parts, grace: Duration) {
    let spread = RECONNECT_SPREAD.min(grace / 4);
    for shard in &parts.shards {
        shard.send_control(ToShard::Drain(spread));
    }
    // Not at once: without a load balancer, an HLS player that gives up its connection gets no other one.
    if tokio::time::timeout(grace / 2, parts.permits.idle())
        .await
        .is_ok()
    {
        return;
    }
    for shard in &parts.shards {
        shard.send_control(ToShard::ReleaseHttp);
    }
    let idle = tokio::time::timeout(grace / 2, parts.permits.idle()).await;
    if idle.is_err() {
        let clients = parts.permits.held();
        info!(clients, "grace time is over: closing all connections");
    }
}

/// The bound addresses of an edge, by protocol.
#[derive(Clone, Debug)]
pub struct Listeners {
    id: EdgeId,
    addrs: Vec<(&'static str, SocketAddr)>,
}

impl Listeners {
    /// Prints one line per listener on standard output.
    pub fn announce(&self) {
        for (what, addr) in &self.addrs {
            node::announce::listening(&self.id, what, addr);
        }
    }
}
