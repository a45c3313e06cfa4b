//! For each route of the access matrix, clients that ask for as many different things as they can, and read nothing.

use std::io::{self, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};

use client::{Connection, Fallback, Options, PlayRequest, PlayStart, Scheme, Target};
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, connect, socket_with, sockopt};
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::raw::object::Batch;
use selvage_cluster_tests::lab::raw::{Raw, dial};
use selvage_cluster_tests::lab::{SOON, bridge};
use webrtc::Role;

use super::server::{CappedServer, FILMS};
use crate::access::matrix::routes::{Carrier, Route};
use crate::srt::caller::Ringing;
use crate::webrtc::caller::offer;

/// Requests of an HTTP/2 connection: as many as the server allows.
const STREAMS: usize = 64;

/// Message streams, or shared objects, of an RTMP connection: as many as the server allows.
const PLAYS: u32 = 256;

/// What a route can be asked for. `n` counts the requests.
enum Ask {
    /// The path of the nth request.
    Http(&'static str, Box<dyn Fn(usize) -> String>),
    /// The path of the nth request, and the body of all.
    Post(fn(usize) -> String, String),
    WebSocket,
    /// The stream ID of the nth call.
    Srt(fn(usize) -> String),
    Rtmp(Carrier, Command),
}

#[derive(Clone, Copy)]
enum Command {
    Publish,
    Play,
    PlayRecorded,
    UseObject,
}

/// Open connections, which nobody reads.
pub(super) struct Flood {
    sockets: Vec<TcpStream>,
    clients: Vec<Raw>,
    calls: Vec<UdpSocket>,
    /// Runs the clients of TLS and RTMFP, whose players are never asked for a frame.
    runtime: tokio::runtime::Runtime,
    asked: usize,
}

/// A new route does not compile without a row here.
fn row(route: Route, site: &CappedServer) -> Ask {
    let get = |path: fn(usize) -> String| Ask::Http("GET", Box::new(path));
    let of_list = |paths: Vec<String>| {
        Ask::Http(
            "GET",
            Box::new(move |n| format!("{}?n={n}", paths[n % paths.len()])),
        )
    };
    match route {
        Route::Publish(carrier) => Ask::Rtmp(carrier, Command::Publish),
        Route::Play(carrier) => Ask::Rtmp(carrier, Command::Play),
        Route::Objects(carrier) => Ask::Rtmp(carrier, Command::UseObject),
        Route::SrtPublish => Ask::Srt(|n| format!("live/invented{n}?key={n}")),
        Route::SrtPlay => Ask::Srt(|n| format!("read:live/{}", live(n))),
        Route::Whip => Ask::Post(
            |n| format!("/live/invented{n}/whip?key={n}"),
            offer(Role::Publisher),
        ),
        Route::Whep => Ask::Post(|n| format!("/live/{}/whep", live(n)), offer(Role::Viewer)),
        Route::RtmpRecording => Ask::Rtmp(Carrier::Rtmp, Command::PlayRecorded),
        Route::HttpFlv => get(|n| format!("/live/{}.flv?tracks=all&n={n}", live(n))),
        Route::WebSocketFlv => Ask::WebSocket,
        Route::HlsPlaylist => get(|n| {
            let file = ["index.m3u8", "live.m3u8", "low.m3u8", "tracks.json"][n / 3 % 4];
            format!(
                "/live/{}/{file}?n={n}&token={}",
                live(n),
                "t".repeat(n % 4 * 1000)
            )
        }),
        Route::HlsSegment => of_list(site.files("/live/big/live.m3u8")),
        Route::HlsPart => of_list(site.files("/live/big/low.m3u8")),
        Route::HlsVariant => get(|n| {
            let (kind, only) = [("v", ""), ("v", ".video"), ("a", "")][n / 768 % 3];
            format!("/live/{}/@{kind}{}{only}/low.m3u8", live(n), n / 3 % 256)
        }),
        Route::ChannelTexts => get(|n| format!("/selvage/channel/live/{}?key={n}", live(n))),
        Route::Status => Ask::Http(
            "POST",
            Box::new(|n| {
                format!(
                    "/selvage/status/live/{}?chance=1&watching=1&quality={n}",
                    live(n)
                )
            }),
        ),
        Route::ChatReading => get(|n| format!("/selvage/chat/live/{}?key={n}", live(n))),
        Route::ChatWriting => Ask::Post(
            |n| format!("/selvage/chat/live/{}", live(n)),
            serde_json::json!({"do": "say", "browser": "b".repeat(128), "name": "Flood", "text": "€".repeat(300)}).to_string(),
        ),
        Route::ChannelPoster => get(|n| format!("/selvage/poster/live/big?v={n}")),
        Route::RecordingPlaylist => get(|n| {
            format!(
                "/recordings/{}/index.m3u8?token={}",
                recorded(n),
                "t".repeat(n % 4000)
            )
        }),
        Route::RecordingSegment => {
            let playlists = (0..FILMS).map(|n| format!("/recordings/vod/film{n}/index.m3u8"));
            of_list(playlists.flat_map(|it| site.files(&it)).collect())
        }
        Route::RecordingFile => get(|n| {
            format!(
                "/recordings/live/rec.{}?from={}&to={}&download",
                ["mp4", "flv"][n % 2],
                n % 13,
                14 + n % 7
            )
        }),
        Route::RecordingSessions => {
            get(|n| format!("/recordings/{}/sessions.json?publish={n}", recorded(n)))
        }
        Route::VodFile => get(|n| {
            format!(
                "/recordings/vod/film{}.{}",
                n % FILMS,
                ["mp4", "flv"][n / FILMS % 2]
            )
        }),
        Route::Deletion => Ask::Http(
            "DELETE",
            Box::new(|n| format!("/recordings/live/invented{n}?key={n}")),
        ),
    }
}

/// A live stream with large frames, a small one, or an invented one.
fn live(n: usize) -> String {
    ["big".to_owned(), "a".to_owned(), format!("invented{n}")][n % 3].clone()
}

fn recorded(n: usize) -> String {
    match n % 2 {
        0 => format!("vod/film{}", n / 2 % FILMS),
        _ => format!("vod/invented{n}"),
    }
}

impl Flood {
    pub(super) fn new() -> Self {
        Self {
            sockets: Vec::new(),
            clients: Vec::new(),
            calls: Vec::new(),
            runtime: tokio::runtime::Runtime::new().unwrap(),
            asked: 0,
        }
    }

