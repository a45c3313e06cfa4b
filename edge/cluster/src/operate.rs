//! Sends requests of the admin API to an origin.

use std::time::Duration;

use api::{ApiCall, ApiReply, Content, Error};
use fabric::v1::operate_client::OperateClient;
use node::origins::{Origin, OriginList, gather};
use node::task::boxed;

/// How long origins may take to say whether they have a leader.
const CHOICE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long the chosen origin may take: it waits for the Raft log and for other nodes.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(20);

/// How long the chosen origin may take for a deployment, which the Raft log stores in steps.
pub const DEPLOY_TIMEOUT: Duration = Duration::from_secs(40);

/// The origin that gets a request. No other one gets it, since a change without a response may have been made.
pub struct Chosen(Origin);

impl Chosen {
    /// The first origin that has a leader and the nodes' reports, or else any. A paused origin is not chosen: it would carry out the
    /// request when it wakes, and might delete a later recording.
    pub async fn among(origins: &OriginList) -> Result<Self, Error> {
        let mut answers = gather(origins.all(), CHOICE_TIMEOUT, |origin| {
            let mut client = OperateClient::new(origin.clone());
            boxed(async move {
                let reply = client.call(fabric::v1::ApiCall::default()).await?;
                Ok((Self(origin), reply.into_inner()))
            })
        });
        let mut any = None;
        while let Some(answer) = answers.next().await {
            match answer {
                Ok((origin, reply)) if reply.status != 200 => any = Some(origin),
                Ok((origin, _)) => return Ok(origin),
                Err(_) => {}
            }
        }
        any.ok_or_else(|| Error::Unavailable("no origin answers".into()))
    }

    pub async fn call(self, call: ApiCall) -> Result<ApiReply, Error> {
        let ApiCall {
            method,
            target,
            body,
            may_export,
            token_fingerprint,
        } = call;
        let mut client = OperateClient::new(self.0).max_decoding_message_size(api::MESSAGE_MAX);
        let reply = client
            .call(fabric::v1::ApiCall {
                method,
                target,
                body,
                may_export,
                token_fingerprint,
            })
            .await;
        let reply = reply
            .map_err(|status| Error::Unavailable(status.message().to_owned()))?
            .into_inner();
        Ok(ApiReply {
            status: reply.status.try_into().unwrap_or(500),
            body: reply.body,
            content: match (reply.is_segment, reply.is_csv) {
                (true, _) => Content::Segment,
                (false, true) => Content::Csv,
                (false, false) => Content::Json,
            },
        })
    }
}

/// The response to a request that an origin answers within `timeout`, or an error response.
pub async fn within(
    timeout: Duration,
    reply: impl Future<Output = Result<ApiReply, Error>>,
) -> ApiReply {
    let late = |_| {
        Err(Error::Unavailable(
            "the origin takes too long; a change may still be made".into(),
        ))
    };
    let reply = tokio::time::timeout(timeout, reply)
        .await
        .unwrap_or_else(late);
    reply.unwrap_or_else(ApiReply::from)
}
