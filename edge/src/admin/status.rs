//! The state of a running edge: for operators, metrics and origins.
//!
//! Shards are asked for their part by a [`Query`].

mod broadcasts;
mod decisions;
mod reported;

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use api::response::{Done, EdgeStatus, NodeDetails, OriginLink, Traces};
use api::routes::TraceFrames;
use api::{ApiReply, Error, KeyChange, Route as _};
use fabric::v1::Load;
use model::{EdgeId, StreamKey};
use node::metrics::{About, Metrics, Named, PerStream};
use node::shutdown::Drain;
use node_admin::{Admin, Api};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::MissedTickBehavior;

pub(crate) use self::broadcasts::Broadcasts;
pub(crate) use self::decisions::ToOrigin;
pub(crate) use self::reported::Reported;
use edge_access::Gate;
use edge_cluster::origins::Origins;
use edge_cluster::peers::{self, GroupCounts};
use edge_cluster::streams::Reachable;
use edge_config::limits::TRACE_TIMEOUT;
use edge_http::Web;
use edge_ingest::Ingests;
use edge_jobs::exchange::Exchanges;
use edge_jobs::worker::Running;
use edge_observe::metrics::{EdgeMetrics, Share, Totals};
use edge_observe::trace::Request;
use edge_runtime::mailbox::Shards;
use edge_session::shard::Query;
use edge_transport::permits::Permits;

/// Answers questions about a running edge. Clones are the same.
#[derive(Clone)]
pub(crate) struct Status {
    shards: Arc<Shards<Query>>,
    /// Has clients, too.
    web: Web,
    permits: Permits,
    origins: watch::Receiver<Reachable>,
    known: Origins,
    gate: Gate,
    ingests: Ingests,
    /// Requests of operators that an origin answers.
    to_origins: mpsc::Sender<ToOrigin>,
    groups: Arc<GroupCounts>,
    exchanges: Exchanges,
    jobs: Running,
    /// The newest entry of the Raft log whose keys and bans this edge has carried out.
    pub(super) enforced: watch::Sender<u64>,
}

/// How often the load is measured for the edge's reports.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

impl Status {
    pub(crate) fn new(
        (shards, web): (Shards<Query>, Web),
        permits: Permits,
        origins: watch::Receiver<Reachable>,
        (gate, ingests): (Gate, Ingests),
        to_origins: mpsc::Sender<ToOrigin>,
    ) -> Self {
        let shards = Arc::new(shards);
        Self {
            shards,
            web,
            permits,
            origins,
            known: Origins::default(),
            gate,
            ingests,
            to_origins,
            groups: Arc::default(),
            exchanges: Exchanges::default(),
            jobs: Running::default(),
            enforced: watch::Sender::default(),
        }
    }

    /// Also shows the origins that have no link.
    pub(crate) fn with_origins(mut self, known: Origins) -> Self {
        self.known = known;
        self
    }

    /// Shows these groups, too.
    pub(crate) fn with_groups(mut self, peers: &peers::Handle) -> Self {
        self.groups = peers.groups().clone();
        self
    }

    /// Shows these exchanges with groups and these jobs, too.
    pub(crate) fn with_jobs(mut self, exchanges: Exchanges, jobs: Running) -> Self {
        (self.exchanges, self.jobs) = (exchanges, jobs);
        self
    }

    /// Asks every shard. One that has ended does not reply.
    fn ask<T>(&self, query: impl Fn(oneshot::Sender<T>) -> Query) -> Vec<oneshot::Receiver<T>> {
        let mut replies = Vec::new();
        self.shards.send_each(|| {
            let (sender, reply) = oneshot::channel();
            replies.push(reply);
            query(sender)
        });
        replies
    }

