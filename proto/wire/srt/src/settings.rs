//! The settings of one end of a connection.

use std::time::Duration;

/// The settings of one end of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The least time that this end waits for a missing packet. The peer may ask for more.
    pub receive_latency: Duration,
    /// The least latency that this end asks of the peer's receiver.
    pub send_latency: Duration,
    /// The greatest latency that a peer can ask for. It does not limit the two settings above.
    pub latency_max: Duration,
    /// The most bytes that the connection holds: see [`Connection::set_limit`](crate::Connection::set_limit).
    pub limit: usize,
    /// The connection ends after this time without a packet.
    pub timeout: Duration,
    /// The largest IP packet, from 232 to 1,500 bytes. The smaller value of the two ends counts.
    pub mtu: u32,
    /// The most payload in a packet that this end sends. It is rounded down to whole packets of MPEG-TS.
    pub payload_size: usize,
    /// The packets that this end encrypts before it announces the next key.
    pub key_refresh: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            // Only a loss makes this receiver wait, so a long latency costs nothing on a good line. This one lets a key frame pass a
            // line with little spare capacity.
            receive_latency: Duration::from_millis(1_500),
            send_latency: Duration::from_millis(120),
            latency_max: Duration::from_secs(10),
            limit: 8 << 20,
            timeout: Duration::from_secs(5),
            mtu: crate::handshake::MTU_MAX,
            payload_size: 1316,
            key_refresh: 1 << 24,
        }
    }
}

impl Settings {
    /// The defaults, with one latency for both directions.
    #[must_use]
    pub fn with_latency(latency: Duration) -> Self {
        Self {
            receive_latency: latency,
            send_latency: latency,
            ..Self::default()
        }
    }
}
