//! The encoding of the messages.

use bytes::Bytes;
use model::LogIndex;

use super::{Place, ToEdge, ToOrigin};
use crate::codec::{
    Coded as _, Error, FORMAT, Reader, decode, encode, encode_with, layout, put_bytes, put_several,
};
use crate::command::Command;
use crate::effect::Effect;
use crate::limits::{COMMAND_BYTES_MAX, MESSAGE_BYTES_MAX, RECALLED_MAX, VALUE_BYTES_MAX};

impl ToOrigin {
    /// The message as it travels.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        encode(self)
    }

    /// Reads a message. Its byte strings are slices of `bytes`.
    ///
    /// # Errors
    /// The bytes are not the canonical form of a message within the [limits](crate::limits).
    pub fn decode(bytes: Bytes) -> Result<Self, Error> {
        decode(Reader::sharing(&bytes), MESSAGE_BYTES_MAX)
    }

    /// The trace context of the command in an encoded message, without decoding the rest; empty
    /// if it has none, or is no [`Propose`](Self::Propose).
    #[must_use]
    pub fn trace_of(message: &[u8]) -> &[u8] {
        proposed(message).map_or(&[], Command::trace_of)
    }
}

fn proposed(message: &[u8]) -> Result<&[u8], Error> {
    let mut from = Reader::copying(message);
    if (from.u8()?, from.u8()?) != (FORMAT, 1) {
        return Ok(&[]);
    }
    let len = from.count("command", COMMAND_BYTES_MAX)?;
    from.raw(len)
}

impl ToEdge {
    /// An [`Applied`](Self::Applied) with these effects, which are not copied for it.
    pub(crate) fn encode_applied<'a>(
        index: LogIndex,
        trace: &[u8],
        effects: impl ExactSizeIterator<Item = &'a Effect>,
    ) -> Bytes {
        encode_with(|to| {
            to.push(2);
            index.put(to);
            put_bytes(to, trace);
            put_several(to, effects);
        })
    }

    /// The message as it travels.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        encode(self)
    }

    /// Reads a message. Its byte strings are slices of `bytes`.
    ///
    /// # Errors
    /// The bytes are not the canonical form of a message within the [limits](crate::limits).
    pub fn decode(bytes: Bytes) -> Result<Self, Error> {
        decode(Reader::sharing(&bytes), MESSAGE_BYTES_MAX)
    }
}

/// A recalled message.
impl crate::codec::Coded for Bytes {
    fn put(&self, to: &mut Vec<u8>) {
        put_bytes(to, self);
    }
    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        from.bytes("message", VALUE_BYTES_MAX)
    }
}

layout! {
    struct Place { index, ordinal }
    enum ToOrigin {
        0 => Attach {
            edge,
            log,
            seen,
            objects: several(MESSAGE_BYTES_MAX),
            streams: several(MESSAGE_BYTES_MAX),
        },
        1 => Propose(command: bytes(COMMAND_BYTES_MAX)),
        2 => Barrier { id },
        3 => Follow(key),
        4 => Unfollow(key),
        5 => Holds {
            objects: several(MESSAGE_BYTES_MAX),
            streams: several(MESSAGE_BYTES_MAX),
        },
        6 => EnableRooms,
        7 => Recall { key, after },
    }
    enum ToEdge {
        0 => Attached {
            log,
            index,
            known,
            objects: several(MESSAGE_BYTES_MAX),
            streams: several(MESSAGE_BYTES_MAX),
        },
        1 => Stream { key, state },
        2 => Applied(applied),
        3 => Barrier { id },
        4 => Leader(node),
        5 => Leaving,
        6 => Resumed { index },
        7 => Holds {
            objects: several(MESSAGE_BYTES_MAX),
            streams: several(MESSAGE_BYTES_MAX),
        },
        8 => Part(applied),
        9 => Rooms { is_enabled, index },
        10 => Recalled { after, complete_after, messages: several(RECALLED_MAX) },
        11 => Extended,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use model::{EdgeId, EdgeLife, SessionId};

    use super::*;
    use crate::command::{Proposal, Request};

    #[test]
    fn the_context_is_found_in_place_and_in_nothing_else() {
        let context = b"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        let edge = EdgeLife {
            edge: EdgeId::new("edge-0").unwrap(),
            incarnation: u64::MAX,
        };
        let with = |trace: &'static [u8]| {
            Command::Propose(Proposal {
                session: SessionId(u128::MAX - 7),
                seq: 300,
                edge: edge.clone(),
                durable: true,
                trace: Bytes::from_static(trace),
                request: Request::Void,
            })
        };
        let bytes = with(context).encode();
        assert_eq!(Command::trace_of(&bytes), context);
        let message = ToOrigin::Propose(bytes.clone()).encode();
        assert_eq!(ToOrigin::trace_of(&message), context);
        assert_eq!(Command::trace_of(&with(b"").encode()), b"");
        assert_eq!(
            ToOrigin::trace_of(&ToOrigin::Barrier { id: 7 }.encode()),
            b""
        );
        let lost = Command::EdgeLost(edge.clone());
        assert_eq!(Command::trace_of(&lost.encode()), b"");
        for cut in 0..bytes.len() {
            // No prefix makes it read out of bounds.
            let _ = Command::trace_of(&bytes[..cut]);
            let _ = ToOrigin::trace_of(&message[..cut]);
        }
    }
}
