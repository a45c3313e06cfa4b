//! The neighbours of a member: how they greet each other, and which ones it keeps.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use bytes::Bytes;
use rtmfp::address::{Address, Origin};
use rtmfp::flow::Priority;

use super::traffic::Purpose;
use super::{Event, FlowIn, FlowOut, InKind, Member, OutKind, Output, Session};
use crate::limits::{
    ASK_TO_LEAVE, BALANCE, BALANCE_SOON, DEAD_FOR, DIAL_DIRECT, DIAL_LOST, DIAL_SERVER, DIALS_MAX,
    HEARD_FOR, LATENCY_STEP, LINKS_MAX, LOST_FOR, REPORTED_MAX,
};
use crate::wire::{self, Control, Hello, Report, ReportedMember, own};
use crate::{GroupAddress, PeerId, membership_proof, verify_membership};

/// Neighbours that are chosen for their short round trip.
const CLOSE: usize = 6;

/// A neighbour, or one that is about to become one.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) session: Session,
    /// Our control flow. The hello was sent.
    pub(super) control: FlowOut,
    /// The neighbour's control flow. Its hello was valid.
    pub(super) greeted: Option<FlowIn>,
    /// Whether it understands [`wire::own`].
    pub(super) is_own: bool,
    pub(super) talk: Option<FlowOut>,
    pub(super) objects: Option<FlowOut>,
    latency: Option<Duration>,
    /// Whether it has been sent a report.
    reported: bool,
    /// Whether its next report is the answer to ours.
    awaits: bool,
    /// Whether its first report has arrived.
    heard: bool,
    asked_to_leave: Option<Instant>,
    since: Instant,
}

impl Link {
    /// Whether both have proved their membership.
    pub(super) const fn is_up(&self) -> bool {
        self.greeted.is_some()
    }
}

/// An attempt to reach a member.
#[derive(Debug)]
pub(super) struct Dial {
    until: Instant,
    asks_server: bool,
}

impl Member {
    /// The server, or a program, names a member.
    pub fn handle_neighbor(&mut self, peer: PeerId, now: Instant) {
        if peer == self.peer || self.links.contains_key(&peer) || self.is_without_peers() {
            return;
        }
        self.hear(peer, &[], now, now);
        if let Some(known) = self.heard.get_mut(&peer) {
            // It is there, whatever was tried before.
            known.dead_until = None;
        }
        self.dial(peer, true, now);
    }

    /// A session with a peer is open, as [`Output::Connect`] demanded.
    pub fn handle_connected(&mut self, peer: PeerId, session: Session, now: Instant) {
        if self.dials.remove(&peer).is_some() && !self.links.contains_key(&peer) {
            self.greet(peer, session, now);
        }
    }

    /// A peer cannot be reached.
    pub fn handle_failed(&mut self, peer: PeerId, now: Instant) {
        if let Some(dial) = self.dials.remove(&peer) {
            self.missed(peer, &dial, now);
        }
    }

    /// A peer has opened a control flow and sent its first message. If it is not a member, the flow is
    /// rejected.
    pub fn handle_hello(
        &mut self,
        peer: PeerId,
        session: Session,
        flow: FlowIn,
        hello: &Hello,
        now: Instant,
    ) {
        let is_member = !self.is_without_peers()
            && hello.group == self.id
            && hello.recipient == self.peer
            && verify_membership(&self.spec, &session.near_nonce, &hello.proof);
        if is_member && self.links.get(&peer).is_some_and(Link::is_up) {
            // It has joined anew, and the end of its old session was not noticed here.
            self.forget_link(peer, now);
        }
        let is_known = self.links.contains_key(&peer);
        if !is_member || (!is_known && self.links.len() >= LINKS_MAX) {
            self.outputs.push_back(Output::Reject(flow));
            return;
        }
        self.dials.remove(&peer);
        if !is_known {
            self.greet(peer, session, now);
        }
        let address = Address {
            at: session.far,
            origin: Origin::Observed,
        };
        self.hear(peer, &[address], now, now);
        if let Some(known) = self.heard.get_mut(&peer) {
            (known.dead_until, known.failures, known.lost) = (None, 0, None);
        }
        self.flows_in.insert(flow, (peer, InKind::Control));
        if let Some(link) = self.links.get_mut(&peer) {
            link.greeted = Some(flow);
            link.is_own = hello.is_own;
        }
        self.event(Event::NeighborConnected(peer));
        self.begin_talk(peer);
        self.begin_objects(peer);
    }

