//! The rows of the matrix: every way to a stream, a recording or a shared object, and a client for each.

use std::io::{self, Read as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use amf::Value;
use client::{
    Connection, Fallback, Item, NetConnection, ObjectEvent, Options, PlayRequest, Player,
    PublishMode, Publisher, Scheme, SharedObject, SharedObjectEvents, SyncCode, Target,
};
use model::ObjectKind;
use selvage_cluster_tests::lab::access::python;
use selvage_cluster_tests::lab::bridge::{self, WebSocket};
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::raw::dial;
use selvage_cluster_tests::lab::{PLAYER, until, until_costly};
use tokio::runtime::Runtime;

use crate::access::media_cluster::{Edge, MediaCluster};
use crate::srt::caller::{Caller, Kept};
use crate::webrtc::caller as webrtc;

/// What carries RTMP messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Carrier {
    Rtmp,
    Rtmps,
    Rtmpt,
    WebSocket,
    Rtmfp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    Publish(Carrier),
    Play(Carrier),
    Objects(Carrier),
    SrtPublish,
    SrtPlay,
    Whip,
    Whep,
    RtmpRecording,
    HttpFlv,
    WebSocketFlv,
    HlsPlaylist,
    HlsSegment,
    HlsPart,
    HlsVariant,
    ChannelTexts,
    ChannelPoster,
    Status,
    ChatReading,
    ChatWriting,
    RecordingPlaylist,
    RecordingSegment,
    RecordingFile,
    RecordingSessions,
    VodFile,
    Deletion,
}

/// What a client presents.
#[derive(Clone, Debug, Default)]
pub(crate) struct Visitor {
    pub query: String,
    /// The page that it runs on.
    pub page: String,
    /// The password of the user `amy`.
    pub password: Option<&'static str>,
}

/// What a client has been let into.
pub(crate) enum Session {
    Publisher(Box<Publisher>),
    Player(Box<Player>),
    Objects(NetConnection, SharedObject, SharedObjectEvents),
    Response(TcpStream),
    WebSocket(WebSocket),
    Srt(Kept),
    Webrtc(webrtc::Kept),
    /// It lasts as long as further requests succeed.
    Requests,
}

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());

