//! Every way by which frames leave the cluster, and a client that collects them.

use std::collections::BTreeSet;
use std::io::{self, Read as _};
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use client::{Connection, Fallback, Item, Options, PlayRequest, PlayStart, Target};
use parking_lot::Mutex;
use selvage_cluster_tests::lab::bridge::{self, WebSocket};
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::raw::{dial, is_timeout};

use crate::srt::caller::Caller;
use crate::webrtc::caller as webrtc;

/// The listeners of one edge. They stay the same when the edge restarts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ports {
    /// The address for RTMP and HTTP. RTMFP and SRT use the same port over UDP.
    pub(super) plain: SocketAddr,
    tls: SocketAddr,
    rtmpt: SocketAddr,
    web_socket: SocketAddr,
}

/// How a client asks an edge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Way {
    Rtmp,
    Rtmps,
    Rtmpt,
    WebSocket,
    Rtmfp,
    Srt,
    /// This client gets a conversion while the encoder reorders its frames.
    Webrtc,
    Flv,
    WebSocketFlv,
    /// The playlist, and every file that it has ever named.
    Hls(&'static str),
    /// A transcoded quality by RTMP, and by HLS.
    Renditions,
    RenditionHls,
    RecordingHls,
    RecordingFile(&'static str),
    RecordingRtmp,
}

/// The stream that a client plays: the channel, or a public stream that gets the channel's frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    Channel,
    Push,
    /// The destination of a transcoded quality.
    RenditionPush,
    Pull,
    Fallback,
    Exchange,
    Script,
}

pub(super) const WAYS: [Way; 17] = [
    Way::Rtmp,
    Way::Rtmps,
    Way::Rtmpt,
    Way::WebSocket,
    Way::Rtmfp,
    Way::Srt,
    Way::Webrtc,
    Way::Flv,
    Way::WebSocketFlv,
    Way::Hls("live.m3u8"),
    Way::Hls("low.m3u8"),
    Way::Renditions,
    Way::RenditionHls,
    Way::RecordingHls,
    Way::RecordingFile(".flv"),
    Way::RecordingFile(".mp4"),
    Way::RecordingRtmp,
];

pub(super) const RELAYS: [Source; 6] = [
    Source::Push,
    Source::RenditionPush,
    Source::Pull,
    Source::Fallback,
    Source::Exchange,
    Source::Script,
];

/// The protocols and kinds of jobs that have no client of their own, and why.
const LEFT_OUT: [(&str, &str); 4] = [
    ("http", "each format of HTTP has a client"),
    ("https", "it only decrypts the bytes of an HTTP connection"),
    ("rtmpe", "it only decrypts the bytes of an RTMP connection"),
    (
        "conversion",
        "the client of WebRTC gets it in every third sequence",
    ),
];

/// The name of the channel's transcoded quality.
pub(super) const QUALITY: &str = "120p";

/// The paths of all files that any playlist has named, for any audience.
pub(super) type Named = Mutex<BTreeSet<String>>;

/// A visitor asks for so many of the named files, the newest first. An edge makes it wait for some that are closed.
const FILES_ASKED: usize = 8;

impl Ports {
    pub(super) fn new(plain: SocketAddr, tls: SocketAddr) -> Self {
        Self {
            plain,
            tls,
            rtmpt: bridge::rtmpt(plain, &[]),
            web_socket: bridge::web_socket(plain, &[]),
        }
    }
}

impl Source {
    pub(super) const fn is_destination(self) -> bool {
        matches!(self, Self::Push | Self::RenditionPush)
    }

    /// In the application `live`.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Channel => "choir",
            Self::Push => "pushed",
            Self::RenditionPush => "scaled",
            Self::Pull => "pulled",
            Self::Fallback => "lobby",
            Self::Exchange => "exchanged",
            Self::Script => "scripted",
        }
    }
}

