//! `/api/v1`: the routes that every node has. An origin answers them; see the crate `api`.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use serde_json::{Value, json};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;

use crate::task::Boxed;

/// What the token of a request allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Admin,
    Reader,
}

/// A request whose token was checked.
#[derive(Clone, Debug, Default)]
pub struct ApiCall {
    /// The HTTP method.
    pub method: String,
    /// Path and query, without `/api/v1`.
    pub target: String,
    /// JSON, the file of a recording segment, or nothing.
    pub body: Bytes,
    /// Whether the token allows reading the media of recordings.
    pub may_export: bool,
}

/// The response to an [`ApiCall`].
#[derive(Clone, Debug)]
pub struct ApiReply {
    /// The HTTP status code.
    pub status: u16,
    /// JSON, unless `is_segment`.
    pub body: Bytes,
    /// Whether the body is the file of a recording segment.
    pub is_segment: bool,
}

/// Answers the API.
pub type Api = Arc<dyn Fn(ApiCall) -> Boxed<'static, ApiReply> + Send + Sync>;

/// The version of this program.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Bytes of a request's body, except for the two kinds below.
const BODY_MAX: usize = 16 << 10;

/// Bytes of the files of a deployment, as JSON. Origins refuse more.
pub(super) const FILES_MAX: usize = 8 << 20;

/// Bytes of a recording segment.
pub const SEGMENT_MAX: usize = 48 << 20;

/// Clients that follow events at one node, and how often the cluster is asked for each.
const FOLLOWERS_MAX: usize = 64;
const EVENTS_EVERY: Duration = Duration::from_secs(1);

impl ApiCall {
    /// A request that exports nothing.
    pub fn new(method: &str, target: &str, body: impl Into<Bytes>) -> Self {
        Self {
            method: method.to_owned(),
            target: target.to_owned(),
            body: body.into(),
            may_export: false,
        }
    }

    /// A request that changes nothing.
    #[must_use]
    pub fn get(target: &str) -> Self {
        Self::new("GET", target, "")
    }
}

impl ApiReply {
    /// A response with this value.
    #[must_use]
    pub fn new(status: u16, value: &Value) -> Self {
        let body = format!("{value}\n").into();
        Self {
            status,
            body,
            is_segment: false,
        }
    }

    /// A response with the file of a recording segment.
    #[must_use]
    pub const fn segment(body: Bytes) -> Self {
        Self {
            status: 200,
            body,
            is_segment: true,
        }
    }

    /// A response with a value, or with the status, the code and the message of an error.
    #[must_use]
    pub fn of(outcome: Result<Value, (u16, &str, String)>) -> Self {
        match outcome {
            Ok(value) => Self::new(200, &value),
            Err((status, code, message)) => Self::error(status, code, &message),
        }
    }

    pub(super) fn invalid(message: &str) -> Self {
        Self::error(400, "invalid", message)
    }

    pub(super) fn only(methods: &str) -> Self {
        Self::error(
            405,
            "method_not_allowed",
            &format!("this path takes: {methods}"),
        )
    }

    /// An error with a code for programs and a message for people.
    #[must_use]
    pub fn error(status: u16, code: &str, message: &str) -> Self {
        Self::new(
            status,
            &json!({"error": {"code": code, "message": message}}),
        )
    }

    /// The value of a successful response.
    ///
    /// # Errors
    /// The message of another one.
    pub fn value(&self) -> Result<Value, String> {
        let value: Value = serde_json::from_slice(&self.body).map_err(|it| it.to_string())?;
        match value["error"]["message"].as_str() {
            Some(message) if self.status >= 400 => Err(message.to_owned()),
            Some(_) | None => Ok(value),
        }
    }
}

impl IntoResponse for ApiReply {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::BAD_GATEWAY);
        let kind = if self.is_segment {
            "video/x-flv"
        } else {
            "application/json"
        };
        let headers = [
            (header::CONTENT_TYPE, kind),
            (header::CACHE_CONTROL, "no-store"),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        ];
        let allowed = (status == StatusCode::METHOD_NOT_ALLOWED).then(|| {
            let message = self.value().err().unwrap_or_default();
            let methods = message.rsplit(": ").next().unwrap_or_default();
            [(header::ALLOW, methods.to_owned())]
        });
        (status, headers, allowed, self.body).into_response()
    }
}

/// The routes below `prefix`, which does not end with a slash.
pub(super) fn routes(prefix: &str, node: &str, api: Api) -> Router {
    let port = Port {
        api,
        node: node.to_owned(),
        skipped: prefix.len() + "/api/v1".len(),
        followers: Arc::new(Semaphore::new(FOLLOWERS_MAX)),
    };
    let answer = move |request: Request| crate::task::boxed(port.clone().answer(request));
    Router::new().route(&format!("{prefix}/api/v1/{{*rest}}"), any(answer))
}

