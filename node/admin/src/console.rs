//! The files of the operators' console. They are the same for everybody: all that the console shows comes from the API.

use axum::Router;
use axum::http::header;
use axum::response::Redirect;
use axum::routing::get;

/// Files of `node/console`: their names and content.
macro_rules! files {
    ($($name:literal)*) => {
        &[$(($name, include_bytes!(concat!("../../console/", $name)))),*]
    };
}

const INDEX: &[u8] = include_bytes!("../../console/index.html");

/// The pages and images of the manual, from `build.rs`. So the console has help for its own version, also without the internet.
const MANUAL: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/manual.rs"));

const FILES: &[(&str, &[u8])] = files![
    "api.js"
    "apps.js"
    "audience.js"
    "channel-jobs.js"
    "channel-live.js"
    "channel-settings.js"
    "channel-viewers.js"
    "channel.js"
    "channels.css"
    "channels.js"
    "chat.js"
    "console.css"
    "forms.js"
    "graph.css"
    "graph.js"
    "help.js"
    "icon.svg"
    "jobs.js"
    "keys.js"
    "main.js"
    "manual.css"
    "map.js"
    "overview.js"
    "poster.js"
    "preview.js"
    "problems.js"
    "recordings.js"
    "site.js"
    "streams.js"
    "trim.js"
    "view.js"
];

fn content_type(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("js") => "text/javascript",
        Some("css") => "text/css",
        Some("png") => "image/png",
        Some("svg") => "image/svg+xml",
        _ => "text/html; charset=utf-8",
    }
}

/// Frames are the player pages of edges. No other page may frame the console, and so make an operator click.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' blob:; \
                      frame-src http: https:; frame-ancestors 'none'; base-uri 'none'; form-action 'none'";

/// The routes below `prefix`, which does not end with a slash.
pub(super) fn routes(prefix: &str) -> Router {
    let mut router = Router::new();
    for &(name, content) in [("", INDEX)].iter().chain(FILES).chain(MANUAL) {
        let headers = [
            (header::CONTENT_TYPE, content_type(name)),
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
