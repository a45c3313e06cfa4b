//! Ranges of addresses.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use ipnet::IpNet;

/// A range of addresses with a common prefix.
///
/// An IPv4-mapped IPv6 address counts as its IPv4 address. Host bits are kept: `10.1.2.3/8` has the same addresses as
/// `10.0.0.0/8`, but is printed as it was written, and the two are not equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub struct Network(IpNet);

/// The length of `::ffff:0:0/96`, the prefix of IPv4-mapped addresses.
const MAPPED_PREFIX_BITS: u8 = 96;

impl Network {
    /// Every address.
    pub const ALL: [Self; 2] = [
        Self(IpNet::new_assert(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0)),
        Self(IpNet::new_assert(IpAddr::V6(Ipv6Addr::UNSPECIFIED), 0)),
    ];

    /// Whether it contains an address.
    #[must_use]
    pub fn has(&self, ip: IpAddr) -> bool {
        self.0.contains(&ip.to_canonical())
    }

    /// Whether it has only loopback addresses.
    #[must_use]
    pub fn is_loopback(&self) -> bool {
        self.0.network().is_loopback() && self.0.broadcast().is_loopback()
    }
}

/// One address.
impl From<IpAddr> for Network {
    fn from(ip: IpAddr) -> Self {
        Self(ip.to_canonical().into())
    }
}

impl FromStr for Network {
    type Err = ();

    /// `10.0.0.0/8`, or an address alone.
    fn from_str(text: &str) -> Result<Self, ()> {
        // The parser of `IpNet` has other rules: for example, it refuses spaces and an address alone.
        let address = |text: &str| text.trim().parse::<IpAddr>().map_err(|_| ());
        let Some((ip, bits)) = text.split_once('/') else {
            return address(text).map(Self::from);
        };
        let ip = address(ip)?;
        let mut bits: u8 = bits.trim().parse().map_err(|_| ())?;
        if ip != ip.to_canonical() {
            // With a shorter prefix it would be neither an IPv4 nor an IPv6 network.
            bits = bits.checked_sub(MAPPED_PREFIX_BITS).ok_or(())?;
        }
        IpNet::new(ip.to_canonical(), bits)
            .map(Self)
            .map_err(|_| ())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_contains_addresses_with_its_prefix() {
        let has =
            |network: &str, ip: &str| network.parse::<Network>().unwrap().has(ip.parse().unwrap());
        assert!(has("10.0.0.0/8", "10.255.0.1"));
        assert!(has("10.0.0.0/8", "::ffff:10.1.2.3"));
        assert!(has("::ffff:10.0.0.0/104", "10.1.2.3"));
        assert!(has("::ffff:10.1.2.3", "10.1.2.3") && !has("::ffff:10.1.2.3", "10.1.2.4"));
        assert!(!has("10.0.0.0/8", "11.0.0.1"));
        assert!(has("10.1.2.3", "10.1.2.3") && !has("10.1.2.3", "10.1.2.4"));
        assert!(has("fd00::/8", "fd12::1") && !has("fd00::/8", "fe80::1"));
        assert!(has("::/0", "fe80::1") && !has("::/0", "10.0.0.1"));
        assert!(has("0.0.0.0/0", "203.0.113.9"));
        for wrong in [
            "10.0.0.0/33",
            "::/129",
            "10.0.0/8",
            "host",
            "",
            "10.0.0.0/-1",
            "::ffff:10.0.0.0/8",
            "::ffff:10.0.0.0/129",
            "010.0.0.0/8",
            "10.0.0.0/",
        ] {
            assert_eq!(wrong.parse::<Network>(), Err(()), "{wrong}");
        }
    }

    #[test]
    fn a_network_is_printed_with_its_prefix_and_its_host_bits() {
        for (written, printed) in [
            ("10.1.2.3", "10.1.2.3/32"),
            ("FD00::1", "fd00::1/128"),
            ("10.1.2.3/8", "10.1.2.3/8"),
            (" 10.0.0.0 / +008 ", "10.0.0.0/8"),
            ("::ffff:10.1.2.3", "10.1.2.3/32"),
            ("::ffff:10.1.2.3/96", "10.1.2.3/0"),
        ] {
            assert_eq!(written.parse::<Network>().unwrap().to_string(), printed);
        }
    }

    #[test]
    fn a_loopback_network_has_no_other_addresses() {
        let is_loopback = |network: &str| network.parse::<Network>().unwrap().is_loopback();
        for network in ["127.0.0.1", "127.1.2.3/8", "::1", "::ffff:127.0.0.1"] {
            assert!(is_loopback(network), "{network}");
        }
        for network in ["127.0.0.1/7", "::1/127", "0.0.0.0/0", "10.0.0.1"] {
            assert!(!is_loopback(network), "{network}");
        }
    }
}
