//! A cluster for trials, in which visitors can see an origin fail.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use serde_json::{Value, json};

use crate::sender::{Sender, Senders};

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

    pub(super) fn routes(&self) -> Router<Senders> {
        let kill = self.kill.clone();
        let answer = move |sender: Sender, Path(origin): Path<String>| {
            let answer = match sender.is_own_page() {
                false => (StatusCode::FORBIDDEN, "only the console may do this\n"),
                true if kill(&origin) => (StatusCode::OK, "killed\n"),
                true => (StatusCode::NOT_FOUND, "no such origin is running\n"),
            };
            std::future::ready::<Response>(answer.into_response())
        };
        Router::new().route("/selvage/origins/{name}/kill", post(answer))
    }
}
