//! Range requests and conditional requests (RFC 9110, 13 and 14).

use std::ops::Range;

use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use bytes::Bytes;
use recording::EntityTag;

/// What a client wants of a file.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Wanted {
    Whole,
    Part(Range<u64>),
    /// A part that is not there.
    Nothing,
}

/// Reads `Range` (RFC 9110, 14.2). A list of ranges, or something else, is answered with the whole file.
pub(super) fn wanted(range: &HeaderValue, len: u64) -> Wanted {
    let parse = || {
        let (first, last) = range
            .to_str()
            .ok()?
            .strip_prefix("bytes=")?
            .split_once('-')?;
        let number = |text: &str| text.trim().parse::<u64>().ok();
        Some(match (number(first), number(last)) {
            (Some(first), Some(last)) if first <= last => first..last.saturating_add(1).min(len),
            (Some(first), None) if last.trim().is_empty() => first..len,
            (None, Some(last)) if first.trim().is_empty() => len.saturating_sub(last)..len,
            _ => return None,
        })
    };
    match parse() {
        None => Wanted::Whole,
        Some(range) if range.start >= range.end => Wanted::Nothing,
        Some(range) => Wanted::Part(range),
    }
}

/// The parts that are in a range of the file. The first begins at `at`.
pub(super) fn cut(parts: Vec<Bytes>, mut at: u64, range: &Range<u64>) -> Vec<Bytes> {
    let mut inside = Vec::with_capacity(parts.len());
    for part in parts {
        let len = part.len() as u64;
        let begin = range.start.clamp(at, at + len) - at;
        let end = range.end.clamp(at, at + len) - at;
        at += len;
        if let (Ok(begin), Ok(end)) = (usize::try_from(begin), usize::try_from(end))
            && begin < end
        {
            inside.push(part.slice(begin..end));
        }
    }
    inside
}

/// Whether the list of an `If-Match` or `If-None-Match` header names a tag (RFC 9110, 8.8.3.2). `None` without the header.
fn names(headers: &HeaderMap, name: &HeaderName, tag: &str, is_weak: bool) -> Option<bool> {
    let is_it = |it: &str| it == "*" || it == tag || is_weak && it.strip_prefix("W/") == Some(tag);
    let has = headers.contains_key(name);
    has.then(|| list(headers, name).any(is_it))
}

/// Other tags may contain commas, but their fragments lack a quote, so none is taken for ours.
fn list<'a>(headers: &'a HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'a str> + use<'a> {
    let lines = headers.get_all(name).into_iter();
    let lines = lines.filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).map(str::trim)
}

/// The status that replaces the file with this tag, if a precondition fails (RFC 9110, 13.2.2). Files have no date.
pub(super) fn failed(headers: &HeaderMap, tag: &str) -> Option<StatusCode> {
    if names(headers, &header::IF_MATCH, tag, false) == Some(false) {
        return Some(StatusCode::PRECONDITION_FAILED);
    }
    let is_known = names(headers, &header::IF_NONE_MATCH, tag, true) == Some(true);
    is_known.then_some(StatusCode::NOT_MODIFIED)
}

/// Whether `Range` applies to the file with this tag (RFC 9110, 13.1.5).
pub(super) fn is_range_valid(headers: &HeaderMap, tag: &str) -> bool {
    headers.get(header::IF_RANGE).is_none_or(|it| it == tag)
}

/// What a request for a range says about the file that it continues.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Validator {
    Absent,
    /// A date, a weak tag, or the tag of another release.
    Foreign,
    Tag(EntityTag),
}

pub(super) fn validator(headers: &HeaderMap) -> Validator {
    let names = [header::IF_RANGE, header::IF_MATCH];
    let tags = names.iter().flat_map(|name| list(headers, name));
    match tags.filter(|tag| *tag != "*").map(EntityTag::read).next() {
        None => Validator::Absent,
        Some(None) => Validator::Foreign,
        Some(Some(tag)) => Validator::Tag(tag),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preconditions_are_evaluated_in_the_order_of_the_rfc() {
        let (unchanged, failure) = (StatusCode::NOT_MODIFIED, StatusCode::PRECONDITION_FAILED);
        for (lines, status, has_range) in [
            (&[][..], None, true),
            (&[("if-match", r#""b", "a""#)], None, true),
            (
                &[("if-match", r#""b""#), ("if-match", r#""a""#)],
                None,
                true,
            ),
            (&[("if-match", "*")], None, true),
            (&[("if-match", r#"W/"a""#)], Some(failure), true),
            (&[("if-none-match", r#""b",W/"a""#)], Some(unchanged), true),
            (&[("if-none-match", "*")], Some(unchanged), true),
            (&[("if-none-match", r#""b""#)], None, true),
            (
                &[("if-none-match", "*"), ("if-match", "a")],
                Some(failure),
                true,
            ),
            (&[("if-range", r#""a""#)], None, true),
            (&[("if-range", r#"W/"a""#)], None, false),
            (
                &[("if-range", "Sat, 26 Dec 2026 18:00:00 GMT")],
                None,
                false,
            ),
        ] {
            let mut headers = HeaderMap::new();
            for (name, value) in lines {
                headers.append(*name, HeaderValue::from_static(value));
            }
            assert_eq!(failed(&headers, r#""a""#), status, "{lines:?}");
            assert_eq!(is_range_valid(&headers, r#""a""#), has_range, "{lines:?}");
        }
    }

    #[test]
    fn a_range_is_a_part_of_the_file() {
        for (range, expected) in [
            ("bytes=0-", Wanted::Part(0..100)),
            ("bytes=10-19", Wanted::Part(10..20)),
            ("bytes=90-200", Wanted::Part(90..100)),
            ("bytes=-30", Wanted::Part(70..100)),
            ("bytes=-300", Wanted::Part(0..100)),
            ("bytes=100-", Wanted::Nothing),
            ("bytes=-0", Wanted::Nothing),
            ("bytes=20-10", Wanted::Whole),
            ("bytes=0-1,5-6", Wanted::Whole),
            ("lines=0-1", Wanted::Whole),
            ("bytes=a-b", Wanted::Whole),
        ] {
            let header = HeaderValue::from_static(range);
            assert_eq!(wanted(&header, 100), expected, "{range}");
        }
        let parts = || {
            ["abc", "", "defg", "h"]
                .map(|it| Bytes::from_static(it.as_bytes()))
                .to_vec()
        };
        for begin in 0..8_u64 {
            for end in begin..=8 {
                let inside = cut(parts(), 5, &(5 + begin..5 + end)).concat();
                let all = b"abcdefgh";
                let expected = &all[usize::try_from(begin).unwrap()..usize::try_from(end).unwrap()];
                assert_eq!(inside, expected);
            }
        }
    }
}
