//! What this edge reports to origins, and its answers to their questions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fabric::v1::node_question::Kind;
use fabric::v1::{
    ClientsQuestion, EdgeSite, InstanceFigures, Load, NodeActivity, NodeAnswer, NodeQuestion,
    NodeStatistics, NodeSummary,
};
use model::{AppInstance, EdgeId};
use node::metrics::Metrics;
use node::task::{Boxed, boxed};
use node_reporter::{Parts, process_statistics};
use tokio::sync::watch;
use tokio::time::timeout;

use super::{Query, Status};
use edge_config::limits::INSTANCES_LISTED_BYTES;
use edge_observe::metrics::EdgeMetrics;
use edge_observe::tally::Counts;
use edge_session::client::ClientsReport;

/// How long an answer waits for the effect of a kick or a setting.
const EFFECT_TIMEOUT: Duration = reports::ANSWER_TIMEOUT.saturating_sub(Duration::from_millis(500));

/// How often a kicked session is looked for.
const CLOSED_CHECK: Duration = Duration::from_millis(10);

/// The parts of an edge that its report describes.
pub(crate) struct Reported {
    pub(crate) id: EdgeId,
    pub(crate) site: EdgeSite,
    pub(crate) load: watch::Receiver<Load>,
    pub(crate) status: Status,
    pub(crate) broadcasts: super::Broadcasts,
    pub(crate) metrics: Metrics,
    pub(crate) edge_metrics: EdgeMetrics,
}

impl Parts for Reported {
    fn summarize(&self, summary: &mut NodeSummary) {
        summary.load = Some(*self.load.borrow());
        summary.waits_for = self
            .broadcasts
            .waiting()
            .map(|it| it.describe())
            .unwrap_or_default();
        summary.has_crowds = self.status.web.crowds.has_any();
    }

    fn share_beacons(&self, edges: u32) {
        self.status.web.crowds.share(edges);
    }

    fn activity(&self) -> NodeActivity {
        let (bytes_received, bytes_sent) = self.edge_metrics.traffic();
        let site = Some(EdgeSite {
            bytes_received,
            bytes_sent,
            ..self.site.clone()
        });
        let hls = self.status.web.hls_viewers();
        NodeActivity {
            site,
            ..self.status.gate.sessions().summary(&hls)
        }
    }

    fn statistics(&self) -> Boxed<'_, NodeStatistics> {
        boxed(async move {
            let process = process_statistics(&self.metrics).await;
            // Read before the clients, so that a client that leaves meanwhile is counted later, and not twice.
            let mut counted: BTreeMap<AppInstance, Counts> =
                self.edge_metrics.tally().read().into_iter().collect();
            for (at, traffic) in self.clients(ClientsQuestion::default()).await.traffic {
                if let Some(counts) = counted.get_mut(&at) {
                    counts.traffic += traffic;
                }
            }
            NodeStatistics {
                instances: instances(counted),
                ..process
            }
        })
    }

    fn answer(&self, question: NodeQuestion) -> Boxed<'_, Option<NodeAnswer>> {
        boxed(async move {
            let mut answer = NodeAnswer::default();
            match question.kind? {
                Kind::Sessions(page) => {
                    answer.sessions = self.status.gate.sessions().page(self.id.as_str(), &page);
                }
                Kind::CloseSession(number) => answer = self.close(number).await,
                Kind::Confirm(entry) => {
                    let mut enforced = self.status.enforced.subscribe();
                    let confirmed = async {
                        let _ = enforced.wait_for(|applied| *applied >= entry).await;
                        let settings = self.status.gate.leased_settings();
                        settings.until_reviewed(model::LogIndex(entry)).await;
                        self.status.gate.until_reviewed().await;
                    };
                    answer.is_late = timeout(EFFECT_TIMEOUT, confirmed).await.is_err();
                }
                Kind::Clients(question) => {
                    let report = self.clients(question).await;
                    (answer.meant, answer.clients) = (report.meant, report.listed);
                }
            }
            Some(answer)
        })
    }
}

impl Reported {
    async fn close(&self, number: u64) -> NodeAnswer {
        let gate = &self.status.gate;
        let kicked = gate.kick_session(number);
        // No shard reviews the grant of a job.
        let is_job = |protocol: &str| [api::live::PULL, api::live::FALLBACK].contains(&protocol);
        if let Some(job) = kicked.as_ref().filter(|it| is_job(&it.protocol)) {
            self.status.ingests.kick(&job.stream);
        }
        let ended = async {
            while gate.sessions().has(number) {
                tokio::time::sleep(CLOSED_CHECK).await;
            }
        };
        NodeAnswer {
            is_late: timeout(EFFECT_TIMEOUT, ended).await.is_err(),
            sessions: kicked.into_iter().collect(),
            ..NodeAnswer::default()
        }
    }

    async fn clients(&self, question: ClientsQuestion) -> ClientsReport {
        let (question, mut report) = (Arc::new(question), ClientsReport::default());
        let replies = self.status.ask(|reply| Query::Clients {
            question: question.clone(),
            reply,
        });
        for reply in replies {
            report.add(reply.await.unwrap_or_default());
        }
        report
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
        since_ms: node::clock::date_ms(counts.since),
        accepted: counts.accepted,
        rejected: counts.rejected,
        left: counts.left,
        traffic: Some(counts.traffic.into()),
    }
}
