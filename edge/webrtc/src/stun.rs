//! Tells WebRTC's packets from those of other protocols at the same port, and reads ICE checks.
//!
//! The parser of `str0m` refuses a check without PRIORITY, which FFmpeg 8.0 sends.

use aws_lc_rs::hmac;

/// Bytes 4 to 8 of every STUN message (RFC 8489, 5).
const COOKIE: &[u8] = b"\x21\x12\xa4\x42";

const HEADER_BYTES: usize = 20;
const SIGNATURE_BYTES: u8 = 20;

/// Types of attributes.
const USERNAME: u8 = 0x06;
const INTEGRITY: u8 = 0x08;
const PRIORITY: u8 = 0x24;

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
    let user = std::str::from_utf8(attribute(packet, USERNAME)?.1).ok()?;
    user.split_once(':').map(|it| it.0)
}

/// The part of a check that its signature covers, if this password has made the signature.
pub(crate) fn signed_part(packet: &[u8], password: &[u8]) -> Option<Vec<u8>> {
    let (at, signature) = attribute(packet, INTEGRITY)?;
    let signed = ready_to_sign(packet[..at].to_vec())?;
    let is_right = hmac::verify(&key(password), &signed, signature).is_ok();
    is_right.then_some(signed)
}

/// For a signed check without PRIORITY: the same check with one, signed again. An ICE-lite server has no use for the value.
pub(crate) fn with_priority(packet: &[u8], password: &[u8]) -> Option<Vec<u8>> {
    if attribute(packet, PRIORITY).is_some() {
        return None;
    }
    let mut check = signed_part(packet, password)?;
    check.extend([0, PRIORITY, 0, 4, 0x6e, 0xff, 0xff, 0xff]);
    let mut check = ready_to_sign(check)?;
    let signature = hmac::sign(&key(password), &check);
    check.extend([0, INTEGRITY, 0, SIGNATURE_BYTES]);
    check.extend(signature.as_ref());
    Some(check)
}

fn key(password: &[u8]) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, password)
}

/// Sets the length in the header as if only the signature followed (RFC 8489, 14.5).
fn ready_to_sign(mut check: Vec<u8>) -> Option<Vec<u8>> {
    let len = check.len() - HEADER_BYTES + 4 + usize::from(SIGNATURE_BYTES);
    check[2..4].copy_from_slice(&u16::try_from(len).ok()?.to_be_bytes());
    Some(check)
}

/// The offset and the value of a check's attribute. Attributes after the signature do not count.
fn attribute(packet: &[u8], wanted: u8) -> Option<(usize, &[u8])> {
    let mut at = is_check(packet).then_some(HEADER_BYTES)?;
    loop {
        let (&[high, low, a, b], rest) = packet.get(at..)?.split_first_chunk()?;
        let value = rest.get(..u16::from_be_bytes([a, b]).into())?;
        match [high, low] {
            [0, kind] if kind == wanted => return Some((at, value)),
            [0, INTEGRITY] => return None,
            _ => at += 4 + value.len().next_multiple_of(4),
        }
    }
}
