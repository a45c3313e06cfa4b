//! Answers the requests that the API of a 0.3.0 origin lacks, with the other services of the origins.
//!
//! Last needed for release 0.3.0.

use std::collections::BTreeMap;
use std::time::Duration;

use api::recordings::{check_segment, nothing};
use api::{Error, Page, Request};
use bytes::Bytes;
use fabric::v1::apps_client::AppsClient;
use fabric::v1::piece_query::Purpose;
use fabric::v1::recordings_client::RecordingsClient;
use fabric::v1::{AppDeployment, RecordingNamesQuery, RecordingQuery};
use fabric::{GRPC_MESSAGE_MAX, pieces};
use futures_util::future::join_all;
use model::StreamKey;
use node::admin::{ApiCall, ApiReply};
use recording::Piece;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::Backend;
use crate::cluster::channels::Channels;
use crate::cluster::operate::Origin;

/// How long one origin may take to report or to store a segment, and all to learn of a deployment.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How often origins are asked whether a deployment has reached them.
const SPREAD_AGAIN: Duration = Duration::from_millis(200);

pub(super) const fn is_needed(origin: &Origin) -> bool {
    origin.version.is_empty()
}

#[allow(
    clippy::wildcard_enum_match_arm,
    reason = "the origin answers or refuses all other requests"
)]
pub(super) async fn answer(
    backend: &Backend,
    origin: Origin,
    request: Request,
    call: ApiCall,
) -> Result<ApiReply, Error> {
    request.check_export(call.may_export)?;
    let Backend {
        channels, library, ..
    } = backend;
    let value = match request {
        Request::Recordings { page, scan } => match list(origin, &page).await {
            Err(_) if scan => api::recordings::list(&library.scan().await?, &page),
            listed => listed?,
        },
        Request::DeleteRecording(key) => delete(origin, &key).await?,
        Request::Segments(key) => library.segments(key).await?,
        Request::Segment(key, piece) => {
            return library.segment(key, piece).await.map(ApiReply::segment);
        }
        Request::StoreSegment(key, piece, _) => store(channels, &key, piece, call.body).await?,
        Request::Deploy { app, files } => deploy(channels, origin, &app, files).await?,
        _ => return origin.call(call).await,
    };
    Ok(ApiReply::new(200, &value))
}

/// The pages of 0.3.0 have at most 1,000 recordings.
async fn list(origin: Origin, page: &Page) -> Result<Value, Error> {
    let mut origin =
        RecordingsClient::new(origin.channel).max_decoding_message_size(GRPC_MESSAGE_MAX);
    let messages = origin.summaries(RecordingNamesQuery {}).await;
    let mut messages = messages
        .map_err(|status| Error::Unavailable(status.message().to_owned()))?
        .into_inner();
    let mut all = Vec::new();
    while let Some(message) = messages.message().await? {
        all.extend(message.recordings);
    }
    Ok(api::recordings::list(&all, page))
}

/// The API of 0.3.0 does not count the segments.
async fn delete(origin: Origin, key: &StreamKey) -> Result<Value, Error> {
    let query = RecordingQuery {
        key: Some(key.into()),
        ..RecordingQuery::default()
    };
    let deleted = RecordingsClient::new(origin.channel).delete(query).await?;
    match deleted.into_inner().pieces {
        0 => Err(nothing()),
        segments => Ok(json!({ "segments": segments })),
    }
}

async fn store(
    channels: &Channels,
    key: &StreamKey,
    piece: Piece,
    file: Bytes,
) -> Result<Value, Error> {
    check_segment(&piece, &file)?;
    let store = |(_, channel)| {
        let data = std::slice::from_ref(&file);
        let messages = pieces::store(key, piece.to_string(), data, Purpose::Unspecified.into());
        let mut origin = RecordingsClient::new(channel);
        async move { origin.store(futures_util::stream::iter(messages)).await }
    };
    Ok(json!({"copies": pieces::store_copies(channels.all(), TIMEOUT, store).await?}))
}

async fn deploy(
    channels: &Channels,
    origin: Origin,
    app: &str,
    files: Option<String>,
) -> Result<Value, Error> {
    let deployment = AppDeployment {
        name: app.to_owned(),
        files: files.unwrap_or_default(),
    };
    let deployed = AppsClient::new(origin.channel).deploy(deployment).await?;
    let report = |(address, channel)| async move {
        let mut origin = AppsClient::new(channel).max_decoding_message_size(GRPC_MESSAGE_MAX);
        let report =
            tokio::time::timeout(TIMEOUT, origin.report(api::apps::query(&BTreeMap::new())));
        (address, report.await)
    };
    let until = Instant::now() + TIMEOUT;
    loop {
        let (mut reports, mut silent) = (Vec::new(), Vec::new());
        for (address, answer) in join_all(channels.all().into_iter().map(report)).await {
            match answer {
                Ok(Ok(report)) => reports.push(report.into_inner()),
                Ok(Err(_)) | Err(_) => silent.push(address.to_string()),
            }
        }
        let (answer, is_everywhere) =
            api::apps::deployed(&reports, &silent, app, &deployed.get_ref().version);
        if is_everywhere || Instant::now() >= until {
            return Ok(answer);
        }
        tokio::time::sleep(SPREAD_AGAIN).await;
    }
}
