//! The parts of a running origin that operators use, and the way to the other origins.

use std::sync::Arc;
use std::time::Duration;

use api::problems::Known;
use api::{ApiCall, ApiReply, Content, Error};
use fabric::v1::operate_client::OperateClient;
use node::origins::{Call, Origin, ask_all};
use node::problems::Problems;
use settings::Tables;
use tokio::sync::watch;
use tonic::Status;

use origin_raft::{DiskFault, Leadership, RaftHandle};
use origin_service as service;
use origin_service::reports::Reports;

/// How long another origin may take to report. A frozen origin delays answers by this much until it is known to be silent.
pub(super) const REPORT_TIMEOUT: Duration = Duration::from_millis(700);

/// The same for a change.
pub(super) const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long another origin may take for a whole request of the API. An edge waits for 20 s.
pub(super) const ORIGIN_TIMEOUT: Duration = Duration::from_secs(15);

pub struct Running {
    pub raft: RaftHandle,
    pub lead: watch::Receiver<Leadership>,
    pub reports: Reports,
    pub access: service::access::Service,
    pub recordings: service::recordings::Service,
    pub apps: service::apps::Service,
    pub jobs: service::jobs::Service,
    pub problems: Problems,
    pub backups: super::Backups,
}

impl Running {
    /// The problems and jobs of the cluster, and the nodes that do not report.
    pub(super) async fn known(&self) -> Known {
        self.reports.until_caught_up().await;
        self.jobs.refresh().await;
        self.reports.view_now().await.into()
    }

    /// The tables for a request that reads settings.
    pub(super) async fn settings(&self) -> Result<Arc<Tables>, Error> {
        self.catch_up().await;
        self.raft.until_migrated().await?;
        Ok(self.raft.tables())
    }

    /// Lets another origin answer a request whose response is JSON.
    pub(super) async fn pass_on(origin: Origin, call: ApiCall) -> Result<ApiReply, Error> {
        let silent = Error::Unavailable(format!("{} does not answer", origin.name()));
        let mut client = OperateClient::new(origin).max_decoding_message_size(api::MESSAGE_MAX);
        let asked = client.call(fabric::v1::ApiCall {
            method: call.method,
            target: call.target,
            body: call.body,
            may_export: call.may_export,
            token_fingerprint: call.token_fingerprint,
        });
        let reply = tokio::time::timeout(ORIGIN_TIMEOUT, asked).await;
        let reply = reply.ok().and_then(Result::ok).ok_or(silent)?.into_inner();
        Ok(ApiReply {
            status: reply.status.try_into().unwrap_or(500),
            body: reply.body,
            content: Content::Json,
        })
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
