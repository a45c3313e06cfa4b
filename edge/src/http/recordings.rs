//! Recordings over HTTP: `GET /recordings/live/a/index.m3u8` for HLS players, and `/recordings/live/a.mp4` and `.flv` as
//! files, of which players and downloads may take any part. `DELETE /recordings/live/a` deletes one.

use std::net::IpAddr;
use std::ops::Range;
use std::sync::{Arc, Weak};

use axum::Router;
use axum::body::Body;
use axum::extract::Path;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use model::{StreamKey, VhostName};
use node::admin::NotFollowed;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use recording::{File, Format, Reel, Timeline};
use tracing::info;

use super::Web;
use super::playlist::{self, QUERY};
use super::refusal::refuse;
use super::sender::{Sender, Senders};
use super::sharing::{preflight, share};
use super::visits::{self, Guest, Visits};
use crate::access::{Gate, Grant, Play, Progress, Request};
use crate::cluster::library::{Found, Missing};
use crate::egress;
use crate::limits::{FILES_BEGUN, PLAYLISTS_BYTES};

/// Serves recordings.
struct Recordings {
    store: egress::Recordings,
    gate: Gate,
    visits: Visits,
    /// The last file that each client has begun to download, by the bytes of its segments. A recording that grows has
    /// another file soon, and ranges of two files do not fit together.
    begun: Cache<(IpAddr, StreamKey, Format), u64>,
    /// Playlists, by stream and whether the recording grows. Players that do not read their responses share them.
    playlists: Cache<(StreamKey, bool), Template, TemplateBytes>,
}

/// A playlist without the query of a client, and the timeline that it was made of.
type Template = (Weak<Timeline>, Bytes);

#[derive(Clone)]
struct TemplateBytes;

impl Weighter<(StreamKey, bool), Template> for TemplateBytes {
    fn weight(&self, _: &(StreamKey, bool), (_, text): &Template) -> u64 {
        text.len() as u64
    }
}

/// What a path names.
#[derive(Clone, Debug, PartialEq, Eq)]
enum What {
    Playlist,
    /// A piece, as the playlist names it.
    Segment(String),
    /// Its init segment.
    Init(String),
    File(Format),
}

const SEGMENT: &str = "video/mp4";

pub(super) fn routes(web: &Web) -> Router<Senders> {
    let options = quick_cache::OptionsBuilder::new()
        .shards(1)
        .estimated_items_capacity(256)
        .weight_capacity(PLAYLISTS_BYTES)
        .build();
    let Ok(options) = options else {
        unreachable!("both capacities are set");
    };
    let recordings = Arc::new(Recordings {
        store: web.recordings.clone(),
        gate: web.gate.clone(),
        visits: web.visits.clone(),
        begun: Cache::new(FILES_BEGUN),
        playlists: Cache::with_options(
            options,
            TemplateBytes,
            Default::default(),
            Default::default(),
        ),
    });
    let deleting = recordings.clone();
    let delete = async move |sender: Sender, Path(path): Path<String>| match parse_whole(&path) {
        Some(key) => deleting.delete(&sender, key).await,
        None => refuse(StatusCode::NOT_FOUND, "there is no such recording"),
    };
    let serve = async move |sender: Sender, Path(path): Path<String>| {
        recordings.serve(&sender, &path).await
    };
    Router::new().route(
        "/recordings/{*path}",
        get(serve).delete(delete).options(preflight),
    )
}

/// The stream whose recording is to be deleted: `live/a`, or the path of its file.
fn parse_whole(path: &str) -> Option<StreamKey> {
    match parse(path) {
        Some((key, What::File(_))) => Some(key),
        Some((_, What::Playlist | What::Segment(_) | What::Init(_))) => None,
        None => StreamKey::at_path(VhostName::default_vhost(), path).ok(),
    }
}

/// The stream and the file that a path names.
fn parse(path: &str) -> Option<(StreamKey, What)> {
    let at = |stream| StreamKey::at_path(VhostName::default_vhost(), stream).ok();
    if let Some((stream, file)) = path.rsplit_once('/') {
        let what = match file.rsplit_once('.') {
            _ if file == "index.m3u8" => Some(What::Playlist),
            Some((name, "m4s")) => Some(What::Segment(name.to_owned())),
            Some((name, "mp4")) if recording::read_name(name).is_some() => {
                Some(What::Init(name.to_owned()))
            }
            Some(_) | None => None,
        };
        if let Some(what) = what {
            return Some((at(stream)?, what));
        }
    }
    let (stream, format) = match path.rsplit_once('.')? {
        (stream, "flv") => (stream, Format::Flv),
        (stream, "mp4") => (stream, Format::Mp4),
        _ => return None,
    };
    Some((at(stream)?, What::File(format)))
}

