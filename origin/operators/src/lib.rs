//! What operators ask of an origin: at its admin port, or through an edge. It answers for the whole cluster.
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
mod events;
mod recordings;
mod requests;
mod running;
mod segments;
mod sessions;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use api::{ApiCall, ApiReply, Content, Error, Request};
use fabric::v1;
use fabric::v1::operate_server::{Operate, OperateServer};
use node::shutdown::Drain;
use node::task::boxed;
use node_admin::{Admin, Left, Status};
use tokio::sync::Mutex;
use tokio::time::Instant;

pub use self::backup::Backups;
pub use self::running::Running;

/// All who follow the events of the API share an overview for this long, since each one asks all edges.
const SHARED: Duration = Duration::from_millis(500);

/// The listener for operators is bound before the origin runs. Clones are the same.
#[derive(Clone, Default)]
pub struct Operators {
    running: Arc<OnceLock<Running>>,
    overview: Arc<Mutex<Option<(Instant, ApiReply)>>>,
}

impl Operators {
    /// The origin runs. Only the first call counts.
    pub fn start(&self, running: Running) {
        let _ = self.running.set(running);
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
        if call.method == "DELETE" {
            let reply = running.answer(request, call).await;
            // Broadcasts, sessions, recordings and channels each take chats with them.
            boxed(running.sweep_chats()).await;
            return reply;
        }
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
