//! The admin API at an edge. An origin answers, except in two cases:
//!
//! * Changes of keys go to the origin as hashes, so that no secret crosses a link, and return when the edge knows them.
//! * A kick closes the edge's own clients first, which also works without an origin.

mod compat;

use std::sync::Arc;

use api::{Error, Request, Whom};
use node::admin::{Api, ApiCall, ApiReply};

use super::status::Operators;
use crate::cluster::channels::Channels;
use crate::cluster::library::Library;
use crate::cluster::operate::{self, CALL_TIMEOUT, DEPLOY_TIMEOUT, Origin};

/// The parts of an edge that the API uses. Clones are the same.
#[derive(Clone)]
pub(crate) struct Backend {
    pub(crate) operators: Operators,
    pub(crate) channels: Channels,
    pub(crate) library: Library,
}

impl Backend {
    pub(crate) fn into_api(self) -> Api {
        Arc::new(move |call| {
            let backend = self.clone();
            Box::pin(async move { backend.answer(call).await })
        })
    }

    async fn answer(&self, call: ApiCall) -> ApiReply {
        let request = Request::parse(&call.method, &call.target, &call.body);
        match &request {
            Ok(Request::Kick(Whom::Named(whom), seconds)) => {
                self.operators.kick(whom, *seconds).await
            }
            Ok(Request::ChangeKey(change)) => self.operators.change_key(change.clone()).await,
            // The body may have a secret.
            Err(error) if call.target.starts_with("/keys") => {
                ApiReply::of(Err(error.clone().into_parts()))
            }
            Ok(Request::DeleteRecording(key)) => {
                let key = key.clone();
                let reply = operate::within(CALL_TIMEOUT, self.pass_on(request, call)).await;
                self.library.forget(&key);
                reply
            }
            Ok(Request::Deploy { .. }) => {
                operate::within(DEPLOY_TIMEOUT, self.pass_on(request, call)).await
            }
            // An origin of a later release may know a request that this edge does not.
            Ok(_) | Err(_) => operate::within(CALL_TIMEOUT, self.pass_on(request, call)).await,
        }
    }

    async fn pass_on(
        &self,
        request: Result<Request, Error>,
        call: ApiCall,
    ) -> Result<ApiReply, Error> {
        let origin = Origin::choose(&self.channels).await?;
        match compat::is_needed(&origin) {
            true => node::task::boxed(compat::answer(self, origin, request?, call)).await,
            false => origin.call(call).await,
        }
    }
}
