//! The machine of one membership.
//!
//! A member is connected to some others, its neighbours, and passes on what they send. The servers only
//! introduce the first ones.
//!
//! # Driving a member
//!
//! 1. Report what happens: sessions that open and close, flows and messages of neighbours.
//! 2. Call the methods of a program at any time: post, publish, play, and so on.
//! 3. After each of these, carry out what [`Member::poll_output`] returns, and call
//!    [`Member::handle_timeout`] at [`Member::deadline`].
//!
//! Sessions and flows are those of RTMFP. Several groups may share a session; the hello in a control flow
//! says to which group it belongs.

mod heard;
mod ip_multicast;
mod links;
mod objects;
mod output;
mod posts;
mod streams;
mod traffic;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use rtmfp::address::Address;
use rtmfp::flow::Priority;

use self::heard::Heard;
pub use self::ip_multicast::Ground;
use self::ip_multicast::IpMulticast;
use self::links::{Dial, Link};
use self::objects::Replication;
pub use self::objects::Strategy;
pub use self::output::{Event, FlowIn, FlowOut, Media, Output, Reach, Session};
use self::posts::Posts;
pub use self::posts::{NotSent, Side};
use self::streams::Streams;
pub use self::streams::{StreamInfo, StreamSettings};
pub use self::traffic::GroupTraffic;
use self::traffic::{Purpose, Traffic};
use crate::dice::Dice;
use crate::limits::{BALANCE_SOON, GOSSIP};
use crate::{GroupAddress, GroupId, GroupSpec, PeerId, wire};

/// Our own addresses that are reported: as many as others keep.
const OWN_ADDRESSES_MAX: usize = crate::limits::ADDRESSES_MAX;

/// What a neighbour's flow is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum InKind {
    Control,
    /// Without a stream until it is announced.
    MediaControl(Option<StreamKey>),
    Media(StreamKey),
    Talk,
    Objects,
}

/// What one of our flows is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OutKind {
    Control,
    MediaControl(StreamKey),
    Media(StreamKey),
    Talk,
    Objects,
}

/// The random bytes of a publish.
type StreamKey = [u8; 32];

/// See the [module](self).
#[derive(Debug)]
pub struct Member {
    spec: GroupSpec,
    id: GroupId,
    peer: PeerId,
    address: GroupAddress,
    /// Whether a server introduces members.
    has_server: bool,
    /// Our addresses, for reports.
    addresses: Vec<Address>,
    heard: Heard,
    links: BTreeMap<PeerId, Link>,
    dials: BTreeMap<PeerId, Dial>,
    /// Neighbours that the program wants.
    wanted: BTreeSet<PeerId>,
    /// A neighbour that is chosen at random, so that separate parts of a group meet.
    lucky: Option<GroupAddress>,
    balance_at: Instant,
    gossip_at: Instant,
    flows_in: BTreeMap<FlowIn, (PeerId, InKind)>,
    flows_out: BTreeMap<FlowOut, (PeerId, OutKind)>,
    next_flow: u64,
    dice: Dice,
    posts: Posts,
    streams: Streams,
    objects: Replication,
    ip_multicast: IpMulticast,
    traffic: Traffic,
    outputs: VecDeque<Output>,
}

impl Member {
    /// Joins a group. `peer` is this end's ID, and `seed` must be random.
    #[must_use]
    pub fn new(spec: GroupSpec, peer: PeerId, seed: u64, now: Instant) -> Self {
        let address = GroupAddress::of(&peer);
        let mut dice = Dice::new(seed);
        // Members that join together do not act together.
        let moment =
            |dice: &mut Dice, of: Duration| of * u32::try_from(dice.below(100)).unwrap_or(0) / 100;
        let mut member = Self {
            id: spec.id(),
            peer,
            address,
            has_server: spec.specifier().server_channel,
            addresses: Vec::new(),
            heard: Heard::new(address),
            links: BTreeMap::new(),
            dials: BTreeMap::new(),
            wanted: BTreeSet::new(),
            lucky: None,
            balance_at: now + BALANCE_SOON + moment(&mut dice, BALANCE_SOON),
            gossip_at: now + moment(&mut dice, GOSSIP),
            flows_in: BTreeMap::new(),
            flows_out: BTreeMap::new(),
            next_flow: 0,
            dice,
            posts: Posts::default(),
            streams: Streams::default(),
            objects: Replication::default(),
            ip_multicast: IpMulticast::default(),
            traffic: Traffic::new(now),
            outputs: VecDeque::new(),
            spec,
        };
        for peer in member.spec.specifier().bootstrap_peers.clone() {
            member.handle_neighbor(peer, now);
        }
        member
    }

