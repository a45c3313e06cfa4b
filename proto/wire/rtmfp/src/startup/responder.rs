//! The responder's side of a startup (RFC 7016 §3.5.1.1.2).

use std::net::SocketAddr;
use std::time::Instant;

use sha2::{Digest, Sha256};

use super::{Cookies, NO_SIGNATURE, Opened};
use crate::chunk::{Chunk, InitiatorHello, InitiatorKeying, ResponderHello, ResponderKeying};
use crate::crypto::Entropy;
use crate::crypto::identity::{Certificate, Identity};
use crate::crypto::keying::{self, Policy};
use crate::error::Error;

/// Identifies a retransmitted keying: a hash of the initiator's session id, certificate and
/// component.
pub type Request = [u8; 32];

/// Passes the response to a hello from `from` to `send`. Nothing is stored.
pub fn write_hello(
    hello: &InitiatorHello<'_>,
    from: SocketAddr,
    near: &Identity,
    cookies: &Cookies,
    now: Instant,
    send: impl FnOnce(Chunk<'_>),
) {
    let cookie = cookies.make(from, now);
    send(Chunk::ResponderHello(ResponderHello {
        tag: hello.tag,
        cookie: &cookie,
        certificate: near.as_bytes(),
    }));
}

/// Computes the hash that identifies a keying.
#[must_use]
pub(crate) fn request_of(keying: &InitiatorKeying<'_>) -> Request {
    let mut hash = Sha256::new();
    hash.update(keying.session.to_be_bytes());
    hash.update((keying.certificate.len() as u64).to_be_bytes());
    hash.update(keying.certificate);
    hash.update(keying.component);
    hash.finalize().into()
}

/// Accepts a keying whose cookie is valid. Returns the session, and this end's component, which
/// is the response to every retransmission of the keying.
///
/// # Errors
/// The errors of [`Certificate::parse`] and [`keying::respond`].
pub fn answer(
    request: &InitiatorKeying<'_>,
    from: SocketAddr,
    near: &Identity,
    near_id: u32,
    policy: &Policy,
    entropy: &mut dyn Entropy,
) -> Result<(Opened, Vec<u8>), Error> {
    let far = Certificate::parse(request.certificate)?;
    let (component, keys) = keying::respond(near, &far, request.component, policy, entropy)?;
    let opened = Opened {
        keys,
        near_id,
        far_id: request.session,
        far: from,
        certificate: request.certificate.to_vec(),
    };
    Ok((opened, component))
}

/// The chunk with this end's component.
#[must_use]
pub(crate) const fn keying_chunk(near_id: u32, component: &[u8]) -> Chunk<'_> {
    Chunk::ResponderKeying(ResponderKeying {
        session: near_id,
        component,
        signature: NO_SIGNATURE,
    })
}
