//! RTMP URLs, queries and percent-encoding. Every part of the server reads them with these functions, so that two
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

/// The parts of `rtmp://user@host:port/path?query`, as they are written. Encoders do not follow RFC 3986: they send
/// spaces, `#` and `%` as they were typed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RtmpUrl<'a> {
    /// Without the brackets of an IPv6 address.
    pub host: &'a str,
    /// Without the first slash.
    pub path: &'a str,
    /// Without the question mark.
    pub query: &'a str,
}

impl<'a> RtmpUrl<'a> {
    /// Parts that cannot be parsed are empty.
    #[must_use]
    pub fn parse(text: &'a str) -> Self {
        let (address, query) = split_query(text);
        let (_, rest) = address.split_once("://").unwrap_or_default();
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        let authority = authority
            .rsplit_once('@')
            .map_or(authority, |(_, host)| host);
        let host = match authority.strip_prefix('[') {
            Some(v6) => v6.split_once(']').map_or("", |(host, _)| host),
            None => authority
                .split_once(':')
                .map_or(authority, |(host, _)| host),
        };
        Self { host, path, query }
    }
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

/// The parameters of a query, as they are written: `name=value`, or `name`.
pub fn parameters(query: &str) -> impl Iterator<Item = &str> + Clone {
    query.split('&').filter(|pair| !pair.is_empty())
}

/// The names and values of a query, as they are written. A parameter without `=` has an empty value.
pub fn pairs(query: &str) -> impl Iterator<Item = (&str, &str)> + Clone {
    parameters(query).map(|pair| pair.split_once('=').unwrap_or((pair, "")))
}

/// The values of a parameter, as they are written: RTMP encoders do not encode them. The name may be encoded.
pub fn values<'a>(query: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> + Clone {
    let named = pairs(query).filter(move |(written, _)| decode(written) == name);
    named.map(|(_, value)| value)
}

/// Decodes `%XX`. A `%` without two hexadecimal digits stays, and bytes that are not UTF-8 become U+FFFD.
#[must_use]
pub fn decode(text: &str) -> Cow<'_, str> {
    percent_decode_str(text).decode_utf8_lossy()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_rtmp_url_is_split_without_decoding() {
        let parts = |text| {
            let url = RtmpUrl::parse(text);
            [url.host, url.path, url.query]
        };
        assert_eq!(
            parts("rtmp://a:b@[::1]:1/c d/%?e?f"),
            ["::1", "c d/%", "e?f"]
        );
        assert_eq!(parts("rtmp://host?a=b://c/d"), ["host", "", "a=b://c/d"]);
        assert_eq!(parts("live?key=k"), ["", "", "key=k"]);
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
