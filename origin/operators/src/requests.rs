//! Answers the requests of the admin API.

use std::collections::BTreeMap;

use api::live::Live;
use api::{Error, Request, Whom};
use bytes::Bytes;
use fabric::v1::cluster_client::ClusterClient;
use fabric::v1::session_question::Wanted;
use fabric::v1::{SessionPage, StatusRequest};
use node::admin::{ApiReply, VERSION};
use node::task::{Boxed, boxed};
use serde_json::{Value, json};

use super::running::{CHANGE_TIMEOUT, REPORT_TIMEOUT, Running, decided};

impl Running {
    /// `body` is that of the request.
    pub(super) fn answer(
        &self,
        request: Request,
        body: Bytes,
    ) -> Boxed<'_, Result<ApiReply, Error>> {
        let done = |()| json!({});
        boxed(async move {
            let answer = match request {
                Request::Document => Ok(serde_json::from_str(api::OPENAPI).unwrap_or_default()),
                Request::Overview { names } => {
                    let mut overview = self.live(&|live| Ok(live.overview(names))).await?;
                    let status = self.raft.status(false).await?;
                    api::cluster::add_origins(&mut overview, &status);
                    overview["at_ms"] = node::clock::now_ms().into();
                    Ok(overview)
                }
                Request::Problems(stream, page) => {
                    Ok(self.known().await.list(stream.as_ref(), &page))
                }
                Request::EventLog(wanted) => Ok(self
                    .problems
                    .with(|node, _| api::events::list(node, wanted))),
                Request::Nodes => self.nodes().await,
                Request::Streams(page) => self.live(&|live| Ok(live.streams(&page))).await,
                Request::Stream(key) => self.live(&|live| live.stream(&key)).await,
                Request::Clients {
                    stream,
                    after,
                    limit,
                } => {
                    let after = after.unwrap_or_default();
                    let page = SessionPage {
                        after_edge: after.edge,
                        after: after.number,
                        limit: u32::try_from(limit + 1).unwrap_or(u32::MAX),
                        stream: stream.map(|key| key.path()).unwrap_or_default(),
                    };
                    Ok(api::live::clients(
                        &self.edges(Wanted::Page(page)).await,
                        limit,
                    ))
                }
                Request::Kick(Whom::Client(id), seconds) => {
                    self.kick_client(id, seconds).await.map(done)
                }
                Request::Kick(Whom::Named(whom), seconds) => {
                    self.ban(whom, seconds, false).await?;
                    Ok(json!({"closed": 0}))
                }
                Request::Bans => Ok(self.bans().await),
                Request::LiftBan(whom) => self.lift_ban(whom).await.map(done),
                Request::Channels(page) => boxed(self.channels(page)).await,
                Request::Channel(name, request) => {
                    return boxed(self.channel(name, request, body)).await;
                }
                Request::Presets => Ok(api::channels::presets()),
                Request::Keys => Ok(self.keys().await),
                Request::ChangeKey(change) => self.change_key(change).await,
                Request::Recordings { page, scan } => {
                    Ok(api::recordings::list(&self.summaries(scan).await?, &page))
                }
                Request::Recording(key) => self.recording(&key).await,
                Request::Record(key, record) => self.record(&key, record).await,
                Request::DeleteRecording(key) => {
                    Ok(json!({"segments": self.delete_recording(&key).await?}))
                }
                Request::Session(key, request) => self.session(&key, request).await,
                Request::Segments(key) => self.segments(&key).await,
                Request::Segment(key, piece) => {
                    return self.read(&key, piece).await.map(ApiReply::segment);
                }
                Request::StoreSegment(key, piece, position) => {
                    Ok(json!({"copies": self.store(&key, piece, body, position).await?}))
                }
                Request::Apps => Ok(self.applications().await),
                Request::AppLog(after) => self.app_log(&after).await,
                Request::ReloadApp(app) => self.reload(app).await,
                Request::Deploy { app, files } => self.deploy(&app, files).await,
                Request::Import(import) => self.import(*import).await,
                Request::Jobs => {
                    self.catch_up().await;
                    Ok(self.jobs.list(&self.known().await).await)
                }
                Request::AddRule(rule) => {
                    if let Some(refusal) = self.ask_to_confirm(&rule) {
                        return Ok(refusal);
                    }
                    let name = decided(CHANGE_TIMEOUT, self.jobs.add(*rule)).await?;
                    Ok(json!({ "name": name }))
                }
                Request::RemoveRule(name) => self.remove_rule(&name).await.map(done),
                Request::RestartRule(name) => decided(CHANGE_TIMEOUT, self.jobs.restart(&name))
                    .await
                    .map(done),
                Request::Backup(request) => return boxed(self.backup(request)).await,
                Request::Audience(request) => return boxed(self.audience(request)).await,
                Request::Objects(page) => {
                    self.objects(Box::new(move |it| Ok(api::state::objects(it, &page))))
                        .await
                }
                Request::Object(name, page) => {
                    self.objects(Box::new(move |it| api::state::object(it, &name, &page)))
                        .await
                }
            };
            Ok(ApiReply::new(200, &answer?))
        })
    }

    /// The refusal of a rule whose host the operator has yet to confirm.
    pub(super) fn ask_to_confirm(&self, rule: &jobs::Definition) -> Option<ApiReply> {
        let host = self.jobs.host_to_confirm(rule)?;
        Some(ApiReply::new(409, &api::jobs::unconfirmed(&host)))
    }

    /// Returns when the rule's jobs have ended.
    pub(super) async fn remove_rule(&self, name: &str) -> Result<(), Error> {
        decided(CHANGE_TIMEOUT, self.jobs.remove(name)).await?;
        api::live::check_confirmed(&self.jobs.until_ended(name).await)
    }

    pub(super) async fn live(
        &self,
        show: &(dyn Fn(&Live<'_>) -> Result<Value, Error> + Sync),
    ) -> Result<Value, Error> {
        let (published, edges) = tokio::join!(
            self.raft.streams(usize::MAX),
            self.edges(Wanted::Summary(true))
        );
        show(&Live::new(&published?, &edges, &self.known().await))
    }

    pub(super) async fn nodes(&self) -> Result<Value, Error> {
        let others = self.others(REPORT_TIMEOUT, |origin| {
            boxed(async move {
                ClusterClient::new(origin)
                    .status(StatusRequest::default())
                    .await
            })
        });
        let (others, edges) = tokio::join!(others, self.edges(Wanted::Summary(true)));
        let mut versions: BTreeMap<_, _> = others
            .into_iter()
            .filter_map(|(name, status)| Some((name, status.ok()?.into_inner().version)))
            .collect();
        let status = self.raft.status(false).await?;
        versions.insert(status.name.clone(), VERSION.to_owned());
        let draining = self.problems.with(|node, now| node.draining(now));
        Ok(api::cluster::nodes(&status, &versions, &edges, &draining))
    }

    /// There may be millions of objects, so they are read on another thread.
    async fn objects(&self, show: ShowObjects) -> Result<Value, Error> {
        self.catch_up().await;
        let state = self.raft.state().await?;
        let shown = node::task::spawn_blocking(move || show(state.ledger())).await;
        shown.map_err(|error| Error::Unavailable(error.to_string()))?
    }
}

type ShowObjects = Box<dyn FnOnce(&ledger::Snapshot) -> Result<Value, Error> + Send>;
