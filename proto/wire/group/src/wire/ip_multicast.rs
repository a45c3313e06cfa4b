//! What members send to all others at once, by IP multicast. Only members with this crate understand it.
//!
//! Each message begins with its type and four bytes of the sender's clock, the seconds since 1970. These are the types:
//!
//! * `01`: a member is here: its ID, and an option `00` with its addresses.
//! * `02`: a stream is published: `vlu` newest fragment, `vlu` number after the last one or 0, and the announcement as in `GR 11`.
//!   Sent once a second, and five times in the first one.
//! * `03`: a fragment: the first 8 bytes of the stream's key, and the fragment as in `GR 12`.

use bytes::Bytes;
use rtmfp::address::Address;
use rtmfp::wire::Reader;

use super::build::Build;
use super::media::{Announce, Control, fragment_id};
use crate::PeerId;
use crate::limits::ADDRESSES_MAX;

const MEMBER: u8 = 0x01;
const STREAM: u8 = 0x02;
const FRAGMENT: u8 = 0x03;

/// The beginning of a stream's key, which identifies the stream of a fragment.
pub type ShortKey = [u8; 8];

/// A message to all members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cast {
    /// The sender is a member.
    Member {
        /// Its ID.
        peer: PeerId,
        /// Its addresses.
        addresses: Vec<Address>,
    },
    /// The sender publishes a stream, and sends its fragments by IP multicast.
    Stream {
        /// The newest fragment; 0 before the first one.
        newest: u64,
        /// The number behind the last fragment, if the stream has ended.
        end: Option<u64>,
        /// The stream.
        announce: Announce,
    },
    /// A fragment of a stream.
    Fragment {
        /// Of which stream.
        stream: ShortKey,
        /// The fragment, as neighbours send it to each other.
        fragment: Bytes,
    },
}

impl Cast {
    /// Encodes the message. `time` is the sender's clock: the seconds since 1970.
    #[must_use]
    pub fn encode(&self, time: u32) -> Bytes {
        let begin = |kind, len| Build::new(kind, 4 + len).u32(time);
        match self {
            Self::Member { peer, addresses } => {
                let message = begin(MEMBER, 34 + addresses.len() * Address::LEN_MAX);
                message.bytes(peer).addresses(0, addresses).finish()
            }
            Self::Stream {
                newest,
                end,
                announce,
            } => {
                let announce = Control::Announce(announce.clone()).encode();
                let message = begin(STREAM, 20 + announce.len());
                let message = message.vlu(*newest).vlu(end.unwrap_or_default());
                message.bytes(&announce).finish()
            }
            Self::Fragment { stream, fragment } => {
                let message = begin(FRAGMENT, stream.len() + fragment.len());
                message.bytes(stream).bytes(fragment).finish()
            }
        }
    }

    /// Parses a message, and returns it with the sender's clock. `None` if it is malformed or unknown.
    #[must_use]
    pub fn parse(wire: &Bytes) -> Option<(u32, Self)> {
        let mut reader = Reader::new(wire);
        let (kind, time) = (reader.u8()?, reader.u32()?);
        let cast = match kind {
            MEMBER => {
                let peer = reader.array()?;
                let mut list = Reader::new(reader.counted()?);
                // The type of the option.
                list.u8()?;
                let mut addresses = Vec::new();
                while !list.is_empty() && addresses.len() < ADDRESSES_MAX {
                    addresses.push(Address::take(&mut list)?);
                }
                Self::Member { peer, addresses }
            }
            STREAM => {
                let (newest, end) = (fragment_id(&mut reader)?, fragment_id(&mut reader)?);
                let announce = wire.slice_ref(reader.rest());
                let Some(Control::Announce(announce)) = Control::parse(&announce) else {
                    return None;
                };
                let end = Some(end).filter(|end| *end > 0);
                Self::Stream {
                    newest,
                    end,
                    announce,
                }
            }
            FRAGMENT => Self::Fragment {
                stream: reader.array()?,
                fragment: wire.slice_ref(reader.rest()),
            },
            _ => return None,
        };
        Some((time, cast))
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::time::Duration;

    use proptest::prelude::*;
    use rtmfp::address::Origin;

    use super::*;

    proptest! {
        #[test]
        fn messages_survive(
            time: u32,
            peer: PeerId,
            hosts in prop::collection::vec(any::<SocketAddr>(), 0..=ADDRESSES_MAX),
            numbers in (0..u64::MAX / 2, 0..u64::MAX / 2),
            name in "[a-z]{0,300}",
            stream: ShortKey,
            fragment: Vec<u8>,
        ) {
            let addresses = hosts.into_iter().map(|at| Address {
                // Addresses on the wire have no scope.
                at: SocketAddr::new(at.ip(), at.port()),
                origin: Origin::Reported,
            });
            let announce = Announce {
                name,
                key: peer,
                sends_to_all: false,
                window: Duration::from_secs(8),
                update: Duration::from_millis(100),
                fetch: Duration::from_secs(2),
                authorization: None,
            };
            let end = Some(numbers.1).filter(|end| *end > 0);
            for cast in [
                Cast::Member { peer, addresses: addresses.collect() },
                Cast::Stream { newest: numbers.0, end, announce },
                Cast::Fragment { stream, fragment: fragment.into() },
            ] {
                prop_assert_eq!(Cast::parse(&cast.encode(time)), Some((time, cast)));
            }
        }

        #[test]
        fn nothing_panics(bytes: Vec<u8>) {
            let _ = Cast::parse(&bytes.into());
        }
    }
}
