//! A connection by RTMFP: the session with the server and its flows.

use std::future::poll_fn;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use group::host::{Casting, Server};
use rtmfp::crypto::identity::Discriminator;
use rtmfp::endpoint::{Endpoint, Event, OpeningId, SessionId};
use rtmfp::session::Session;
use rtmfp::tc::flows::{self, Flows, Outcome};
use rtmfp::{session, tc};
use rtmp::Message;
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::time::timeout;

use super::ip_multicast::IpMulticast;
use super::pipe::{Moved, Reading};
use super::rejoin::ServerSearch;
use super::udp::{UdpEndpoint, Wakeup, interface_to};
use super::{EndReason, UdpOptions};
use crate::limits::{ASK_AFTER, CLOSE_PATIENCE, DATAGRAMS_IN_A_ROW, KEEPALIVE_MIN, SILENCE_MAX};
use crate::peers::{Peers, sessions_max};
use crate::{Error, Options, PeerId, Target};

/// The endpoint of a connection, with its session to the server and those to peers.
pub(crate) struct Datagrams {
    udp: UdpEndpoint,
    /// `None` without a server.
    server: Option<SessionId>,
    far_id: Option<PeerId>,
    flows: Flows,
    peers: Peers,
    ip_multicast: IpMulticast,
    end: Option<EndReason>,
    /// Other servers are configured.
    may_go: bool,
    /// The search for another server, while there is none.
    search: Option<ServerSearch>,
    /// The index of the server that the search found.
    found: Option<usize>,
}

impl Datagrams {
    /// Opens a session with the server, at any of its addresses.
    ///
    /// # Errors
    /// No answer within [`Options::handshake_timeout`], or closed ports at all addresses.
    pub(super) async fn open(
        target: &Target,
        addrs: &[SocketAddr],
        options: &Options,
        own: UdpOptions,
    ) -> Result<Self, Error> {
        let first = addrs.first().copied();
        let failed = |source| match first {
            Some(addr) => Error::Connect { addr, source },
            None => Error::Resolve {
                host: target.host.clone(),
                source: Some(source),
            },
        };
        let mut udp = UdpEndpoint::new(sessions_max(options.peers_max), own).map_err(failed)?;
        let url = Discriminator::server(target.tc_url().as_bytes());
        let opening = udp.endpoint.open(&url, addrs, Instant::now());
        let mut hello = Handshake {
            udp,
            opening,
            addrs,
            probes: Vec::new(),
        };
        let patience = options.handshake_timeout();
        let (server, far_id) = timeout(patience, poll_fn(|cx| hello.poll(cx)))
            .await
            .map_err(|_| Error::Timeout {
                step: "the RTMFP handshake",
                patience,
            })?
            .map_err(failed)?;
        let mut this = Self::new(hello.udp, options, own);
        (this.server, this.far_id) = (Some(server), Some(far_id));
        this.may_go = !options.others.is_empty();
        this.watch_server();
        Ok(this)
    }

    /// Without a server: peers are found by IP multicast.
    ///
    /// # Errors
    /// The socket cannot be opened.
    pub(super) fn without_server(options: &Options, own: UdpOptions) -> io::Result<Self> {
        let udp = UdpEndpoint::new(sessions_max(options.peers_max), own)?;
        Ok(Self::new(udp, options, own))
    }

    fn new(udp: UdpEndpoint, options: &Options, own: UdpOptions) -> Self {
        Self {
            udp,
            server: None,
            far_id: None,
            flows: Flows::client(),
            peers: Peers::new(options.peers_max, options.patience),
            ip_multicast: IpMulticast::new(own.multicast_interface),
            end: None,
            may_go: false,
            search: None,
            found: None,
        }
    }

    fn session_mut(&mut self) -> Option<&mut Session> {
        self.udp.endpoint.session_mut(self.server?)
    }

    fn session(&self) -> Option<&Session> {
        self.udp.endpoint.session(self.server?)
    }

    /// With other servers configured, a lost one must be noticed soon.
    fn watch_server(&mut self) {
        if self.may_go
            && let Some(session) = self.session_mut()
        {
            session.set_keepalive(ASK_AFTER);
            session.set_silence_max(SILENCE_MAX);
        }
    }