impl Recordings {
    async fn serve(&self, sender: &Sender, path: &str) -> Response {
        let Some((key, what)) = parse(path) else {
            return refuse(StatusCode::NOT_FOUND, "there is no such recording");
        };
        let file = path.rsplit('/').next().unwrap_or_default();
        let wanted = match what {
            What::Playlist => visits::Wanted::Playlist(file),
            What::Segment(_) | What::Init(_) => visits::Wanted::Segment(file),
            What::File(_) => visits::Wanted::File,
        };
        let guest = match self.visits.admit(sender, key, wanted).await {
            Ok(guest) => Arc::new(guest),
            Err(refusal) => return *refusal,
        };
        let grant = &guest.grant;
        let response = match what {
            What::Playlist => self.playlist(grant, sender.query()).await,
            What::Segment(name) => self.segment(grant, &name, false).await,
            What::Init(name) => self.segment(grant, &name, true).await,
            What::File(format) => self.file(sender, &guest, format).await,
        };
        if response.status().is_success() {
            guest.keep();
        }
        share(response, grant, sender)
    }

    async fn playlist(&self, grant: &Grant<Play>, query: &str) -> Response {
        let found = self.store.find(grant).await;
        if found.timeline.entries().is_empty() {
            return nothing(&found);
        }
        let (key, timeline) = (
            (grant.stream().clone(), found.is_growing),
            Arc::downgrade(&found.timeline),
        );
        let known = self
            .playlists
            .get(&key)
            .filter(|(of, _)| of.ptr_eq(&timeline));
        let (_, template) = known.unwrap_or_else(|| {
            let text = recording::playlist(&found.timeline, found.is_growing, QUERY);
            let template = (timeline, Bytes::from(text));
            self.playlists.insert(key, template.clone());
            template
        });
        let cached = if found.is_growing {
            "max-age=1"
        } else {
            "max-age=60"
        };
        playlist::respond(template, segment::suffix(query), cached)
    }

    /// Deletes a recording, as an operator does.
    async fn delete(&self, sender: &Sender, key: StreamKey) -> Response {
        let decided = match self
            .gate
            .admit(Request::delete(sender.caller(sender.query()), key))
        {
            Progress::Decided(decided) => decided,
            Progress::Undecided(undecided) => {
                let details = sender.details(0, "", sender.query(), "");
                self.gate.decide(undecided, details).await
            }
        };
        let grant = match decided {
            Ok(grant) => grant,
            Err(refusal) => return sender.deny("delete", &refusal),
        };
        match self.store.delete(&grant).await {
            Ok(()) => {
                info!(peer = %sender.peer, stream = %grant.stream(), "recording deleted over HTTP");
                StatusCode::NO_CONTENT.into_response()
            }
            Err(NotFollowed::Wrong(why)) => refuse(StatusCode::BAD_REQUEST, &why),
            Err(NotFollowed::Unknown(why)) => refuse(StatusCode::NOT_FOUND, &why),
            Err(NotFollowed::Late(why)) => refuse(StatusCode::GATEWAY_TIMEOUT, &why),
        }
    }

    /// A piece as a segment of HLS, or its init segment.
    async fn segment(&self, grant: &Grant<Play>, name: &str, is_init: bool) -> Response {
        let loaded = match recording::read_name(name) {
            Some((piece, from)) => self.store.load(grant, &piece).await.map(|it| (it, from)),
            None => Err(Missing::Gone),
        };
        let (content, from) = match loaded {
            Ok(loaded) => loaded,
            Err(why) => return missing(why, "there is no such segment"),
        };
        let first = content.frames.partition_point(|item| item.at.seq < from);
        let frames = content.frames[first..].iter().map(|item| &item.frame);
        let Some(whole) = segment::film::whole(&content.in_force_at(first), frames) else {
            let why = "HLS cannot carry the codecs of this recording: load it as .flv";
            return refuse(StatusCode::NOT_FOUND, why);
        };
        // The name of a piece never has another content.
        let kind = (SEGMENT, "max-age=86400, immutable");
        match is_init {
            true => respond(kind, Body::from(whole.init)),
            false => {
                let len: usize = whole.media.iter().map(Bytes::len).sum();
                let media = whole.media.into_iter().map(Ok::<_, std::io::Error>);
                let mut response = respond(kind, Body::from_stream(stream::iter(media)));
                let headers = response.headers_mut();
                headers.insert(header::CONTENT_LENGTH, len.into());
                response
            }
        }
    }

