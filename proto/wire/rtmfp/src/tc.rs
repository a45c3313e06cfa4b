//! RTMP messages in flows (RFC 7425 §5.1).
//!
//! A flow carries messages of one stream, which its metadata names. A message is its type, its
//! timestamp and its body. There are no chunk streams, and protocol control messages (types 1,
//! 2, 3, 5 and 6) are ignored.
//!
//! A flow names the flow that it responds to as its return association: the server's first flow
//! of stream 0 responds to the client's, and the flows of another stream respond to the flow of
//! its commands.

pub mod flows;

use bytes::{BufMut, Bytes, BytesMut};
use rtmp::{Message, MessageKind, StreamId};

use crate::error::Error;
use crate::flow::{Order, Payload, Priority};
use crate::vlu;
use crate::wire::Reader;

const SIGNATURE: &[u8; 2] = b"TC";
const STREAM_PRESENT: u8 = 0x04;
const NETWORK_ORDER: u8 = 0x01;

/// Bytes of a message before its body: type and timestamp.
pub const HEADER_LEN: usize = 5;

/// The user control event that pauses flows until all flows of a set have reached the same
/// point (§5.2).
pub const FLOW_SYNC: u16 = 34;

/// The user control event that sets a client's keepalive intervals (§5.3.4).
pub const KEEPALIVE: u16 = 41;

/// The content of a flow's metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metadata {
    /// The stream whose messages the flow carries.
    pub stream: StreamId,
    /// The order of delivery that its sender requests.
    pub order: Order,
}

impl Metadata {
    /// Parses a flow's metadata. On error, reject the flow; do not close the session.
    ///
    /// # Errors
    /// [`Error::Malformed`]: another signature, no stream, or a stream id above 24 bits.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let read = || {
            let mut reader = Reader::new(bytes);
            let signature = reader.array::<2>()?;
            let flags = reader.u8()?;
            let stream = u32::try_from(reader.vlu()?).ok()?;
            let known = signature == *SIGNATURE && flags & STREAM_PRESENT != 0;
            (known && stream <= STREAM_MAX).then_some(Self {
                stream: StreamId(stream),
                order: if flags & NETWORK_ORDER == 0 {
                    Order::Original
                } else {
                    Order::Arrival
                },
            })
        };
        read().ok_or(Error::Malformed {
            what: "metadata of a flow",
        })
    }

    /// Encodes a flow's metadata.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::with_capacity(3 + vlu::LEN_MAX);
        bytes.put_slice(SIGNATURE);
        bytes.put_u8(match self.order {
            Order::Original => STREAM_PRESENT,
            Order::Arrival => STREAM_PRESENT | NETWORK_ORDER,
        });
        let mut number = [0; vlu::LEN_MAX];
        let len = vlu::write(u64::from(self.stream.0), &mut number).unwrap_or(0);
        bytes.put_slice(&number[..len]);
        bytes.freeze()
    }
}

/// Stream ids have 24 bits.
const STREAM_MAX: u32 = 0xff_ffff;

/// Encodes a message for a flow of its stream. The body is not copied.
#[must_use]
pub fn encode(message: &Message) -> Payload {
    let mut header = BytesMut::with_capacity(HEADER_LEN);
    header.put_u8(message.kind.type_id());
    header.put_u32(message.time);
    Payload::Two([header.freeze(), message.payload.clone()])
}

/// Decodes a message from a flow of `stream`. `None` if its type is unknown or not allowed in a
/// flow; ignore it.
///
/// # Errors
/// [`Error::Malformed`]: it is too short.
pub fn decode(stream: StreamId, bytes: &Bytes) -> Result<Option<Message>, Error> {
    let mut reader = Reader::new(bytes);
    let (Some(kind), Some(time)) = (reader.u8(), reader.u32()) else {
        return Err(Error::Malformed {
            what: "message of a flow",
        });
    };
    Ok(MessageKind::from_type_id(kind).map(|kind| Message {
        kind,
        stream,
        time,
        payload: bytes.slice(HEADER_LEN..),
    }))
}