    /// The session with a peer is closed.
    pub fn handle_disconnected(&mut self, peer: PeerId, now: Instant) {
        self.forget_link(peer, now);
        self.balance_at = self.balance_at.min(now + BALANCE_SOON);
    }

    /// The session with a peer has timed out: the peer has crashed, or the network is partitioned.
    pub fn handle_lost(&mut self, peer: PeerId, now: Instant) {
        if let Some(known) = self.heard.get_mut(&peer) {
            known.lost = Some(now);
        }
        self.handle_disconnected(peer, now);
    }

    /// Whether the ring is open because this member was lost.
    fn is_gap(&self, peer: &PeerId, now: Instant) -> bool {
        let lost = self.heard.get(peer).and_then(|known| known.lost);
        lost.is_some_and(|lost| now < lost + LOST_FOR)
            && self
                .heard
                .is_adjacent(peer, |it| self.links.contains_key(it))
    }

    pub(super) fn handle_control(&mut self, peer: PeerId, message: &Bytes, now: Instant) {
        match Control::parse(message) {
            Some(Control::Begin) => {
                if self.links.get(&peer).is_some_and(|link| !link.reported) {
                    self.report(peer, true, now);
                }
            }
            Some(Control::Report(report)) => self.handle_report(peer, &report, now),
            Some(Control::Leave) => {
                let best = self.best(now);
                let is_needed = best.contains(&GroupAddress::of(&peer));
                if !is_needed && self.links.len() > self.heard.target() {
                    self.hang_up(peer, now);
                }
            }
            Some(Control::Hello(_) | Control::Greeted) | None => {}
        }
    }

    /// Greets a peer.
    fn greet(&mut self, peer: PeerId, session: Session, now: Instant) {
        let control = self.open(peer, OutKind::Control, wire::CONTROL, None);
        let hello = Hello {
            group: self.id,
            proof: membership_proof(&self.spec, &session.far_nonce),
            recipient: peer,
            is_own: true,
        };
        for message in [Control::Hello(hello), Control::Greeted, Control::Begin] {
            self.write(control, message.encode(), Priority::Control, None);
        }
        let link = Link {
            session,
            control,
            greeted: None,
            is_own: false,
            talk: None,
            objects: None,
            latency: None,
            reported: false,
            awaits: false,
            heard: false,
            asked_to_leave: None,
            since: now,
        };
        self.links.insert(peer, link);
    }

    fn handle_report(&mut self, peer: PeerId, report: &Report, now: Instant) {
        if let Some(yours) = report.yours
            && self.addresses.len() < super::OWN_ADDRESSES_MAX
            && !self.addresses.iter().any(|known| known.at == yours.at)
        {
            self.addresses.push(yours);
        }
        self.hear(peer, &report.mine, now, now);
        for ReportedMember {
            peer,
            age,
            addresses,
        } in &report.members
        {
            let age = Duration::from_secs(*age);
            if let Some(heard) = now.checked_sub(age).filter(|_| age < HEARD_FOR) {
                self.hear(*peer, addresses, heard, now);
            }
        }
        let Some(link) = self.links.get_mut(&peer) else {
            return;
        };
        let is_first = !std::mem::replace(&mut link.heard, true);
        if !std::mem::replace(&mut link.awaits, false) {
            self.report(peer, false, now);
        }
        if is_first {
            self.offer_streams(peer, now);
        }
    }

    /// Sends a report. `asks`: the answer is a report that is not answered.
    fn report(&mut self, peer: PeerId, asks: bool, now: Instant) {
        let Some(link) = self.links.get_mut(&peer) else {
            return;
        };
        link.reported = true;
        link.awaits = asks;
        let (control, far) = (link.control, link.session.far);
        let theirs = GroupAddress::of(&peer);
        let best = self.heard.best(&theirs, now);
        let mut members = Vec::new();
        for address in best {
            let Some(known) = self.heard.at(&address).filter(|known| known.peer != peer) else {
                continue;
            };
            if members.len() < REPORTED_MAX {
                let is_near = self.links.get(&known.peer).is_some_and(Link::is_up);
                let age = now.saturating_duration_since(known.heard).as_secs();
                members.push(ReportedMember {
                    peer: known.peer,
                    age: if is_near { 0 } else { age },
                    addresses: known.addresses.clone(),
                });
            }
        }
        let report = Report {
            yours: Some(Address {
                at: far,
                origin: Origin::Observed,
            }),
            mine: self.addresses.clone(),
            members,
        };
        self.write(control, report.encode(), Priority::Control, None);
    }

