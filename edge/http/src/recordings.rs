//! Recordings over HTTP: `GET /recordings/live/a/index.m3u8` for HLS players, and `/recordings/live/a.mp4` and `.flv` as
//! files, of which players and downloads may take any part. `DELETE /recordings/live/a` deletes one.
//!
//! `sessions.json` lists the sessions of a recording, and `?publish=ID` selects one. `/recordings/live/a` is the viewers' page.
//! With `?admin_ticket=`, an operator gets all of that without the gate, including hidden sessions.
//!
//! `DELETE` answers 204, 403, 404, or 504 if the deletion is undecided and may still happen.

mod conditions;
mod download;
mod playlists;
mod responses;
mod sessions;

use std::sync::Arc;

use access::channel::ChannelName;
use axum::Router;
use axum::body::Body;
use axum::extract::Path;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Redirect, Response};
use axum::routing::get;
use bytes::Bytes;
use futures_util::stream;
use model::{StreamKey, VhostName};
use recording::Format;
use recording::sessions::Tickets;
use tracing::info;

use self::download::Downloads;
use self::playlists::Playlists;
use self::responses::{missing, respond};
use super::charge::Price;
use super::refusal::refuse;
use super::sender::{Sender, Senders};
use super::sharing::{preflight, share};
use super::visits::{self, Guest};
use super::{Web, page, watch};
use edge_access::{Grant, Play, Progress, Request};
use edge_cluster::library::Missing;
use edge_config::prices;
use edge_egress as egress;
use edge_observe::trace::{Failed, Fault, Source};

/// Serves recordings.
pub(super) struct Recordings {
    web: Web,
    store: egress::Recordings,
    downloads: Downloads,
    playlists: Playlists,
}

/// What a path names.
#[derive(Clone, Debug, PartialEq, Eq)]
enum What {
    Playlist,
    /// A segment, as the playlist names it.
    Segment(String),
    /// Its init segment.
    Init(String),
    File(Format),
    Sessions,
}

pub(super) fn routes(recordings: &Arc<Recordings>) -> Router<Senders> {
    let recordings = recordings.clone();
    let deleting = recordings.clone();
    let delete = async move |sender: Sender, Path(path): Path<String>| match parse_whole(&path) {
        Some(key) => deleting.delete(&sender, key).await,
        None => refuse(StatusCode::NOT_FOUND, "there is no such recording"),
    };
    let serve = async move |sender: Sender, Path(path): Path<String>| {
        recordings.clone().serve(&Arc::new(sender), &path).await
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
        Some((_, What::Playlist | What::Segment(_) | What::Init(_) | What::Sessions)) => None,
        // A deletion needs the whole path: `live` could name a channel or an application.
        None => StreamKey::at_path(VhostName::default_vhost(), path).ok(),
    }
}

/// The stream with this path, or that of the channel with this name.
fn at(path: &str) -> Option<StreamKey> {
    let of_channel = || Some(path.parse::<ChannelName>().ok()?.stream());
    StreamKey::at_path(VhostName::default_vhost(), path)
        .ok()
        .or_else(of_channel)
}

