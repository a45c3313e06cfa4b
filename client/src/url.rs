//! Addresses of streams.

use std::fmt;
use std::str::FromStr;

use model::url::{ServerError, Url, split_query, without_query};

/// The address of a stream: `rtmp://host[:port]/app[/instance]/stream[?query]`, or the same with
/// `rtmps`, `rtmfp` or `rtmfps`.
///
/// An address does not mark where the application ends and the stream's name begins. The rule is
/// that of FFmpeg, so that both accept the same addresses:
///
/// | address | application | stream |
/// |---|---|---|
/// | `rtmp://h/app/a` | `app` | `a` |
/// | `rtmp://h/app/inst/a` | `app/inst` | `a` |
/// | `rtmp://h/app/inst/a/b?k=v` | `app/inst` | `a/b?k=v` |
/// | `rtmp://h/app/mp4:a/b` | `app` | `mp4:a/b` (a type prefix begins the name) |
/// | `rtmp://h/app` | `app` | none |
/// | `rtmp://h/any/number/of#a/b` | `any/number/of` | `a/b` (the fragment is the name) |
///
/// The last form is that of enhanced RTMP, and unambiguous. In code, [`Target::with_app`] and
/// [`Target::with_stream`] set the parts explicitly.
///
/// `rtmfp:` is the address of no server, for groups whose members find each other on the local network. A name of a
/// stream may follow: `rtmfp:film`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// The protocol.
    pub scheme: Scheme,
    /// Host name or address; an IPv6 address without brackets. Empty for the address of no server.
    pub host: String,
    /// Port.
    pub port: u16,
    /// Application and instance, and the query between them and a fragment.
    pub app: String,
    /// The stream's name with its type prefix and query; empty if there is none.
    pub stream: String,
}

/// The protocol of an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    /// TCP.
    Rtmp,
    /// TLS over TCP.
    Rtmps,
    /// RTMFP over UDP; falls back to [`Self::Rtmp`].
    Rtmfp,
    /// RTMFP over UDP; falls back to [`Self::Rtmps`].
    Rtmfps,
}

impl Scheme {
    /// The port of an address without one.
    #[must_use]
    pub const fn default_port(self) -> u16 {
        match self {
            Self::Rtmp | Self::Rtmfp | Self::Rtmfps => 1935,
            Self::Rtmps => 443,
        }
    }

    /// The scheme as written in addresses.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Rtmp => "rtmp",
            Self::Rtmps => "rtmps",
            Self::Rtmfp => "rtmfp",
            Self::Rtmfps => "rtmfps",
        }
    }

    /// The scheme to fall back to if UDP is blocked; `None` for one that uses TCP already.
    #[must_use]
    pub const fn without_datagrams(self) -> Option<Self> {
        match self {
            Self::Rtmp | Self::Rtmps => None,
            Self::Rtmfp => Some(Self::Rtmp),
            Self::Rtmfps => Some(Self::Rtmps),
        }
    }

    /// How secure it is; more is better. RTMFP is encrypted, but only a certificate authenticates
    /// the server.
    pub(crate) const fn security(self) -> u8 {
        match self {
            Self::Rtmp => 0,
            Self::Rtmfp => 1,
            Self::Rtmfps => 2,
            Self::Rtmps => 3,
        }
    }

    fn of(name: &str) -> Option<Self> {
        [Self::Rtmp, Self::Rtmps, Self::Rtmfp, Self::Rtmfps]
            .into_iter()
            .find(|scheme| name.eq_ignore_ascii_case(scheme.as_str()))
    }
}

/// Why an address is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UrlError {
    /// None of `rtmp://`, `rtmps://`, `rtmfp://` and `rtmfps://`.
    #[error("'{0}' is not an address of the form rtmp://host/app/stream")]
    Scheme(String),
    /// No host.
    #[error("the address names no host")]
    NoHost,
    /// Not a port from 1 to 65535.
    #[error("'{0}' is not a port")]
    Port(String),
    /// A missing bracket.
    #[error("'{0}' is not an IPv6 address in brackets")]
    Brackets(String),
    /// User name and password before the host.
    #[error("an address with a user name is not supported; put credentials into the query")]
    UserInfo,
    /// No application.
    #[error("the address names no application; it has the form rtmp://host/app/stream")]
    NoApp,
    /// No stream where one is needed.
    #[error("the address names no stream; it has the form rtmp://host/app/stream")]
    NoStream,
}

