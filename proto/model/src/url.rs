//! URLs, queries and percent-encoding. Every part of the server reads them with these functions, so that two
//! parts never disagree about what a client has sent.

use std::borrow::Cow;

use percent_encoding::{
    AsciiSet, CONTROLS, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode,
};

/// Everything but the unreserved characters of RFC 3986.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// As [`RESERVED`], for a whole path.
const RESERVED_IN_PATH: &AsciiSet = &RESERVED.remove(b'/');

/// The characters that a query must not contain, and `;`, at which some servers split parameters.
const UNSAFE_IN_QUERY: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'#')
    .add(b';')
    .add(b'<')
    .add(b'>')
    .add(b'\\');

/// The characters that RFC 3986 allows nowhere in a URL.
const INVALID: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'<')
    .add(b'>')
    .add(b'\\')
    .add(b'^')
    .add(b'`')
    .add(b'{')
    .add(b'|')
    .add(b'}');

/// The parts of `rtmp://user:password@host:port/path?query`, as they are written. Encoders do not follow RFC 3986: they
/// send spaces, `#` and `%` as they were typed. There is no `Debug`, because most parts may hold secrets.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Url<'a> {
    /// Without `://`.
    pub scheme: &'a str,
    /// The text before `@`.
    pub login: Option<&'a str>,
    /// Host and port.
    pub server: &'a str,
    /// Everything after the server. It is empty, or begins with `/`, `?` or `#`.
    pub rest: &'a str,
}

/// Why the host and port of a URL are invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerError<'a> {
    /// The closing bracket of an IPv6 address is missing, or is followed by something other than a port.
    Brackets,
    /// This text is not a number from 1 to 65535.
    Port(&'a str),
}

impl<'a> Url<'a> {
    /// Splits a URL; `None` if it has no `://` before its query.
    #[must_use]
    pub fn parse(text: &'a str) -> Option<Self> {
        let (scheme, after) = text.split_once("://").filter(|it| !it.0.contains('?'))?;
        let authority = split_before(after, &['/', '?']).0;
        let login = authority.rsplit_once('@').map(|(login, _)| login);
        let after_login = &after[login.map_or(0, |login| login.len() + 1)..];
        let (server, rest) = split_before(after_login, &['/', '?', '#']);
        Some(Self {
            scheme,
            login,
            server,
            rest,
        })
    }

    /// The host, without the brackets of an IPv6 address. It may be empty.
    #[must_use]
    pub fn host(&self) -> &'a str {
        self.split_server().unwrap_or_default().0
    }

    /// The port, if the URL has one.
    ///
    /// # Errors
    /// The brackets or the port are invalid.
    pub fn port(&self) -> Result<Option<u16>, ServerError<'a>> {
        let (_, after_host) = self.split_server().ok_or(ServerError::Brackets)?;
        if after_host.is_empty() {
            return Ok(None);
        }
        let text = after_host.strip_prefix(':').ok_or(ServerError::Brackets)?;
        let port = text.parse().ok().filter(|port| *port != 0);
        port.map(Some).ok_or(ServerError::Port(text))
    }

    /// The path with its query, without the first slash.
    #[must_use]
    pub fn path_and_query(&self) -> &'a str {
        self.rest.strip_prefix('/').unwrap_or_default()
    }

    /// The path, without the first slash.
    #[must_use]
    pub fn path(&self) -> &'a str {
        without_query(self.path_and_query())
    }

    fn split_server(&self) -> Option<(&'a str, &'a str)> {
        match self.server.strip_prefix('[') {
            Some(bracketed) => bracketed.split_once(']'),
            None => Some(split_before(self.server, &[':'])),
        }
    }
}

fn split_before<'a>(text: &'a str, delimiters: &[char]) -> (&'a str, &'a str) {
    text.split_at(text.find(delimiters).unwrap_or(text.len()))
}

/// Splits a URL or a name at its first `?`.
#[must_use]
pub fn split_query(text: &str) -> (&str, &str) {
    text.split_once('?').unwrap_or((text, ""))
}

