//! Tells WebRTC's packets from those of other protocols at the same port.

use str0m::ice::StunMessage;

/// Bytes 4 to 8 of every STUN message (RFC 8489, 5).
const COOKIE: &[u8] = b"\x21\x12\xa4\x42";

/// Whether a packet may be STUN, DTLS or RTP, by its first byte (RFC 7983, 7).
#[must_use]
pub const fn may_be_webrtc(packet: &[u8]) -> bool {
    matches!(packet, [0..=3 | 20..=63 | 128..=191, ..])
}

/// Whether a packet has the header of a STUN binding request, which ICE calls a check.
#[must_use]
pub fn is_check(packet: &[u8]) -> bool {
    packet.starts_with(&[0, 1]) && packet.get(4..8) == Some(COOKIE)
}

/// The [name](crate::Identity::name) of the session that a check is for. Nothing is authenticated.
#[must_use]
pub fn session_of(packet: &[u8]) -> Option<&str> {
    parse(packet)?.username()?.split_once(':').map(|it| it.0)
}

/// This runs outside any session, so a panic of the parser must not reach the thread.
pub(crate) fn parse(packet: &[u8]) -> Option<StunMessage<'_>> {
    let parsed = || std::panic::catch_unwind(|| StunMessage::parse(packet).ok()).ok();
    is_check(packet).then(parsed)??
}
