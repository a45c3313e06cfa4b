//! The admin API at an edge. An origin answers, except in these cases:
//!
//! * Changes of keys go to the origin as hashes, so that no secret crosses a link, and return when the edge knows them.
//! * A kick closes the edge's own clients first, which also works without an origin.
//! * Without an origin, the edge lists its own.

use std::sync::Arc;

use api::problems::Known;
use api::routes::{ListEvents, ListProblems};
use api::{ApiCall, ApiReply, Error, ErrorCode, Request, Route as _, Whom};
use node::origins::OriginList;
use node::problems::Problems;
use node_admin::Api;

use super::status::Operators;
use edge_cluster::operate::{self, CALL_TIMEOUT, Chosen, DEPLOY_TIMEOUT};

/// The parts of an edge that the API uses. Clones are the same.
#[derive(Clone)]
pub(crate) struct Backend {
    pub(crate) operators: Operators,
    pub(crate) origins: OriginList,
    pub(crate) problems: Problems,
}

impl Backend {
    pub(crate) fn into_api(self) -> Api {
        Arc::new(move |call| {
            let backend = self.clone();
            Box::pin(async move { backend.answer(call).await })
        })
    }

    async fn answer(&self, call: ApiCall) -> ApiReply {
        let request = Request::parse(&call);
        match &request {
            Ok(Request::Kick(Whom::Named(whom), seconds)) => {
                self.operators.kick(whom, *seconds).await
            }
            Ok(Request::ChangeKey(change)) => self.operators.change_key(change.clone()).await,
            // The body may have a secret.
            Err(error) if call.target.starts_with("/keys") => error.clone().into(),
            Ok(Request::Problems(stream, page)) => match self.ask_origin(call).await {
                Some(reply) => reply,
                None => {
                    let view = self
                        .problems
                        .with(|node, now| reports::View::of_problems(node, now));
                    ListProblems::reply(Known::from(view).list(stream.as_ref(), page))
                }
            },
            Ok(Request::EventLog(wanted)) => match self.ask_origin(call).await {
                Some(reply) => reply,
                // The edge knows no other node's events, so it would count them as lost.
                None if wanted.resumes => {
                    ApiReply::error(ErrorCode::Unavailable, "no origin answers")
                }
                None => ListEvents::reply(
                    self.problems
                        .with(|node, _| api::events::list(node, wanted.clone())),
                ),
            },
            Ok(Request::Deploy { .. } | Request::Import(_)) => {
                operate::within(DEPLOY_TIMEOUT, self.pass_on(call)).await
            }
            // An origin of a later release may know a request that this edge does not.
            Ok(_) | Err(_) => operate::within(CALL_TIMEOUT, self.pass_on(call)).await,
        }
    }

    /// The response of an origin; `None` if none is available.
    async fn ask_origin(&self, call: ApiCall) -> Option<ApiReply> {
        let reply = operate::within(CALL_TIMEOUT, self.pass_on(call)).await;
        (reply.status != 503).then_some(reply)
    }

    async fn pass_on(&self, call: ApiCall) -> Result<ApiReply, Error> {
        Chosen::among(&self.origins).await?.call(call).await
    }
}
