//! The sockets for clients.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use node::tls::{Identity, Issued};
use tokio::net::{TcpListener, TcpSocket};
use tokio_rustls::TlsAcceptor;
use tracing::warn;

use super::BuildError;
use edge_config::Config;
use edge_config::limits::ACCEPT_QUEUE;
use edge_transport::udp::Port;

/// How often certificate files are checked for changes.
const CERTIFICATE_CHECK: Duration = Duration::from_secs(5);

/// Bound sockets and their addresses.
pub(super) struct Sockets {
    pub(super) rtmp: (TcpListener, SocketAddr),
    pub(super) rtmps: Option<(TcpListener, SocketAddr, TlsAcceptor)>,
    /// The certificate for RTMPS, unless the configuration has a domain.
    pub(super) identity: Option<Arc<Identity>>,
    /// The certificate of the domain.
    pub(super) issued: Option<Arc<Issued>>,
    pub(super) udp: Udp,
}

/// The sockets for RTMFP, SRT and WebRTC.
#[derive(Default)]
pub(super) struct Udp {
    /// The ports of each shard.
    pub(super) ports: Vec<Vec<Port>>,
    pub(super) rtmfp: Option<SocketAddr>,
    pub(super) srt: Option<SocketAddr>,
    pub(super) webrtc: Option<SocketAddr>,
}

impl Sockets {
    pub(super) fn bind(config: &Config) -> Result<Self, BuildError> {
        let listen =
            |what, addr| bind(addr).map_err(|source| BuildError::Listen { what, addr, source });
        let rtmp = listen("rtmp", config.listen.rtmp)?;
        let issued = config.domain.as_ref().map(|_| Arc::<Issued>::default());
        let has_identity = config.listen.rtmps.is_some() && issued.is_none();
        let identity = has_identity.then(|| identity(config));
        let identity = identity.transpose().map_err(BuildError::Tls)?;
        let acceptor = match &issued {
            Some(issued) => Some(node::tls::acceptor(issued, alpn(config))),
            None => identity
                .as_ref()
                .map(|it| node::tls::acceptor(it, alpn(config))),
        };
        let rtmps = match config.listen.rtmps.zip(acceptor) {
            None => None,
            Some((addr, acceptor)) => {
                let acceptor = acceptor.map_err(BuildError::Tls)?;
                let (listener, addr) = listen("rtmps", addr)?;
                Some((listener, addr, acceptor))
            }
        };
        Ok(Self {
            rtmp,
            rtmps,
            identity,
            issued,
            udp: Udp::bind(config)?,
        })
    }
}

impl Udp {
    fn bind(config: &Config) -> Result<Self, BuildError> {
        let listen = &config.listen;
        let rtmfp = config
            .rtmfp
            .enabled
            .then(|| listen.rtmfp.unwrap_or(listen.rtmp));
        let srt = config
            .srt
            .enabled
            .then(|| listen.srt.unwrap_or(listen.rtmp));
        // Without `listen.srt`, SRT follows an address of RTMFP that differs from RTMP's only in its host.
        let is_shared = rtmfp.zip(srt).is_some_and(|(rtmfp, srt)| {
            rtmfp == srt || listen.srt.is_none() && rtmfp.port() == srt.port()
        });
        let mut udp = Self::default();
        udp.ports.resize_with(config.shard_count(), Vec::new);
        if let Some(addr) = rtmfp {
            let port = |socket| Port {
                socket,
                has_rtmfp: true,
                has_srt: is_shared,
                has_webrtc: false,
            };
            udp.rtmfp = Some(udp.add("rtmfp", addr, port)?);
            udp.srt = udp.rtmfp.filter(|_| is_shared);
        }
        if let Some(addr) = srt.filter(|_| !is_shared) {
            let port = |socket| Port {
                socket,
                has_rtmfp: false,
                has_srt: true,
                has_webrtc: false,
            };
            match udp.add("srt", addr, port) {
                Ok(addr) => udp.srt = Some(addr),
                // RTMFP may be turned off because another program has this port.
                Err(error) if listen.srt.is_none() => {
                    let error = node::failure::chain(&error);
                    warn!(
                        error,
                        "SRT is not served: set listen.srt to a free port, or srt.enabled = false"
                    );
                }
                Err(error) => return Err(error),
            }
        }
        if config.webrtc.enabled && config.http.streams != Some(false) {
            let bound = [(rtmfp, udp.rtmfp), (srt, udp.srt)];
            let wanted = listen.webrtc.unwrap_or(listen.rtmp);
            let is_same = |it: SocketAddr| {
                it == wanted || listen.webrtc.is_none() && it.port() == wanted.port()
            };
            let shared = bound
                .into_iter()
                .find_map(|(asked, bound)| bound.filter(|_| asked.is_some_and(is_same)));
            match udp.add_webrtc(wanted, shared) {
                Ok(addr) => udp.webrtc = Some(addr),
                Err(error) if listen.webrtc.is_none() => {
                    let error = node::failure::chain(&error);
                    warn!(
                        error,
                        "WebRTC is not served: set listen.webrtc to a free port, or webrtc.enabled = false"
                    );
                }
                Err(error) => return Err(error),
            }
        }
        Ok(udp)
    }