/// The stream and the file that a path names.
fn parse(path: &str) -> Option<(StreamKey, What)> {
    if let Some((stream, file)) = path.rsplit_once('/') {
        let what = match file.rsplit_once('.') {
            _ if file == "index.m3u8" => Some(What::Playlist),
            _ if file == "sessions.json" => Some(What::Sessions),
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
        (stream, ending) if ending.eq_ignore_ascii_case("flv") => (stream, Format::Flv),
        (stream, ending) if ending.eq_ignore_ascii_case("mp4") => (stream, Format::Mp4),
        _ => return None,
    };
    Some((at(stream)?, What::File(format)))
}

/// The ticket of an operator.
fn ticket(sender: &Sender) -> Option<&str> {
    model::url::values(sender.query(), Tickets::PARAMETER).next()
}

impl Recordings {
    pub(super) fn new(web: &Web) -> Arc<Self> {
        Arc::new(Self {
            web: web.clone(),
            store: web.recordings.clone(),
            downloads: Downloads::new(web.recordings.clone()),
            playlists: Playlists::new(web.recordings.clone(), web.gate.budget()),
        })
    }

    /// `None` unless the path names the sessions, or a file of HLS.
    pub(super) async fn serve_hls(self: Arc<Self>, sender: Sender, path: &str) -> Option<Response> {
        parse(path).filter(|(_, what)| !matches!(what, What::File(_)))?;
        Some(self.serve(&Arc::new(sender), path).await)
    }

    async fn serve(self: Arc<Self>, sender: &Arc<Sender>, path: &str) -> Response {
        let Some((key, what)) = parse(path) else {
            if let Some(key) = at(path).filter(|_| page::is_wanted(&sender.headers)) {
                // The page takes the stream from its URL.
                if !path.contains('/') {
                    let full = format!("{}?{}", key.path(), sender.query());
                    return Redirect::temporary(full.trim_end_matches('?')).into_response();
                }
                return watch::recording(&self.web, sender, &key);
            }
            return refuse(StatusCode::NOT_FOUND, "there is no such recording");
        };
        // The viewers' page asks for the sessions beside its player, and must not be listed as a second client.
        if what == What::Sessions
            && ticket(sender).is_none()
            && let Some(grant) = sender.allowed(&self.web.gate, &key)
            && !grant.has_quota()
        {
            let (store, own, asker) = (self.store.clone(), grant.clone(), sender.clone());
            let listed = self.aside(async move { sessions::list(&store, &own, &asker).await });
            return share(listed.await, &grant, sender);
        }
        let file = path.rsplit('/').next().unwrap_or_default();
        let wanted = match what {
            What::Playlist | What::Sessions => visits::Wanted::Playlist(file),
            What::Segment(_) | What::Init(_) => visits::Wanted::Segment(file),
            What::File(_) => visits::Wanted::File,
        };
        let guest = match self.admit(sender, key, wanted).await {
            Ok(guest) => Arc::new(guest),
            Err(refusal) => return *refusal,
        };
        let grant = &guest.grant;
        grant.trace().set_recorded(true);
        let (this, own, asker) = (self.clone(), guest.clone(), sender.clone());
        let response = match what {
            What::Playlist => {
                self.aside(async move { this.playlists.respond(&own.grant, &asker).await })
                    .await
            }
            What::Sessions => {
                self.aside(async move { sessions::list(&this.store, &own.grant, &asker).await })
                    .await
            }
            What::Segment(name) => self.segment(grant, &name, false).await,
            What::Init(name) => self.segment(grant, &name, true).await,
            What::File(format) => {
                self.aside(async move { this.downloads.file(&asker, &own, format).await })
                    .await
            }
        };
        if response.status().is_success() {
            guest.keep();
        }
        guest.report(&response, wanted.file(), || None);
        share(response, grant, sender)
    }

    async fn admit(
        &self,
        sender: &Sender,
        key: StreamKey,
        wanted: visits::Wanted<'_>,
    ) -> Result<Guest, Box<Response>> {
        let Some(ticket) = ticket(sender) else {
            return self.web.visits.admit(sender, key, wanted).await;
        };
        let why = "the ticket has expired, or is not for this recording";
        match self
            .store
            .admit_operator(key, ticket, &self.web.token_fingerprint)
            .await
        {
            Ok(Some(grant)) => Ok(Guest::of_operator(grant)),
            Ok(None) => Err(refuse(StatusCode::FORBIDDEN, why).into()),
            Err(unknown) => Err(missing(unknown, why).into()),
        }
    }

    /// See [`egress::Recordings::aside`].
    async fn aside(&self, respond: impl Future<Output = Response> + Send + 'static) -> Response {
        let response = self.store.aside(respond).await;
        response.unwrap_or_else(|| refuse(StatusCode::SERVICE_UNAVAILABLE, "this edge ends"))
    }

    /// Deletes a recording, as an operator does.
    async fn delete(&self, sender: &Sender, key: StreamKey) -> Response {
        let request = Request::delete(sender.caller(sender.query()), key);
        let source = Source {
            protocol: "http",
            ..Source::default()
        };
        let decided = match self.web.gate.admit(request, source) {
            Progress::Decided(decided) => decided,
            Progress::Undecided(undecided) => {
                let details = sender.details(0, "", sender.query(), "");
                self.web.gate.decide(undecided, details).await
            }
        };
        let grant = match decided {
            Ok(grant) => grant,
            Err(refusal) => return sender.deny("delete", &refusal),
        };
        let reply = self.store.delete(&grant).await;
        let response = match reply.map(|it| (it.status, it.value())) {
            Some((_, Ok(_))) => {
                info!(peer = %sender.peer, stream = %grant.stream(), "recording deleted over HTTP");
                StatusCode::NO_CONTENT.into_response()
            }
            Some((404, Err(why))) => refuse(StatusCode::NOT_FOUND, &why),
            Some((500.., Err(why))) => refuse(StatusCode::GATEWAY_TIMEOUT, &why),
            Some((_, Err(why))) => refuse(StatusCode::BAD_REQUEST, &why),
            None => refuse(StatusCode::GATEWAY_TIMEOUT, "this edge ends"),
        };
        if let Some(fault) = response.extensions().get::<Fault>() {
            let (status, file) = (response.status().as_u16(), "");
            grant.trace().fail_response(fault, Failed { status, file });
        }
        response
    }

    /// A recording segment in the format of HLS, or its init segment.
    async fn segment(&self, grant: &Grant<Play>, name: &str, is_init: bool) -> Response {
        let gone = "there is no such segment";
        let Some(named) = recording::read_name(name) else {
            return missing(Missing::Gone, gone);
        };
        let (content, segment) = match self.store.load_trimmed(grant, &named.segment).await {
            Ok(loaded) => loaded,
            Err(why) => return missing(why, gone),
        };
        let Some(whole) = content.segment(&segment, named.from) else {
            let why = "HLS cannot carry the codecs of this recording: download it as .flv";
            return refuse(StatusCode::NOT_FOUND, why);
        };
        // Only a trim changes what the name of a segment yields.
        let kind = (
            super::hls::content_type(whole.is_transport),
            "max-age=86400, immutable",
        );
        match is_init {
            true => respond(kind, Body::from(whole.init)),
            false => {
                let len: usize = whole.media.iter().map(Bytes::len).sum();
                // A transport stream is a copy of the frames. A fragment of MP4 refers to them.
                let own = match whole.is_transport {
                    true => len as u64,
                    false => whole.media.len() as u64 * prices::RECORDED_FRAME,
                };
                let media = whole.media.into_iter().map(Ok::<_, std::io::Error>);
                let mut response = respond(kind, Body::from_stream(stream::iter(media)));
                let headers = response.headers_mut();
                headers.insert(header::CONTENT_LENGTH, len.into());
                Price::of(own).with(content.permit).on(response)
            }
        }
    }
}

#[cfg(test)]
mod tests {

    use node::health::Server;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    use super::*;
    use edge_cluster::streams;

    /// What a client on this machine gets from an edge with these access rules, which knows no recording.
    async fn answers<const N: usize>(rules: &str, requests: [&str; N]) -> [String; N] {
        let (streams, _requests) = streams::channel();
        let web = Web::with_rules(&streams, rules);
        let routes = routes(&Recordings::new(&web)).with_state(web.senders.clone());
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
            // The gate has allowed the download, and this edge has no origin.
            assert!(loaded.contains(" 503 "), "{rules}: {loaded}");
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
        // The gate has allowed the request, and this edge has no origin.
        assert!(right.contains("no origin answers"), "{right}");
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
        let segment = "live/a/1766000100000-1-0-100-0-6000-0-7a.0";
        let (media, init) = (format!("{segment}.m4s"), format!("{segment}.mp4"));
        for other in ["", "live", "live/..", "live/a/index.m3u8", &media, &init] {
            assert_eq!(of(other), None, "{other}");
        }
    }

    #[test]
    fn paths_name_streams_and_files() {
        let of = |path: &str| parse(path).map(|(key, what)| (key.path(), what));
        let segment = "1766000100000-1-0-100-0-6000-0-7a.0";
        for (path, stream, what) in [
            ("live/a/index.m3u8".to_owned(), "live/a", What::Playlist),
            ("live/a.mp4".to_owned(), "live/a", What::File(Format::Mp4)),
            (
                "live/r/a.b.flv".to_owned(),
                "live/r/a.b",
                What::File(Format::Flv),
            ),
            (
                format!("live/a/{segment}.m4s"),
                "live/a",
                What::Segment(segment.into()),
            ),
            (
                format!("live/a/{segment}.mp4"),
                "live/a",
                What::Init(segment.into()),
            ),
        ] {
            assert_eq!(of(&path), Some((stream.to_owned(), what)), "{path}");
        }
        for other in ["", "live/a", "live/a.mkv", ".mp4", "live/.."] {
            assert_eq!(of(other), None, "{other}");
        }
    }
}
