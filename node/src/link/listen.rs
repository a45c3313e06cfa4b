//! The serving side of a link.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use rustls::ServerConfig;
use tokio::net::TcpListener;
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::{AbortHandle, JoinSet};
use tokio_rustls::TlsAcceptor;
use tokio_stream::Stream;

use super::pending::Pending;
use super::{Admission, DuplexListener, Io, Settings};
use crate::task::Owned;
use crate::{descriptors, limits};

/// A bound listener that does not accept connections yet.
#[derive(Debug)]
pub struct Listener {
    socket: Socket,
    tls: Option<Arc<ServerConfig>>,
    admission: Admission,
}

#[derive(Debug)]
enum Socket {
    Tcp(TcpListener, SocketAddr),
    Duplex(DuplexListener),
}

impl Listener {
    fn on(socket: Socket) -> Self {
        Self {
            socket,
            tls: None,
            admission: Admission::new(&Settings::default()),
        }
    }

    /// Binds a TCP address. Port 0 takes a free port.
    ///
    /// # Errors
    /// The system refuses the address.
    pub async fn tcp(addr: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind(addr).await?;
        let addr = listener.local_addr()?;
        Ok(Self::on(Socket::Tcp(listener, addr)))
    }

    /// Serves an in-process link.
    pub fn duplex(listener: DuplexListener) -> Self {
        Self::on(Socket::Duplex(listener))
    }

    /// Requires TLS of TCP peers; see [`crate::tls::server_config`].
    #[must_use]
    pub fn with_tls(self, config: Arc<ServerConfig>) -> Self {
        Self {
            tls: Some(config),
            ..self
        }
    }

    /// Decides which peers may connect. By default no TCP peer may.
    /// In-process links are always admitted.
    #[must_use]
    pub fn with_admission(self, admission: Admission) -> Self {
        Self { admission, ..self }
    }

    /// Admits local peers that prove nothing, for the stand-ins of tests and benchmarks.
    #[must_use]
    pub fn unguarded(self) -> Self {
        self.with_admission(Admission::new(&Settings {
            secret_optional: true,
            ..Settings::default()
        }))
    }

    /// The [direct calls](super::Duplex::call) from now on. Only a listener in this process has any.
    pub fn direct_calls<Request: Send + 'static, Response: Send + 'static>(
        &self,
    ) -> mpsc::UnboundedReceiver<super::Call<Request, Response>> {
        match &self.socket {
            Socket::Duplex(listener) => listener.desk.open(),
            Socket::Tcp(..) => mpsc::unbounded_channel().1,
        }
    }

    /// The TCP address it got.
    pub fn local_addr(&self) -> Option<SocketAddr> {
        match &self.socket {
            Socket::Tcp(_, addr) => Some(*addr),
            Socket::Duplex(_) => None,
        }
    }

    /// Starts accepting. Must be called within a tokio runtime.
    pub fn incoming(self) -> Incoming {
        let (accepted, connections) = mpsc::channel(limits::ACCEPTED_WAITING);
        let tls = self.tls.map(TlsAcceptor::from);
        let accepting = match self.socket {
            Socket::Tcp(listener, _) => {
                crate::task::spawn(accept_sockets(listener, (tls, self.admission), accepted))
            }
            Socket::Duplex(listener) => crate::task::spawn(accept_duplex(listener, accepted)),
        };
        Incoming {
            connections,
            _accepting: Owned::new(accepting),
        }
    }
}

impl fmt::Display for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.socket {
            Socket::Tcp(_, addr) => addr.fmt(f),
            Socket::Duplex(_) => f.write_str("duplex"),
        }
    }
}

/// The admitted connections, for `serve_with_incoming`. Failed accepts and handshakes are logged
/// and do not end it. Dropping it closes the listener.
#[derive(Debug)]
pub struct Incoming {
    connections: mpsc::Receiver<Io>,
    _accepting: Owned<()>,
}

impl Stream for Incoming {
    type Item = io::Result<Io>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.connections.poll_recv(cx).map(|io| io.map(Ok))
    }
}

async fn accept_sockets(
    listener: TcpListener,
    (tls, admission): (Option<TlsAcceptor>, Admission),
    admitted: mpsc::Sender<Io>,
) {
    // Leaves descriptors for the files of the log: edges can wait, the log cannot.
    let places = descriptors::for_peers(0).min(Semaphore::MAX_PERMITS);
    // Peers that are not admitted never take all places.
    let mut pending = Pending::<AbortHandle>::new((places / 2).clamp(1, limits::HANDSHAKES));
    let places = Arc::new(Semaphore::new(places));
    let mut handshakes = JoinSet::new();
    // Accepts only while the server takes connections and a place is free: further connections wait
    // in the kernel.
    while admitted.reserve().await.is_ok()
        && let Ok(place) = place(&places).await
    {
        let (io, peer) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                pause(&error).await;
                continue;
            }
        };
        // `serve_with_incoming` does not set `TCP_NODELAY`, and delayed window updates cost a factor of ten. Both calls fail only
        // if the peer has closed the connection.
        let Ok(local) = io.set_nodelay(true).and_then(|()| io.local_addr()) else {
            continue;
        };
        let ends = Some((peer, local));
        while handshakes.try_join_next().is_some() {}
        pending.forget(AbortHandle::is_finished);
        let (tls, admission, admitted) = (tls.clone(), admission.clone(), admitted.clone());
        let handshake = handshakes.spawn(crate::task::boxed(async move {
            if let Some(io) = admission.admit(Io::tcp(io).at(place), tls, ends).await {
                // It fails only if the server has ended.
                let _ = admitted.send(io).await;
            }
        }));
        if let Some(displaced) = pending.add(Some(peer.ip()), handshake) {
            displaced.abort();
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