    /// The group.
    #[must_use]
    pub const fn spec(&self) -> &GroupSpec {
        &self.spec
    }

    /// The group's ID.
    #[must_use]
    pub const fn id(&self) -> GroupId {
        self.id
    }

    /// This member's place in the group.
    #[must_use]
    pub const fn address(&self) -> GroupAddress {
        self.address
    }

    /// Whether there are no neighbours, only IP multicast (`peerToPeerDisabled`).
    #[must_use]
    pub const fn is_without_peers(&self) -> bool {
        self.spec.specifier().peer_to_peer_disabled
    }

    /// The neighbours (`neighborCount` is their number).
    pub fn neighbors(&self) -> impl Iterator<Item = PeerId> {
        let up = self.links.iter().filter(|(_, link)| link.is_up());
        up.map(|(peer, _)| *peer)
    }

    /// About how many members the group has (`estimatedMemberCount`).
    #[must_use]
    pub fn estimated_members(&self) -> u64 {
        self.heard.estimate()
    }

    /// What posts, routing and object replication cost (`NetGroup.info`).
    #[must_use]
    pub fn traffic(&self, now: Instant) -> GroupTraffic {
        self.traffic.rates(now)
    }

    /// How many neighbours this member looks for.
    #[must_use]
    pub fn neighbors_wanted(&self) -> usize {
        self.heard.target()
    }

    /// Sets this end's addresses, which it reports to others.
    pub fn set_addresses(&mut self, addresses: Vec<Address>) {
        self.addresses = addresses;
        self.addresses.truncate(OWN_ADDRESSES_MAX);
    }

    /// Connects to a member, and keeps it as a neighbour (`addNeighbor`).
    pub fn add_neighbor(&mut self, peer: PeerId, now: Instant) {
        self.wanted.insert(peer);
        self.handle_neighbor(peer, now);
    }

    /// A member that this one may connect to if it needs neighbours (`addMemberHint`).
    pub fn add_member_hint(&mut self, peer: PeerId, now: Instant) {
        self.hear(peer, &[], now, now);
    }

    /// Whether a session with this peer is used or being opened.
    #[must_use]
    pub fn needs(&self, peer: &PeerId) -> bool {
        self.links.contains_key(peer) || self.dials.contains_key(peer)
    }

    /// A neighbour opens a flow, other than a control flow. Returns whether it is for this group. If it is
    /// not welcome, it is rejected.
    pub fn handle_flow(
        &mut self,
        peer: PeerId,
        flow: FlowIn,
        metadata: &[u8],
        association: Option<FlowOut>,
    ) -> bool {
        let ours = association.and_then(|flow| self.flows_out.get(&flow));
        let Some((to, answered)) = ours.copied().filter(|(to, _)| *to == peer) else {
            return false;
        };
        let kind = match (metadata, answered) {
            (wire::MEDIA_CONTROL, OutKind::Control) => Some(InKind::MediaControl(None)),
            (wire::MEDIA, OutKind::MediaControl(stream)) => Some(InKind::Media(stream)),
            (wire::TALK, OutKind::Control) => Some(InKind::Talk),
            (wire::OBJECTS, OutKind::Control) => Some(InKind::Objects),
            _ => None,
        };
        match kind {
            Some(kind) => {
                self.flows_in.insert(flow, (to, kind));
            }
            None => self.outputs.push_back(Output::Reject(flow)),
        }
        true
    }

