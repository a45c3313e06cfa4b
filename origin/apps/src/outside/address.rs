//! Which hosts scripts may connect to (`apps.connect`).
//!
//! A destination is checked as the value that its client connects to, never as text: parsers disagree about text such as
//! `http:HOST/?://other/`.

use std::net::IpAddr;
use std::sync::Arc;

use client::Target;
use reqwest::Url;
use script::Destination;

/// The entries of `apps.connect`. Clones are the same.
#[derive(Clone, Default)]
pub(crate) struct Allowed(Arc<[String]>);

/// What a `NetConnection` connects to.
pub(super) enum Server {
    /// A gateway of Flash Remoting.
    Web(Url),
    /// This cluster. It is reached through a link to an edge, not by the host in the URL.
    Own(Target),
    /// Another RTMP server.
    Other(Target),
}

impl Server {
    /// `rtmp:/app` and `rtmp://localhost/app` mean this cluster.
    pub(super) fn parse(address: &str) -> Result<Self, String> {
        if let Some(url) = Url::parse(address).ok().filter(is_web) {
            return Ok(Self::Web(url));
        }
        let whole = match address.split_once(":/") {
            Some((scheme, rest)) if !rest.starts_with('/') => {
                format!("{scheme}://localhost/{rest}")
            }
            _ => address.to_owned(),
        };
        let target = Target::connection(&whole).map_err(|error| error.to_string())?;
        let host = target.host.to_ascii_lowercase();
        let is_local = matches!(host.as_str(), "" | "localhost" | "127.0.0.1" | "::1");
        let is_usual = [1935, target.scheme.default_port()].contains(&target.port);
        Ok(match is_local && is_usual {
            true => Self::Own(target),
            false => Self::Other(target),
        })
    }
}

fn is_web(url: &Url) -> bool {
    matches!(url.scheme(), "http" | "https")
}

impl Allowed {
    pub(crate) fn new(entries: &[String]) -> Self {
        Self(entries.iter().map(|it| it.to_ascii_lowercase()).collect())
    }

    /// The errors of this and the other checks name only host and port: a URL may contain secrets.
    pub(crate) fn check(&self, to: Destination<'_>) -> Result<(), String> {
        match to {
            Destination::Web(address) => self.check_url(&parse_url(address)?),
            Destination::Socket(host, port) => self.check_host(host, port),
            // An invalid URL fails later, with a status for the script.
            Destination::Connection(address) => {
                Server::parse(address).map_or(Ok(()), |server| self.check_server(&server))
            }
        }
    }

    /// Checks a destination in the source text of a script. `None` is a host that the script computes, which any entry may
    /// stand for.
    pub(crate) fn check_source(&self, to: Option<Destination<'_>>) -> Result<(), String> {
        match to {
            Some(to) => self.check(to),
            None if self.0.is_empty() => {
                Err("the script computes a host, and apps.connect must list it unless it is this cluster".to_owned())
            }
            None => Ok(()),
        }
    }

    pub(super) fn check_server(&self, server: &Server) -> Result<(), String> {
        match server {
            Server::Web(url) => self.check_url(url),
            Server::Own(_) => Ok(()),
            Server::Other(target) => self.check_host(&target.host, target.port),
        }
    }

    pub(super) fn check_url(&self, url: &Url) -> Result<(), String> {
        match (url.host_str(), url.port_or_known_default()) {
            (Some(host), Some(port)) if is_web(url) => {
                self.check_host(host.trim_matches(['[', ']']), port)
            }
            _ => Err("the URL must begin with http:// or https://".to_owned()),
        }
    }

    /// An IPv6 address has no brackets.
    pub(super) fn check_host(&self, host: &str, port: u16) -> Result<(), String> {
        // Resolvers give some other characters a meaning, such as `%` in `::1%.example.com`.
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        if host.parse::<IpAddr>().is_err() && !host.chars().all(is_plain) {
            return Err("the host name is invalid".to_owned());
        }
        let host = host.to_ascii_lowercase();
        (self.0.iter().any(|entry| matches(entry, &host, port)))
            .ok_or_else(|| format!("apps.connect does not list {host}, port {port}"))
    }
}

pub(super) fn parse_url(address: &str) -> Result<Url, String> {
    Url::parse(address).map_err(|error| format!("the URL is invalid: {error}"))
}

