//! WHIP (RFC 9725) and WHEP: `POST /live/a/whip` and `/live/a/whep` begin a session, and `DELETE` at its URL ends it.
//!
//! An offer gets 409 if another publisher has the name or nobody publishes the stream, 422 if there is no common codec or it has
//! simulcast, and 503 while the edge drains or a conversion starts. An answered offer reserves its name for 10 s. FFmpeg does not
//! notice that the edge has ended its session.

mod candidates;
mod sessions;

use std::time::Duration;

use access::Verb;
use axum::body::Body;
use axum::http::{HeaderName, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use model::{Secret, StreamKey, VhostName};
use webrtc::{OFFER_BYTES_MAX, Role};

pub use self::candidates::Candidates;
use self::sessions::Request;
pub use self::sessions::Sessions;
use super::refusal::{deny, refuse};
use super::sender::Sender;
use edge_access::offers::{Rejection, Wish};
use edge_observe::trace::Fault;

const SESSIONS: &str = "/selvage/webrtc/";

/// The header that tells a publisher the path of its stream.
const STREAM: &str = "selvage-stream";

/// How long a client may take to send an offer.
const BODY_WITHIN: Duration = Duration::from_secs(5);

/// The gate keeps a foreign page from using the rights of its visitor's address, so any page may read the response.
const FOR_ALL_PAGES: [(HeaderName, &str); 3] = [
    (header::ACCESS_CONTROL_ALLOW_ORIGIN, "*"),
    (
        header::ACCESS_CONTROL_EXPOSE_HEADERS,
        "Location, ETag, Link, Selvage-Stream",
    ),
    (header::CACHE_CONTROL, "no-store"),
];

/// The ID in the path of a session. It may follow the path of `http.public_url`, which only a proxy removes.
pub(super) fn session_in(path: &str) -> Option<&str> {
    Some(path.rsplit_once(SESSIONS)?.1)
}

/// Answers `DELETE` at any path. An ID is a secret, so it needs no other credentials.
pub(super) async fn delete(sessions: Option<&Sessions>, sender: &Sender) -> Response {
    let Some((sessions, id)) = sessions.zip(session_in(sender.path())) else {
        return not_allowed();
    };
    match sessions.end(id).await {
        // OBS warns about 204.
        true => (StatusCode::OK, FOR_ALL_PAGES).into_response(),
        false => refuse(StatusCode::NOT_FOUND, "there is no such session"),
    }
}

fn not_allowed() -> Response {
    (
        StatusCode::METHOD_NOT_ALLOWED,
        [(header::ALLOW, "GET,HEAD,OPTIONS")],
    )
        .into_response()
}

/// The role that a path names, and the path of its stream.
pub(super) fn parse(path: &str) -> Option<(Role, &str)> {
    let (stream, last) = path.trim_end_matches('/').rsplit_once('/')?;
    let roles = [("whip", Role::Publisher), ("whep", Role::Viewer)];
    let (_, role) = roles.iter().find(|it| it.0.eq_ignore_ascii_case(last))?;
    Some((*role, stream))
}

/// Whether a path is an endpoint of WHIP or WHEP, or a session.
pub(super) fn is_own(path: &str) -> bool {
    parse(path).is_some() || session_in(path).is_some()
}

pub(super) fn preflight() -> Response {
    let headers = [
        (header::ACCESS_CONTROL_ALLOW_METHODS, "POST, PATCH, DELETE"),
        (
            header::ACCESS_CONTROL_ALLOW_HEADERS,
            "Authorization, Content-Type, If-Match",
        ),
        (header::ACCESS_CONTROL_MAX_AGE, "86400"),
        (HeaderName::from_static("accept-post"), "application/sdp"),
    ];
    (StatusCode::NO_CONTENT, FOR_ALL_PAGES, headers).into_response()
}

/// Answers `POST` at any path.
pub(super) async fn post(sessions: Option<&Sessions>, sender: &Sender, body: Body) -> Response {
    let Some((role, _)) = parse(sender.path()) else {
        return not_allowed();
    };
    let Some(sessions) = sessions else {
        return refuse(
            StatusCode::NOT_FOUND,
            "WebRTC is not served: see webrtc.enabled",
        );
    };
    let answered = async {
        let offer = text_of(body).await?;
        let no_random = || {
            Rejection::Unavailable(Fault::new(
                "unavailable",
                "The server has no random numbers.",
            ))
        };
        let (identity, id) = sessions.draw().ok_or_else(no_random)?;
        let id = id + &tag(webrtc::ice_user(&offer).unwrap_or_default());
        let tag = format!("\"{}\"", identity.name());
        let request = Request {
            id: Secret::new(id.as_str()),
            sender: sender.save(),
            offer: Secret::new(offer),
        };
        let accepted = sessions.begin(sender, request, (identity, None)).await?;
        let candidates = sessions.0.candidates.of(sender.host()).await;
        sessions.note_announced(&id, &candidates);
        let headers = [
            (header::CONTENT_TYPE, "application/sdp".to_owned()),
            (
                header::LOCATION,
                format!("{}{SESSIONS}{id}", sessions.0.root),
            ),
            (header::ETAG, tag),
        ];
        let published = (accepted.published)
            .map(|it| [(STREAM, model::url::encode_path(&it.path()).into_owned())]);
        let answer = accepted.answer.with_candidates(&candidates);
        Ok((
            StatusCode::CREATED,
            FOR_ALL_PAGES,
            headers,
            published,
            answer,
        )
            .into_response())
    };
    answered.await.unwrap_or_else(|why| reject(&why, role))
}

/// Answers `PATCH` at any path. An ICE-lite server learns a client's addresses from its checks, so any edge can take further candidates.
pub(super) async fn patch(sender: Sender, body: Body) -> Response {
    let Some(id) = session_in(sender.path()) else {
        return not_allowed();
    };
    let text = match text_of(body).await {
        Ok(text) => text,
        Err(why) => return reject(&why, Role::Publisher),
    };
    if webrtc::ice_user(&text).is_some_and(|user| !id.ends_with(&tag(user))) {
        let why = "ICE restarts are not supported: begin another session";
        return refuse(StatusCode::UNPROCESSABLE_ENTITY, why);
    }
    (StatusCode::NO_CONTENT, FOR_ALL_PAGES).into_response()
}

/// The end of a session's ID. It tells an ICE restart, which has another user name, from further candidates.
fn tag(ice_user: &str) -> String {
    hex::encode(&access::issued::hash(ice_user)[..3])
}

async fn text_of(body: Body) -> Result<String, Rejection> {
    let read = tokio::time::timeout(BODY_WITHIN, axum::body::to_bytes(body, OFFER_BYTES_MAX)).await;
    let bytes = read.ok().and_then(Result::ok).ok_or_else(|| {
        let seconds = BODY_WITHIN.as_secs();
        let why = format!(
            "The body must have at most {OFFER_BYTES_MAX} bytes, and arrive within {seconds} s."
        );
        Rejection::Invalid(Fault::new("bad_request", why))
    })?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// What a request asks the gate for.
fn wish(sender: &Sender) -> Result<(Role, Wish), Rejection> {
    let invalid = || {
        let why = "The URL names no stream: expected a path such as /live/a/whip.";
        Rejection::Invalid(Fault::new("bad_request", why))
    };
    let path = model::url::decode(sender.path());
    let (role, path) = parse(&path).ok_or_else(invalid)?;
    let at = |path: &str| StreamKey::at_path(VhostName::default_vhost(), path).ok();
    // As in RTMP, a key that names its own stream takes the place of the name.
    let query = sender.query();
    let key = sender.bearer().or(model::url::values(query, "key").next());
    let by_key = || at(&format!("{path}/{}", key?)).filter(|_| role == Role::Publisher);
    let stream = at(path).or_else(by_key).ok_or_else(invalid)?;
    let stream = access::spelling::canonical(stream);
    let mut details = sender.details(0, stream.at.app.as_str(), query, "");
    details.question.protocol = "webrtc";
    details.question.verb = match role {
        Role::Publisher => Verb::Publish,
        Role::Viewer => Verb::Play,
    };
    let wish = Wish {
        peer: sender.peer,
        stream,
        is_named_by_key: at(path).is_none(),
        query: Secret::new(query),
        caller: sender.caller(query),
        details,
    };
    Ok((role, wish))
}

fn reject(rejection: &Rejection, role: Role) -> Response {
    let (code, may_retry) = match rejection {
        Rejection::Gate(refusal) => return deny(refusal),
        Rejection::Invalid(_) => (StatusCode::BAD_REQUEST, false),
        Rejection::Unplayable(_) => (StatusCode::UNPROCESSABLE_ENTITY, false),
        Rejection::Conflict(_) => (StatusCode::CONFLICT, role == Role::Viewer),
        Rejection::Unavailable(_) => (StatusCode::SERVICE_UNAVAILABLE, true),
    };
    let retry = may_retry.then_some([(header::RETRY_AFTER, "2")]);
    (retry, refuse(code, &rejection.fault().text)).into_response()
}
