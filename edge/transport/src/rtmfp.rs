//! RTMFP: one endpoint per shard, and the flows of its clients.
//!
//! ```text
//!  socket ─▶ endpoint ─▶ session events ─▶ flows ─▶ client (as for RTMP)
//!         ◀─ datagrams ◀──────────────────  flows ◀─ client
//! ```
//!
//! A session's number contains its shard. If the address of a client changes, its datagrams may arrive at
//! the UDP port of another shard, which forwards them.

mod flows;
mod groups;

use std::cell::{Cell, RefCell, RefMut};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use access::Peer;
use group::GroupId;
use node::budget::{Budget, Payer};
use rtmfp::crypto::identity::{Discriminator, Fingerprint, Identity};
use rtmfp::crypto::{Entropy as _, Group};
use rtmfp::endpoint::{self, Endpoint, Event, Output, SessionId};
use rtmfp::flow::ReceiveId;
use rtmfp::packet::session_of;
use rtmfp::session::{self, Session};
use rtmfp::startup::Cookies;
use tokio::sync::Notify;
use tracing::debug;

pub use self::flows::{FlowEvent, Flows};
use self::groups::Answers;
use crate::Admitted;
use crate::datagrams::{Path, Socket};
use crate::permits::Permits;
use edge_cluster::peers::{self, Hello, Introduce, Membership, PeerLocation, ToPeers};
use edge_config::Config;
use edge_config::limits::{FLOW_QUEUE, FORWARDED_DATAGRAMS_MAX};
use edge_config::prices;
use edge_observe::metrics::{EdgeMetrics, Handshakes, Protocol, ShardMetrics};
use edge_observe::trace::RequestTrace;
use edge_runtime::ids::next_seed;
use edge_runtime::mailbox::Shards;
use edge_runtime::random::SystemRandom;
use node::clock::sleep_until;

/// What the listeners of an edge share.
#[derive(Clone)]
pub struct Shared {
    identity: Identity,
    /// Key of the cookies.
    secret: [u8; 32],
    /// Seed of the sessions.
    seed: u64,
    begin: Instant,
    sessions_max: usize,
    /// `rtmfp.late_after`.
    late_after: Duration,
    permits: Permits,
    budget: Budget,
    metrics: EdgeMetrics,
    peers: peers::Handle,
    forwarding: Arc<Forwarding>,
}

impl Shared {
    /// Makes a new identity for this run.
    ///
    /// # Errors
    /// The keys cannot be made.
    pub fn new(
        seed: u64,
        config: &Config,
        permits: Permits,
        budget: Budget,
        metrics: EdgeMetrics,
        peers: peers::Handle,
        forwarding: Forwarding,
    ) -> Result<Self, rtmfp::Error> {
        let mut random = SystemRandom;
        let identity = Identity::ephemeral(GROUPS, true, None, &mut random)?;
        let mut secret = [0; 32];
        random.fill(&mut secret);
        Ok(Self {
            identity,
            secret,
            seed,
            begin: Instant::now(),
            sessions_max: (config.limits.connections).saturating_add(config.limits.encoder_reserve),
            late_after: config.rtmfp.late_after,
            permits,
            budget,
            metrics,
            peers,
            forwarding: Arc::new(forwarding),
        })
    }
}

/// The key agreements that clients may choose from. Each session has new keys, for forward secrecy.
const GROUPS: &[Group] = &[Group::Modp2048, Group::Modp1024];

/// A datagram that arrived at another shard than its session's.
pub struct ForwardedDatagram {
    from: SocketAddr,
    bytes: Vec<u8>,
}

/// Forwards datagrams between shards.
pub struct Forwarding {
    shards: Shards<ForwardedDatagram>,
    /// Datagrams in the inbox of each shard.
    queued: Vec<AtomicUsize>,
}

impl Forwarding {
    pub fn new(shards: Shards<ForwardedDatagram>, count: usize) -> Self {
        let queued = (0..count).map(|_| AtomicUsize::new(0)).collect();
        Self { shards, queued }
    }

    /// Only the first datagrams after a change of address need this, so more are dropped: a flood must not
    /// fill the inbox.
    fn forward(&self, shard: usize, from: SocketAddr, datagram: &[u8]) {
        if let Some(queued) = self.queued.get(shard)
            && queued.load(Ordering::Relaxed) < FORWARDED_DATAGRAMS_MAX
        {
            queued.fetch_add(1, Ordering::Relaxed);
            let bytes = datagram.to_vec();
            self.shards.send(shard, ForwardedDatagram { from, bytes });
        }
    }

