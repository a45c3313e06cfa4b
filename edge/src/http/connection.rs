//! HTTP clients at the ports for RTMP and RTMPS.
//!
//! A browser that asks for a stream counts as any other client: against the limits on connections, and in the metrics.

mod bypass;

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::extract::ConnectInfo;
use axum::http::Version;
use hyper::Request;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use node::health::ClientAddr;
use node::metrics::Counter;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};
use tower::ServiceExt as _;
use tracing::debug;

use self::bypass::Turn;
pub(crate) use self::bypass::{Bypass, Chunks, chunk};
use crate::limits::WRITE_STALL;
use crate::transport::{Connection, HttpParts};

/// How long a client may take to send a request, and how long a connection may be without one.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// How often a client of HTTP/2 is asked for a sign of life.
const KEEP_ALIVE: Duration = Duration::from_secs(20);

/// Requests of one client of HTTP/2 at a time.
const REQUESTS_MAX: u32 = 64;

/// Bytes of a request's head.
const HEAD_MAX: u32 = 16 * 1024;

/// Serves requests on a connection until it ends. `sent` counts the bytes that the client takes. `held` is dropped
/// with the connection, which a WebSocket takes along.
pub(crate) async fn serve(
    parts: HttpParts,
    peer: SocketAddr,
    router: Router,
    sent: Counter,
    held: impl Send + 'static,
) {
    let bypass = parts.tcp.map(|tcp| Bypass::new(tcp, sent.clone()));
    let turn = bypass.as_ref().map(Bypass::turn);
    let service = service_fn(move |mut request: Request<Incoming>| {
        // Older and newer clients get bodies in other forms than chunks.
        let has_chunks = request.version() == Version::HTTP_11;
        let extensions = request.extensions_mut();
        extensions.insert(ConnectInfo(ClientAddr(peer)));
        if let Some(bypass) = bypass.clone().filter(|_| has_chunks) {
            extensions.insert(bypass);
        }
        router.clone().oneshot(request)
    });
    let socket = Patient {
        first: parts.first,
        socket: parts.connection,
        turn,
        sent,
        stalled: None,
        _held: Box::new(held),
    };
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .http1()
        // Players of RTMPT know no other.
        .title_case_headers(true)
        .timer(TokioTimer::new())
        .header_read_timeout(REQUEST_TIMEOUT)
        .max_buf_size(HEAD_MAX as usize);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(REQUEST_TIMEOUT)
        .max_header_list_size(HEAD_MAX)
        .max_concurrent_streams(REQUESTS_MAX);
    let connection = builder.serve_connection_with_upgrades(TokioIo::new(socket), service);
    if let Err(error) = connection.await {
        debug!(%peer, %error, "an HTTP connection was interrupted");
    }
}

/// A socket whose client must take what is written, sooner or later.
struct Patient {
    /// Was read before the rest.
    first: Option<u8>,
    socket: Box<dyn Connection>,
    /// Whoever may write after hyper.
    turn: Option<Arc<Turn>>,
    sent: Counter,
    /// Ends with [`WRITE_STALL`] since the socket took something.
    stalled: Option<Pin<Box<Sleep>>>,
    _held: Box<dyn Send>,
}

impl Patient {
    fn check(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if let Poll::Ready(done) = &written {
            self.stalled = None;
            self.sent.inc_by(*done.as_ref().unwrap_or(&0) as u64);
            return written;
        }
        let end = Instant::now() + WRITE_STALL;
        let stalled = self
            .stalled
            .get_or_insert_with(|| Box::pin(tokio::time::sleep_until(end)));
        match stalled.as_mut().poll(cx) {
            Poll::Ready(()) => Poll::Ready(Err(io::ErrorKind::TimedOut.into())),
            Poll::Pending => Poll::Pending,
        }
    }
}

impl AsyncRead for Patient {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(first) = self.first.take_if(|_| into.remaining() > 0) {
            into.put_slice(&[first]);
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.socket).poll_read(cx, into)
    }
}

impl AsyncWrite for Patient {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        from: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write(cx, from);
        self.check(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        from: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write_vectored(cx, from);
        self.check(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.socket).poll_flush(cx);
        if let (Poll::Ready(Ok(())), Some(turn)) = (&flushed, &self.turn) {
            turn.flushed();
        }
        flushed
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
