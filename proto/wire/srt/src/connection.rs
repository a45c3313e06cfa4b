//! An established connection, in both directions.

use std::time::{Duration, Instant};

use model::Class;

use crate::Settings;
use crate::crypto::{Decryptor, Encryptor, Keys, Random};
use crate::handshake::{CONCLUSION, Handshake, Terms};
use crate::packet::{self, HEADER, Header, Stamp, control, data};
use crate::receiver::{Deliver, Received, Receiver};
use crate::sender::Sender;

const KEEP_ALIVE: Duration = Duration::from_secs(1);

/// A shutdown has no answer, so it is sent twice.
const SHUTDOWNS: u8 = 2;

/// Why a connection has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Closed {
    /// The peer has sent a shutdown.
    ByPeer,
    /// The peer has sent nothing for [`Settings::timeout`].
    TimedOut,
    /// This end has called [`Connection::close`] or [`Connection::finish`].
    Locally,
}

/// The statistics of a connection since its beginning. The counts are of packets, and count each packet once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// The latency that the two ends have agreed on.
    pub latency: Duration,
    /// `None` until it has been measured, which needs data to flow.
    pub round_trip: Option<Duration>,
    /// Data packets that were received or sent.
    pub packets: u64,
    /// The payload of these packets.
    pub bytes: u64,
    /// Packets that the receiver has missed.
    pub lost: u64,
    /// Lost packets that have arrived in time. A sender counts those that it has sent again.
    pub repaired: u64,
    /// Lost packets that were given up. A sender adds the packets of `dropped_frames`.
    pub dropped: u64,
    /// Frames that [`Connection::send`] has refused.
    pub dropped_frames: u64,
}

struct Encryption {
    decryptor: Decryptor,
    encryptor: Encryptor,
    /// The peer's key material, which is sent back to confirm it.
    to_confirm: Option<Vec<u8>>,
    /// When the encryptor's announcement is repeated.
    announce_at: Option<Instant>,
}

/// The last step of a listener's handshake. It is repeated whenever the caller repeats its own.
struct Answer {
    /// The datagram without its header.
    body: Vec<u8>,
    is_due: bool,
}

/// The state after [`Connection::finish`].
#[derive(Clone, Copy)]
struct Finishing {
    probe_at: Instant,
    deadline: Instant,
}

/// A connection. See the [crate](crate) for the order of calls.
pub struct Connection {
    terms: Terms,
    /// The time of timestamp 0.
    began: Instant,
    timeout: Duration,
    limit: usize,
    last_heard: Instant,
    last_sent: Instant,
    receiver: Receiver,
    sender: Sender,
    encryption: Option<Box<Encryption>>,
    answer: Option<Answer>,
    /// The number of the ACK to answer.
    ack_ack: Option<u32>,
    finishing: Option<Finishing>,
    closed: Option<Closed>,
    shutdowns: u8,
}

/// What a handshake hands to its connection.
pub(crate) struct Established {
    pub(crate) terms: Terms,
    pub(crate) keys: Option<Keys>,
    pub(crate) random: Random,
    pub(crate) began: Instant,
    /// The last datagram of a listener's handshake.
    pub(crate) answer: Option<Vec<u8>>,
}

impl Connection {
    pub(crate) fn new(from: Established, settings: &Settings, now: Instant) -> Self {
        let terms = from.terms;
        let encryption = from.keys.map(|keys| {
            let (decryptor, encryptor) = keys.split(from.random, settings.key_refresh);
            Box::new(Encryption {
                decryptor,
                encryptor,
                to_confirm: None,
                announce_at: None,
            })
        });
        let first = packet::first_index(terms.first_sequence);
        let latency = Duration::from_millis(terms.latencies.receive.into());
        Self {
            terms,
            began: from.began,
            timeout: settings.timeout,
            limit: settings.limit,
            last_heard: now,
            last_sent: now,
            receiver: Receiver::new(first, latency, now),
            sender: Sender::new(&terms, settings, now),
            encryption,
            answer: from.answer.map(|datagram| Answer {
                body: datagram[HEADER..].to_vec(),
                is_due: true,
            }),
            ack_ack: None,
            finishing: None,
            closed: None,
            shutdowns: 0,
        }
    }