/// Removes the query, which may contain secrets.
#[must_use]
pub fn without_query(text: &str) -> &str {
    split_query(text).0
}

/// A URL for messages: its scheme, host and port, and `***` for the rest. The URL may be invalid.
#[must_use]
pub fn public(text: &str) -> String {
    let is_name = |text: &str| {
        let is_allowed = |it: u8| it.is_ascii_alphanumeric() || b".-_:".contains(&it);
        text.bytes().all(is_allowed)
    };
    let Some(url) = Url::parse(text).filter(|it| is_name(it.scheme)) else {
        return "***".to_owned();
    };
    // With an `@` after it, the host may be the beginning of a password.
    if url.rest.contains('@') || url.port().is_err() || !is_name(url.host()) {
        return format!("{}://***", url.scheme);
    }
    let login = url.login.map_or("", |_| "***@");
    let rest = if url.rest.len() > 1 { "/***" } else { url.rest };
    format!("{}://{login}{}{rest}", url.scheme, url.server)
}

/// The parameters of a query, as they are written: `name=value`, or `name`.
pub fn parameters(query: &str) -> impl Iterator<Item = &str> + Clone {
    let mut rest = query;
    std::iter::from_fn(move || {
        rest = rest.trim_start_matches('&');
        // Tokens make queries long, and `memchr` is several times as fast as `str::split`.
        let end = memchr::memchr(b'&', rest.as_bytes()).unwrap_or(rest.len());
        let parameter;
        (parameter, rest) = rest.split_at(end);
        (end > 0).then_some(parameter)
    })
}

/// The names and values of a query, as they are written. A parameter without `=` has an empty value.
pub fn pairs(query: &str) -> impl Iterator<Item = (&str, &str)> + Clone {
    parameters(query).map(|pair| pair.split_once('=').unwrap_or((pair, "")))
}

/// The values of a parameter, as they are written: RTMP encoders do not encode them. The name may be encoded.
pub fn values<'a>(query: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> + Clone {
    parameters(query).filter_map(move |parameter| value(parameter, name))
}

/// Returns the undecoded value of `parameter` if its decoded name is `name`.
#[must_use]
pub fn value<'a>(parameter: &'a str, name: &str) -> Option<&'a str> {
    let end = parameter.bytes().position(|byte| byte == b'=');
    let (written, value) = end.map_or((parameter, ""), |end| {
        (&parameter[..end], &parameter[end + 1..])
    });
    (decode(written) == name).then_some(value)
}

/// Decodes `%XX`. A `%` without two hexadecimal digits stays, and bytes that are not UTF-8 become U+FFFD.
#[must_use]
pub fn decode(text: &str) -> Cow<'_, str> {
    match text.as_bytes().contains(&b'%') {
        true => percent_decode_str(text).decode_utf8_lossy(),
        false => Cow::Borrowed(text),
    }
}

/// Decodes `%XX`; `None` for a `%` without two hexadecimal digits, or for bytes that are not UTF-8.
#[must_use]
pub fn decode_strict(text: &str) -> Option<Cow<'_, str>> {
    let bytes: Cow<'_, [u8]> = percent_decode_str(text).into();
    // Each valid escape makes the text two bytes shorter.
    let is_valid = bytes.len() + 2 * text.matches('%').count() == text.len();
    percent_decode_str(text)
        .decode_utf8()
        .ok()
        .filter(|_| is_valid)
}

/// Like [`decode`], for a name or value of a form, in which `+` is a space.
#[must_use]
pub fn decode_form(text: &str) -> String {
    decode(&text.replace('+', " ")).into_owned()
}

/// Encodes a segment of a path, or a name or value of a query.
#[must_use]
pub fn encode(text: &str) -> Cow<'_, str> {
    utf8_percent_encode(text, RESERVED).into()
}

