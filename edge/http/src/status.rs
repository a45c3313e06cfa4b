//! The status of a stream, which the viewers' page polls: `GET /selvage/status/live/NAME`. It needs the right to play the stream.
//!
//! The status is the same for all viewers of a public stream, and is answered at once, so a cache can serve any number of pages.
//! `POST` gets the same answer, and delivers a [beacon](Beacon).

use audience::{Beacon, FIRST_RARER, INTERVAL};
use axum::Router;
use axum::extract::Path;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use axum::routing::get;
use jobs::ladder::Folder;
use model::{StreamKey, VhostName};
use serde::Serialize;

use super::channels::Texts;
use super::refusal::{absent, full, refuse, short};
use super::sender::{Sender, Senders};
use super::sharing::{briefly, json, preflight, share};
use super::{Web, ladder};
use access::gate::Sharing;
use edge_access::{Grant, Play};
use edge_egress::air::Air;
use edge_observe::trace::Fault;

/// With this header, a request never begins a visit. If the rules alone do not allow it, its sender must be playing at this edge.
const BESIDE_PLAYER: &str = "selvage-beside-player";

/// Seconds between a page's requests: while it waits, while it plays something that may change without a sign, and otherwise.
const POLL_WAITING: u64 = 2;
const POLL_OFTEN: u64 = 3;
const POLL_RARELY: u64 = 10;