    /// The totals, and how many clients play each stream.
    async fn totals(&self) -> (Totals, HashMap<StreamKey, Share>) {
        let mut totals = Totals {
            published: self.ingests.count(),
            ..Totals::default()
        };
        // Several shards may watch the same stream.
        let mut watched = HashMap::<_, Share>::new();
        for reply in self.ask(Query::Report) {
            let report = reply.await.unwrap_or_default();
            totals.published += report.published;
            totals.backlog += report.backlog;
            totals.handshakes += report.handshakes;
            for (key, viewers) in report.audience {
                totals.viewers += Share::whole(viewers);
                *watched.entry(key).or_default() += Share::whole(viewers);
            }
        }
        for (key, viewers) in self.web.audience() {
            totals.viewers += viewers;
            *watched.entry(key).or_default() += viewers;
        }
        totals.watched = watched.len();
        (totals, watched)
    }

    async fn load(&self) -> Load {
        let (totals, _) = self.totals().await;
        Load {
            connections: self.permits.held() as u64,
            viewers: totals.viewers.rounded(),
            published: totals.published as u64,
            watched: totals.watched as u64,
        }
    }

    /// Keeps the reported load up to date.
    pub(crate) async fn report_load(self, load: watch::Sender<Load>) {
        let mut due = tokio::time::interval(REPORT_INTERVAL);
        due.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            due.tick().await;
            load.send_replace(self.load().await);
        }
    }

    /// Updates the metrics at every scrape.
    pub(crate) fn watch(&self, metrics: &Metrics, edge_metrics: EdgeMetrics) {
        let status = self.clone();
        metrics.on_scrape(move || {
            let (status, edge_metrics) = (status.clone(), edge_metrics.clone());
            async move {
                edge_metrics.set_origins(status.origins.borrow().len());
                edge_metrics.set_totals(&status.totals().await.0);
            }
        });
    }

    /// Updates the metrics of single streams at every scrape, if they are enabled.
    pub(crate) fn watch_streams(&self, metrics: &Metrics, settings: node::metrics::Settings) {
        let about = [About {
            name: "selvage_stream_viewers",
            help: "Clients of this edge that play the stream. Needs `metrics.streams`.",
            grows: false,
        }];
        let Some(streams) = PerStream::new(metrics, settings, about).map(Arc::new) else {
            return;
        };
        let status = self.clone();
        metrics.on_scrape(move || {
            let (streams, status) = (Arc::clone(&streams), status.clone());
            async move {
                let mut present = BTreeMap::new();
                for (key, viewers) in status.totals().await.1 {
                    let named = Named {
                        vhost: key.at.vhost.to_string(),
                        app: key.at.app.to_string(),
                        instance: key.at.instance.to_string(),
                        stream: key.name.to_string(),
                    };
                    present.insert(named, [viewers.rounded()]);
                }
                streams.show(&present);
            }
        });
    }
}

/// What operators can ask and do. The listener for them is bound before the edge runs.
#[derive(Clone)]
pub(crate) struct Operators {
    id: EdgeId,
    drain: Drain,
    status: Arc<OnceLock<Status>>,
}

impl Operators {
    pub(crate) fn new(id: EdgeId, drain: Drain) -> Self {
        let status = Arc::default();
        Self { id, drain, status }
    }

    /// The edge runs.
    pub(crate) fn start(&self, status: Status) {
        // This is called once.
        let _ = self.status.set(status);
    }

    /// The operators' interface.
    pub(crate) fn admin(&self, api: Api) -> Admin {
        let (status, clients, traces) = (self.clone(), self.clone(), self.clone());
        Admin {
            node: self.id.to_string(),
            api,
            drain: self.drain.clone(),
            viewers: None,
            left: Arc::new(move || {
                let status = clients.status.get();
                status.map_or(0, |it| it.permits.held() + it.jobs.lasting().len())
            }),
            status: Arc::new(move || {
                let status = status.clone();
                Box::pin(async move { status.describe().await })
            }),
            trace: Some(Arc::new(move |stream, frames| {
                let traces = traces.clone();
                Box::pin(async move {
                    let traced = traces.trace(stream, frames).await;
                    traced.map_or_else(ApiReply::from, TraceFrames::reply)
                })
            })),
        }
    }

