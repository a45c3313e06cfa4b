//! `GET /events`: follows `/event-log` and `/overview` for one client, and sends both as server-sent events.

use std::time::Duration;

use api::input::{EventLogQuery, Number, OverviewQuery, PAGE_MAX};
use api::response::Notice;
use api::routes::{GetOverview, ListEvents};
use api::{ApiReply, Route as _};
use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use serde_json::{Value, to_value};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;

use super::Api;
use super::http::respond;

/// How often the cluster is asked.
const EVERY: Duration = Duration::from_secs(1);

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
        Err(refusal) if refusal.status == 400 => return respond(refusal),
        events => events.unwrap_or_default(),
    };
    let (sender, receiver) = mpsc::channel::<Result<String, !>>(1);
    node::task::spawn(async move {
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
        let query = EventLogQuery {
            after: self.cursor.clone(),
            limit: Some(Number(PAGE_MAX)),
            resumes: self.resumes,
        };
        let reply = (self.api)(ListEvents { query }.call()).await;
        let Ok(log) = ListEvents::response(&reply) else {
            return Err(reply);
        };
        let mut text = String::new();
        if log.missed {
            let message = "Some events are no longer kept. Read the current state from the API.";
            text += &notice("missed", message.to_owned());
        }
        let has_more = log.events.len() as u64 == PAGE_MAX;
        for mut it in log.events {
            let cursor = it.cursor.take();
            text += &event(
                &it.kind,
                &to_value(&it).unwrap_or_default(),
                cursor.as_deref(),
            );
        }
        (self.cursor, self.resumes) = (Some(log.next), false);
        Ok((text, has_more))
    }

    /// The overview has an ID, too, so that a client can resume although it has seen no other event.
    async fn overview(&self) -> String {
        // An origin shares the overview with names among all who ask. It stays JSON, to keep the fields of a later release.
        let query = OverviewQuery { names: true };
        match (self.api)(GetOverview { query }.call()).await.value() {
            Ok(mut overview) => {
                overview.as_object_mut().map(|it| it.remove("names"));
                event(
                    "overview",
                    &overview,
                    self.cursor.as_deref().filter(|_| !self.resumes),
                )
            }
            Err(message) => notice("unavailable", message),
        }
    }
}

fn notice(kind: &str, message: String) -> String {
    event(
        kind,
        &to_value(Notice { message }).unwrap_or_default(),
        None,
    )
}

/// JSON has no line breaks, so it is one line of data.
fn event(kind: &str, data: &Value, id: Option<&str>) -> String {
    let id = id.map(|id| format!("id: {id}\n")).unwrap_or_default();
    format!("event: {kind}\ndata: {data}\n{id}\n")
}