fn has_open_chat(body: Vec<u8>) -> io::Result<Session> {
    let is_open = String::from_utf8(body).is_ok_and(|it| it.contains(r#""is_open":true"#));
    (is_open.then_some(Session::Requests)).ok_or(io::Error::other("the chat is closed"))
}

impl Carrier {
    pub(crate) const ALL: [Self; 5] = [
        Self::Rtmp,
        Self::Rtmps,
        Self::Rtmpt,
        Self::WebSocket,
        Self::Rtmfp,
    ];
}

impl Route {
    pub(crate) fn all() -> Vec<Self> {
        let sessions =
            [Self::Publish, Self::Play, Self::Objects].map(|route| Carrier::ALL.map(route));
        let others = [
            Self::SrtPublish,
            Self::SrtPlay,
            Self::Whip,
            Self::Whep,
            Self::RtmpRecording,
            Self::HttpFlv,
            Self::WebSocketFlv,
            Self::HlsPlaylist,
            Self::HlsSegment,
            Self::HlsPart,
            Self::HlsVariant,
            Self::ChannelTexts,
            Self::ChannelPoster,
            Self::Status,
            Self::ChatReading,
            Self::ChatWriting,
            Self::RecordingPlaylist,
            Self::RecordingSegment,
            Self::RecordingFile,
            Self::RecordingSessions,
            Self::VodFile,
            Self::Deletion,
        ];
        sessions.into_iter().flatten().chain(others).collect()
    }

    /// The paths of the edge's router that it uses.
    pub(crate) const fn paths(self) -> &'static [&'static str] {
        match self {
            Self::Publish(carrier) | Self::Play(carrier) | Self::Objects(carrier) => {
                match carrier {
                    Carrier::Rtmpt => &[
                        "/open/{number}",
                        "/send/{name}/{number}",
                        "/idle/{name}/{number}",
                        "/close/{name}/{number}",
                    ],
                    Carrier::WebSocket => &["/{*path}"],
                    Carrier::Rtmp | Carrier::Rtmps | Carrier::Rtmfp => &[],
                }
            }
            Self::SrtPublish | Self::SrtPlay | Self::RtmpRecording => &[],
            Self::Whip
            | Self::Whep
            | Self::HttpFlv
            | Self::WebSocketFlv
            | Self::HlsPlaylist
            | Self::HlsSegment
            | Self::HlsPart
            | Self::HlsVariant => &["/{*path}"],
            Self::ChannelTexts => &["/selvage/channel/{*path}"],
            Self::Status => &["/selvage/status/{*path}"],
            Self::ChatReading | Self::ChatWriting => &["/selvage/chat/{*path}"],
            Self::ChannelPoster => &["/selvage/poster/{*path}"],
            Self::RecordingPlaylist
            | Self::RecordingSegment
            | Self::RecordingFile
            | Self::RecordingSessions
            | Self::VodFile
            | Self::Deletion => &["/recordings/{*path}"],
        }
    }

    /// Uses the route, and checks that it delivers.
    ///
    /// # Errors
    /// The client is refused, with what it was told.
    pub(crate) fn open(
        self,
        setup: &MediaCluster,
        edge: &Edge,
        visitor: &Visitor,
    ) -> Result<Session, String> {
        let request = |method, path: &str| {
            Request::new(method, &visitor.at(path)).headers(&visitor.headers())
        };
        let get = |path: &str| request("GET", path).send(edge.node.addr)?.into_success();
        let fetch = |path: &str| get(path).map(|_| Session::Requests);
        let opened = match self {
            Self::Publish(_) | Self::Play(_) | Self::Objects(_) | Self::RtmpRecording => {
                let opened = RUNTIME.block_on(self.open_rtmp(edge, visitor));
                return opened.map_err(|error| format!("{error}: {error:?}"));
            }
            Self::SrtPublish | Self::SrtPlay => return self.open_srt(edge, visitor),
            Self::Whip | Self::Whep => self.open_webrtc(edge, visitor),
            Self::HttpFlv => dial(edge.node.addr).and_then(|socket| {
                let (head, socket) = request("GET", "/live/a.flv").begin(socket, "1.1")?;
                match head.status {
                    200 => Ok(Session::Response(socket)),
                    _ => Err(head.finish(socket)?.into_error()),
                }
            }),
            Self::WebSocketFlv => {
                let opened = WebSocket::open(
                    edge.node.addr,
                    &visitor.at("/live/a.flv"),
                    &visitor.headers(),
                );
                opened.and_then(|mut socket| socket.receive().map(|_| Session::WebSocket(socket)))
            }
            Self::HlsPlaylist => fetch("/live/a/index.m3u8"),
            Self::HlsSegment => fetch(&setup.newest("/live/a/live.m3u8")),
            Self::HlsPart => fetch(&setup.newest("/live/a/low.m3u8")),
            Self::HlsVariant => fetch("/live/a/@v0.video/low.m3u8"),
            Self::ChannelTexts => fetch("/selvage/channel/live/a"),
            Self::Status => fetch("/selvage/status/live/a"),
            Self::ChatReading => get("/selvage/chat/live/a").and_then(has_open_chat),
            Self::ChatWriting => request("POST", "/selvage/chat/live/a")
                .body(br#"{"do":"hello","browser":"0123456789abcdef"}"#)
                .send(edge.node.addr)
                .and_then(|response| has_open_chat(response.into_success()?)),
            Self::ChannelPoster => fetch("/selvage/poster/live/a"),
            Self::RecordingPlaylist => fetch("/recordings/live/rec/index.m3u8"),
            Self::RecordingSegment => fetch(&setup.newest("/recordings/live/rec/index.m3u8")),
            Self::RecordingFile => fetch("/recordings/live/rec.flv"),
            Self::RecordingSessions => fetch("/recordings/live/rec/sessions.json"),
            Self::VodFile => fetch("/recordings/vod/film.flv"),
            // Only a client that may delete learns that there is no such recording.
            Self::Deletion => request("DELETE", "/recordings/live/none")
                .send(edge.node.addr)
                .and_then(|response| match response.status {
                    404 => Ok(Session::Requests),
                    _ => Err(response.into_error()),
                }),
        };
        opened.map_err(|error| error.to_string())
    }

    fn open_srt(self, edge: &Edge, visitor: &Visitor) -> Result<Session, String> {
        let (mode, name) = match self == Self::SrtPublish {
            true => ("publish", own_name()),
            false => ("request", "a".to_owned()),
        };
        let login = visitor
            .password
            .map(|password| format!(",u=amy,s={password}"));
        let id = format!(
            "#!::m={mode}{},r=live/{}",
            login.unwrap_or_default(),
            visitor.at(&name)
        );
        let mut caller = Caller::call(edge.srt, &id, None).map_err(|error| error.to_string())?;
        if self == Self::SrtPlay {
            while caller.step().ok_or("closed without media")? == 0 {}
        }
        Ok(Session::Srt(caller.keep()))
    }

    fn open_webrtc(self, edge: &Edge, visitor: &Visitor) -> io::Result<Session> {
        let path = match self == Self::Whip {
            true => format!("/live/{}/whip", own_name()),
            false => "/live/a/whep".to_owned(),
        };
        let mut caller =
            webrtc::post(edge.node.addr, &visitor.at(&path), &visitor.headers())?.connect();
        if self == Self::Whep {
            caller.until_more(1, 0);
        }
        Ok(Session::Webrtc(caller.keep()))
    }

    async fn open_rtmp(self, edge: &Edge, visitor: &Visitor) -> Result<Session, client::Error> {
        let own = own_name();
        let carrier = match self {
            Self::Publish(carrier) | Self::Play(carrier) | Self::Objects(carrier) => carrier,
            Self::SrtPublish
            | Self::SrtPlay
            | Self::Whip
            | Self::Whep
            | Self::RtmpRecording
            | Self::HttpFlv
            | Self::WebSocketFlv
            | Self::HlsPlaylist
            | Self::HlsSegment
            | Self::HlsPart
            | Self::HlsVariant
            | Self::ChannelTexts
            | Self::ChannelPoster
            | Self::Status
            | Self::ChatReading
            | Self::ChatWriting
            | Self::RecordingPlaylist
            | Self::RecordingSegment
            | Self::RecordingFile
            | Self::RecordingSessions
            | Self::VodFile
            | Self::Deletion => Carrier::Rtmp,
        };
        let mut options = Options::player()
            .insecure()
            .with_fallback(Fallback::Never)
            .with_patience(PLAYER);
        options.setup.page_url.clone_from(&visitor.page);
        let (scheme, addr) = match carrier {
            Carrier::Rtmp => (Scheme::Rtmp, edge.node.addr),
            Carrier::Rtmps => (Scheme::Rtmps, edge.rtmps),
            Carrier::Rtmpt => (Scheme::Rtmp, bridge::rtmpt(edge.node.addr, &[])),
            Carrier::WebSocket => (Scheme::Rtmp, bridge::web_socket(edge.node.addr, &[])),
            Carrier::Rtmfp => (Scheme::Rtmfp, edge.rtmfp),
        };
        let mut app = visitor.at("live");
        if let Some(password) = visitor.password {
            let asked = Connection::open(
                &target(scheme, addr, "live?authmod=adobe&user=amy"),
                &options,
            )
            .await;
            if let Err(timeout @ client::Error::Timeout { .. }) = asked {
                return Err(timeout);
            }
            app = log_in(&format!("{:?}", asked.err()), password);
        }
        let target = target(scheme, addr, &app);
        if let Self::Objects(_) = self {
            let (connection, _) = NetConnection::connect(&target, &options).await?;
            let (object, mut events) =
                SharedObject::connect(&connection, &own, ObjectKind::Temporary).await?;
            object.set("a", Value::from("b")).await?;
            loop {
                match events.next().await? {
                    ObjectEvent::Status { code } => return Err(client::Error::Object(code)),
                    ObjectEvent::Sync(sync)
                        if sync.list.iter().any(|it| it.code == SyncCode::Success) =>
                    {
                        return Ok(Session::Objects(connection, object, events));
                    }
                    ObjectEvent::Sync(_) | ObjectEvent::Message { .. } => {}
                }
            }
        }
        let connection = Connection::open(&target, &options).await?;
        if let Self::Publish(_) = self {
            let publisher = connection
                .publish(&visitor.at(&own), PublishMode::Live)
                .await?;
            return Ok(Session::Publisher(Box::new(publisher)));
        }
        let name = if self == Self::RtmpRecording {
            "rec"
        } else {
            "a"
        };
        let request = match self == Self::RtmpRecording {
            true => PlayRequest {
                start: client::PlayStart::Recorded(0.0),
                ..PlayRequest::default()
            },
            false => PlayRequest::default(),
        };
        let mut player = connection.play(&visitor.at(name), request).await?;
        while !matches!(player.next().await?, Item::Message(_)) {}
        // The recording would otherwise end by itself while slower routes open, and leave no play to end.
        if self == Self::RtmpRecording {
            let stream = player.stream();
            player.connection().session().pause(stream, true, 0.0)?;
            player.connection().flush().await?;
        }
        Ok(Session::Player(Box::new(player)))
    }
}

impl Session {
    /// Waits until the server has ended it.
    pub(crate) fn until_ended(self, route: Route, is_refused: impl Fn() -> bool) {
        let within = |ended: std::pin::Pin<Box<dyn Future<Output = ()>>>| {
            let ended = RUNTIME.block_on(async { tokio::time::timeout(PLAYER, ended).await });
            assert!(ended.is_ok(), "{route:?} goes on");
        };
        let limit = std::time::Instant::now() + PLAYER;
        let goes_on = || assert!(std::time::Instant::now() < limit, "{route:?} goes on");
        match self {
            Self::Publisher(mut publisher) => {
                within(Box::pin(async move { drop(publisher.idle().await) }));
            }
            Self::Player(mut player) => {
                within(Box::pin(
                    async move { while player.next().await.is_ok() {} },
                ));
            }
            Self::Objects(connection, object, mut events) => within(Box::pin(async move {
                while events.next().await.is_ok() {}
                drop((connection, object));
            })),
            Self::Response(mut socket) => {
                // The last chunk ends the response, and the connection stays.
                let mut buffer = vec![0; 64 * 1024];
                while matches!(socket.read(&mut buffer), Ok(read @ 1..) if !buffer[..read].ends_with(b"0\r\n\r\n"))
                {
                    goes_on();
                }
            }
            Self::WebSocket(mut socket) => {
                while socket.receive().is_ok() {
                    goes_on();
                }
            }
            Self::Srt(call) => until(&format!("{route:?} ends"), PLAYER, || call.is_closed()),
            Self::Webrtc(call) => until(&format!("{route:?} ends"), PLAYER, || call.is_closed()),
            Self::Requests => until_costly(&format!("{route:?} is refused"), PLAYER, || {
                is_refused().then_some(())
            }),
        }
    }

    /// Keeps a player reading, so that it answers the question whether it is alive.
    pub(crate) fn keep_reading(self) -> tokio::task::JoinHandle<()> {
        let Self::Player(mut player) = self else {
            panic!("only a player reads");
        };
        RUNTIME.spawn(async move { while player.next().await.is_ok() {} })
    }
}

impl Visitor {
    pub(crate) fn with(query: impl Into<String>) -> Self {
        Self {
            query: query.into(),
            ..Self::default()
        }
    }

    /// A path or name with the query.
    fn at(&self, path: &str) -> String {
        let mark = if self.query.is_empty() { "" } else { "?" };
        format!("{path}{mark}{}", self.query)
    }

    fn headers(&self) -> Vec<String> {
        let login = self.password.map(|password| match password {
            "right" => "Authorization: Basic YW15OnJpZ2h0".to_owned(),
            _ => "Authorization: Basic YW15Ondyb25n".to_owned(),
        });
        let page = (!self.page.is_empty()).then(|| format!("Origin: {}", self.page));
        login.into_iter().chain(page).collect()
    }
}

/// A name that no other client has.
fn own_name() -> String {
    static NAMES: AtomicUsize = AtomicUsize::new(0);
    format!("own-{}", NAMES.fetch_add(1, Ordering::Relaxed))
}

fn target(scheme: Scheme, addr: SocketAddr, app: &str) -> Target {
    Target {
        scheme,
        host: addr.ip().to_string(),
        port: addr.port(),
        app: app.to_owned(),
        stream: String::new(),
    }
}

/// The application with an encoder's answer to the challenge in a rejection.
fn log_in(rejection: &str, password: &str) -> String {
    assert!(rejection.contains("salt="), "no challenge: {rejection}");
    let script = "import base64, hashlib, re, sys
salt, opaque = (re.search(name + '=(\\\\w+)', sys.argv[1])[1] for name in ('salt', 'opaque'))
digest = lambda text: base64.b64encode(hashlib.md5(text.encode()).digest()).decode()
response = digest(digest('amy' + salt + sys.argv[2]) + opaque + 'K')
print(f'live?authmod=adobe&user=amy&challenge=K&response={response}&opaque={opaque}')";
    python(script, &[rejection, password])
}
