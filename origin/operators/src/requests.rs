//! Answers the requests of the admin API.

use api::live::Live;
use api::response::{AddedRule, Deleted, Done, Imported, Kicked, StoredSegment};
use api::{ApiCall, ApiReply, Error, Request, Route as _, Whom, routes};
use fabric::v1::SessionPage;
use fabric::v1::node_question::Kind;
use node::task::{Boxed, boxed};

use super::log::{CHANGE_TIMEOUT, decided};
use super::running::Running;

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
                    let mut overview = self.cluster.live(&show).await?;
                    api::cluster::add_origins(&mut overview, &self.raft.status(false).await?);
                    Ok(routes::GetOverview::reply(overview))
                }
                Request::Problems(stream, page) => Ok(routes::ListProblems::reply(
                    self.cluster.known().await.list(stream.as_ref(), &page),
                )),
                Request::EventLog(wanted) => Ok(routes::ListEvents::reply(
                    self.events.event_log(wanted).await,
                )),
                Request::Nodes => self.cluster.nodes().await.map(routes::ListNodes::reply),
                Request::Streams(page) => {
                    self.cluster
                        .live(&|live| Ok(routes::ListStreams::reply(live.streams(&page))))
                        .await
                }
                Request::Stream(key) => {
                    self.cluster
                        .live(&|live| live.stream(&key).map(routes::GetStream::reply))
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
                    self.access.kick_client(id, seconds).await?;
                    Ok(routes::Kick::reply(Kicked { closed: None }))
                }
                Request::Kick(Whom::Named(whom), seconds) => {
                    self.access.ban(whom, seconds, false).await?;
                    Ok(routes::Kick::reply(Kicked { closed: Some(0) }))
                }
                Request::Bans => self.access.bans().await.map(routes::ListBans::reply),
                Request::LiftBan(whom) => self.access.lift_ban(whom).await.map(done),
                Request::Channels(page) => boxed(self.channels.channels(page))
                    .await
                    .map(routes::ListChannels::reply),
                Request::Channel(name, request) => {
                    boxed(self.channels.channel(name, request, call.body)).await
                }
                Request::Presets => Ok(routes::ListPresets::reply(api::channels::presets())),
                Request::Keys => self.access.keys().await.map(routes::ListKeys::reply),
                Request::ChangeKey(change) => Ok(self
                    .access
                    .change_key(change)
                    .await?
                    .map_or_else(|| done(()), routes::IssueKey::reply)),
                Request::OpenPath(on) => boxed(self.access.open_path(&on)).await.map(done),
                Request::RevokeTemporary(hashes) => {
                    boxed(self.access.revoke_temporary(&hashes)).await.map(done)
                }
                Request::Recordings { page, scan } => {
                    let all = self.recordings.summaries(scan).await?;
                    Ok(routes::ListRecordings::reply(api::recordings::list(
                        &all, &page,
                    )))
                }
                Request::Recording(key) => self
                    .recordings
                    .recording(&key)
                    .await
                    .map(routes::GetRecording::reply),
                Request::Record(key, record) => self
                    .recordings
                    .record(&key, record)
                    .await
                    .map(routes::Record::reply),
                Request::DeleteRecording(key) => {
                    let segments = self.recordings.delete_recording(&key).await?;
                    Ok(routes::DeleteRecording::reply(Deleted { segments }))
                }
                Request::ForgetLosses(key) => {
                    let recordings = boxed(self.recordings.forget_losses(key)).await?;
                    Ok(routes::ForgetLosses::reply(api::response::Forgotten {
                        recordings,
                    }))
                }
                Request::Ticket(key, terms) => {
                    let ticket = self
                        .recordings
                        .issue_ticket(&key, terms, &call.token_fingerprint)
                        .await;
                    ticket.map(routes::IssueTicket::reply)
                }
                Request::StopRecording(key, which) => {
                    let stopped = boxed(self.broadcasts.stop_recording(&key, which)).await;
                    stopped.map(routes::StopRecording::reply)
                }
                Request::Broadcast(key, request) => {
                    boxed(self.broadcasts.broadcast(&key, request)).await
                }
                Request::Segments(key, only, clip) => {
                    boxed(self.segments.segments(&key, only, clip))
                        .await
                        .map(routes::ListSegments::reply)
                }
                Request::Segment(key, segment) => self
                    .segments
                    .read(&key, segment)
                    .await
                    .map(ApiReply::segment),
                Request::StoreSegment(key, segment, position) => {
                    let copies = self
                        .segments
                        .store(&key, segment, call.body, position)
                        .await?;
                    Ok(routes::StoreSegment::reply(StoredSegment { copies }))
                }
                Request::Apps => Ok(routes::ListApplications::reply(
                    self.apps.applications().await,
                )),
                Request::AppLog(after) => {
                    self.apps.app_log(&after).await.map(routes::GetLog::reply)
                }
                Request::ReloadApp(app) => self
                    .apps
                    .reload(app)
                    .await
                    .map(routes::ReloadApplication::reply),
                Request::Deploy { app, files } => self
                    .apps
                    .deploy(&app, files)
                    .await
                    .map(routes::DeployApplication::reply),
                Request::ForgetScript(app) => {
                    boxed(self.apps.forget(&app)).await?;
                    boxed(self.access.confirmed()).await.map(done)
                }
                Request::Import(import) => {
                    let changed = self.apps.import(*import).await?;
                    Ok(routes::ImportObject::reply(Imported { changed }))
                }
                Request::Jobs => {
                    self.log.catch_up().await;
                    Ok(routes::ListJobs::reply(
                        self.jobs.list(&self.cluster.known().await),
                    ))
                }
                Request::AddRule(rule) => {
                    if let Some(refusal) = self.rules.ask_to_confirm(&rule) {
                        return Ok(refusal);
                    }
                    let name = decided(CHANGE_TIMEOUT, self.jobs.add(*rule)).await?;
                    Ok(routes::AddRule::reply(AddedRule { name }))
                }
                Request::RemoveRule(name) => self.rules.remove_rule(&name).await.map(done),
                Request::RestartRule(name) => decided(CHANGE_TIMEOUT, self.jobs.restart(&name))
                    .await
                    .map(done),
                Request::Opening => boxed(self.opening.review())
                    .await
                    .map(routes::GetOpening::reply),
                Request::Open(reviewed) => boxed(self.opening.open(&reviewed)).await.map(done),
                Request::Backup(request) => boxed(self.backups.backup(request, call)).await,
                Request::Audience(request) => boxed(self.audience.audience(request)).await,
                Request::Objects(page) => {
                    self.cluster
                        .objects(Box::new(move |it| {
                            Ok(routes::ListObjects::reply(api::state::objects(it, &page)))
                        }))
                        .await
                }
                Request::Object(name, page) => {
                    self.cluster
                        .objects(Box::new(move |it| {
                            api::state::object(it, &name, &page).map(routes::GetObject::reply)
                        }))
                        .await
                }
            }
        })
    }
}