    /// Whether a datagram from the peer's address belongs to this connection. A handshake that does not is a new call from
    /// the same port, and belongs to the [`Listener`](crate::Listener).
    #[must_use]
    pub fn owns(&self, datagram: &[u8]) -> bool {
        let is_peers = |it: Handshake| it.socket == self.terms.peer_socket;
        Header::parse(datagram).is_some_and(|header| {
            header.socket == self.terms.socket
                || header.socket == 0 && Handshake::parse(datagram).is_some_and(is_peers)
        })
    }

    /// Handles a datagram from the peer's address, and ignores one that the connection does not [own](Self::owns). The
    /// payload is decrypted in place. If nothing is missing before it, `deliver` gets it without a copy.
    pub fn handle(
        &mut self,
        datagram: &mut [u8],
        now: Instant,
        mut deliver: impl FnMut(Received<'_>),
    ) {
        self.handle_datagram(datagram, now, &mut deliver);
    }

    fn handle_datagram(&mut self, datagram: &mut [u8], now: Instant, deliver: Deliver<'_>) {
        let Some(header) = Header::parse(datagram).filter(|_| self.closed.is_none()) else {
            return;
        };
        if header.socket != self.terms.socket {
            let is_repeated = self.owns(datagram)
                && Handshake::parse(datagram).is_some_and(|it| it.kind == CONCLUSION);
            if let Some(answer) = self.answer.as_mut().filter(|_| is_repeated) {
                (answer.is_due, self.last_heard) = (true, now);
            }
            return;
        }
        let body = &mut datagram[HEADER..];
        match header.control() {
            Some(kind) => self.handle_control(kind, header.info, body, now, deliver),
            None => self.handle_data(header, body, now, deliver),
        }
    }

    /// A packet that cannot be used does not count as a sign of life, so a peer that sends only such packets times out.
    fn handle_data(&mut self, header: Header, body: &mut [u8], now: Instant, deliver: Deliver<'_>) {
        let Some(index) = self.receiver.index(header.first) else {
            return;
        };
        if self.receiver.lacks(index) {
            let which = header.info >> data::KEY_SHIFT & 3;
            let is_plain = match &mut self.encryption {
                Some(encryption) => encryption.decryptor.decrypt(which, index, body),
                None => which == 0,
            };
            if !is_plain {
                return;
            }
            self.receiver.take(index, body, now, deliver);
            self.expire_gaps(now, deliver);
        }
        self.last_heard = now;
    }

    fn expire_gaps(&mut self, now: Instant, deliver: Deliver<'_>) {
        let limit = self.limit.saturating_sub(self.sender.held());
        self.receiver.expire(now, limit, deliver);
    }

    fn handle_control(
        &mut self,
        kind: u32,
        info: u32,
        body: &[u8],
        now: Instant,
        deliver: Deliver<'_>,
    ) {
        self.last_heard = now;
        match (kind, &mut self.encryption) {
            (control::ACK, _) => {
                self.sender.handle_ack(body);
                // A light ACK has one word, and gets no answer.
                if body.len() > 4 {
                    self.ack_ack = Some(info);
                }
            }
            (control::ACK_ACK, _) => self.receiver.handle_ack_ack(info, now),
            (control::NAK, _) => self.sender.handle_nak(body, now),
            (control::DROP_REQUEST, _) => self.receiver.handle_drop_request(body, deliver),
            (control::SHUTDOWN, _) => self.end(Closed::ByPeer, deliver),
            (control::KEY_REQUEST, Some(encryption)) => {
                let is_valid = encryption.decryptor.update(body, now);
                encryption.to_confirm = is_valid.then(|| body.to_vec());
            }
            (control::KEY_RESPONSE, Some(encryption)) => {
                let has_changed = encryption.encryptor.confirm(body);
                encryption.announce_at.take_if(|_| has_changed);
            }
            _ => {}
        }
    }

    /// Passes on the packets that wait after gaps, since the peer will repair none.
    fn end(&mut self, why: Closed, deliver: Deliver<'_>) {
        self.receiver.give_up(u64::MAX, deliver);
        self.closed = Some(why);
        self.shutdowns = if why == Closed::ByPeer { 0 } else { SHUTDOWNS };
    }

    /// Does what is due at `now`. It may be called at any time.
    pub fn handle_timeout(&mut self, now: Instant, mut deliver: impl FnMut(Received<'_>)) {
        self.handle_time(now, &mut deliver);
    }

    fn handle_time(&mut self, now: Instant, deliver: Deliver<'_>) {
        if self.closed.is_some() {
            return;
        }
        if now >= self.last_heard + self.timeout {
            return self.end(Closed::TimedOut, deliver);
        }
        self.expire_gaps(now, deliver);
        self.sender.expire(now);
        if let Some(finishing) = &mut self.finishing {
            if now >= finishing.deadline || self.sender.played_at().is_some_and(|at| now >= at) {
                self.end(Closed::Locally, deliver);
            } else if now >= finishing.probe_at {
                finishing.probe_at = now + self.sender.round_trip.retry();
                self.sender.probe();
            }
        }
    }

    /// When to call [`Self::handle_timeout`]; `None` once the connection is closed. While packets arrive in order, this time
    /// stays at least 200 ms ahead, so a driver should move its timer only if the time is earlier than the timer's.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let times = [
            Some(self.last_heard + self.timeout),
            Some(self.last_sent + KEEP_ALIVE),
            self.receiver.poll_timeout(),
            self.sender.poll_timeout(),
            self.encryption.as_ref().and_then(|it| it.announce_at),
            self.finishing.map(|it| it.probe_at),
        ];
        let first = times.into_iter().flatten().min();
        first.filter(|_| self.closed.is_none())
    }