#[derive(Serialize)]
struct Status {
    state: State,
    /// The ID of the publish that is on air, as the sessions of a recording list it.
    publish: Option<u64>,
    has_fallback: bool,
    channel: Option<Texts>,
    low_latency: bool,
    /// The viewer's link or token allows only some players at a time.
    has_quota: bool,
    /// Only HLS has the audio in a form that browsers play.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    converted_audio: bool,
    poll_seconds: u64,
    /// Only in a response that caches may share.
    beacon: Option<Sampling>,
    pass: Option<Pass>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum State {
    Live,
    Fallback,
    /// The first segment of HLS is not complete yet.
    Starting,
    /// The publisher has left, and may return.
    Interrupted,
    Off,
    /// A request for the media starts a pull.
    OnDemand,
}

#[derive(Serialize)]
struct Sampling {
    seconds: u64,
    chance: f64,
    first_chance: f64,
}

#[derive(Serialize)]
struct Pass {
    /// Goes between the root of the edge and the path of each request.
    path: String,
    renew_seconds: u64,
}

pub(super) fn routes(web: &Web) -> Router<Senders> {
    let route = |is_beacon: bool| {
        let web = web.clone();
        async move |sender: Sender, Path(path): Path<String>| {
            Box::pin(serve(&web, &sender, &path, is_beacon)).await
        }
    };
    let status = get(route(false)).post(route(true)).options(preflight);
    Router::new().route("/selvage/status/{*path}", status)
}

pub(super) async fn serve(web: &Web, sender: &Sender, path: &str, is_beacon: bool) -> Response {
    let grant = match admit(web, sender, path).await {
        Ok(grant) => grant,
        Err(refusal) => return *refusal,
    };
    let response = describe(web, sender, &grant, is_beacon).await;
    share_with(response.unwrap_or_else(|refusal| *refusal), &grant, sender)
}

pub(super) async fn admit(
    web: &Web,
    sender: &Sender,
    path: &str,
) -> Result<Grant<Play>, Box<Response>> {
    let stream = StreamKey::at_path(VhostName::default_vhost(), path)
        .map_err(|_| refuse(StatusCode::NOT_FOUND, "this is not the name of a stream"))?;
    let stream = access::spelling::canonical(stream);
    if !sender.headers.contains_key(BESIDE_PLAYER) {
        return web.visits.admit_page(sender, stream, "status").await;
    }
    let question = || sender.details(0, "", sender.query(), "").question;
    let allowed = sender.allowed(&web.gate, &stream);
    let played = || {
        let stream = web.gate.played(stream, &question())?;
        Some(Grant::play_for(
            &web.gate,
            edge_access::Outlet::Player,
            stream,
        ))
    };
    let why = "you do not play this stream at this server";
    let grant = allowed.or_else(played);
    grant.ok_or_else(|| refuse(StatusCode::FORBIDDEN, why).into())
}

/// The grant of a request beside a player does not say who may have the response.
pub(super) fn share_with(response: Response, grant: &Grant<Play>, sender: &Sender) -> Response {
    if !sender.headers.contains_key(BESIDE_PLAYER) {
        return share(response, grant, sender);
    }
    let mut response = response;
    let unstored = HeaderValue::from_static("no-store");
    response
        .headers_mut()
        .insert(header::CACHE_CONTROL, unstored);
    response
}

async fn describe(
    web: &Web,
    sender: &Sender,
    grant: &Grant<Play>,
    is_beacon: bool,
) -> Result<Response, Box<Response>> {
    let (stream, is_cdn) = (grant.stream(), web.page.is_cdn);
    let pass = grant.pass(&web.gate).filter(|_| is_cdn);
    let is_beside = sender.headers.contains_key(BESIDE_PLAYER);
    let is_cached = is_cdn && !is_beside && grant.sharing() == Sharing::Public;
    if is_beacon && (is_cached || pass.is_some()) {
        count(web, grant, sender.query())?;
    }
    let air = web.airs.of(grant).await.map_err(short)?;
    let (catalog, path) = (web.segments.jobs().catalog(), stream.path());
    let has_fallback = catalog.fallback_of(&path).is_some();
    let is_packing = is_cdn && matches!(air, Air::On(_)) && !has_playlist(web, grant)?;
    let state = match air {
        Air::Unknown => return Err(absent(Fault::CUT_OFF).into()),
        Air::Off | Air::Interrupted if is_on_demand(web, stream) => State::OnDemand,
        Air::Off => State::Off,
        Air::Interrupted => State::Interrupted,
        Air::On(_) if is_packing => State::Starting,
        Air::On(_) if catalog.on_fallback.contains(&path) => State::Fallback,
        Air::On(_) => State::Live,
    };
    let card = web.channels.card_of(grant)?;
    let is_shown = matches!(state, State::Live | State::Fallback);
    let may_change = is_cdn || has_fallback || grant.sharing() != Sharing::Public;
    let chance = web.crowds.chance(stream);
    let status = Status {
        state,
        publish: air.publish().map(|it| it.0),
        has_fallback,
        low_latency: card.as_ref().is_some_and(|it| it.settings.low_latency),
        channel: card.map(Texts::from),
        has_quota: grant.has_quota(),
        converted_audio: catalog.converted.contains(&path),
        poll_seconds: match (is_shown, may_change) {
            (false, _) => POLL_WAITING,
            (true, true) => POLL_OFTEN,
            (true, false) => POLL_RARELY,
        },
        beacon: (is_cached && sender.pass.is_none()).then_some(Sampling {
            seconds: INTERVAL.as_secs(),
            chance,
            first_chance: chance / FIRST_RARER,
        }),
        pass: pass.map(|pass| Pass {
            path: format!("{}{pass}/", super::passes::FOLDER),
            renew_seconds: access::pass::RENEW_EVERY.as_secs(),
        }),
    };
    Ok(match is_beacon {
        true => json(&status, "no-store"),
        false => briefly(json(&status, "no-store")),
    })
}

fn count(web: &Web, grant: &Grant<Play>, query: &str) -> Result<(), Box<Response>> {
    let why = "a beacon needs the parameter chance, above 0 and at most 1";
    let mut beacon = Beacon::parse(query).ok_or_else(|| refuse(StatusCode::BAD_REQUEST, why))?;
    let catalog = web.segments.jobs().catalog();
    let renditions = catalog.renditions(&grant.stream().path());
    if !renditions.is_some_and(|it| it.has(&beacon.quality)) {
        beacon.quality.clear();
    }
    Ok(web.crowds.handle(grant, &beacon).map_err(short)?)
}

fn is_on_demand(web: &Web, stream: &StreamKey) -> bool {
    web.segments.jobs().catalog().is_on_demand(&stream.path())
}

/// Whether a player would get the stream's playlist, or the reason why there is none, at once. A cache lets all waiting players
/// through if the edge holds a request for long.
fn has_playlist(web: &Web, grant: &Grant<Play>) -> Result<bool, Box<Response>> {
    let live = ladder::open(&web.segments, grant, &Folder::default());
    let live = live.map_err(|why| full(why.to_string()))?;
    Ok(live.look(|it| it.has_playlist() && !it.has_ended() || it.problem().is_some()))
}

/// Whether a request for a playlist should be refused at once: the stream is off air, and a cache would pass the wait on to a crowd.
pub(super) async fn is_off(web: &Web, grant: &Grant<Play>) -> bool {
    web.page.is_cdn
        && !is_on_demand(web, grant.stream())
        && web.airs.of(grant).await == Ok(Air::Off)
}
