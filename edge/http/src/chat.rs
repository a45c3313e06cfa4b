//! The chat of a channel at `/selvage/chat/live/NAME`. Every request needs the right to play the stream.
//!
//! `GET` returns the [document](chat::Document). That is the same for all viewers and is answered at once, so a cache can serve
//! any number of readers. `POST` delivers one [command](chat::Message), and is answered when the Raft log has committed it.

use std::time::Duration;

use access::gate::Standing;
use axum::Router;
use axum::body::Body;
use axum::extract::Path;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use chat::limits::MESSAGE_BYTES_MAX;
use chat::{ChatId, Command, Message, Refusal, Writer};
use node::budget::Need;
use recording::sessions::Audience;
use serde_json::json;
use settings::channel::Channel;
use settings::chat::Current;

use super::charge::Price;
use super::refusal::{refuse, short};
use super::sender::{Sender, Senders};
use super::sharing::{briefly, json, preflight};
use super::{Web, status};
use edge_access::{Grant, Play};

/// How long a writer may take to send a request's body.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// An open chat that a viewer may read.
struct Found {
    id: ChatId,
    secret: access::issued::Hash,
    invited_only: bool,
    is_rehearsal: bool,
}

pub(super) fn routes(web: &Web) -> Router<Senders> {
    let (reading, writing) = (web.clone(), web.clone());
    let read = async move |sender: Sender, Path(path): Path<String>| {
        Box::pin(serve(&reading, &sender, &path)).await
    };
    let write = async move |sender: Sender, Path(path): Path<String>, body: Body| {
        let response = Box::pin(write(&writing, &sender, &path, body)).await;
        response.unwrap_or_else(|refusal| *refusal)
    };
    let methods = get(read).post(write).options(preflight);
    Router::new().route("/selvage/chat/{*path}", methods)
}

pub(super) async fn serve(web: &Web, sender: &Sender, path: &str) -> Response {
    let grant = match status::admit(web, sender, path).await {
        Ok(grant) => grant,
        Err(refusal) => return *refusal,
    };
    let response = read(web, sender, &grant).await;
    status::share_with(response.unwrap_or_else(|refusal| *refusal), &grant, sender)
}

async fn read(web: &Web, sender: &Sender, grant: &Grant<Play>) -> Result<Response, Box<Response>> {
    let Some(found) = find(web, sender, grant)? else {
        return Ok(briefly(json(&chat::Document::default(), "no-cache")));
    };
    let chat = web.chats.open(&found.id).await.map_err(refused)?;
    let document = chat.document(found.invited_only);
    let tag = format!("\"{:016x}\"", document.tag);
    // A cache that compresses the document makes the tag weak.
    let known = sender.headers.get(header::IF_NONE_MATCH);
    let is_known = known.is_some_and(|it| it.as_bytes().ends_with(tag.as_bytes()));
    let headers = [
        (header::CONTENT_TYPE, "application/json"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CACHE_CONTROL, "no-cache"),
        (header::ETAG, &tag),
    ];
    let response = match is_known {
        true => (StatusCode::NOT_MODIFIED, headers).into_response(),
        // A slow reader keeps a document that the chat has replaced.
        false => Price::of(document.json.len() as u64).on((headers, document.json).into_response()),
    };
    Ok(match found.is_rehearsal {
        true => response,
        false => briefly(response),
    })
}

