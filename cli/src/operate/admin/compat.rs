//! Sends the requests that the API of a 0.3.0 node lacks to that node's routes outside `/api`.
//!
//! Last needed for release 0.3.0.

use std::time::Duration;

use api::{Error, KeyChange, NewKey, Request, Whom};
use bytes::Bytes;
use http::Method;
use model::StreamKey;
use model::url::{encode, encode_path};
use node::admin::ApiReply;
use serde_json::{Value, json};

use super::{Admin, HttpRequest, lacks_route, reply};
use crate::exit::Failure;

/// Makes the API's response of a successful response outside `/api`.
type Convert = Box<dyn FnOnce(Bytes) -> ApiReply>;

/// Whether the node does not report a version. It is asked once.
pub(super) async fn is_needed(admin: &Admin, timeout: Duration) -> Result<bool, Failure> {
    if let Some(is_needed) = admin.needs_compat.get() {
        return Ok(*is_needed);
    }
    let role = HttpRequest::new(Method::GET, "/api/v1/role");
    let answer = admin.authorized(timeout, &role).await?;
    let is_needed = lacks_route(&answer) || {
        let role = reply(answer.0, answer.1).value();
        role.map_err(Failure::Unhealthy)?["version"].is_null()
    };
    Ok(*admin.needs_compat.get_or_init(|| is_needed))
}

/// `None` if the API of 0.3.0 has this request.
pub(super) async fn call(
    admin: &Admin,
    timeout: Duration,
    method: &Method,
    target: &str,
    body: &Bytes,
) -> Result<Option<ApiReply>, Failure> {
    let translated = match of_node(method, target, body) {
        Some(translated) => Some(translated),
        None => match Request::parse(method.as_str(), target, body) {
            Ok(request) => of_cluster(request, body),
            Err(error) => return Ok(Some(ApiReply::of(Err(error.into_parts())))),
        },
    };
    let Some((request, convert)) = translated else {
        return Ok(None);
    };
    let (status, body) = admin.ask(timeout, &request).await?;
    Ok(Some(match status.is_success() {
        true => convert(body),
        false => reply(status, body),
    }))
}

/// Names the release as the cause if the node, or the origin that it has asked, lacks a route. In 0.3.0 only the message tells a
/// missing route from a missing object.
pub(super) fn explain_missing_route(reply: ApiReply) -> ApiReply {
    let is_about_route = |why: String| why.starts_with("there is no route");
    if reply.status != 404 || !reply.value().is_err_and(is_about_route) {
        return reply;
    }
    let why = "this command needs release 0.4.0 or later at this node and all origins";
    ApiReply::of(Err(Error::NotFound(why.to_owned()).into_parts()))
}

fn of_node(method: &Method, target: &str, body: &[u8]) -> Option<(HttpRequest, Convert)> {
    let fields = || serde_json::from_slice::<Value>(body).unwrap_or_default();
    Some(match (method.as_str(), target) {
        ("GET", "/node") => (get("/status".into()), same()),
        ("GET", "/node/drain") => (get("/drain".into()), same()),
        ("POST", "/node/drain") => {
            let request = post(format!("/drain?terminating={}", fields()["terminating"]));
            (
                request,
                changed(|_| json!({"draining": true, "left": null})),
            )
        }
        ("POST", "/node/traces") => {
            let fields = fields();
            let stream = encode_path(fields["stream"].as_str()?);
            (
                post(format!("/trace/{stream}?frames={}", fields["frames"])),
                same(),
            )
        }
        _ => return None,
    })
}

#[allow(
    clippy::wildcard_enum_match_arm,
    reason = "the API answers or refuses all other requests"
)]
fn of_cluster(request: Request, body: &Bytes) -> Option<(HttpRequest, Convert)> {
    let recording = |key: &StreamKey| format!("/recordings/{}", encode_path(&key.path()));
    Some(match request {
        Request::Kick(Whom::Named(whom), seconds) => (
            post(format!("/kick/{}?for={seconds}", encode_path(&whom))),
            Box::new(kicked),
        ),
        Request::ChangeKey(KeyChange::Issue(key)) => {
            let request = post(issue_path(&key))
                .with_body(key.secret.unwrap_or_default().expose().to_owned());
            (
                request,
                changed(move |it| json!({"name": key.name, "key": it["key"]})),
            )
        }
        Request::ChangeKey(KeyChange::Rotate {
            name,
            grace,
            secret,
        }) => {
            let request = post(format!("/keys/{}/rotate?grace={grace}", encode(&name)));
            let request = request.with_body(secret.unwrap_or_default().expose().to_owned());
            (
                request,
                changed(move |it| json!({"name": name, "key": it["key"]})),
            )
        }
        Request::Recordings { .. } => (get("/recordings".into()), same()),
        Request::DeleteRecording(key) => (
            HttpRequest::new(Method::DELETE, recording(&key)),
            changed(|it| json!({"segments": it["pieces"]})),
        ),
        Request::Segments(key) => (
            get(recording(&key)),
            changed(|it| json!({"segments": it["parts"], "recording": it["recording"]})),
        ),
        Request::Segment(key, piece) => (
            get(format!("{}/{piece}", recording(&key))),
            Box::new(ApiReply::segment),
        ),
        Request::StoreSegment(key, piece, _) => {
            let request = HttpRequest::new(Method::PUT, format!("{}/{piece}", recording(&key)));
            (request.with_body(body.clone()), same())
        }
        Request::Deploy { app, files } => {
            let action = if files.is_some() {
                "deploy"
            } else {
                "rollback"
            };
            let request = post(format!("/apps/{}/{action}", encode(&app)));
            (request.with_body(files.unwrap_or_default()), same())
        }
        _ => return None,
    })
}

fn issue_path(key: &NewKey) -> String {
    let NewKey {
        name,
        may,
        on,
        public,
        at_once,
        ..
    } = key;
    let [name, may, on, public] = [name, may, on, public].map(|text| encode(text));
    let time = key
        .seconds
        .map(|it| format!("&for={it}"))
        .unwrap_or_default();
    format!("/keys/{name}?may={may}&on={on}&as={public}&at_once={at_once}{time}")
}

fn kicked(body: Bytes) -> ApiReply {
    let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
    let closed = &answer["closed"];
    let outcome = match answer["why"].as_str() {
        None => Ok(json!({ "closed": closed })),
        Some(why) => Err(Error::Unavailable(format!(
            "disconnected {closed} of this edge's clients, but the other edges do not know: {why}"
        ))),
    };
    ApiReply::of(outcome.map_err(Error::into_parts))
}

fn get(path: String) -> HttpRequest {
    HttpRequest::new(Method::GET, path)
}

fn post(path: String) -> HttpRequest {
    HttpRequest::new(Method::POST, path)
}

fn same() -> Convert {
    Box::new(|body| reply(http::StatusCode::OK, body))
}

fn changed(change: impl FnOnce(Value) -> Value + 'static) -> Convert {
    Box::new(|body| {
        ApiReply::new(
            200,
            &change(serde_json::from_slice(&body).unwrap_or_default()),
        )
    })
}
