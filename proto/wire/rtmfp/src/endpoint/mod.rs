//! Many sessions on one socket.
//!
//! # Driving an endpoint
//!
//! 1. Pass every datagram to [`Endpoint::handle_datagram`].
//! 2. Call [`Endpoint::poll_output`] until it returns [`Output::Timeout`]: send the datagrams,
//!    process the events. Then wait until that time or the next datagram.
//!    [`Endpoint::poll_batch`] returns several datagrams for one address at once, for sockets
//!    that support it; sealing them together is also cheaper. A host with several addresses
//!    uses [`Endpoint::handle_datagram_at`], and sends each batch from [`Batch::near`].
//!    An owner that reads several datagrams at once calls [`Endpoint::acknowledge`] after each.
//! 3. Access sessions through [`Endpoint::session_mut`], and poll afterwards.
//!
//! # Unverified senders
//!
//! The handshake is stateless until the initiator has echoed a cookie, except for a few
//! fragments of startup packets. [`Config`] limits the work for unverified senders: responses
//! to hellos, key agreements, introductions. A sender with many requests cannot take the share
//! of others. An accepted session is half open until a packet proves that the initiator has its
//! keys: until then it is not reported, its lifetime is short, and the number of such sessions
//! is limited. A response to an unverified address is never longer than the request, except for
//! a Responder Hello, which contains a cookie and the certificate.
//!
//! # Introductions
//!
//! A hello for another endpoint's fingerprint is reported as [`Event::Introduce`]. If the owner
//! knows that peer, it calls [`Endpoint::redirect`] and, at the endpoint that has the peer's
//! session, [`Endpoint::forward`].

mod config;
mod event;
mod incoming;
mod introduction;
mod outgoing;
mod rate;
mod tables;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::time::Instant;

use crate::chunk::Chunk;
use crate::crypto::identity::{Fingerprint, Identity};
use crate::crypto::{Entropy, FlashSuite};
use crate::limits;
use crate::packet::{STARTUP_SESSION, session_of};
use crate::reassembly::Reassembly;
use crate::session::Session;
use crate::startup::{self, Cookies, Opening};
pub use config::Config;
pub use event::{BATCH_MAX, Batch, Event, Output};
use rate::{Rate, Shares};

/// A session of an endpoint: the session id in packets to this end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(pub u32);

/// An attempt to open a session. The resulting session has the same number, unless the far end
/// opened one at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OpeningId(pub u32);

/// The session numbers that an endpoint uses: those with remainder `index` modulo `count`.
/// Endpoints that share an address recognise their datagrams by it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Numbers {
    /// The remainder of this endpoint, less than `count`.
    pub index: u32,
    /// The number of endpoints, at least one.
    pub count: u32,
}

/// Counters of an endpoint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Datagrams that were not authentic, repeated, or malformed.
    pub dropped: u64,
    /// Datagrams for unknown sessions.
    pub unknown_session: u64,
    /// Hellos with a response.
    pub hellos: u64,
    /// Key agreements made.
    pub keyings: u64,
    /// Cookies that were forged or expired.
    pub cookies_refused: u64,
    /// Requests that exceeded a rate limit.
    pub limited: u64,
}

struct Entry {
    session: Session,
    suite: FlashSuite,
    far_id: u32,
    certificate: Vec<u8>,
    fingerprint: Fingerprint,
    /// If this end accepted the session: the initiator's keying, and this end's component.
    answered: Option<(startup::Request, Vec<u8>)>,
    /// The session's address in the table of addresses.
    bound: SocketAddr,
    near: Near,
    /// This end's nonce and the far end's (RFC 7425 §4.6.5).
    nonces: [[u8; 32]; 2],
    deadline: Option<Instant>,
    queued: bool,
    /// Whether a packet proved that the far end has the keys.
    proved: bool,
    /// Whether the owner was notified.
    notified: bool,
}

/// The local addresses that a far end sends to.
#[derive(Clone, Copy, Debug, Default)]
struct Near {
    /// Used by packets from the session's address.
    far: Option<IpAddr>,
    /// Used by packets from another address, which may become the session's.
    other: Option<IpAddr>,
}

/// A datagram outside of a session, or one of a session that is sent on its own.
struct QueuedDatagram {
    to: SocketAddr,
    near: Option<IpAddr>,
    datagram: Vec<u8>,
}