    fn running(&self) -> Result<&Status, Error> {
        self.status
            .get()
            .ok_or_else(|| Error::Unavailable("this edge starts".into()))
    }

    async fn describe(&self) -> Result<NodeDetails, String> {
        let status = self.status.get().ok_or("this edge starts")?;
        let load = status.load().await;
        let links = status
            .known
            .known()
            .into_iter()
            .map(|(name, is_linked)| OriginLink {
                name,
                link: if is_linked { "up" } else { "down" },
            });
        Ok(NodeDetails::Edge(EdgeStatus {
            draining: self.drain.is_draining(),
            connections: load.connections,
            viewers: load.viewers,
            published: load.published,
            watched: load.watched,
            groups: status.groups.groups.load(Ordering::Relaxed),
            members: status.groups.members.load(Ordering::Relaxed),
            origins: links.collect(),
            exchanges: status.exchanges.describe(),
            jobs: status.jobs.describe(),
            tracks_not_in_hls: status.ingests.describe_uncarried(),
        }))
    }

    /// Answers `POST /kicks` for an address, a stream or a key.
    pub(super) async fn kick(&self, whom: &str, seconds: u64) -> ApiReply {
        let reply = async {
            self.running()?
                .ban(whom, Duration::from_secs(seconds))
                .await
        };
        reply.await.unwrap_or_else(ApiReply::from)
    }

    /// Issues, rotates or revokes a key.
    pub(super) async fn change_key(&self, change: KeyChange) -> ApiReply {
        let response = async {
            let revokes = matches!(change, KeyChange::Revoke(_));
            let prepared = change.prepare(node::admin::new_key)?;
            let unconfirmed = self.running()?.ask_origin(prepared.change).await?;
            // The response to any other change has the only copy of a secret.
            if revokes {
                api::live::check_confirmed(&unconfirmed)?;
            }
            Ok::<_, Error>(
                prepared
                    .issued
                    .map_or_else(|| ApiReply::ok(Done {}), ApiReply::ok),
            )
        };
        response.await.unwrap_or_else(ApiReply::from)
    }

    /// Traces the next key frames of a stream. Returns the IDs of their traces.
    async fn trace(&self, stream: String, frames: u32) -> Result<Traces, Error> {
        if !node::telemetry::is_traced() {
            let why =
                "this edge exports no traces: set trace.endpoint, or OTEL_EXPORTER_OTLP_ENDPOINT";
            return Err(Error::Refused(why.into()));
        }
        let (sender, mut ids) = mpsc::unbounded_channel();
        let stream: Arc<str> = stream.into();
        let replies = self.status.get().map_or_else(Vec::new, |status| {
            let request = Request {
                frames,
                reply: sender.clone(),
            };
            let mut replies = status.ask(|reply| Query::Trace {
                stream: stream.clone(),
                request: request.clone(),
                reply,
            });
            replies.extend(status.ingests.trace(&stream, &request));
            replies
        });
        drop(sender);
        let mut is_accepted = false;
        for reply in replies {
            is_accepted |= reply.await.unwrap_or_default();
        }
        if !is_accepted {
            let why = format!(
                "{stream} is not published at {}, or too many ask for it; selvage status at an \
                 origin says where each stream is published",
                self.id
            );
            return Err(Error::NotFound(why));
        }
        let mut traces = Vec::new();
        let all = async {
            while let Some(trace) = ids.recv().await {
                traces.push(trace);
                if traces.len() >= frames as usize {
                    return;
                }
            }
        };
        // After the timeout, the traces so far are returned.
        let in_time = tokio::time::timeout(TRACE_TIMEOUT, all).await;
        if traces.is_empty() {
            let why = match in_time {
                Ok(()) => format!("the publisher of {stream} has left"),
                Err(_) => format!("no key frame of {stream} in {TRACE_TIMEOUT:?}"),
            };
            return Err(Error::Unavailable(why));
        }
        let stream = stream.to_string();
        Ok(Traces { stream, traces })
    }
}
