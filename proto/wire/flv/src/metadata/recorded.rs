//! Removes metadata that describes a file, not a live stream.

use bytes::{Buf, BufMut, Bytes, BytesMut};

/// Properties of `onMetaData` that describe a recording: its duration, size and seek points. In
/// lower case, because writers differ.
const OF_A_FILE: [&[u8]; 14] = [
    b"duration",
    b"totalduration",
    b"filesize",
    b"datasize",
    b"videosize",
    b"audiosize",
    b"lasttimestamp",
    b"lastkeyframetimestamp",
    b"lastkeyframelocation",
    b"haskeyframes",
    b"keyframes",
    b"canseektoend",
    b"hascuepoints",
    b"cuepoints",
];

/// Whether a property of `onMetaData` describes a file, not a stream.
#[must_use]
pub fn describes_a_file(property: &[u8]) -> bool {
    let mut names = OF_A_FILE.iter();
    names.any(|name| property.eq_ignore_ascii_case(name))
}

/// Returns `onMetaData` without the properties that describe a file. `name` is the length of
/// its encoded name. Otherwise players would show a time line for a published file, stop at its
/// end, or seek in it.
///
/// A property of 0 means unknown, like the `duration` of live encoders, and stays. Metadata
/// that cannot be parsed is not changed.
pub(crate) fn left_out(body: Bytes, name: usize) -> Bytes {
    match without(&body, name) {
        Some(live) => live,
        None => body,
    }
}

/// `None` if there is nothing to remove.
fn without(body: &[u8], name: usize) -> Option<Bytes> {
    let mut rest = body.get(name..)?;
    let count = match *rest.first()? {
        OBJECT => None,
        ECMA_ARRAY => Some(rest.get(1..)?.try_get_u32().ok()?),
        _ => return None,
    };
    rest.advance(if count.is_some() { 5 } else { 1 });
    let mut kept = BytesMut::with_capacity(body.len());
    kept.put_slice(&body[..body.len() - rest.len()]);
    let mut removed = 0;
    // Some writers omit the end marker.
    while !rest.is_empty() && !rest.starts_with(END) {
        let (key, len) = property(rest)?;
        let (property, behind) = rest.split_at(len);
        let says_nothing = property[2 + key.len()..] == NUMBER_0;
        if !says_nothing && describes_a_file(key) {
            removed += 1;
        } else {
            kept.put_slice(property);
        }
        rest = behind;
    }
    if removed == 0 {
        return None;
    }
    if let Some(count) = count {
        let count = count.saturating_sub(removed);
        kept[name + 1..name + 5].copy_from_slice(&count.to_be_bytes());
    }
    kept.put_slice(rest);
    Some(kept.freeze())
}

/// The name of the first property, and its encoded length including the value.
fn property(body: &[u8]) -> Option<(&[u8], usize)> {
    let start = 2;
    let end = start + usize::from(u16::from_be_bytes(*body.first_chunk()?));
    let key = body.get(start..end)?;
    Some((key, end + value(&body[end..], 0)?))
}

/// The encoded length of the first value (AMF 0 §2). `None` if it is truncated, or of a kind
/// that cannot be removed: a reference depends on the number of objects before it.
fn value(body: &[u8], depth: usize) -> Option<usize> {
    let (marker, rest) = body.split_first()?;
    let word = || Some(u32::from_be_bytes(*rest.first_chunk()?) as usize);
    let short = || Some(usize::from(u16::from_be_bytes(*rest.first_chunk()?)));
    let len = match *marker {
        NUMBER => 8,
        BOOLEAN => 1,
        STRING => 2 + short()?,
        NULL | UNDEFINED | UNSUPPORTED => 0,
        DATE => 10,
        LONG_STRING | XML => word()?.checked_add(4)?,
        OBJECT | ECMA_ARRAY | TYPED_OBJECT | STRICT_ARRAY if depth == DEPTH_MAX => return None,
        OBJECT => properties(rest, 0, depth)?,
        ECMA_ARRAY => properties(rest, 4, depth)?,
        TYPED_OBJECT => properties(rest, 2 + short()?, depth)?,
        STRICT_ARRAY => {
            let mut at = 4;
            for _ in 0..word()? {
                at += value(rest.get(at..)?, depth + 1)?;
            }
            at
        }
        _ => return None,
    };
    (len <= rest.len()).then_some(len + 1)
}

