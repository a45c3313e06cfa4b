//! The serving side of a link.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::{JoinHandle, JoinSet};
use tokio_rustls::TlsAcceptor;
use tokio_stream::Stream;

use super::{Address, DuplexListener, Io};
use crate::{descriptors, limits};

/// A bound listener that does not accept connections yet.
#[derive(Debug)]
pub struct Listener {
    socket: Socket,
    tls: Option<Arc<ServerConfig>>,
}

#[derive(Debug)]
enum Socket {
    Tcp(TcpListener, SocketAddr),
    Unix(UnixListener, SocketFile),
    Duplex(DuplexListener),
}

/// The file of a Unix socket, removed with its listener.
#[derive(Debug)]
struct SocketFile(PathBuf);

impl Drop for SocketFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}

impl Listener {
    /// Binds a TCP address. Port 0 takes a free port.
    ///
    /// # Errors
    /// The system refuses the address.
    pub async fn tcp(addr: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind(addr).await?;
        let addr = listener.local_addr()?;
        Ok(Self {
            socket: Socket::Tcp(listener, addr),
            tls: None,
        })
    }

    /// Binds a Unix socket. The socket file of a dead process is replaced, that of a running one is
    /// not.
    ///
    /// # Errors
    /// The system refuses the path, or the socket is in use.
    pub async fn unix(path: impl AsRef<Path>) -> io::Result<Self> {
        let path = path.as_ref();
        if is_socket(path)
            && let Err(error) = tokio::net::UnixStream::connect(path).await
            // Any other failure, such as a full backlog, shows that the socket is served.
            && error.kind() == io::ErrorKind::ConnectionRefused
        {
            std::fs::remove_file(path)?;
        }
        let listener = UnixListener::bind(path)?;
        Ok(Self {
            socket: Socket::Unix(listener, SocketFile(path.to_owned())),
            tls: None,
        })
    }

    /// Serves an in-process link.
    pub fn duplex(listener: DuplexListener) -> Self {
        Self {
            socket: Socket::Duplex(listener),
            tls: None,
        }
    }

    /// Binds `address`. TCP names are resolved, and the first address is used.
    ///
    /// # Errors
    /// Those of [`Listener::tcp`] and [`Listener::unix`]; in-process addresses cannot be bound.
    pub async fn bind(address: &Address) -> io::Result<Self> {
        match address {
            Address::Tcp(host_port) => {
                let addr = tokio::net::lookup_host(host_port.as_str()).await?.next();
                Self::tcp(addr.ok_or_else(|| io::Error::from(io::ErrorKind::NotFound))?).await
            }
            Address::Unix(path) => Self::unix(path).await,
            Address::Duplex(_) => Err(io::Error::from(io::ErrorKind::Unsupported)),
        }
    }

    /// Requires TLS of TCP peers; see [`crate::tls::server_config`].
    #[must_use]
    pub fn with_tls(self, config: Arc<ServerConfig>) -> Self {
        Self {
            tls: Some(config),
            ..self
        }
    }

    /// The TCP address it got.
    pub fn local_addr(&self) -> Option<SocketAddr> {
        match &self.socket {
            Socket::Tcp(_, addr) => Some(*addr),
            Socket::Unix(..) | Socket::Duplex(_) => None,
        }
    }

    /// Starts accepting. Must be called within a tokio runtime.
    pub fn incoming(self) -> Incoming {
        let (accepted, connections) = mpsc::channel(limits::ACCEPTED_WAITING);
        let tls = self.tls.map(TlsAcceptor::from);
        let accepting = match self.socket {
            Socket::Tcp(listener, _) => crate::task::spawn(accept_tcp(listener, tls, accepted)),
            Socket::Unix(listener, file) => {
                crate::task::spawn(accept_unix(listener, file, accepted))
            }
            Socket::Duplex(listener) => crate::task::spawn(accept_duplex(listener, accepted)),
        };
        Incoming {
            connections,
            accepting,
        }
    }
}

impl fmt::Display for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.socket {
            Socket::Tcp(_, addr) => addr.fmt(f),
            Socket::Unix(_, file) => write!(f, "unix:{}", file.0.display()),
            Socket::Duplex(_) => f.write_str("duplex"),
        }
    }
}

