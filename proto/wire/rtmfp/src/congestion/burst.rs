//! How many packets a path takes in a row.
//!
//! RFC 7016 §3.5.2.3 recommends six, to protect small buffers. Each burst is a system call and a wake-up, and a
//! picture of 10 Mbit/s takes six of them. So the limit grows, packet by packet, while a path neither loses nor
//! delays anything. A loss ends that, and the next attempt takes twice as long.

use super::{BURST, BURST_NEAR, SEGMENT};

/// Acknowledged bytes for each further packet, at first.
const STEP_FIRST: u64 = 32 * SEGMENT;

/// The same after many losses: half a minute of 10 Mbit/s.
const STEP_MAX: u64 = 1024 * STEP_FIRST;

/// See the [module](self).
#[derive(Clone, Debug)]
pub(super) struct BurstLimit {
    packets: u8,
    step: u64,
    /// Bytes that were acknowledged since the limit changed.
    delivered: u64,
    /// A burst has had the full length since then. Shorter ones prove nothing.
    is_used: bool,
}

impl BurstLimit {
    pub(super) const fn new() -> Self {
        Self {
            packets: BURST,
            step: STEP_FIRST,
            delivered: 0,
            is_used: false,
        }
    }

    pub(super) const fn packets(&self) -> u8 {
        self.packets
    }

    /// The current burst has this many packets.
    pub(super) const fn handle_sent(&mut self, burst: u8) {
        self.is_used |= burst >= self.packets;
    }

    /// Bytes have arrived without waiting in a queue.
    pub(super) fn handle_delivered(&mut self, bytes: u64) {
        self.delivered += bytes;
        if self.is_used && self.delivered >= self.step {
            (self.delivered, self.is_used) = (0, false);
            self.packets = BURST_NEAR.min(self.packets + 1);
        }
    }

    pub(super) fn handle_loss(&mut self) {
        if self.packets > BURST {
            self.step = STEP_MAX.min(2 * self.step);
        }
        (self.packets, self.delivered) = (BURST, 0);
    }
}
