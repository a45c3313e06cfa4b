//! The memberships of one RTMFP endpoint.
//!
//! [`Member`] decides; this module carries out what it wants on an [`Endpoint`], and passes on what happens
//! there. Several memberships share the sessions with peers.
//!
//! Pass it the events of the endpoint, and call [`Host::handle_timeout`] at [`Host::deadline`]. Methods that
//! take the endpoint act on it at once.

mod casting;
mod server;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use rtmfp::address::{Address, Origin};
use rtmfp::crypto::identity::Discriminator;
use rtmfp::endpoint::{Endpoint, OpeningId, SessionId};
use rtmfp::flow::{Options, Order, ReceiveId, SendId};
use rtmfp::session::{self, Closed};

pub use self::casting::Casting;
pub use self::server::Server;
use crate::member::{Event, FlowIn, FlowOut, Member, Output, Session};
use crate::wire::{self, Control};
use crate::{GroupSpec, PeerId};

/// A membership of this endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MembershipId(pub u64);

/// An event of a membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostEvent {
    /// `NetGroup.Connect.Rejected`: the server does not introduce members. Neighbours stay.
    Refused,
    /// There is no IP multicast, though the group uses it: no network has it, or a socket cannot be opened. What
    /// neighbours can do goes on.
    NoIpMulticast(String),
    /// An event of the group.
    Group(Event),
}

#[derive(Debug)]
struct Membership {
    member: Member,
    /// The session with each peer.
    sessions: BTreeMap<PeerId, SessionId>,
    flows: BTreeMap<FlowOut, (SessionId, SendId)>,
    /// The flow by which the server was told of this membership.
    server: Option<SendId>,
}

/// A flow that a peer has opened.
#[derive(Clone, Copy, Debug)]
struct Incoming {
    number: FlowIn,
    /// `None` until the first message of a control flow names the group.
    of: Option<MembershipId>,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub struct Host {
    memberships: BTreeMap<MembershipId, Membership>,
    next: u64,
    server: Option<Server>,
    /// The server's flows that name members.
    introductions: BTreeMap<ReceiveId, MembershipId>,
    peers: BTreeMap<SessionId, PeerId>,
    openings: BTreeMap<PeerId, OpeningId>,
    incoming: BTreeMap<(SessionId, ReceiveId), Incoming>,
    numbers: BTreeMap<FlowIn, (SessionId, ReceiveId)>,
    /// Whose flow it is.
    outgoing: BTreeMap<(SessionId, SendId), (MembershipId, FlowOut)>,
    events: VecDeque<(MembershipId, HostEvent)>,
    castings: VecDeque<Casting>,
    held: bool,
}

impl Host {
    /// Joins a group. `seed` must be random.
    pub fn join(
        &mut self,
        endpoint: &mut Endpoint,
        spec: GroupSpec,
        seed: u64,
        now: Instant,
    ) -> MembershipId {
        let id = MembershipId(self.next);
        self.next += 1;
        let peer = *endpoint.identity().fingerprint();
        let membership = Membership {
            member: Member::new(spec, peer, seed, now),
            sessions: BTreeMap::new(),
            flows: BTreeMap::new(),
            server: None,
        };
        let addresses = membership.member.spec().ip_multicast().to_vec();
        if !addresses.is_empty() {
            self.castings.push_back(Casting::Open { of: id, addresses });
        }
        self.memberships.insert(id, membership);
        self.register(endpoint, id, now);
        self.carry_out(endpoint, id, now);
        id
    }

    /// Leaves a group.
    pub fn leave(&mut self, endpoint: &mut Endpoint, id: MembershipId, now: Instant) {
        let Some(membership) = self.memberships.remove(&id) else {
            return;
        };
        if !membership.member.spec().ip_multicast().is_empty() {
            self.castings.push_back(Casting::Close(id));
        }
        if let Some((server, flow)) = self.server.zip(membership.server)
            && let Some(session) = endpoint.session_mut(server.session)
        {
            session.finish(flow, now);
        }
        for (at, flow) in membership.flows.values() {
            self.outgoing.remove(&(*at, *flow));
            if let Some(session) = endpoint.session_mut(*at) {
                session.finish(*flow, now);
            }
        }
        let theirs = self.incoming.iter().filter(|(_, flow)| flow.of == Some(id));
        for (at, flow) in theirs.map(|(at, _)| *at).collect::<Vec<_>>() {
            self.reject(endpoint, (at, flow));
        }
        self.introductions.retain(|_, of| *of != id);
        self.drop_openings(endpoint);
    }

