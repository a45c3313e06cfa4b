//! What runs in the cluster now: nodes, streams, clients, problems and shared objects.

use api::live::{Edges, Live};
use api::problems::Known;
use api::response::Nodes;
use api::{ApiReply, Error};
use reports::Survey;

use super::log::Log;
use origin_raft::RaftHandle;
use origin_service::reports::Reports;

type ShowObjects = Box<dyn FnOnce(&ledger::Snapshot) -> Result<ApiReply, Error> + Send>;

#[derive(Clone)]
pub(super) struct Cluster {
    pub(super) log: Log,
    pub(super) raft: RaftHandle,
    pub(super) reports: Reports,
    pub(super) jobs: origin_service::jobs::Service,
}

impl Cluster {
    /// The problems and jobs of the cluster, and the nodes that do not report.
    pub(super) async fn known(&self) -> Known {
        self.reports.until_caught_up().await;
        self.jobs.refresh().await;
        self.reports.view_now().await.into()
    }

    pub(super) async fn live<T>(
        &self,
        show: &(dyn Fn(&Live<'_>) -> Result<T, Error> + Sync),
    ) -> Result<T, Error> {
        self.reports.until_caught_up().await;
        let (published, view) = tokio::join!(
            self.raft.streams(usize::MAX),
            self.reports.view(Survey::EDGES)
        );
        show(&Live::new(&published?, &Edges::from(&view), &view.into()))
    }

    pub(super) async fn nodes(&self) -> Result<Nodes, Error> {
        let view = self.reports.view(Survey::NODES).await;
        Ok(api::cluster::nodes(&self.raft.status(false).await?, &view))
    }

    /// There may be millions of objects, so they are read on another thread.
    pub(super) async fn objects(&self, show: ShowObjects) -> Result<ApiReply, Error> {
        self.log.catch_up().await;
        let state = self.raft.state().await?;
        let shown = node::task::spawn_blocking(move || show(state.ledger())).await;
        shown.map_err(|error| Error::Unavailable(error.to_string()))?
    }
}
