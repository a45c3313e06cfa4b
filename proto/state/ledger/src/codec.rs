//! The canonical encoding of everything that leaves the process.
//!
//! A value has exactly one encoding, and other bytes are refused: numbers are LEB128 without
//! padding, text and bytes are preceded by their length, enums by a tag, and nothing may follow.
//! The first byte of a whole message is its [`FORMAT`].
//!
//! A count never reserves more memory than the bytes that follow it could fill.
//!
//! This module has the primitives and the types of `model`. All other types have a
//! [`layout`](layout!) in their own module.

pub(crate) mod layout;
mod names;
pub(crate) mod pieces;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use model::{NameError, leb128};

use crate::limits::PART_BYTES;
pub(crate) use layout::layout;
pub(crate) use model::leb128::put as put_u64;

/// The format that is written, and the only one that is accepted.
pub const FORMAT: u8 = 2;

/// Why bytes were refused. The sender is to blame.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The first byte names another format.
    #[error("unknown format {0}")]
    Format(u8),
    /// The bytes end too early.
    #[error("the bytes end too early")]
    Short,
    /// This many bytes follow the end.
    #[error("{0} bytes after the end")]
    Trailing(usize),
    /// An enum has no such variant.
    #[error("{of} has no variant {tag}")]
    Tag {
        /// The enum.
        of: &'static str,
        /// The tag.
        tag: u8,
    },
    /// A number is padded or does not fit.
    #[error("a number is padded or too large")]
    Number,
    /// Text is not UTF-8.
    #[error("text is not UTF-8")]
    Text,
    /// A name is invalid.
    #[error("invalid name: {0}")]
    Name(NameError),
    /// A length is above its limit.
    #[error("{what}: {len} where at most {max} are allowed")]
    TooLong {
        /// Its subject.
        what: &'static str,
        /// The length.
        len: usize,
        /// The limit.
        max: usize,
    },
    /// Parts of a snapshot contradict each other, or are out of order.
    #[error("the snapshot contradicts itself: {0}")]
    Contradiction(&'static str),
}

impl From<NameError> for Error {
    fn from(error: NameError) -> Self {
        Self::Name(error)
    }
}

/// A value with a canonical encoding.
pub(crate) trait Coded: Sized {
    /// Writes it.
    fn put(&self, to: &mut Vec<u8>);
    /// Reads it.
    fn take(from: &mut Reader<'_>) -> Result<Self, Error>;
}

/// A whole message: its format, and the value.
pub(crate) fn encode<T: Coded>(value: &T) -> Bytes {
    encode_with(|to| value.put(to))
}

/// A whole message: its format, and what `put` writes.
pub(crate) fn encode_with(put: impl FnOnce(&mut Vec<u8>)) -> Bytes {
    // Most writes to an object fit.
    let mut to = Vec::with_capacity(512);
    to.push(FORMAT);
    put(&mut to);
    Bytes::from(to)
}

/// The length of a value's encoding.
pub(crate) fn size<T: Coded>(value: &T) -> usize {
    let mut to = Vec::new();
    value.put(&mut to);
    to.len()
}

/// The items in their order, in parts none of which is empty. A part is closed when it holds
/// `PART_BYTES`.
pub(crate) fn parts<T: Coded>(all: impl IntoIterator<Item = T>) -> Vec<Vec<T>> {
    let mut parts = Vec::new();
    let mut room = 0;
    for one in all {
        let size = size(&one);
        if room == 0 {
            room = PART_BYTES;
            parts.push(Vec::new());
        }
        room = room.saturating_sub(size);
        if let Some(part) = parts.last_mut() {
            part.push(one);
        }
    }
    parts
}

/// A whole message with nothing after it.
pub(crate) fn decode<T: Coded>(mut from: Reader<'_>, max: usize) -> Result<T, Error> {
    from.at_most("message", from.rest.len(), max)?;
    match from.u8()? {
        FORMAT => {}
        other => return Err(Error::Format(other)),
    }
    let value = T::take(&mut from)?;
    match from.rest.len() {
        0 => Ok(value),
        len => Err(Error::Trailing(len)),
    }
}

/// Bytes that are being read.
pub(crate) struct Reader<'a> {
    rest: &'a [u8],
    /// The message that byte strings may share, if they may.
    owner: Option<&'a Bytes>,
}

