//! The URLs of destinations and sources.
//!
//! Everything but scheme, host and port is secret: users put keys into paths, too. The name of a stream can fill
//! `{stream}` (`live/a`) and `{name}` (`a`) in the path, the query and the key. The URL is split before that, so a name
//! cannot change the host.

mod rtmp;

use model::secret::Redactor;
use model::{Secret, StreamKey, url};
use serde::{Deserialize, Serialize};

pub use self::rtmp::{Approach, Server};
use self::rtmp::{split, split_in_query, split_path, with_usual_app};
use crate::limits::URL_MAX;

/// The protocol of a URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are the schemes")]
pub enum Scheme {
    Rtmp,
    Rtmps,
    Rtsp,
    Rtsps,
    Http,
    Https,
    Srt,
}

/// Each scheme with its name and its default port.
const SCHEMES: [(Scheme, &str, u16); 7] = [
    (Scheme::Rtmp, "rtmp", 1935),
    (Scheme::Rtmps, "rtmps", 443),
    (Scheme::Rtsp, "rtsp", 554),
    (Scheme::Rtsps, "rtsps", 322),
    (Scheme::Http, "http", 80),
    (Scheme::Https, "https", 443),
    (Scheme::Srt, "srt", 0),
];

/// A URL. `Display` and `Debug` show only scheme, host and port.
#[derive(Clone, PartialEq, Eq, derive_more::Display, derive_more::Debug)]
#[display("{}://{}", self.scheme.entry().0, self.authority())]
#[debug("{self}")]
pub struct Endpoint {
    /// Its protocol.
    pub scheme: Scheme,
    /// Its server.
    pub host: Host,
    /// `user:password`, or empty.
    login: Secret,
    /// Path and query.
    rest: Secret,
    /// The stream name of RTMP or the stream ID of SRT, if it is given apart from the URL.
    key: Secret,
}

/// A host and a port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[display("{}:{}", self.bracketed(), self.port)]
pub struct Host {
    /// In lower case; an IPv6 address has no brackets.
    pub name: String,
    /// The scheme's default if the URL has none.
    pub port: u16,
}

const PLACEHOLDERS: [&str; 2] = ["{stream}", "{name}"];

/// A parameter whose name contains one of these has a password or a key.
const CREDENTIALS: [&str; 8] = [
    "pass", "pw", "key", "token", "secret", "auth", "sig", "streamid",
];

impl Scheme {
    /// Whether it is `rtmp` or `rtmps`.
    #[must_use]
    pub const fn is_rtmp(self) -> bool {
        matches!(self, Self::Rtmp | Self::Rtmps)
    }

    fn entry(self) -> (&'static str, u16) {
        let found = SCHEMES.iter().find(|(scheme, ..)| *scheme == self);
        found.map_or(("", 0), |(_, name, port)| (name, *port))
    }
}

