//! The byte stream of a link over any transport.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::OwnedSemaphorePermit;
use tokio_rustls::{TlsAcceptor, client, server};
use tonic::transport::server::Connected;

/// One connection of a link.
#[derive(Debug)]
pub struct Io {
    carrier: Carrier,
    /// Bytes that the listener has read from the carrier, and that the server must still get.
    unread: &'static [u8],
    /// Its share of the listener's limit of links.
    _place: Option<OwnedSemaphorePermit>,
    /// Counts it among the connections without a secret.
    _counted: Option<Arc<()>>,
}

#[derive(Debug)]
enum Carrier {
    Tcp(TcpStream),
    // Boxed: the state of a TLS connection is a hundred times the size of a socket.
    TlsClient(Box<client::TlsStream<TcpStream>>),
    TlsServer(Box<server::TlsStream<TcpStream>>),
    TlsDetour(Box<client::TlsStream<DuplexStream>>),
    Unix(UnixStream),
    Duplex(DuplexStream),
}

/// The peer of a connection. Services find it among the extensions of a request.
#[derive(Debug, Clone, Default)]
pub struct Peer {
    /// The address of a TCP peer.
    pub addr: Option<SocketAddr>,
    /// The certificate chain of a TLS peer, its own certificate first.
    pub certificates: Option<Arc<[CertificateDer<'static>]>>,
}

impl Io {
    const fn new(carrier: Carrier) -> Self {
        Self {
            carrier,
            unread: &[],
            _place: None,
            _counted: None,
        }
    }

    pub(super) const fn tcp(io: TcpStream) -> Self {
        Self::new(Carrier::Tcp(io))
    }

    pub(super) fn tls_client(io: client::TlsStream<TcpStream>) -> Self {
        Self::new(Carrier::TlsClient(Box::new(io)))
    }

    pub(super) fn tls_detour(io: client::TlsStream<DuplexStream>) -> Self {
        Self::new(Carrier::TlsDetour(Box::new(io)))
    }

    pub(super) const fn unix(io: UnixStream) -> Self {
        Self::new(Carrier::Unix(io))
    }

    pub(super) const fn duplex(io: DuplexStream) -> Self {
        Self::new(Carrier::Duplex(io))
    }

    /// Runs the server's TLS handshake on a TCP connection. Other carriers are never encrypted.
    pub(super) async fn accept_tls(self, tls: &TlsAcceptor) -> std::io::Result<Self> {
        let Carrier::Tcp(tcp) = self.carrier else {
            return Ok(self);
        };
        let carrier = Carrier::TlsServer(Box::new(tls.accept(tcp).await?));
        Ok(Self { carrier, ..self })
    }

    /// The same link, which releases `place` when it ends.
    pub(super) fn at(self, place: OwnedSemaphorePermit) -> Self {
        Self {
            _place: Some(place),
            ..self
        }
    }

    /// The link of a peer that began with HTTP/2: `read` is read again, and the link holds a clone
    /// of `counter`.
    pub(super) fn without_secret(self, read: &'static [u8], counter: &Arc<()>) -> Self {
        Self {
            unread: read,
            _counted: Some(Arc::clone(counter)),
            ..self
        }
    }

    #[cfg(test)]
    pub(super) fn tcp_ref(&self) -> Option<&TcpStream> {
        match &self.carrier {
            Carrier::Tcp(io) => Some(io),
            Carrier::TlsClient(io) => Some(io.get_ref().0),
            Carrier::TlsServer(io) => Some(io.get_ref().0),
            Carrier::TlsDetour(_) | Carrier::Unix(_) | Carrier::Duplex(_) => None,
        }
    }
}

impl Connected for Io {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        match &self.carrier {
            Carrier::Tcp(io) => Peer {
                addr: io.peer_addr().ok(),
                certificates: None,
            },
            Carrier::TlsClient(io) => {
                let (tcp, tls) = io.get_ref();
                let certificates = tls.peer_certificates().map(Into::into);
                Peer {
                    addr: tcp.peer_addr().ok(),
                    certificates,
                }
            }
            Carrier::TlsServer(io) => {
                let (tcp, tls) = io.get_ref();
                let certificates = tls.peer_certificates().map(Into::into);
                Peer {
                    addr: tcp.peer_addr().ok(),
                    certificates,
                }
            }
            Carrier::TlsDetour(_) | Carrier::Unix(_) | Carrier::Duplex(_) => Peer::default(),
        }
    }
}

/// Calls a poll function of the carrier.
macro_rules! on_carrier {
    ($this:expr, $io:ident => $call:expr) => {
        match &mut $this.get_mut().carrier {
            Carrier::Tcp($io) => {
                let $io = Pin::new($io);
                $call
            }
            Carrier::TlsClient($io) => {
                let $io = Pin::new($io.as_mut());
                $call
            }
            Carrier::TlsServer($io) => {
                let $io = Pin::new($io.as_mut());
                $call
            }
            Carrier::TlsDetour($io) => {
                let $io = Pin::new($io.as_mut());
                $call
            }
            Carrier::Unix($io) => {
                let $io = Pin::new($io);
                $call
            }
            Carrier::Duplex($io) => {
                let $io = Pin::new($io);
                $call
            }
        }
    };
}

impl AsyncRead for Io {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        if !self.unread.is_empty() {
            let (now, later) = self.unread.split_at(self.unread.len().min(buf.remaining()));
            buf.put_slice(now);
            self.unread = later;
            return Poll::Ready(Ok(()));
        }
        on_carrier!(self, io => io.poll_read(cx, buf))
    }
}

impl AsyncWrite for Io {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<std::io::Result<usize>> {
        on_carrier!(self, io => io.poll_write(cx, buf))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[std::io::IoSlice<'_>],
    ) -> Poll<std::io::Result<usize>> {
        on_carrier!(self, io => io.poll_write_vectored(cx, bufs))
    }

    fn is_write_vectored(&self) -> bool {
        match &self.carrier {
            Carrier::Tcp(io) => io.is_write_vectored(),
            Carrier::TlsClient(io) => io.is_write_vectored(),
            Carrier::TlsServer(io) => io.is_write_vectored(),
            Carrier::TlsDetour(io) => io.is_write_vectored(),
            Carrier::Unix(io) => io.is_write_vectored(),
            Carrier::Duplex(io) => io.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        on_carrier!(self, io => io.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        on_carrier!(self, io => io.poll_shutdown(cx))
    }
}