    /// Whether there are no memberships.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.memberships.is_empty()
    }

    /// The number of memberships.
    #[must_use]
    pub fn len(&self) -> usize {
        self.memberships.len()
    }

    /// Calls a member. `None` if it has left.
    pub fn with<T>(
        &mut self,
        endpoint: &mut Endpoint,
        id: MembershipId,
        now: Instant,
        act: impl FnOnce(&mut Member) -> T,
    ) -> Option<T> {
        let done = act(&mut self.memberships.get_mut(&id)?.member);
        self.carry_out(endpoint, id, now);
        Some(done)
    }

    /// The next event.
    pub fn poll_event(&mut self) -> Option<(MembershipId, HostEvent)> {
        self.events.pop_front()
    }

    /// How many events wait.
    #[must_use]
    pub fn events(&self) -> usize {
        self.events.len()
    }

    /// Stops neighbours from sending, or lets them go on.
    pub fn hold(&mut self, endpoint: &mut Endpoint, held: bool) {
        if std::mem::replace(&mut self.held, held) == held {
            return;
        }
        for (session, flow) in self.incoming.keys() {
            if let Some(session) = endpoint.session_mut(*session) {
                session.suspend(*flow, held);
            }
        }
    }

    /// The sessions that memberships use.
    #[must_use]
    pub fn sessions(&self) -> BTreeSet<SessionId> {
        let of_members = self.memberships.values();
        let of_members = of_members.flat_map(|it| it.sessions.values().copied());
        of_members
            .chain(self.incoming.keys().map(|(session, _)| *session))
            .collect()
    }

