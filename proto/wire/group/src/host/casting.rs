//! IP multicast for memberships: the owner has the sockets.

use std::net::SocketAddr;
use std::time::Instant;

use bytes::Bytes;
use rtmfp::endpoint::Endpoint;

use super::{Host, HostEvent, MembershipId};
use crate::MulticastAddress;
use crate::member::{Ground, Reach};

/// What the owner's sockets for IP multicast must do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Casting {
    /// Open them. Answer with [`Host::handle_ground`].
    Open {
        /// For whom.
        of: MembershipId,
        /// Where to listen and send.
        addresses: Vec<MulticastAddress>,
    },
    /// Send a datagram to every address of the membership.
    Send {
        /// For whom.
        of: MembershipId,
        /// The datagram.
        datagram: Bytes,
        /// How far it goes.
        reach: Reach,
    },
    /// Close them.
    Close(MembershipId),
}

impl Host {
    /// The next thing that the sockets for IP multicast must do.
    pub fn poll_casting(&mut self) -> Option<Casting> {
        self.castings.pop_front()
    }

    /// The sockets for IP multicast are open, or why not.
    pub fn handle_ground(
        &mut self,
        endpoint: &mut Endpoint,
        id: MembershipId,
        ground: Result<Ground, String>,
        now: Instant,
    ) {
        match ground {
            Ok(ground) => {
                self.with(endpoint, id, now, |member| {
                    member.begin_ip_multicast(ground, now);
                });
            }
            Err(why) => self.events.push_back((id, HostEvent::NoIpMulticast(why))),
        }
    }

    /// A datagram arrived for a membership by IP multicast, at this address of the group.
    pub fn handle_cast(
        &mut self,
        endpoint: &mut Endpoint,
        (id, via): (MembershipId, &MulticastAddress),
        from: SocketAddr,
        datagram: &mut [u8],
        now: Instant,
    ) {
        self.with(endpoint, id, now, |member| {
            member.handle_cast(via, from, datagram, now);
        });
    }
}