    /// Appends the next datagram to `out`, and returns its length.
    pub fn poll_transmit(&mut self, now: Instant, out: &mut Vec<u8>) -> Option<usize> {
        let start = out.len();
        if !self.write(now, out) {
            return None;
        }
        self.last_sent = now;
        Some(out.len() - start)
    }

    fn write(&mut self, now: Instant, out: &mut Vec<u8>) -> bool {
        let (began, socket) = (self.began, self.terms.peer_socket);
        let stamp = || Stamp::new(now.saturating_duration_since(began), socket);
        if let Some(answer) = self.answer.as_mut().filter(|it| it.is_due) {
            answer.is_due = false;
            // The caller sets its clock by the timestamp, so each repetition has a new one.
            stamp().control(control::HANDSHAKE, 0, out);
            out.extend_from_slice(&answer.body);
            return true;
        }
        if self.closed.is_some() {
            let Some(left) = self.shutdowns.checked_sub(1) else {
                return false;
            };
            self.shutdowns = left;
            stamp().signal(control::SHUTDOWN, 0, out);
            return true;
        }
        if let Some(number) = self.ack_ack.take() {
            stamp().signal(control::ACK_ACK, number, out);
            return true;
        }
        let has_written = self.write_keys(now, stamp, out)
            || (self.receiver).write_nak(now, stamp, self.terms.body_max(), out)
            || self.receiver.write_ack(now, stamp, out)
            || self.sender.write_drop_request(stamp, out)
            || self.write_data(now, out);
        let is_silent = !has_written && now >= self.last_sent + KEEP_ALIVE;
        if is_silent {
            stamp().signal(control::KEEP_ALIVE, 0, out);
        }
        has_written || is_silent
    }