async fn write(
    web: &Web,
    sender: &Sender,
    path: &str,
    body: Body,
) -> Result<Response, Box<Response>> {
    let account = (web.gate.budget()).account(node::budget::Payer::viewer(sender.peer.ip()));
    let _permit = (account.take(2 * MESSAGE_BYTES_MAX as u64, Need::New)).map_err(short)?;
    // The body comes before the grant, so that a slow writer cannot use a link that was revoked meanwhile.
    let body = tokio::time::timeout(BODY_TIMEOUT, axum::body::to_bytes(body, MESSAGE_BYTES_MAX));
    let body = body.await.ok().and_then(Result::ok);
    let grant = status::admit(web, sender, path).await?;
    let too_long = || {
        Refusal::Invalid(format!(
            "expected a body of at most {MESSAGE_BYTES_MAX} bytes"
        ))
    };
    let message = body.ok_or_else(too_long).and_then(|it| Message::parse(&it));
    let message = message.map_err(refused)?;
    let found = find(web, sender, &grant)?.ok_or_else(|| refused(Refusal::Closed))?;
    let standing = standing(web, sender, &found.id);
    // Another site could otherwise make its visitors write and vote.
    if !standing.is_invited
        && let Some(refusal) = sender.explain_cross_origin()
    {
        return Err(refusal.into());
    }
    let answer = carry_out(web, sender, &found, standing, &message).await;
    let response = json(&answer.map_err(refused)?, "no-store");
    Ok(status::share_with(response, &grant, sender))
}

async fn carry_out(
    web: &Web,
    sender: &Sender,
    found: &Found,
    standing: Standing,
    Message { browser, command }: &Message,
) -> Result<serde_json::Value, Refusal> {
    let address = node::http::subscriber(sender.peer.ip());
    let writer = Writer::new(
        (&found.id.channel, &found.secret),
        standing,
        browser,
        address,
    )?;
    let (chat, invited_only) = (web.chats.open(&found.id).await?, found.invited_only);
    let is_new = (web.chats)
        .command(&chat, &writer, command, invited_only)
        .await?;
    if let Command::Vote { .. } = command {
        return Ok(json!({ "is_counted": is_new }));
    }
    let now_ms = node::clock::now_ms();
    // The document spares a writer the wait for a cache.
    Ok(chat.look(|room| {
        json!({
            "profile": room.profile(&writer, invited_only, now_ms),
            "document": room.document(invited_only),
        })
    }))
}

/// `None` while the channel has no broadcast that the viewer may watch live.
fn find(web: &Web, sender: &Sender, grant: &Grant<Play>) -> Result<Option<Found>, Box<Response>> {
    let absent = || Box::new(refuse(StatusCode::NOT_FOUND, "this stream has no chat"));
    let channel = web.channels.card_of(grant)?.ok_or_else(absent)?.name;
    // Both rows come from one copy, so the settings are those of the chat's broadcast.
    let tables = web.gate.settings();
    let row = tables.get::<Channel>(channel.as_str()).row;
    let settings = row
        .map(|it| it.settings)
        .filter(|it| it.chat)
        .ok_or_else(absent)?;
    let current = tables.get::<Current>(channel.as_str()).row;
    let Some(
        current @ Current {
            secret: Some(secret),
            ..
        },
    ) = current.filter(|chat| node::clock::now_ms() < chat.closes_ms)
    else {
        return Ok(None);
    };
    let id = ChatId {
        channel,
        broadcast: current.broadcast,
        tag: current.tag,
    };
    let is_withheld = settings.private && grant.audience() == Audience::Viewer
        || settings.rehearsal && !standing(web, sender, &id).has_preview;
    Ok((!is_withheld).then_some(Found {
        id,
        secret: secret.0,
        invited_only: settings.chat_invited_only,
        is_rehearsal: settings.rehearsal,
    }))
}

fn standing(web: &Web, sender: &Sender, id: &ChatId) -> Standing {
    web.gate
        .standing(sender.caller(sender.query()), &id.channel)
}

fn refused(refusal: Refusal) -> Box<Response> {
    let body = json!({
        "code": refusal.code(),
        "description": refusal.to_string(),
        "seconds": refusal.seconds(),
    });
    let mut response = json(&body, "no-store");
    *response.status_mut() = refusal.status().try_into().unwrap_or_default();
    let headers = response.headers_mut();
    headers.insert(
        header::ACCESS_CONTROL_ALLOW_ORIGIN,
        HeaderValue::from_static("*"),
    );
    headers.extend(refusal.seconds().map(|it| (header::RETRY_AFTER, it.into())));
    Box::new(response)
}
