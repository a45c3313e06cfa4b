//! Queries and percent-encoding. Every part of the server reads them with these functions, so that two parts
//! never disagree about what a client has sent.

use std::borrow::Cow;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// Everything but the unreserved characters of RFC 3986.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// The names and values of a query, as they are written. A parameter without `=` has an empty value.
pub fn pairs(query: &str) -> impl Iterator<Item = (&str, &str)> + Clone {
    let pairs = query.split('&').filter(|pair| !pair.is_empty());
    pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")))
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

/// Encodes a segment of a path, or a name or value of a query.
#[must_use]
pub fn encode(text: &str) -> Cow<'_, str> {
    utf8_percent_encode(text, RESERVED).into()
}

#[cfg(test)]
mod tests {
    use super::*;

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
    }
}
