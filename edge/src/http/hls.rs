//! HLS: `GET /live/a/index.m3u8` responds with the playlists of the stream `live/a`, which name its segments.
//!
//! [`segment::Packager`] makes the files. All edges have the same ones, so a player may take each request to another
//! edge.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use jobs::ladder::Folder;
use model::{StreamKey, VhostName};
use segment::{Latency, Packager, Refusal, Request};

use super::connection::Bypass;
use super::ladder;
use super::playlist::{self, QUERY};
use super::refusal::{absent, because, full, refuse};
use super::sender::Sender;
use super::sharing::share;
use super::visits::{Visits, Wanted};
use crate::access::{Grant, Play};
use crate::cluster::jobs::Directory;
use crate::egress::segments::{Live, Lives};
use crate::observe::trace::Fault;

/// How long a request waits for the first segment of a stream, or for a part or segment that is announced: longer than
/// the pause while another origin takes over.
const TIMEOUT: Duration = Duration::from_secs(10);

/// How long a playlist waits for a segment that lacks only its last part. Players begin three segments before the end of
/// the playlist, so one that came just before the next segment would stay 2 s further behind.
const LAST_PART_TIMEOUT: Duration = Duration::from_millis(600);

/// The content type of a segment.
pub(super) const fn content_type(is_transport: bool) -> &'static str {
    if is_transport {
        "video/mp2t"
    } else {
        "video/mp4"
    }
}

/// Whether a file is a transport stream. Other names that end in `.ts` are those of streams.
fn is_transport(file: &str) -> bool {
    let numbers = file
        .strip_prefix(['a', 'v'])
        .and_then(|it| it.split_once('-'));
    let is_segment = numbers.is_some_and(|(epoch, _)| epoch.parse::<u64>().is_ok());
    file.strip_suffix(".ts").is_some() && (is_segment || file.starts_with("init-"))
}

/// Playlists change with every part; caches in front of many players may keep them for a moment.
const CHANGES: &str = "max-age=1";
/// The name of a file never has another content.
const STAYS: &str = "max-age=86400, immutable";

/// The stream, the variant and the file that a path names.
pub(super) fn parse<'a>(path: &'a str, jobs: &Directory) -> Option<(StreamKey, Folder, &'a str)> {
    let (stream, file) = path.rsplit_once('/')?;
    let is_playlist = matches!(file, "index.m3u8" | "live.m3u8" | "low.m3u8");
    let is_init = file.starts_with("init-") && file.ends_with(".mp4");
    if !is_playlist && !is_init && !file.ends_with(".m4s") && !is_transport(file) {
        return None;
    }
    let key = |path| StreamKey::at_path(VhostName::default_vhost(), path).ok();
    // Otherwise the folder is a part of the stream's name.
    let variant = stream.rsplit_once('/').and_then(|(source, folder)| {
        let (folder, source) = (Folder::parse(folder)?, key(source)?);
        let is_known = |name: &String| {
            jobs.catalog()
                .renditions(&source.path())
                .is_some_and(|it| it.has(name))
        };
        folder
            .rendition
            .as_ref()
            .is_none_or(is_known)
            .then_some((source, folder, file))
    });
    variant.or_else(|| Some((key(stream)?, Folder::default(), file)))
}

/// Answers a request for a file of a stream.
pub(super) async fn serve(
    (visits, lives): (&Visits, &Lives),
    (sender, bypass): (&Sender, Option<&Bypass>),
    key: StreamKey,
    (folder, file): (&Folder, &str),
) -> Response {
    let wanted = match file.ends_with(".m3u8") {
        true => Wanted::Playlist(file),
        false => Wanted::Segment(file),
    };
    let guest = match visits.admit(sender, key, wanted).await {
        Ok(guest) => guest,
        Err(refusal) => return *refusal,
    };
    let Some(live) = ladder::open(lives, &guest.grant, folder) else {
        let response = full("too many streams are watched over HTTP");
        guest.report(&response, file, || None);
        return share(response, &guest.grant, sender);
    };
    let _waiting = guest.grant.trace().on_leave(|| live.why_no_media());
    let asked = Asked {
        lives,
        grant: &guest.grant,
        folder,
        live: &live,
    };
    match guest
        .unless_ended(find(asked, (sender, bypass), file))
        .await
    {
        Ok(response) => {
            if response.status() == StatusCode::OK {
                guest.keep_live();
            }
            guest.report(&response, file, || live.publish());
            share(response, &guest.grant, sender)
        }
        Err(refusal) => sender.deny("play", &refusal),
    }
}

/// The variant that a request is about.
#[derive(Clone, Copy)]
struct Asked<'a> {
    lives: &'a Lives,
    grant: &'a Grant<Play>,
    folder: &'a Folder,
    live: &'a Live,
}

/// The content of a response.
enum Found {
    /// With [`QUERY`] in its URLs.
    Playlist(Bytes),
    Media(Vec<Bytes>),
}