/// One client at one edge.
pub(super) struct Visit<'a> {
    pub(super) ports: Ports,
    pub(super) source: Source,
    pub(super) query: &'a str,
    /// When a player leaves, unless the edge ends its play before.
    pub(super) leaves: Instant,
    pub(super) named: &'a Named,
}

impl Way {
    /// An RTMP player of a recording also gets the live stream: while nothing is recorded, and once it has caught up.
    pub(super) const fn gets_only_recordings(self) -> bool {
        matches!(self, Self::RecordingHls | Self::RecordingFile(_))
    }
}

impl Visit<'_> {
    /// Appends all media that the client gets to `got`.
    pub(super) fn make(&self, way: Way, got: &mut Vec<u8>) -> io::Result<()> {
        let (ports, name, query) = (self.ports, self.source.name(), self.query);
        let stays = || Instant::now() < self.leaves;
        match way {
            Way::Rtmp => self.play("rtmp", ports.plain, PlayStart::Live, got)?,
            Way::Rtmps => self.play("rtmps", ports.tls, PlayStart::Live, got)?,
            Way::Rtmpt => self.play("rtmp", ports.rtmpt, PlayStart::Live, got)?,
            Way::WebSocket => self.play("rtmp", ports.web_socket, PlayStart::Live, got)?,
            Way::Rtmfp => self.play("rtmfp", ports.plain, PlayStart::Live, got)?,
            Way::RecordingRtmp => self.play("rtmp", ports.plain, PlayStart::Recorded(0.0), got)?,
            Way::Renditions => {
                let query = &format!("rendition={QUALITY}&{query}");
                Visit { query, ..*self }.play("rtmp", ports.plain, PlayStart::Live, got)?;
            }
            Way::RenditionHls => self.load(&format!("/live/{name}/@{QUALITY}/"), "live.m3u8", got),
            Way::Srt => {
                let id = format!("#!::m=request,r=live/{name}?{query}");
                let mut caller = Caller::call(ports.plain, &id, None).map_err(io::Error::other)?;
                while stays() && caller.step_with(|bytes| got.extend(bytes)).is_some() {}
            }
            Way::Webrtc => {
                let mut caller =
                    webrtc::post(ports.plain, &format!("/live/{name}/whep?{query}"), &[])?
                        .connect();
                while stays() && !caller.is_closed {
                    caller.step();
                    caller
                        .received
                        .drain(..)
                        .for_each(|media| got.extend(&*media.data));
                }
            }
            Way::Flv => {
                let request = Request::new("GET", &format!("/live/{name}.flv?{query}"));
                let (_, mut socket) = request.begin(dial(ports.plain)?, "1.0")?;
                socket.set_read_timeout(Some(Duration::from_millis(200)))?;
                let mut buffer = [0; 4_096];
                while stays() {
                    match socket.read(&mut buffer) {
                        Ok(length @ 1..) => got.extend(&buffer[..length]),
                        Err(error) if is_timeout(&error) => {}
                        Ok(0) | Err(_) => break,
                    }
                }
            }
            Way::WebSocketFlv => {
                let mut socket =
                    WebSocket::open(ports.plain, &format!("/live/{name}.flv?{query}"), &[])?;
                socket.0.set_read_timeout(Some(Duration::from_secs(3)))?;
                while stays() {
                    got.extend(socket.receive()?);
                }
            }
            Way::Hls(playlist) => self.load(&format!("/live/{name}/"), playlist, got),
            Way::RecordingHls => self.load(&format!("/recordings/live/{name}/"), "index.m3u8", got),
            Way::RecordingFile(ending) => {
                got.extend(self.get(&format!("/recordings/live/{name}{ending}"))?);
            }
        }
        Ok(())
    }

    fn get(&self, path: &str) -> io::Result<Vec<u8>> {
        let request = Request::new("GET", &format!("{path}?{}", self.query));
        request.send(self.ports.plain)?.into_success()
    }

    /// Loads the files of a playlist, and some that other playlists of that folder have named.
    fn load(&self, folder: &str, playlist: &str, got: &mut Vec<u8>) {
        let text = self.get(&format!("{folder}{playlist}")).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let files = text
            .lines()
            .filter_map(|line| match line.strip_prefix("#EXT-X-PART:") {
                Some(part) => part.split('"').nth(1),
                None => Some(line).filter(|line| !line.starts_with('#') && !line.is_empty()),
            });
        let mut paths: BTreeSet<_> = files
            .map(|file| format!("{folder}{}", file.split('?').next().unwrap()))
            .collect();
        let mut named = self.named.lock();
        let others = named.iter().rev().filter(|path| {
            path.strip_prefix(folder)
                .is_some_and(|file| !file.starts_with('@'))
                && !paths.contains(*path)
        });
        let others: Vec<_> = others.take(FILES_ASKED).cloned().collect();
        named.extend(paths.iter().cloned());
        drop(named);
        paths.extend(others);
        std::thread::scope(|scope| {
            let asked: Vec<_> = paths
                .iter()
                .map(|path| scope.spawn(|| self.get(path)))
                .collect();
            got.extend(
                asked
                    .into_iter()
                    .flat_map(|body| body.join().unwrap())
                    .flatten(),
            );
        });
    }

    fn play(
        &self,
        scheme: &str,
        addr: SocketAddr,
        start: PlayStart,
        got: &mut Vec<u8>,
    ) -> io::Result<()> {
        let target: Target = format!("{scheme}://{addr}/live").parse().unwrap();
        let options = Options::player().insecure().with_fallback(Fallback::Never);
        let request = PlayRequest {
            start,
            ..PlayRequest::default()
        };
        let name = format!("{}?{}", self.source.name(), self.query);
        let playing = async {
            let mut player = Connection::open(&target, &options)
                .await?
                .play(&name, request)
                .await?;
            loop {
                match player.next().await? {
                    Item::Message(arrival) => got.extend(&*arrival.message.payload),
                    Item::Status(_) => {}
                    Item::Ended(_) => return Ok::<_, client::Error>(()),
                }
            }
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let played =
            runtime.block_on(async { tokio::time::timeout_at(self.leaves.into(), playing).await });
        played.unwrap_or(Ok(())).map_err(io::Error::other)
    }
}