    /// A member was heard then, here or by others.
    pub(super) fn hear(
        &mut self,
        peer: PeerId,
        addresses: &[Address],
        heard: Instant,
        now: Instant,
    ) {
        if self.is_without_peers() {
            return;
        }
        let links = &self.links;
        let keeps = |peer: &PeerId| links.contains_key(peer);
        let is_new = self.heard.add(peer, addresses, heard, keeps);
        if is_new && self.links.len() + self.dials.len() < self.heard.target() {
            self.balance_at = self.balance_at.min(now + BALANCE_SOON);
        }
    }

    fn dial(&mut self, peer: PeerId, asks_server: bool, now: Instant) {
        let addresses = self.heard.get(&peer).map(|known| known.addresses.clone());
        let addresses = addresses.unwrap_or_default();
        let asks_server = asks_server || addresses.is_empty();
        let patience = if asks_server {
            DIAL_SERVER
        } else if self.is_gap(&peer, now) {
            DIAL_LOST
        } else {
            DIAL_DIRECT
        };
        let until = now + patience;
        self.dials.insert(peer, Dial { until, asks_server });
        self.outputs.push_back(Output::Connect {
            peer,
            addresses,
            asks_server,
        });
    }

    fn missed(&mut self, peer: PeerId, dial: &Dial, now: Instant) {
        if self.is_gap(&peer, now) {
            // Meanwhile the next member takes its place, and it is not reported to others.
            if let Some(known) = self.heard.get_mut(&peer)
                && known.dead_until.replace(now + BALANCE).is_none()
            {
                self.balance_at = self.balance_at.min(now + BALANCE_SOON);
            }
            return self.dial(peer, false, now);
        }
        if !dial.asks_server && self.has_server {
            // Only the server can reach a member behind a NAT.
            return self.dial(peer, true, now);
        }
        self.outputs.push_back(Output::Release(peer));
        if let Some(known) = self.heard.get_mut(&peer) {
            known.failures += 1;
            let pause = DEAD_FOR * (1 << known.failures.min(4)) / 16;
            known.dead_until = Some(now + pause);
        }
        self.balance_at = self.balance_at.min(now + BALANCE_SOON);
    }

    /// The members that should be neighbours.
    fn best(&self, now: Instant) -> BTreeSet<GroupAddress> {
        let mut best = self.heard.best(&self.address, now);
        let mut close: Vec<_> = self
            .links
            .iter()
            .filter(|(_, link)| link.is_up())
            .map(|(peer, link)| (GroupAddress::of(peer), link))
            .filter(|(address, _)| !best.contains(address))
            // Without steps, noise would replace neighbours all the time.
            .map(|(address, link)| {
                let steps = link.latency.unwrap_or(LATENCY_STEP * 100).as_millis()
                    / LATENCY_STEP.as_millis().max(1);
                (steps, self.address.distance(&address), address)
            })
            .collect();
        close.sort_unstable();
        best.extend(close.into_iter().take(CLOSE).map(|(_, _, address)| address));
        best.extend(self.lucky);
        best
    }

    pub(super) fn balance(&mut self, now: Instant, latency: impl Fn(&PeerId) -> Option<Duration>) {
        self.balance_at = now + BALANCE;
        self.heard.expire(now);
        for (peer, link) in &mut self.links {
            link.latency = latency(peer).or(link.latency);
            if let Some(known) = self.heard.get_mut(peer) {
                known.heard = now;
            }
        }
        if self.lucky.is_none_or(|at| self.heard.at(&at).is_none()) {
            let others = self
                .heard
                .all()
                .filter(|(_, known)| known.dead_until.is_none());
            self.lucky = self.dice.pick(others.map(|(address, _)| *address));
        }
        let (best, target) = (self.best(now), self.heard.target());
        for address in &best {
            let peer = self.heard.at(address).map(|known| known.peer);
            let Some(peer) = peer.filter(|peer| !self.links.contains_key(peer)) else {
                continue;
            };
            let has_room = self.dials.len() < DIALS_MAX || self.is_gap(&peer, now);
            if has_room && !self.dials.contains_key(&peer) {
                self.dial(peer, false, now);
            }
        }
        // Links that go into the count from both sides stay, unless neither needs them.
        let surplus = self.links.len().saturating_sub(target);
        let mut unneeded = Vec::new();
        for (peer, link) in &mut self.links {
            let is_new = link.since + BALANCE > now;
            let was_asked = link
                .asked_to_leave
                .is_some_and(|at| at + ASK_TO_LEAVE > now);
            if unneeded.len() < surplus
                && link.is_up()
                && !is_new
                && !was_asked
                && !self.wanted.contains(peer)
                && !best.contains(&GroupAddress::of(peer))
            {
                link.asked_to_leave = Some(now);
                unneeded.push(link.control);
            }
        }
        for control in unneeded {
            self.write(control, Control::Leave.encode(), Priority::Control, None);
        }
    }

