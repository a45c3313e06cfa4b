//! The body of a handshake packet, version 5, and the terms that two ends agree on.

use std::net::IpAddr;
use std::time::Duration;

use crate::packet::{self, HEADER, Header, Stamp, control};
use crate::{Reason, Settings, StreamId};

/// The bytes of a handshake's body before its blocks.
const FIXED: usize = 48;

pub(crate) const INDUCTION: u32 = 1;
pub(crate) const CONCLUSION: u32 = u32::MAX;

/// The extension field of a listener's first answer.
pub(crate) const MAGIC: u16 = 0x4a17;

/// The packets in flight that this end allows. Its real limit is in bytes, and never stops the sender.
pub(crate) const WINDOW: u32 = 25_600;

pub(crate) const MTU_MAX: u32 = 1500;

/// The headers of IPv4, UDP and SRT, which libsrt subtracts from the MTU.
const OVERHEAD: u32 = 44;
const TS_PACKET: u32 = 188;
const MTU_MIN: u32 = OVERHEAD + TS_PACKET;

/// The release of libsrt whose behaviour this crate has.
const VERSION: u32 = 0x01_05_00;

/// Latency in both directions, encryption, dropping of late packets, repeated NAKs, and the flag of retransmissions.
const FLAGS: u32 = 0x3f;
const FLAG_STREAM: u32 = 0x40;

mod block {
    pub(super) const REQUEST: u16 = 1;
    pub(super) const RESPONSE: u16 = 2;
    pub(super) const KEY_REQUEST: u16 = 3;
    pub(super) const KEY_RESPONSE: u16 = 4;
    pub(super) const STREAM_ID: u16 = 5;
    pub(super) const CONGESTION: u16 = 6;
    pub(super) const FILTER: u16 = 7;
    pub(super) const GROUP: u16 = 8;
}

/// The fixed part of a handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Handshake {
    pub(crate) version: u32,
    /// The length of the key in units of 8 bytes, or 0.
    pub(crate) encryption: u16,
    pub(crate) extension: u16,
    pub(crate) first_sequence: u32,
    pub(crate) mtu: u32,
    pub(crate) window: u32,
    pub(crate) kind: u32,
    /// The socket ID of the sender.
    pub(crate) socket: u32,
    pub(crate) cookie: u32,
}

/// The latencies of one end, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Latencies {
    pub(crate) receive: u16,
    pub(crate) send: u16,
}

/// The blocks of a conclusion.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Blocks {
    pub(crate) latencies: Latencies,
    /// Empty without encryption.
    pub(crate) key_material: Vec<u8>,
    pub(crate) stream_id: Vec<u8>,
}

/// The end that sends a conclusion.
#[derive(Clone, Copy)]
pub(crate) enum Side {
    Caller,
    Listener,
}

/// The result of a handshake, for one end.
#[derive(Clone, Copy)]
pub(crate) struct Terms {
    pub(crate) socket: u32,
    pub(crate) peer_socket: u32,
    pub(crate) first_sequence: u32,
    pub(crate) latencies: Latencies,
    pub(crate) mtu: u32,
    pub(crate) peer_window: u32,
}

/// Whether a datagram is a handshake for a [`Listener`](crate::Listener): a control packet of type 0 for socket 0.
#[must_use]
pub fn is_handshake(datagram: &[u8]) -> bool {
    datagram.len() >= HEADER + FIXED
        && Header::parse(datagram)
            .is_some_and(|it| it.control() == Some(control::HANDSHAKE) && it.socket == 0)
}

impl Handshake {
    /// Reads a datagram, whichever socket it is for.
    pub(crate) fn parse(datagram: &[u8]) -> Option<Self> {
        Header::parse(datagram).filter(|it| it.control() == Some(control::HANDSHAKE))?;
        let fixed = datagram.get(HEADER..HEADER + FIXED)?;
        let [version, fields, first, mtu, window, kind, socket, cookie] = packet::leading(fixed)?;
        let (encryption, extension) = halves(fields);
        Some(Self {
            version,
            encryption,
            extension,
            first_sequence: first & !packet::TOP,
            mtu,
            window,
            kind,
            socket,
            cookie,
        })
    }

    /// Appends a datagram without blocks.
    pub(crate) fn write(&self, stamp: Stamp, peer: IpAddr, out: &mut Vec<u8>) {
        stamp.control(control::HANDSHAKE, 0, out);
        let fields = word(self.encryption, self.extension);
        packet::put(out, &[self.version, fields, self.first_sequence, self.mtu]);
        packet::put(out, &[self.window, self.kind, self.socket, self.cookie]);
        let mut address = [0; 16];
        match peer.to_canonical() {
            IpAddr::V4(it) => address[..4].copy_from_slice(&it.octets()),
            IpAddr::V6(it) => address = it.octets(),
        }
        out.extend(reverse_words(&address));
    }