    /// A message arrived.
    pub fn handle_message(&mut self, flow: FlowIn, message: &Bytes, now: Instant) {
        let Some((peer, kind)) = self.flows_in.get(&flow).copied() else {
            return;
        };
        match kind {
            InKind::Control => self.handle_control(peer, message, now),
            InKind::MediaControl(stream) => {
                self.handle_media_control((peer, flow, stream), message, now);
            }
            InKind::Media(stream) => self.handle_media(peer, &stream, message, now),
            InKind::Talk => self.handle_talk(peer, message, now),
            InKind::Objects => {
                self.traffic.received(Purpose::Objects, message.len());
                self.handle_objects(peer, message, now);
            }
        }
    }

    /// A neighbour has closed a flow.
    pub fn handle_flow_closed(&mut self, flow: FlowIn, now: Instant) {
        match self.flows_in.remove(&flow) {
            Some((peer, InKind::Control)) => self.hang_up(peer, now),
            Some((peer, InKind::MediaControl(stream))) => {
                self.streams.withdraw(flow);
                if let Some(stream) = stream {
                    self.leave_stream(peer, &stream);
                }
            }
            Some((_, InKind::Media(_) | InKind::Talk | InKind::Objects)) | None => {}
        }
    }

    /// A neighbour has rejected one of our flows.
    pub fn handle_flow_rejected(&mut self, flow: FlowOut, now: Instant) {
        match self.flows_out.remove(&flow) {
            Some((peer, OutKind::Control)) => self.hang_up(peer, now),
            Some((peer, OutKind::MediaControl(stream))) => self.refuse_stream(peer, &stream),
            Some((peer, OutKind::Media(stream))) => self.close_media(peer, &stream),
            Some((_, OutKind::Talk | OutKind::Objects)) | None => {}
        }
    }

    /// When to call [`Self::handle_timeout`].
    #[must_use]
    pub fn deadline(&self) -> Instant {
        let balance = self.balance_at.min(self.gossip_at);
        let others = [
            self.dials_due(),
            Some(self.traffic.deadline()),
            self.streams.deadline(),
            self.objects.deadline(),
            self.posts.deadline(),
            self.ip_multicast.deadline(),
        ];
        others.into_iter().flatten().fold(balance, Instant::min)
    }

    /// Handles everything that is due. `latency` returns the round-trip time of a neighbour.
    pub fn handle_timeout(&mut self, now: Instant, latency: impl Fn(&PeerId) -> Option<Duration>) {
        self.expire_dials(now);
        self.traffic.handle_timeout(now);
        if self.balance_at <= now {
            self.balance(now, latency);
        }
        if self.gossip_at <= now {
            self.gossip_at = now + GOSSIP;
            self.gossip(now);
        }
        self.tend_streams(now);
        self.tend_objects(now);
        self.tend_posts(now);
        self.tend_ip_multicast(now);
    }

    /// The next thing to do.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn event(&mut self, event: Event) {
        self.outputs.push_back(Output::Event(event));
    }

    fn open(
        &mut self,
        peer: PeerId,
        kind: OutKind,
        metadata: &'static [u8],
        association: Option<FlowIn>,
    ) -> FlowOut {
        let flow = FlowOut(self.next_flow);
        self.next_flow += 1;
        self.flows_out.insert(flow, (peer, kind));
        self.outputs.push_back(Output::Open {
            flow,
            peer,
            metadata,
            association,
        });
        flow
    }

    fn write(
        &mut self,
        flow: FlowOut,
        message: Bytes,
        priority: Priority,
        deadline: Option<Instant>,
    ) {
        self.outputs.push_back(Output::Write {
            flow,
            message,
            priority,
            deadline,
        });
    }

    fn close(&mut self, flow: FlowOut) {
        if self.flows_out.remove(&flow).is_some() {
            self.outputs.push_back(Output::Close(flow));
        }
    }
}
