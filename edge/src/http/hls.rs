//! HLS: `GET /live/a/index.m3u8` responds with the playlists of the stream `live/a`, which name its segments.
//!
//! [`segment::Packager`] makes the files. All edges have the same ones, so a player may take each request to another
//! edge.

use std::time::Duration;

use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use model::{StreamKey, VhostName};
use segment::limits::AHEAD_MAX;
use segment::{File, Latency, Packager, Problem};

use super::playlist::{self, QUERY};
use super::refusal::refuse;
use super::sender::Sender;
use super::sharing::share;
use super::visits::{Visits, Wanted};
use crate::access::{Grant, Play};
use crate::egress::segments::Lives;

/// How long a player waits for the first segment of a stream.
const FIRST_SEGMENT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a request waits for a part or segment that is announced: longer than the pause while another origin takes
/// over.
const NEXT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a playlist waits for a segment that lacks only its last part. Players begin three segments before the end of
/// the playlist, so one that came just before the next segment would stay 2 s further behind.
const LAST_PART_TIMEOUT: Duration = Duration::from_millis(600);

const MEDIA: &str = "video/mp4";

/// Playlists change with every part; caches in front of many players may keep them for a moment.
const CHANGES: &str = "max-age=1";
/// The name of a file never has another content.
const STAYS: &str = "max-age=86400, immutable";

/// The stream and the file that a path names.
pub(super) fn parse(path: &str) -> Option<(StreamKey, String)> {
    let (stream, file) = path.rsplit_once('/')?;
    let is_playlist = matches!(file, "index.m3u8" | "live.m3u8" | "low.m3u8");
    let is_init = file.starts_with("init-") && file.ends_with(".mp4");
    if !is_playlist && !is_init && !file.ends_with(".m4s") {
        return None;
    }
    let key = StreamKey::at_path(VhostName::default_vhost(), stream).ok()?;
    Some((key, file.to_owned()))
}

/// Answers a request for a file of a stream.
pub(super) async fn serve(
    (visits, lives): (&Visits, &Lives),
    sender: &Sender,
    key: StreamKey,
    file: &str,
) -> Response {
    let wanted = match file.ends_with(".m3u8") {
        true => Wanted::Playlist(file),
        false => Wanted::Segment(file),
    };
    let guest = match visits.admit(sender, key, wanted).await {
        Ok(guest) => guest,
        Err(refusal) => return *refusal,
    };
    match guest
        .unless_ended(find(lives, &guest.grant, sender.query(), file))
        .await
    {
        Ok(response) => {
            if response.status() == StatusCode::OK {
                guest.keep_live();
            }
            share(response, &guest.grant, sender)
        }
        Err(refusal) => sender.deny("play", &refusal),
    }
}

async fn find(lives: &Lives, grant: &Grant<Play>, query: &str, file: &str) -> Response {
    let playlist =
        |template: String| playlist::respond(template.into(), segment::suffix(query), CHANGES);
    let Some(live) = lives.get(grant) else {
        let why = "too many streams are watched over HTTP";
        return refuse(StatusCode::SERVICE_UNAVAILABLE, why);
    };
    let found = match file {
        "index.m3u8" => {
            let list = |packager: &Packager| packager.multivariant(QUERY);
            live.wait(FIRST_SEGMENT_TIMEOUT, list).await.map(playlist)
        }
        "live.m3u8" => {
            if let Some(number) = live.look(Packager::nearly_done) {
                let is_done = |packager: &Packager| packager.has(number, None).then_some(());
                live.wait(LAST_PART_TIMEOUT, is_done).await;
            }
            let list = |packager: &Packager| packager.playlist(Latency::Usual, QUERY);
            live.wait(FIRST_SEGMENT_TIMEOUT, list).await.map(playlist)
        }
        "low.m3u8" => match wanted(query) {
            Ok(wanted) => {
                let newest = live.look(Packager::newest);
                if let (Some((number, _)), Some(newest)) = (wanted, newest)
                    && number > newest + AHEAD_MAX
                {
                    let why = "this segment is too far in the future";
                    return refuse(StatusCode::BAD_REQUEST, why);
                }
                let is_there = |packager: &Packager| {
                    wanted.is_none_or(|(number, part)| packager.has(number, part))
                };
                let list = |packager: &Packager| {
                    is_there(packager).then(|| packager.playlist(Latency::Low, QUERY))?
                };
                // While the publisher is away, players get the last playlist: an error would end them.
                let found = live.wait(NEXT_TIMEOUT, list).await;
                let last = || live.look(|packager| packager.playlist(Latency::Low, QUERY));
                found.or_else(last).map(playlist)
            }
            Err(why) => return refuse(StatusCode::BAD_REQUEST, why),
        },
        file => {
            let found = |packager: &Packager| match packager.file(file) {
                File::Here(data) => Some(Some(data)),
                File::Soon => None,
                // The first request after a restart of this edge may come before the stream.
                File::Unknown => packager.newest().map(|_| None),
            };
            match live.wait(NEXT_TIMEOUT, found).await {
                Some(Some(data)) => Some(media(data)),
                None if live.look(Packager::newest).is_none() => None,
                Some(None) | None => {
                    return refuse(StatusCode::NOT_FOUND, "there is no such segment");
                }
            }
        }
    };
    found.unwrap_or_else(|| match live.look(Packager::problem) {
        Some(Problem::Codec(codec)) => {
            let why = format!("HLS cannot carry {codec}: play the stream as .flv");
            refuse(StatusCode::NOT_FOUND, &why)
        }
        Some(Problem::NoCuts) => {
            let why =
                "the stream has no key frames, or its publisher's edge runs an earlier release";
            refuse(StatusCode::NOT_FOUND, why)
        }
        None => refuse(StatusCode::NOT_FOUND, "the stream is not published"),
    })
}

/// The segment and part that a playlist must have before it is sent.
fn wanted(query: &str) -> Result<Option<(u64, Option<u64>)>, &'static str> {
    let number = |name: &str| {
        let value = model::url::values(query, name).next();
        let number = value.map(str::parse::<u64>).transpose();
        number.map_err(|_| "_HLS_msn and _HLS_part are numbers")
    };
    match (number("_HLS_msn")?, number("_HLS_part")?) {
        (Some(segment), part) => Ok(Some((segment, part))),
        (None, Some(_)) => Err("_HLS_part needs _HLS_msn"),
        (None, None) => Ok(None),
    }
}

fn media(data: Vec<Bytes>) -> Response {
    let len: usize = data.iter().map(Bytes::len).sum();
    let pieces = data.into_iter().map(Ok::<_, std::convert::Infallible>);
    let body = Body::from_stream(futures_util::stream::iter(pieces));
    let headers = [
        (header::CONTENT_TYPE, MEDIA),
        (header::CACHE_CONTROL, STAYS),
    ];
    let mut response = (headers, body).into_response();
    response
        .headers_mut()
        .insert(header::CONTENT_LENGTH, len.into());
    response
}
