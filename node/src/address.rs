//! The IP address of this machine that is shown in URLs.

use std::net::{IpAddr, SocketAddr};

/// The address at which other machines reach a listener. For a listener on all interfaces, it has the most public IP address.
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
