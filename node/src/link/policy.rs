//! Decides which peers a listener accepts without the shared secret.

use std::net::{IpAddr, Ipv4Addr};

use ipnet::Ipv4Net;

/// Ranges that private networks use besides those of RFC 1918: carrier-grade NAT (RFC 6598),
/// benchmarks (RFC 2544), and the reserved range.
const SHARED_NETWORKS: [Ipv4Net; 3] = [
    Ipv4Net::new_assert(Ipv4Addr::new(100, 64, 0, 0), 10),
    Ipv4Net::new_assert(Ipv4Addr::new(198, 18, 0, 0), 15),
    Ipv4Net::new_assert(Ipv4Addr::new(240, 0, 0, 0), 4),
];

/// The peers that are accepted although they prove no secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    /// None: the secret is required.
    Nobody,
    /// Those with a trusted certificate, which TLS has checked before.
    Certified,
    /// Those on this machine or in private networks, while a running cluster gets its secret.
    Private,
    /// All.
    Everybody,
}

/// Why a peer without a secret is refused. Both ends report the text, which must not exceed 126
/// bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    #[error("the origin requires the link secret, and the client has none: set link.secret_file")]
    SecretRequired,
    #[error(
        "the origin refuses links from public addresses without link.secret_file, link.tls or \
         link.open = true"
    )]
    PublicAddress,
}

impl Policy {
    /// Checks a peer without a secret. `ends` are the peer's address and the local one of a TCP
    /// connection.
    pub(super) fn check(self, ends: Option<(IpAddr, IpAddr)>) -> Result<(), Refusal> {
        let is_near = |(peer, local)| peer == local || is_private(peer);
        match self {
            Self::Nobody => Err(Refusal::SecretRequired),
            Self::Private if !ends.is_none_or(is_near) => Err(Refusal::PublicAddress),
            Self::Certified | Self::Private | Self::Everybody => Ok(()),
        }
    }

    /// What operators must know if peers are accepted without any authentication.
    pub const fn warning(self) -> Option<&'static str> {
        match self {
            Self::Nobody | Self::Certified => None,
            Self::Private => Some(
                "links need no authentication: every host in a private network that reaches this \
                 origin can control the cluster; remove link.secret_optional",
            ),
            Self::Everybody => Some(
                "links need no authentication: every host that reaches this origin can control the \
                 cluster; remove link.secret_optional and link.open",
            ),
        }
    }
}

/// Whether an address is in a range that private networks use and the Internet does not route.
fn is_private(ip: IpAddr) -> bool {
    match ip.to_canonical() {
        IpAddr::V4(ip) => {
            let is_shared = SHARED_NETWORKS.iter().any(|it| it.contains(&ip));
            ip.is_loopback() || ip.is_private() || ip.is_link_local() || is_shared
        }
        IpAddr::V6(ip) => ip.is_loopback() || ip.is_unique_local() || ip.is_unicast_link_local(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(policy: Policy, peer: &str) -> Result<(), Refusal> {
        policy.check(Some((peer.parse().unwrap(), [203, 0, 113, 1].into())))
    }

    #[test]
    fn an_optional_secret_is_optional_only_in_private_networks() {
        let near = "127.0.0.9 10.1.2.3 172.31.0.1 192.168.0.1 169.254.7.7 100.64.0.1 100.127.0.1 \
                    198.19.0.1 240.0.0.1 ::1 fd00::1 fe80::1 ::ffff:10.0.0.1 203.0.113.1";
        for peer in near.split(' ') {
            assert_eq!(check(Policy::Private, peer), Ok(()), "{peer}");
            assert_eq!(check(Policy::Nobody, peer), Err(Refusal::SecretRequired));
        }
        let public = "203.0.113.2 172.32.0.1 100.63.0.1 100.128.0.1 198.20.0.1 2001:db8::1 \
                      ::ffff:203.0.113.2 64:ff9b::a00:1";
        for peer in public.split(' ') {
            let refused = check(Policy::Private, peer);
            assert_eq!(refused, Err(Refusal::PublicAddress), "{peer}");
            assert_eq!(check(Policy::Everybody, peer), Ok(()));
            assert_eq!(check(Policy::Certified, peer), Ok(()));
        }
    }

    #[test]
    fn refusals_fit_into_a_header() {
        for refusal in [Refusal::SecretRequired, Refusal::PublicAddress] {
            assert!(refusal.to_string().len() <= 126);
        }
    }
}
