//! HLS: `GET /live/a/index.m3u8` responds with the playlists of the stream `live/a`, which name its segments.
//!
//! [`segment::Packager`] makes the files. All edges have the same ones, so a player may take each request to another
//! edge.
//!
//! A stream that is not published gets 404 after 10 s, and one that has sent nothing playable gets 503. Files of live streams are
//! sent whole: `Range` and conditional headers are ignored.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use bytes::Bytes;
use jobs::ladder::Folder;
use model::{Kind, StreamKey, VhostName};
use segment::aligner::Take;
use segment::{Packager, QUERY, Refusal, Request};

use super::charge::Price;
use super::connection::Bypass;
use super::refusal::{absent, because, deny, full, refuse, short};
use super::sender::Sender;
use super::sharing::{briefly, share};
use super::visits::{Guest, Wanted};
use super::{Web, ladder, playlist, status};
use edge_access::{Grant, Play};
use edge_cluster::jobs::Directory;
use edge_egress::segments::{Live, Lives, Queue, Whole};
use edge_observe::trace::Fault;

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
        let is_known = |name: &String| jobs.catalog().has_rendition(&source.path(), name);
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
    web: &Web,
    (sender, bypass): (&Sender, Option<&Bypass>),
    key: StreamKey,
    (folder, file): (&Folder, &str),
) -> Response {
    let wanted = match file.ends_with(".m3u8") {
        true => Wanted::Playlist(file),
        false => Wanted::Segment(file),
    };
    let lives = &web.segments;
    let guest = match web.visits.admit(sender, key, wanted).await {
        Ok(guest) => guest,
        Err(refusal) => return *refusal,
    };
    let live = match open(web, &guest, (folder, wanted)).await {
        Ok(live) => live,
        Err(response) => {
            guest.report(&response, file, || None);
            return share(*response, &guest.grant, sender);
        }
    };
    let _waiting = guest.grant.trace().on_leave(|| live.why_no_media());
    let asked = Asked {
        lives,
        grant: &guest.grant,
        folder,
        live: &live,
    };
    // By reference, or each waiting request would have room for two of these futures.
    let found = std::pin::pin!(find(asked, (sender, bypass), file));
    match guest.unless_ended(found).await {
        Ok(response) => {
            if response.status() == StatusCode::OK {
                guest.keep_live();
                if matches!(wanted, Wanted::Segment(_))
                    && !sender.is_head
                    && !guest.is_preview
                    && !is_extra_audio(folder, &live)
                {
                    live.count(guest.grant.stream(), file);
                }
            }
            guest.report(&response, file, || live.publish());
            share(response, &guest.grant, sender)
        }
        Err(refusal) => sender.deny("play", &refusal),
    }
}

/// Whether a variant is audio that its players load beside a variant with video.
fn is_extra_audio(folder: &Folder, live: &Live) -> bool {
    folder.selection.video == Take::Nothing
        && live.look(|it| it.inventory().main(Kind::Video).is_some())
}

