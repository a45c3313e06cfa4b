//! An established session (RFC 7016 §3.5.2 to §3.6).
//!
//! A session handles plain packets; [`crate::crypto`] seals and opens them. [`crate::startup`]
//! has negotiated the keys and found the far end's address.
//!
//! # Driving a session
//!
//! 1. Pass every opened packet to [`Session::handle_packet`], and call
//!    [`Session::handle_timeout`] at [`Session::next_deadline`].
//! 2. Open, write, finish and reject flows at any time.
//! 3. After each of these, drain [`Session::poll_event`] and then [`Session::poll_transmit`].
//!
//! # Order of transmission
//!
//! A packet starts with acknowledgements, replies and pings. Data of flows follows by the
//! [`Priority`] of each flow's next message; flows of the same priority
//! alternate. Packets are filled as far as possible.
//!
//! # Backpressure
//!
//! A message is refused if its flow would then hold more than [`Config::queue_max`] bytes,
//! unless the flow is empty, or if too many messages are queued. Expired messages are dropped
//! first. [`Event::Writable`] follows when half of the queue was sent.

mod clock;
mod config;
mod event;
mod flows;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod incoming;
mod mobility;
mod path;
mod timers;
mod transmit;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::congestion::Congestion;
use crate::flow::{Outstanding, Priority, Receive, Send};
use crate::limits;
use crate::packet::Mode;
use crate::reassembly::Reassembly;
use crate::round_trip::RoundTrip;

use clock::Clock;
pub use config::Config;
pub use event::{Closed, Event};
pub use flows::Refused;
use mobility::Mobility;
use path::PathLength;

/// A packet to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transmit {
    /// The destination.
    pub to: SocketAddr,
    /// Its length in the buffer.
    pub len: usize,
}

/// Counters of a session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Packets written.
    pub packets_sent: u64,
    /// Packets received.
    pub packets_received: u64,
    /// Bytes of packets received.
    pub bytes_received: u64,
    /// Packets with a wrong mode or an invalid header.
    pub packets_ignored: u64,
    /// Chunks that were unknown or not allowed.
    pub chunks_ignored: u64,
    /// Fragments of flows that were dropped because a buffer was full.
    pub fragments_dropped: u64,
}

/// §3.5.5.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Open,
    /// This end closed the session, and repeats its request until it is acknowledged.
    NearClose {
        since: Instant,
        due: Instant,
    },
    /// The far end closed the session, and its repeated requests are acknowledged.
    FarCloseLinger {
        until: Instant,
    },
    Closed,
}

/// A pause between bursts.
#[derive(Clone, Copy, Debug)]
struct Paced {
    since: Instant,
    until: Instant,
}

/// One open session.
#[derive(Debug)]
pub struct Session {
    config: Config,
    mode: Mode,
    far: SocketAddr,
    state: State,
    clock: Clock,
    trip: RoundTrip,
    congestion: Congestion,
    outstanding: Outstanding,
    /// Sorted by number.
    sends: Vec<Send>,
    /// Sorted by number.
    receives: Vec<Receive>,
    ended_receives: usize,
    received_bytes: usize,
    /// The most bytes that they may buffer.
    received_max: usize,
    next_flow: u64,
    /// Flows with data to send, by priority: number and ticket.
    ready: [VecDeque<(u64, u32)>; Priority::ALL.len()],
    /// Receiving flows that need an acknowledgement.
    acks: VecDeque<u64>,
    ack_now: bool,
    ack_at: Option<Instant>,
    data_packets: u8,
    resend_at: Option<Instant>,
    /// The window has room after a burst without an acknowledgement: since when, and when more
    /// is sent.
    paced: Option<Paced>,
    unacknowledged_since: Option<Instant>,
    /// No message expires before this.
    expire_at: Option<Instant>,
    /// No closed window is probed before this.
    probe_at: Option<Instant>,
    probe_due: bool,
    /// No finished receiving flow is forgotten before this.
    forget_at: Option<Instant>,
    last_received: Instant,
    /// The far end is lost if no packet has arrived by then.
    first_due: Option<Instant>,
    pinged: Option<Instant>,
    pings_unanswered: u32,
    /// Data arrived or is in flight, and no ping was answered since.
    alert: bool,
    ping_due: bool,
    replies: VecDeque<Bytes>,
    control: VecDeque<Bytes>,
    close_ack_due: bool,
    mobility: Mobility,
    path: PathLength,
    /// Packets that were sent in fragments.
    fragmented: u64,
    reassembly: Reassembly<()>,
    critical_sent: Option<Instant>,
    yield_asked: Option<Instant>,
    events: VecDeque<Event>,
    stats: Stats,
}