impl Target {
    /// The address of no server, `rtmfp:`.
    #[must_use]
    pub fn without_server(stream: &str) -> Self {
        Self {
            scheme: Scheme::Rtmfp,
            host: String::new(),
            port: Scheme::Rtmfp.default_port(),
            app: String::new(),
            stream: stream.to_owned(),
        }
    }

    /// Whether this is the address of no server.
    #[must_use]
    pub const fn is_without_server(&self) -> bool {
        self.host.is_empty()
    }

    /// Sets the application.
    #[must_use]
    pub fn with_app(mut self, app: impl Into<String>) -> Self {
        self.app = app.into();
        self
    }

    /// Sets the stream.
    #[must_use]
    pub fn with_stream(mut self, stream: impl Into<String>) -> Self {
        self.stream = stream.into();
        self
    }

    /// Adds `publisher=` to the query of the stream, unless it has one. A cluster keeps further publishes with the same token on
    /// standby.
    #[must_use]
    pub fn with_publisher(mut self, token: u64) -> Self {
        let name = &self.stream;
        if !(name.is_empty() || name.contains("?publisher=") || name.contains("&publisher=")) {
            let joint = if name.contains('?') { '&' } else { '?' };
            self.stream = format!("{name}{joint}publisher={token:016x}");
        }
        self
    }

    /// Parses the address of a connection, `rtmp://host[:port]/app[/instance]`: the whole path is
    /// the application.
    ///
    /// # Errors
    /// As for other addresses.
    pub fn connection(url: &str) -> Result<Self, UrlError> {
        let mut target: Self = url.parse()?;
        let stream = std::mem::take(&mut target.stream);
        if !stream.is_empty() && !target.is_without_server() {
            target.app = format!("{}/{stream}", target.app);
        }
        Ok(target)
    }

    /// `tcUrl`: the address up to the application.
    #[must_use]
    pub fn tc_url(&self) -> String {
        if self.is_without_server() {
            return format!("{}:", self.scheme.as_str());
        }
        format!(
            "{}://{}/{}",
            self.scheme.as_str(),
            self.authority(),
            self.app
        )
    }

    /// The address for people and logs: without queries, which may contain secrets.
    #[must_use]
    pub fn shown(&self) -> String {
        let plain = Self {
            app: without_query(&self.app).to_owned(),
            stream: without_query(&self.stream).to_owned(),
            ..self.clone()
        };
        plain.to_string()
    }

    /// The address to fall back to if UDP is blocked: with the same port, or the default one if the
    /// address has none. `None` for an address that uses TCP already.
    #[must_use]
    pub fn without_datagrams(&self) -> Option<Self> {
        let scheme = self.scheme.without_datagrams();
        let scheme = scheme.filter(|_| !self.is_without_server())?;
        let usual = self.port == self.scheme.default_port();
        Some(Self {
            scheme,
            port: if usual {
                scheme.default_port()
            } else {
                self.port
            },
            ..self.clone()
        })
    }

    /// The stream's name.
    ///
    /// # Errors
    /// [`UrlError::NoStream`] if there is none.
    pub fn stream(&self) -> Result<&str, UrlError> {
        if self.stream.is_empty() {
            Err(UrlError::NoStream)
        } else {
            Ok(&self.stream)
        }
    }

    fn authority(&self) -> String {
        let host = if self.host.contains(':') {
            format!("[{}]", self.host)
        } else {
            self.host.clone()
        };
        if self.port == self.scheme.default_port() {
            host
        } else {
            format!("{host}:{}", self.port)
        }
    }
}

impl FromStr for Target {
    type Err = UrlError;

    fn from_str(url: &str) -> Result<Self, UrlError> {
        if let Some((Some(Scheme::Rtmfp), stream)) = url
            .split_once(':')
            .map(|(scheme, rest)| (Scheme::of(scheme), rest))
            && !stream.starts_with('/')
        {
            return Ok(Self::without_server(stream));
        }
        let (scheme, parts) = Url::parse(url)
            .and_then(|parts| Some((Scheme::of(parts.scheme)?, parts)))
            .ok_or_else(|| UrlError::Scheme(repeatable(url)))?;
        let (host, port) = host_and_port(parts, scheme).map_err(|error| {
            // The character that ended the host may be part of a password, which the error must not repeat.
            match parts.rest.contains('@') {
                true => UrlError::UserInfo,
                false => error,
            }
        })?;
        let (app, stream) = app_and_stream(parts.path_and_query());
        if app.is_empty() {
            return Err(UrlError::NoApp);
        }
        Ok(Self {
            scheme,
            host,
            port,
            app: app.to_owned(),
            stream: stream.to_owned(),
        })
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.tc_url())?;
        if self.stream.is_empty() {
            Ok(())
        } else if self.is_without_server() {
            f.write_str(&self.stream)
        } else {
            write!(f, "/{}", self.stream)
        }
    }
}

