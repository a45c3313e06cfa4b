//! The server that introduces members: memberships are reported to it, and it names neighbours.

use std::net::SocketAddr;
use std::time::Instant;

use rtmfp::address::{Address, Origin};
use rtmfp::endpoint::{Endpoint, SessionId};
use rtmfp::flow::{Options, Priority, ReceiveId};
use rtmfp::session;

use super::{Host, HostEvent, MembershipId};
use crate::wire;

/// The session with a server, and the server's first flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Server {
    /// The session.
    pub session: SessionId,
    /// The server's control flow. It is open when `connect` was accepted.
    pub control: ReceiveId,
    /// The server's address.
    pub address: SocketAddr,
}

impl Host {
    /// Sets the server that introduces members. After a change, it is told of all memberships.
    pub fn set_server(&mut self, endpoint: &mut Endpoint, server: Option<Server>, now: Instant) {
        if self.server == server {
            return;
        }
        self.server = server;
        self.introductions.clear();
        for id in self.memberships.keys().copied().collect::<Vec<_>>() {
            self.register(endpoint, id, now);
        }
    }

    /// Handles an event of the session with the server. Returns whether it was for a group.
    pub fn handle_server_event(
        &mut self,
        endpoint: &mut Endpoint,
        event: &session::Event,
        now: Instant,
    ) -> bool {
        match event {
            session::Event::FlowOpened {
                flow,
                metadata,
                association,
            } if metadata[..] == *wire::SERVER_CHANNEL => {
                let mut all = self.memberships.iter();
                let of = all.find(|(_, it)| it.server.is_some() && it.server == *association);
                match of.map(|(id, _)| *id) {
                    Some(id) => {
                        self.introductions.insert(*flow, id);
                        true
                    }
                    None => false,
                }
            }
            session::Event::Message { flow, message } => {
                let Some(id) = self.introductions.get(flow).copied() else {
                    return false;
                };
                if let Some(peer) = wire::read_neighbour(&message.bytes) {
                    self.with(endpoint, id, now, |member| {
                        member.handle_neighbor(peer, now);
                    });
                }
                true
            }
            session::Event::FlowRejected { flow, .. } => {
                let mut all = self.memberships.iter_mut();
                let Some((id, membership)) = all.find(|(_, it)| it.server == Some(*flow)) else {
                    return false;
                };
                membership.server = None;
                self.events.push_back((*id, HostEvent::Refused));
                true
            }
            session::Event::FlowComplete { flow } | session::Event::FlowBroken { flow } => {
                self.introductions.remove(flow).is_some()
            }
            session::Event::FlowOpened { .. }
            | session::Event::FlowFinished { .. }
            | session::Event::Writable { .. }
            | session::Event::Late { .. }
            | session::Event::ForwardedHello { .. }
            | session::Event::Moved { .. }
            | session::Event::Closed { .. } => false,
        }
    }

    /// Tells the server of a membership.
    pub(super) fn register(&mut self, endpoint: &mut Endpoint, id: MembershipId, now: Instant) {
        let Some(membership) = self.memberships.get_mut(&id) else {
            return;
        };
        membership.server = None;
        let Some(server) = self.server else { return };
        membership.member.set_addresses(vec![Address {
            at: server.address,
            origin: Origin::Relay,
        }]);
        let Some(session) = endpoint.session_mut(server.session) else {
            return;
        };
        let is_without_peers = membership.member.is_without_peers();
        if !membership.member.spec().specifier().server_channel || is_without_peers {
            return;
        }
        let options = Options {
            association: Some(server.control),
            time_critical: false,
        };
        if let Ok(flow) = session.open_flow(wire::SERVER_CHANNEL, options) {
            let join = wire::join(&membership.member.id());
            // A new flow has room.
            let _ = session.write(flow, join, Priority::Control, None, now);
            membership.server = Some(flow);
        }
    }
}
