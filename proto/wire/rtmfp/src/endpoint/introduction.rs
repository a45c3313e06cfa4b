//! Introduces peers to each other (RFC 7016 §3.5.1.4 to §3.5.1.6).

use std::net::SocketAddr;
use std::time::Instant;

use super::{Endpoint, SessionId};
use crate::address::Address;
use crate::chunk::{Chunk, ForwardedHello, Redirect, Redirects};
use crate::limits;
use crate::wire::Writer;

impl Endpoint {
    /// Responds to a hello with the addresses of the requested endpoint: as many as fit a
    /// datagram of `room` bytes, the length of the request.
    pub fn redirect(
        &mut self,
        to: SocketAddr,
        tag: &[u8],
        addresses: &[Address],
        room: usize,
        now: Instant,
    ) {
        // A client that looks for a peer usually has a session here.
        let asker = self
            .by_address
            .get(&to)
            .and_then(|id| self.sessions.get(id));
        let before = self.near;
        self.near = before.or(asker.and_then(|entry| entry.near.far));
        self.redirect_from_near(to, tag, addresses, room, now);
        self.near = before;
    }

    fn redirect_from_near(
        &mut self,
        to: SocketAddr,
        tag: &[u8],
        addresses: &[Address],
        room: usize,
        now: Instant,
    ) {
        let mut addresses = addresses;
        while let Some((_, fewer)) = addresses.split_last() {
            let chunk = Chunk::Redirect(Redirect {
                tag,
                to: Redirects::List(addresses),
            });
            if self.send_startup(to, 0, &chunk, room, now) {
                return;
            }
            // A redirect without addresses would mean this endpoint's own.
            addresses = fewer;
        }
    }

    /// Forwards a hello over the session of the requested peer, which then responds to `reply`.
    /// Returns whether that was possible.
    pub fn forward(
        &mut self,
        held: SessionId,
        discriminator: &[u8],
        reply: Address,
        tag: &[u8],
    ) -> bool {
        let mut buffer = [0; limits::DATAGRAM_MAX];
        let mut out = Writer::new(&mut buffer);
        let chunk = Chunk::ForwardedHello(ForwardedHello {
            discriminator,
            reply,
            tag,
        });
        let written = chunk.write(&mut out).is_ok();
        let bytes = bytes::Bytes::copy_from_slice(out.written());
        written && self.session_mut(held).is_some_and(|s| s.send_chunk(bytes))
    }
}
