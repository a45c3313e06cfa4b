//! Members of one group in a network without sockets, by seed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use bytes::Bytes;
use selvage_group as group;

use group::bootstrap::{Rings, Round, Stay};
use group::limits::REMIND;
use group::member::{Event, FlowIn, FlowOut, Ground, Output, Reach, Session};
use group::wire::{self, Control};
use group::{GroupSpec, Member, PeerId};
use sha2::{Digest as _, Sha256};

/// How the network treats messages.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Weather {
    /// Of a thousand fragments, so many do not arrive.
    pub lost: u64,
    /// The longest time that a message takes.
    pub delay: Duration,
}

/// How long it takes until a member that has crashed is missed by its neighbours.
const SILENCE: Duration = Duration::from_secs(15);

/// The time since 1970 at the beginning.
const CLOCK: Duration = Duration::from_secs(1_800_000_000);

enum Happening {
    Told(PeerId),
    Opened {
        to: usize,
        session: u64,
    },
    Message {
        from: usize,
        flow: u64,
        message: Bytes,
    },
    FlowClosed(u64),
    FlowRejected(FlowOut),
    /// The server's turn to remind a member.
    Remind(Round),
    Gone {
        from: usize,
        session: u64,
        is_silent: bool,
    },
    Cast {
        from: IpAddr,
        datagram: Bytes,
    },
    Wake,
}

struct Flow {
    from: usize,
    to: usize,
    out: FlowOut,
    metadata: &'static [u8],
    association: Option<FlowIn>,
    known: bool,
}

struct Node {
    member: Member,
    flows: BTreeMap<FlowOut, u64>,
    sessions: BTreeMap<usize, u64>,
    wake: Option<Instant>,
    /// Its address on a subnet with IP multicast.
    plugged: Option<Ipv4Addr>,
    pub events: Vec<(Instant, Event)>,
}

pub(crate) struct World {
    start: Instant,
    pub now: Instant,
    spec: GroupSpec,
    weather: Weather,
    nodes: Vec<Option<Node>>,
    places: BTreeMap<PeerId, usize>,
    rings: Rings<usize>,
    flows: BTreeMap<u64, Flow>,
    queue: BinaryHeap<Reverse<(Instant, u64, usize)>>,
    happenings: BTreeMap<u64, Happening>,
    next: u64,
    dice: u64,
    /// Bytes of messages, by the metadata of their flow.
    pub bytes: BTreeMap<&'static [u8], u64>,
    /// Of a thousand datagrams by IP multicast, so many do not arrive. At first as many as of fragments.
    pub casts_lost: u64,
    /// What was sent by IP multicast.
    casts: Vec<Bytes>,
    /// Members that reach each other and the server, but no other member.
    apart: BTreeSet<usize>,
    /// Members of another vendor: they do not say that they know Selvage's own messages, and get no publish password.
    pub foreign: BTreeSet<usize>,
    /// Members that were there at the beginning of a measurement.
    pub founders: usize,
}

pub(crate) fn peer(number: usize) -> PeerId {
    Sha256::digest(number.to_be_bytes()).into()
}

impl World {
    #[expect(clippy::disallowed_methods, reason = "any instant is a start")]
    pub(crate) fn new(spec: GroupSpec, weather: Weather, seed: u64) -> Self {
        let now = Instant::now();
        Self {
            start: now,
            now,
            spec,
            weather,
            nodes: Vec::new(),
            places: BTreeMap::new(),
            rings: Rings::new(usize::MAX, usize::MAX),
            flows: BTreeMap::new(),
            queue: BinaryHeap::new(),
            happenings: BTreeMap::new(),
            next: 0,
            dice: seed,
            bytes: BTreeMap::new(),
            casts_lost: weather.lost,
            casts: Vec::new(),
            apart: BTreeSet::new(),
            foreign: BTreeSet::new(),
            founders: 0,
        }
    }

