//! Takes the reports of nodes of 0.4.0 and asks them, by the calls of that release.
//!
//! Last needed for release 0.4.0.

use std::collections::VecDeque;
use std::time::Duration;

use fabric::GRPC_MESSAGE_MAX;
use fabric::v1::apps_client::AppsClient;
use fabric::v1::cluster_client::ClusterClient;
use fabric::v1::node_report::Section;
use fabric::v1::{
    AppsQuery, EdgeAnswer, EdgeQuestion, FromNode, NodeActivity, NodeReport, NodeStatistics,
    NodeSummary, ProblemMessage, StatusRequest, ToNode, to_node,
};
use node::origins::{Origin, ask_all};
use node::task::boxed;
use reports::{REQUESTS_MAX, compat};
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

use super::Reports;
use origin_config::limits::HELLO_TIMEOUT;

impl Reports {
    /// Answers `Operate.Report`.
    pub fn take_earlier_report(&self, report: &ProblemMessage) -> Result<ProblemMessage, Status> {
        let json = self.0.sources.problems.receive(|node, now| {
            compat::handle_report(&mut self.0.state.lock().roster, &report.json, node, now)
        });
        Ok(ProblemMessage {
            json: json.ok_or_else(|| Status::invalid_argument("it is no report"))?,
            has_reports: true,
        })
    }

    /// For `Apps.Report`.
    pub(crate) async fn own_statistics(&self) -> NodeStatistics {
        node_reporter::process_statistics(&self.0.sources.own.metrics).await
    }

    /// Serves `Apps.Attend` until the call ends. The edge answers in the order of the questions.
    pub(crate) async fn attend_earlier_edge(
        &self,
        mut incoming: Streaming<EdgeAnswer>,
        out: mpsc::Sender<Result<EdgeQuestion, Status>>,
    ) -> Option<()> {
        let hello = tokio::time::timeout(HELLO_TIMEOUT, incoming.message()).await;
        let name = hello.ok()?.ok()??.edge;
        let summary = NodeSummary {
            name: name.clone(),
            ..NodeSummary::default()
        };
        let (requests, mut requested) = mpsc::channel(REQUESTS_MAX);
        let (connection, mut asked) = (self.open(summary, requests), VecDeque::new());
        loop {
            tokio::select! {
                Some(ToNode { number, body }) = requested.recv(), if asked.len() < out.max_capacity() => {
                    asked.push_back((number, matches!(body, Some(to_node::Body::Report(_)))));
                    out.try_send(Ok(compat::encode_request(body?, &name)?)).ok()?;
                }
                answer = incoming.message() => {
                    let (answer, (number, is_report)) = (answer.ok()??, asked.pop_front()?);
                    let body = Some(compat::decode_answer(answer, is_report));
                    connection.handle(FromNode { number, body });
                }
            }
        }
    }
}

/// The reports of the other origins that have no connection in the roster, as far as they answer.
pub(super) async fn ask_origins(
    reports: &Reports,
    section: Section,
    timeout: Duration,
) -> Vec<NodeReport> {
    let mut others = reports.0.sources.raft.others().await;
    others.retain(|it| !reports.0.state.lock().roster.is_connected(it.name()));
    let answers = ask_all(others, timeout, |origin| boxed(ask_origin(origin, section)));
    answers.await.into_iter().flat_map(|(_, it)| it).collect()
}

async fn ask_origin(origin: Origin, section: Section) -> Result<NodeReport, Status> {
    let mut report = NodeReport::default();
    let summary = report.summary.insert(NodeSummary {
        name: origin.name().to_owned(),
        is_origin: true,
        ..NodeSummary::default()
    });
    if section == Section::Statistics {
        let query = AppsQuery {
            after: u64::MAX,
            metrics: true,
        };
        let mut client = AppsClient::new(origin).max_decoding_message_size(GRPC_MESSAGE_MAX);
        let answer = client.report(query).await?.into_inner();
        report.statistics = Some(NodeStatistics {
            metrics: answer.metrics,
            machine: answer.machine,
            apps: answer.apps,
            instances: Vec::new(),
        });
    } else {
        let request = StatusRequest {
            live: true,
            ..StatusRequest::default()
        };
        let mut client = ClusterClient::new(origin).max_decoding_message_size(GRPC_MESSAGE_MAX);
        let status = client.status(request).await?.into_inner();
        summary.version = status.version;
        report.activity = Some(NodeActivity {
            carried: status.streams,
            ..NodeActivity::default()
        });
    }
    Ok(report)
}