    /// Searches for another server. Sessions with peers continue.
    pub(super) fn search(&mut self, search: ServerSearch) {
        if let Some(session) = self.session_mut() {
            session.abort();
        }
        self.flows = Flows::client();
        let now = Instant::now();
        self.peers
            .groups
            .set_server(&mut self.udp.endpoint, None, now);
        self.end = None;
        self.found = None;
        self.search = Some(search);
    }

    /// Takes the index of the server that was found.
    pub(super) const fn take_found(&mut self) -> Option<usize> {
        self.found.take()
    }

    /// Returns whether the event opened a session with a server from the search.
    fn opened(&mut self, event: &Event) -> bool {
        let Event::Opened {
            session,
            opening,
            far,
            fingerprint,
        } = event
        else {
            return false;
        };
        let Some(mut search) = self.search.take() else {
            return false;
        };
        let Some(at) = search.found(*opening) else {
            self.search = Some(search);
            return false;
        };
        search.give_up(&mut self.udp.endpoint);
        self.server = Some(*session);
        self.far_id = Some(PeerId(*fingerprint));
        self.found = Some(at);
        self.watch_server();
        self.peers
            .ask_anew(&mut self.udp.endpoint, *far, Instant::now());
        true
    }

    /// Our addresses, for `setPeerInfo`.
    pub(super) fn reported(&self) -> Vec<String> {
        let ip = self
            .session()
            .and_then(|session| interface_to(session.far()));
        ip.map(|ip| SocketAddr::new(ip, self.udp.port()).to_string())
            .into_iter()
            .collect()
    }

    pub(super) fn poll_move(
        &mut self,
        cx: &mut Context<'_>,
        reading: Reading,
    ) -> Poll<Result<Moved, EndReason>> {
        let held = matches!(reading, Reading::Paused);
        if let Some(session) = server_of(&mut self.udp, self.server) {
            self.flows.hold(session, held);
        }
        self.peers.hold(&mut self.udp.endpoint, held);
        let (mut received, bytes_before) = (0, self.bytes_received());
        let events_before = self.peers.events();
        // Datagrams from peers do not prove that the server is alive.
        let moved = |it: &Self| {
            Poll::Ready(Ok(if it.bytes_received() > bytes_before {
                Moved::Read
            } else {
                Moved::Written
            }))
        };
        loop {
            let mut happened = false;
            while let Some(event) = self.udp.poll_event(cx, |_, _| {}) {
                happened |= self.act(event);
            }
            self.cast();
            if let Some(over) = &self.end {
                return Poll::Ready(Err(over.clone()));
            }
            let now = Instant::now();
            if let Some(search) = &mut self.search {
                if search.poll(cx, &mut self.udp.endpoint, now) {
                    continue;
                }
                if search.is_late(now) && !self.peers.is_with_any() {
                    let text = "no other server answers".to_owned();
                    self.end = Some(EndReason::Io(io::ErrorKind::TimedOut, text));
                    continue;
                }
            }
            let due = self.peers.deadline();
            if due.is_some_and(|at| at <= now) {
                self.peers.handle_timeout(&mut self.udp.endpoint, now);
                continue;
            }
            let next = self.search.as_ref().map(|search| search.deadline(now));
            let next = next.into_iter().chain(self.ip_multicast.deadline());
            self.udp.alarm = due.into_iter().chain(next).min();
            happened |= self.peers.events() > events_before;
            if happened || received >= DATAGRAMS_IN_A_ROW {
                return moved(self);
            }
            match self.udp.poll_receive(cx) {
                Poll::Ready(Wakeup::Datagram) => received += 1,
                Poll::Ready(Wakeup::Time) => {}
                Poll::Pending if !held && self.receive_cast(cx) => received += 1,
                // Acknowledgements may have made room to send.
                Poll::Pending if received > 0 => return moved(self),
                Poll::Pending => return Poll::Pending,
            }
        }
    }

    pub(super) fn poll_message(&mut self) -> Option<Message> {
        let message = self.flows.poll_message()?;
        if let Some((server, peer)) = tc::read_keepalive(&message) {
            self.peers.set_keepalive(Duration::from_millis(peer.into()));
            if !self.may_go
                && let Some(session) = self.session_mut()
            {
                session.set_keepalive(Duration::from_millis(server.into()).max(KEEPALIVE_MIN));
            }
        }
        Some(message)
    }

