//! The listener's half of the handshake. It keeps no state until a caller has proved its address with a cookie.

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use model::Secret;
use zeroize::Zeroizing;

use crate::connection::Established;
use crate::crypto::{self, Keys, Random};
use crate::handshake::{
    self, Blocks, CONCLUSION, Handshake, INDUCTION, Latencies, MAGIC, Side, Terms, WINDOW,
};
use crate::packet::Stamp;
use crate::{Connection, KeyLength, Passphrase, Reason, Seed, Settings, is_handshake};

/// Answers the handshakes that arrive at a port.
pub struct Listener {
    secret: Zeroizing<Seed>,
    began: Instant,
    key_length: Option<KeyLength>,
}

/// What a [`Listener`] makes of a datagram.
pub enum Heard {
    /// It is no valid handshake.
    Nothing,
    /// Send this datagram back. It is no longer than the request, whose address may be forged.
    Reply(Vec<u8>),
    /// A caller with a valid cookie asks for something that this crate cannot do.
    Unsupported {
        /// For the log.
        reason: Reason,
        /// The refusal to send back.
        reply: Vec<u8>,
    },
    /// A caller with a valid cookie. It repeats the datagram every 250 ms until it has an answer, and gives up after 3 s.
    Call(Call),
}

/// A caller that awaits the last step of its handshake.
#[derive(Clone)]
pub struct Call {
    from: IpAddr,
    request: Handshake,
    latencies: Latencies,
    key_material: Vec<u8>,
    stream_id: Secret,
}

/// The proof that a [`Call`] has passed [`Call::unlock`].
pub struct Unlocked(Option<Box<Keys>>);

impl Listener {
    /// A listener whose cookies depend on `seed`.
    #[must_use]
    pub fn new(seed: Seed, now: Instant) -> Self {
        Self {
            secret: Zeroizing::new(seed),
            began: now,
            key_length: None,
        }
    }

    /// Suggests a key length to callers. A caller may still choose another one.
    #[must_use]
    pub const fn suggesting(mut self, key_length: Option<KeyLength>) -> Self {
        self.key_length = key_length;
        self
    }

    /// Handles a datagram that belongs to no connection.
    #[must_use]
    pub fn handle(&self, datagram: &[u8], from: SocketAddr, now: Instant) -> Heard {
        // An answer to socket 0 would be a request, which two listeners could exchange for ever.
        let is_request = |it: &Handshake| it.socket != 0 && is_handshake(datagram);
        let Some(request) = Handshake::parse(datagram).filter(is_request) else {
            return Heard::Nothing;
        };
        let minute = now.saturating_duration_since(self.began).as_secs() / 60;
        if request.kind == INDUCTION {
            let answer = Handshake {
                version: 5,
                encryption: self.key_length.map_or(0, KeyLength::field),
                extension: MAGIC,
                cookie: self.cookie(from, minute),
                ..request
            };
            return Heard::Reply(reply(&answer, from.ip()));
        }
        let is_cookie = |minute| request.cookie == self.cookie(from, minute);
        if request.kind != CONCLUSION || !(is_cookie(minute) || is_cookie(minute.wrapping_sub(1))) {
            return Heard::Nothing;
        }
        match request.blocks(datagram, Side::Caller) {
            Ok(blocks) => Heard::Call(Call {
                from: from.ip(),
                request,
                latencies: blocks.latencies,
                key_material: blocks.key_material,
                stream_id: Secret::new(String::from_utf8_lossy(&blocks.stream_id)),
            }),
            Err(reason) => Heard::Unsupported {
                reason,
                reply: refusal(request, reason, from.ip()),
            },
        }
    }

    pub(crate) fn cookie(&self, from: SocketAddr, minute: u64) -> u32 {
        let address = match from.ip() {
            IpAddr::V4(it) => it.to_ipv6_mapped().octets(),
            IpAddr::V6(it) => it.octets(),
        };
        let (port, minute) = (from.port().to_be_bytes(), minute.to_be_bytes());
        let [a, b, c, d, ..] = crypto::digest(&self.secret, &[&address, &port, &minute]);
        u32::from_be_bytes([a, b, c, d]).max(1)
    }
}

impl Call {
    /// The text for [`StreamId::parse`](crate::StreamId::parse). It is empty if the caller has sent none. Bytes that are not
    /// UTF-8 are U+FFFD.
    #[must_use]
    pub const fn stream_id(&self) -> &Secret {
        &self.stream_id
    }

    /// The caller's socket ID. A repeated handshake has the same one, and a new call from the same address has another.
    #[must_use]
    pub const fn socket_id(&self) -> u32 {
        self.request.socket
    }

    /// Whether the caller has a passphrase.
    #[must_use]
    pub const fn is_encrypted(&self) -> bool {
        !self.key_material.is_empty()
    }

    /// Compares the caller's passphrase with the listener's. If both have one, that costs about a millisecond, and tells the
    /// caller whether a guess was right.
    ///
    /// # Errors
    /// The reason for [`Self::refuse`].
    pub fn unlock(&self, passphrase: Option<&Passphrase>) -> Result<Unlocked, Reason> {
        match (passphrase, self.is_encrypted()) {
            (None, false) => Ok(Unlocked(None)),
            (None, true) | (Some(_), false) => Err(Reason::UNSECURE),
            (Some(passphrase), true) => {
                Keys::open(passphrase, &self.key_material).map(|it| Unlocked(Some(it.into())))
            }
        }
    }

    /// The datagram that refuses the call.
    #[must_use]
    pub fn refuse(&self, reason: Reason) -> Vec<u8> {
        refusal(self.request, reason, self.from)
    }

    /// Accepts the call. The first datagram of the connection is the answer.
    #[must_use]
    pub fn accept(
        self,
        unlocked: Unlocked,
        settings: &Settings,
        seed: Seed,
        now: Instant,
    ) -> Connection {
        let (mut random, keys) = (Random::new(seed), unlocked.0.map(|it| *it));
        let terms = Terms {
            socket: random.socket_id(),
            peer_socket: self.request.socket,
            first_sequence: self.request.first_sequence,
            latencies: Latencies::agree(settings, self.latencies),
            mtu: handshake::agree_mtu(settings, self.request.mtu),
            peer_window: self.request.window,
        };
        let handshake = Handshake {
            encryption: keys.as_ref().map_or(0, |it| it.length().field()),
            mtu: terms.mtu,
            window: WINDOW,
            socket: terms.socket,
            ..self.request
        };
        let blocks = Blocks {
            latencies: terms.latencies,
            key_material: self.key_material,
            stream_id: Vec::new(),
        };
        let (stamp, mut answer) = (Stamp::new(Duration::ZERO, terms.peer_socket), Vec::new());
        handshake.write_with(&blocks, Side::Listener, stamp, self.from, &mut answer);
        let established = Established {
            terms,
            keys,
            random,
            began: now,
            answer: Some(answer),
        };
        Connection::new(established, settings, now)
    }
}

/// An answer without blocks. Like libsrt's, it repeats the caller's socket ID.
fn reply(answer: &Handshake, to: IpAddr) -> Vec<u8> {
    let mut datagram = Vec::with_capacity(64);
    answer.write(Stamp::new(Duration::ZERO, answer.socket), to, &mut datagram);
    datagram
}

fn refusal(request: Handshake, reason: Reason, to: IpAddr) -> Vec<u8> {
    let answer = Handshake {
        kind: reason.handshake_type(),
        extension: 0,
        ..request
    };
    reply(&answer, to)
}