impl<'a> Reader<'a> {
    /// Byte strings are copied, so that a kept value does not keep its message.
    pub(crate) fn copying(bytes: &'a [u8]) -> Self {
        Self {
            rest: bytes,
            owner: None,
        }
    }

    /// Byte strings are slices of the message.
    pub(crate) fn sharing(bytes: &'a Bytes) -> Self {
        Self {
            rest: bytes,
            owner: Some(bytes),
        }
    }

    /// Bytes that were not read yet.
    pub(crate) fn left(&self) -> usize {
        self.rest.len()
    }

    pub(crate) fn raw(&mut self, len: usize) -> Result<&'a [u8], Error> {
        let (head, rest) = self.rest.split_at_checked(len).ok_or(Error::Short)?;
        self.rest = rest;
        Ok(head)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let (head, rest) = self.rest.split_first_chunk().ok_or(Error::Short)?;
        self.rest = rest;
        Ok(*head)
    }

    pub(crate) fn u8(&mut self) -> Result<u8, Error> {
        Ok(self.array::<1>()?[0])
    }

    /// LEB128 in its shortest form.
    pub(crate) fn u64(&mut self) -> Result<u64, Error> {
        let before = self.rest;
        let value = leb128::take(&mut self.rest);
        let len = before.len() - self.rest.len();
        match before[..len] {
            // A final zero byte is padding, unless it is the only one.
            [_, .., 0] => Err(Error::Number),
            // The tenth byte has room for one bit.
            [.., 2..=0xff] if len == leb128::BYTES_MAX => Err(Error::Number),
            _ => value.ok_or(Error::Short),
        }
    }

    /// A count of items that follow, each of at least one byte.
    pub(crate) fn count(&mut self, what: &'static str, max: usize) -> Result<usize, Error> {
        let len = usize::try_from(self.u64()?).map_err(|_| Error::Number)?;
        self.at_most(what, len, max)?;
        if len > self.rest.len() {
            return Err(Error::Short);
        }
        Ok(len)
    }

    fn at_most(&self, what: &'static str, len: usize, max: usize) -> Result<(), Error> {
        if len > max {
            return Err(Error::TooLong { what, len, max });
        }
        Ok(())
    }

    /// Bytes with their length.
    pub(crate) fn bytes(&mut self, what: &'static str, max: usize) -> Result<Bytes, Error> {
        let len = self.count(what, max)?;
        let bytes = self.raw(len)?;
        Ok(match self.owner {
            Some(owner) => owner.slice_ref(bytes),
            None => Bytes::copy_from_slice(bytes),
        })
    }

    /// Text with its length.
    pub(crate) fn text(&mut self, max: usize) -> Result<&'a str, Error> {
        let len = self.count("text", max)?;
        std::str::from_utf8(self.raw(len)?).map_err(|_| Error::Text)
    }

    /// Several items, preceded by their count.
    pub(crate) fn several<T: Coded>(
        &mut self,
        what: &'static str,
        max: usize,
    ) -> Result<Vec<T>, Error> {
        let count = self.count(what, max)?;
        let mut items = Vec::with_capacity(count.min(1024));
        for _ in 0..count {
            items.push(T::take(self)?);
        }
        Ok(items)
    }

    /// A name, by its place in a list.
    pub(crate) fn one_of(
        &mut self,
        of: &'static str,
        names: &[&'static str],
    ) -> Result<&'static str, Error> {
        let tag = self.u8()?;
        let name = names.get(usize::from(tag)).copied();
        name.ok_or(Error::Tag { of, tag })
    }
}

/// A length or a count.
pub(crate) fn put_len(to: &mut Vec<u8>, len: usize) {
    put_u64(to, len as u64);
}

/// Bytes with their length.
pub(crate) fn put_bytes(to: &mut Vec<u8>, bytes: &[u8]) {
    put_len(to, bytes.len());
    to.extend_from_slice(bytes);
}

/// Several items, preceded by their count.
pub(crate) fn put_several<'a, T: Coded + 'a>(
    to: &mut Vec<u8>,
    items: impl ExactSizeIterator<Item = &'a T>,
) {
    put_len(to, items.len());
    for item in items {
        item.put(to);
    }
}