    pub(super) fn write_message(&mut self, message: &Message) {
        if let Some(session) = server_of(&mut self.udp, self.server) {
            self.flows.write(session, message, Instant::now());
        }
    }

    pub(super) fn unsent(&self) -> usize {
        self.session()
            .map_or(0, |session| self.flows.unsent(session))
    }

    pub(super) fn bytes_received(&self) -> u64 {
        self.session()
            .map_or(0, |session| session.stats().bytes_received)
    }

    /// Closes the flows after their queued messages, then the session (RFC 7425 §5.3.6).
    pub(super) async fn finish(&mut self) {
        let Some(server) = self.server.filter(|_| self.search.is_none()) else {
            return;
        };
        if let Some(session) = self.udp.endpoint.session_mut(server) {
            self.flows.finish(session, Instant::now());
        }
        let finished = poll_fn(|cx| {
            while self.end.is_none() && !self.flows.is_finished() {
                if ready!(self.poll_move(cx, Reading::Wanted)).is_err() {
                    break;
                }
            }
            Poll::Ready(())
        });
        // The wait for an unresponsive server is limited.
        let _ = timeout(CLOSE_PATIENCE, finished).await;
        let udp = &mut self.udp;
        match udp.endpoint.session_mut(server) {
            Some(session) if session.is_open() => session.close(Instant::now()),
            Some(_) | None => return,
        }
        let closed = poll_fn(|cx| {
            loop {
                while udp.poll_event(cx, |_, _| {}).is_some() {}
                if udp.endpoint.session(server).is_none() {
                    return Poll::Ready(());
                }
                ready!(udp.poll_receive(cx));
            }
        });
        let _ = timeout(CLOSE_PATIENCE, closed).await;
    }

    /// Our peer ID.
    pub(super) fn near_id(&self) -> PeerId {
        PeerId(*self.udp.endpoint.identity().fingerprint())
    }

    /// The server's peer ID.
    pub(super) const fn far_id(&self) -> Option<PeerId> {
        self.far_id
    }

    /// Calls `act` with the peers and the server's address.
    pub(super) fn with_peers<T>(
        &mut self,
        act: impl FnOnce(&mut Peers, &mut Endpoint, &[SocketAddr]) -> T,
    ) -> T {
        let server = self.session().filter(|_| self.search.is_none());
        let server: Vec<_> = server.map(Session::far).into_iter().collect();
        let done = act(&mut self.peers, &mut self.udp.endpoint, &server);
        self.cast();
        done
    }

    /// Does what groups want of the sockets for IP multicast.
    fn cast(&mut self) {
        let now = Instant::now();
        let port = self.udp.port();
        let endpoint = &mut self.udp.endpoint;
        for (of, ground) in self.ip_multicast.check_networks(port, now) {
            self.peers.groups.handle_ground(endpoint, of, ground, now);
        }
        while let Some(casting) = self.peers.groups.poll_casting() {
            match casting {
                Casting::Open { of, addresses } => {
                    let ground = self.ip_multicast.open(of, addresses, port, now);
                    self.peers.groups.handle_ground(endpoint, of, ground, now);
                }
                Casting::Send {
                    of,
                    datagram,
                    reach,
                } => self.ip_multicast.send(of, &datagram, reach),
                Casting::Close(of) => self.ip_multicast.close(of),
            }
        }
    }

    /// Receives a datagram by IP multicast. Returns whether there was one.
    fn receive_cast(&mut self, cx: &mut Context<'_>) -> bool {
        let Poll::Ready(received) = self.ip_multicast.poll_receive(cx) else {
            return false;
        };
        self.peers.groups.handle_cast(
            &mut self.udp.endpoint,
            (received.of, &received.via),
            received.from,
            self.ip_multicast.datagram(&received),
            Instant::now(),
        );
        true
    }

    /// Returns whether the event concerned the server.
    fn act(&mut self, event: Event) -> bool {
        if self.opened(&event) {
            return true;
        }
        match event {
            Event::Session { session, event } if Some(session) == self.server => {
                self.server_event(event);
                true
            }
            other @ (Event::Session { .. }
            | Event::Opened { .. }
            | Event::OpenFailed { .. }
            | Event::Introduce { .. }) => {
                let now = Instant::now();
                self.peers.handle_event(&mut self.udp.endpoint, other, now);
                false
            }
        }
    }

