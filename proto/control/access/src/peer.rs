//! Where a client is. A listener determines this once, and everything else relies on it.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use crate::Network;

/// The address of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The address for rules, limits, bans and logs. The port is 0 if a proxy has not named it.
    pub address: SocketAddr,
    /// Whether the request may come from another machine although its address is a loopback address: it passed a
    /// proxy, or a browser sent it under a foreign host name.
    pub is_relayed: bool,
}

/// The headers with which HTTP proxies name a client. Repeated headers are joined by commas.
#[derive(Clone, Copy, Debug, Default)]
pub struct Forwarding<'a> {
    /// `X-Forwarded-For`.
    pub forwarded_for: Option<&'a str>,
    /// `Forwarded` (RFC 7239).
    pub forwarded: Option<&'a str>,
    /// `X-Real-IP`.
    pub real_ip: Option<&'a str>,
}

impl Peer {
    /// The other end of a socket.
    #[must_use]
    pub const fn direct(address: SocketAddr) -> Self {
        Self {
            address,
            is_relayed: false,
        }
    }

    /// A client that a proxy has named.
    #[must_use]
    pub const fn relayed(address: SocketAddr) -> Self {
        Self {
            address,
            is_relayed: true,
        }
    }

    /// The address without its port. IPv4 clients of dual-stack sockets have their IPv4 address.
    #[must_use]
    pub const fn ip(&self) -> IpAddr {
        self.address.ip().to_canonical()
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.address.port() {
            0 => self.ip().fmt(f),
            _ => self.address.fmt(f),
        }
    }
}

impl Forwarding<'_> {
    /// The client that a trusted proxy names; `None` if the request has none of the headers.
    ///
    /// A proxy passes on the headers that it does not set, and a client can write anything into those. It is unknown
    /// which header the proxy sets, so all that are present must agree.
    ///
    /// # Errors
    /// A header names no address, or two headers name different clients. The text is for people.
    pub fn client(&self, trusted: &[Network]) -> Result<Option<SocketAddr>, &'static str> {
        let lists = [
            (self.forwarded_for, hop as fn(&str) -> Option<SocketAddr>),
            (self.forwarded, element),
            (self.real_ip, hop),
        ];
        let is_trusted = |at: &SocketAddr| trusted.iter().any(|network| network.has(at.ip()));
        let mut named = Vec::new();
        for (list, read) in lists {
            let Some(list) = list else { continue };
            // Each proxy appends its peer, so the client is the last one that is no proxy of ours.
            let mut client = None;
            for hop in list.rsplit(',') {
                let address = read(hop).ok_or("a forwarding header names no IP address")?;
                client = Some(address);
                if !is_trusted(&address) {
                    break;
                }
            }
            named.extend(client);
        }
        let ip = |at: &SocketAddr| at.ip().to_canonical();
        match named.split_first() {
            Some((first, others)) if others.iter().all(|other| ip(other) == ip(first)) => {
                Ok(Some(*first))
            }
            Some(_) => Err("Forwarded, X-Forwarded-For and X-Real-IP name different clients"),
            None => Ok(None),
        }
    }
}

/// `192.0.2.7`, `192.0.2.7:4711`, `2001:db8::1`, `[2001:db8::1]` or `[2001:db8::1]:4711`.
fn hop(text: &str) -> Option<SocketAddr> {
    let text = text.trim().trim_matches('"');
    let bare = text.strip_circumfix('[', ']');
    let without_port = bare
        .unwrap_or(text)
        .parse()
        .map(|ip| SocketAddr::new(ip, 0));
    without_port.or_else(|_| text.parse()).ok()
}

/// `for=192.0.2.7;proto=https`.
fn element(text: &str) -> Option<SocketAddr> {
    let mut pairs = text.split(';').filter_map(|pair| pair.split_once('='));
    let (_, node) = pairs.find(|(name, _)| name.trim().eq_ignore_ascii_case("for"))?;
    hop(node)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(headers: [&str; 3]) -> Result<String, &'static str> {
        let [forwarded_for, forwarded, real_ip] = headers.map(|it| (!it.is_empty()).then_some(it));
        let forwarding = Forwarding {
            forwarded_for,
            forwarded,
            real_ip,
        };
        let client = forwarding.client(&["10.0.0.0/8".parse().unwrap()])?;
        Ok(client.map_or_else(String::new, |at| Peer::relayed(at).to_string()))
    }

    #[test]
    fn the_client_is_the_last_hop_that_is_no_trusted_proxy() {
        for (headers, expected) in [
            (["", "", ""], ""),
            (["192.0.2.7", "", ""], "192.0.2.7"),
            (["127.0.0.1, 192.0.2.7, 10.0.0.2", "", ""], "192.0.2.7"),
            (["rubbish, 192.0.2.7:4711", "", ""], "192.0.2.7:4711"),
            (["10.0.0.3,10.0.0.2", "", ""], "10.0.0.3"),
            (["::ffff:192.0.2.7", "", "192.0.2.7"], "192.0.2.7"),
            (
                ["", "for=1.1.1.1, proto=h;For=\"[2001:db8::1]\"", ""],
                "2001:db8::1",
            ),
            (["", "", " 2001:db8::1 "], "2001:db8::1"),
        ] {
            assert_eq!(client(headers).as_deref(), Ok(expected), "{headers:?}");
        }
    }

    #[test]
    fn a_header_that_the_proxy_has_only_passed_on_gives_no_address() {
        for headers in [
            ["127.0.0.1", "", "192.0.2.7"],
            ["192.0.2.7", "for=10.0.0.1", ""],
            ["unknown", "", ""],
            ["", "for=_hidden", ""],
        ] {
            assert!(client(headers).is_err(), "{headers:?}");
        }
    }
}