    pub(crate) fn roll(&mut self, end: u64) -> u64 {
        self.dice = self.dice.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.dice ^ (self.dice >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % end.max(1)
    }

    /// A member joins, and its neighbours on the ring are told of it.
    pub(crate) fn join(&mut self) -> usize {
        self.join_with(self.spec.clone())
    }

    pub(crate) fn join_with(&mut self, spec: GroupSpec) -> usize {
        let number = self.nodes.len();
        let (peer, seed) = (peer(number), self.roll(u64::MAX));
        let member = Member::new(spec, peer, seed, self.now);
        let stay = Stay {
            since: self.now,
            number: number as u64 + 1,
        };
        if member.spec().specifier().server_channel {
            self.rings.join(number, member.id(), peer, stay);
            self.later(number, REMIND, Happening::Remind(Round::new(self.now)));
        }
        self.nodes.push(Some(Node {
            member,
            flows: BTreeMap::new(),
            sessions: BTreeMap::new(),
            wake: None,
            plugged: None,
            events: Vec::new(),
        }));
        self.places.insert(peer, number);
        self.introduce();
        self.settle(number);
        number
    }

    /// Gives a member IP multicast. Returns its address on the subnet.
    pub(crate) fn plug(&mut self, number: usize, subnet: u8) -> Ipv4Addr {
        let at = Ipv4Addr::new(10, 1, subnet, number as u8 + 1);
        self.nodes[number].as_mut().unwrap().plugged = Some(at);
        let source = self.spec.ip_multicast().first().and_then(|it| it.source);
        let ground = Ground {
            clock: CLOCK + (self.now - self.start),
            addresses: vec![(at, 1935).into()],
            sends: source.is_none_or(|source| source == at),
        };
        self.with(number, |member, now| member.begin_ip_multicast(ground, now));
        at
    }

    pub(crate) fn take_casts(&mut self) -> Vec<Bytes> {
        std::mem::take(&mut self.casts)
    }

    /// A datagram arrives at all who listen on the site, or on a subnet.
    pub(crate) fn cast(&mut self, from: Ipv4Addr, reach: Reach, datagram: &Bytes) {
        for (to, node) in self.nodes.iter().enumerate() {
            let plugged = node.as_ref().and_then(|node| node.plugged);
            let is_near = plugged.is_some_and(|at| at.octets()[2] == from.octets()[2]);
            if is_near || (plugged.is_some() && reach == Reach::Site) {
                self.next += 1;
                let lot = (self.next ^ self.dice).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
                if lot % 1000 < self.casts_lost {
                    continue;
                }
                let (from, datagram) = (from.into(), datagram.clone());
                let cast = Happening::Cast { from, datagram };
                self.happenings.insert(self.next, cast);
                let at = self.now + Duration::from_millis(1);
                self.queue.push(Reverse((at, self.next, to)));
            }
        }
    }

    /// A member leaves without a word.
    pub(crate) fn crash(&mut self, number: usize) {
        if let Some(node) = self.nodes[number].take() {
            for (other, session) in node.sessions {
                self.time_out(other, number, session);
            }
            self.rings.leave_all(number);
            self.introduce();
        }
    }

    /// Cuts these members off from the others, for longer than sessions survive.
    pub(crate) fn partition(&mut self, apart: BTreeSet<usize>) {
        self.apart = apart;
        for at in self.present() {
            for (other, session) in self.nodes[at].as_ref().unwrap().sessions.clone() {
                if self.is_cut(at, other) {
                    self.time_out(at, other, session);
                }
            }
        }
    }

    pub(crate) fn heal(&mut self) {
        self.apart.clear();
    }

    fn is_cut(&self, one: usize, other: usize) -> bool {
        self.apart.contains(&one) != self.apart.contains(&other)
    }

    fn time_out(&mut self, at: usize, from: usize, session: u64) {
        let gone = Happening::Gone {
            from,
            session,
            is_silent: true,
        };
        self.later(at, SILENCE, gone);
    }

    /// How many members are not connected to the next one on the ring.
    pub(crate) fn gaps(&self) -> usize {
        let mut ring = self.present();
        ring.sort_by_key(|at| self.member(*at).address());
        let pairs = ring.iter().zip(ring.iter().cycle().skip(1));
        pairs
            .filter(|(at, next)| self.member(**at).neighbors().all(|it| it != peer(**next)))
            .count()
    }

    /// The number of a member.
    pub(crate) fn number(&self, peer: &PeerId) -> usize {
        self.places[peer]
    }

    pub(crate) fn present(&self) -> Vec<usize> {
        let present = self.nodes.iter().enumerate();
        present
            .filter(|(_, node)| node.is_some())
            .map(|(number, _)| number)
            .collect()
    }

    pub(crate) fn member(&self, number: usize) -> &Member {
        &self.nodes[number].as_ref().unwrap().member
    }

    /// Calls a member as its program does.
    pub(crate) fn with<T>(
        &mut self,
        number: usize,
        act: impl FnOnce(&mut Member, Instant) -> T,
    ) -> T {
        let done = act(&mut self.nodes[number].as_mut().unwrap().member, self.now);
        self.settle(number);
        done
    }

    /// Takes the events of a member.
    pub(crate) fn events(&mut self, number: usize) -> Vec<(Instant, Event)> {
        let node = self.nodes[number].as_mut();
        node.map(|node| std::mem::take(&mut node.events))
            .unwrap_or_default()
    }

    /// Lets time pass.
    pub(crate) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(Reverse((at, id, to))) =
            self.queue.peek().copied().filter(|it| it.0.0 <= end)
        {
            self.queue.pop();
            self.now = self.now.max(at);
            if let Some(happening) = self.happenings.remove(&id) {
                self.happen(to, happening);
                self.settle(to);
            }
        }
        self.now = end;
    }

