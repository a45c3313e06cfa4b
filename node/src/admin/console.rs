//! The files of the operators' console. They are the same for everybody: all that the console shows comes from the API.

use axum::Router;
use axum::http::header;
use axum::response::Redirect;
use axum::routing::get;

const HTML: &str = "text/html; charset=utf-8";
const SCRIPT: &str = "text/javascript";

const FILES: &[(&str, &str, &str)] = &[
    ("", HTML, include_str!("../../console/index.html")),
    (
        "console.css",
        "text/css",
        include_str!("../../console/console.css"),
    ),
    (
        "icon.svg",
        "image/svg+xml",
        include_str!("../../console/icon.svg"),
    ),
    ("main.js", SCRIPT, include_str!("../../console/main.js")),
    ("api.js", SCRIPT, include_str!("../../console/api.js")),
    ("view.js", SCRIPT, include_str!("../../console/view.js")),
    (
        "overview.js",
        SCRIPT,
        include_str!("../../console/overview.js"),
    ),
    (
        "streams.js",
        SCRIPT,
        include_str!("../../console/streams.js"),
    ),
    (
        "problems.js",
        SCRIPT,
        include_str!("../../console/problems.js"),
    ),
    ("map.js", SCRIPT, include_str!("../../console/map.js")),
    ("jobs.js", SCRIPT, include_str!("../../console/jobs.js")),
    ("keys.js", SCRIPT, include_str!("../../console/keys.js")),
    (
        "recordings.js",
        SCRIPT,
        include_str!("../../console/recordings.js"),
    ),
    ("apps.js", SCRIPT, include_str!("../../console/apps.js")),
];

/// Frames are the player pages of edges. No other page may frame the console, and so make an operator click.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; \
                      frame-src http: https:; frame-ancestors 'none'; base-uri 'none'; form-action 'none'";

/// The routes below `prefix`, which does not end with a slash.
pub(super) fn routes(prefix: &str) -> Router {
    let mut router = Router::new();
    for &(name, kind, content) in FILES {
        let headers = [
            (header::CONTENT_TYPE, kind),
            (header::CONTENT_SECURITY_POLICY, POLICY),
            (header::REFERRER_POLICY, "no-referrer"),
            (header::CACHE_CONTROL, "no-cache"),
        ];
        let answer = move || std::future::ready((headers.clone(), content));
        router = router.route(&format!("{prefix}/{name}"), get(answer));
    }
    let Some((_, last)) = prefix.rsplit_once('/') else {
        return router;
    };
    // Relative, since a proxy may have removed the beginning of the path.
    let onwards = Redirect::temporary(&format!("{last}/"));
    router.route(prefix, get(move || std::future::ready(onwards.clone())))
}
