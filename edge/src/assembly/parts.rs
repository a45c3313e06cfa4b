//! The threads and tasks of a running edge.

use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use model::EdgeId;
use node::config::Secret;
use node::health::{Condition, Health};
use node::metrics::Metrics;
use node::resolve::Addresses;
use node::shutdown::Drain;
use node::task::{Boxed, boxed};
use node_reporter::Reporter;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tracing::warn;

use super::BuildError;
use super::sockets::Udp;
use crate::admin::settings::Follower;
use crate::admin::status::{Broadcasts, Reported, Status};
use edge_access::Gate;
use edge_cluster::apps::{self, Apps};
use edge_cluster::link::{LinkSetup, name_check};
use edge_cluster::origins::{Origins, Problems};
use edge_cluster::peers::{self, Peers};
use edge_cluster::replica;
use edge_cluster::streams::{self, Reachable};
use edge_config::Config;
use edge_egress::Recordings;
use edge_egress::viewers;
use edge_http::Routes;
use edge_http::Web;
use edge_ingest::{self as ingest, Ingests};
use edge_observe::metrics::EdgeMetrics;
use edge_observe::trace;
use edge_runtime::mailbox::Shards;
use edge_runtime::rates::AddressRate;
use edge_session::context;
use edge_session::shard::{self, Inbox, ShardHandle, ToShard};
use edge_session::srt;
use edge_transport::PagePipe;
use edge_transport::permits::Permits;
use edge_transport::rtmfp::{self, Forwarding};
use edge_transport::udp::Port;

/// How long shards may take to close their clients.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// How long the replica may take to send its last messages.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(1);

/// How long it takes to ask a publisher whether it is alive, without its time to answer.
const CHALLENGE_TIME: Duration = Duration::from_secs(1);

/// Requests of operators that wait for an origin.
const REQUESTS_AHEAD: usize = 64;

/// What the parts are made of.
pub(super) struct Setup {
    pub(super) id: EdgeId,
    pub(super) config: Config,
    pub(super) problems: node::problems::Problems,
    pub(super) gate: Gate,
    /// Streams over HTTP, if they are served.
    pub(super) http: Option<Routes>,
    pub(super) site: fabric::v1::EdgeSite,
    pub(super) web: Web,
    pub(super) broadcasts: Broadcasts,
    pub(super) metrics: Metrics,
    pub(super) client: node::origins::Client,
    pub(super) health: Health,
    pub(super) addresses: watch::Receiver<Addresses>,
    pub(super) origins: Origins,
    pub(super) streams: (streams::Handle, mpsc::UnboundedReceiver<streams::Message>),
    pub(super) apps: (Apps, apps::Inbox),
    pub(super) udp: Udp,
    pub(super) srt_passphrase: Option<::srt::Passphrase>,
    /// See [`context::Settings::pass`].
    pub(super) pass: Arc<Secret>,
    /// See [`context::Settings::door`].
    pub(super) door: Option<SocketAddr>,
}

/// The parts of a running edge.
pub(super) struct Parts {
    pub(super) seed: u64,
    pub(super) permits: Permits,
    pub(super) metrics: EdgeMetrics,
    pub(super) status: Status,
    pub(super) shards: Vec<ShardHandle>,
    pub(super) apps: Apps,
    pub(super) ingests: Ingests,
    threads: Threads,
    streams: streams::Handle,
    /// Keeps the task running without RTMFP too: the origins know by its connections which edges run.
    peers: peers::Handle,
    replica: tokio::task::JoinHandle<()>,
    tasks: JoinSet<()>,
    /// The reporter's task, which ends last, and the signal for its last report.
    reporting: (JoinSet<()>, Drain),
}

/// The shards' threads.
struct Threads {
    threads: Vec<JoinHandle<()>>,
    /// Closed when all have ended.
    alive: mpsc::Receiver<()>,
}

