//! The console and the admin API at the public ports.

use api::{ApiReply, ErrorCode};
use axum::Router;
use axum::extract::{ConnectInfo, Request};
use axum::http::HeaderMap;
use axum::middleware::{Next, from_fn_with_state};
use node::health::ClientAddr;

use super::sender::{Sender, Senders};

/// Marks the requests of a connection without TLS.
#[derive(Clone, Copy)]
pub(super) struct Unencrypted;

/// Wrong tokens count against the client behind a trusted proxy, so that it cannot lock out the proxy's other clients.
pub fn admin_routes(routes: Router, senders: &Senders, requires_tls: bool) -> Router {
    let locate = move |sender: Sender, mut request: Request, next: Next| async move {
        let names = |scheme| sender.is_forwarded && names_scheme(&sender.headers, scheme);
        let is_unencrypted = request.extensions().get::<Unencrypted>().is_some();
        let is_plain = names("http") || is_unencrypted && !names("https");
        if requires_tls && is_plain {
            let why =
                "admin.require_tls is set: use https. A proxy must say so in X-Forwarded-Proto";
            return node_admin::respond(ApiReply::error(ErrorCode::Forbidden, why));
        }
        let client = ConnectInfo(ClientAddr(sender.peer.address));
        request.extensions_mut().insert(client);
        next.run(request).await
    };
    routes.route_layer(from_fn_with_state(senders.clone(), locate))
}

/// Whether a proxy says that the request has reached it with this scheme.
pub(super) fn names_scheme(headers: &HeaderMap, scheme: &str) -> bool {
    let items = |name: &'static str| {
        let values = headers.get_all(name).into_iter();
        values.flat_map(|value| value.as_bytes().split(|byte| b",;".contains(byte)))
    };
    let is_one_of = |item: &[u8], texts: &[&str]| {
        let item = item.trim_ascii();
        texts
            .iter()
            .any(|text| item.eq_ignore_ascii_case(text.as_bytes()))
    };
    let (bare, quoted) = (format!("proto={scheme}"), format!("proto=\"{scheme}\""));
    items("x-forwarded-proto").any(|item| is_one_of(item, &[scheme]))
        || items("forwarded").any(|item| is_one_of(item, &[&bare, &quoted]))
}
