//! What an endpoint returns to its owner.

use std::net::{IpAddr, SocketAddr};
use std::time::Instant;

use super::{OpeningId, SessionId};
use crate::crypto::identity::Fingerprint;
use crate::session;

/// An event of an endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A session is open. An accepted session is reported after the first packet that proves
    /// that the initiator has its keys.
    Opened {
        /// The session.
        session: SessionId,
        /// The attempt that it results from, if this end opened it.
        opening: Option<OpeningId>,
        /// The far end's address.
        far: SocketAddr,
        /// The far end's fingerprint.
        fingerprint: Fingerprint,
    },
    /// An attempt failed after 95 seconds.
    OpenFailed {
        /// The attempt.
        opening: OpeningId,
    },
    /// An event of a session.
    Session {
        /// The session.
        session: SessionId,
        /// The event.
        event: session::Event,
    },
    /// A client wants to open a session with another endpoint.
    Introduce {
        /// The fingerprint of that endpoint.
        target: Fingerprint,
        /// That endpoint's session here, if there is one.
        held: Option<SessionId>,
        /// The client's address.
        from: SocketAddr,
        /// The tag to repeat in the response.
        tag: Vec<u8>,
        /// The length of the client's datagram in bytes. The response must not be longer.
        room: usize,
    },
}

/// An output of an endpoint.
#[derive(Debug, PartialEq, Eq)]
pub enum Output {
    /// The buffer contains a datagram.
    Transmit {
        /// Its destination.
        to: SocketAddr,
        /// Its length in bytes.
        len: usize,
    },
    /// Something happened.
    Event(Event),
    /// There is nothing to do until this time or the next input.
    Timeout(Option<Instant>),
}

/// An output for sockets that send several datagrams at once.
#[derive(Debug, PartialEq, Eq)]
pub struct Batch {
    /// The output. What is transmitted may be several consecutive datagrams.
    pub output: Output,
    /// The length of each datagram except the last, which may be shorter.
    pub segment: usize,
    /// The local address to send from, if known from `Endpoint::handle_datagram_at`. Clients and
    /// NATs drop datagrams from another one.
    pub near: Option<IpAddr>,
}

/// Datagrams in a batch: the limit of the system calls.
pub const BATCH_MAX: usize = 64;
