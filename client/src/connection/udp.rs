//! A UDP socket with its RTMFP endpoint.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket as StdSocket};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Instant;

use rtmfp::crypto::identity::Identity;
use rtmfp::crypto::keying::Policy;
use rtmfp::crypto::{Entropy, Group, KeyPair};
use rtmfp::endpoint::{Config, Endpoint, Event, Output};
use rtmfp::limits::STARTUP_DATAGRAM_MAX;
use rtmfp::startup::Cookies;
use tokio::io::ReadBuf;
use tokio::net::UdpSocket;
use tokio::time::Sleep;

use crate::limits::FLOW_QUEUE;

/// The keys by which peers know a client, in sessions by RTMFP.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PeerKeys {
    /// Of 2048 bits, and packets with authentication codes. Clients of other vendors cannot connect directly.
    #[default]
    Strong,
    /// What clients of other vendors accept, such as Flash Player and librtmfp: of 1024 bits, and packets without
    /// authentication codes. This holds for the session with the server, too.
    Old,
}

/// Settings of connections by RTMFP. Keys are enough: `PeerKeys::Old.into()`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UdpOptions {
    /// By which peers know this client.
    pub keys: PeerKeys,
    /// The UDP port on this machine, for firewalls that let in only some. With 0, the system chooses one for each connection.
    pub port: u16,
    /// The address of the only network interface that is used for IP multicast; `None` uses all.
    pub multicast_interface: Option<std::net::IpAddr>,
}

impl From<PeerKeys> for UdpOptions {
    fn from(keys: PeerKeys) -> Self {
        Self {
            keys,
            ..Self::default()
        }
    }
}

impl UdpOptions {
    /// Sets the port.
    #[must_use]
    pub const fn with_port(mut self, port: u16) -> Self {
        self.port = port;
        self
    }
}

/// A UDP socket with its RTMFP endpoint.
pub(crate) struct UdpEndpoint {
    io: UdpSocket,
    port: u16,
    /// An IPv6 socket, which also carries IPv4.
    is_ipv6: bool,
    pub(crate) endpoint: Endpoint,
    buffer: Box<[u8]>,
    /// A datagram in `buffer` for which the socket had no input.
    stuck: Option<(SocketAddr, usize)>,
    input: Box<[u8]>,
    timer: Pin<Box<Sleep>>,
    due: Option<Instant>,
    /// When the owner wants to be woken.
    pub(crate) alarm: Option<Instant>,
}

/// Supported key agreements. The certificate contains the keys, so that our ID cannot be
/// impersonated; each connection has new ones.
const GROUPS: &[Group] = &[Group::Modp2048, Group::Modp1024];

/// All that Flash Player and librtmfp accept of a peer.
const OLD_GROUPS: &[Group] = &[Group::Modp1024];

/// Random bytes from the operating system.
struct OsRandom;

impl Entropy for OsRandom {
    fn fill(&mut self, out: &mut [u8]) {
        if aws_lc_rs::rand::fill(out).is_err() {
            // Without randomness the keys could be guessed.
            std::process::abort();
        }
    }
}

/// Random bytes from the operating system, for keys, salts and names.
#[must_use]
pub fn random_bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    OsRandom.fill(&mut bytes);
    bytes
}

impl UdpEndpoint {
    /// Opens a socket and creates an identity for this connection alone (RFC 7425 §5.3).
    ///
    /// # Errors
    /// The socket or the identity cannot be created.
    pub(crate) fn new(sessions_max: usize, own: UdpOptions) -> io::Result<Self> {
        let port = own.port;
        let (socket, is_ipv6) = match StdSocket::bind((Ipv6Addr::UNSPECIFIED, port)) {
            Ok(socket) => (socket, true),
            Err(_) => {
                let socket = StdSocket::bind((Ipv4Addr::UNSPECIFIED, port));
                let socket = socket.map_err(|error| {
                    io::Error::new(error.kind(), format!("UDP port {port} here: {error}"))
                })?;
                (socket, false)
            }
        };
        socket.set_nonblocking(true)?;
        let io = UdpSocket::from_std(socket)?;
        let mut random = OsRandom;
        let groups = match own.keys {
            PeerKeys::Strong => GROUPS,
            PeerKeys::Old => OLD_GROUPS,
        };
        let pairs: Result<_, _> = groups
            .iter()
            .map(|group| KeyPair::generate(*group, &mut random))
            .collect();
        let identity = pairs
            .and_then(|pairs| Identity::with_static_keys(pairs, false, None))
            .map_err(io::Error::other)?;
        let mut secret = [0; 32];
        random.fill(&mut secret);
        let now = Instant::now();
        let mut config = Config::new(identity);
        config.session.queue_max = FLOW_QUEUE;
        config.sessions_max = sessions_max;
        if own.keys == PeerKeys::Old {
            config.begin = (Group::Modp1024, Policy::MIRROR);
        }
        let endpoint = Endpoint::new(config, Cookies::new(secret, now), Box::new(random), now);
        Ok(Self {
            port: io.local_addr()?.port(),
            io,
            is_ipv6,
            endpoint,
            buffer: vec![0; STARTUP_DATAGRAM_MAX].into_boxed_slice(),
            stuck: None,
            input: vec![0; STARTUP_DATAGRAM_MAX].into_boxed_slice(),
            timer: Box::pin(tokio::time::sleep_until(now.into())),
            due: None,
            alarm: None,
        })
    }

