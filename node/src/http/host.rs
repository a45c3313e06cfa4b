//! The rules for the header `Host`: RFC 9112, 3.2, and RFC 9113, 8.3.1.

use axum::response::{IntoResponse as _, Response};
use http::request::Parts;
use http::{HeaderValue, StatusCode, Version, header};

/// Whether a request names its host as its version of HTTP requires. A proxy and this server could disagree about the
/// host of any other request.
pub(super) fn is_named(request: &Parts) -> bool {
    let mut hosts = request.headers.get_all(header::HOST).iter();
    let host = hosts.next().map(HeaderValue::as_bytes);
    if hosts.next().is_some() || host.is_some_and(|host| !is_valid(host)) {
        return false;
    }
    match (request.version, request.uri.authority()) {
        (Version::HTTP_10, _) => true,
        (Version::HTTP_2, Some(authority)) => {
            host.is_none_or(|host| host.eq_ignore_ascii_case(authority.as_str().as_bytes()))
        }
        _ => host.is_some(),
    }
}

/// Whether a value has only the characters of a host and a port (RFC 3986, 3.2.2). A comma is refused, too: a proxy
/// may have joined two headers with it.
fn is_valid(host: &[u8]) -> bool {
    let is_allowed =
        |byte: &u8| byte.is_ascii_alphanumeric() || b".:-_[]~%!$&'()*+;=".contains(byte);
    let port = host
        .iter()
        .rposition(|byte| b":]".contains(byte))
        .filter(|at| host[*at] == b':');
    let has_bad_port = port.is_some_and(|at| !host[at + 1..].iter().all(u8::is_ascii_digit));
    !host.is_empty() && !has_bad_port && host.iter().all(is_allowed)
}

/// The response to a request that does not [name its host](is_named).
pub(super) fn refusal() -> Response {
    let why = "a request needs exactly one valid Host header\n";
    (StatusCode::BAD_REQUEST, why).into_response()
}
