//! Paces the video that `str0m` packetizes itself: HEVC and VP9.
//!
//! `str0m` sends all packets of such a frame at once, so they wait here, already encrypted.

use std::collections::VecDeque;

use crate::Endpoint;
use crate::order::ssrc;

/// The packets of one frame that have not left yet.
#[derive(Debug)]
pub(super) struct Backlog {
    /// The SSRC of the video. Retransmissions have another one, and do not wait.
    source: [u8; 4],
    /// `str0m` has a frame, and may not have returned all of its packets.
    pub(super) is_packetizing: bool,
    packets: VecDeque<(Endpoint, Vec<u8>)>,
    bytes: usize,
}

impl Backlog {
    pub(super) const fn new(source: u32) -> Self {
        Self {
            source: source.to_be_bytes(),
            is_packetizing: false,
            packets: VecDeque::new(),
            bytes: 0,
        }
    }

    pub(super) fn is_video(&self, packet: &[u8]) -> bool {
        ssrc(packet) == Some(self.source)
    }

    pub(super) fn push(&mut self, to: Endpoint, packet: Vec<u8>) {
        self.bytes += packet.capacity();
        self.packets.push_back((to, packet));
    }

    pub(super) fn pop(&mut self) -> Option<(Endpoint, Vec<u8>)> {
        let (to, packet) = self.packets.pop_front()?;
        self.bytes -= packet.capacity();
        Some((to, packet))
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.is_packetizing && self.packets.is_empty()
    }

    /// The bytes of the waiting packets.
    pub(super) const fn held(&self) -> usize {
        self.bytes
    }
}
