//! An HTTP listener for probes, metrics and operators.
//!
//! It limits its connections and closes idle ones, so that it does not use up the descriptors of
//! clients, nor they its own; see [`crate::descriptors`].

use std::future::Future;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::Router;
use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, sleep};

use crate::limits::{ACCEPT_PAUSE, HTTP_CONNECTIONS, HTTP_SILENCE};
use crate::task::Boxed;

/// A bound HTTP listener that does not answer yet.
#[derive(Debug)]
pub struct Server {
    addr: SocketAddr,
    listener: TcpListener,
    router: Router,
}

impl Server {
    /// Binds a listener for any router.
    ///
    /// # Errors
    /// The system refuses the address.
    pub async fn bind(addr: SocketAddr, router: Router) -> io::Result<Self> {
        let listener = TcpListener::bind(addr).await?;
        Ok(Self {
            addr: listener.local_addr()?,
            listener,
            router,
        })
    }

    /// The address it got.
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Serves until `stop` resolves, and then completes running requests.
    ///
    /// A draining process must still report that it is not ready, so `stop` is the end of the
    /// process and not the start of its drain.
    ///
    /// # Errors
    /// The listener fails.
    pub async fn run(self, stop: impl Future<Output = ()> + Send + 'static) -> io::Result<()> {
        self.serve(Box::pin(stop)).await
    }

    /// Not generic, so that the HTTP server is compiled once.
    fn serve(self, stop: Boxed<'static, ()>) -> Boxed<'static, io::Result<()>> {
        let bounded = Bounded {
            listener: self.listener,
            places: Arc::new(Semaphore::new(HTTP_CONNECTIONS)),
        };
        let router = self.router;
        let service = router.into_make_service_with_connect_info::<ClientAddr>();
        Box::pin(
            axum::serve(bounded, service)
                .with_graceful_shutdown(stop)
                .into_future(),
        )
    }
}

/// The address of a client, for handlers: `ConnectInfo<ClientAddr>`.
#[derive(Clone, Copy, Debug)]
pub struct ClientAddr(pub SocketAddr);

impl Connected<IncomingStream<'_, Bounded>> for ClientAddr {
    fn connect_info(stream: IncomingStream<'_, Bounded>) -> Self {
        Self(*stream.remote_addr())
    }
}

/// A listener with a limited number of connections. Further ones wait in the kernel.
struct Bounded {
    listener: TcpListener,
    places: Arc<Semaphore>,
}

impl Listener for Bounded {
    type Io = TimedStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (TimedStream, SocketAddr) {
        // The semaphore is never closed.
        let place = Arc::clone(&self.places).acquire_owned().await.ok();
        loop {
            match self.listener.accept().await {
                Ok((io, addr)) => {
                    // Without it, responses are a little slower.
                    let _ = io.set_nodelay(true);
                    let idle = Box::pin(sleep(HTTP_SILENCE));
                    let stream = TimedStream {
                        io,
                        idle,
                        _place: place,
                    };
                    return (stream, addr);
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept an HTTP connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// A connection that fails when nothing has been read or written for [`HTTP_SILENCE`].
struct TimedStream {
    io: TcpStream,
    idle: Pin<Box<Sleep>>,
    _place: Option<OwnedSemaphorePermit>,
}

impl TimedStream {
    fn reset(&mut self) {
        self.idle.as_mut().reset(Instant::now() + HTTP_SILENCE);
    }

    /// The result of a write, or an error if it has been pending for too long.
    fn written(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if written.is_ready() {
            self.reset();
            return written;
        }
        ready!(self.idle.as_mut().poll(cx));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for TimedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Poll::Ready(read) = Pin::new(&mut self.io).poll_read(cx, into) {
            self.reset();
            return Poll::Ready(read);
        }
        ready!(self.idle.as_mut().poll(cx));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncWrite for TimedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        from: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.io).poll_write(cx, from);
        self.written(cx, written)
    }

    /// Without it, the server copies all parts of a response into one buffer.
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        from: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.io).poll_write_vectored(cx, from);
        self.written(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    #[tokio::test]
    async fn silent_connections_are_closed_and_make_room() {
        let router = Router::new().route("/", axum::routing::get(|| async { "here" }));
        let server = Server::bind(([127, 0, 0, 1], 0).into(), router)
            .await
            .unwrap();
        let addr = server.addr();
        let serving = tokio::spawn(server.run(std::future::pending()));
        let mut silent = Vec::new();
        for _ in 0..=HTTP_CONNECTIONS {
            silent.push(TcpStream::connect(addr).await.unwrap());
        }
        let mut late = TcpStream::connect(addr).await.unwrap();
        let request = b"GET / HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";
        late.write_all(request).await.unwrap();
        // From here on time passes only when nothing else can happen.
        tokio::time::pause();
        let mut answer = String::new();
        late.read_to_string(&mut answer).await.unwrap();
        assert!(answer.ends_with("here"), "{answer}");
        serving.abort();
    }
}
