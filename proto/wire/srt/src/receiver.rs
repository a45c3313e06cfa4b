//! The receiving half of a connection: order, ACKs, NAKs, and giving up.
//!
//! A gap is given up one latency after the arrival of the packet that revealed it. libsrt computes nearly the same moment
//! from that packet's timestamp. The arrival needs no model of the sender's clock, so neither its drift nor the wrap of its
//! timestamps can affect this receiver.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use crate::Stats;
use crate::handshake::WINDOW;
use crate::packet::{self, Stamp, TOP, control, index_near, sequence};
use crate::round_trip::RoundTrip;

/// The next data packet after this time causes a full ACK. libsrt sends one every 10 ms, but a live sender only needs an ACK
/// before its window is full, and before it discards a packet as too late, which takes at least 1 s.
const ACK_EVERY: Duration = Duration::from_millis(200);

/// The same for the first [`EARLY_ACKS`], which measure the round trip.
const EARLY_ACK_EVERY: Duration = Duration::from_millis(40);
const EARLY_ACKS: u32 = 4;

/// If no data packet causes the ACK, a timer does after this time.
const ACK_AT_LATEST: Duration = Duration::from_millis(400);

/// This many packets cause a light ACK, which the sender does not answer.
const LIGHT_ACK_AFTER: u64 = 64;

/// This many packets cause a full ACK, because only that one opens the window of a libsrt sender.
const FULL_ACK_AFTER: u64 = 2048;

/// The full ACKs whose answers are awaited.
const ACKS_KEPT: usize = 16;

/// A packet that is further ahead is ignored. This is more than 250 Mbit/s send within the timeout.
const AHEAD_MAX: u64 = 1 << 17;

/// A gap gets at least this many NAKs within the latency, if the round trip is short enough.
const REPORTS_MIN: u32 = 6;

/// Up to this many missing packets count as random loss, and not as the overflow of a queue.
const STRAY_LOSSES_MAX: u64 = 16;

/// With more gaps, the oldest is given up.
const GAPS_MAX: usize = 1024;

/// The memory of a held packet beside its payload, with its share of the map and of the gaps.
const PACKET_COST: usize = 160;

/// What a receiver passes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Received<'a> {
    /// The next bytes of the stream.
    Payload(&'a [u8]),
    /// Packets were given up here.
    Gap,
}

