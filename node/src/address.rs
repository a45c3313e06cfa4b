//! The address that this machine tells people.

use std::net::{IpAddr, SocketAddr};

/// The address of a listener for other machines: for one on all interfaces, that of the most public one.
#[must_use]
pub fn reachable(listener: SocketAddr) -> SocketAddr {
    if !listener.ip().is_unspecified() {
        return listener;
    }
    let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
    let addresses = interfaces
        .iter()
        .filter_map(|interface| match interface.ip() {
            IpAddr::V4(ip) => Some((
                !interface.is_oper_up() || ip.is_loopback(),
                ip.is_link_local(),
                ip.is_private(),
                ip,
            )),
            IpAddr::V6(_) => None,
        });
    let best = addresses.min_by_key(|&(is_off, is_link_local, is_private, ip)| {
        (ip.is_loopback(), is_off, is_link_local, is_private)
    });
    let ip = best.map_or(std::net::Ipv4Addr::LOCALHOST, |(.., ip)| ip);
    (ip, listener.port()).into()
}