    /// Opens `count` connections of HTTP/2 or RTMP, and 32 times as many of HTTP/1.1 or SRT, from these addresses in turn. Tunnels,
    /// TLS and RTMFP come from 127.0.0.1. A connection that the server refuses is no failure.
    pub(super) fn ask(
        &mut self,
        route: Route,
        site: &CappedServer,
        addresses: &[Ipv4Addr],
        count: usize,
    ) {
        let (ask, before, refusals) = (row(route, site), self.asked, site.refusals());
        let mut turn = addresses
            .iter()
            .cycle()
            .skip(self.sockets.len() + self.clients.len());
        if let Ask::Srt(id) = ask {
            for address in turn.take(32 * count) {
                let n = self.next();
                self.calls
                    .push(Ringing::new(*address, site.srt, &id(n), None).ask());
            }
            return;
        }
        let mut open = || dial_from(*turn.next().unwrap(), site.rtmp);
        for _ in 0..count {
            let _refused = match &ask {
                Ask::Http(method, path) => {
                    let _refused = open().and_then(|socket| self.http2(socket, method, path));
                    (0..32).try_for_each(|_| self.http1(open()?, method, path, ""))
                }
                Ask::WebSocket => (0..64).try_for_each(|_| {
                    let upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
                                   Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n";
                    self.http1(open()?, "GET", &|n| format!("/live/{}.flv", live(n)), upgrade)
                }),
                Ask::Post(path, body) => (0..32).try_for_each(|_| {
                    let length = format!("Content-Length: {}\r\n", body.len());
                    self.http1(open()?, "POST", path, &length)?;
                    self.sockets.last_mut().unwrap().write_all(body.as_bytes())
                }),
                Ask::Srt(_) => Ok(()),
                Ask::Rtmp(Carrier::Rtmp, command) => open().and_then(|socket| self.rtmp(socket, *command)),
                Ask::Rtmp(Carrier::Rtmpt, command) => dial(bridge::rtmpt(site.rtmp, &[])).and_then(|it| self.rtmp(it, *command)),
                Ask::Rtmp(Carrier::WebSocket, command) => dial(bridge::web_socket(site.rtmp, &[])).and_then(|it| self.rtmp(it, *command)),
                Ask::Rtmp(Carrier::Rtmps, command) => { self.library(Scheme::Rtmps, site.rtmps, *command); Ok(()) },
                Ask::Rtmp(Carrier::Rtmfp, command) => { self.library(Scheme::Rtmfp, site.rtmfp, *command); Ok(()) },
            };
        }
        // Earlier routes may have used up the share of the address, so that the budget refuses every connection.
        assert!(
            self.asked > before || site.refusals() > refusals,
            "{route:?} has asked for nothing"
        );
    }