impl Session {
    /// Creates a session that opens at `now`.
    ///
    /// `mode` is this end's role, which its packets state. `secret` must be random and is used
    /// by this session only; it authenticates address checks.
    #[must_use]
    pub fn new(
        config: Config,
        mode: Mode,
        far: SocketAddr,
        secret: [u8; 32],
        now: Instant,
    ) -> Self {
        Self {
            path: PathLength::new(config.packet_max),
            fragmented: 0,
            config,
            mode,
            far,
            state: State::Open,
            clock: Clock::new(now),
            trip: RoundTrip::default(),
            congestion: Congestion::default(),
            outstanding: Outstanding::default(),
            sends: Vec::new(),
            receives: Vec::new(),
            ended_receives: 0,
            received_bytes: 0,
            received_max: limits::RECEIVED_MAX,
            next_flow: FIRST_FLOW,
            ready: Default::default(),
            acks: VecDeque::new(),
            ack_now: false,
            ack_at: None,
            data_packets: 0,
            resend_at: None,
            paced: None,
            unacknowledged_since: None,
            expire_at: None,
            probe_at: None,
            probe_due: false,
            forget_at: None,
            last_received: now,
            first_due: None,
            pinged: None,
            pings_unanswered: 0,
            alert: false,
            ping_due: false,
            replies: VecDeque::new(),
            control: VecDeque::new(),
            close_ack_due: false,
            mobility: Mobility::new(secret, now),
            reassembly: reassembly(),
            critical_sent: None,
            yield_asked: None,
            events: VecDeque::new(),
            stats: Stats::default(),
        }
    }

    /// Closes the session and all flows. The request is repeated until the far end acknowledges
    /// it.
    pub fn close(&mut self, now: Instant) {
        if self.state == State::Open {
            self.end(Closed::Here);
            self.state = State::NearClose {
                since: now,
                due: now,
            };
        }
    }

    /// Limits the bytes that all receiving flows buffer, to at most [`limits::RECEIVED_MAX`]. A longer message does not
    /// arrive until the limit is raised.
    pub fn limit_received(&mut self, bytes: usize) {
        self.received_max = bytes.min(limits::RECEIVED_MAX);
    }

    /// Closes the session at once: the request is sent once, and no acknowledgement is awaited.
    pub fn abort(&mut self) {
        if self.state == State::Open {
            self.end(Closed::Here);
            self.close_ack_due = true;
        }
        self.state = State::Closed;
    }

    /// Sends a chunk of the session's owner, such as a forwarded hello. `chunk` includes its
    /// header. Returns whether there was room for it.
    pub fn send_chunk(&mut self, chunk: Bytes) -> bool {
        let room = self.state == State::Open
            && self.control.len() < limits::OWNERS_CHUNKS_MAX
            && chunk.len() + crate::packet::HEADER_MAX <= self.config.packet_max;
        if room {
            self.control.push_back(chunk);
        }
        room
    }

    /// Returns the next event.
    pub fn poll_event(&mut self) -> Option<Event> {
        let event = self.events.pop_front();
        // Frees memory: most sessions are idle, and there are many.
        if self.events.is_empty() {
            self.events = VecDeque::new();
        }
        event
    }

    /// The far end's address.
    #[must_use]
    pub const fn far(&self) -> SocketAddr {
        self.far
    }

    /// Whether flows can be opened and written.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.state == State::Open
    }

    /// Whether the session can be dropped, once [`Self::poll_transmit`] returns nothing either.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.state == State::Closed
    }

    /// Whether an acknowledgement is due now.
    pub(crate) const fn has_urgent_ack(&self) -> bool {
        self.ack_now
    }

    /// Whether [`Self::poll_event`] returns something.
    pub(crate) fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    /// The session's counters.
    #[must_use]
    pub const fn stats(&self) -> Stats {
        self.stats
    }

    /// Bytes that are buffered by receiving flows, including overhead.
    #[must_use]
    pub const fn buffered(&self) -> usize {
        self.received_bytes
    }

    /// The smoothed round-trip time, after the first measurement.
    #[must_use]
    pub const fn round_trip(&self) -> Option<Duration> {
        self.trip.smoothed()
    }

    /// The congestion window and the bytes in flight.
    #[must_use]
    pub const fn in_flight(&self) -> (u64, u64) {
        (self.congestion.window(), self.outstanding.bytes())
    }

    /// Sets after how long a silence of the far end the session is lost.
    pub const fn set_silence_max(&mut self, silence_max: Duration) {
        self.config.silence_max = silence_max;
    }

    /// Sets by when the first packet of the far end must arrive, if that is sooner.
    pub(crate) const fn set_first_due(&mut self, due: Instant) {
        self.first_due = Some(due);
    }

    /// Sets after how long a silence a ping is sent.
    pub const fn set_keepalive(&mut self, keepalive: Duration) {
        self.config.keepalive = keepalive;
    }

    fn check_open(&self) -> Result<(), Refused> {
        if self.is_open() {
            Ok(())
        } else {
            Err(Refused::Closed)
        }
    }

    /// Releases everything that a closed session does not need.
    fn end(&mut self, why: Closed) {
        self.sends = Vec::new();
        self.receives = Vec::new();
        self.received_bytes = 0;
        self.ready = Default::default();
        self.acks = VecDeque::new();
        self.ack_now = false;
        self.outstanding = Outstanding::default();
        self.replies = VecDeque::new();
        self.control = VecDeque::new();
        self.reassembly = reassembly();
        self.events.push_back(Event::Closed { why });
    }
}

/// The number of the first flow. Some peers treat 0 and 1 specially.
const FIRST_FLOW: u64 = 2;

const fn reassembly() -> Reassembly<()> {
    Reassembly::new(
        limits::FRAGMENTED_PACKETS_MAX,
        limits::FRAGMENTED_PACKET_MAX,
    )
}
/// Up to this many flows, memory is allocated one by one: most sessions are idle, with one flow
/// in each direction.
const FEW_FLOWS: usize = 4;

fn earliest(a: Option<Instant>, b: Option<Instant>) -> Option<Instant> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (a, b) => a.or(b),
    }
}