/// The priority of a message. `is_key`: whether other video frames depend on this one.
#[must_use]
pub const fn priority(kind: MessageKind, is_key: bool) -> Priority {
    match kind {
        MessageKind::UserControl | MessageKind::CommandAmf0 | MessageKind::CommandAmf3 => {
            Priority::Control
        }
        MessageKind::Audio => Priority::Audio,
        MessageKind::Video if is_key => Priority::Key,
        MessageKind::Video => Priority::Delta,
        MessageKind::DataAmf0
        | MessageKind::DataAmf3
        | MessageKind::SharedObjectAmf0
        | MessageKind::SharedObjectAmf3 => Priority::Data,
    }
}

/// Encodes user control event 41: how often a client sends keepalives to the server and to
/// other peers, in milliseconds (§5.3.4).
#[must_use]
pub fn keepalive(server_ms: u32, peer_ms: u32) -> Message {
    user_control(KEEPALIVE, server_ms, peer_ms)
}

/// Returns the intervals of a [`keepalive`], if the message is one.
#[must_use]
pub fn read_keepalive(message: &Message) -> Option<(u32, u32)> {
    read_user_control(message, KEEPALIVE)
}

fn read_user_control(message: &Message, event: u16) -> Option<(u32, u32)> {
    if message.kind != MessageKind::UserControl {
        return None;
    }
    let mut reader = Reader::new(&message.payload);
    (reader.u16()? == event).then_some(())?;
    Some((reader.u32()?, reader.u32()?))
}

/// Returns barrier and number of flows of a [`flow_sync`], if the message is one.
#[must_use]
pub fn read_flow_sync(message: &Message) -> Option<(u32, u32)> {
    read_user_control(message, FLOW_SYNC)
}

/// Encodes user control event 34: one of `count` flows has reached the barrier `id` (§5.2).
#[must_use]
pub fn flow_sync(id: u32, count: u32) -> Message {
    user_control(FLOW_SYNC, id, count)
}

fn user_control(event: u16, a: u32, b: u32) -> Message {
    let mut payload = BytesMut::with_capacity(10);
    payload.put_u16(event);
    payload.put_u32(a);
    payload.put_u32(b);
    Message {
        kind: MessageKind::UserControl,
        stream: StreamId::CONNECTION,
        time: 0,
        payload: payload.freeze(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_name_the_stream_and_the_order() {
        for (stream, order, wire) in [
            (0, Order::Original, &b"TC\x04\0"[..]),
            (1, Order::Arrival, b"TC\x05\x01"),
            (STREAM_MAX, Order::Original, b"TC\x04\x87\xff\xff\x7f"),
        ] {
            let stream = StreamId(stream);
            let metadata = Metadata { stream, order };
            assert_eq!(metadata.encode(), wire);
            assert_eq!(Metadata::parse(wire), Ok(metadata));
            for len in 0..wire.len() {
                assert!(Metadata::parse(&wire[..len]).is_err());
            }
        }
        for wrong in [&b"GC\x04\0"[..], b"TC\0\0", b"TC\x04\x88\x80\x80\0"] {
            assert!(Metadata::parse(wrong).is_err());
        }
    }

    #[test]
    fn a_message_survives_encoding() {
        let message = Message {
            kind: MessageKind::Video,
            stream: StreamId(7),
            time: 0xfffe_0001,
            payload: Bytes::from_static(&[0x17, 1]),
        };
        let wire = Bytes::from(encode(&message).parts().concat());
        assert_eq!(wire[..], [9, 0xff, 0xfe, 0, 1, 0x17, 1]);
        assert_eq!(decode(message.stream, &wire), Ok(Some(message)));
        for len in 0..HEADER_LEN {
            assert!(decode(StreamId(7), &wire.slice(..len)).is_err());
        }
        let control = Bytes::from_static(&[1, 0, 0, 0, 0, 0, 0, 0, 128]);
        assert_eq!(decode(StreamId(0), &control), Ok(None));
    }

    #[test]
    fn keepalive_and_barrier_are_user_control() {
        let message = keepalive(15_000, 10_000);
        let wire = &message.payload;
        assert_eq!(wire[..], [0, 41, 0, 0, 0x3a, 0x98, 0, 0, 0x27, 0x10]);
        assert_eq!(read_keepalive(&message), Some((15_000, 10_000)));
        assert_eq!(read_keepalive(&flow_sync(8, 2)), None);
        assert_eq!(flow_sync(8, 2).payload[..], [0, 34, 0, 0, 0, 8, 0, 0, 0, 2]);
    }
}
