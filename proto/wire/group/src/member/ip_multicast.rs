//! IP multicast: members of one subnet find each other, and publishers reach all who listen at once.
//!
//! The owner opens the sockets, for [`GroupSpec::ip_multicast`](crate::GroupSpec::ip_multicast), and then calls
//! [`Member::begin_ip_multicast`].

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use rtmfp::address::{Address, Origin};

use super::{Event, Member, Output, Reach};
use crate::MulticastAddress;
use crate::limits::{
    CAST_BURST, CAST_PAUSE, CASTS_WAITING_MAX, CLOCKS_DIFFER_MAX, PRESENCE, PRESENCE_ALONE,
};
use crate::seal::Seal;
use crate::wire::ip_multicast::Cast;

/// What the owner's sockets can do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ground {
    /// The time since 1970.
    pub clock: Duration,
    /// This end's addresses on its subnets, with the port of its endpoint.
    pub addresses: Vec<SocketAddr>,
    /// Whether it can send: for source-specific multicast, only the source can.
    pub sends: bool,
}

#[derive(Debug, Default)]
pub(super) struct IpMulticast {
    /// Once there are sockets.
    open: Option<Open>,
    /// When to tell the subnet that this member is there.
    presence_at: Option<Instant>,
    /// Datagrams for the next bursts.
    waiting: VecDeque<Bytes>,
    /// When the next burst may begin, and how much of the last one is left.
    burst: Option<(Instant, usize)>,
    clocks_differ: bool,
}

#[derive(Debug)]
struct Open {
    seal: Seal,
    /// The owner's clock then.
    clock: (Instant, Duration),
    addresses: Vec<Address>,
    sends: bool,
}

impl Open {
    /// The seconds since 1970.
    fn time(&self, now: Instant) -> u32 {
        let (then, clock) = self.clock;
        let clock = clock + now.saturating_duration_since(then);
        u32::try_from(clock.as_secs() & 0xffff_ffff).unwrap_or_default()
    }
}

impl IpMulticast {
    pub(super) fn deadline(&self) -> Option<Instant> {
        let burst = self.burst.filter(|_| !self.waiting.is_empty());
        self.presence_at
            .into_iter()
            .chain(burst.map(|(at, _)| at))
            .min()
    }
}

impl Member {
    /// The owner has opened sockets for IP multicast, or has done so anew because its networks have changed.
    pub fn begin_ip_multicast(&mut self, ground: Ground, now: Instant) {
        let Some(seal) = Seal::new(&self.spec) else {
            return;
        };
        let reported = ground.addresses.into_iter().map(|at| Address {
            at,
            origin: Origin::Reported,
        });
        self.ip_multicast.open = Some(Open {
            seal,
            clock: (now, ground.clock),
            addresses: reported.take(crate::limits::ADDRESSES_MAX).collect(),
            sends: ground.sends,
        });
        if self.spec.casts_streams() && ground.sends {
            self.cast_published(now);
        }
        if self.spec.has_presence() && ground.sends {
            self.ip_multicast.presence_at = Some(now);
            self.tend_ip_multicast(now);
        }
    }

    /// Whether this member can send by IP multicast.
    #[must_use]
    pub fn has_ip_multicast(&self) -> bool {
        let open = self.ip_multicast.open.as_ref();
        open.is_some_and(|open| open.sends)
    }

    /// A datagram arrived by IP multicast, at this address of the group. It is decrypted in place.
    pub fn handle_cast(
        &mut self,
        via: &MulticastAddress,
        from: SocketAddr,
        datagram: &mut [u8],
        now: Instant,
    ) {
        let is_from_source = via
            .source
            .is_none_or(|source| source == from.ip().to_canonical());
        let Some(open) = self.ip_multicast.open.as_mut().filter(|_| is_from_source) else {
            return;
        };
        let message = open.seal.open(datagram);
        let Some((time, cast)) = message.and_then(|message| Cast::parse(&message)) else {
            return;
        };
        // Recorded datagrams can be replayed only for a short time.
        if u64::from(time.abs_diff(open.time(now))) > CLOCKS_DIFFER_MAX.as_secs() {
            if !std::mem::replace(&mut self.ip_multicast.clocks_differ, true) {
                self.event(Event::ClocksDiffer);
            }
            return;
        }
        match cast {
            Cast::Member { peer, addresses } => {
                self.hear(peer, &addresses, now, now);
                if self.links.is_empty()
                    && let Some(known) = self.heard.get_mut(&peer)
                {
                    // It is there, whatever was tried before.
                    known.dead_until = None;
                }
            }
            Cast::Stream {
                newest,
                end,
                announce,
            } => self.handle_beacon(newest, end, announce, now),
            Cast::Fragment { stream, fragment } => {
                self.handle_cast_fragment(stream, &fragment, now);
            }
        }
    }

    /// Sends a message to all who listen. Returns whether it is on its way.
    pub(super) fn cast(&mut self, cast: &Cast, now: Instant) -> bool {
        let reach = match cast {
            Cast::Member { .. } => Reach::Subnet,
            Cast::Stream { .. } | Cast::Fragment { .. } => Reach::Site,
        };
        let Some(open) = self.ip_multicast.open.as_mut().filter(|open| open.sends) else {
            return false;
        };
        let Some(datagram) = open.seal.seal(&cast.encode(open.time(now))) else {
            return false;
        };
        if reach == Reach::Subnet {
            self.outputs.push_back(Output::Cast { datagram, reach });
            return true;
        }
        if self.ip_multicast.waiting.len() >= CASTS_WAITING_MAX {
            return false;
        }
        self.ip_multicast.waiting.push_back(datagram);
        self.send_burst(now);
        true
    }

    pub(super) fn tend_ip_multicast(&mut self, now: Instant) {
        self.send_burst(now);
        if self.ip_multicast.presence_at.is_none_or(|at| at > now) {
            return;
        }
        let pause = if self.links.is_empty() {
            PRESENCE_ALONE
        } else {
            let hundreds = self.heard.estimate().div_ceil(100);
            // Members that have joined together do not stay in step.
            let share = 50 + self.dice.below(100);
            let hundreds = u32::try_from(hundreds).unwrap_or(u32::MAX);
            PRESENCE.saturating_mul(hundreds) * u32::try_from(share).unwrap_or(100) / 100
        };
        self.ip_multicast.presence_at = now.checked_add(pause);
        let addresses = self.ip_multicast.open.as_ref();
        let addresses = addresses.map(|open| open.addresses.clone());
        let presence = Cast::Member {
            peer: self.peer,
            addresses: addresses.unwrap_or_default(),
        };
        self.cast(&presence, now);
    }

    /// Sends what waits, as much as receivers have room for.
    fn send_burst(&mut self, now: Instant) {
        let it = &mut self.ip_multicast;
        while !it.waiting.is_empty() {
            let (until, left) = match it.burst {
                Some((until, left)) if until > now => (until, left),
                _ => (now + CAST_PAUSE, CAST_BURST),
            };
            it.burst = Some((until, left.saturating_sub(1)));
            if left == 0 {
                return;
            }
            self.outputs
                .extend(it.waiting.pop_front().map(|datagram| Output::Cast {
                    datagram,
                    reach: Reach::Site,
                }));
        }
    }
}
