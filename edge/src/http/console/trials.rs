//! A cluster for trials, in which visitors can see an origin fail.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Path};
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use node::health::ClientAddr;
use serde_json::{Value, json};

/// What visitors on the edge's own machine may do to a cluster for trials.
#[derive(Clone)]
pub struct Trials {
    /// The edges, by name, and where browsers reach them.
    pub edges: Vec<(String, SocketAddr)>,
    /// Kills the origin with this name, which returns by itself. Returns whether it was running.
    pub kill: Arc<dyn Fn(&str) -> bool + Send + Sync>,
}

impl Trials {
    pub(super) fn describe(&self) -> Value {
        let edges = self.edges.iter();
        let edges = edges.map(|(name, addr)| json!({"name": name, "address": addr.to_string()}));
        json!({"edges": edges.collect::<Vec<_>>()})
    }

    pub(super) fn routes(&self) -> Router {
        let kill = self.kill.clone();
        let answer = move |ConnectInfo(ClientAddr(client)): ConnectInfo<ClientAddr>,
                           Path(origin): Path<String>,
                           uri: Uri,
                           headers: HeaderMap| {
            let answer = match client.ip().to_canonical().is_loopback() && is_own(&uri, &headers) {
                false => (StatusCode::FORBIDDEN, "only the console may do this\n"),
                true if kill(&origin) => (StatusCode::OK, "killed\n"),
                true => (StatusCode::NOT_FOUND, "no such origin is running\n"),
            };
            std::future::ready::<Response>(answer.into_response())
        };
        Router::new().route("/selvage/origins/{name}/kill", post(answer))
    }
}

/// Whether a request comes from a page of this edge. Another website could send one, too, but browsers then name that
/// website in `Origin`; and if its name was made to lead here, that name is in `Host`.
fn is_own(uri: &Uri, headers: &HeaderMap) -> bool {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    // HTTP/2 has the host in the address.
    let host = uri.authority().map(axum::http::uri::Authority::as_str);
    let Some(host) = host.or_else(|| text(header::HOST)) else {
        return false;
    };
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|it| it.is_ascii_digit()) => name,
        _ => host,
    };
    let is_near = matches!(name, "localhost" | "127.0.0.1" | "[::1]");
    let origin = text(header::ORIGIN).and_then(|origin| origin.split_once("://"));
    is_near && origin.is_some_and(|(_, page)| page == host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_console_can_kill() {
        let check = |host: &str, origin: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::HOST, host.parse().unwrap());
            if !origin.is_empty() {
                headers.insert(header::ORIGIN, origin.parse().unwrap());
            }
            is_own(&Uri::from_static("/selvage/origins/a/kill"), &headers)
        };
        assert!(check("127.0.0.1:1935", "http://127.0.0.1:1935"));
        assert!(check("localhost:1935", "http://localhost:1935"));
        assert!(check("[::1]:1935", "http://[::1]:1935"));
        assert!(!check("127.0.0.1:1935", ""), "no page");
        assert!(!check("127.0.0.1:1935", "null"));
        assert!(!check("127.0.0.1:1935", "https://evil.example"));
        assert!(!check("127.0.0.1:1935", "http://127.0.0.1:8000"));
        assert!(!check("evil.example:1935", "http://evil.example:1935"));
    }
}
