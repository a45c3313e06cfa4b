//! Whether a request that arrives from the loopback was made on this machine, for this machine.

use std::net::IpAddr;

use http::uri::Authority;
use http::{HeaderMap, Uri, header};

/// Headers that reverse proxies and CDNs add.
const FORWARDING: [&str; 8] = [
    "forwarded",
    "x-forwarded-for",
    "x-real-ip",
    "via",
    "x-forwarded-host",
    "x-forwarded-proto",
    "cf-connecting-ip",
    "true-client-ip",
];

/// Whether a proxy has passed the request on. Its client is then never local, whatever the peer's address.
pub fn is_forwarded(headers: &HeaderMap) -> bool {
    headers
        .keys()
        .any(|name| FORWARDING.contains(&name.as_str()))
}

/// Whether the authority and each `Host` header are absent, `localhost`, a name below `localhost`, or a loopback or
/// unspecified IP address. Any other name can be made to resolve to the loopback (DNS rebinding).
pub fn has_local_host(uri: &Uri, headers: &HeaderMap) -> bool {
    let mut hosts = headers.get_all(header::HOST).iter();
    uri.authority().is_none_or(is_local)
        && hosts.all(|host| Authority::try_from(host.as_bytes()).is_ok_and(|host| is_local(&host)))
}

fn is_local(authority: &Authority) -> bool {
    if authority.as_str().contains('@') {
        return false;
    }
    let host = authority.host();
    if let Ok(ip) = host.trim_matches(['[', ']']).parse::<IpAddr>() {
        let ip = ip.to_canonical();
        return ip.is_loopback() || ip.is_unspecified();
    }
    let mut labels = host.strip_suffix('.').unwrap_or(host).rsplit('.');
    labels
        .next()
        .is_some_and(|last| last.eq_ignore_ascii_case("localhost"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts(names: &[&'static str]) -> HeaderMap {
        let header = |name: &&'static str| (header::HOST, http::HeaderValue::from_static(name));
        names.iter().map(header).collect()
    }

    #[test]
    fn only_names_of_the_loopback_are_local() {
        let path = Uri::from_static("/keys");
        for local in [
            "localhost",
            "LocalHost.:9352",
            "edge.localhost",
            "127.0.3.1:80",
            "0.0.0.0:1",
            "[::1]:9352",
            "[::]",
            "[::ffff:127.0.0.1]",
        ] {
            assert!(has_local_host(&path, &hosts(&[local])), "{local}");
        }
        for foreign in [
            "example.org",
            "localhost.example.org",
            "notlocalhost",
            "127.0.0.1.example.org",
            "example.org@localhost",
            "192.0.2.1",
            "",
        ] {
            assert!(!has_local_host(&path, &hosts(&[foreign])), "{foreign}");
        }
        assert!(has_local_host(&path, &hosts(&[])));
        assert!(!has_local_host(&path, &hosts(&["localhost", "a.example"])));
        let foreign = Uri::from_static("http://example.org/keys");
        assert!(!has_local_host(&foreign, &hosts(&["localhost"])));
    }
}