impl Parts {
    /// Starts everything but the listeners for TCP.
    pub(super) fn start(setup: Setup) -> Result<Self, BuildError> {
        let Setup {
            id,
            config,
            problems,
            gate,
            http,
            site,
            web,
            broadcasts,
            metrics,
            client,
            health,
            addresses,
            origins,
            streams: (streams, streams_inbox),
            apps: (apps, apps_inbox),
            udp,
            srt_passphrase,
            pass,
            door,
        } = setup;
        // Seeds handshakes and session IDs, which are not secret.
        let seed = node::random::nonzero();
        let count = config.shard_count();
        let (tunnels, chats) = (web.tunnels.clone(), web.chats.clone());
        let (shards, inboxes): (Vec<_>, Vec<_>) = (0..count).map(shard::channel).unzip();
        // The runtime of each shard opens five descriptors of its own, and its viewers a `PageFile`.
        let own = count * (6 + PagePipe::DESCRIPTORS_PER_THREAD) + PagePipe::open_max();
        // Where the process may open few files, most of them stay for viewers.
        let reserve = (config.limits.encoder_reserve).min(node::descriptors::allowed() / 8);
        let sockets = node::descriptors::for_clients(config.limits.connections, own + reserve);
        let permits = Permits::new(
            config.limits.connections,
            (
                config.limits.connections_per_address,
                AddressRate::new(config.limits.connections_per_second),
            ),
            sockets,
        )
        .with_reserve(reserve)
        .with_proxies(config.trusted_proxies().unwrap_or_default());
        let edge_metrics = EdgeMetrics::new(&metrics);
        permits.report_to(edge_metrics.clone());
        let ingest = ingest_setup(&id, &config, &streams, &gate, problems.clone());
        let ingests = Ingests::new(ingest.clone(), count, edge_metrics.frames());
        let (replica, replica_inbox) = replica::channel();
        let places = gate.places().clone();
        places.connect(replica.downgrade());
        chats.connect(replica.downgrade(), count);
        let (peers, peers_inbox) = peers::channel();

        let rtmfp = if udp.rtmfp.is_none() {
            None
        } else {
            let forwarding = Forwarding::new(shards.iter().cloned().collect(), count);
            let shared = rtmfp::Shared::new(
                seed,
                &config,
                permits.clone(),
                gate.budget().clone(),
                edge_metrics.clone(),
                peers.clone(),
                forwarding,
            );
            Some(shared.map_err(BuildError::Rtmfp)?)
        };
        let srt = udp.srt.map(|_| {
            srt::Shared::new(
                &config,
                srt_passphrase,
                permits.clone(),
                web.readers.clone(),
                &problems,
            )
        });
        let (ice, strays) = edge_transport::ice::Ice::new();
        let (sessions, senders) = (web.webrtc.clone(), web.senders.clone());
        let webrtc = sessions.as_ref().map(|sessions| {
            let shards = shards.clone();
            sessions.connect(move |arrival| {
                if let Some(shard) = shards.iter().min_by_key(|it| it.clients()) {
                    shard.send_control(ToShard::Offer(Box::new(arrival)));
                }
            });
            let readers = web.webrtc_readers.clone();
            edge_session::webrtc::Shared::new(
                &config,
                ice,
                permits.clone(),
                readers,
                &ingest.problems,
            )
        });
        let (load, reported) = watch::channel(fabric::v1::Load::default());
        let link = LinkSetup {
            edge: id.clone(),
            incarnation: seed,
            client,
            origins,
        };
        let threads = Threads::start(
            inboxes,
            &shard::Setup {
                clients: client_settings(
                    &config,
                    Services {
                        gate: gate.clone(),
                        ingest,
                        http,
                        recordings: web.recordings.clone(),
                    },
                    seed,
                    pass,
                    door,
                    link.origins.following(),
                ),
                viewers: viewers::Settings {
                    coalesce: config.play.coalesce,
                    streams_max: config.limits.streams.div_ceil(count),
                    edge: id.to_string(),
                    shard: 0,
                },
                streams: streams.clone(),
                replica: replica.clone(),
                apps: apps.clone(),
                metrics: edge_metrics.clone(),
                rtmfp,
                srt,
                webrtc,
                count,
            },
            udp.ports,
        )?;

        let mut tasks = JoinSet::new();
        let (reachable, origins) = watch::channel(Reachable::new());
        let (to_origins, requests) = mpsc::channel(REQUESTS_AHEAD);
        let status = Status::new(
            (shards.iter().cloned().collect(), web),
            permits.clone(),
            origins.clone(),
            (gate.clone(), ingests.clone()),
            to_origins,
        )
        .with_origins(link.origins.clone())
        .with_groups(&peers);
        status.watch(&metrics, edge_metrics.clone());
        status.watch_streams(&metrics, config.metrics);
        tasks.spawn(node::task::boxed(status.clone().report_load(load)));
        let condition = health.condition("an origin is reachable");
        let watching = watch_origins(origins, link.origins.problems(), condition, streams.clone());
        tasks.spawn(node::task::boxed(watching));

        let condition = health.condition("no other edge has its name");
        let (addresses, check) = name_check::once_free(link.clone(), addresses, condition);
        tasks.spawn(node::task::boxed(check));

        let settings = Follower::new(link.clone(), gate.clone(), status.clone(), requests);
        tasks.spawn(node::task::boxed(settings.run(addresses.clone())));

        let others = sessions.as_ref().map(edge_http::Sessions::serve_others);
        tasks.spawn(node::task::boxed(tunnels.run(
            link.clone(),
            addresses.clone(),
            others,
        )));
        if let Some(sessions) = sessions {
            tasks.spawn(node::task::boxed(sessions.take_over(senders, strays)));
        }

        let reported = Reported {
            id: id.clone(),
            site,
            load: reported,
            status: status.clone(),
            broadcasts,
            metrics: metrics.clone(),
            edge_metrics: edge_metrics.clone(),
        };
        let mut reporting = (JoinSet::new(), Drain::new());
        let lists = link
            .origins
            .for_reports(link.client.clone(), addresses.clone());
        let reporter = Reporter::new(problems, reported);
        reporting.0.spawn(reporter.run(lists, reporting.1.clone()));

        let clients = shards.iter().cloned().collect();
        let scripts = gate.clone();
        let apps_task = apps::Task::new(
            apps_inbox,
            link.clone(),
            addresses.clone(),
            clients,
            apps::Hooks {
                connector: Arc::new(move || tunnels.enter_ours()),
                publisher: ingest::scripts::Publishers {
                    ingests: ingests.clone(),
                    permits: permits.clone(),
                    account: gate.budget().account(node::budget::Payer::Operator),
                    streams_max: config.limits.streams,
                }
                .into_hook(),
            },
            Box::new(move |names| scripts.learn_scripts(names)),
        );
        tasks.spawn(node::task::boxed(apps_task.run()));

        let rules = gate.clone();
        let is_restricted = Box::new(move || rules.restricts_peers());
        let peers_task = Peers::new(
            (config.rtmfp.clone(), is_restricted),
            peers_inbox,
            shards.iter().cloned().collect(),
            link.clone(),
            addresses.clone(),
        );
        peers_task.watch(&metrics);
        tasks.spawn(node::task::boxed(peers_task.run()));

        let (events, log) = mpsc::unbounded_channel();
        let mut ledger = ledger::replica::Setup::new(id, seed);
        ledger.born = born();
        ledger.write_wait = config.objects.write_wait;
        ledger.linger = config.objects.linger;
        let replica_task = replica::Task::new(
            ledger,
            replica_inbox,
            link.clone(),
            addresses.clone(),
            replica::Receivers {
                clients: Shards::from_iter(shards.iter().cloned()).with(chats),
                streams: events,
                places: Box::new(move |event| places.handle(event)),
            },
        );
        let streams_task = streams::Task::new(
            &streams,
            relay::placement::Settings {
                linger: config.play.linger,
                interrupted: config.play.interrupted,
                republish: config.play.republish_wait,
                join: config.play.join_age,
            },
            link,
            streams::Sources {
                inbox: streams_inbox,
                log,
                addresses,
            },
            replica,
            Arc::new(Shards::from_iter(shards.iter().cloned()).with(ingests.clone())),
            reachable,
        );
        tasks.spawn(node::task::boxed(streams_task.run()));
        Ok(Self {
            seed,
            permits,
            metrics: edge_metrics,
            status,
            shards,
            apps,
            ingests,
            threads,
            streams,
            peers,
            replica: node::task::spawn(replica_task.run()),
            tasks,
            reporting,
        })
    }