    /// When to call [`Self::handle_timeout`].
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        self.memberships
            .values()
            .map(|it| it.member.deadline())
            .min()
    }

    /// Handles everything that is due.
    pub fn handle_timeout(&mut self, endpoint: &mut Endpoint, now: Instant) {
        for id in self.memberships.keys().copied().collect::<Vec<_>>() {
            if let Some(Membership {
                member, sessions, ..
            }) = self.memberships.get_mut(&id)
                && member.deadline() <= now
            {
                let latency = |peer: &PeerId| -> Option<Duration> {
                    endpoint.session(*sessions.get(peer)?)?.round_trip()
                };
                member.handle_timeout(now, latency);
                self.carry_out(endpoint, id, now);
            }
        }
    }

    // ----- peers

    /// A session with a peer is open, whoever opened it.
    pub fn handle_opened(
        &mut self,
        endpoint: &mut Endpoint,
        session: SessionId,
        peer: PeerId,
        now: Instant,
    ) {
        if self.memberships.is_empty() {
            return;
        }
        self.peers.insert(session, peer);
        if let Some(opening) = self.openings.remove(&peer) {
            endpoint.cancel(opening);
        }
        for id in self.memberships.keys().copied().collect::<Vec<_>>() {
            self.connected(endpoint, id, (session, peer), now);
        }
    }

    /// An attempt to open a session has failed. The members give up earlier.
    pub fn handle_open_failed(&mut self, opening: OpeningId) {
        self.openings.retain(|_, other| *other != opening);
    }

    /// Handles an event of a session with a peer. Returns whether it was for a group alone.
    pub fn handle_session_event(
        &mut self,
        endpoint: &mut Endpoint,
        at: SessionId,
        event: &session::Event,
        now: Instant,
    ) -> bool {
        match event {
            session::Event::FlowOpened {
                flow,
                metadata,
                association,
            } => self.flow_opened(endpoint, (at, *flow), metadata, *association, now),
            session::Event::Message { flow, message } => {
                self.message(endpoint, (at, *flow), &message.bytes, now)
            }
            session::Event::FlowComplete { flow } | session::Event::FlowBroken { flow } => {
                let Some(incoming) = self.incoming.remove(&(at, *flow)) else {
                    return false;
                };
                self.numbers.remove(&incoming.number);
                if let Some(id) = incoming.of {
                    self.with(endpoint, id, now, |member| {
                        member.handle_flow_closed(incoming.number, now);
                    });
                }
                true
            }
            session::Event::FlowRejected { flow, .. } => {
                let Some((id, flow)) = self.outgoing.remove(&(at, *flow)) else {
                    return false;
                };
                self.with(endpoint, id, now, |member| {
                    member.handle_flow_rejected(flow, now);
                });
                true
            }
            session::Event::Closed { why } => {
                self.closed(endpoint, at, *why, now);
                false
            }
            session::Event::FlowFinished { .. }
            | session::Event::Writable { .. }
            | session::Event::Late { .. }
            | session::Event::ForwardedHello { .. }
            | session::Event::Moved { .. } => false,
        }
    }

    fn flow_opened(
        &mut self,
        endpoint: &mut Endpoint,
        at: (SessionId, ReceiveId),
        metadata: &[u8],
        association: Option<SendId>,
        now: Instant,
    ) -> bool {
        if self.memberships.is_empty() || !metadata.starts_with(b"GR") {
            return false;
        }
        let number = FlowIn(self.next);
        self.next += 1;
        let owner = association.and_then(|flow| self.outgoing.get(&(at.0, flow)).copied());
        let of = owner.map(|(id, _)| id);
        if of.is_none() && metadata != wire::CONTROL {
            if let Some(session) = endpoint.session_mut(at.0) {
                session.reject(at.1, 0);
            }
            return true;
        }
        self.incoming.insert(at, Incoming { number, of });
        self.numbers.insert(number, at);
        if let Some(session) = endpoint.session_mut(at.0) {
            if matches!(metadata, wire::MEDIA | wire::OBJECTS) {
                session.set_order(at.1, Order::Arrival);
            }
            if self.held {
                session.suspend(at.1, true);
            }
        }
        if let Some(((id, flow), peer)) = owner.zip(self.peers.get(&at.0).copied()) {
            let known = self.with(endpoint, id, now, |member| {
                member.handle_flow(peer, number, metadata, Some(flow))
            });
            if known != Some(true) {
                self.reject(endpoint, at);
            }
        }
        true
    }

    fn message(
        &mut self,
        endpoint: &mut Endpoint,
        at: (SessionId, ReceiveId),
        message: &Bytes,
        now: Instant,
    ) -> bool {
        let Some(incoming) = self.incoming.get_mut(&at) else {
            return false;
        };
        let number = incoming.number;
        if let Some(id) = incoming.of {
            self.with(endpoint, id, now, |member| {
                member.handle_message(number, message, now);
            });
            return true;
        }
        let hello = match Control::parse(message) {
            Some(Control::Hello(hello)) => Some(hello),
            _ => None,
        };
        let of = hello.and_then(|hello| {
            let mut all = self.memberships.iter();
            let of = all.find(|(_, it)| it.member.id() == hello.group);
            Some((*of?.0, hello))
        });
        let peer = self.peers.get(&at.0).copied();
        let session = describe(endpoint, at.0);
        if let Some(((id, hello), (peer, session))) = of.zip(peer.zip(session)) {
            incoming.of = Some(id);
            if let Some(membership) = self.memberships.get_mut(&id) {
                membership.sessions.insert(peer, at.0);
            }
            self.with(endpoint, id, now, |member| {
                member.handle_hello(peer, session, number, &hello, now);
            });
        } else {
            self.reject(endpoint, at);
        }
        true
    }

    fn closed(&mut self, endpoint: &mut Endpoint, at: SessionId, why: Closed, now: Instant) {
        let Some(peer) = self.peers.remove(&at) else {
            return;
        };
        let mut of = BTreeSet::new();
        self.incoming.retain(|(session, _), flow| {
            if *session == at {
                self.numbers.remove(&flow.number);
                of.extend(flow.of);
            }
            *session != at
        });
        self.outgoing.retain(|(session, _), (id, _)| {
            if *session == at {
                of.insert(*id);
            }
            *session != at
        });
        for (id, membership) in &mut self.memberships {
            if membership.sessions.get(&peer) == Some(&at) {
                membership.sessions.remove(&peer);
                of.insert(*id);
            }
            membership.flows.retain(|_, (session, _)| *session != at);
        }
        for id in of {
            self.with(endpoint, id, now, |member| match why {
                Closed::Here | Closed::There => member.handle_disconnected(peer, now),
                Closed::Silent | Closed::Unacknowledged => member.handle_lost(peer, now),
            });
        }
    }

    fn connected(
        &mut self,
        endpoint: &mut Endpoint,
        id: MembershipId,
        (at, peer): (SessionId, PeerId),
        now: Instant,
    ) {
        let Some((membership, session)) = self.memberships.get_mut(&id).zip(describe(endpoint, at))
        else {
            return;
        };
        if membership.member.needs(&peer) {
            membership.sessions.entry(peer).or_insert(at);
            membership.member.handle_connected(peer, session, now);
            self.carry_out(endpoint, id, now);
        }
    }

    // ----- what members want

    fn carry_out(&mut self, endpoint: &mut Endpoint, id: MembershipId, now: Instant) {
        let mut connected = Vec::new();
        while let Some(membership) = self.memberships.get_mut(&id)
            && let Some(output) = membership.member.poll_output()
        {
            match output {
                Output::Event(event) => self.events.push_back((id, HostEvent::Group(event))),
                Output::Cast { datagram, reach } => {
                    let of = id;
                    self.castings.push_back(Casting::Send {
                        of,
                        datagram,
                        reach,
                    });
                }
                Output::Connect {
                    peer,
                    addresses,
                    asks_server,
                } => match endpoint.session_of(&peer) {
                    Some(session) if self.peers.contains_key(&session) => {
                        connected.push((session, peer));
                    }
                    _ => self.open(endpoint, peer, &addresses, asks_server, now),
                },
                Output::Release(peer) => {
                    membership.sessions.remove(&peer);
                    self.drop_openings(endpoint);
                }
                Output::Open {
                    flow,
                    peer,
                    metadata,
                    association,
                } => {
                    let theirs = association.and_then(|flow| self.numbers.get(&flow).copied());
                    let at = match theirs {
                        Some((session, _)) => Some(session),
                        None => membership.sessions.get(&peer).copied(),
                    };
                    let options = Options {
                        association: theirs.map(|(_, flow)| flow),
                        time_critical: metadata == wire::MEDIA,
                    };
                    let opened = at.and_then(|at| {
                        let session = endpoint.session_mut(at)?;
                        Some((at, session.open_flow(metadata, options).ok()?))
                    });
                    // Without it, its messages are dropped, and the neighbour with them.
                    if let Some(opened) = opened {
                        membership.flows.insert(flow, opened);
                        self.outgoing.insert(opened, (id, flow));
                    }
                }
                Output::Write {
                    flow,
                    message,
                    priority,
                    deadline,
                } => {
                    if let Some((at, flow)) = membership.flows.get(&flow)
                        && let Some(session) = endpoint.session_mut(*at)
                    {
                        let _ = session.write(*flow, message, priority, deadline, now);
                    }
                }
                Output::Close(flow) => {
                    if let Some((at, flow)) = membership.flows.remove(&flow) {
                        self.outgoing.remove(&(at, flow));
                        if let Some(session) = endpoint.session_mut(at) {
                            session.finish(flow, now);
                        }
                    }
                }
                Output::Reject(flow) => {
                    if let Some(at) = self.numbers.get(&flow).copied() {
                        self.reject(endpoint, at);
                    }
                }
            }
        }
        for connection in connected {
            self.connected(endpoint, id, connection, now);
        }
    }

    fn open(
        &mut self,
        endpoint: &mut Endpoint,
        peer: PeerId,
        addresses: &[Address],
        asks_server: bool,
        now: Instant,
    ) {
        let before = self.openings.get(&peer);
        if before.is_some_and(|before| endpoint.is_answered(*before)) {
            return;
        }
        if let Some(before) = self.openings.remove(&peer) {
            endpoint.cancel(before);
        }
        // Members report their servers, too. Ours knows the peer, or finds it.
        let direct = addresses
            .iter()
            .filter(|address| address.origin != Origin::Relay);
        let server = self
            .server
            .filter(|_| asks_server)
            .map(|server| server.address);
        let to: Vec<_> = direct.map(|address| address.at).chain(server).collect();
        if !to.is_empty() {
            let opening = endpoint.open(&Discriminator::canonical(&peer), &to, now);
            self.openings.insert(peer, opening);
        }
    }

    /// Cancels attempts that no member needs.
    fn drop_openings(&mut self, endpoint: &mut Endpoint) {
        let memberships = &self.memberships;
        self.openings.retain(|peer, opening| {
            let is_needed = memberships.values().any(|it| it.member.needs(peer));
            if !is_needed {
                endpoint.cancel(*opening);
            }
            is_needed
        });
    }

    fn reject(&mut self, endpoint: &mut Endpoint, at: (SessionId, ReceiveId)) {
        if let Some(incoming) = self.incoming.remove(&at) {
            self.numbers.remove(&incoming.number);
        }
        if let Some(session) = endpoint.session_mut(at.0) {
            session.reject(at.1, 0);
        }
    }
}

fn describe(endpoint: &Endpoint, at: SessionId) -> Option<Session> {
    let [near_nonce, far_nonce] = *endpoint.nonces(at)?;
    let far = endpoint.session(at)?.far();
    Some(Session {
        near_nonce,
        far_nonce,
        far,
    })
}
