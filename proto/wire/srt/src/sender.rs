//! The sending half of a connection: pacing, retention, retransmission, and dropping frames.

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use model::Class;

use crate::handshake::Terms;
use crate::packet::{self, Stamp, TOP, control, index_near, sequence};
use crate::round_trip::RoundTrip;
use crate::{Settings, Stats};

/// A packet is kept for the latency, and at least this long.
const RETENTION_MIN: Duration = Duration::from_secs(1);

/// Packets leave this far apart on average, which allows 210 Mbit/s. Without pacing, a key frame overflows the socket
/// buffer of a receiver.
const PACE: Duration = Duration::from_micros(50);

/// The packets of this much time leave at once, so that an ordinary frame needs no timer.
const BURST: Duration = Duration::from_micros(2400);

/// Each byte that is sent earns the fraction 1 / `OVERHEAD` of a byte to retransmit.
const OVERHEAD: usize = 4;

/// The bytes that a new connection may retransmit before it has earned any.
const FIRST_CREDIT: usize = 64 << 10;

/// The most that is saved up for the repair of an outage.
const CREDIT_MAX: usize = 8 << 20;

/// The drop requests that one NAK can cause.
const DROP_REQUESTS_MAX: usize = 4;

/// The memory of a packet beside its payload, with the spare room of the queue.
const PACKET_COST: usize = 2 * size_of::<Packet>() + 32;

struct Packet {
    payload: Bytes,
    /// The bytes that are freed with this packet. The last packet of a frame frees the frame.
    cost: usize,
    /// When the packet was queued, and later when it was first sent.
    at: Instant,
    repeated: Option<Instant>,
    is_lost: bool,
}

/// A data packet to send.
pub(crate) struct Outgoing<'a> {
    pub(crate) index: u64,
    pub(crate) payload: &'a [u8],
    /// The time for its timestamp.
    pub(crate) first_sent: Instant,
    pub(crate) is_repeated: bool,
}

pub(crate) struct Sender {
    /// The packets from index `first`. Those below `unsent` await their ACK.
    packets: VecDeque<Packet>,
    first: u64,
    unsent: u64,
    acked: u64,
    /// The peer has room for the packets below this index.
    window_end: u64,
    to_repeat: BTreeSet<u64>,
    /// First and last index of ranges that the peer asks for, and that are gone.
    drop_requests: Vec<(u64, u64)>,
    /// The bytes that may be retransmitted.
    credit: usize,
    /// When the packets so far would have left at [`PACE`].
    paced_until: Instant,
    last_sent: Instant,
    awaits_key_frame: bool,
    held: usize,
    payload_size: usize,
    pub(crate) round_trip: RoundTrip,
    stats: Stats,
}

impl Sender {
    pub(crate) fn new(terms: &Terms, settings: &Settings, now: Instant) -> Self {
        let first = packet::first_index(terms.first_sequence);
        Self {
            packets: VecDeque::new(),
            first,
            unsent: first,
            acked: first,
            window_end: first + u64::from(terms.peer_window),
            to_repeat: BTreeSet::new(),
            drop_requests: Vec::new(),
            credit: FIRST_CREDIT,
            paced_until: now,
            last_sent: now,
            awaits_key_frame: false,
            held: 0,
            payload_size: terms.payload_size(settings),
            round_trip: RoundTrip::UNKNOWN,
            stats: Stats {
                latency: Duration::from_millis(terms.latencies.send.into()),
                ..Stats::default()
            },
        }
    }

    pub(crate) fn stats(&self) -> Stats {
        Stats {
            round_trip: self.round_trip.measured(),
            ..self.stats
        }
    }

    pub(crate) const fn held(&self) -> usize {
        self.held
    }

    /// When the peer's application has read everything; `None` while packets await their ACK.
    pub(crate) fn played_at(&self) -> Option<Instant> {
        let delay = self.stats.latency + self.round_trip.retry();
        self.packets.is_empty().then(|| self.last_sent + delay)
    }

    pub(crate) fn retention(&self) -> Duration {
        self.stats.latency.max(RETENTION_MIN) + self.round_trip.time.min(RETENTION_MIN)
    }

    fn get(&self, index: u64) -> Option<&Packet> {
        self.packets.get(self.offset(index)?)
    }

    fn offset(&self, index: u64) -> Option<usize> {
        usize::try_from(index.checked_sub(self.first)?).ok()
    }

    /// Queues a frame or drops it, as a whole.
    pub(crate) fn send(&mut self, frame: &[u8], class: Class, limit: usize, now: Instant) -> bool {
        self.expire(now);
        let count = frame.len().div_ceil(self.payload_size);
        let is_blocked = (self.get(self.unsent)).is_some_and(|it| now >= it.at + self.retention());
        let is_dropped = is_blocked
            || self.held + frame.len() + count * PACKET_COST > limit
            || self.awaits_key_frame && class == Class::Delta;
        if matches!(class, Class::Key | Class::Delta) {
            self.awaits_key_frame = is_dropped;
        }
        if is_dropped {
            self.stats.dropped += count as u64;
            self.stats.dropped_frames += 1;
            return false;
        }
        let mut rest = Bytes::copy_from_slice(frame);
        while !rest.is_empty() {
            let payload = rest.split_to(rest.len().min(self.payload_size));
            let cost = PACKET_COST + if rest.is_empty() { frame.len() } else { 0 };
            self.held += cost;
            self.packets.push_back(Packet {
                payload,
                cost,
                at: now,
                repeated: None,
                is_lost: false,
            });
        }
        true
    }