    /// Appends a datagram with blocks, which the extension field announces.
    pub(crate) fn write_with(
        mut self,
        blocks: &Blocks,
        side: Side,
        stamp: Stamp,
        peer: IpAddr,
        out: &mut Vec<u8>,
    ) {
        let (keys, id) = (&blocks.key_material, &blocks.stream_id);
        self.extension = 1 | u16::from(!keys.is_empty()) << 1 | u16::from(!id.is_empty()) << 2;
        self.write(stamp, peer, out);
        let (options, key_block) = side.blocks();
        let latencies = word(blocks.latencies.receive, blocks.latencies.send);
        packet::put(out, &[word(options, 3), VERSION, FLAGS, latencies]);
        for (kind, body) in [(block::STREAM_ID, &reverse_words(id)), (key_block, keys)] {
            if let Ok(words @ 1..) = u16::try_from(body.len() / 4) {
                packet::put(out, &[word(kind, words)]);
                out.extend_from_slice(body);
            }
        }
    }

    /// Reads the blocks of this conclusion's datagram, and checks that this crate can do what they ask for.
    pub(crate) fn blocks(&self, datagram: &[u8], side: Side) -> Result<Blocks, Reason> {
        if self.version != 5 {
            return Err(Reason::VERSION);
        }
        if self.mtu < MTU_MIN || self.window < 2 {
            return Err(Reason::ROGUE);
        }
        let (options, key_block) = side.blocks();
        let (mut latencies, mut key_material, mut stream_id) = (None, Vec::new(), Vec::new());
        let mut rest = datagram.get(HEADER + FIXED..).unwrap_or_default();
        while let Some([head]) = packet::leading(rest) {
            let (kind, words) = halves(head);
            let split = rest[4..].split_at_checked(4 * usize::from(words));
            let (body, after) = split.ok_or(Reason::ROGUE)?;
            rest = after;
            match kind {
                _ if kind == options => {
                    let [_, flags, both] = packet::leading(body).ok_or(Reason::ROGUE)?;
                    if flags & FLAG_STREAM != 0 {
                        return Err(Reason::MESSAGE_API);
                    }
                    let (receive, send) = halves(both);
                    latencies = Some(Latencies { receive, send });
                }
                _ if kind == key_block => key_material = body.to_vec(),
                block::STREAM_ID if body.len() > StreamId::MAX_LEN => return Err(Reason::ROGUE),
                block::STREAM_ID => stream_id = text(body),
                block::CONGESTION if text(body) != b"live" => return Err(Reason::CONGESTION),
                block::FILTER => return Err(Reason::FILTER),
                block::GROUP => return Err(Reason::GROUP),
                _ => {}
            }
        }
        Ok(Blocks {
            latencies: latencies.ok_or(Reason::ROGUE)?,
            key_material,
            stream_id,
        })
    }
}

impl Side {
    /// The types of its blocks for options and for key material.
    const fn blocks(self) -> (u16, u16) {
        match self {
            Self::Caller => (block::REQUEST, block::KEY_REQUEST),
            Self::Listener => (block::RESPONSE, block::KEY_RESPONSE),
        }
    }
}

impl Latencies {
    pub(crate) fn of(settings: &Settings) -> Self {
        Self {
            receive: millis(settings.receive_latency),
            send: millis(settings.send_latency),
        }
    }

    /// The latencies of this end. In each direction, the greater value of the two ends counts.
    pub(crate) fn agree(settings: &Settings, peer: Self) -> Self {
        let (own, most) = (Self::of(settings), millis(settings.latency_max));
        Self {
            receive: own.receive.max(peer.send.min(most)),
            send: own.send.max(peer.receive.min(most)),
        }
    }
}

impl Terms {
    /// The most bytes after the header of a packet.
    pub(crate) const fn body_max(&self) -> usize {
        (self.mtu - OVERHEAD) as usize
    }

    /// The size of a full payload: whole packets of MPEG-TS, since receivers may read each datagram by itself.
    pub(crate) fn payload_size(&self, settings: &Settings) -> usize {
        let unit = TS_PACKET as usize;
        (settings.payload_size.min(self.body_max()) / unit).max(1) * unit
    }
}

/// The MTU of a connection whose peer has named `peer`.
pub(crate) fn agree_mtu(settings: &Settings, peer: u32) -> u32 {
    settings.mtu.min(peer).clamp(MTU_MIN, MTU_MAX)
}

fn millis(time: Duration) -> u16 {
    u16::try_from(time.as_millis()).unwrap_or(u16::MAX)
}

fn word(high: u16, low: u16) -> u32 {
    u32::from(high) << 16 | u32::from(low)
}

const fn halves(word: u32) -> (u16, u16) {
    let [a, b, c, d] = word.to_be_bytes();
    (u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d]))
}

/// Pads to whole words, and reverses the bytes of each: libsrt sends texts and addresses as little-endian words.
fn reverse_words(bytes: &[u8]) -> Vec<u8> {
    let mut words = bytes.to_vec();
    words.resize(bytes.len().next_multiple_of(4), 0);
    words.chunks_mut(4).for_each(<[u8]>::reverse);
    words
}

fn text(body: &[u8]) -> Vec<u8> {
    let mut text = reverse_words(body);
    while text.pop_if(|it| *it == 0).is_some() {}
    text
}
