//! The handshake of a session (RFC 7016 §3.5.1).
//!
//! ```text
//!  Opening (initiator)                      Cookies, respond (responder)
//!     │ hello ─────────────────────────────────▶ │  stateless
//!     │ ◀──────────────── hello with a cookie ── │
//!     │ keying, with the cookie ───────────────▶ │  Opened
//!  Opened ◀──────────────────────────── keying ── │
//! ```
//!
//! Startup packets are encrypted with a well-known key. Until a cookie is echoed, the
//! initiator's address is unverified, and nothing is stored for it.

mod cookie;
mod initiator;
mod responder;

use std::net::SocketAddr;

pub use cookie::{Cookie, Cookies};
pub use initiator::{Opening, Step};
pub use responder::{Request, answer, write_hello};
pub(crate) use responder::{keying_chunk, request_of};

use crate::chunk::Chunk;
use crate::crypto::keying::SessionKeys;
use crate::crypto::{FlashSuite, Suite};
use crate::error::Error;
use crate::packet::{self, Header, PacketWriter, SESSION_ID_LEN};

/// The result of a startup.
#[derive(Debug)]
pub struct Opened {
    /// The session's keys.
    pub keys: SessionKeys,
    /// The session id in packets to this end.
    pub near_id: u32,
    /// The session id in packets to the far end.
    pub far_id: u32,
    /// The far end's address.
    pub far: SocketAddr,
    /// The far end's certificate.
    pub certificate: Vec<u8>,
}

/// An empty signature. Some clients require exactly this one.
pub const NO_SIGNATURE: &[u8] = b"X";

/// Writes a startup packet with one chunk, for the session id `to`.
///
/// # Errors
/// [`Error::NoRoom`]: `buffer` is too short.
pub fn write_datagram(
    suite: &mut FlashSuite,
    buffer: &mut [u8],
    to: u32,
    timestamp: u16,
    chunk: &Chunk<'_>,
) -> Result<usize, Error> {
    let sealed = buffer.get_mut(SESSION_ID_LEN..).ok_or(Error::NoRoom)?;
    let head = suite.head_len();
    let plain_max = suite.plain_max(sealed.len());
    let plain = sealed
        .get_mut(head..head + plain_max)
        .ok_or(Error::NoRoom)?;
    let mut packet = PacketWriter::new(plain, &Header::startup(timestamp))?;
    packet.chunk(chunk)?;
    let plain_len = packet.finish();
    let len = SESSION_ID_LEN + suite.seal(sealed, plain_len)?;
    packet::seal_multiplex(&mut buffer[..len], to);
    Ok(len)
}

#[cfg(test)]
mod tests;