    /// Discards the packets that would arrive too late.
    pub(crate) fn expire(&mut self, now: Instant) {
        while self.first < self.unsent
            && let Some(oldest) = self.packets.front()
            && now >= oldest.at + self.retention()
        {
            self.stats.dropped += u64::from(oldest.is_lost);
            // If a whole window is lost, only a further packet can show that to the peer.
            self.window_end += 1;
            self.pop();
        }
    }

    fn pop(&mut self) {
        self.held -= self.packets.pop_front().map_or(0, |it| it.cost);
        self.to_repeat.remove(&self.first);
        self.first += 1;
        if self.packets.capacity() > 4 * self.packets.len().max(64) {
            self.packets.shrink_to(2 * self.packets.len());
        }
    }

    pub(crate) fn handle_ack(&mut self, body: &[u8]) {
        let index = packet::leading(body).map(|[number]| index_near(self.unsent, number));
        let Some(index) = index.filter(|it| (self.acked..=self.unsent).contains(it)) else {
            return;
        };
        self.acked = index;
        while self.first < index {
            self.pop();
        }
        if let Some([_, time, variance, room]) = packet::leading(body) {
            self.round_trip = RoundTrip::of_words([time, variance]);
            self.window_end = index + u64::from(room);
        }
    }

    pub(crate) fn handle_nak(&mut self, body: &[u8], now: Instant) {
        self.expire(now);
        // The next report of a packet arrives a round trip later, give or take the jitter.
        let pause = self.round_trip.time * 7 / 8;
        // Ranges that overlap must not multiply the work.
        let mut work = self.packets.len();
        let mut words = packet::words(body);
        while let Some(word) = words.next() {
            let last = match word & TOP {
                0 => word,
                _ => words.next().unwrap_or(word),
            };
            let first = index_near(self.unsent, word).max(self.acked);
            let end = (index_near(self.unsent, last) + 1).min(self.unsent);
            if first < end.min(self.first) && self.drop_requests.len() < DROP_REQUESTS_MAX {
                self.drop_requests.push((first, end.min(self.first) - 1));
            }
            for index in (first.max(self.first)..end).take(work) {
                work -= 1;
                let Some(packet) = self.offset(index).and_then(|at| self.packets.get_mut(at))
                else {
                    break;
                };
                self.stats.lost += u64::from(!std::mem::replace(&mut packet.is_lost, true));
                if packet.repeated.is_none_or(|at| now >= at + pause) {
                    self.to_repeat.insert(index);
                }
            }
        }
    }

    /// Repeats the newest packet. At the end of a stream, no later packet shows the peer that this one is missing.
    pub(crate) fn probe(&mut self) {
        if self.first < self.unsent {
            self.to_repeat.insert(self.unsent - 1);
        }
    }

    /// Appends a drop request, if one is due.
    pub(crate) fn write_drop_request(
        &mut self,
        stamp: impl Fn() -> Stamp,
        out: &mut Vec<u8>,
    ) -> bool {
        if self.drop_requests.is_empty() {
            return false;
        }
        let (first, last) = self.drop_requests.remove(0);
        stamp().control(control::DROP_REQUEST, 0, out);
        packet::put(out, &[sequence(first), sequence(last)]);
        true
    }

    /// The packet to send when the pace allows it. Retransmissions come first.
    fn due(&self) -> Option<u64> {
        let is_affordable = |index: &u64| {
            self.get(*index)
                .is_some_and(|it| it.payload.len() <= self.credit)
        };
        let has_new = self.unsent < self.window_end && self.get(self.unsent).is_some();
        let repeated = self.to_repeat.first().copied().filter(is_affordable);
        repeated.or(has_new.then_some(self.unsent))
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.due().map(|_| self.paced_until)
    }

    pub(crate) fn poll_packet(&mut self, now: Instant) -> Option<Outgoing<'_>> {
        let index = self.due().filter(|_| self.paced_until < now + BURST)?;
        self.paced_until = self.paced_until.max(now) + PACE;
        let packet = self.offset(index).and_then(|at| self.packets.get_mut(at))?;
        let (is_repeated, size) = (index < self.unsent, packet.payload.len());
        if is_repeated {
            self.to_repeat.remove(&index);
            self.credit -= size;
            let is_first = packet.repeated.replace(now).is_none();
            self.stats.repaired += u64::from(is_first && packet.is_lost);
        } else {
            self.unsent += 1;
            self.credit = (self.credit + size / OVERHEAD).min(CREDIT_MAX);
            self.stats.packets += 1;
            self.stats.bytes += size as u64;
            (packet.at, self.last_sent) = (now, now);
        }
        Some(Outgoing {
            index,
            payload: &packet.payload,
            first_sent: packet.at,
            is_repeated,
        })
    }
}
