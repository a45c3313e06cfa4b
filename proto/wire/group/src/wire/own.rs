//! Messages that only members with this crate understand: posts, messages to single members, and
//! object replication. Other members are never sent them ([`Hello::is_own`](super::Hello::is_own)).
//!
//! A member adds the option `5e1f` to the hello in its control flow (`GR 1c`), which others ignore. A message begins with its type.
//! `vlu` is a variable-length number of RTMFP.
//!
//! | flow | type | message |
//! |---|---|---|
//! | `GRselvage talk` | `01` | IDs of posts that the sender has; an ID is the SHA-256 of the message |
//! | | `02` | IDs of posts that the sender wants |
//! | | `03` | a post: `vlu` length of the password, password, message |
//! | | `04` | a message for the recipient: `vlu` 0, or `vlu` 32 and the group address that it goes to; message |
//! | `GRselvage objects` | `10` | ranges of objects that the sender has, too: `vlu` first, `vlu` how many follow it |
//! | | `11` | ranges that it has no longer |
//! | | `12` | request: `vlu` index |
//! | | `13` | object: `vlu` index, object |
//! | | `14` | refusal: `vlu` index |

use std::ops::RangeInclusive;

use bytes::Bytes;
use rtmfp::wire::Reader;

use super::build::Build;
use crate::GroupAddress;
use crate::limits::{RANGES_MAX, TALK_IDS_MAX};

const HAVE_POSTS: u8 = 0x01;
const WANT_POSTS: u8 = 0x02;
const POST: u8 = 0x03;
const DIRECT: u8 = 0x04;

const HAVE: u8 = 0x10;
const HAVE_NOT: u8 = 0x11;
const REQUEST: u8 = 0x12;
const OBJECT: u8 = 0x13;
const DENY: u8 = 0x14;

/// The SHA-256 of a post.
pub type PostId = [u8; 32];

/// A message of a [`TALK`](super::TALK) flow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Talk {
    /// The sender has these posts.
    Have(Vec<PostId>),
    /// Send these posts.
    Want(Vec<PostId>),
    /// A post.
    Post {
        /// The password for posting, or empty.
        authorization: Bytes,
        /// The message.
        message: Bytes,
    },
    /// A message for the recipient alone.
    Direct {
        /// The address that it was sent to, if it was not sent to a certain neighbour.
        nearest: Option<GroupAddress>,
        /// The message.
        message: Bytes,
    },
}

impl Talk {
    /// Encodes the message.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        match self {
            Self::Have(posts) => ids(HAVE_POSTS, posts),
            Self::Want(posts) => ids(WANT_POSTS, posts),
            Self::Post {
                authorization,
                message,
            } => Build::new(POST, 10 + authorization.len() + message.len())
                .vlu(authorization.len() as u64)
                .bytes(authorization)
                .bytes(message)
                .finish(),
            Self::Direct { nearest, message } => {
                let nearest = nearest.as_ref().map_or(&[][..], |address| &address.0);
                Build::new(DIRECT, 33 + message.len())
                    .vlu(nearest.len() as u64)
                    .bytes(nearest)
                    .bytes(message)
                    .finish()
            }
        }
    }

    /// Parses a message. `None` if it is malformed or unknown.
    #[must_use]
    pub fn parse(wire: &Bytes) -> Option<Self> {
        let (kind, rest) = wire.split_first()?;
        let mut reader = Reader::new(rest);
        Some(match *kind {
            HAVE_POSTS => Self::Have(read_ids(rest)?),
            WANT_POSTS => Self::Want(read_ids(rest)?),
            POST => Self::Post {
                authorization: wire.slice_ref(reader.counted()?),
                message: wire.slice_ref(reader.rest()),
            },
            DIRECT => {
                let nearest = match reader.counted()? {
                    [] => None,
                    address => Some(GroupAddress(address.try_into().ok()?)),
                };
                let message = wire.slice_ref(reader.rest());
                Self::Direct { nearest, message }
            }
            _ => return None,
        })
    }
}

fn ids(kind: u8, ids: &[PostId]) -> Bytes {
    Build::new(kind, ids.len() * 32)
        .bytes(ids.as_flattened())
        .finish()
}

