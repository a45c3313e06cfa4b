//! What operators do with applications at an origin.

use std::collections::BTreeMap;
use std::time::Duration;

use api::Error;
use api::response::{self, Applications, Deployment, Reloaded};
use fabric::GRPC_MESSAGE_MAX;
use fabric::v1::apps_client::AppsClient;
use fabric::v1::apps_server::Apps as _;
use fabric::v1::{AppReload, AppsReport};
use model::AppName;
use node::task::boxed;
use tokio::time::Instant;
use tonic::Request;

use super::log::Log;
use super::log::{CHANGE_TIMEOUT, REPORT_TIMEOUT, decided};
use origin_raft::RaftHandle;

/// The log stores a deployment in steps.
const DEPLOY_TIMEOUT: Duration = Duration::from_secs(30);

/// How often origins are asked whether a deployment has reached them.
const SPREAD_AGAIN: Duration = Duration::from_millis(200);

#[derive(Clone)]
pub(super) struct Apps {
    pub(super) log: Log,
    pub(super) raft: RaftHandle,
    pub(super) scripts: origin_service::apps::Service,
}

impl Apps {
    pub(super) async fn applications(&self) -> Applications {
        let (reports, silent) = self.reports(&BTreeMap::new()).await;
        api::apps::list(&reports, &silent)
    }

    pub(super) async fn app_log(&self, after: &str) -> Result<response::Log, Error> {
        let known = api::apps::places(after).map_err(Error::Invalid)?;
        let (reports, silent) = self.reports(&known).await;
        Ok(api::apps::log(&reports, &silent, &known))
    }

    /// The reports of the origins that answer, with the lines after those that are known, and the names of the other origins.
    async fn reports(&self, known: &BTreeMap<String, u64>) -> (Vec<AppsReport>, Vec<String>) {
        let query = api::apps::query(known);
        let others = self.log.others(REPORT_TIMEOUT, |origin| {
            let mut origin = AppsClient::new(origin).max_decoding_message_size(GRPC_MESSAGE_MAX);
            boxed(async move { origin.report(query).await })
        });
        let mut answers = others.await;
        let own = self.scripts.report(Request::new(query)).await;
        answers.push((self.raft.name().to_owned(), own));
        let (mut reports, mut silent) = (Vec::new(), Vec::new());
        for (origin, answer) in answers {
            match answer {
                Ok(report) => reports.push(api::apps::without_known(report.into_inner(), known)),
                Err(_) => silent.push(origin),
            }
        }
        (reports, silent)
    }

    pub(super) async fn reload(&self, app: String) -> Result<Reloaded, Error> {
        let reload = AppReload {
            name: app.clone(),
            ..AppReload::default()
        };
        let others = self.log.others(CHANGE_TIMEOUT, |origin| {
            let reload = reload.clone();
            boxed(async move { AppsClient::new(origin).reload(reload).await })
        });
        let (own, mut answers) =
            tokio::join!(self.scripts.reload(Request::new(reload.clone())), others);
        answers.push((self.raft.name().to_owned(), own));
        let counts = answers.into_iter().map(|(origin, answer)| {
            let count = answer.map(tonic::Response::into_inner).map(|it| Reloaded {
                instances: it.instances,
                ended: it.ended,
            });
            (origin, count.map_err(Error::from))
        });
        api::apps::reloaded(&app, counts.collect())
    }

    /// Lets an application admit clients without the script that it has had.
    pub(super) async fn forget(&self, app: &str) -> Result<(), Error> {
        let (reports, _) = self.reports(&BTreeMap::new()).await;
        let has_script = |report: &&AppsReport| report.apps.iter().any(|known| known.name == app);
        if let Some(AppsReport { origin, .. }) = reports.iter().find(has_script) {
            return Err(Error::Refused(format!(
                "{origin} still has or runs the script of {app}: remove the script, and run selvage app reload {app}"
            )));
        }
        let forget = |draft: &mut settings::Draft<'_>| settings::guard::forget_script(draft, app);
        self.log.transact(forget).await
    }

    /// Returns whether the object has changed.
    pub(super) async fn import(&self, import: api::Import) -> Result<bool, Error> {
        decided(DEPLOY_TIMEOUT, self.scripts.apps().import(import)).await
    }

    /// Puts a version into the log, and waits until all origins know it, except for silent ones. Without `files`, it goes back one version.
    pub(super) async fn deploy(
        &self,
        app: &str,
        files: Option<String>,
    ) -> Result<Deployment, Error> {
        let name = AppName::new(app).map_err(|error| Error::Invalid(error.to_string()))?;
        let files = files.unwrap_or_default();
        let version = decided(DEPLOY_TIMEOUT, self.scripts.apps().deploy(&name, &files)).await?;
        let until = Instant::now() + CHANGE_TIMEOUT;
        loop {
            let (reports, silent) = self.reports(&BTreeMap::new()).await;
            let answer = api::apps::deployed(&reports, &silent, app, &version);
            let mut awaited = self.raft.others().await;
            awaited.retain(|it| !it.is_silent() && silent.iter().any(|name| name == it.name()));
            if answer.without.is_empty() && awaited.is_empty() || Instant::now() >= until {
                return Ok(answer);
            }
            tokio::time::sleep(SPREAD_AGAIN).await;
        }
    }
}