impl Endpoint {
    /// `key` may be empty. White space around both is ignored.
    ///
    /// # Errors
    /// What was expected. It repeats nothing of the input.
    pub fn parse(text: &str, key: &str) -> Result<Self, &'static str> {
        let (text, key) = (text.trim(), key.trim());
        if text.len().max(key.len()) > URL_MAX {
            return Err("at most 2048 bytes");
        }
        if [text, key].iter().any(|it| it.contains(char::is_control)) {
            return Err("one line without control characters");
        }
        let unknown =
            "a URL with rtmp://, rtmps://, rtsp://, rtsps://, http://, https:// or srt://";
        let parts = url::Url::parse(text).ok_or(unknown)?;
        let mut schemes = SCHEMES.into_iter();
        let found = schemes.find(|(_, name, _)| name.eq_ignore_ascii_case(parts.scheme));
        let (scheme, _, usual) = found.ok_or(unknown)?;
        let (login, rest) = (parts.login.unwrap_or_default(), parts.rest);
        let host = Host::of(parts, usual, scheme == Scheme::Srt);
        // Otherwise the beginning of such a password would be shown as a host and a port.
        let is_ambiguous = login.is_empty()
            && !scheme.is_rtmp()
            && parts.server.contains(':')
            && url::without_query(rest).contains('@');
        // FFmpeg ends the host at `#`, and would connect to another one than `jobs.hosts` has allowed.
        let is_ambiguous = is_ambiguous || login.contains('#');
        let host =
            host.filter(|_| !is_ambiguous)
                .ok_or(match is_ambiguous || rest.contains('@') {
                    true => {
                        "a password with %2F, %3F and %23 for /, ? and #, and a path with %40 for @"
                    }
                    false => "a host and a port such as example.com:1935, without placeholders",
                })?;
        let is_whole = |(user, password): (&str, &str)| !user.is_empty() && !password.is_empty();
        if scheme.is_rtmp() && !login.is_empty() && !login.split_once(':').is_some_and(is_whole) {
            return Err("both a user and a password, as in rtmp://USER:PASSWORD@example.com/live");
        }
        let lacks_app = url::without_query(rest).trim_matches('/').is_empty();
        if scheme.is_rtmp() && lacks_app && key.is_empty() {
            return Err("an application after the host, such as rtmp://example.com/live, or a key");
        }
        let rest = match scheme.is_rtmp() {
            true => with_usual_app(&host, rest),
            false => rest.to_owned(),
        };
        if !scheme.is_rtmp() && scheme != Scheme::Srt && !key.is_empty() {
            return Err("no key beside a URL that is neither RTMP nor SRT");
        }
        Ok(Self {
            scheme,
            host,
            login: login.into(),
            rest: rest.into(),
            key: key.into(),
        })
    }

    /// Whether each stream has a URL of its own.
    #[must_use]
    pub fn is_per_stream(&self) -> bool {
        let has = |text: &str| PLACEHOLDERS.iter().any(|it| text.contains(it));
        let (rest, key) = (self.rest.expose(), self.key.expose());
        let lacks_name = self.scheme.is_rtmp() && split(rest).1.is_none();
        has(rest) || has(key) || lacks_name && key.is_empty() && !rest.contains('#')
    }

    /// Whether it can be the destination of a push.
    pub(crate) fn takes_push(&self) -> bool {
        matches!(self.scheme, Scheme::Rtmp | Scheme::Rtmps)
            || self.is_native_srt() && !self.is_listener()
    }

    /// Whether it waits for an SRT encoder to connect.
    #[must_use]
    pub fn is_listener(&self) -> bool {
        let mut modes = url::values(url::split_query(self.rest.expose()).1, "mode");
        self.scheme == Scheme::Srt && modes.any(|mode| mode == "listener")
    }

    /// The application and the stream name of RTMP. Without a key, the name is what follows `#`, or else the URL is split as
    /// FFmpeg splits it. A URL with only an application gets `{name}`.
    #[must_use]
    pub fn rtmp(&self, stream: &StreamKey) -> (String, String) {
        let fill = |template: &str| fill(template, stream, as_rtmp_name);
        let app = |text: &str| text.trim_matches('/').to_owned();
        let (rest, key) = (self.rest.expose(), self.key.expose());
        if !key.is_empty() {
            return (app(&fill(rest)), fill(key));
        }
        if let Some((path, name)) = rest.split_once('#') {
            return (app(&fill(path)), fill(name));
        }
        if let Some((path, name)) = split_in_query(rest) {
            return (app(&fill(path)), fill(name.unwrap_or("{name}")));
        }
        let filled = fill(rest);
        match split_path(&filled) {
            (path, Some(name)) => (app(path), name.to_owned()),
            (path, None) => (app(path), fill("{name}")),
        }
    }

    /// The whole URL, with its secrets.
    #[must_use]
    pub fn url(&self, stream: &StreamKey) -> String {
        let (scheme, login) = (self.scheme.entry().0, self.login.expose());
        let at = if login.is_empty() { "" } else { "@" };
        let rest = fill(self.rest.expose(), stream, |it| {
            url::encode_path(it).into_owned()
        });
        format!("{scheme}://{login}{at}{}{rest}", self.authority())
    }

    /// The target of an RTSP redirect. Only the same host gets the login. `None` for another protocol, and from `rtsps` to `rtsp`.
    #[must_use]
    pub fn redirected(&self, stream: &StreamKey, location: &str) -> Option<Self> {
        let whole = self.url(stream);
        let rest = url::Url::parse(&whole)?.rest;
        let next = ::url::Url::parse(&format!("{self}{rest}")).and_then(|it| it.join(location));
        let mut next = Self::parse(next.ok()?.as_str(), "").ok()?;
        if next.login.expose().is_empty() && next.host.name == self.host.name {
            next.login = self.login.clone();
        }
        (next.scheme == self.scheme || next.scheme == Scheme::Rtsps).then_some(next)
    }

    /// Checks the options of an SRT URL. [`Self::parse`] does not, so that rules that earlier releases have stored still load.
    ///
    /// # Errors
    /// What was expected. It repeats nothing of the URL.
    pub fn check_options(&self) -> Result<(), &'static str> {
        match self.scheme == Scheme::Srt {
            true => crate::srt::check(self.login.expose(), self.rest.expose(), self.key.expose()),
            false => Ok(()),
        }
    }

    /// The options of an SRT URL for a stream.
    ///
    /// # Errors
    /// What was expected. It repeats nothing of the URL.
    pub fn srt(&self, stream: &StreamKey) -> Result<crate::srt::Options, &'static str> {
        let fill = |template: &str| fill(template, stream, crate::srt::escape_name);
        crate::srt::Options::parse(self.rest.expose(), self.key.expose(), &fill)
    }

    /// Whether it is an SRT URL whose options Selvage can follow without FFmpeg.
    #[must_use]
    pub fn is_native_srt(&self) -> bool {
        self.scheme == Scheme::Srt && !crate::srt::needs_ffmpeg(self.rest.expose())
    }

    /// A message of the other server or of FFmpeg without the secrets of this URL, and without control characters.
    #[must_use]
    pub fn redact(&self, text: &str) -> String {
        let unfilled = |secret: &Secret| {
            let text = secret.expose().to_owned();
            PLACEHOLDERS
                .iter()
                .fold(text, |all, it| all.replace(it, "/"))
        };
        let (rest, mut redactor) = (unfilled(&self.rest), Redactor::default());
        for user_or_password in self.login.expose().splitn(2, ':') {
            redactor.add_credential(user_or_password);
        }
        // An RTMP server may repeat the application with its query, from which a password can be guessed.
        for (at, _) in text.match_indices("response=").take(4) {
            let response = text[at..].split(['=', '&', ' ']).nth(1);
            redactor.add_credential(response.unwrap_or_default());
        }
        redactor.add_credential(&unfilled(&self.key));
        if self.scheme.is_rtmp() && self.key.expose().is_empty() {
            // The stream name of RTMP is usually the key.
            let template = self.rest.expose();
            let fragment = template.split_once('#').map(|(_, name)| name);
            let name = fragment.or(split(template).1).unwrap_or_default();
            redactor.add_credential(&unfilled(&url::without_query(name).into()));
        }
        let (path, query) = url::split_query(&rest);
        for segment in path.split(['/', '#']) {
            redactor.add_path(segment);
        }
        for (name, value) in url::pairs(query) {
            // A key may take the place of a parameter.
            redactor.add_path(name);
            let name = name.to_ascii_lowercase();
            match CREDENTIALS.iter().any(|it| name.contains(it)) {
                true => redactor.add_credential(value),
                false => redactor.add_path(value),
            }
        }
        redactor.apply(text)
    }

    fn authority(&self) -> String {
        match self.host.port == self.scheme.entry().1 {
            true => self.host.bracketed(),
            false => self.host.to_string(),
        }
    }
}