pub(crate) type Deliver<'a> = &'a mut dyn FnMut(Received<'_>);

/// Missing packets. A held packet follows each gap.
#[derive(Clone, Copy)]
struct Gap {
    first: u64,
    end: u64,
    nak_at: Instant,
    give_up_at: Instant,
}

/// The last full ACK.
struct FullAck {
    number: u32,
    index: u64,
    at: Instant,
    /// The counts of [`Stats`] at that time.
    packets: u64,
    bytes: u64,
}

pub(crate) struct Receiver {
    /// The index of the next packet to pass on.
    next: u64,
    /// One above the highest index that has arrived.
    end: u64,
    waiting: BTreeMap<u64, Box<[u8]>>,
    gaps: VecDeque<Gap>,
    /// No gap has an earlier `nak_at`.
    nak_at: Option<Instant>,
    held: usize,
    acked: u64,
    full_ack: FullAck,
    unanswered: VecDeque<(u32, Instant)>,
    /// The arrival of the first packet of a pair that the sender has sent back to back.
    probe: Option<(u64, Instant)>,
    /// The capacity of the path in packets a second. Encoders show it, and some adapt their bit rate to it.
    capacity: u32,
    /// The packets a second that arrived between the last two full ACKs.
    packet_rate: u32,
    round_trip: RoundTrip,
    stats: Stats,
}

impl Receiver {
    pub(crate) fn new(first: u64, latency: Duration, now: Instant) -> Self {
        Self {
            next: first,
            end: first,
            waiting: BTreeMap::new(),
            gaps: VecDeque::new(),
            nak_at: None,
            held: 0,
            acked: first,
            full_ack: FullAck {
                number: 0,
                index: first,
                at: now,
                packets: 0,
                bytes: 0,
            },
            unanswered: VecDeque::new(),
            probe: None,
            capacity: 0,
            packet_rate: 0,
            round_trip: RoundTrip::UNKNOWN,
            stats: Stats {
                latency,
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

    /// The index of a data packet; `None` if the packet is too far from the others to belong to this connection.
    pub(crate) fn index(&self, number: u32) -> Option<u64> {
        let index = index_near(self.end, number);
        (index + AHEAD_MAX >= self.next && index <= self.end + AHEAD_MAX).then_some(index)
    }

    /// Whether the packet has neither arrived nor been given up.
    pub(crate) fn lacks(&self, index: u64) -> bool {
        index >= self.end || index >= self.next && !self.waiting.contains_key(&index)
    }

    /// Takes a packet that the receiver [lacks](Self::lacks).
    pub(crate) fn take(&mut self, index: u64, payload: &[u8], now: Instant, deliver: Deliver<'_>) {
        self.stats.packets += 1;
        self.stats.bytes += payload.len() as u64;
        if index < self.end {
            self.fill(index);
        } else {
            if index > self.end {
                self.stats.lost += index - self.end;
                self.nak_at = Some(now);
                self.gaps.push_back(Gap {
                    first: self.end,
                    end: index,
                    nak_at: now,
                    give_up_at: now + self.stats.latency,
                });
            }
            self.end = index + 1;
            self.measure_capacity(index, now);
        }
        if index == self.next {
            self.next += 1;
            deliver(Received::Payload(payload));
            self.release(deliver);
        } else {
            self.held += payload.len() + PACKET_COST;
            self.waiting.insert(index, payload.into());
        }
    }

    /// Removes a packet from its gap.
    fn fill(&mut self, index: u64) {
        self.stats.repaired += 1;
        let at = self.gaps.partition_point(|gap| gap.end <= index);
        let Some(gap) = self.gaps.remove(at) else {
            return;
        };
        for (first, end) in [(index + 1, gap.end), (gap.first, index)] {
            if first < end {
                self.gaps.insert(at, Gap { first, end, ..gap });
            }
        }
    }

    /// Passes on the held packets that are in order now.
    fn release(&mut self, deliver: Deliver<'_>) {
        if self.held == 0 {
            return;
        }
        while let Some(payload) = self.waiting.remove(&self.next) {
            self.next += 1;
            self.held -= payload.len() + PACKET_COST;
            deliver(Received::Payload(&payload));
        }
        if self.gaps.is_empty() {
            (self.gaps, self.nak_at) = (VecDeque::new(), None);
        }
    }

    /// Gives up the gaps whose time has passed, and the oldest gaps while the receiver holds more than `limit` bytes.
    pub(crate) fn expire(&mut self, now: Instant, limit: usize, deliver: Deliver<'_>) {
        while let Some(&gap) = self.gaps.front()
            && (now >= gap.give_up_at || self.held > limit || self.gaps.len() > GAPS_MAX)
        {
            self.give_up(gap.end, deliver);
        }
    }

    /// Gives up the missing packets below an index.
    pub(crate) fn give_up(&mut self, below: u64, deliver: Deliver<'_>) {
        while let Some(gap) = self.gaps.front_mut().filter(|gap| gap.first < below) {
            self.next = gap.end.min(below);
            self.stats.dropped += self.next - gap.first;
            gap.first = self.next;
            self.gaps.pop_front_if(|gap| gap.first == gap.end);
            deliver(Received::Gap);
            self.release(deliver);
        }
    }

    /// The sender no longer has a range of packets. It discards the oldest first, so a range after the first gap is ignored.
    pub(crate) fn handle_drop_request(&mut self, body: &[u8], deliver: Deliver<'_>) {
        if let Some([first, last]) = packet::leading(body)
            && index_near(self.next, first) <= self.next
        {
            self.give_up(index_near(self.next, last) + 1, deliver);
        }
    }

    pub(crate) fn handle_ack_ack(&mut self, number: u32, now: Instant) {
        let at = self.unanswered.iter().position(|it| it.0 == number);
        if let Some((_, sent)) = at.and_then(|at| self.unanswered.drain(..=at).next_back()) {
            self.round_trip.add(now.saturating_duration_since(sent));
        }
    }

    /// A sender does not pause after a packet whose number is a multiple of 16.
    fn measure_capacity(&mut self, index: u64, now: Instant) {
        if index.is_multiple_of(16) {
            self.probe = Some((index + 1, now));
        } else if let Some((_, first)) = self.probe.take().filter(|it| it.0 == index) {
            // Packets that the driver reads together have one time of arrival.
            let micros = now.saturating_duration_since(first).as_micros().max(10);
            let rate = u32::try_from(1_000_000 / micros).unwrap_or(0);
            self.capacity = (7 * self.capacity + rate) / 8;
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let ack_at = (self.next > self.full_ack.index).then(|| self.full_ack.at + ACK_AT_LATEST);
        let give_up_at = self.gaps.front().map(|gap| gap.give_up_at);
        [ack_at, give_up_at, self.nak_at]
            .into_iter()
            .flatten()
            .min()
    }

    /// Appends a NAK of at most `body_max` bytes after the header, if one is due. Each gap is reported once in a round trip,
    /// because some senders answer every report.
    pub(crate) fn write_nak(
        &mut self,
        now: Instant,
        stamp: impl Fn() -> Stamp,
        body_max: usize,
        out: &mut Vec<u8>,
    ) -> bool {
        if self.nak_at.is_none_or(|at| now < at) {
            return false;
        }
        let retry = self.retry();
        let start = out.len();
        let due = self.gaps.iter_mut().filter(|gap| gap.nak_at <= now);
        for gap in due.take(body_max / 8) {
            if out.len() == start {
                stamp().control(control::NAK, 0, out);
            }
            match (sequence(gap.first), sequence(gap.end - 1)) {
                (first, last) if first == last => packet::put(out, &[first]),
                (first, last) => packet::put(out, &[first | TOP, last]),
            }
            gap.nak_at = now + retry;
        }
        self.nak_at = self.gaps.iter().map(|gap| gap.nak_at).min();
        out.len() > start
    }

    /// The time after which a gap is reported again. Many missing packets mean that a queue on the path has overflowed. Their
    /// repairs wait in that queue, and duplicates of them would overflow it again.
    fn retry(&self) -> Duration {
        let latency = self.stats.latency;
        let round_trip = match self.round_trip.measured() {
            Some(_) => self.round_trip.retry(),
            None => (latency / 3).clamp(EARLY_ACK_EVERY, self.round_trip.retry()),
        };
        let missing: u64 = self.gaps.iter().map(|gap| gap.end - gap.first).sum();
        let sending_ms =
            (missing.saturating_sub(STRAY_LOSSES_MAX) * 1000).checked_div(self.packet_rate.into());
        let queued = Duration::from_millis(sending_ms.unwrap_or(0));
        (round_trip + queued).min(round_trip.max(latency / REPORTS_MIN))
    }

    /// Appends an ACK, if one is due.
    pub(crate) fn write_ack(
        &mut self,
        now: Instant,
        stamp: impl Fn() -> Stamp,
        out: &mut Vec<u8>,
    ) -> bool {
        let last = &self.full_ack;
        // Packets after a gap cause ACKs, too, so that the round trip is known when it is needed.
        if self.next == last.index && self.stats.packets == last.packets {
            return false;
        }
        let every = match last.number {
            0 => Duration::ZERO,
            1..EARLY_ACKS => EARLY_ACK_EVERY,
            _ => ACK_EVERY,
        };
        if now >= last.at + every || self.next - last.index >= FULL_ACK_AFTER {
            self.write_full_ack(now, stamp(), out);
        } else if self.next - self.acked >= LIGHT_ACK_AFTER {
            stamp().control(control::ACK, 0, out);
            packet::put(out, &[sequence(self.next)]);
        } else {
            return false;
        }
        self.acked = self.next;
        true
    }

    fn write_full_ack(&mut self, now: Instant, stamp: Stamp, out: &mut Vec<u8>) {
        let (last, stats) = (&self.full_ack, &self.stats);
        let micros = now.saturating_duration_since(last.at).max(EARLY_ACK_EVERY);
        let rate = |count: u64| {
            let rate = u128::from(count) * 1_000_000 / micros.as_micros();
            u32::try_from(rate).unwrap_or(u32::MAX).min(!TOP)
        };
        let packets = rate(stats.packets - last.packets);
        let rates = [
            packets,
            self.capacity.max(packets),
            rate(stats.bytes - last.bytes),
        ];
        let number = last.number % !TOP + 1;
        self.packet_rate = packets;
        let [time, variance] = self.round_trip.words();
        stamp.control(control::ACK, number, out);
        packet::put(out, &[sequence(self.next), time, variance, WINDOW]);
        packet::put(out, &rates);
        self.full_ack = FullAck {
            number,
            index: self.next,
            at: now,
            packets: stats.packets,
            bytes: stats.bytes,
        };
        if self.unanswered.len() == ACKS_KEPT {
            self.unanswered.pop_front();
        }
        self.unanswered.push_back((number, now));
    }
}
