//! Answers to origins that ask about the clients of this edge, for operators.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fabric::v1::session_question::Wanted;
use fabric::v1::{EdgeAnswer, EdgeQuestion, EdgeSite, InstanceFigures, Machine, SessionAnswer};
use futures_util::future::OptionFuture;
use model::{AppInstance, EdgeId};
use node::metrics::Metrics;
use tokio::time::timeout;

use super::{Query, Status};
use edge_cluster::apps;
use edge_config::limits::INSTANCES_LISTED_BYTES;
use edge_observe::metrics::EdgeMetrics;
use edge_observe::tally::Counts;
use edge_session::client::{ClientsReport, millis};

/// How long an answer waits for the effect of a kick or a ban. The origin waits 3 s for the answer.
const EFFECT_TIMEOUT: Duration = Duration::from_millis(2_500);

/// How often a kicked session is looked for.
const CLOSED_CHECK: Duration = Duration::from_millis(10);

/// Answers origins. Clones are the same.
#[derive(Clone)]
pub(crate) struct Witness {
    pub(crate) id: EdgeId,
    pub(crate) site: EdgeSite,
    pub(crate) status: Status,
    pub(crate) metrics: Metrics,
    pub(crate) edge_metrics: EdgeMetrics,
}

impl Witness {
    /// This witness as a callback.
    pub(crate) fn into_answers(self) -> apps::Witness {
        Arc::new(move |question| {
            let witness = self.clone();
            Box::pin(async move { witness.answer(question).await })
        })
    }

    async fn sessions(&self, wanted: &Wanted) -> SessionAnswer {
        let (gate, id) = (&self.status.gate, self.id.as_str());
        let mut is_late = false;
        let sessions = match wanted {
            Wanted::Summary(_) => {
                let (bytes_received, bytes_sent) = self.edge_metrics.traffic();
                let site = Some(EdgeSite {
                    bytes_received,
                    bytes_sent,
                    ..self.site.clone()
                });
                return SessionAnswer {
                    site,
                    ..gate.sessions().summary(&self.status.web.hls_viewers())
                };
            }
            Wanted::Page(page) => gate.sessions().page(id, page),
            Wanted::Close(client) if client.after_edge == id => {
                let kicked = gate.kick_session(client.after);
                // No shard reviews the grant of a job.
                let is_job =
                    |protocol: &str| [api::live::PULL, api::live::FALLBACK].contains(&protocol);
                if let Some(job) = kicked.as_ref().filter(|it| is_job(&it.protocol)) {
                    self.status.ingests.kick(&job.stream);
                }
                let ended = async {
                    while gate.sessions().has(client.after) {
                        tokio::time::sleep(CLOSED_CHECK).await;
                    }
                };
                is_late = timeout(EFFECT_TIMEOUT, ended).await.is_err();
                kicked.into_iter().collect()
            }
            Wanted::Enforced(entry) => {
                let mut enforced = self.status.enforced.subscribe();
                is_late = timeout(EFFECT_TIMEOUT, enforced.wait_for(|it| it >= entry))
                    .await
                    .is_err();
                Vec::new()
            }
            Wanted::Close(_) => Vec::new(),
        };
        SessionAnswer {
            sessions,
            is_late,
            ..SessionAnswer::default()
        }
    }

    /// Answers a question, and does what it asks for.
    pub(crate) async fn answer(&self, question: EdgeQuestion) -> EdgeAnswer {
        if let Some(sessions) = question.sessions {
            return EdgeAnswer {
                sessions: OptionFuture::from(sessions.wanted.as_ref().map(|it| self.sessions(it)))
                    .await,
                ..EdgeAnswer::default()
            };
        }
        let metrics = match question.metrics {
            true => self.metrics.brief().await,
            false => String::new(),
        };
        let mut report = ClientsReport::default();
        // Before the clients: one that leaves meanwhile is counted later, and not twice.
        let mut counted: BTreeMap<AppInstance, Counts> =
            self.edge_metrics.tally().read().into_iter().collect();
        let question = Arc::new(question);
        let replies = self.status.ask(|reply| Query::Clients {
            question: question.clone(),
            reply,
        });
        for reply in replies {
            report.add(reply.await.unwrap_or_default());
        }
        for (at, traffic) in report.traffic {
            if let Some(counts) = counted.get_mut(&at) {
                counts.traffic += traffic;
            }
        }
        EdgeAnswer {
            meant: report.meant,
            clients: report.listed,
            instances: instances(counted),
            metrics,
            machine: Some(machine()),
            ..EdgeAnswer::default()
        }
    }
}

/// The instances with the most clients, as many as fit.
fn instances(counted: BTreeMap<AppInstance, Counts>) -> Vec<InstanceFigures> {
    let mut counted: Vec<_> = counted.into_iter().collect();
    counted.sort_by_key(|(_, counts)| std::cmp::Reverse(counts.accepted - counts.left));
    let mut bytes = 0;
    let fits = |(at, _): &&(AppInstance, Counts)| {
        bytes += 100 + at.app.as_str().len() + at.instance.as_str().len();
        bytes <= INSTANCES_LISTED_BYTES
    };
    counted.iter().take_while(fits).map(figures).collect()
}

fn figures((at, counts): &(AppInstance, Counts)) -> InstanceFigures {
    InstanceFigures {
        at: Some(at.into()),
        since_ms: millis(counts.since),
        accepted: counts.accepted,
        rejected: counts.rejected,
        left: counts.left,
        traffic: Some(counts.traffic.into()),
    }
}

/// The machine that this process runs on.
fn machine() -> Machine {
    let node::process::Machine { id, cpus, memory } = node::process::machine();
    Machine {
        id,
        cpus,
        memory,
        pid: std::process::id(),
    }
}
