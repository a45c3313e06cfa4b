//! `GET /selvage/air/live/NAME` tells the viewers' page whether the stream's fallback is on air. It needs the right to play the stream.

use axum::Router;
use axum::extract::Path;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use model::{StreamKey, VhostName};
use serde_json::json;

use super::Web;
use super::refusal::refuse;
use super::sender::{Sender, Senders};
use super::sharing::{preflight, share};

/// With this header, a request never begins a visit. If the rules alone do not allow it, its sender must be playing at this edge.
const BESIDE_PLAYER: &str = "selvage-beside-player";

pub(super) fn routes(web: &Web) -> Router<Senders> {
    let web = web.clone();
    let serve = async move |sender: Sender, Path(path): Path<String>| {
        let response = Box::pin(serve(&web, &sender, &path)).await;
        response.unwrap_or_else(|refusal| *refusal)
    };
    Router::new().route("/selvage/air/{*path}", get(serve).options(preflight))
}

async fn serve(web: &Web, sender: &Sender, path: &str) -> Result<Response, Box<Response>> {
    let stream = StreamKey::at_path(VhostName::default_vhost(), path)
        .map_err(|_| refuse(StatusCode::NOT_FOUND, "this is not the name of a stream"))?;
    let stream = access::spelling::canonical(stream);
    if sender.headers.contains_key(BESIDE_PLAYER) {
        let allowed = sender.allowed(&web.gate, &stream);
        let question = || sender.details(0, "", sender.query(), "").question;
        let played = (allowed.map(|grant| grant.stream().clone()))
            .or_else(|| web.gate.played(stream, &question()));
        let why = "you do not play this stream at this server";
        let played = played.ok_or_else(|| refuse(StatusCode::FORBIDDEN, why))?;
        return Ok(describe(web, &played));
    }
    let grant = web.visits.admit_page(sender, stream, "air").await?;
    Ok(share(describe(web, grant.stream()), &grant, sender))
}

fn describe(web: &Web, stream: &StreamKey) -> Response {
    let (catalog, path) = (web.segments.jobs().catalog(), stream.path());
    let shown = json!({
        "has_fallback": catalog.fallback_of(&path).is_some(),
        "on_fallback": catalog.on_fallback.contains(&path),
    });
    let headers = [
        (header::CONTENT_TYPE, "application/json"),
        (header::CACHE_CONTROL, "no-cache"),
    ];
    (headers, format!("{shown}\n")).into_response()
}