/// Many sessions on one socket.
#[derive(derive_more::Debug)]
#[debug("Endpoint({} sessions, {stats:?})", sessions.len())]
pub struct Endpoint {
    config: Config,
    cookies: Cookies,
    entropy: Box<dyn Entropy + Send>,
    origin: Instant,
    startup: FlashSuite,
    /// Boxed, because a tree allocates more places than it uses, and these are large.
    sessions: BTreeMap<u32, Box<Entry>>,
    openings: BTreeMap<u32, Opening>,
    by_address: BTreeMap<SocketAddr, u32>,
    by_fingerprint: BTreeMap<Fingerprint, BTreeSet<u32>>,
    timers: BTreeSet<(Instant, u32)>,
    ready: VecDeque<u32>,
    events: VecDeque<Event>,
    outbox: VecDeque<QueuedDatagram>,
    /// Acknowledgements that leave together, at most [`BATCH_MAX`].
    acks: VecDeque<QueuedDatagram>,
    /// The local address of the datagram that is being handled.
    near: Option<IpAddr>,
    hellos: Shares,
    keyings: Shares,
    introductions: Rate,
    forwarded: Rate,
    /// Accepted sessions, the oldest first. Verified ones are removed when they reach the
    /// front.
    half_open: VecDeque<u32>,
    /// Where the search for closed sessions continues.
    searched: u32,
    fragments: Reassembly<SocketAddr>,
    stats: Stats,
}

impl Endpoint {
    /// Creates an endpoint. Shards that may receive each other's cookies need the same
    /// `cookies`.
    #[must_use]
    pub fn new(
        config: Config,
        cookies: Cookies,
        mut entropy: Box<dyn Entropy + Send>,
        now: Instant,
    ) -> Self {
        let mut secret = [0; 8];
        entropy.fill(&mut secret);
        let secret = u64::from_be_bytes(secret);
        Self {
            hellos: Shares::new(config.hellos_per_second, secret, now),
            keyings: Shares::new(config.keyings_per_second, secret, now),
            introductions: Rate::new(config.introductions_per_second, now),
            forwarded: Rate::new(config.forwarded_per_second, now),
            half_open: VecDeque::new(),
            searched: 0,
            fragments: Reassembly::new(
                limits::FRAGMENTED_STARTUPS_MAX,
                limits::STARTUP_DATAGRAM_MAX,
            ),
            config,
            cookies,
            entropy,
            origin: now,
            startup: FlashSuite::startup(),
            sessions: BTreeMap::new(),
            openings: BTreeMap::new(),
            by_address: BTreeMap::new(),
            by_fingerprint: BTreeMap::new(),
            timers: BTreeSet::new(),
            ready: VecDeque::new(),
            events: VecDeque::new(),
            outbox: VecDeque::new(),
            acks: VecDeque::new(),
            near: None,
            stats: Stats::default(),
        }
    }

    /// The endpoint's certificate and keys.
    #[must_use]
    pub const fn identity(&self) -> &Identity {
        &self.config.identity
    }

    /// The endpoint's counters.
    #[must_use]
    pub const fn stats(&self) -> Stats {
        self.stats
    }

    /// The number of sessions, including those that are closing.
    #[must_use]
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Whether there are no sessions.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Changes the maximum number of sessions. Existing ones remain.
    pub const fn set_sessions_max(&mut self, max: usize) {
        self.config.sessions_max = max;
    }

    /// Starts to open a session with `discriminator`, which may be at any address in `to`.
    pub fn open(&mut self, discriminator: &[u8], to: &[SocketAddr], now: Instant) -> OpeningId {
        let id = self.fresh_id();
        let begin = self.config.begin;
        let opening = Opening::new(discriminator, to, id, begin, &mut *self.entropy, now);
        self.openings.insert(id, opening);
        OpeningId(id)
    }

    /// Whether the far end of an attempt has answered, so that only the keys are missing.
    #[must_use]
    pub fn is_answered(&self, opening: OpeningId) -> bool {
        self.openings
            .get(&opening.0)
            .is_some_and(Opening::is_answered)
    }

    /// Cancels an attempt.
    pub fn cancel(&mut self, opening: OpeningId) {
        self.openings.remove(&opening.0);
    }

    /// Returns which other endpoint at this address a datagram belongs to. `None` if it is for
    /// this one.
    #[must_use]
    pub fn other_index(&self, datagram: &[u8]) -> Option<u32> {
        let Numbers { index, count } = self.config.numbers;
        let id = session_of(datagram).filter(|id| *id != STARTUP_SESSION)?;
        let other = id % count.max(1);
        (other != index).then_some(other)
    }

    /// A session, read-only.
    #[must_use]
    pub fn session(&self, id: SessionId) -> Option<&Session> {
        self.sessions.get(&id.0).map(|entry| &entry.session)
    }