/// The place of a name in a list, whose first name stands for all that are not in it.
pub(crate) fn place_in(names: &[&str], name: &str) -> u8 {
    let place = names.iter().position(|other| *other == name);
    place.and_then(|n| u8::try_from(n).ok()).unwrap_or(0)
}

/// A map is encoded as its rows, in the order of their keys.
impl<K: Coded + Ord, V: Coded> Coded for BTreeMap<K, V> {
    fn put(&self, to: &mut Vec<u8>) {
        put_len(to, self.len());
        for (key, value) in self {
            key.put(to);
            value.put(to);
        }
    }
    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        let rows: Vec<(K, V)> = from.several("rows", usize::MAX)?;
        if !rows.is_sorted_by(|(a, _), (b, _)| a < b) {
            return Err(Error::Contradiction("rows out of order"));
        }
        Ok(rows.into_iter().collect())
    }
}

/// A set is encoded as its items, in their order.
impl<T: Coded + Ord> Coded for BTreeSet<T> {
    fn put(&self, to: &mut Vec<u8>) {
        put_several(to, self.iter());
    }
    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        let items: Vec<T> = from.several("items", usize::MAX)?;
        if !items.is_sorted_by(|a, b| a < b) {
            return Err(Error::Contradiction("items out of order"));
        }
        Ok(items.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_has_one_form() {
        for value in [0, 1, 127, 128, 300, u64::from(u32::MAX), u64::MAX] {
            let mut bytes = Vec::new();
            put_u64(&mut bytes, value);
            assert_eq!(Reader::copying(&bytes).u64(), Ok(value));
        }
        for padded in [&[0x80, 0][..], &[0xff, 0x80, 0], &[0xff; 10], &[0xff; 11]] {
            assert_eq!(Reader::copying(padded).u64(), Err(Error::Number));
        }
    }

    #[test]
    fn a_message_names_its_format_and_ends_where_it_ends() {
        let message = encode(&7u64);
        assert_eq!(message, &[FORMAT, 7][..]);
        let read = |bytes: &[u8]| decode::<u64>(Reader::copying(bytes), 8);
        assert_eq!(read(&[FORMAT, 7]), Ok(7));
        assert_eq!(read(&[FORMAT - 1, 7]), Err(Error::Format(FORMAT - 1)));
        assert_eq!(read(&[FORMAT]), Err(Error::Short));
        assert_eq!(read(&[FORMAT, 7, 0]), Err(Error::Trailing(1)));
        assert!(matches!(read(&[FORMAT; 9]), Err(Error::TooLong { .. })));
    }

    #[test]
    fn parts_have_everything_in_order_and_room_for_one_more() {
        // From a seed, so that a failure can be reproduced.
        let mut seed = 7_u64;
        let mut draw = || {
            seed = seed.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
            seed >> 33
        };
        for _ in 0..20 {
            let all: Vec<_> = (0..draw() % 40)
                .map(|_| {
                    let len = usize::try_from(draw() % 500_000).unwrap();
                    model::SlotValue(Bytes::from(vec![0; len]))
                })
                .collect();
            let parts = parts(all.clone());
            assert_eq!(parts.concat(), all);
            for (place, part) in parts.iter().enumerate() {
                let bytes: usize = part.iter().map(size).sum();
                let last = part.last().map(size).unwrap();
                assert!(bytes - last < PART_BYTES, "it was closed in time");
                assert!(bytes >= PART_BYTES || place + 1 == parts.len());
            }
        }
    }

    #[test]
    fn a_count_reserves_no_more_than_is_there() {
        let bytes = [0xff, 0xff, 0xff, 0xff, 0x0f, 1];
        let read = Reader::copying(&bytes).several::<u64>("numbers", usize::MAX);
        assert_eq!(read, Err(Error::Short));
    }

    #[test]
    fn byte_strings_of_a_shared_message_are_slices_of_it() {
        let message = Bytes::from_static(&[3, 1, 2, 3]);
        let slice = Reader::sharing(&message).bytes("bytes", 8);
        assert_eq!(
            slice.as_ref().map(|bytes| bytes.as_ptr()),
            Ok(message[1..].as_ptr())
        );
        let copy = Reader::copying(&message).bytes("bytes", 8);
        assert_eq!(slice, copy);
    }
}
