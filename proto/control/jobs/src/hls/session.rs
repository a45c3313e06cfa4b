//! Where the requests of one connection of a pull may go, and which credentials they carry.

use std::collections::BTreeMap;

use url::Url;

use super::Fault;
use super::limits::{COOKIE_BYTES_MAX, LINE_BYTES_MAX, SERVERS_MAX};
use crate::endpoint::Host;

/// The rules for all requests, also for those after a redirect.
///
/// * Only `http` and `https` are requested, and only `https` if the rule's URL has it.
/// * The user and password of the rule's URL go only to its own server, and cookies only to the server that has set them.
pub struct Session {
    first: Url,
    /// The cookies of each server that has been asked, by its web origin.
    servers: BTreeMap<String, Vec<String>>,
}

/// One request to one server.
pub struct Hop {
    /// With user and password, if the server may know them.
    pub url: Url,
    /// The value of the header `Cookie`, or empty.
    pub cookies: String,
}

/// The URL that a playlist or a redirect names.
pub(super) fn resolve(base: &Url, reference: &str) -> Result<Url, Fault> {
    let url = base.join(reference).ok();
    let url = url.filter(|it| it.as_str().len() <= LINE_BYTES_MAX);
    url.ok_or_else(|| Fault::new("broken", "an invalid URL"))
}

impl Session {
    /// Begins with the rule's URL. Returns that URL without user and password, which relative URLs must not inherit.
    ///
    /// # Errors
    /// The URL is invalid.
    pub fn new(url: &str) -> Result<(Self, Url), Fault> {
        let first = Url::parse(url).map_err(|_| Fault::fatal("unreachable", "an invalid URL"))?;
        let mut public = first.clone();
        let _ = (public.set_username(""), public.set_password(None));
        let servers = BTreeMap::new();
        Ok((Self { first, servers }, public))
    }

    /// Prepares a request. `may_reach` applies `jobs.hosts`.
    ///
    /// # Errors
    /// The URL must not be requested.
    pub fn hop(&mut self, url: &Url, may_reach: impl Fn(&Host) -> bool) -> Result<Hop, Fault> {
        let refuse = |why: String| Err(Fault::fatal("refused", why));
        let name = url
            .host_str()
            .map(|it| it.trim_matches(['[', ']']).to_owned());
        let host = name.zip(url.port_or_known_default());
        let host = host.filter(|_| matches!(url.scheme(), "http" | "https"));
        let Some(host) = host.map(|(name, port)| Host { name, port }) else {
            return refuse("its URL is neither http:// nor https://".to_owned());
        };
        if self.first.scheme() == "https" && url.scheme() != "https" {
            return refuse(format!(
                "it is at {host} without TLS, but the rule has https://"
            ));
        }
        if !may_reach(&host) {
            return refuse(format!("it is at {host}, which is not in jobs.hosts"));
        }
        let origin = url.origin().ascii_serialization();
        if self.servers.len() >= SERVERS_MAX && !self.servers.contains_key(&origin) {
            return refuse(format!("the source names more than {SERVERS_MAX} servers"));
        }
        // A server may redirect from its usual port to that of TLS.
        let is_upgrade = url.host() == self.first.host()
            && url.scheme() == "https"
            && (url.port(), self.first.port()) == (None, None);
        let mut url = url.clone();
        if (url.origin() == self.first.origin() || is_upgrade) && url.username().is_empty() {
            let _ = url.set_username(self.first.username());
            let _ = url.set_password(self.first.password());
        }
        let cookies = self.servers.entry(origin).or_default().join("; ");
        Ok(Hop { url, cookies })
    }

    /// Takes a header `Set-Cookie` of the response for `url`. CDNs give their tokens so. Attributes are ignored.
    pub fn set_cookie(&mut self, url: &Url, header: &str) {
        let cookie = header.split(';').next().unwrap_or_default().trim();
        let jar = self.servers.get_mut(&url.origin().ascii_serialization());
        let (Some(jar), Some(equals)) = (jar, cookie.find('=')) else {
            return;
        };
        jar.retain(|it| !it.starts_with(&cookie[..=equals]));
        jar.push(cookie.to_owned());
        while jar.iter().map(|it| it.len() + 2).sum::<usize>() > COOKIE_BYTES_MAX {
            jar.remove(0);
        }
    }

    /// The URL in the header `Location` of the response for `url`.
    ///
    /// # Errors
    /// It is invalid.
    pub fn redirect(url: &Url, location: &[u8]) -> Result<Url, Fault> {
        resolve(url, &String::from_utf8_lossy(location))
    }
}