/// Encodes each segment of a path.
#[must_use]
pub fn encode_path(path: &str) -> Cow<'_, str> {
    utf8_percent_encode(path, RESERVED_IN_PATH).into()
}

/// Prepares a client's query for another server, which then finds the same parameters as [`pairs`]. Escapes stay as
/// they are.
#[must_use]
pub fn sanitize_query(query: &str) -> Cow<'_, str> {
    utf8_percent_encode(query, UNSAFE_IN_QUERY).into()
}

/// Encodes the characters of a query that a URL must not contain. Browsers send some of them unencoded, such as `|`.
#[must_use]
pub fn escape_query(query: &str) -> Cow<'_, str> {
    utf8_percent_encode(query, INVALID).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_short_query_has_the_values_that_splitting_and_decoding_give() {
        let pieces = ["", "&", "=", "k", "%6b", "%", "é"];
        for number in 0..pieces.len().pow(5) {
            let piece = |place| pieces[number / pieces.len().pow(place) % pieces.len()];
            let query: String = (0..5).map(piece).collect();
            let split = query.split('&').filter(|it| !it.is_empty());
            assert!(parameters(&query).eq(split), "{query}");
            let named = pairs(&query).filter(|it| percent_decode_str(it.0).eq(*b"k"));
            assert!(values(&query, "k").eq(named.map(|it| it.1)), "{query}");
        }
    }

    #[test]
    fn a_url_is_split_without_decoding() {
        let parts = |text| {
            let url = Url::parse(text).unwrap();
            [url.login.unwrap_or("-"), url.host(), url.path(), url.rest]
        };
        let expected = ["a:b#@", "::1", "c d/%", "/c d/%?e?f"];
        assert_eq!(parts("rtmp://a:b#@@[::1]:1/c d/%?e?f"), expected);
        assert_eq!(parts("rtmp://h?a=b://c@/d"), ["-", "h", "", "?a=b://c@/d"]);
        assert_eq!(parts("srt://:9#a/b"), ["-", "", "", "#a/b"]);
        assert!(Url::parse("live?from=rtmp://h/a").is_none());
    }

    #[test]
    fn a_bad_port_is_an_error_and_leaves_the_host() {
        for (text, host, port) in [
            ("rtmp://h", "h", Ok(None)),
            ("rtmp://[::1]:65535/a", "::1", Ok(Some(65535))),
            ("rtmp://h:0", "h", Err(ServerError::Port("0"))),
            ("rtmp://h:/a", "h", Err(ServerError::Port(""))),
            ("rtmp://[::1]1", "::1", Err(ServerError::Brackets)),
            ("rtmp://[::1/a", "", Err(ServerError::Brackets)),
        ] {
            let url = Url::parse(text).unwrap();
            assert_eq!((url.host(), url.port()), (host, port), "{text}");
        }
    }

    #[test]
    fn a_parameter_is_found_however_its_name_is_encoded() {
        let found: Vec<_> = values("&key=a+b&k%65y=%41&key&monkey=c", "key").collect();
        assert_eq!(found, ["a+b", "%41", ""]);
    }

    #[test]
    fn decoding_undoes_encoding_and_keeps_a_stray_percent_sign() {
        assert_eq!(encode("a b/é~"), "a%20b%2F%C3%A9~");
        assert_eq!(decode("a%20b%2F%c3%a9~"), "a b/é~");
        assert_eq!(decode("100%+%4"), "100%+%4");
        assert_eq!(decode_form("a+b%2B"), "a b+");
        assert_eq!(encode_path("live/к b?"), "live/%D0%BA%20b%3F");
        assert_eq!(sanitize_query("a=%41+b;c#é&d"), "a=%41+b%3Bc%23%C3%A9&d");
    }

    #[test]
    fn strict_decoding_refuses_broken_escapes() {
        assert_eq!(decode_strict("%25%c3%a9+").unwrap(), "%é+");
        for broken in ["%", "%4", "%+1", "%%41", "%FF"] {
            assert_eq!(decode_strict(broken), None, "{broken}");
        }
    }
}
