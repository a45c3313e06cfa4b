//! The console and the admin API at the public ports.

use axum::Router;
use axum::extract::{ConnectInfo, Request};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::IntoResponse as _;
use node::admin::ApiReply;
use node::health::ClientAddr;

use super::sender::{Sender, Senders};

/// Marks the requests of a connection without TLS.
#[derive(Clone, Copy)]
pub(super) struct Unencrypted;

/// Wrong tokens count against the client behind a trusted proxy, so that it cannot lock out the proxy's other clients.
pub(crate) fn admin_routes(routes: Router, senders: &Senders, requires_tls: bool) -> Router {
    let locate = move |sender: Sender, mut request: Request, next: Next| async move {
        if requires_tls
            && request.extensions().get::<Unencrypted>().is_some()
            && !sender.is_forwarded
        {
            let why = "admin.require_tls is set: use https";
            return ApiReply::error(403, "forbidden", why).into_response();
        }
        let client = ConnectInfo(ClientAddr(sender.peer.address));
        request.extensions_mut().insert(client);
        next.run(request).await
    };
    routes.route_layer(from_fn_with_state(senders.clone(), locate))
}
