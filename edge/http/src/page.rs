//! Web pages: `/live/a` plays `/live/a.flv`, `/` lists the public channels, and `/selvage/publish` sends a camera. The pages load
//! nothing from other hosts, and their links are relative, so a proxy may put them below any path.

use std::sync::Arc;

use axum::Router;
use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;

use super::{Senders, Web, client, watch};

const PUBLISH: &str = include_str!("../../web/publish.html");

/// Files of `edge/web` with one content type: their paths, type and content.
macro_rules! files {
    ($kind:literal: $($name:literal)*) => {
        &[$((concat!("/selvage/", $name), $kind, include_str!(concat!("../../web/", $name)))),*]
    };
}

const STYLES: &[(&str, &str, &str)] =
    files!("text/css": "publish.css" "watch/chat.css" "watch/page.css");

const SCRIPTS: &[(&str, &str, &str)] = files!("text/javascript":
    "player.js"
    "publish.js"
    "root.js"
    "watch/air.js"
    "watch/archive.js"
    "watch/beacons.js"
    "watch/cache.js"
    "watch/captions.js"
    "watch/cea608.js"
    "watch/channels.js"
    "watch/chat-dom.js"
    "watch/chat-lines.js"
    "watch/chat-moderation.js"
    "watch/chat-panel.js"
    "watch/chat-poll.js"
    "watch/chat.js"
    "watch/controls.js"
    "watch/dom.js"
    "watch/form.js"
    "watch/live-flv.js"
    "watch/live-hls.js"
    "watch/live-segments.js"
    "watch/live-webrtc.js"
    "watch/live.js"
    "watch/margin.js"
    "watch/mp4.js"
    "watch/recorded.js"
    "watch/parts.js"
    "watch/segments.js"
    "watch/settings.js"
    "watch/site.js"
    "watch/source.js"
    "watch/status.js"
    "watch/translations.js"
    "watch/variants.js"
    "watch/view.js"
    "watch/viewer.js"
    "watch/words.js"
    "webrtc.js"
    "whip.js"
);

/// A stream's name is in the address of the page. Nothing in it can become a script, even if the page had a mistake.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
                      img-src 'self'; media-src 'self' blob:; base-uri 'none'; form-action 'none'";

/// More segments than any name has. Deeper paths must not make larger pages.
const DEPTH_MAX: usize = 256;

/// The pages without a stream, and the files.
pub(super) fn routes(web: &Web) -> Router<Senders> {
    let mut router = Router::new();
    for (path, text) in [
        ("/", watch::form(web)),
        ("/selvage/publish", PUBLISH.to_owned()),
    ] {
        let text = Arc::<str>::from(text);
        router = router.route(path, get(move || std::future::ready(html(&text, path))));
    }
    for &(path, kind, content) in STYLES.iter().chain(SCRIPTS).chain(client::MODULES) {
        let headers = [(header::CONTENT_TYPE, kind), CACHED, FOR_ALL];
        let answer = (headers, content);
        router = router.route(path, get(move || std::future::ready(answer)));
    }
    for (package, content) in web.player_libraries.files() {
        let answer = move || match &content {
            Some(content) => {
                let headers = [(header::CONTENT_TYPE, "text/javascript"), CACHED, FOR_ALL];
                (headers, content.clone()).into_response()
            }
            None => {
                let url = package.public_url();
                let headers = [(header::LOCATION, url.as_str()), CACHED, FOR_ALL];
                (StatusCode::TEMPORARY_REDIRECT, headers).into_response()
            }
        };
        let path = format!("/selvage/{}", package.name);
        router = router.route(&path, get(move || std::future::ready(answer())));
    }
    router
}

/// Pages of other hosts may load the modules.
pub(super) const FOR_ALL: (HeaderName, &str) = (header::ACCESS_CONTROL_ALLOW_ORIGIN, "*");

/// Short enough that a page and its script are of the same release after an upgrade.
const CACHED: (HeaderName, &str) = (header::CACHE_CONTROL, "max-age=60");

/// Whether a browser wants to show what it asks for.
pub(super) fn is_wanted(headers: &HeaderMap) -> bool {
    let accepted = headers.get(header::ACCEPT);
    let accepted = accepted.and_then(|value| value.to_str().ok());
    accepted.is_some_and(|accepted| accepted.to_ascii_lowercase().contains("text/html"))
}

/// A response with the page at this path. Its links, which begin at the root, become relative.
pub(super) fn html(text: &str, path: &str) -> Response {
    let depth = path.matches('/').count().saturating_sub(1).min(DEPTH_MAX);
    let text = text.replace("=\"/", &format!("=\"./{}", "../".repeat(depth)));
    let headers = [
        (header::CONTENT_TYPE, "text/html; charset=utf-8"),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        // The address may have a key.
        (header::REFERRER_POLICY, "no-referrer"),
        CACHED,
    ];
    (headers, text).into_response()
}