    /// A whole recording, or a part of the file.
    async fn file(&self, sender: &Sender, guest: &Arc<Guest>, format: Format) -> Response {
        let (grant, range) = (&guest.grant, sender.headers.get(header::RANGE));
        let found = self.store.find_newest(grant).await;
        if found.timeline.entries().is_empty() {
            return nothing(&found);
        }
        let is_first = range.is_none_or(|range| range.as_bytes().starts_with(b"bytes=0-"));
        let client = (sender.peer.ip(), grant.stream().clone(), format);
        let begun = match is_first {
            true => None,
            false => self.begun.get(&client),
        };
        let begun = begun.and_then(|bytes| self.store.earlier_file(grant, format, bytes));
        let file = match begun {
            Some(file) => Ok(file),
            None => {
                self.begun.insert(client, found.newest.version());
                self.store.file(grant, format, &found).await
            }
        };
        let gone = "the recording cannot be read, or MP4 cannot carry its codecs: load it as .flv";
        let file = match file {
            Ok(file) => file,
            Err(why) => return missing(why, gone),
        };
        let len = file.len();
        let (status, range) = match range.map(|range| wanted(range, len)) {
            None | Some(Wanted::Whole) => (StatusCode::OK, 0..len),
            Some(Wanted::Part(range)) => (StatusCode::PARTIAL_CONTENT, range),
            Some(Wanted::Nothing) => {
                let mut response = refuse(
                    StatusCode::RANGE_NOT_SATISFIABLE,
                    "the file ends before this",
                );
                set(
                    &mut response,
                    header::CONTENT_RANGE,
                    &format!("bytes */{len}"),
                );
                return response;
            }
        };
        let kind = match format {
            Format::Flv => "video/x-flv",
            Format::Mp4 => SEGMENT,
        };
        let held = (guest.clone(), sender.request());
        // A body that is shorter than its `Content-Length` ends the connection, so the client notices.
        let parts = self
            .parts(grant.clone(), file, range.clone())
            .take_until(guest.ended());
        let body = Body::from_stream(parts.inspect(move |_| {
            let _until_the_end = &held;
        }));
        let mut response = respond((kind, "no-cache"), body);
        *response.status_mut() = status;
        set(&mut response, header::ACCEPT_RANGES, "bytes");
        set(
            &mut response,
            header::CONTENT_LENGTH,
            &(range.end - range.start).to_string(),
        );
        if status == StatusCode::PARTIAL_CONTENT {
            let last = range.end.saturating_sub(1);
            let text = format!("bytes {}-{last}/{len}", range.start);
            set(&mut response, header::CONTENT_RANGE, &text);
        }
        response
    }

    /// The bytes of a file in this range.
    fn parts(
        &self,
        grant: Grant<Play>,
        file: Arc<File>,
        range: Range<u64>,
    ) -> impl Stream<Item = Result<Bytes, std::io::Error>> + Send + use<> {
        let head_len = file.head.len() as u64;
        let head = cut(vec![file.head.clone()], 0, &range);
        let reels: Vec<Reel> = file
            .reels
            .iter()
            .filter(|reel| {
                let begins = head_len + reel.at;
                begins < range.end && begins + reel.len > range.start
            })
            .cloned()
            .collect();
        let store = self.store.clone();
        let bodies = stream::iter(reels).then(move |reel| {
            let (store, grant, file, range) =
                (store.clone(), grant.clone(), file.clone(), range.clone());
            async move {
                let piece = &reel.entry.piece;
                let Ok(content) = store.load_part(&grant, piece).await else {
                    // The client must not take the rest for the file.
                    return vec![Err(std::io::Error::other("a piece was lost"))];
                };
                let body = file.body(&reel, &content);
                let parts = cut(body, head_len + reel.at, &range);
                parts.into_iter().map(Ok).collect()
            }
        });
        let head = stream::iter(head.into_iter().map(Ok));
        head.chain(bodies.flat_map(stream::iter))
    }
}

/// Why there is nothing to play.
fn nothing(found: &Found) -> Response {
    let why = found.unplayable.as_deref();
    let why = why.unwrap_or("nothing is recorded of this stream");
    match found.is_unavailable {
        true => unavailable(why),
        false => refuse(StatusCode::NOT_FOUND, why),
    }
}