async fn find(
    asked: Asked<'_>,
    (sender, bypass): (&Sender, Option<&Bypass>),
    file: &str,
) -> Response {
    let (Asked { lives, live, .. }, query) = (asked, sender.query());
    match answer(asked, query, file).await {
        Ok(Found::Playlist(template)) => {
            playlist::respond(template, segment::suffix(query), CHANGES, &sender.headers)
        }
        Ok(Found::Media(slices)) => {
            let len = slices.iter().map(Bytes::len).sum();
            let body = match live.ask(file, &slices) {
                Some(whole) => {
                    if let Some((bypass, pages)) =
                        bypass.filter(|_| !sender.is_head).zip(whole.pages.clone())
                    {
                        bypass.expect(whole.bytes.clone(), pages);
                    }
                    Body::from(whole.bytes.clone())
                }
                None => Body::from_stream(futures_util::stream::iter(
                    slices.into_iter().map(Ok::<_, Infallible>),
                )),
            };
            media(body, len, content_type(is_transport(file)))
        }
        Err(Refusal::NotPublished) => because(absent(lives.is_cut_off()), live.why_no_media()),
        Err(refusal) => {
            let status = match refusal {
                Refusal::Invalid(_) => StatusCode::BAD_REQUEST,
                Refusal::Late => StatusCode::SERVICE_UNAVAILABLE,
                Refusal::NoSuchFile | Refusal::NotPublished | Refusal::Problem(_) => {
                    StatusCode::NOT_FOUND
                }
            };
            let response = refuse(status, &refusal.to_string());
            match refusal {
                Refusal::Problem(_) => {
                    because(response, Fault::new("unplayable", refusal.to_string()))
                }
                Refusal::Late => because(response, live.why_no_media()),
                Refusal::Invalid(_) | Refusal::NoSuchFile | Refusal::NotPublished => response,
            }
        }
    }
}

async fn answer(asked: Asked<'_>, query: &str, file: &str) -> Result<Found, Refusal> {
    let Asked {
        lives,
        grant,
        folder,
        live,
    } = asked;
    let request = live.look(|packager| packager.request(file, query))?;
    let timeout = TIMEOUT.max(Duration::from_millis(live.look(Packager::timeout_ms)));
    let late = || live.look(|packager| packager.refuse_late(request));
    let mut others = Vec::new();
    match request {
        Request::Multivariant if *folder == Folder::default() => {
            // A source of which HLS carries nothing may still have renditions.
            let ladder = |source: &Packager| match (source.describe(), source.problem()) {
                (None, None) => None,
                (Some(_), _) => Some(ladder::of(lives, grant, source)),
                (None, Some(_)) => ladder::of(lives, grant, source).map(Some),
            };
            if let Some(ladder) = live.wait(timeout, ladder).await.ok_or_else(late)? {
                let playlist = Box::pin(ladder::playlist(lives, grant, &ladder, QUERY)).await;
                return playlist
                    .map(|it| Found::Playlist(it.into()))
                    .ok_or_else(late);
            }
        }
        Request::Playlist => {
            if let Some(number) = live.look(Packager::nearly_done) {
                let is_done = |packager: &Packager| packager.has(number, None).then_some(());
                live.wait(LAST_PART_TIMEOUT, is_done).await;
            }
        }
        Request::LowLatency(_) if *folder != Folder::default() => {
            if let Some(source) = ladder::open(lives, grant, &Folder::default()) {
                let ladder =
                    |source: &Packager| source.newest().map(|_| ladder::of(lives, grant, source));
                let ladder = source.wait(LAST_PART_TIMEOUT, ladder).await.flatten();
                others = ladder.map(|it| it.others(folder)).unwrap_or_default();
            }
        }
        Request::Multivariant | Request::LowLatency(_) | Request::Media(_) => {}
    }
    let respond = |packager: &Packager| {
        let latency = match request {
            Request::Playlist => Latency::Usual,
            Request::LowLatency(_) if packager.blocks(request) => return None,
            Request::LowLatency(_) => Latency::Low,
            Request::Multivariant | Request::Media(_) => {
                return Some(packager.respond(request, QUERY)?.map(|it| match it {
                    segment::Response::Playlist(text) => Found::Playlist(text.into()),
                    segment::Response::Media(slices) => Found::Media(slices),
                }));
            }
        };
        let mut playlist = live.playlist(latency, || packager.playlist(latency, QUERY))?;
        if latency == Latency::Low {
            let own = (*folder == Folder::default()).then(|| ladder::of(lives, grant, packager));
            let own = own.flatten().map(|it| it.others(folder));
            let mut reports = String::new();
            packager.report(&mut reports, own.as_ref().unwrap_or(&others), QUERY);
            if !reports.is_empty() {
                playlist = [&playlist, reports.as_bytes()].concat().into();
            }
        }
        Some(Ok(Found::Playlist(playlist)))
    };
    live.wait(timeout, respond)
        .await
        .unwrap_or_else(|| Err(late()))
}

fn media(body: Body, len: usize, kind: &'static str) -> Response {
    let headers = [(header::CONTENT_TYPE, kind), (header::CACHE_CONTROL, STAYS)];
    let mut response = (headers, body).into_response();
    response
        .headers_mut()
        .insert(header::CONTENT_LENGTH, len.into());
    response
}