/// The API at one port.
#[derive(Clone)]
struct Port {
    api: Api,
    node: String,
    /// Bytes of a path before its target.
    skipped: usize,
    followers: Arc<Semaphore>,
}

impl Port {
    async fn answer(self, request: Request) -> Response {
        let (head, body) = request.into_parts();
        let target = head.uri.path_and_query().map_or("", |it| it.as_str());
        let target = target.get(self.skipped..).unwrap_or_default();
        let is_admin = head.extensions.get() == Some(&Role::Admin);
        match (
            model::url::without_query(target),
            head.method == Method::GET,
        ) {
            ("/events" | "/role", false) => ApiReply::only("GET").into_response(),
            ("/events", true) => match self.followers.try_acquire_owned() {
                Ok(place) => events(self.api, place),
                Err(_) => {
                    let why = format!("{FOLLOWERS_MAX} clients follow events at this node already");
                    ApiReply::error(503, "unavailable", &why).into_response()
                }
            },
            ("/role", true) => {
                let role = if is_admin { "admin" } else { "reader" };
                let answer = json!({"role": role, "node": self.node, "version": VERSION});
                ApiReply::new(200, &answer).into_response()
            }
            (path, _) => {
                let most = body_max(&head.method, path);
                let Ok(body) = axum::body::to_bytes(body, most).await else {
                    let why = format!("a body has at most {most} bytes");
                    return ApiReply::invalid(&why).into_response();
                };
                let call = ApiCall {
                    may_export: is_admin,
                    ..ApiCall::new(head.method.as_str(), target, body)
                };
                (self.api)(call).await.into_response()
            }
        }
    }
}

/// Only methods that need the admin token have large bodies.
fn body_max(method: &Method, path: &str) -> usize {
    if method == Method::PUT && path.starts_with("/segments/") {
        SEGMENT_MAX
    } else if method == Method::POST && path.starts_with("/apps/") && path.ends_with("/deploy") {
        FILES_MAX + BODY_MAX
    } else {
        BODY_MAX
    }
}

/// Server-sent events, until the client leaves.
fn events(api: Api, place: OwnedSemaphorePermit) -> Response {
    let (sender, receiver) = mpsc::channel::<Result<String, Infallible>>(1);
    crate::task::spawn(async move {
        let (_place, mut live) = (place, None);
        loop {
            let text = match api(ApiCall::get("/overview?names=true")).await.value() {
                Ok(overview) => changes(&mut live, overview),
                Err(message) => event("unavailable", &json!({ "message": message })),
            };
            let sent = sender.send(Ok(text)).await;
            let left = tokio::time::timeout(EVENTS_EVERY, sender.closed());
            if sent.is_err() || left.await.is_ok() {
                return;
            }
        }
    });
    let headers = [
        ("content-type", "text/event-stream"),
        ("cache-control", "no-store"),
        ("x-accel-buffering", "no"),
    ];
    (headers, Body::from_stream(ReceiverStream::new(receiver))).into_response()
}

/// The events between two overviews. `live` has the names and epochs of the one before.
fn changes(live: &mut Option<BTreeSet<(String, u64)>>, mut overview: Value) -> String {
    let names = overview.as_object_mut().and_then(|it| it.remove("names"));
    let names = names.iter().filter_map(Value::as_object).flatten();
    let now: BTreeSet<_> = names
        .map(|(name, epoch)| (name.clone(), epoch.as_u64().unwrap_or_default()))
        .collect();
    let (before, mut text) = (live.as_ref().unwrap_or(&now), String::new());
    for (kind, had, has) in [
        ("stream.ended", before, &now),
        ("stream.began", &now, before),
    ] {
        for (name, epoch) in had.difference(has) {
            text += &event(kind, &json!({"name": name, "epoch": epoch}));
        }
    }
    *live = Some(now);
    text + &event("overview", &overview)
}

/// JSON has no line breaks, so it is one line of data.
fn event(kind: &str, data: &Value) -> String {
    format!("event: {kind}\ndata: {data}\n\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_name_the_publishes_that_have_ended_and_begun() {
        let mut live = None;
        let first = changes(
            &mut live,
            json!({"viewers": 1, "names": {"live/a": 7, "live/b": 8}}),
        );
        assert_eq!(first, "event: overview\ndata: {\"viewers\":1}\n\n");
        let second = changes(&mut live, json!({"names": {"live/a": 9, "live/b": 8}}));
        let kinds: Vec<_> = second.lines().filter(|it| !it.is_empty()).collect();
        let expected = [
            "event: stream.ended",
            r#"data: {"epoch":7,"name":"live/a"}"#,
            "event: stream.began",
            r#"data: {"epoch":9,"name":"live/a"}"#,
            "event: overview",
            "data: {}",
        ];
        assert_eq!(kinds, expected);
    }
}