#[test]
fn every_protocol_format_and_kind_of_job_is_an_outlet() {
    let list = |file: &str, start: &str, end: char| -> Vec<String> {
        let source =
            std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file))
                .unwrap();
        let inside = source
            .split_once(start)
            .unwrap()
            .1
            .split(end)
            .next()
            .unwrap();
        let code = inside
            .lines()
            .map(str::trim)
            .filter(|line| !line.starts_with(['/', '#']));
        let entries = code
            .flat_map(|line| line.split(','))
            .map(str::trim)
            .filter(|entry| !entry.is_empty());
        entries
            .map(|entry| entry.trim_end_matches("::FORMAT").to_lowercase())
            .collect()
    };
    let protocols = list("edge/observe/src/metrics.rs", "pub enum Protocol {", '}');
    let formats = list("edge/http/src/lib.rs", "const FORMATS: &[Format] = &[", ']');
    let kinds = list("proto/control/jobs/src/rule.rs", "pub enum Kind {", '}');
    let ways = WAYS.iter().map(|way| format!("{way:?}"));
    let relays = RELAYS.iter().map(|source| format!("{source:?}"));
    let left_out = LEFT_OUT.iter().map(|(name, _)| (*name).to_owned());
    let known: BTreeSet<_> = ways
        .chain(relays)
        .chain(left_out)
        .map(|name| name.to_lowercase())
        .collect();
    for rows in [protocols, formats, kinds] {
        let unknown: Vec<_> = rows.iter().filter(|row| !known.contains(*row)).collect();
        assert!(
            !rows.is_empty() && unknown.is_empty(),
            "the model lacks {unknown:?}"
        );
    }
}