    /// Serves WebRTC at the sockets that are bound to `shared`, or else at new ones.
    fn add_webrtc(
        &mut self,
        addr: SocketAddr,
        shared: Option<SocketAddr>,
    ) -> Result<SocketAddr, BuildError> {
        let port = |socket| Port {
            socket,
            has_rtmfp: false,
            has_srt: false,
            has_webrtc: true,
        };
        let Some(shared) = shared else {
            return self.add("webrtc", addr, port);
        };
        for port in self.ports.iter_mut().flatten() {
            port.has_webrtc = port.socket.local_addr().is_ok_and(|it| it == shared);
        }
        Ok(shared)
    }

    /// Gives each shard a socket at this address. Returns the address with its port.
    fn add(
        &mut self,
        what: &'static str,
        addr: SocketAddr,
        port: impl Fn(UdpSocket) -> Port,
    ) -> Result<SocketAddr, BuildError> {
        let bound = bind_datagrams(addr, self.ports.len());
        let (sockets, addr) = bound.map_err(|source| BuildError::Listen { what, addr, source })?;
        for (ports, socket) in self.ports.iter_mut().zip(sockets) {
            ports.push(port(socket));
        }
        Ok(addr)
    }
}

fn bind(addr: SocketAddr) -> io::Result<(TcpListener, SocketAddr)> {
    let socket = if addr.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    // A restart must not wait until the old connections have left TIME_WAIT.
    socket.set_reuseaddr(true)?;
    socket.bind(addr)?;
    let listener = socket.listen(ACCEPT_QUEUE)?;
    let addr = listener.local_addr()?;
    Ok((listener, addr))
}

/// Several sockets at one address. The kernel distributes clients among them.
fn bind_datagrams(addr: SocketAddr, count: usize) -> io::Result<(Vec<UdpSocket>, SocketAddr)> {
    // Another process could share the port and take some of our clients. A socket that does not share it
    // finds out.
    let exclusive = UdpSocket::bind(addr)?;
    let addr = exclusive.local_addr()?;
    if count == 1 {
        return Ok((vec![exclusive], addr));
    }
    drop(exclusive);
    let bind = |_| -> io::Result<UdpSocket> {
        let domain = socket2::Domain::for_address(addr);
        let socket = socket2::Socket::new(domain, socket2::Type::DGRAM, None)?;
        socket.set_reuse_port(true)?;
        socket.bind(&addr.into())?;
        Ok(socket.into())
    };
    let sockets = (0..count).map(bind).collect::<io::Result<_>>()?;
    Ok((sockets, addr))
}

pub(super) fn identity(config: &Config) -> Result<Arc<Identity>, node::tls::Error> {
    let (Some(cert), Some(key)) = (config.tls.cert.clone(), config.tls.key.clone()) else {
        return Identity::for_development();
    };
    let identity = Identity::from_files(node::tls::Files { cert, key })?;
    identity.watch(CERTIFICATE_CHECK);
    Ok(identity)
}

/// The protocols that TLS clients may ask for. Only browsers do.
fn alpn(config: &Config) -> &'static [&'static [u8]] {
    if config.http.streams == Some(false) {
        &[]
    } else {
        &[b"h2", b"http/1.1"]
    }
}
