//! A TCP or TLS socket, written with or without a waker.

use std::io::{self, IoSlice};
use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::BytesMut;
use node::tls::ALPN_H2;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, DuplexStream, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::corked::Corked;
use super::pages::Pages;
use super::shared::discard_unsent;
use super::tcp::Tcp;
use super::{Charge, Connection, HttpSocket, Shared};
use edge_observe::metrics::Protocol;

/// Longest read from TLS: one record.
const TLS_READ: usize = 16 * 1024;

/// The first byte of HTTP/2. Some clients offer `h2` by ALPN, and then send a `GET` of HTTP/1.1.
const PREFACE_START: u8 = b'P';

/// A client's socket.
pub(super) enum Socket {
    /// RTMP.
    Tcp(Tcp),
    /// RTMPS.
    Tls(Box<TlsStream<Shared>>),
    /// RTMP through a tunnel.
    Pipe(Protocol, DuplexStream),
}

impl Socket {
    /// Accepts TLS if there is an acceptor.
    pub(super) async fn open(
        socket: TcpStream,
        tls: Option<TlsAcceptor>,
        timeout: Duration,
        charge: &Arc<Charge>,
    ) -> io::Result<Self> {
        let Some(acceptor) = tls else {
            return Ok(Self::Tcp(Tcp::Registered(socket)));
        };
        let stream = tokio::time::timeout(
            timeout,
            acceptor.accept(Shared::new(socket, charge.clone())),
        )
        .await
        .map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
        Ok(Self::Tls(Box::new(stream)))
    }