    /// How many members can be reached from the first one over neighbours.
    pub(crate) fn reachable(&self) -> usize {
        let Some(first) = self.present().first().copied() else {
            return 0;
        };
        let (mut seen, mut open) = (BTreeSet::from([first]), vec![first]);
        while let Some(at) = open.pop() {
            for peer in self.member(at).neighbors() {
                let next = self.places[&peer];
                if self.nodes[next].is_some() && seen.insert(next) {
                    open.push(next);
                }
            }
        }
        seen.len()
    }

    fn later(&mut self, to: usize, delay: Duration, happening: Happening) {
        self.next += 1;
        self.happenings.insert(self.next, happening);
        self.queue.push(Reverse((self.now + delay, self.next, to)));
    }

    /// The time between two members, always the same.
    fn distance(&self, a: usize, b: usize) -> Duration {
        let pair = (a.min(b) * 7919 + a.max(b) * 104_729) as u64 % 1000;
        self.weather.delay / 10 + self.weather.delay * u32::try_from(pair).unwrap() * 9 / 10_000
    }

    fn introduce(&mut self) {
        self.rings.settle();
        while let Some(it) = self.rings.poll_introduction() {
            self.later(it.at, self.weather.delay, Happening::Told(it.other));
        }
    }

    fn session(&self, at: usize, far: usize, session: u64) -> Session {
        let nonce = |of: usize| -> [u8; 32] {
            Sha256::digest([of as u64, session].map(u64::to_be_bytes).as_flattened()).into()
        };
        let port = u16::try_from(far % 60_000).unwrap() + 1;
        let far_address = SocketAddr::from(([10, 0, (far / 60_000) as u8, 1], port));
        Session {
            near_nonce: nonce(at),
            far_nonce: nonce(far),
            far: far_address,
        }
    }

    fn happen(&mut self, at: usize, happening: Happening) {
        let now = self.now;
        // What is needed of the world, before the node is borrowed.
        let session = match &happening {
            Happening::Opened { to, session } => Some(self.session(at, *to, *session)),
            Happening::Message { from, .. } => {
                let node = self.nodes[at].as_ref();
                let session = node.and_then(|node| node.sessions.get(from).copied());
                session.map(|session| self.session(at, *from, session))
            }
            _ => None,
        };
        let lag = self.weather.delay;
        let Some(node) = &mut self.nodes[at] else {
            return;
        };
        match happening {
            Happening::Told(peer) => node.member.handle_neighbor(peer, now),
            Happening::Opened { to, .. } => {
                node.member
                    .handle_connected(peer(to), session.unwrap(), now);
            }
            Happening::Message {
                from,
                flow,
                message,
            } => {
                let Some((session, entry)) = session.zip(self.flows.get_mut(&flow)) else {
                    return;
                };
                let (peer, id) = (peer(from), FlowIn(flow));
                if !std::mem::replace(&mut entry.known, true) {
                    if entry.metadata == wire::CONTROL {
                        if let Some(Control::Hello(hello)) = Control::parse(&message) {
                            node.member.handle_hello(peer, session, id, &hello, now);
                        }
                        return;
                    }
                    let association = entry.association;
                    let metadata = entry.metadata;
                    let ours = association.and_then(|flow| self.flows.get(&flow.0));
                    let ours = ours.filter(|flow| flow.from == at).map(|flow| flow.out);
                    node.member.handle_flow(peer, id, metadata, ours);
                }
                node.member.handle_message(id, &message, now);
            }
            Happening::FlowClosed(flow) => {
                self.flows.remove(&flow);
                node.member.handle_flow_closed(FlowIn(flow), now);
            }
            Happening::FlowRejected(flow) => {
                node.flows.remove(&flow);
                node.member.handle_flow_rejected(flow, now);
            }
            Happening::Remind(mut round) => {
                self.rings.remind(at, &mut round, now);
                self.introduce();
                self.later(at, REMIND, Happening::Remind(round));
            }
            Happening::Gone {
                from,
                session,
                is_silent,
            } => {
                if node.sessions.get(&from) == Some(&session) {
                    node.sessions.remove(&from);
                    if is_silent {
                        node.member.handle_lost(peer(from), now);
                    } else {
                        node.member.handle_disconnected(peer(from), now);
                    }
                }
            }
            Happening::Cast { from, datagram } => {
                let from = SocketAddr::new(from, 1);
                for via in self.spec.ip_multicast() {
                    let mut datagram = datagram.to_vec();
                    node.member.handle_cast(via, from, &mut datagram, now);
                }
            }
            Happening::Wake => {
                if node.wake.is_some_and(|wake| wake <= now) {
                    node.wake = None;
                    node.member.handle_timeout(now, |_| Some(lag));
                }
            }
        }
    }