    /// Sends a report to a random neighbour.
    pub(super) fn gossip(&mut self, now: Instant) {
        let up = self
            .links
            .iter()
            .filter(|(_, link)| link.is_up() && !link.awaits);
        let peer = self.dice.pick(up.map(|(peer, _)| *peer));
        if let Some(peer) = peer {
            self.report(peer, true, now);
        }
    }

    /// Gives up attempts that take too long, and links without a greeting.
    pub(super) fn expire_dials(&mut self, now: Instant) {
        let late = self.dials.iter().filter(|(_, dial)| dial.until <= now);
        for peer in late.map(|(peer, _)| *peer).collect::<Vec<_>>() {
            self.handle_failed(peer, now);
        }
        let silent = self.links.iter();
        let silent = silent.filter(|(_, link)| !link.is_up() && link.since + DIAL_SERVER <= now);
        for peer in silent.map(|(peer, _)| *peer).collect::<Vec<_>>() {
            self.hang_up(peer, now);
            if let Some(known) = self.heard.get_mut(&peer) {
                known.dead_until = Some(now + DEAD_FOR);
            }
        }
    }

    /// When the next attempt is given up.
    pub(super) fn dials_due(&self) -> Option<Instant> {
        let dials = self.dials.values().map(|dial| dial.until);
        let silent = self.links.values().filter(|link| !link.is_up());
        dials
            .chain(silent.map(|link| link.since + DIAL_SERVER))
            .min()
    }

    /// Ends a link.
    pub(super) fn hang_up(&mut self, peer: PeerId, now: Instant) {
        let Some(link) = self.links.get(&peer) else {
            return;
        };
        if let Some(flow) = link.greeted {
            self.outputs.push_back(Output::Reject(flow));
        }
        let flows = self.flows_out.iter().filter(|(_, (to, _))| *to == peer);
        for flow in flows.map(|(flow, _)| *flow).collect::<Vec<_>>() {
            self.outputs.push_back(Output::Close(flow));
        }
        self.forget_link(peer, now);
        self.outputs.push_back(Output::Release(peer));
    }

    pub(super) fn forget_link(&mut self, peer: PeerId, now: Instant) {
        self.dials.remove(&peer);
        let Some(link) = self.links.remove(&peer) else {
            return;
        };
        self.flows_in.retain(|_, (from, _)| *from != peer);
        self.flows_out.retain(|_, (to, _)| *to != peer);
        self.leave_streams(&peer);
        self.leave_objects(peer, now);
        self.leave_posts(&peer, now);
        if link.is_up() {
            self.event(Event::NeighborDisconnected(peer));
        }
    }

    /// Sends a message that only members with this crate understand.
    pub(super) fn talk(&mut self, peer: &PeerId, talk: &own::Talk) -> bool {
        let flow = self.links.get(peer).and_then(|link| link.talk);
        if let Some(flow) = flow {
            let message = talk.encode();
            self.traffic.sent(Purpose::of(talk), message.len());
            self.write(flow, message, Priority::Data, None);
        }
        flow.is_some()
    }

    fn begin_talk(&mut self, peer: PeerId) {
        let own = self.links.get(&peer).filter(|link| link.is_own);
        if let Some(greeted) = own.and_then(|link| link.greeted) {
            let talk = self.open(peer, OutKind::Talk, wire::TALK, Some(greeted));
            if let Some(link) = self.links.get_mut(&peer) {
                link.talk = Some(talk);
            }
            self.offer_posts(peer);
        }
    }
}
