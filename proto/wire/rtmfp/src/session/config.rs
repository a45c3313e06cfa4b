//! Settings of a session.

use std::time::Duration;

use crate::limits;

/// The settings. [`Config::default`] suits a server with any clients.
#[derive(Clone, Debug)]
pub struct Config {
    /// Bytes of the longest plain packet: a datagram of [`limits::DATAGRAM_MAX`] bytes without
    /// session id, padding and authentication code.
    pub packet_max: usize,
    /// A ping is sent after this time without a packet from the far end.
    pub keepalive: Duration,
    /// A ping is sent after this time without an acknowledgement of sent data, or without
    /// further data. It detects a changed address, of either end, long before a keepalive
    /// would.
    pub stall: Duration,
    /// The session is lost after this time without a packet.
    pub silence_max: Duration,
    /// The session is lost if data in flight is not acknowledged for this time, even if packets
    /// arrive.
    pub unacknowledged_max: Duration,
    /// Bytes that each receiving flow may buffer before its sender has to wait.
    pub receive_buffer: usize,
    /// Bytes that may be queued in one sending flow, unless it is a single message.
    pub queue_max: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            packet_max: PACKET_MAX,
            keepalive: Duration::from_secs(15),
            stall: Duration::from_millis(500),
            silence_max: Duration::from_secs(60),
            unacknowledged_max: Duration::from_secs(60),
            receive_buffer: 512 * 1024,
            queue_max: 4 << 20,
        }
    }
}

/// A packet that fits a datagram with any authentication: session id, a code of 32 bytes, whole
/// blocks of 16 bytes, and a sequence number and checksum within them.
const PACKET_MAX: usize = (limits::DATAGRAM_MAX - 4 - 32) / 16 * 16 - 12;

const _: () = assert!(PACKET_MAX > 2 * limits::METADATA_MAX);
