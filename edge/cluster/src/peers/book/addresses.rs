//! Addresses of peers and initiators.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use rtmfp::address::{Address, Origin};

/// The addresses of a peer. The observed one comes first, because those that do not fit are dropped from the
/// end.
pub(super) fn addresses(observed: SocketAddr, reported: &[SocketAddr]) -> Vec<Address> {
    let first = Address {
        at: observed,
        origin: Origin::Observed,
    };
    let others = reported.iter().filter(|at| **at != observed);
    let others = others.map(|at| Address {
        at: *at,
        origin: Origin::Reported,
    });
    std::iter::once(first).chain(others).collect()
}

/// Dual-stack sockets show IPv4 addresses as IPv6.
pub(super) fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// Whether a reported address is plausible for a peer that was observed at `observed`. Only a peer on the
/// edge's own host may report a loopback address.
pub(super) fn usable(address: &SocketAddr, observed: SocketAddr) -> bool {
    let ip = address.ip();
    address.port() != 0
        && !ip.is_unspecified()
        && !ip.is_multicast()
        && ip != IpAddr::V4(Ipv4Addr::BROADCAST)
        && (!ip.is_loopback() || observed.ip().is_loopback())
}

/// The key of rate limits by sender: an IPv6 client has a whole /64.
pub(super) fn network(address: SocketAddr) -> IpAddr {
    node::http::subscriber(address.ip())
}