/// Why a segment or a file cannot be sent.
fn missing(missing: Missing, gone: &str) -> Response {
    match missing {
        Missing::Gone => refuse(StatusCode::NOT_FOUND, gone),
        Missing::Origin => unavailable("an origin that may have it does not answer: try again"),
        Missing::Store => unavailable("the object store is unavailable: try again"),
    }
}

fn unavailable(why: &str) -> Response {
    let mut response = refuse(StatusCode::SERVICE_UNAVAILABLE, why);
    set(&mut response, header::RETRY_AFTER, "2");
    response
}

/// The parts that are in a range of the file. The first begins at `at`.
fn cut(parts: Vec<Bytes>, mut at: u64, range: &Range<u64>) -> Vec<Bytes> {
    let mut inside = Vec::with_capacity(parts.len());
    for part in parts {
        let len = part.len() as u64;
        let begin = range.start.clamp(at, at + len) - at;
        let end = range.end.clamp(at, at + len) - at;
        at += len;
        if let (Ok(begin), Ok(end)) = (usize::try_from(begin), usize::try_from(end))
            && begin < end
        {
            inside.push(part.slice(begin..end));
        }
    }
    inside
}

/// What a client wants of a file.
#[derive(Debug, PartialEq, Eq)]
enum Wanted {
    Whole,
    Part(Range<u64>),
    /// A part that is not there.
    Nothing,
}

/// Reads `Range` (RFC 9110, 14.2). A list of ranges, or something else, is answered with the whole file.
fn wanted(range: &HeaderValue, len: u64) -> Wanted {
    let parse = || {
        let (first, last) = range
            .to_str()
            .ok()?
            .strip_prefix("bytes=")?
            .split_once('-')?;
        let number = |text: &str| text.trim().parse::<u64>().ok();
        Some(match (number(first), number(last)) {
            (Some(first), Some(last)) if first <= last => first..last.saturating_add(1).min(len),
            (Some(first), None) if last.trim().is_empty() => first..len,
            (None, Some(last)) if first.trim().is_empty() => len.saturating_sub(last)..len,
            _ => return None,
        })
    };
    match parse() {
        None => Wanted::Whole,
        Some(range) if range.start >= range.end => Wanted::Nothing,
        Some(range) => Wanted::Part(range),
    }
}

fn set(response: &mut Response, name: header::HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().insert(name, value);
    }
}

fn respond((kind, cached): (&'static str, &'static str), body: Body) -> Response {
    let headers = [
        (header::CONTENT_TYPE, kind),
        (header::CACHE_CONTROL, cached),
    ];
    (headers, body).into_response()
}

#[cfg(test)]
mod tests {

    use node::health::Server;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    use super::*;
    use crate::cluster::streams;

    /// What a client on this machine gets from an edge with these access rules, which knows no recording.
    async fn answers<const N: usize>(rules: &str, requests: [&str; N]) -> [String; N] {
        let (streams, _requests) = streams::channel();
        let web = Web::with_rules(&streams, rules);
        let routes = routes(&web).with_state(web.senders.clone());
        let server = Server::bind(([127, 0, 0, 1], 0).into(), routes);
        let server = server.await.unwrap();
        let addr = server.addr();
        tokio::spawn(server.run(std::future::pending()));
        let mut answers = [const { String::new() }; N];
        for (request, answer) in requests.iter().zip(&mut answers) {
            let mut io = TcpStream::connect(addr).await.unwrap();
            let request = format!("{request} HTTP/1.0\r\nOrigin: https://www.example.com\r\n\r\n");
            io.write_all(request.as_bytes()).await.unwrap();
            io.read_to_string(answer).await.unwrap();
        }
        answers
    }

    #[tokio::test]
    async fn without_a_rule_nobody_deletes() {
        for rules in ["", "open = true", "[[allow]]\nmay = ['publish', 'play']"] {
            let requests = ["DELETE /recordings/live/a", "GET /recordings/live/a.mp4"];
            let [deleted, loaded] = answers(rules, requests).await;
            assert!(deleted.contains(" 403 "), "{rules}: {deleted}");
            assert!(deleted.contains("may = [\"delete\"]"), "{deleted}");
            assert!(loaded.contains(" 404 "), "{rules}: {loaded}");
        }
    }