/// The length of properties that start at `at`, with the end marker.
fn properties(body: &[u8], mut at: usize, depth: usize) -> Option<usize> {
    loop {
        let rest = body.get(at..)?;
        if rest.starts_with(END) {
            return Some(at + END.len());
        }
        at += 2 + usize::from(u16::from_be_bytes(*rest.first_chunk()?));
        at += value(body.get(at..)?, depth + 1)?;
    }
}

const NUMBER: u8 = 0;
const BOOLEAN: u8 = 1;
const STRING: u8 = 2;
const OBJECT: u8 = 3;
const NULL: u8 = 5;
const UNDEFINED: u8 = 6;
const ECMA_ARRAY: u8 = 8;
const STRICT_ARRAY: u8 = 10;
const DATE: u8 = 11;
const LONG_STRING: u8 = 12;
const UNSUPPORTED: u8 = 13;
const XML: u8 = 15;
const TYPED_OBJECT: u8 = 16;

const NUMBER_0: [u8; 9] = [0; 9];
/// An empty name and the end marker.
const END: &[u8] = &[0, 0, 9];

/// Key frame indexes have a depth of two.
const DEPTH_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    fn number(key: &str, value: f64) -> Vec<u8> {
        let mut out = named(key);
        out.push(NUMBER);
        out.extend(value.to_be_bytes());
        out
    }

    fn named(key: &str) -> Vec<u8> {
        let len = u16::try_from(key.len()).unwrap();
        [&len.to_be_bytes(), key.as_bytes()].concat()
    }

    fn metadata(marker: &[u8], properties: &[Vec<u8>]) -> Bytes {
        let name = [&[STRING][..], &named("onMetaData")].concat();
        [&name, marker, &properties.concat(), END].concat().into()
    }

    const NAME: usize = 13;

    #[test]
    fn properties_of_the_file_are_removed_and_others_are_unchanged() {
        let mut index = named("keyframes");
        index.push(OBJECT);
        index.extend(named("times"));
        index.extend([STRICT_ARRAY, 0, 0, 0, 2]);
        index.extend([
            NUMBER, 0, 0, 0, 0, 0, 0, 0, 0, NUMBER, 1, 2, 3, 4, 5, 6, 7, 8,
        ]);
        index.extend(END);
        let (width, encoder) = (
            number("width", 1280.0),
            [&named("encoder")[..], &[STRING, 0, 1, b'x']].concat(),
        );
        let file = [
            number("duration", 93.5),
            width.clone(),
            index,
            number("fileSize", 4e6),
            encoder.clone(),
        ];
        let live = [width, encoder];
        for (of_file, of_live) in [
            (&[ECMA_ARRAY, 0, 0, 0, 5][..], &[ECMA_ARRAY, 0, 0, 0, 2][..]),
            (&[OBJECT], &[OBJECT]),
        ] {
            let left = left_out(metadata(of_file, &file), NAME);
            assert_eq!(left, metadata(of_live, &live));
        }
    }

    #[test]
    fn the_metadata_of_a_live_encoder_is_unchanged() {
        let live = [number("duration", 0.0), number("width", 1280.0)];
        let body = metadata(&[ECMA_ARRAY, 0, 0, 0, 2], &live);
        assert_eq!(left_out(body.clone(), NAME).as_ptr(), body.as_ptr());
    }

    #[test]
    fn metadata_that_cannot_be_decoded_is_unchanged() {
        let body = metadata(&[ECMA_ARRAY, 0, 0, 0, 1], &[number("duration", 9.0)]);
        for end in 0..body.len() - END.len() {
            // If it is truncated between two properties, only the end marker is missing.
            let cut = body.slice(..end);
            assert_eq!(left_out(cut.clone(), NAME), cut);
        }
        let deep = [named("a"), [OBJECT, 0, 1, b'b'].repeat(100_000)].concat();
        let body = metadata(&[OBJECT], &[number("duration", 9.0), deep]);
        assert_eq!(left_out(body.clone(), NAME), body);
        let long = [named("a"), vec![LONG_STRING, 0xff, 0xff, 0xff, 0xff]].concat();
        let body = metadata(&[OBJECT], &[number("duration", 9.0), long]);
        assert_eq!(left_out(body.clone(), NAME), body);
    }
}