    /// The first byte that the client sends, and whether it is taken from the rest.
    pub(super) async fn first(&mut self, timeout: Duration) -> io::Result<(u8, bool)> {
        let mut first = [0];
        let is_taken = !matches!(self, Self::Tcp(_));
        let read = async {
            match self {
                Self::Tcp(tcp) => tcp.registered()?.peek(&mut first).await,
                Self::Tls(tls) => tls.read(&mut first).await,
                Self::Pipe(_, pipe) => pipe.read(&mut first).await,
            }
        };
        match tokio::time::timeout(timeout, read).await?? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok((first[0], is_taken)),
        }
    }

    pub(super) fn into_connection(self) -> io::Result<Box<dyn Connection>> {
        Ok(match self {
            Self::Tcp(tcp) => Box::new(tcp.into_registered()?),
            Self::Tls(tls) => tls,
            Self::Pipe(_, pipe) => Box::new(pipe),
        })
    }

    /// The socket of a client that speaks HTTP. `first` is a byte that was read already.
    pub(super) fn into_http(
        self,
        first: Option<u8>,
        charge: &Arc<Charge>,
    ) -> io::Result<HttpSocket> {
        let is_plain = matches!(self, Self::Tcp(_));
        let (tcp, connection): (_, Box<dyn Connection>) = match self {
            Self::Tcp(tcp) => {
                let tcp = Shared::new(tcp.into_registered()?, charge.clone());
                (tcp.clone(), Box::new(tcp))
            }
            Self::Tls(tls)
                if tls.get_ref().1.alpn_protocol() == Some(ALPN_H2)
                    && first == Some(PREFACE_START) =>
            {
                (tls.get_ref().0.clone(), Box::new(Corked::new(tls)))
            }
            Self::Tls(tls) => (tls.get_ref().0.clone(), tls),
            Self::Pipe(..) => return Err(io::Error::other("a tunnel does not carry HTTP")),
        };
        Ok(HttpSocket {
            first,
            connection,
            tcp,
            is_plain,
        })
    }

    /// See [`Transport::discard_unsent`](super::Transport::discard_unsent).
    pub(super) fn discard_unsent(&self) {
        match self {
            Self::Tcp(tcp) => tcp.raw().iter().for_each(discard_unsent),
            Self::Tls(tls) => discard_unsent(&tls.get_ref().0.tcp().into()),
            Self::Pipe(..) => {}
        }
    }

    pub(super) const fn protocol(&self) -> Protocol {
        match self {
            Self::Tcp(_) => Protocol::Rtmp,
            Self::Tls(_) => Protocol::Rtmps,
            Self::Pipe(protocol, _) => *protocol,
        }
    }

    /// Appends the available input to `buffer` and returns its length; 0 is the end of the stream. Without `cx`, later input wakes no task.
    pub(super) fn read(
        &mut self,
        cx: Option<&mut Context<'_>>,
        buffer: &mut BytesMut,
        most: usize,
    ) -> Poll<io::Result<usize>> {
        match self {
            Self::Tcp(tcp) => tcp.read(cx, buffer, most),
            Self::Tls(tls) => poll_read(&mut **tls, cx, buffer, most),
            Self::Pipe(_, pipe) => poll_read(pipe, cx, buffer, most),
        }
    }

    /// Writes what the socket takes now. `WouldBlock` if it takes nothing; with a context, the task is
    /// then woken when there is room.
    pub(super) fn write(
        &mut self,
        cx: Option<&mut Context<'_>>,
        slices: &[IoSlice<'_>],
    ) -> io::Result<usize> {
        match self {
            Self::Tcp(tcp) => tcp.write(cx, slices),
            Self::Tls(tls) => write(&mut **tls, cx, slices),
            Self::Pipe(_, pipe) => write(pipe, cx, slices),
        }
    }

    /// Sends what the socket takes now of `len` bytes in a file. `None` if it took nothing, for any
    /// reason: [`Self::write`] then has the reason, or copies the bytes.
    pub(super) fn send_pages(&self, pages: &Pages, len: usize) -> Option<usize> {
        let Self::Tcp(Tcp::Registered(tcp)) = self else {
            return None;
        };
        let sent = tcp.try_io(Interest::WRITABLE, || pages.send(tcp.as_fd(), len));
        sent.ok().filter(|sent| *sent > 0)
    }

    /// Writes what TLS has encrypted. `WouldBlock` if some of it is left.
    pub(super) fn flush(&mut self, cx: Option<&mut Context<'_>>) -> io::Result<()> {
        let Self::Tls(tls) = self else {
            return Ok(());
        };
        let mut idle = Context::from_waker(Waker::noop());
        let cx = cx.unwrap_or(&mut idle);
        match Pin::new(&mut **tls).poll_flush(cx) {
            Poll::Ready(done) => done,
            Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
        }
    }

    /// Tells the client that nothing more will be written.
    pub(super) fn poll_shutdown(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Tcp(tcp) => Poll::Ready(tcp.raw()?.shutdown(std::net::Shutdown::Write)),
            Self::Tls(tls) => Pin::new(&mut **tls).poll_shutdown(cx),
            Self::Pipe(_, pipe) => Pin::new(pipe).poll_shutdown(cx),
        }
    }
}

/// Appends what is there to `buffer`, through initialised memory: rustls copies out of its own.
fn poll_read(
    from: &mut (impl AsyncRead + Unpin),
    cx: Option<&mut Context<'_>>,
    buffer: &mut BytesMut,
    most: usize,
) -> Poll<io::Result<usize>> {
    let mut idle = Context::from_waker(Waker::noop());
    let cx = cx.unwrap_or(&mut idle);
    let start = buffer.len();
    buffer.resize(start + TLS_READ.min(most), 0);
    let mut room = ReadBuf::new(&mut buffer[start..]);
    let outcome = Pin::new(from).poll_read(cx, &mut room);
    let filled = room.filled().len();
    buffer.truncate(start + filled);
    outcome.map_ok(|()| filled)
}

fn write(
    to: &mut (impl AsyncWrite + Unpin),
    cx: Option<&mut Context<'_>>,
    slices: &[IoSlice<'_>],
) -> io::Result<usize> {
    let mut idle = Context::from_waker(Waker::noop());
    let cx = cx.unwrap_or(&mut idle);
    match Pin::new(to).poll_write_vectored(cx, slices) {
        Poll::Ready(done) => done,
        Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
    }
}