    #[tokio::test]
    async fn a_rule_lets_its_clients_delete() {
        let rules = "[[allow]]\nmay = ['delete']\non = 'live/a'\nkey = 'k'";
        let [none, wrong, other, right, part] = answers(
            rules,
            [
                "DELETE /recordings/live/a.flv",
                "DELETE /recordings/live/a?key=other",
                "DELETE /recordings/live/b.mp4?key=k",
                "DELETE /recordings/live/a.mp4?key=k",
                "DELETE /recordings/live/a/index.m3u8?key=k",
            ],
        )
        .await;
        assert!(
            none.contains(" 403 ") && none.contains("?key=KEY"),
            "{none}"
        );
        assert!(
            wrong.contains(" 403 ") && wrong.contains("not valid"),
            "{wrong}"
        );
        assert!(
            other.contains(" 403 ") && other.contains("No rule"),
            "{other}"
        );
        assert!(right.contains(" 404 "), "{right}");
        assert!(part.contains(" 404 "), "{part}");
    }

    #[tokio::test]
    async fn browsers_do_not_let_pages_of_other_hosts_delete() {
        let rules = "[[allow]]\nmay = ['delete']";
        let [answer] = answers(rules, ["OPTIONS /recordings/live/a"]).await;
        assert!(
            answer.contains("access-control-allow-methods: GET, HEAD\r"),
            "{answer}"
        );
    }

    #[test]
    fn a_recording_is_deleted_by_its_stream_or_its_file() {
        let of = |path| parse_whole(path).map(|key| key.path());
        for (path, stream) in [
            ("live/a", "live/a"),
            ("live/a.mp4", "live/a"),
            ("live/r/a.b.flv", "live/r/a.b"),
            ("live/a.b", "live/a.b"),
        ] {
            assert_eq!(of(path).as_deref(), Some(stream), "{path}");
        }
        let piece = "live/a/1766000100000-1-0-100-0-6000-0-7a.0";
        let (segment, init) = (format!("{piece}.m4s"), format!("{piece}.mp4"));
        for other in ["", "live", "live/..", "live/a/index.m3u8", &segment, &init] {
            assert_eq!(of(other), None, "{other}");
        }
    }

    #[test]
    fn paths_name_streams_and_files() {
        let of = |path: &str| parse(path).map(|(key, what)| (key.path(), what));
        let piece = "1766000100000-1-0-100-0-6000-0-7a.0";
        for (path, stream, what) in [
            ("live/a/index.m3u8".to_owned(), "live/a", What::Playlist),
            ("live/a.mp4".to_owned(), "live/a", What::File(Format::Mp4)),
            (
                "live/r/a.b.flv".to_owned(),
                "live/r/a.b",
                What::File(Format::Flv),
            ),
            (
                format!("live/a/{piece}.m4s"),
                "live/a",
                What::Segment(piece.into()),
            ),
            (
                format!("live/a/{piece}.mp4"),
                "live/a",
                What::Init(piece.into()),
            ),
        ] {
            assert_eq!(of(&path), Some((stream.to_owned(), what)), "{path}");
        }
        for other in ["", "live/a", "live/a.mkv", ".mp4", "live/.."] {
            assert_eq!(of(other), None, "{other}");
        }
    }

    #[test]
    fn a_range_is_a_part_of_the_file() {
        for (range, expected) in [
            ("bytes=0-", Wanted::Part(0..100)),
            ("bytes=10-19", Wanted::Part(10..20)),
            ("bytes=90-200", Wanted::Part(90..100)),
            ("bytes=-30", Wanted::Part(70..100)),
            ("bytes=-300", Wanted::Part(0..100)),
            ("bytes=100-", Wanted::Nothing),
            ("bytes=-0", Wanted::Nothing),
            ("bytes=20-10", Wanted::Whole),
            ("bytes=0-1,5-6", Wanted::Whole),
            ("lines=0-1", Wanted::Whole),
            ("bytes=a-b", Wanted::Whole),
        ] {
            let header = HeaderValue::from_static(range);
            assert_eq!(wanted(&header, 100), expected, "{range}");
        }
        let parts = || {
            ["abc", "", "defg", "h"]
                .map(|it| Bytes::from_static(it.as_bytes()))
                .to_vec()
        };
        for begin in 0..8_u64 {
            for end in begin..=8 {
                let inside = cut(parts(), 5, &(5 + begin..5 + end)).concat();
                let all = b"abcdefgh";
                let expected = &all[usize::try_from(begin).unwrap()..usize::try_from(end).unwrap()];
                assert_eq!(inside, expected);
            }
        }
    }
}
