//! The floor: the least that a server must do for these players.
//!
//! It has no publisher, checks no token, and reads of a request only which kind of file it names. Every 500 ms it makes one part
//! and one short playlist, and writes these same bytes to all who wait, with all cores, the parts first.

mod hyper;

use std::io;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use memchr::memmem::find;
use node::tls::{ALPN_H2, Files, Identity, acceptor};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

use super::frames::{DATA, END, END_HEADERS, Frames, HEADERS, OK, PREFACE};
use crate::stream::{FRAME_RATE, Synthetic, Tracks};
use crate::wall_micros;
use cli_exit as exit;

/// Run the floor of low-latency HLS.
#[derive(Clone, Debug, clap::Args)]
pub struct Flags {
    #[arg(long)]
    listen: SocketAddr,
    #[arg(long)]
    bits: u64,
    /// With `cert.pem` and `key.pem` of the current folder.
    #[arg(long)]
    http2: bool,
    /// Send the responses through hyper.
    #[arg(long, requires = "http2")]
    hyper: bool,
}

const INDEX: &[u8] = b"low.m3u8?token=\n";

/// How the floor answers.
#[derive(Clone)]
enum Protocol {
    Http1,
    Http2(TlsAcceptor),
    /// HTTP/2 through [`hyper`].
    Hyper(TlsAcceptor),
}

/// A response of HTTP/1.1.
#[derive(Clone, Default)]
struct File {
    response: Bytes,
    body: Bytes,
}

#[derive(Clone, Default)]
struct Newest {
    part: watch::Sender<File>,
    playlist: watch::Sender<File>,
}

pub(crate) fn main(flags: &Flags) -> ExitCode {
    let ended = tokio::runtime::Runtime::new().and_then(|it| it.block_on(run(flags)));
    let Err(source) = ended;
    exit::report(Err(exit::Failure::here("the floor has failed", source)))
}

async fn run(flags: &Flags) -> io::Result<!> {
    let files = Files {
        cert: "cert.pem".into(),
        key: "key.pem".into(),
    };
    let tls = flags
        .http2
        .then(|| acceptor(&Identity::from_files(files)?, &[ALPN_H2]));
    let protocol = match tls.transpose().map_err(io::Error::other)? {
        None => Protocol::Http1,
        Some(tls) if flags.hyper => Protocol::Hyper(tls),
        Some(tls) => Protocol::Http2(tls),
    };
    let socket = TcpSocket::new_v4()?;
    socket.bind(flags.listen)?;
    serve(socket.listen(4096)?, protocol, flags.bits).await
}

async fn serve(listener: TcpListener, protocol: Protocol, bits: u64) -> io::Result<!> {
    let newest = Newest::default();
    node::task::spawn(newest.clone().produce(bits));
    loop {
        let (tcp, _) = listener.accept().await?;
        tcp.set_nodelay(true)?;
        let (newest, protocol) = (newest.clone(), protocol.clone());
        node::task::spawn(async move {
            // The players report a connection that fails.
            let _ = match protocol {
                Protocol::Http1 => serve_http1(tcp, &newest).await,
                Protocol::Http2(tls) => Box::pin(serve_http2(tcp, &tls, &newest)).await,
                Protocol::Hyper(tls) => Box::pin(hyper::serve(tcp, &tls, newest)).await,
            };
        });
    }
}

async fn serve_http1(mut tcp: TcpStream, newest: &Newest) -> io::Result<!> {
    let mut request = Vec::with_capacity(512);
    loop {
        if tcp.read_buf(&mut request).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if request.ends_with(b"\r\n\r\n") {
            tcp.write_all(&newest.find(&request).await.response).await?;
            request.clear();
        }
    }
}

async fn serve_http2(tcp: TcpStream, tls: &TlsAcceptor, newest: &Newest) -> io::Result<!> {
    /// The default of `SETTINGS_MAX_FRAME_SIZE`.
    const FRAME_MAX: usize = 16_384;
    let mut io = tls.accept(tcp).await?;
    io.read_exact(&mut [0; PREFACE.len()]).await?;
    let (mut frames, mut reload) = (Frames::new(io.into(), &[]), None);
    loop {
        let mut frame = frames.next().await?;
        let (kind, _, stream) = (frame.get_u8(), frame.get_u8(), frame.get_u32());
        if kind != HEADERS {
            continue;
        }
        // The request for the part follows, and one write answers both.
        if is_blocking(&frame) {
            reload = Some(stream);
            continue;
        }
        let asked = (stream, newest.find(&frame).await);
        let reloaded = reload
            .take()
            .map(|it| (it, newest.playlist.borrow().clone()));
        for (stream, file) in [Some(asked), reloaded].into_iter().flatten() {
            frames.queue((HEADERS, END_HEADERS, stream), &[OK]);
            let mut pieces = file.body.chunks(FRAME_MAX).peekable();
            while let Some(piece) = pieces.next() {
                let flags = if pieces.peek().is_none() { END } else { 0 };
                frames.queue((DATA, flags, stream), piece);
            }
        }
    }
}