fn read_ids(bytes: &[u8]) -> Option<Vec<PostId>> {
    let (ids, rest) = bytes.as_chunks();
    (rest.is_empty() && ids.len() <= TALK_IDS_MAX).then(|| ids.to_vec())
}

/// A message of an [`OBJECTS`](super::OBJECTS) flow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Objects {
    /// The sender has these objects, too.
    Have(Vec<RangeInclusive<u64>>),
    /// The sender has these objects no longer.
    HaveNot(Vec<RangeInclusive<u64>>),
    /// Send this object.
    Request(u64),
    /// An object.
    Object {
        /// Its index.
        index: u64,
        /// The object.
        object: Bytes,
    },
    /// The sender does not send this object.
    Deny(u64),
}

impl Objects {
    /// Encodes the message.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        match self {
            Self::Have(all) => ranges(HAVE, all),
            Self::HaveNot(all) => ranges(HAVE_NOT, all),
            Self::Request(index) => Build::new(REQUEST, 10).vlu(*index).finish(),
            Self::Object { index, object } => Build::new(OBJECT, 10 + object.len())
                .vlu(*index)
                .bytes(object)
                .finish(),
            Self::Deny(index) => Build::new(DENY, 10).vlu(*index).finish(),
        }
    }

    /// Parses a message. `None` if it is malformed or unknown.
    #[must_use]
    pub fn parse(wire: &Bytes) -> Option<Self> {
        let (kind, rest) = wire.split_first()?;
        let mut reader = Reader::new(rest);
        Some(match *kind {
            HAVE => Self::Have(read_ranges(rest)?),
            HAVE_NOT => Self::HaveNot(read_ranges(rest)?),
            REQUEST => Self::Request(reader.vlu()?),
            OBJECT => Self::Object {
                index: reader.vlu()?,
                object: wire.slice_ref(reader.rest()),
            },
            DENY => Self::Deny(reader.vlu()?),
            _ => return None,
        })
    }
}

/// Each range is its first index, and how many follow it.
fn ranges(kind: u8, ranges: &[RangeInclusive<u64>]) -> Bytes {
    let message = Build::new(kind, ranges.len() * 8);
    let message = ranges.iter().fold(message, |message, range| {
        let more = range.end().saturating_sub(*range.start());
        message.vlu(*range.start()).vlu(more)
    });
    message.finish()
}

fn read_ranges(bytes: &[u8]) -> Option<Vec<RangeInclusive<u64>>> {
    let (mut reader, mut ranges) = (Reader::new(bytes), Vec::new());
    while !reader.is_empty() {
        let first = reader.vlu()?;
        let last = first.checked_add(reader.vlu()?)?;
        if ranges.len() >= RANGES_MAX {
            return None;
        }
        ranges.push(first..=last);
    }
    Some(ranges)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    prop_compose! {
        fn payload()(bytes: Vec<u8>) -> Bytes {
            bytes.into()
        }
    }

    proptest! {
        #[test]
        fn talk_survives(
            ids in prop::collection::vec(any::<PostId>(), 0..TALK_IDS_MAX),
            authorization in payload(),
            message in payload(),
            nearest: Option<[u8; 32]>,
        ) {
            let nearest = nearest.map(GroupAddress);
            for talk in [
                Talk::Have(ids.clone()),
                Talk::Want(ids),
                Talk::Post { authorization, message: message.clone() },
                Talk::Direct { nearest, message },
            ] {
                prop_assert_eq!(Talk::parse(&talk.encode()), Some(talk));
            }
        }

        #[test]
        fn objects_survive(
            pairs in prop::collection::vec((any::<u32>(), any::<u32>()), 0..20),
            index: u64,
            object in payload(),
        ) {
            let ranges = pairs.into_iter().map(|(a, b)| u64::from(a)..=u64::from(a) + u64::from(b));
            let ranges: Vec<_> = ranges.collect();
            for message in [
                Objects::Have(ranges.clone()),
                Objects::HaveNot(ranges),
                Objects::Request(index),
                Objects::Object { index, object },
                Objects::Deny(index),
            ] {
                prop_assert_eq!(Objects::parse(&message.encode()), Some(message));
            }
        }

        #[test]
        fn nothing_panics(bytes in payload()) {
            let _ = (Talk::parse(&bytes), Objects::parse(&bytes));
        }
    }
}