impl Host {
    /// `usual` is the default port, or 0.
    fn of(url: url::Url<'_>, usual: u16, may_be_empty: bool) -> Option<Self> {
        let port = url.port().ok()?.unwrap_or(usual);
        let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
        let is_valid = match url.server.starts_with('[') {
            true => url.host().parse::<std::net::Ipv6Addr>().is_ok(),
            false => url.host().bytes().all(is_name),
        };
        let name = match url.host() {
            "" if may_be_empty => "0.0.0.0".to_owned(),
            name => name.to_ascii_lowercase(),
        };
        (is_valid && port != 0 && !name.is_empty()).then_some(Self { name, port })
    }

    /// Whether an entry of a list names it: `example.com`, `example.com:1935`, `*.example.com` or `*`.
    #[must_use]
    pub fn is_in(&self, list: &[String]) -> bool {
        let own = [self.name.clone(), self.bracketed(), self.to_string()];
        list.iter().any(|entry| {
            let entry = entry.trim().to_ascii_lowercase();
            match entry.strip_prefix('*') {
                Some(end) if end.is_empty() || end.starts_with('.') => {
                    own.iter().any(|it| it.ends_with(end))
                }
                Some(_) | None => own.contains(&entry),
            }
        })
    }

    /// Whether an entry of a list for [`Self::is_in`] can name any host.
    #[must_use]
    pub fn is_pattern(entry: &str) -> bool {
        let entry = entry.trim();
        let name = entry.strip_prefix("*.").unwrap_or(entry);
        let is_plain = |it: char| it.is_alphanumeric() || ".-_:[]".contains(it);
        // An IPv6 address without brackets has no port.
        let port = name
            .rsplit_once(':')
            .filter(|(host, _)| !host.contains(':') || host.ends_with(']'));
        let has_port = port.is_none_or(|(_, port)| port.parse::<u16>().is_ok_and(|it| it > 0));
        entry == "*"
            || !name.is_empty() && !name.starts_with('.') && has_port && name.chars().all(is_plain)
    }

    fn bracketed(&self) -> String {
        match self.name.contains(':') {
            true => format!("[{}]", self.name),
            false => self.name.clone(),
        }
    }
}

/// Replaces the placeholders, in one pass: a name may contain one. `in_path` escapes a name before the query.
fn fill(template: &str, stream: &StreamKey, in_path: fn(&str) -> String) -> String {
    let path = stream.path();
    let values = [
        path.as_str(),
        path.split_once('/').map_or("", |(_, name)| name),
    ];
    let (mut filled, mut rest, mut is_query) = (String::new(), template, false);
    while let Some(next) = rest.chars().next() {
        let mut known = PLACEHOLDERS.iter().zip(values);
        match known.find_map(|(word, value)| Some((rest.strip_prefix(word)?, value))) {
            Some((after, value)) => {
                filled += &if is_query {
                    url::encode(value).into_owned()
                } else {
                    in_path(value)
                };
                rest = after;
            }
            None => {
                is_query |= next == '?';
                filled.push(next);
                rest = &rest[next.len_utf8()..];
            }
        }
    }
    filled
}

/// RTMP servers do not decode names, so only what would begin a query or a fragment is escaped.
fn as_rtmp_name(name: &str) -> String {
    name.replace('?', "%3F").replace('#', "%23")
}
