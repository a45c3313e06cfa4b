//! Answers the requests of the admin API.

use api::live::{Edges, Live};
use api::response::{AddedRule, Deleted, Done, Imported, Kicked, Nodes, StoredSegment};
use api::{ApiCall, ApiReply, Error, Request, Route as _, Whom, routes};
use fabric::v1::SessionPage;
use fabric::v1::node_question::Kind;
use node::task::{Boxed, boxed};
use reports::Survey;

use super::running::{CHANGE_TIMEOUT, Running, decided};

impl Running {
    /// `request` was read from `call`.
    pub(super) fn answer(
        &self,
        request: Request,
        call: ApiCall,
    ) -> Boxed<'_, Result<ApiReply, Error>> {
        let done = |()| ApiReply::ok(Done {});
        boxed(async move {
            match request {
                Request::Document => {
                    let document = serde_json::from_str(api::OPENAPI).unwrap_or_default();
                    Ok(routes::GetDocument::reply(document))
                }
                Request::Overview { names } => {
                    let show = |live: &Live<'_>| Ok(live.overview(names, node::clock::now_ms()));
                    let mut overview = self.live(&show).await?;
                    api::cluster::add_origins(&mut overview, &self.raft.status(false).await?);
                    Ok(routes::GetOverview::reply(overview))
                }
                Request::Problems(stream, page) => Ok(routes::ListProblems::reply(
                    self.known().await.list(stream.as_ref(), &page),
                )),
                Request::EventLog(wanted) => {
                    Ok(routes::ListEvents::reply(self.event_log(wanted).await))
                }
                Request::Nodes => self.nodes().await.map(routes::ListNodes::reply),
                Request::Streams(page) => {
                    self.live(&|live| Ok(routes::ListStreams::reply(live.streams(&page))))
                        .await
                }
                Request::Stream(key) => {
                    self.live(&|live| live.stream(&key).map(routes::GetStream::reply))
                        .await
                }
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
                    let pages = self.reports.ask_edges(Kind::Sessions(page)).await;
                    Ok(routes::ListClients::reply(api::live::clients(
                        &pages.by_edge,
                        &pages.silent,
                        limit,
                    )))
                }
                Request::Kick(Whom::Client(id), seconds) => {
                    self.kick_client(id, seconds).await?;
                    Ok(routes::Kick::reply(Kicked { closed: None }))
                }
                Request::Kick(Whom::Named(whom), seconds) => {
                    self.ban(whom, seconds, false).await?;
                    Ok(routes::Kick::reply(Kicked { closed: Some(0) }))
                }
                Request::Bans => self.bans().await.map(routes::ListBans::reply),
                Request::LiftBan(whom) => self.lift_ban(whom).await.map(done),
                Request::Channels(page) => boxed(self.channels(page))
                    .await
                    .map(routes::ListChannels::reply),
                Request::Channel(name, request) => {
                    boxed(self.channel(name, request, call.body)).await
                }
                Request::Presets => Ok(routes::ListPresets::reply(api::channels::presets())),
                Request::Keys => self.keys().await.map(routes::ListKeys::reply),
                Request::ChangeKey(change) => Ok(self
                    .change_key(change)
                    .await?
                    .map_or_else(|| done(()), routes::IssueKey::reply)),
                Request::Recordings { page, scan } => {
                    let all = self.summaries(scan).await?;
                    Ok(routes::ListRecordings::reply(api::recordings::list(
                        &all, &page,
                    )))
                }
                Request::Recording(key) => {
                    self.recording(&key).await.map(routes::GetRecording::reply)
                }
                Request::Record(key, record) => {
                    self.record(&key, record).await.map(routes::Record::reply)
                }
                Request::DeleteRecording(key) => {
                    let segments = self.delete_recording(&key).await?;
                    Ok(routes::DeleteRecording::reply(Deleted { segments }))
                }
                Request::ForgetLosses(key) => {
                    let repair = self.recordings.recorder().repair();
                    let recordings = boxed(repair.forget_losses(key)).await?;
                    Ok(routes::ForgetLosses::reply(api::response::Forgotten {
                        recordings,
                    }))
                }
                Request::Session(key, request) => {
                    self.session(&key, request, &call.token_fingerprint).await
                }
                Request::Broadcast(key, request) => boxed(self.broadcast(&key, request)).await,
                Request::Segments(key, clip) => boxed(self.segments(&key, None, clip)).await,
                Request::Segment(key, segment) => {
                    self.read(&key, segment).await.map(ApiReply::segment)
                }
                Request::StoreSegment(key, segment, position) => {
                    let copies = self.store(&key, segment, call.body, position).await?;
                    Ok(routes::StoreSegment::reply(StoredSegment { copies }))
                }
                Request::Apps => Ok(routes::ListApplications::reply(self.applications().await)),
                Request::AppLog(after) => self.app_log(&after).await.map(routes::GetLog::reply),
                Request::ReloadApp(app) => {
                    self.reload(app).await.map(routes::ReloadApplication::reply)
                }
                Request::Deploy { app, files } => self
                    .deploy(&app, files)
                    .await
                    .map(routes::DeployApplication::reply),
                Request::Import(import) => {
                    let changed = self.import(*import).await?;
                    Ok(routes::ImportObject::reply(Imported { changed }))
                }
                Request::Jobs => {
                    self.catch_up().await;
                    Ok(routes::ListJobs::reply(self.jobs.list(&self.known().await)))
                }
                Request::AddRule(rule) => {
                    if let Some(refusal) = self.ask_to_confirm(&rule) {
                        return Ok(refusal);
                    }
                    let name = decided(CHANGE_TIMEOUT, self.jobs.add(*rule)).await?;
                    Ok(routes::AddRule::reply(AddedRule { name }))
                }
                Request::RemoveRule(name) => self.remove_rule(&name).await.map(done),
                Request::RestartRule(name) => decided(CHANGE_TIMEOUT, self.jobs.restart(&name))
                    .await
                    .map(done),
                Request::Backup(request) => boxed(self.backup(request, call)).await,
                Request::Audience(request) => boxed(self.audience(request)).await,
                Request::Objects(page) => {
                    self.objects(Box::new(move |it| {
                        Ok(routes::ListObjects::reply(api::state::objects(it, &page)))
                    }))
                    .await
                }
                Request::Object(name, page) => {
                    self.objects(Box::new(move |it| {
                        api::state::object(it, &name, &page).map(routes::GetObject::reply)
                    }))
                    .await
                }
            }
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
    async fn objects(&self, show: ShowObjects) -> Result<ApiReply, Error> {
        self.catch_up().await;
        let state = self.raft.state().await?;
        let shown = node::task::spawn_blocking(move || show(state.ledger())).await;
        shown.map_err(|error| Error::Unavailable(error.to_string()))?
    }
}

type ShowObjects = Box<dyn FnOnce(&ledger::Snapshot) -> Result<ApiReply, Error> + Send>;
