//! Applies `access.refuse` to all routes, also to those that need no grant: pages, tunnels and the admin API.

use axum::Router;
use axum::extract::{ConnectInfo, Request};
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use futures_util::future::Either;
use node::health::ClientAddr;
use tracing::info;

use super::refusal::deny;
use super::{Senders, Web};
use edge_access::{Gate, Refusal};
use edge_observe::trace::{Fault, RequestTrace};

/// Lets no client in a network of `access.refuse` reach the routes.
pub fn without_refused(routes: Router, web: &Web) -> Router {
    let (gate, senders) = (web.gate.clone(), web.senders.clone());
    routes.layer(from_fn(move |request: Request, next: Next| {
        match refusal(&gate, &senders, &request) {
            Some(response) => Either::Left(std::future::ready(response)),
            None => Either::Right(next.run(request)),
        }
    }))
}

fn refusal(gate: &Gate, senders: &Senders, request: &Request) -> Option<Response> {
    let policy = gate.policy();
    if policy.refuse.is_empty() {
        return None;
    }
    let refusal = Refusal::banned();
    let socket = request.extensions().get::<ConnectInfo<ClientAddr>>();
    let located = socket.map(|ConnectInfo(ClientAddr(socket))| {
        senders.locate(*socket, request.uri(), request.headers())
    });
    match located {
        Some(Ok((peer, _))) if policy.refuses(peer.ip()) => {
            info!(%peer, why = refusal.text, "access refused");
            RequestTrace::turn_away(peer, "http", Fault::from(&refusal));
            Some(deny(&refusal))
        }
        Some(Ok(_)) => None,
        Some(Err(why)) => Some(super::refusal::refuse(
            axum::http::StatusCode::BAD_REQUEST,
            why,
        )),
        None => Some(deny(&refusal)),
    }
}
