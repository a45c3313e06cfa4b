//! `/api/v1`: the routes that every node has. An origin answers them; see the crate `api`.

use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::http::Method;
use axum::response::{IntoResponse as _, Response};
use axum::routing::any;
use model::url;
use serde_json::json;
use tokio::sync::Semaphore;

use super::call::{Api, ApiCall, ApiReply};
use super::events;
use crate::http::Priority;

/// What the token of a request allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Admin,
    Reader,
}

/// The version of this program.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Bytes of a request's body, except for the kinds below.
const BODY_MAX: usize = 16 << 10;

/// Bytes of the files of a deployment, as JSON. Origins refuse more.
pub(super) const FILES_MAX: usize = 8 << 20;

/// Bytes of a recording segment.
pub const SEGMENT_MAX: usize = 48 << 20;

/// Bytes of a channel's poster.
const POSTER_MAX: usize = 1 << 20;

/// Clients that follow events at one port, for each role.
const FOLLOWERS_MAX: usize = 64;

/// The routes below `prefix`, which does not end with a slash. `view` is the path of the viewers' routes, if this port has them there.
pub(super) fn routes(prefix: &str, node: &str, view: Option<String>, api: Api) -> Router {
    let port = Port {
        api,
        node: node.to_owned(),
        view,
        skipped: prefix.len() + "/api/v1".len(),
        admin_followers: Arc::new(Semaphore::new(FOLLOWERS_MAX)),
        reader_followers: Arc::new(Semaphore::new(FOLLOWERS_MAX)),
    };
    let answer = move |request: Request| crate::task::boxed(port.clone().answer(request));
    Router::new().route(&format!("{prefix}/api/v1/{{*rest}}"), any(answer))
}

/// The API at one port.
#[derive(Clone)]
struct Port {
    api: Api,
    node: String,
    view: Option<String>,
    /// Bytes of a path before its target.
    skipped: usize,
    admin_followers: Arc<Semaphore>,
    reader_followers: Arc<Semaphore>,
}

impl Port {
    async fn answer(self, request: Request) -> Response {
        let (head, body) = request.into_parts();
        let target = head.uri.path_and_query().map_or("", |it| it.as_str());
        let target = target.get(self.skipped..).unwrap_or_default();
        let is_admin = head.extensions.get() == Some(&Role::Admin);
        let followers = match is_admin {
            true => self.admin_followers,
            false => self.reader_followers,
        };
        match (url::without_query(target), head.method == Method::GET) {
            ("/events" | "/role", false) => ApiReply::only("GET").into_response(),
            ("/events", true) => match followers.try_acquire_owned() {
                Ok(slot) => {
                    // A follower can resume, so it gives way to commands at a full listener.
                    Priority::set(&head.extensions, false);
                    let header = head.headers.get("last-event-id");
                    let header =
                        header.map(|it| String::from_utf8_lossy(it.as_bytes()).into_owned());
                    let after = || {
                        url::values(url::split_query(target).1, "after")
                            .next()
                            .map(url::decode_form)
                    };
                    let last_id = header.filter(|it| !it.is_empty()).or_else(after);
                    events::follow(self.api, last_id, slot).await
                }
                Err(_) => {
                    let why = format!("{FOLLOWERS_MAX} clients follow events at this node already");
                    ApiReply::error(503, "unavailable", &why).into_response()
                }
            },
            ("/role", true) => {
                let role = if is_admin { "admin" } else { "reader" };
                let answer =
                    json!({"role": role, "node": self.node, "version": VERSION, "view": self.view});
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
    } else if method == Method::POST
        && path.starts_with("/apps/")
        && (path.ends_with("/deploy") || path.ends_with("/import"))
    {
        FILES_MAX + BODY_MAX
    } else if method == Method::PUT && path.starts_with("/channels/") {
        POSTER_MAX
    } else {
        BODY_MAX
    }
}