fn matches(entry: &str, host: &str, port: u16) -> bool {
    // The port follows the last colon, unless that belongs to an IPv6 address.
    let (name, listed_port) = match entry.rsplit_once(':') {
        Some((name, port)) if !name.contains(':') || name.ends_with(']') => (name, Some(port)),
        _ => (entry, None),
    };
    let name = name.trim_matches(['[', ']']);
    let is_host = match (name.strip_prefix('*'), name.parse::<IpAddr>()) {
        (Some(end), _) => host.ends_with(end),
        (None, Ok(address)) => host.parse() == Ok(address),
        (None, Err(_)) => host == name,
    };
    is_host && listed_port.is_none_or(|listed| listed.parse() == Ok(port))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use script::Destination::{Connection, Socket, Web};

    use super::*;

    #[test]
    fn only_listed_hosts_are_allowed() {
        for (to, entry, expected) in [
            (Web("http://a.example/x?y"), "a.example", true),
            (Web("http://A.example:8080/x"), "a.Example", true),
            (Web("http://a.example:8080/x"), "a.example:8080", true),
            (Web("http://a.example:81/x"), "a.example:8080", false),
            (Web("https://a.example/"), "a.example:443", true),
            (Web("http://a.example"), "*.example", true),
            (Web("http://badexample"), "*.example", false),
            (Web("http://anything/"), "*", true),
            (Web("file:///a"), "*", false),
            (Web("http://a.example@evil/"), "a.example", false),
            (Web("http://evil#a.example"), "a.example", false),
            (Web("http://evil\\.example/"), "*.example", false),
            (Web(" http:evil/"), "a.example", false),
            (Web("http:evil/?://a.example/"), "a.example", false),
            (Web("http://[0::1]:9/"), "[::0:1]:9", true),
            (Web("http://localhost/"), "", false),
            (Web("rtmp://localhost/live"), "", false),
            (Connection(" http:evil/"), "a.example", false),
            (Connection("http:evil/?://a.example/"), "a.example", false),
            (Connection("http://127.0.0.1:1935/"), "", false),
            (Connection("rtmp://other/live"), "", false),
            (Connection("rtmp://other/live"), "other:1935", true),
            (Connection("rtmp://[::1]:9/live"), "[::1]:9", true),
            (Connection("rtmp://localhost/live"), "", true),
            (Connection("rtmp://localhost:1936/live"), "", false),
            (Connection("rtmp:/live"), "", true),
            (Socket("localhost", 1935), "", false),
            (Socket("localhost", 1935), "localhost:1935", true),
            (Socket("a.example:80/", 22), "a.example:80", false),
            (Socket("::1%.example", 22), "*.example", false),
        ] {
            let checked = Allowed::new(&[entry.to_owned()]).check(to);
            assert_eq!(checked.is_ok(), expected, "{to:?} {entry}");
        }
        // The query ends the host, so this URL has no application, and nothing connects to it.
        assert!(Server::parse("rtmp://a.example?.evil/live").is_err());
    }

    #[test]
    fn a_url_without_a_host_means_this_cluster() {
        for own in ["rtmp:/live/room1", "rtmp://localhost/live/room1"] {
            let server = Server::parse(own);
            assert!(matches!(server, Ok(Server::Own(target)) if target.app == "live/room1"));
        }
        assert!(Server::parse("live").is_err());
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 2000,
            failure_persistence: None,
            rng_seed: RngSeed::Fixed(30),
            ..ProptestConfig::default()
        })]

        #[test]
        fn an_allowed_url_leads_to_the_listed_host(
            address in r"[ \t]?(http|rtmp):/{0,2}(listed|other|localhost|://|[/\\?#@: \t]){1,6}",
        ) {
            let allowed = Allowed::new(&["listed".to_owned()]);
            if allowed.check(Web(&address)).is_ok() {
                let url = Url::parse(&address).unwrap();
                prop_assert_eq!(url.host_str(), Some("listed"));
            }
            if allowed.check(Connection(&address)).is_ok() {
                match Server::parse(&address) {
                    Ok(Server::Web(url)) => prop_assert_eq!(url.host_str(), Some("listed")),
                    Ok(Server::Other(target)) => prop_assert_eq!(target.host, "listed"),
                    Ok(Server::Own(_)) | Err(_) => {}
                }
            }
        }
    }
}
