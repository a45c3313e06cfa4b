//! Refusals of HTTP requests.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};

/// Why there is no stream, also for pages of other hosts.
pub(super) fn refuse(code: StatusCode, why: &str) -> Response {
    let headers = [
        (header::CACHE_CONTROL, "no-store"),
        (header::ACCESS_CONTROL_ALLOW_ORIGIN, "*"),
    ];
    (code, headers, format!("{why}\n")).into_response()
}