/// The stream of a folder, or the response that says why there is none.
async fn open(
    web: &Web,
    guest: &Guest,
    (folder, wanted): (&Folder, Wanted<'_>),
) -> Result<Arc<Live>, Box<Response>> {
    let lives = &web.segments;
    let open = |folder: &Folder| {
        ladder::open(lives, &guest.grant, folder).map_err(|why| Box::new(full(why.to_string())))
    };
    if let Some(track) = ladder::new_track(lives, &guest.grant, folder) {
        let source = open(&Folder::default())?;
        if !Box::pin(ladder::has_track(&source, track, TIMEOUT)).await {
            return Err(Box::new(match source.short() {
                Some(why) => short(why),
                None if source.look(Packager::has_playlist) => {
                    refuse(StatusCode::NOT_FOUND, "the stream has no such track")
                }
                None => absent(source.why_no_media()),
            }));
        }
    }
    let (mut live, settings) = (open(folder)?, web.gate.leased_settings());
    if matches!(wanted, Wanted::Segment(_)) && !settings.is_leased() && !live.keep_if_flowing() {
        Box::pin(until_lease_or_flow(web, guest, &live)).await?;
        // The lease may have come with a withdrawal.
        live = open(folder)?;
    }
    let is_empty = web.page.is_cdn && live.look(Packager::newest).is_none();
    match is_empty && Box::pin(status::is_off(web, &guest.grant)).await {
        true => Err(Box::new(absent(live.why_no_media()))),
        false => Ok(live),
    }
}

/// Waits until the edge may serve the stream's segments again, and reviews the grant. Playlists have no frames, so they do not wait,
/// and a player that has all segments outlasts the outage.
async fn until_lease_or_flow(web: &Web, guest: &Guest, live: &Live) -> Result<(), Box<Response>> {
    let settings = web.gate.leased_settings();
    let returned = async {
        while !settings.is_leased() && !live.keep_if_flowing() {
            settings.changed().await;
        }
    };
    let returned = tokio::time::timeout(TIMEOUT, returned).await;
    returned.map_err(|_| absent(Fault::CUT_OFF))?;
    let reviewed = guest.grant.watch().review(&web.gate);
    reviewed.map_err(|refusal| deny(&refusal).into())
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
    Packed(segment::Response),
    Popular(Arc<Whole>),
}

async fn find(
    asked: Asked<'_>,
    (sender, bypass): (&Sender, Option<&Bypass>),
    file: &str,
) -> Response {
    let (Asked { live, .. }, query) = (asked, sender.query());
    let popular = |whole: Arc<Whole>| {
        if let (Some(bypass), Some(pages), false) = (bypass, &whole.pages, sender.is_head) {
            bypass.expect(whole.bytes.clone(), pages.clone());
        }
        let response = media(Body::from(whole.bytes.clone()), file);
        Price::of(0).with(whole.permit.clone()).on(response)
    };
    let found = answer(asked, query, file).await;
    if let Some(why) = live.short() {
        return short(why);
    }
    match found {
        Ok(Found::Packed(segment::Response::Playlist(template))) => {
            playlist::respond(template, segment::suffix(query), CHANGES, &sender.headers)
        }
        Ok(Found::Packed(segment::Response::Media(slices))) => match live.ask(file, &slices) {
            Some(whole) => popular(whole),
            None => {
                let len: usize = slices.iter().map(Bytes::len).sum();
                let slices = futures_util::stream::iter(slices.into_iter().map(Ok::<_, !>));
                let mut response = media(Body::from_stream(slices), file);
                response
                    .headers_mut()
                    .insert(header::CONTENT_LENGTH, len.into());
                // The response keeps its slices after the packager has dropped them.
                Price::of(len as u64).on(response)
            }
        },
        Ok(Found::Popular(whole)) => popular(whole),
        Err(Refusal::NotPublished) => absent(live.why_no_media()),
        Err(refusal) => {
            let status = match refusal {
                Refusal::Invalid(_) => StatusCode::BAD_REQUEST,
                Refusal::Late => StatusCode::SERVICE_UNAVAILABLE,
                Refusal::NoSuchFile | Refusal::NotPublished | Refusal::Problem(_) => {
                    StatusCode::NOT_FOUND
                }
            };
            let response = briefly(refuse(status, &refusal.to_string()));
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
    let (request, timeout_ms) = live.look(|it| (it.request(file, query), it.timeout_ms()));
    let (request, timeout) = (request?, TIMEOUT.max(Duration::from_millis(timeout_ms)));
    let late = || live.look(|packager| packager.refuse_late(request));
    let (is_source, mut source) = (*folder == Folder::default(), None);
    match request {
        Request::Multivariant if is_source => {
            // A source of which HLS carries nothing may still have renditions.
            let ladder = |source: &Packager| match (source.describe(), source.problem()) {
                (None, None) => None,
                (Some(_), _) => Some(ladder::of(lives, grant, source)),
                (None, Some(_)) => ladder::of(lives, grant, source).map(Some),
            };
            let ladder = live.wait(Queue::Playlists, timeout, ladder).await;
            if let Some(ladder) = ladder.ok_or_else(late)? {
                let playlist = Box::pin(ladder::playlist(lives, grant, &ladder, QUERY)).await;
                let playlist = playlist.ok_or_else(late)?.into();
                return Ok(Found::Packed(segment::Response::Playlist(playlist)));
            }
        }
        Request::Playlist => {
            if let Some(number) = live.look(Packager::nearly_done) {
                let is_done = |packager: &Packager| packager.has(number, None).then_some(());
                live.wait(Queue::Playlists, LAST_PART_TIMEOUT, is_done)
                    .await;
            }
        }
        Request::LowLatency(_) if !is_source => {
            source = ladder::open(lives, grant, &Folder::default()).ok();
            if let Some(source) = &source {
                source
                    .wait(Queue::Playlists, LAST_PART_TIMEOUT, Packager::newest)
                    .await;
            }
        }
        Request::Media(_) => {
            let found = |packager: &Packager| match live.whole(file) {
                Some(whole) if packager.has_file(file) => Some(Ok(Found::Popular(whole))),
                Some(_) | None => Some(packager.respond(request, &Vec::new)?.map(Found::Packed)),
            };
            let found = live.wait(Queue::Media, timeout, found).await;
            return found.unwrap_or_else(|| Err(late()));
        }
        Request::Multivariant | Request::LowLatency(_) => {}
    }
    let respond = |packager: &Packager| {
        let of = |source: &Packager| ladder::of(lives, grant, source);
        packager.respond(request, &|| {
            // A variant is locked before its source, and never the other way round.
            let ladder = match &source {
                Some(source) if !std::ptr::eq(&**source, live) => source.look(of),
                None if !is_source => None,
                Some(_) | None => of(packager),
            };
            ladder::others(lives, grant, ladder.as_ref(), folder)
        })
    };
    let found = live.wait(Queue::Playlists, timeout, respond).await;
    found.unwrap_or_else(|| Err(late())).map(Found::Packed)
}

fn media(body: Body, file: &str) -> Response {
    let mut response = Response::new(body);
    let (headers, kind) = (response.headers_mut(), content_type(is_transport(file)));
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    headers.insert(
        header::CACHE_CONTROL,
        const { HeaderValue::from_static(STAYS) },
    );
    response
}