    fn write_keys(&mut self, now: Instant, stamp: impl Fn() -> Stamp, out: &mut Vec<u8>) -> bool {
        let Some(encryption) = &mut self.encryption else {
            return false;
        };
        if let Some(material) = encryption.to_confirm.take() {
            stamp().control(control::KEY_RESPONSE, 0, out);
            out.extend_from_slice(&material);
        } else if let Some(material) = encryption.encryptor.announcement()
            && encryption.announce_at.is_none_or(|at| now >= at)
        {
            stamp().control(control::KEY_REQUEST, 0, out);
            out.extend_from_slice(material);
            encryption.announce_at = Some(now + self.sender.round_trip.retry());
        } else {
            return false;
        }
        true
    }

    fn write_data(&mut self, now: Instant, out: &mut Vec<u8>) -> bool {
        let Some(packet) = self.sender.poll_packet(now) else {
            return false;
        };
        let count = packet.index - packet::first_index(self.terms.first_sequence);
        let mut info = data::SOLO | u32::try_from(count % data::MESSAGE_MAX + 1).unwrap_or(1);
        if packet.is_repeated {
            info |= data::RETRANSMITTED;
        }
        if let Some(encryption) = &self.encryption {
            info |= encryption.encryptor.which() << data::KEY_SHIFT;
        }
        let age = packet.first_sent.saturating_duration_since(self.began);
        Stamp::new(age, self.terms.peer_socket).data(packet.index, info, out);
        let start = out.len();
        out.extend_from_slice(packet.payload);
        if let Some(encryption) = &mut self.encryption {
            (encryption.encryptor).encrypt(packet.index, &mut out[start..]);
        }
        true
    }

    /// Queues the MPEG-TS of one frame, or returns `false` and drops the whole frame. A frame is dropped if it would exceed
    /// the [limit](Self::set_limit), or if the peer has had no room for a second or more. After a dropped video frame, so is
    /// each [`Class::Delta`] until a [`Class::Key`] is queued.
    pub fn send(&mut self, frame: &[u8], class: Class, now: Instant) -> bool {
        let limit = self.limit.saturating_sub(self.receiver.held());
        let is_open = self.closed.is_none() && self.finishing.is_none();
        is_open && self.sender.send(frame, class, limit, now)
    }

    /// Closes the connection when the peer has played what is queued: libsrt discards the packets that wait for their
    /// latency when it gets a shutdown. That takes at most twice the latency and a few seconds.
    pub fn finish(&mut self, now: Instant) {
        self.finishing.get_or_insert(Finishing {
            probe_at: now + self.sender.round_trip.retry(),
            deadline: now + 2 * self.sender.retention(),
        });
    }

    /// Closes the connection at once. [`Self::poll_transmit`] then returns the shutdown.
    pub fn close(&mut self) {
        if self.closed.is_none() {
            self.end(Closed::Locally, &mut |_| {});
        }
    }

    /// Why the connection has ended, if it has.
    #[must_use]
    pub const fn closed(&self) -> Option<Closed> {
        self.closed
    }

    /// When the last valid packet of any kind arrived.
    #[must_use]
    pub const fn last_heard(&self) -> Instant {
        self.last_heard
    }

    /// Whether payloads are encrypted.
    #[must_use]
    pub const fn is_encrypted(&self) -> bool {
        self.encryption.is_some()
    }

    /// The statistics of the sending direction if [`Self::send`] has been used, and otherwise of the receiving one.
    #[must_use]
    pub fn stats(&self) -> Stats {
        let sent = self.sender.stats();
        match sent.packets + sent.dropped_frames {
            0 => self.receiver.stats(),
            _ => sent,
        }
    }

    /// The bytes of the packets that wait after a gap, or for their ACK, with the cost of keeping them.
    #[must_use]
    pub const fn held(&self) -> usize {
        self.receiver.held() + self.sender.held()
    }

    /// Changes the most bytes that the connection [holds](Self::held). At the limit, the receiver gives up its oldest gap early, and the
    /// sender drops new frames.
    pub const fn set_limit(&mut self, bytes: usize) {
        self.limit = bytes;
    }
}
