//! The parts of a running origin that operators use, and the way to the other origins.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use api::Error;
use api::live::Edges;
use api::problems::Known;
use fabric::v1::session_question::Wanted;
use node::origins::{Call, Origin, ask_all};
use node::problems::Problems;
use tokio::sync::watch;
use tonic::Status;

use hub::Hub;
use origin_apps::REPLICA_PREFIX;
use origin_raft::{DiskFault, Leadership, MemberState, RaftHandle};
use origin_service as service;
use origin_service::fms::Witnesses;

/// How long another origin may take to report. A frozen origin delays answers by this much until it is known to be silent.
pub(super) const REPORT_TIMEOUT: Duration = Duration::from_millis(700);

/// The same for a change.
pub(super) const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

pub struct Running {
    pub raft: RaftHandle,
    pub lead: watch::Receiver<Leadership>,
    pub hub: Arc<Hub>,
    pub witnesses: Witnesses,
    pub access: service::access::Service,
    pub recordings: service::recordings::Service,
    pub apps: service::apps::Service,
    pub jobs: service::jobs::Service,
    pub problems: Problems,
    pub backups: super::Backups,
}

impl Running {
    /// The problems of the cluster, and the nodes that report none.
    pub(super) async fn known(&self) -> Known {
        let nodes = self.node_names().await;
        let mut known = self.problems.with(|node, now| Known {
            problems: node.problems(now),
            draining: node.draining(now),
            unreported: nodes
                .into_iter()
                .filter(|it| !node.knows(it, now))
                .collect(),
        });
        // Only a leader finds the cluster-wide problems, and an outdated log may lack nodes.
        let lead = *self.lead.borrow();
        let is_current = matches!(lead.state, MemberState::UpToDate | MemberState::Learner);
        if !is_current || lead.leader.is_none() {
            known.unreported.push("origins".to_owned());
        }
        known
    }

    /// The names of all origins and edges. After a restart, only the Raft log has the edges that have not connected again.
    async fn node_names(&self) -> BTreeSet<String> {
        let members = self.raft.status(false).await.unwrap_or_default().members;
        let registered = self.raft.read(|ledger| {
            let names = ledger.edges().map(|it| it.edge.to_string());
            names.filter(|it| !it.starts_with(REPLICA_PREFIX)).collect()
        });
        let mut nodes: BTreeSet<_> = registered.await.unwrap_or_default();
        nodes.extend(members.into_iter().map(|it| it.name));
        nodes.extend(self.hub.links().edges().keys().map(ToString::to_string));
        nodes
    }

    /// Asks all edges at the same time.
    pub(super) async fn edges(&self, wanted: Wanted) -> Edges {
        let answers = self.witnesses.ask_sessions(wanted).await.into_iter();
        let mut edges = Edges {
            answers: answers.filter_map(|(edge, it)| Some((edge, it?))).collect(),
            silent: Vec::new(),
        };
        let linked = self.hub.links().edges();
        let linked = linked.keys().map(|edge| edge.as_str().to_owned());
        edges.silent = linked
            .filter(|edge| !edges.answers.contains_key(edge))
            .collect();
        edges
    }

    /// Asks all other origins at the same time.
    pub(super) async fn others<T: Send + 'static>(
        &self,
        timeout: Duration,
        ask: impl Fn(Origin) -> Call<'static, T>,
    ) -> Vec<(String, Result<T, Status>)> {
        ask_all(self.raft.others().await, timeout, ask).await
    }
}

/// Waits for what needs a majority of the origins.
pub(super) async fn decided<T>(
    timeout: Duration,
    change: impl Future<Output = Result<T, Status>>,
) -> Result<T, Error> {
    let late = |_| Error::Unavailable("the cluster does not decide in time".to_owned());
    let done = tokio::time::timeout(timeout, change).await;
    done.map_err(late)?.map_err(|status| match status.into() {
        Error::Unavailable(why) if !DiskFault::is_cause_of(&why) => {
            Error::Unavailable(format!("{why}; a change needs a majority of the origins"))
        }
        error @ (Error::Unavailable(_)
        | Error::Invalid(_)
        | Error::Forbidden(_)
        | Error::NotFound(_)
        | Error::Method(_)
        | Error::Refused(_)) => error,
    })
}
