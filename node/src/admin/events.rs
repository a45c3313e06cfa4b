//! `GET /events`: follows `/event-log` and `/overview` for one client, and sends both as server-sent events.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use model::url;
use serde_json::{Value, json};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;

use super::call::{Api, ApiCall, ApiReply};

/// How often the cluster is asked.
const EVERY: Duration = Duration::from_secs(1);

/// Events that are asked for at a time.
const BATCH: usize = 1_000;

struct Follower {
    api: Api,
    /// The position after the last event that the client has; `None` until an origin has named the present one.
    cursor: Option<String>,
    /// Whether that position comes from the client.
    resumes: bool,
}

/// Sends events until the client leaves. `last_id` is the client's `Last-Event-ID`.
pub(super) async fn follow(
    api: Api,
    last_id: Option<String>,
    slot: OwnedSemaphorePermit,
) -> Response {
    let mut follower = Follower {
        api,
        resumes: last_id.is_some(),
        cursor: last_id,
    };
    // Before the response begins, so that a client misses nothing that happens after it has the headers.
    let mut events = match follower.poll().await {
        Err(refusal) if refusal.status == 400 => return refusal.into_response(),
        events => events.unwrap_or_default(),
    };
    let (sender, receiver) = mpsc::channel::<Result<String, Infallible>>(1);
    crate::task::spawn(async move {
        let (_slot, mut due) = (slot, Instant::now());
        loop {
            let (mut text, has_more) = events;
            if Instant::now() >= due {
                due = Instant::now() + EVERY;
                text += &follower.overview().await;
            }
            if !text.is_empty() && sender.send(Ok(text)).await.is_err() {
                return;
            }
            if !has_more && tokio::time::timeout_at(due, sender.closed()).await.is_ok() {
                return;
            }
            events = follower.poll().await.unwrap_or_default();
        }
    });
    let headers = [
        ("content-type", "text/event-stream"),
        ("cache-control", "no-store"),
        ("x-accel-buffering", "no"),
    ];
    (headers, Body::from_stream(ReceiverStream::new(receiver))).into_response()
}

impl Follower {
    /// The next events, and whether more are ready.
    async fn poll(&mut self) -> Result<(String, bool), ApiReply> {
        let mut target = format!("/event-log?limit={BATCH}&resumes={}", self.resumes);
        if let Some(cursor) = &self.cursor {
            target += &format!("&after={}", url::encode(cursor));
        }
        let reply = (self.api)(ApiCall::get(&target)).await;
        let Ok(mut answer) = reply.value() else {
            return Err(reply);
        };
        let mut text = String::new();
        if answer["missed"] == true {
            let message = "Some events are no longer kept. Read the current state from the API.";
            text += &event("missed", &json!({ "message": message }), None);
        }
        let events = answer["events"].as_array_mut().map(std::mem::take);
        let events = events.unwrap_or_default();
        let has_more = events.len() == BATCH;
        for mut data in events {
            let cursor = data.as_object_mut().and_then(|it| it.remove("cursor"));
            let kind = data["type"].as_str().unwrap_or("unknown");
            text += &event(kind, &data, cursor.as_ref().and_then(Value::as_str));
        }
        (self.cursor, self.resumes) = (answer["next"].as_str().map(str::to_owned), false);
        Ok((text, has_more))
    }

    /// It has an ID, too, so that a client can resume although it has seen no other event.
    async fn overview(&self) -> String {
        match (self.api)(ApiCall::get("/overview?names=true"))
            .await
            .value()
        {
            Ok(mut overview) => {
                overview.as_object_mut().map(|it| it.remove("names"));
                event(
                    "overview",
                    &overview,
                    self.cursor.as_deref().filter(|_| !self.resumes),
                )
            }
            Err(message) => event("unavailable", &json!({ "message": message }), None),
        }
    }
}

/// JSON has no line breaks, so it is one line of data. The ID comes last, because clients of 0.3.0 read the first two lines.
fn event(kind: &str, data: &Value, id: Option<&str>) -> String {
    let id = id.map(|id| format!("id: {id}\n")).unwrap_or_default();
    format!("event: {kind}\ndata: {data}\n{id}\n")
}
