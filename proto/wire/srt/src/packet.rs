//! The header of every datagram, and sequence numbers.

use std::time::Duration;

/// The longest datagram of SRT: an MTU of 1,500 bytes, less the headers of IPv4 and UDP.
pub const DATAGRAM_MAX: usize = 1472;

pub(crate) const HEADER: usize = 16;

/// The top bit of a word. It marks a control packet, and the beginning of a range in a NAK.
pub(crate) const TOP: u32 = 1 << 31;

/// Type and subtype of control packets, as the first word has them without its top bit.
pub(crate) mod control {
    pub(crate) const HANDSHAKE: u32 = 0;
    pub(crate) const KEEP_ALIVE: u32 = 1 << 16;
    pub(crate) const ACK: u32 = 2 << 16;
    pub(crate) const NAK: u32 = 3 << 16;
    pub(crate) const SHUTDOWN: u32 = 5 << 16;
    pub(crate) const ACK_ACK: u32 = 6 << 16;
    pub(crate) const DROP_REQUEST: u32 = 7 << 16;
    pub(crate) const KEY_REQUEST: u32 = 0x7fff_0003;
    pub(crate) const KEY_RESPONSE: u32 = 0x7fff_0004;
}

/// The fields in the second word of a data packet.
pub(crate) mod data {
    /// The packet is a whole message, as all are in live mode.
    pub(crate) const SOLO: u32 = 3 << 30;
    pub(crate) const KEY_SHIFT: u32 = 27;
    pub(crate) const RETRANSMITTED: u32 = 1 << 26;
    /// Message numbers run from 1 to this.
    pub(crate) const MESSAGE_MAX: u64 = (1 << 26) - 1;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    /// The sequence number of a data packet, or [`TOP`] with the type of a control packet.
    pub(crate) first: u32,
    /// Flags and message number of a data packet. In a control packet, the meaning depends on the type.
    pub(crate) info: u32,
    pub(crate) timestamp: u32,
    /// The socket ID of the receiver.
    pub(crate) socket: u32,
}

impl Header {
    pub(crate) fn parse(datagram: &[u8]) -> Option<Self> {
        let [first, info, timestamp, socket] = leading(datagram)?;
        (datagram.len() <= DATAGRAM_MAX).then_some(Self {
            first,
            info,
            timestamp,
            socket,
        })
    }

    /// The type of a control packet; `None` for data.
    pub(crate) fn control(self) -> Option<u32> {
        (self.first & TOP != 0).then_some(self.first & !TOP)
    }
}

/// The half of a header that does not depend on the kind of packet.
#[derive(Clone, Copy)]
pub(crate) struct Stamp {
    timestamp: u32,
    socket: u32,
}

impl Stamp {
    /// For a packet to `socket`, sent when the connection has this `age`.
    pub(crate) fn new(age: Duration, socket: u32) -> Self {
        #[allow(clippy::cast_possible_truncation, reason = "timestamps wrap")]
        let timestamp = age.as_micros() as u32;
        Self { timestamp, socket }
    }

    /// Appends the header of a control packet.
    pub(crate) fn control(self, kind: u32, info: u32, out: &mut Vec<u8>) {
        put(out, &[TOP | kind, info, self.timestamp, self.socket]);
    }

    /// Appends a control packet without a body. libsrt pads those with one word.
    pub(crate) fn signal(self, kind: u32, info: u32, out: &mut Vec<u8>) {
        self.control(kind, info, out);
        put(out, &[0]);
    }

    /// Appends the header of a data packet.
    pub(crate) fn data(self, index: u64, info: u32, out: &mut Vec<u8>) {
        put(out, &[sequence(index), info, self.timestamp, self.socket]);
    }
}

pub(crate) fn words(bytes: &[u8]) -> impl Iterator<Item = u32> {
    bytes.as_chunks().0.iter().map(|it| u32::from_be_bytes(*it))
}

/// The first `N` words, if there are that many.
pub(crate) fn leading<const N: usize>(bytes: &[u8]) -> Option<[u32; N]> {
    let words: &[[u8; 4]; N] = bytes.as_chunks().0.first_chunk()?;
    Some(words.map(u32::from_be_bytes))
}

pub(crate) fn put(out: &mut Vec<u8>, words: &[u32]) {
    for word in words {
        out.extend_from_slice(&word.to_be_bytes());
    }
}

/// The index of a connection's first packet. An index is a sequence number that does not wrap. It begins one round above
/// zero, so that the numbers before the first have an index, too.
pub(crate) fn first_index(sequence: u32) -> u64 {
    u64::from(sequence | TOP)
}

/// The sequence number of an index.
#[allow(clippy::cast_possible_truncation, reason = "sequence numbers wrap")]
pub(crate) const fn sequence(index: u64) -> u32 {
    index as u32 & !TOP
}

/// The index with this sequence number that is nearest to `near`. The top bit of `number` is ignored.
pub(crate) fn index_near(near: u64, number: u32) -> u64 {
    let step = (number.wrapping_sub(sequence(near)) << 1).cast_signed() >> 1;
    near.saturating_add_signed(step.into())
}
