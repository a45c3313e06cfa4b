//! What operators ask of an origin: at its admin port, or through an edge. It answers for the whole cluster.
//!
//! `requests` passes each request to the type of its subject. A type uses only those in the rows below it.
//!
//! | types | subjects |
//! |---|---|
//! | `Channels`, `Events` | channels; the event log |
//! | `Broadcasts`, `Segments`, `Opening`, `Shows` | single broadcasts; exports and imports; closed data; timeouts |
//! | `Recordings` | whole recordings |
//! | `Access`, `Apps`, `Audience`, `Backups`, `Chats`, `Cluster`, `Rules` | keys and bans; applications; figures; backups; chats; what runs; jobs |
//! | `Log` | reads and changes of the Raft log |
#![allow(
    missing_docs,
    reason = "only the other crates of the origin use these items"
)]

mod access;
mod apps;
mod audience;
mod backup;
mod broadcasts;
mod channels;
mod chats;
mod cluster;
mod events;
mod log;
mod opening;
mod recordings;
mod requests;
mod rules;
mod running;
mod segments;
mod shows;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use api::{ApiCall, ApiReply, Content, Error, Request};
use fabric::v1;
use fabric::v1::operate_server::{Operate, OperateServer};
use node::shutdown::Drain;
use node::task::{Boxed, boxed};
use node_admin::{Admin, Left, Status};
use tokio::sync::Mutex;
use tokio::time::Instant;

pub use self::running::Parts;
use self::running::Running;

/// All who follow the events of the API share an overview for this long, since each one asks all edges.
const SHARED: Duration = Duration::from_millis(500);

/// The listener for operators is bound before the origin runs. Clones are the same.
#[derive(Clone, Default)]
pub struct Operators {
    running: Arc<OnceLock<Running>>,
    overview: Arc<Mutex<Option<(Instant, ApiReply)>>>,
}

impl Operators {
    /// The origin runs. Returns the background work, which counts the audience, looks after chats and shows, and passes on events.
    pub fn start(&self, parts: Parts) -> Boxed<'static, ()> {
        let (gap, cell) = (parts.session_gap, self.running.clone());
        let _ = cell.set(Running::new(parts));
        boxed(async move {
            if let Some(running) = cell.get() {
                tokio::join!(
                    running.audience.count_for_ever(gap),
                    running.chats.look_after_for_ever(),
                    boxed(running.shows.review_for_ever()),
                    boxed(running.events.pass_on_for_ever())
                );
            }
        })
    }

    /// The service for edges.
    pub fn server(self) -> OperateServer<Self> {
        OperateServer::new(self).max_decoding_message_size(api::MESSAGE_MAX)
    }

    /// The routes of the admin port.
    pub fn admin(&self, node: String, drain: Drain, left: Left, status: Status) -> Admin {
        let calls = self.clone();
        Admin {
            node,
            drain,
            left,
            status,
            api: Arc::new(move |call| {
                let this = calls.clone();
                boxed(async move { this.reply(call).await })
            }),
            trace: None,
            viewers: None,
        }
    }

    /// An event as the webhook gets it.
    pub fn show_event<'a>(&'a self, event: &'a problems::Event) -> Boxed<'a, serde_json::Value> {
        boxed(async move {
            match self.running.get() {
                Some(running) => running.events.show(event).await,
                None => event.show(),
            }
        })
    }

    /// The cluster as this origin knows it now. The view is empty until the origin runs.
    pub async fn view(&self) -> reports::View {
        match self.running.get() {
            Some(running) => running.reports.view_now().await,
            None => reports::View::default(),
        }
    }

    fn running(&self) -> Result<&Running, Error> {
        let starts = || Error::Unavailable("this origin is starting".into());
        self.running.get().ok_or_else(starts)
    }

    async fn reply(&self, call: ApiCall) -> ApiReply {
        self.answer(call).await.unwrap_or_else(ApiReply::from)
    }

    async fn answer(&self, call: ApiCall) -> Result<ApiReply, Error> {
        let running = self.running()?;
        if call.target.is_empty() {
            let status = running.raft.status(false).await;
            return match status.is_ok_and(|it| it.leader != 0) {
                true if running.reports.is_behind().await => {
                    Err(Error::Unavailable("this origin has just returned".into()))
                }
                true => Ok(ApiReply::ok(())),
                false => Err(Error::Unavailable("no leader is known".into())),
            };
        }
        let request = Request::parse(&call)?;
        request.check_export(call.may_export)?;
        if request != (Request::Overview { names: true }) {
            return running.answer(request, call).await;
        }
        let mut shared = self.overview.lock().await;
        if let Some((_, overview)) = shared.as_ref().filter(|(at, _)| at.elapsed() < SHARED) {
            return Ok(overview.clone());
        }
        let overview = running.answer(request, call).await?;
        *shared = Some((Instant::now(), overview.clone()));
        Ok(overview)
    }
}

#[tonic::async_trait]
impl Operate for Operators {
    async fn call(
        &self,
        request: tonic::Request<v1::ApiCall>,
    ) -> Result<tonic::Response<v1::ApiReply>, tonic::Status> {
        let v1::ApiCall {
            method,
            target,
            body,
            may_export,
            token_fingerprint,
        } = request.into_inner();
        let reply = self
            .reply(ApiCall {
                method,
                target,
                body,
                may_export,
                token_fingerprint,
            })
            .await;
        Ok(tonic::Response::new(v1::ApiReply {
            status: reply.status.into(),
            body: reply.body,
            is_segment: reply.content == Content::Segment,
            is_csv: reply.content == Content::Csv,
            version: node::admin::VERSION.to_owned(),
        }))
    }
}