    /// The nonces of a session, this end's first (RFC 7425 §4.6.5). Only both ends know them.
    #[must_use]
    pub fn nonces(&self, id: SessionId) -> Option<&[[u8; 32]; 2]> {
        self.sessions.get(&id.0).map(|entry| &entry.nonces)
    }

    /// Closes all sessions and attempts at once; see [`Session::abort`].
    pub fn abort_all(&mut self) {
        self.openings.clear();
        for (id, entry) in &mut self.sessions {
            entry.session.abort();
            queue(&mut self.ready, *id, entry);
        }
    }

    /// A session. Poll after changing it.
    pub fn session_mut(&mut self, id: SessionId) -> Option<&mut Session> {
        let entry = self.sessions.get_mut(&id.0)?;
        queue(&mut self.ready, id.0, entry);
        Some(&mut entry.session)
    }

    /// The newest session of a peer that has proved its identity.
    #[must_use]
    pub fn session_of(&self, fingerprint: &Fingerprint) -> Option<SessionId> {
        let ids = self.by_fingerprint.get(fingerprint)?;
        let open = |id: &&u32| {
            let entry = self.sessions.get(id);
            entry.is_some_and(|entry| entry.proved && entry.session.is_open())
        };
        ids.iter().rev().find(open).map(|id| SessionId(*id))
    }

    fn run_openings(&mut self, now: Instant) {
        let (identity, timestamp) = (&self.config.identity, self.timestamp(now));
        let (startup, outbox) = (&mut self.startup, &mut self.outbox);
        let mut failed = Vec::new();
        for (id, opening) in &mut self.openings {
            if opening.has_failed(now) {
                failed.push(*id);
                continue;
            }
            while opening.next_send(identity, now, |to, chunk| {
                push_startup(startup, outbox, (to, None), 0, timestamp, &chunk);
            }) {}
        }
        for id in failed {
            self.openings.remove(&id);
            let opening = OpeningId(id);
            self.events.push_back(Event::OpenFailed { opening });
        }
    }

    fn timestamp(&self, now: Instant) -> u16 {
        let ticks = now.saturating_duration_since(self.origin).as_millis() / 4;
        #[allow(clippy::cast_possible_truncation, reason = "the low 16 bits (§2.2.4)")]
        let low = ticks as u16;
        low
    }

    /// Queues a startup datagram of at most `room` bytes. Returns whether it was short enough.
    fn send_startup(
        &mut self,
        to: SocketAddr,
        session: u32,
        chunk: &Chunk<'_>,
        room: usize,
        now: Instant,
    ) -> bool {
        let timestamp = self.timestamp(now);
        let mut buffer = [0; limits::STARTUP_DATAGRAM_MAX];
        let room = &mut buffer[..room.min(limits::STARTUP_DATAGRAM_MAX)];
        let written = startup::write_datagram(&mut self.startup, room, session, timestamp, chunk);
        let Ok(len) = written else { return false };
        if self.outbox.len() < limits::STARTUP_QUEUE_MAX {
            self.outbox.push_back(QueuedDatagram {
                to,
                near: self.near,
                datagram: buffer[..len].to_vec(),
            });
        } else {
            self.stats.limited += 1;
        }
        true
    }

    /// Returns an unused session id. Zero is reserved for startup packets.
    fn fresh_id(&mut self) -> u32 {
        loop {
            let mut bytes = [0; 4];
            self.entropy.fill(&mut bytes);
            let Numbers { index, count } = self.config.numbers;
            let id = u32::from_le_bytes(bytes);
            let Some(id) = (id - id % count.max(1)).checked_add(index) else {
                continue;
            };
            let free = !self.sessions.contains_key(&id) && !self.openings.contains_key(&id);
            if id != 0 && free {
                return id;
            }
        }
    }
}

fn queue(ready: &mut VecDeque<u32>, id: u32, entry: &mut Entry) {
    if !entry.queued {
        entry.queued = true;
        ready.push_back(id);
    }
}

fn push_startup(
    suite: &mut FlashSuite,
    outbox: &mut VecDeque<QueuedDatagram>,
    (to, near): (SocketAddr, Option<IpAddr>),
    session: u32,
    timestamp: u16,
    chunk: &Chunk<'_>,
) {
    let mut buffer = [0; limits::STARTUP_DATAGRAM_MAX];
    let written = startup::write_datagram(suite, &mut buffer, session, timestamp, chunk);
    if let Ok(len) = written {
        outbox.push_back(QueuedDatagram {
            to,
            near,
            datagram: buffer[..len].to_vec(),
        });
    }
}

#[cfg(test)]
mod tests;