    fn next(&mut self) -> usize {
        self.asked += 1;
        self.asked
    }

    fn http1(
        &mut self,
        mut socket: TcpStream,
        method: &str,
        path: &dyn Fn(usize) -> String,
        more: &str,
    ) -> io::Result<()> {
        let n = self.next();
        let (path, range) = (path(n), range(n));
        let request =
            format!("{method} {path} HTTP/1.1\r\nHost: x\r\nRange: {range}\r\n{more}\r\n");
        socket.write_all(request.as_bytes())?;
        self.sockets.push(socket);
        Ok(())
    }

    /// Each stream has a window of one byte, so the server begins each response and can finish none.
    fn http2(
        &mut self,
        mut socket: TcpStream,
        method: &str,
        path: &dyn Fn(usize) -> String,
    ) -> io::Result<()> {
        let frame = |kind: u8, flags: u8, stream: usize, body: &[u8]| {
            let [len, stream] =
                [body.len(), stream].map(|it| u32::try_from(it).unwrap().to_be_bytes());
            [&len[1..], &[kind, flags], &stream, body].concat()
        };
        let mut bytes = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
        bytes.extend(frame(4, 0, 0, &[0, 4, 0, 0, 0, 1]));
        for stream in 0..STREAMS {
            let n = self.next();
            let (path, range, mut block) = (path(n), range(n), Vec::new());
            for (name, value) in [
                (":method", method),
                (":scheme", "http"),
                (":authority", "x"),
                (":path", &path),
                ("range", &range),
            ] {
                block.push(0);
                literal(&mut block, name);
                literal(&mut block, value);
            }
            bytes.extend(frame(1, 5, 2 * stream + 1, &block));
        }
        socket.write_all(&bytes)?;
        self.sockets.push(socket);
        Ok(())
    }

    fn rtmp(&mut self, socket: TcpStream, command: Command) -> io::Result<()> {
        let addr = socket.peer_addr()?;
        let mut raw = Raw::shake_hands(socket)?;
        raw.connect_app(
            addr,
            if matches!(command, Command::PlayRecorded) {
                "vod"
            } else {
                "live"
            },
        )?;
        for stream in 1..=PLAYS {
            let n = self.next();
            let place = f64::from(u32::try_from(n / FILMS % 10).unwrap()) * 2000.0;
            let (verb, name, last) = match command {
                Command::Publish => ("publish", format!("invented{n}"), Amf::text("record")),
                Command::Play => ("play", live(n), Amf::Number(-2000.0)),
                Command::PlayRecorded => ("play", format!("film{}", n % FILMS), Amf::Number(place)),
                Command::UseObject => {
                    raw.say(&Batch::new(&format!("invented{n}"), 0).use_it())?;
                    continue;
                }
            };
            raw.command(0, "createStream", 2.0, &[Amf::Null])?;
            raw.command(stream, verb, 0.0, &[Amf::Null, Amf::text(&name), last])?;
        }
        self.clients.push(raw);
        Ok(())
    }