    fn received(&self, shard: usize) {
        if let Some(queued) = self.queued.get(shard) {
            queued.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// A client with a new session.
pub struct NewClient {
    /// Its flows.
    pub flows: Flows,
    /// Its address.
    pub peer: SocketAddr,
    /// Returned when it disconnects.
    pub admitted: Admitted,
    /// Seed of its RTMP session.
    pub seed: u64,
}

/// The clients of a listener.
pub trait Clients {
    /// Whether new clients are accepted.
    fn is_accepting(&self) -> bool;

    /// Takes over a new client.
    fn accept(self: &Rc<Self>, client: NewClient);

    /// Passes an event to the client with this session.
    fn handle_event(&self, session: SessionId, event: session::Event);
}

/// Accepts RTMFP clients at one shard.
#[derive(derive_more::Debug)]
#[debug("Listener")]
pub struct Listener {
    shard: usize,
    /// The peer ID of this edge.
    id: Fingerprint,
    endpoint: RefCell<Endpoint>,
    /// Wakes the listener's task: there may be something to send.
    wake: Notify,
    expects_more: Cell<bool>,
    seed: Cell<u64>,
    /// Sessions accepted and refused.
    sessions: Cell<(u64, u64)>,
    /// `rtmfp.late_after`.
    late_after: Duration,
    permits: Permits,
    budget: Budget,
    edge_metrics: EdgeMetrics,
    metrics: Rc<ShardMetrics>,
    peers: peers::Handle,
    /// To members of groups.
    answers: RefCell<Answers>,
    forwarding: Arc<Forwarding>,
}

impl Listener {
    /// The listener of one shard of `count`.
    pub fn new(shared: Shared, shard: usize, count: usize, metrics: Rc<ShardMetrics>) -> Self {
        let number = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
        let (index, count) = (number(shard), number(count));
        let id = *shared.identity.fingerprint();
        let mut config = endpoint::Config::new(shared.identity);
        config.session.queue_max = FLOW_QUEUE;
        config.sessions_max = shared.sessions_max;
        config.numbers = endpoint::Numbers { index, count };
        let cookies = Cookies::new(shared.secret, shared.begin);
        let random = Box::new(SystemRandom);
        Self {
            shard,
            id,
            endpoint: RefCell::new(Endpoint::new(config, cookies, random, shared.begin)),
            wake: Notify::new(),
            expects_more: Cell::default(),
            seed: Cell::new(shared.seed ^ u64::from(index) << 32),
            sessions: Cell::default(),
            late_after: shared.late_after,
            permits: shared.permits,
            budget: shared.budget,
            edge_metrics: shared.metrics,
            metrics,
            peers: shared.peers,
            answers: RefCell::default(),
            forwarding: shared.forwarding,
        }
    }

    /// Resolves when [`Self::drain`] may find something to do. `due` is what that has returned.
    pub(super) async fn until_work(&self, due: Option<Instant>) {
        tokio::select! {
            () = self.wake.notified() => {}
            () = sleep_until(due) => {}
        }
    }

    /// Whether the last datagram was a part of a message, and others are missing.
    pub(super) const fn expects_more(&self) -> bool {
        self.expects_more.get()
    }

    /// Handles a datagram. Returns whether [`Self::drain`] must follow before the next one.
    pub(super) fn handle_datagram(&self, path: Path, datagram: &mut [u8]) -> bool {
        let Path {
            far: from,
            near: local,
        } = path;
        self.metrics.received(Protocol::Rtmfp, datagram.len());
        let mut endpoint = self.endpoint.borrow_mut();
        if let Some(other) = endpoint.other_index(datagram) {
            self.forwarding.forward(other as usize, from, datagram);
            return false;
        }
        let session = session_of(datagram).map(SessionId);
        let now = Instant::now();
        endpoint.handle_datagram_at(from, local, datagram, now);
        let Some(session) = session else { return false };
        let is_partial = |it: &Session| it.buffered() > 0;
        self.expects_more
            .set(endpoint.session(session).is_some_and(is_partial));
        endpoint.acknowledge(session, now)
    }

    /// Handles a datagram that another shard forwards.
    pub fn handle_forwarded(&self, datagram: ForwardedDatagram) {
        self.forwarding.received(self.shard);
        let ForwardedDatagram { from, mut bytes } = datagram;
        let now = Instant::now();
        self.endpoint
            .borrow_mut()
            .handle_datagram(from, &mut bytes, now);
        self.wake.notify_one();
    }

    /// Sends what is ready, and handles events. Returns when to call it again.
    pub(super) async fn drain(
        self: &Rc<Self>,
        socket: &Socket,
        batch: &mut [u8],
        clients: &Rc<impl Clients>,
    ) -> Option<Instant> {
        let max = socket.batch_max();
        loop {
            let polled = self
                .endpoint
                .borrow_mut()
                .poll_batch(Instant::now(), batch, max);
            match polled.output {
                Output::Transmit { to, len } => {
                    self.metrics.sent(Protocol::Rtmfp, len);
                    let path = Path {
                        far: to,
                        near: polled.near,
                    };
                    socket.send(path, &batch[..len], polled.segment).await;
                }
                Output::Event(event) => self.handle_event(event, clients),
                Output::Timeout(due) => return due,
            }
        }
    }

    fn handle_event(self: &Rc<Self>, event: Event, clients: &Rc<impl Clients>) {
        match event {
            Event::Opened {
                session,
                far,
                fingerprint,
                ..
            } => self.handle_opened(session, (far, fingerprint), clients),
            Event::Session { session, event } => {
                if let session::Event::Moved { to, .. } = event {
                    let location = self.location(session);
                    self.peers.send(ToPeers::Moved { location, to });
                }
                clients.handle_event(session, event);
            }
            Event::Introduce {
                target,
                from,
                tag,
                room,
                ..
            } => {
                self.peers.send(ToPeers::Hello(Hello {
                    shard: self.shard,
                    target,
                    from,
                    tag,
                    room,
                }));
            }
            // Edges open no sessions.
            Event::OpenFailed { .. } => {}
        }
    }

    fn handle_opened(
        self: &Rc<Self>,
        session: SessionId,
        (peer, id): (SocketAddr, Fingerprint),
        clients: &Rc<impl Clients>,
    ) {
        let (accepted, refused) = self.sessions.get();
        let account = self.budget.account(Payer::viewer(peer.ip()));
        let admit = |permit| Admitted::new(permit, account, prices::ENCRYPTED_CONNECTION);
        let admitted = match self.permits.take_undecided(peer.ip()).and_then(admit) {
            Ok(admitted) if clients.is_accepting() => admitted,
            other => {
                self.sessions.set((accepted, refused + 1));
                let limit = other.err();
                if let Some(limit) = limit {
                    self.edge_metrics.refused(limit);
                    RequestTrace::turn_away(Peer::direct(peer), "rtmfp", limit.into());
                }
                debug!(%peer, ?limit, "session refused");
                if let Some(mut session) = self.session(session) {
                    session.close(Instant::now());
                }
                return;
            }
        };
        self.sessions.set((accepted + 1, refused));
        let seed = next_seed(self.seed.get());
        self.seed.set(seed);
        clients.accept(NewClient {
            flows: Flows::new(self.clone(), session, id),
            peer,
            admitted,
            seed,
        });
    }

    /// Sends an introduction to an initiator or a peer.
    pub fn introduce(&self, introduction: Introduce) {
        let mut endpoint = self.endpoint.borrow_mut();
        match introduction {
            Introduce::Redirect { hello, addresses } => {
                let Hello {
                    from, tag, room, ..
                } = hello;
                endpoint.redirect(from, &tag, &addresses, room, Instant::now());
            }
            Introduce::Forward {
                session,
                target,
                from,
                tag,
            } => {
                let target = Discriminator::canonical(&target);
                for address in from {
                    endpoint.forward(session, &target, address, &tag);
                }
            }
            Introduce::Neighbour {
                session,
                flow,
                peer,
            } => {
                let mut answers = self.answers.borrow_mut();
                answers.tell(&mut endpoint, (session, flow), &peer, Instant::now());
            }
            Introduce::RefuseMember { session, flow } => {
                if let Some(session) = endpoint.session_mut(session) {
                    session.reject(flow, 0);
                }
            }
        }
        self.wake.notify_one();
    }

    /// A client joins a group by a flow.
    fn join(&self, session: SessionId, flow: ReceiveId, id: Fingerprint, group: GroupId) {
        self.answers.borrow_mut().open(session, flow);
        let location = self.location(session);
        let at = Membership { location, flow };
        self.peers.send(ToPeers::Joined { at, id, group });
    }

    /// A client leaves a group, or disconnects.
    fn leave(&self, session: SessionId, flow: ReceiveId) {
        let mut endpoint = self.endpoint.borrow_mut();
        let mut answers = self.answers.borrow_mut();
        answers.close(&mut endpoint, (session, flow), Instant::now());
        self.wake.notify_one();
    }

    /// Handshakes since the start.
    pub fn handshakes(&self) -> Handshakes {
        let stats = self.endpoint.borrow().stats();
        let (completed, refused) = self.sessions.get();
        Handshakes {
            begun: stats.hellos,
            agreed: stats.keyings,
            completed,
            refused,
            forged: stats.cookies_refused,
            limited: stats.limited,
        }
    }

    /// Sends what a client has left in its session.
    pub fn flush(&self) {
        self.wake.notify_one();
    }

    /// A session, to change it; `None` if it is closed.
    fn session(&self, id: SessionId) -> Option<RefMut<'_, Session>> {
        self.wake.notify_one();
        RefMut::filter_map(self.endpoint.borrow_mut(), |it| it.session_mut(id)).ok()
    }

    /// Reads the state of a session.
    fn inspect<T>(&self, id: SessionId, read: impl FnOnce(&Session) -> T) -> Option<T> {
        self.endpoint.borrow().session(id).map(read)
    }

    fn location(&self, session: SessionId) -> PeerLocation {
        let shard = self.shard;
        PeerLocation { shard, session }
    }
}