    /// Closes all clients, and ends everything but the reporter. The result sends the last report.
    pub(super) async fn end(mut self) -> Boxed<'static, ()> {
        self.streams.hand_over().await;
        for shard in &self.shards {
            shard.send_control(ToShard::Close);
        }
        self.threads.end().await;
        // The log must learn that the clients are gone. If it does not, the edge's lease expires.
        drop(self.peers);
        self.streams.end().await;
        let _ = tokio::time::timeout(REPLICA_TIMEOUT, self.replica).await;
        self.tasks.shutdown().await;
        let (mut reporter, stop) = self.reporting;
        boxed(async move {
            stop.start();
            reporter.join_next().await;
        })
    }
}

impl Threads {
    fn start(
        inboxes: Vec<Inbox>,
        setup: &shard::Setup,
        ports: Vec<Vec<Port>>,
    ) -> Result<Self, BuildError> {
        let mut threads = Vec::with_capacity(inboxes.len());
        let (sender, alive) = mpsc::channel(1);
        for (inbox, ports) in inboxes.into_iter().zip(ports) {
            let thread = shard::start(inbox, setup.clone(), ports, sender.clone());
            threads.push(thread.map_err(BuildError::Shard)?);
        }
        Ok(Self { threads, alive })
    }

    /// Waits until the threads have ended. One that does not end in time is left behind, so that the process
    /// can end.
    async fn end(&mut self) {
        let ended = tokio::time::timeout(CLOSE_TIMEOUT, self.alive.recv()).await;
        if ended.is_err() {
            warn!("timed out closing client connections");
        }
        let ended = self.threads.extract_if(.., |thread| thread.is_finished());
        if ended.filter_map(|thread| thread.join().err()).count() > 0 {
            warn!("a shard panicked");
        }
    }
}