    /// The client library has one request for each connection.
    fn library(&mut self, scheme: Scheme, addr: SocketAddr, command: Command) {
        let (connected, all) = std::sync::mpsc::channel::<()>();
        for _ in 0..4 {
            let (n, connected) = (self.next(), connected.clone());
            let is_recorded = matches!(command, Command::Play) && n.is_multiple_of(2);
            let target = Target {
                scheme,
                host: addr.ip().to_string(),
                port: addr.port(),
                app: if is_recorded { "vod" } else { "live" }.to_owned(),
                stream: String::new(),
            };
            let options = Options::player().insecure().with_fallback(Fallback::Never);
            let asked = async move {
                let invented = format!("invented{n}");
                if let Command::UseObject = command {
                    let (connection, _) = client::NetConnection::connect(&target, &options).await?;
                    let object = client::SharedObject::connect(
                        &connection,
                        &invented,
                        model::ObjectKind::Temporary,
                    )
                    .await?;
                    return Ok::<Box<dyn Send>, client::Error>(Box::new((connection, object)));
                }
                let connection = Connection::open(&target, &options).await?;
                // The gate delays a publish without a key, as it does every guess.
                let _until_answered = (!matches!(command, Command::Publish)).then_some(connected);
                if let Command::Publish = command {
                    return Ok(Box::new(
                        connection
                            .publish(&invented, client::PublishMode::Live)
                            .await?,
                    ));
                }
                let (name, start) = match is_recorded {
                    true => (format!("film{}", n / 2 % FILMS), PlayStart::Recorded(0.0)),
                    false => (live(n), PlayStart::Live),
                };
                let request = PlayRequest {
                    start,
                    ..PlayRequest::default()
                };
                Ok(Box::new(connection.play(&name, request).await?))
            };
            self.runtime.spawn(async move {
                let _kept = asked.await;
                std::future::pending::<()>().await;
            });
        }
        drop(connected);
        all.recv().unwrap_err();
    }
}

/// A `Range` header that begins at another offset of the VOD file for each request.
fn range(n: usize) -> String {
    format!("bytes={}-", n / (2 * FILMS) % 10 * 1_400_000)
}

/// A string of HPACK without Huffman codes (RFC 7541, 5.2).
fn literal(block: &mut Vec<u8>, text: &str) {
    let byte = |value: usize| u8::try_from(value).unwrap();
    block.push(byte(text.len().min(127)));
    if let Some(mut rest) = text.len().checked_sub(127) {
        while rest >= 128 {
            block.push(byte(rest % 128 + 128));
            rest /= 128;
        }
        block.push(byte(rest));
    }
    block.extend(text.as_bytes());
}

/// Connects from this address of the loopback interface, with the smallest receive buffer, so the server keeps what is not read.
fn dial_from(address: Ipv4Addr, server: SocketAddr) -> io::Result<TcpStream> {
    let socket = socket_with(
        AddressFamily::INET,
        SocketType::STREAM,
        SocketFlags::CLOEXEC,
        None,
    )?;
    sockopt::set_socket_recv_buffer_size(&socket, 4096)?;
    bind(&socket, &SocketAddr::from((address, 0)))?;
    connect(&socket, &server)?;
    let socket = TcpStream::from(socket);
    socket.set_read_timeout(Some(SOON))?;
    socket.set_write_timeout(Some(SOON))?;
    Ok(socket)
}