/// The accepted connections, for `serve_with_incoming`. Failed accepts and handshakes are logged
/// and do not end it. Dropping it closes the listener.
#[derive(Debug)]
pub struct Incoming {
    connections: mpsc::Receiver<Io>,
    accepting: JoinHandle<()>,
}

impl Stream for Incoming {
    type Item = io::Result<Io>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.connections.poll_recv(cx).map(|io| io.map(Ok))
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

async fn accept_tcp(listener: TcpListener, tls: Option<TlsAcceptor>, accepted: mpsc::Sender<Io>) {
    let mut handshakes = JoinSet::new();
    // Leaves descriptors for the files of the log: edges can wait, the log cannot.
    let places = descriptors::for_peers(0).min(Semaphore::MAX_PERMITS);
    let places = Arc::new(Semaphore::new(places));
    loop {
        let accept = async {
            // Accepts only with a free place: further connections wait in the kernel.
            let room = accepted.reserve().await;
            let place = place(&places).await;
            (room, place, listener.accept().await)
        };
        let (room, place, io) = tokio::select! {
            took = accept, if handshakes.len() < limits::HANDSHAKES => took,
            Some(_) = handshakes.join_next() => continue,
        };
        let (Ok(room), Ok(place)) = (room, place) else {
            return;
        };
        let io = match io {
            Ok((io, _)) => io,
            Err(error) => {
                pause(&error).await;
                continue;
            }
        };
        // `serve_with_incoming` does not set it, and delayed window updates cost a factor of ten.
        if let Err(error) = io.set_nodelay(true) {
            tracing::debug!(%error, "a link was closed before it was accepted");
            continue;
        }
        match &tls {
            None => room.send(Io::tcp(io).at(place)),
            Some(tls) => {
                drop(room);
                handshakes.spawn(crate::task::boxed(handshake(
                    tls.clone(),
                    io,
                    place,
                    accepted.clone(),
                )));
            }
        }
    }
}

/// Waits for a place for one more link. The log warns if there is none.
async fn place(places: &Arc<Semaphore>) -> Result<OwnedSemaphorePermit, AcquireError> {
    if places.available_permits() == 0 {
        let files = descriptors::allowed();
        tracing::warn!(
            files,
            "the limit of links is reached; raise the hard limit of open files for this process"
        );
    }
    Arc::clone(places).acquire_owned().await
}

async fn handshake(
    tls: TlsAcceptor,
    io: TcpStream,
    place: OwnedSemaphorePermit,
    accepted: mpsc::Sender<Io>,
) {
    let peer = io.peer_addr().ok();
    match tokio::time::timeout(limits::HANDSHAKE_TIME, tls.accept(io)).await {
        Ok(Ok(io)) => {
            // It fails only if the server has ended.
            let _ = accepted.send(Io::tls_server(io).at(place)).await;
        }
        Ok(Err(error)) => tracing::warn!(?peer, %error, "a TLS handshake on a link failed"),
        Err(_) => tracing::warn!(?peer, "a TLS handshake on a link timed out"),
    }
}

async fn accept_unix(listener: UnixListener, _file: SocketFile, accepted: mpsc::Sender<Io>) {
    while let Ok(room) = accepted.reserve().await {
        match listener.accept().await {
            Ok((io, _)) => room.send(Io::unix(io)),
            Err(error) => pause(&error).await,
        }
    }
}

async fn accept_duplex(mut listener: DuplexListener, accepted: mpsc::Sender<Io>) {
    while let Some(io) = listener.dials.recv().await {
        if accepted.send(Io::duplex(io)).await.is_err() {
            return;
        }
    }
}

async fn pause(error: &io::Error) {
    tracing::warn!(%error, "cannot accept a link");
    tokio::time::sleep(limits::ACCEPT_PAUSE).await;
}

fn is_socket(path: &Path) -> bool {
    use std::os::unix::fs::FileTypeExt as _;
    std::fs::symlink_metadata(path).is_ok_and(|metadata| metadata.file_type().is_socket())
}