fn is_blocking(request: &[u8]) -> bool {
    find(request, b"_HLS_msn").is_some()
}

impl Newest {
    async fn produce(self, bits: u64) {
        let mut stream = Synthetic::with_tracks(
            bits,
            Tracks {
                fps: FRAME_RATE,
                no_audio: true,
            },
        );
        let mut ticks = tokio::time::interval(Duration::from_millis(500));
        for number in 0..u64::MAX {
            ticks.tick().await;
            // The frame that ends the part is published now.
            let stamp = wall_micros() - 1_000_000 / FRAME_RATE;
            let frames: Vec<Bytes> = (0..FRAME_RATE / 2)
                .map(|_| stream.next().payload(stamp))
                .collect();
            let playlist = format!(
                "#EXT-X-MEDIA-SEQUENCE:{number}\n#EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"{number}.m4s\"\n"
            );
            // Those who are woken for the part find the playlist, but those who wait for it are woken last.
            self.playlist.send_if_modified(|it| {
                *it = File::of(playlist.as_bytes());
                false
            });
            self.part.send_replace(File::of(&frames.concat()));
            self.playlist.send_modify(|_| {});
        }
    }

    async fn find(&self, request: &[u8]) -> File {
        // A token may contain `.m4s`, but no `?`.
        let queue = if is_blocking(request) {
            &self.playlist
        } else if find(request, b".m4s?").is_some() {
            &self.part
        } else if find(request, b"index.m3u8").is_some() {
            return File::of(INDEX);
        } else {
            // A player may come before the first playlist.
            let mut playlists = self.playlist.subscribe();
            let first = playlists.wait_for(|it| !it.body.is_empty()).await;
            return first.map(|it| it.clone()).unwrap_or_default();
        };
        // It cannot fail: `self` is a sender.
        let _ = queue.subscribe().changed().await;
        queue.borrow().clone()
    }
}

impl File {
    fn of(body: &[u8]) -> Self {
        let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", body.len());
        let response = Bytes::from([head.as_bytes(), body].concat());
        Self {
            body: response.slice(head.len()..),
            response,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use node::tls::{Trust, client_config};
    use tokio_rustls::TlsConnector;

    use super::super::player::Audience;
    use super::*;

    #[tokio::test]
    async fn a_request_before_the_first_playlist_waits_for_it() {
        let newest = Newest::default();
        node::task::spawn(newest.clone().produce(50_000));
        assert!(
            newest
                .find(b"low.m3u8?token=a.b.m4s")
                .await
                .body
                .starts_with(b"#EXT")
        );
    }

    #[tokio::test]
    async fn players_get_one_part_after_the_other_over_each_protocol() {
        let identity = Identity::for_development().unwrap();
        let cert = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&cert, identity.certificate_pem()).unwrap();
        let trust = Trust::from_file(cert.path()).unwrap();
        let connector = TlsConnector::from(client_config(&trust, None, &[ALPN_H2]).unwrap());
        let tls = acceptor(&identity, &[ALPN_H2]).unwrap();
        for (server, client) in [
            (Protocol::Http1, None),
            (Protocol::Http2(tls.clone()), Some(connector.clone())),
            (Protocol::Hyper(tls), Some(connector)),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let audience = Rc::new(Audience::new(listener.local_addr().unwrap(), client));
            let has_parts = async {
                while audience.delays.borrow().len() < 3 {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            };
            tokio::select! {
                // A part of this bit rate needs several frames of HTTP/2.
                ended = serve(listener, server, 1_000_000) => panic!("{ended:?}"),
                () = audience.clone().watch(String::new()) => panic!("{:?}", audience.lost),
                got = tokio::time::timeout(Duration::from_secs(60), has_parts) => got.unwrap(),
            }
            // A part without a time would have been published in 1970.
            assert!(audience.delays.take().iter().all(|it| *it < 3_600_000_000));
        }
    }
}
