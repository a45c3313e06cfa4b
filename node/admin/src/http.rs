//! The HTTP form of the API's responses.

use api::{ApiReply, Content};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};

/// The HTTP response for a reply.
#[must_use]
pub fn respond(reply: ApiReply) -> Response {
    let status = StatusCode::from_u16(reply.status).unwrap_or(StatusCode::BAD_GATEWAY);
    let kind = match reply.content {
        Content::Json => "application/json",
        Content::Segment => "video/x-flv",
        Content::Csv => "text/csv; charset=utf-8",
    };
    let headers = [
        (header::CONTENT_TYPE, kind),
        (header::CACHE_CONTROL, "no-store"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    // A reply crosses the link from an origin without headers, so the methods are taken from its message.
    let allowed = (status == StatusCode::METHOD_NOT_ALLOWED).then(|| {
        let message = reply.success().err().unwrap_or_default();
        let methods = message.rsplit(": ").next().unwrap_or_default();
        [(header::ALLOW, methods.to_owned())]
    });
    (status, headers, allowed, reply.body).into_response()
}