/// An invalid address for an error message, without its query and credentials.
fn repeatable(text: &str) -> String {
    let (text, query) = split_query(text);
    let (scheme, rest) = match text.find("://") {
        Some(at) => text.split_at(at + 3),
        None => ("", text),
    };
    // With an `@` after it, the question mark may be part of a password.
    let rest = rest.rsplit('@').next().filter(|_| !query.contains('@'));
    format!("{scheme}{}", rest.unwrap_or("..."))
}

fn host_and_port(url: Url<'_>, scheme: Scheme) -> Result<(String, u16), UrlError> {
    if url.login.is_some() {
        return Err(UrlError::UserInfo);
    }
    match (url.host(), url.port()) {
        (_, Err(ServerError::Brackets)) => Err(UrlError::Brackets(url.server.to_owned())),
        ("", _) => Err(UrlError::NoHost),
        (_, Err(ServerError::Port(text))) => Err(UrlError::Port(text.to_owned())),
        (host, Ok(port)) => Ok((host.to_owned(), port.unwrap_or(scheme.default_port()))),
    }
}

/// Splits the path. Slashes in a query do not count.
fn app_and_stream(path: &str) -> (&str, &str) {
    if let Some((app, stream)) = path.split_once('#') {
        return (app.trim_end_matches('/'), stream);
    }
    let names = without_query(path);
    let Some(first) = names.find('/') else {
        return (path, "");
    };
    let rest = names.get(first + 1..).unwrap_or_default();
    let second = match rest.find('/') {
        // A type prefix begins the stream's name.
        Some(slash) if !rest[..slash].contains(':') => Some(first + 1 + slash),
        Some(_) | None => None,
    };
    let (app, stream) = path.split_at(second.unwrap_or(first));
    (app, stream.get(1..).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_gets_a_publisher_unless_it_has_one() {
        let with_token = |name| Target::without_server(name).with_publisher(10).stream;
        assert_eq!(with_token("a?publisher=x"), "a?publisher=x");
        assert_eq!(with_token("a"), "a?publisher=000000000000000a");
        assert_eq!(with_token("a?b=c"), "a?b=c&publisher=000000000000000a");
        assert_eq!(with_token(""), "");
    }

    fn parts(url: &str) -> (String, u16, String, String) {
        let target: Target = url.parse().unwrap();
        (target.host, target.port, target.app, target.stream)
    }

    fn is(host: &str, port: u16, app: &str, stream: &str) -> (String, u16, String, String) {
        (host.into(), port, app.into(), stream.into())
    }

    #[test]
    fn the_application_ends_where_ffmpeg_ends_it() {
        assert_eq!(parts("rtmp://h/live/a"), is("h", 1935, "live", "a"));
        assert_eq!(
            parts("rtmp://h/live/room/a"),
            is("h", 1935, "live/room", "a")
        );
        assert_eq!(
            parts("rtmp://h/live/room/a/b"),
            is("h", 1935, "live/room", "a/b")
        );
        assert_eq!(
            parts("rtmp://h/vod/mp4:a/b.mp4"),
            is("h", 1935, "vod", "mp4:a/b.mp4")
        );
        assert_eq!(
            parts("rtmp://h/vod/_definst_/mp4:a/b"),
            is("h", 1935, "vod/_definst_", "mp4:a/b")
        );
        assert_eq!(parts("rtmp://h/live"), is("h", 1935, "live", ""));
        assert_eq!(parts("rtmp://h/live/"), is("h", 1935, "live", ""));
    }

    #[test]
    fn a_query_belongs_to_the_stream_and_its_slashes_do_not_count() {
        assert_eq!(
            parts("rtmp://h/live/a?u=x/y"),
            is("h", 1935, "live", "a?u=x/y")
        );
        assert_eq!(
            parts("rtmp://h/live?k=v/a"),
            is("h", 1935, "live?k=v/a", "")
        );
    }

    #[test]
    fn a_fragment_is_the_stream() {
        assert_eq!(
            parts("rtmp://h/a/b/c/d?k=v#e/f"),
            is("h", 1935, "a/b/c/d?k=v", "e/f")
        );
    }

    #[test]
    fn the_whole_path_of_a_connection_is_the_application() {
        let app = |url| Target::connection(url).unwrap().app;
        assert_eq!(app("rtmp://h/chat"), "chat");
        assert_eq!(app("rtmp://h/chat/room1"), "chat/room1");
        assert_eq!(app("rtmp://h/chat/room1/a?k=v"), "chat/room1/a?k=v");
    }

    #[test]
    fn hosts_may_have_ports_and_brackets() {
        assert_eq!(parts("rtmps://h/live/a"), is("h", 443, "live", "a"));
        assert_eq!(parts("RTMP://h:19350/live/a"), is("h", 19350, "live", "a"));
        assert_eq!(parts("rtmp://[::1]/live/a"), is("::1", 1935, "live", "a"));
        assert_eq!(parts("rtmp://[::1]:7/live/a"), is("::1", 7, "live", "a"));
        let error = |url: &str| url.parse::<Target>().unwrap_err();
        assert_eq!(error("rtmp://h:0/live/a"), UrlError::Port("0".into()));
        assert_eq!(error("rtmp://h:x/live/a"), UrlError::Port("x".into()));
        assert_eq!(
            error("rtmp://[::1/live/a"),
            UrlError::Brackets("[::1".into())
        );
        assert_eq!(error("rtmp:///live/a"), UrlError::NoHost);
        assert_eq!(error("rtmp://h"), UrlError::NoApp);
        assert_eq!(error("rtmp://u:p@h/live/a"), UrlError::UserInfo);
        assert_eq!(
            error("http://h/live/a"),
            UrlError::Scheme("http://h/live/a".into())
        );
    }

    #[test]
    fn queries_and_passwords_are_not_shown() {
        let shown = |url: &str| url.parse::<Target>().unwrap().shown();
        assert_eq!(shown("rtmp://h:7/live/a?token=x"), "rtmp://h:7/live/a");
        assert_eq!(shown("rtmp://h/live?token=x#a"), "rtmp://h/live/a");
        let chat = Target::connection("rtmp://h/chat/room?token=x").unwrap();
        assert_eq!(chat.shown(), "rtmp://h/chat/room");
        for url in [
            "http://u:s3cret@h/live/a",
            "rtmp://u:s3cret/x?k=v@h/live/a",
            "rtmp://u:s3cret?v@h/live/a",
            "rtmp:/u:s3cret?v@h/live/a",
            "http://h/live/a?token=s3cret",
            "u:s3cret@h/live/a",
            "rtmp://u:s3/cret@h/live/a",
        ] {
            let error = url.parse::<Target>().unwrap_err();
            assert!(!format!("{error:?}").contains("s3"), "{error:?}");
        }
    }

    #[test]
    fn a_fallback_keeps_the_host_and_an_explicit_port() {
        let other = |url: &str| {
            let target: Target = url.parse().unwrap();
            target.without_datagrams().map(|target| target.to_string())
        };
        let is = |url: &str| Some(url.to_owned());
        assert_eq!(other("rtmfp://h/live/a"), is("rtmp://h/live/a"));
        assert_eq!(other("rtmfp://h:1936/live/a"), is("rtmp://h:1936/live/a"));
        assert_eq!(other("rtmfps://h/live/a"), is("rtmps://h/live/a"));
        assert_eq!(other("RTMFPS://h:7/live/a"), is("rtmps://h:7/live/a"));
        assert_eq!(other("rtmp://h/live/a"), None);
    }

    #[test]
    fn an_address_may_name_no_server() {
        assert_eq!(parts("rtmfp:"), is("", 1935, "", ""));
        assert_eq!(parts("RTMFP:a/b"), is("", 1935, "", "a/b"));
        for url in ["rtmfp:", "rtmfp:film"] {
            let target: Target = url.parse().unwrap();
            assert!(target.is_without_server());
            assert_eq!(
                (target.to_string(), target.shown()),
                (url.into(), url.into())
            );
            assert_eq!(target.without_datagrams(), None);
            assert_eq!(Target::connection(url).unwrap().to_string(), "rtmfp:");
        }
        for url in ["rtmp:", "rtmfps:a", "rtmfp:/h/live", "rtmfp:///live"] {
            assert!(url.parse::<Target>().is_err(), "{url}");
        }
    }

    #[test]
    fn tc_url_has_a_port_unless_it_is_the_default() {
        let tc_url = |url: &str| url.parse::<Target>().unwrap().tc_url();
        assert_eq!(tc_url("rtmp://h:1935/live/room/a"), "rtmp://h/live/room");
        assert_eq!(
            tc_url("rtmps://[::1]:1936/live/a"),
            "rtmps://[::1]:1936/live"
        );
    }
}