    fn server_event(&mut self, event: session::Event) {
        let now = Instant::now();
        let endpoint = &mut self.udp.endpoint;
        if self.peers.groups.handle_server_event(endpoint, &event, now) {
            return;
        }
        let Some((server, session)) = self
            .server
            .and_then(|server| Some((server, endpoint.session_mut(server)?)))
        else {
            return;
        };
        let told = self.flows.handle_event(session, event, now);
        // The server's first flow brings the answer to `connect`.
        let (session, address) = (server, session.far());
        let server = self.flows.control().map(|control| Server {
            session,
            control,
            address,
        });
        self.peers.groups.set_server(endpoint, server, now);
        if let Outcome::Over(over) = told {
            let silent = |text: &str| EndReason::Io(io::ErrorKind::TimedOut, text.to_owned());
            self.end.get_or_insert(match over {
                flows::Over::Here | flows::Over::There | flows::Over::Rejected => {
                    EndReason::Disconnected
                }
                flows::Over::Silent => silent("the server does not respond"),
                flows::Over::Unacknowledged => silent("the server acknowledges nothing"),
            });
        }
    }
}

/// The session with the server, borrowed from the endpoint alone.
fn server_of(udp: &mut UdpEndpoint, server: Option<SessionId>) -> Option<&mut Session> {
    udp.endpoint.session_mut(server?)
}

impl Drop for Datagrams {
    /// Tells the server and peers that the sessions have ended.
    fn drop(&mut self) {
        self.udp.endpoint.abort_all();
        self.udp.flush_now();
    }
}

/// An attempt to open a session.
struct Handshake<'a> {
    udp: UdpEndpoint,
    opening: OpeningId,
    addrs: &'a [SocketAddr],
    /// One connected socket per address that repeats the hello. Only connected sockets receive the
    /// ICMP error of a closed port.
    probes: Vec<(SocketAddr, Option<Probe>)>,
}

impl Handshake<'_> {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<(SessionId, PeerId)>> {
        loop {
            let (addrs, probes) = (self.addrs, &mut self.probes);
            let sent = |to: SocketAddr, hello: &[u8]| {
                if addrs.contains(&to) && !probes.iter().any(|(at, _)| *at == to) {
                    probes.push((to, probe(to, hello).ok()));
                }
            };
            match self.udp.poll_event(cx, sent) {
                Some(Event::Opened {
                    session,
                    opening,
                    fingerprint,
                    ..
                }) if opening == Some(self.opening) => {
                    return Poll::Ready(Ok((session, PeerId(fingerprint))));
                }
                Some(Event::OpenFailed { opening }) if opening == self.opening => {
                    return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
                }
                Some(_) => continue,
                None => {}
            }
            if self.is_refused(cx) {
                return Poll::Ready(Err(io::ErrorKind::ConnectionRefused.into()));
            }
            ready!(self.udp.poll_receive(cx));
        }
    }

    /// Whether the port is closed at all addresses.
    fn is_refused(&mut self, cx: &mut Context<'_>) -> bool {
        for (_, probe) in &mut self.probes {
            if let Some(refused) = probe
                && refused.as_mut().poll(cx).is_ready()
            {
                *probe = None;
            }
        }
        self.probes.len() >= self.addrs.len() && self.probes.iter().all(|(_, it)| it.is_none())
    }
}

/// Completes when the port turns out to be closed.
type Probe = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Repeats the hello from a connected socket and waits for an ICMP error.
fn probe(to: SocketAddr, hello: &[u8]) -> io::Result<Probe> {
    let any: SocketAddr = match to {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let socket = std::net::UdpSocket::bind(any)?;
    socket.set_nonblocking(true)?;
    socket.connect(to)?;
    socket.send(hello)?;
    let socket = UdpSocket::from_std(socket)?;
    Ok(Box::pin(async move {
        // An ICMP error does not make the socket readable. Answers are ignored here.
        while socket.ready(Interest::ERROR).await.is_ok() {
            let error = socket.try_io(Interest::ERROR, || {
                let error = socket.take_error()?;
                error.ok_or_else(|| io::ErrorKind::WouldBlock.into())
            });
            if error.is_ok_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) {
                return;
            }
        }
    }))
}