    /// Carries out what a member wants.
    fn settle(&mut self, at: usize) {
        loop {
            let Some(node) = &mut self.nodes[at] else {
                return;
            };
            let Some(output) = node.member.poll_output() else {
                break;
            };
            self.carry_out(at, output);
        }
        let Some(node) = &mut self.nodes[at] else {
            return;
        };
        let due = node.member.deadline();
        if node.wake.is_none_or(|wake| due < wake) {
            node.wake = Some(due);
            let delay = due.saturating_duration_since(self.now);
            self.later(at, delay, Happening::Wake);
        }
    }

    fn carry_out(&mut self, at: usize, output: Output) {
        let Some(node) = &mut self.nodes[at] else {
            return;
        };
        match output {
            Output::Cast { datagram, reach } => {
                let from = node.plugged.expect("only those with IP multicast send so");
                *self.bytes.entry(b"cast").or_default() += datagram.len() as u64;
                self.casts.push(datagram.clone());
                self.cast(from, reach, &datagram);
            }
            Output::Event(event) => node.events.push((self.now, event)),
            Output::Connect { peer, .. } => {
                let to = self.places[&peer];
                if self.nodes[to].is_none() || self.is_cut(at, to) {
                    return;
                }
                let open = self.nodes[at].as_ref().unwrap().sessions.get(&to).copied();
                let session = open.unwrap_or_else(|| {
                    self.next += 1;
                    self.next
                });
                for (here, there) in [(at, to), (to, at)] {
                    self.nodes[here]
                        .as_mut()
                        .unwrap()
                        .sessions
                        .insert(there, session);
                }
                let delay = self.distance(at, to) * 4;
                self.later(at, delay, Happening::Opened { to, session });
            }
            Output::Release(peer) => {
                let to = self.places[&peer];
                if let Some(session) = node.sessions.remove(&to) {
                    let delay = self.distance(at, to);
                    let gone = Happening::Gone {
                        from: at,
                        session,
                        is_silent: false,
                    };
                    self.later(to, delay, gone);
                }
            }
            Output::Open {
                flow,
                peer,
                metadata,
                association,
            } => {
                self.next += 1;
                node.flows.insert(flow, self.next);
                let flow = Flow {
                    from: at,
                    to: self.places[&peer],
                    out: flow,
                    metadata,
                    association,
                    known: false,
                };
                self.flows.insert(self.next, flow);
            }
            Output::Write {
                flow,
                message,
                deadline,
                ..
            } => {
                let Some((id, flow)) = node
                    .flows
                    .get(&flow)
                    .and_then(|id| Some((*id, self.flows.get(id)?)))
                else {
                    return;
                };
                let (to, metadata) = (flow.to, flow.metadata);
                if self.is_cut(at, to) {
                    return;
                }
                if metadata == wire::MEDIA {
                    assert!(deadline.is_some());
                    if self.roll(1000) < self.weather.lost {
                        return;
                    }
                }
                let message = match Control::parse(&message) {
                    Some(Control::Hello(hello))
                        if metadata == wire::CONTROL && self.foreign.contains(&at) =>
                    {
                        wire::Hello {
                            is_own: false,
                            ..hello
                        }
                        .encode()
                    }
                    _ => message,
                };
                let message = match wire::media::Control::parse(&message) {
                    Some(wire::media::Control::Announce(mut announce))
                        if metadata == wire::MEDIA_CONTROL =>
                    {
                        // Such a member asks for no password, and passes none on.
                        if self.foreign.contains(&to) {
                            assert_eq!(announce.authorization, None);
                            announce.authorization = Some(Bytes::from_static(b"film"));
                        } else if self.foreign.contains(&at) {
                            announce.authorization = None;
                        }
                        announce.encode()
                    }
                    _ => message,
                };
                *self.bytes.entry(metadata).or_default() += message.len() as u64;
                let message = Happening::Message {
                    from: at,
                    flow: id,
                    message,
                };
                self.later(to, self.distance(at, to), message);
            }
            Output::Close(flow) => {
                if let Some(id) = node.flows.remove(&flow)
                    && let Some(flow) = self.flows.get(&id)
                {
                    let to = flow.to;
                    self.later(to, self.distance(at, to), Happening::FlowClosed(id));
                }
            }
            Output::Reject(flow) => {
                if let Some(flow) = self.flows.remove(&flow.0) {
                    let delay = self.distance(at, flow.from);
                    self.later(flow.from, delay, Happening::FlowRejected(flow.out));
                }
            }
        }
    }
}
