//! Lets FFmpeg read a camera through a [`Proxy`]. The worker makes the connection, with its checks of hosts and certificates.

use std::future::pending;
use std::net::Ipv4Addr;

use client::Transport;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use jobs::endpoint::{Endpoint, Scheme};
use jobs::limits::STALL;
use jobs::pull::{Obstacle, Proxy, Stop, Treatment};
use jobs::wire::Failure;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

use super::describe::{self, REDIRECTS_MAX};
use super::{Frames, external};
use crate::job::Job;

const READ_SIZE: usize = 32 * 1024;

/// The two connections of a proxy.
struct Pipe {
    proxy: Proxy,
    camera: Box<dyn Transport>,
    /// `None` until FFmpeg has connected.
    ffmpeg: Option<TcpStream>,
    received: Vec<u8>,
    out: Vec<u8>,
}

/// Returns when the camera has accepted `PLAY`, at the end of its redirects.
pub(super) async fn open<'a>(
    job: &'a Job,
    endpoint: &'a Endpoint,
    audio: Treatment,
) -> Result<Frames<'a>, Obstacle> {
    let failed = |code, why: &str| Obstacle::Unsupported(Failure::new(code, why));
    let unusable = |error| failed("ffmpeg", &format!("FFmpeg cannot be given a port: {error}"));
    let mut at = endpoint.clone();
    for _ in 0..=REDIRECTS_MAX {
        let socket = TcpStream::connect((at.host.name.as_str(), at.host.port));
        let socket = step(&at, "unreachable", async { Ok(socket.await?) }).await?;
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await;
        let listener = listener.map_err(unusable)?;
        let token = u128::from_be_bytes(client::random_bytes());
        let address = listener.local_addr().map_err(unusable)?;
        let proxy = Proxy::new(&at, &job.stream, address, token);
        let local = Endpoint::parse(&proxy.url(), "").map_err(|it| failed("ffmpeg", it))?;
        let frames = external::open_with(job, endpoint, &local, audio).await;
        // FFmpeg's messages repeat its URL, which means nothing to an operator.
        let (url, name) = (proxy.url(), at.to_string());
        let rename = move |it: Failure| Failure::new(&it.code, &it.message.replace(&url, &name));
        let mut frames = frames.map_err(Obstacle::Unsupported)?.map_err(rename);
        let mut pipe = Pipe {
            proxy,
            camera: step(&at, "certificate", secure(job, &at, socket)).await?,
            ffmpeg: None,
            received: Vec::with_capacity(READ_SIZE),
            out: Vec::new(),
        };
        let prepared = tokio::select! {
            prepared = timeout(STALL, pipe.prepare(listener)) => prepared,
            Some(Err(failure)) = frames.next() => return Err(match pipe.proxy.refusal() {
                Some(status) => Obstacle::of_ffmpeg(&at, status),
                None => Obstacle::Unsupported(failure),
            }),
        };
        match prepared.map_err(|_| Obstacle::Unsupported(describe::silence(&at)))? {
            Ok(()) => {
                // When either side closes, the other connection is closed, too, and FFmpeg says why it ends.
                let passing = stream::once(async move { while pipe.pass().await == Ok(true) {} });
                let passing = passing.flat_map(|()| stream::empty());
                return Ok(stream::select(frames, passing).boxed());
            }
            Err(Stop::Redirect(to)) => at = describe::redirect(job, endpoint, &at, &to)?,
            Err(Stop::Malformed) => {
                return Err(failed("broken", &format!("{at} does not answer with RTSP")));
            }
            Err(Stop::Stranger) => {
                return Err(failed("ffmpeg", "another process has taken FFmpeg's port"));
            }
        }
    }
    Err(describe::endless_redirects(endpoint))
}

/// Awaits a step of connecting, whose failure has this code.
async fn step<T>(
    at: &Endpoint,
    code: &str,
    step: impl Future<Output = Result<T, node::failure::Failure>>,
) -> Result<T, Obstacle> {
    let result = timeout(STALL, step).await;
    let result = result.map_err(|_| Obstacle::Failed(describe::silence(at)))?;
    let why = |error: node::failure::Failure| format!("{at}: {}", node::failure::chain(&*error));
    result.map_err(|error| Obstacle::Failed(Failure::new(code, &why(error))))
}

/// Begins TLS for `rtsps`, while FFmpeg starts.
async fn secure(
    job: &Job,
    at: &Endpoint,
    socket: TcpStream,
) -> Result<Box<dyn Transport>, node::failure::Failure> {
    if at.scheme == Scheme::Rtsp {
        return Ok(Box::new(socket));
    }
    let trust = crate::remote::trust(job).await?;
    let connector = TlsConnector::from(node::tls::client_config(&trust, None, &[])?);
    let name = ServerName::try_from(at.host.name.clone())?;
    Ok(Box::new(connector.connect(name, socket).await?))
}

impl Pipe {
    /// Passes messages on until the camera plays. If a connection ends before that, FFmpeg ends, and this never returns.
    async fn prepare(&mut self, listener: TcpListener) -> Result<(), Stop> {
        self.ffmpeg = listener.accept().await.ok().map(|(socket, _)| socket);
        drop(listener);
        while !self.proxy.is_playing() {
            if !self.pass().await? {
                self.ffmpeg = None;
                return pending().await;
            }
        }
        Ok(())
    }

    /// Passes the next bytes on. Returns whether both connections are still open.
    async fn pass(&mut self) -> Result<bool, Stop> {
        let (Some(ffmpeg), mut request) = (&mut self.ffmpeg, [0; 1024]) else {
            return Ok(false);
        };
        self.received.clear();
        self.out.clear();
        Ok(tokio::select! {
            read = ffmpeg.read(&mut request) => {
                let Ok(len @ 1..) = read else { return Ok(false) };
                self.proxy.handle_ffmpeg(&request[..len], &mut self.out)?;
                self.camera.write_all(&self.out).await.is_ok() && self.camera.flush().await.is_ok()
            }
            read = self.camera.read_buf(&mut self.received) => {
                let Ok(1..) = read else { return Ok(false) };
                self.proxy.handle_camera(&self.received, &mut self.out)?;
                ffmpeg.write_all(&self.out).await.is_ok()
            }
        })
    }
}