/// The services that all client sessions of an edge share.
struct Services {
    gate: Gate,
    ingest: ingest::Setup,
    http: Option<Routes>,
    recordings: Recordings,
}

fn client_settings(
    config: &Config,
    services: Services,
    seed: u64,
    pass: Arc<Secret>,
    door: Option<SocketAddr>,
    following: &edge_cluster::origins::Following,
) -> context::Settings {
    let Services {
        gate,
        ingest,
        http,
        recordings,
    } = services;
    let mut session = session::ServerSetup::new(seed);
    session.connect_timeout = config.limits.connect_time;
    session.traceparent = config.trace.clients;
    context::Settings {
        join_age: config.play.join_age,
        // It was validated.
        live_only: config.live_only().unwrap_or_default().into(),
        chunk_size: config.play.chunk_size,
        ingest,
        publications_max: config.limits.streams.div_ceil(config.shard_count()),
        objects: Arc::new(config.objects.clone()),
        gate,
        recordings,
        http,
        rtmpe: config.listen.rtmpe,
        developer_key: config.rtmfp.developer_key.clone().map(Arc::new),
        pass,
        door,
        session,
        log: following.header(),
        trace_clients: config.trace.clients,
    }
}

fn ingest_setup(
    id: &EdgeId,
    config: &Config,
    streams: &streams::Handle,
    gate: &Gate,
    problems: node::problems::Problems,
) -> ingest::Setup {
    ingest::Setup {
        gate: gate.clone(),
        problems,
        streams: streams.clone(),
        publisher: relay::publisher::Settings {
            keep: config.publish.keep,
            // The current publisher may have to be asked first.
            wait: config
                .publish
                .wait
                .max(config.publish.timeout + CHALLENGE_TIME),
            timeout: config.publish.timeout,
            return_after: config.publish.return_after,
            coalesce: config.publish.coalesce.time(),
        },
        trace: trace::Settings {
            edge: id.clone(),
            every: config.trace.frames,
        },
        uncarried: ingest::UncarriedTracks::default(),
    }
}

/// Keeps a condition of readiness up to date, and the reason that players are given.
async fn watch_origins(
    mut reachable: watch::Receiver<Reachable>,
    mut problems: watch::Receiver<Problems>,
    condition: Condition,
    streams: streams::Handle,
) {
    let mut was_linked = false;
    loop {
        let is_linked = !reachable.borrow_and_update().is_empty();
        let causes: Vec<String> = {
            let problems = problems.borrow_and_update();
            problems
                .iter()
                .map(|(at, why)| format!("{at}: {why}"))
                .collect()
        };
        match (is_linked, causes.is_empty()) {
            (true, _) => condition.hold(),
            (false, true) => condition.break_with("no origin answers"),
            (false, false) => {
                condition.break_with(format!("no origin answers [{}]", causes.join("; ")));
            }
        }
        was_linked |= is_linked;
        streams.set_cut_off(was_linked && !is_linked);
        tokio::select! {
            changed = reachable.changed() => if changed.is_err() {
                return;
            },
            Ok(()) = problems.changed() => {}
        }
    }
}

/// When this process began, in seconds since 1970.
fn born() -> u32 {
    u32::try_from(node::clock::since_1970().as_secs()).unwrap_or(u32::MAX)
}