    /// The local port.
    pub(crate) const fn port(&self) -> u16 {
        self.port
    }

    /// Sends datagrams until the next event. `None` if there is none, or if the socket is full.
    /// `sent` sees every datagram.
    pub(crate) fn poll_event(
        &mut self,
        cx: &mut Context<'_>,
        mut sent: impl FnMut(SocketAddr, &[u8]),
    ) -> Option<Event> {
        loop {
            if let Some((to, len)) = self.stuck {
                let datagram = &self.buffer[..len];
                match self.io.poll_send_to(cx, datagram, self.mapped(to)) {
                    Poll::Pending => {
                        // The socket wakes the task. Nothing else can be sent before.
                        self.due = None;
                        return None;
                    }
                    // On an error the datagram counts as lost.
                    Poll::Ready(_) => sent(to, datagram),
                }
                self.stuck = None;
            }
            match self.endpoint.poll_output(Instant::now(), &mut self.buffer) {
                Output::Transmit { to, len } => self.stuck = Some((to, len)),
                Output::Event(event) => return Some(event),
                Output::Timeout(due) => {
                    self.due = due;
                    return None;
                }
            }
        }
    }

    /// Receives one datagram. Ready after one, or when [`Self::poll_event`] is due.
    pub(crate) fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<Wakeup> {
        let mut input = ReadBuf::new(&mut self.input);
        match self.io.poll_recv_from(cx, &mut input) {
            Poll::Ready(Ok(from)) => {
                let from = SocketAddr::new(from.ip().to_canonical(), from.port());
                let datagram = input.filled_mut();
                self.endpoint
                    .handle_datagram(from, datagram, Instant::now());
                return Poll::Ready(Wakeup::Datagram);
            }
            // An ICMP error for an earlier datagram, which counts as lost.
            Poll::Ready(Err(_)) => return Poll::Ready(Wakeup::Time),
            Poll::Pending => {}
        }
        let Some(due) = self.due.into_iter().chain(self.alarm).min() else {
            return Poll::Pending;
        };
        if self.timer.deadline() != due.into() {
            self.timer.as_mut().reset(due.into());
        }
        std::task::ready!(self.timer.as_mut().poll(cx));
        Poll::Ready(Wakeup::Time)
    }

    /// Sends what the socket takes at once, and drops the rest.
    pub(crate) fn flush_now(&mut self) {
        let now = Instant::now();
        loop {
            match self.endpoint.poll_output(now, &mut self.buffer) {
                Output::Transmit { to, len } => {
                    let _ = self.io.try_send_to(&self.buffer[..len], self.mapped(to));
                }
                Output::Event(_) => {}
                Output::Timeout(_) => return,
            }
        }
    }

    fn mapped(&self, to: SocketAddr) -> SocketAddr {
        match to.ip() {
            IpAddr::V4(ip) if self.is_ipv6 => {
                SocketAddr::new(ip.to_ipv6_mapped().into(), to.port())
            }
            IpAddr::V4(_) | IpAddr::V6(_) => to,
        }
    }
}

/// Why [`UdpEndpoint::poll_receive`] returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wakeup {
    Datagram,
    Time,
}

/// The local address of datagrams to `server`, for peers. `None` if others cannot use it (RFC 7425
/// §5.3.3).
pub(crate) fn interface_to(server: SocketAddr) -> Option<IpAddr> {
    let any: SocketAddr = match server {
        SocketAddr::V4(_) => ([0, 0, 0, 0], 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let socket = StdSocket::bind(any).ok()?;
    // This sends nothing.
    socket.connect(server).ok()?;
    let ip = socket.local_addr().ok()?.ip();
    let link_local = match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    (!ip.is_loopback() && !ip.is_unspecified() && !link_local).then_some(ip)
}
