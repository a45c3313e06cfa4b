//! Writes packets.

use std::net::SocketAddr;
use std::time::Instant;

use bytes::Bytes;

use super::mobility::Check;
use super::{Event, Session, State, Transmit, path};
use crate::chunk::{self, Chunk, Fragment, PacketFragment, UserData};
use crate::flow::{Filled, Priority};
use crate::limits;
use crate::packet::{HEADER_MAX, Header, PacketWriter};
use crate::vlu;
use crate::wire::Writer;

impl Session {
    /// Writes the next packet into `buffer`, which has at least
    /// [`Config::packet_max`](super::Config::packet_max) bytes. `None` if there is nothing to
    /// send.
    pub fn poll_transmit(&mut self, buffer: &mut [u8], now: Instant) -> Option<Transmit> {
        let transmit = if self.state == State::Open {
            self.write_check(buffer, now)
                .or_else(|| self.write_path_probe(buffer, now))
                .or_else(|| self.write_open(buffer, now))
        } else {
            self.write_closing(buffer, now)
        };
        self.stats.packets_sent += u64::from(transmit.is_some());
        transmit
    }

    /// Starts a packet of at most `len` bytes. Space for a header of full length is reserved
    /// even if this one is shorter, because a fragment that filled one packet has to fit the
    /// packet that retransmits it.
    fn begin<'a>(
        &self,
        buffer: &'a mut [u8],
        len: usize,
        now: Instant,
    ) -> Option<PacketWriter<'a>> {
        let header = Header {
            mode: self.mode,
            time_critical: false,
            time_critical_reverse: false,
            timestamp: Some(self.clock.timestamp(now)),
            timestamp_echo: self.clock.echo(now),
        };
        let len = buffer.len().min(len) + header.wire_len();
        let buffer = buffer.get_mut(..len.checked_sub(HEADER_MAX)?)?;
        PacketWriter::new(buffer, &header).ok()
    }

    fn write_only(
        &self,
        buffer: &mut [u8],
        to: SocketAddr,
        chunk: &Chunk<'_>,
        now: Instant,
    ) -> Option<Transmit> {
        let mut packet = self.begin(buffer, self.path.good(), now)?;
        packet.chunk(chunk).ok()?;
        let len = packet.finish();
        Some(Transmit { to, len })
    }

    fn write_check(&mut self, buffer: &mut [u8], now: Instant) -> Option<Transmit> {
        let (to, check) = self.mobility.poll_check(now)?;
        match check {
            Check::Ping(message) => self.write_only(buffer, to, &Chunk::Ping(&message), now),
            Check::Flow(flow) => {
                // The flow's only fragment. Its number is 2, because some peers treat 1 as no
                // fragment at all.
                let nothing = UserData {
                    flow,
                    sequence: 2,
                    forward: 2,
                    fragment: Fragment::Whole,
                    abandoned: true,
                    last: true,
                    options: None,
                    data: &[],
                };
                self.write_only(buffer, to, &Chunk::UserData(nothing), now)
            }
        }
    }

    /// Writes a path probe: padding and a ping, with the length that is being tested.
    fn write_path_probe(&mut self, buffer: &mut [u8], now: Instant) -> Option<Transmit> {
        let round_trip = self.trip.smoothed().unwrap_or_default();
        let (len, message) = self.path.poll_probe(round_trip, self.last_received, now)?;
        let mut packet = self.begin(buffer, len, now)?;
        // Some peers treat a padding chunk of zeros as the end of the packet, and others treat
        // one of ones as an error.
        let padding = packet.room() - 2 * chunk::HEADER_LEN - path::MESSAGE_LEN;
        let [high, low] = u16::try_from(padding).ok()?.to_be_bytes();
        let out = packet.writer();
        out.bytes(&[chunk::kind::PADDING_ONES, high, low]).ok()?;
        for _ in 0..padding {
            out.u8(u8::MAX).ok()?;
        }
        packet.chunk(&Chunk::Ping(&message)).ok()?;
        let len = packet.finish();
        Some(Transmit { to: self.far, len })
    }

    fn write_closing(&mut self, buffer: &mut [u8], now: Instant) -> Option<Transmit> {
        if std::mem::take(&mut self.close_ack_due) {
            return self.write_only(buffer, self.far, &Chunk::CloseAck, now);
        }
        if self.take_close_due(now) {
            return self.write_only(buffer, self.far, &Chunk::Close, now);
        }
        None
    }

    fn write_open(&mut self, buffer: &mut [u8], now: Instant) -> Option<Transmit> {
        self.write_up_to(self.length(), buffer, now)
    }

    /// Writes a packet of at most `len` bytes.
    fn write_up_to(&mut self, len: usize, buffer: &mut [u8], now: Instant) -> Option<Transmit> {
        let mut flow = self.select(now);
        if self.acks.is_empty() {
            self.acked();
        }
        let anything = flow.is_some()
            || self.ack_now
            || self.ping_due
            || self.probe_due
            || !self.replies.is_empty()
            || !self.control.is_empty();
        if !anything {
            return None;
        }
        let mut packet = self.begin(buffer, len, now)?;
        self.write_acks(&mut packet);
        self.write_control(&mut packet, now);
        self.write_probes(&mut packet, now);
        let (mut data, mut critical) = (false, false);
        while let Some(at) = flow {
            let empty = packet.is_empty();
            let before = packet.room();
            let send = &mut self.sends[at];
            let filled = send.fill(packet.writer(), &mut self.outstanding, empty);
            let wrote = packet.room() < before;
            data |= wrote;
            critical |= wrote && send.is_time_critical();
            if filled == Filled::NoRoom {
                self.path.want_more(now);
                let is_too_long = packet.is_empty();
                if is_too_long && self.path.is_narrow() && self.write_in_parts(at, now) {
                    return self.write_open(buffer, now);
                }
                self.put_back(at, wrote, now);
                if is_too_long && len < self.config.packet_max {
                    return self.write_up_to(self.config.packet_max, buffer, now);
                }
                break;
            }
            flow = self.select(now);
        }
        if critical {
            packet.mark_time_critical();
        }
        if data {
            self.handle_sent(critical, now);
        }
        if packet.is_empty() {
            return None;
        }
        let len = packet.finish();
        Some(Transmit { to: self.far, len })
    }

    fn handle_sent(&mut self, critical: bool, now: Instant) {
        if critical {
            self.critical_sent = Some(now);
        }
        self.congestion.handle_sent();
        self.resend_at = Some(now + self.trip.timeout());
        self.unacknowledged_since.get_or_insert(now);
    }

    /// The maximum length of the next packet: the path's, or more for a longer reply.
    fn length(&self) -> usize {
        let reply = self.replies.front().map(|it| it.len() + chunk::HEADER_LEN);
        let chunk = self.control.front().map(Bytes::len);
        let good = self.path.good();
        if reply.max(chunk).is_none_or(|len| len + HEADER_MAX <= good) {
            good
        } else {
            self.config.packet_max
        }
    }

    /// Writes a fragment that is too long for a packet in several parts (§2.3.1). That happens
    /// if it was cut before the path MTU shrank, or has long metadata. Returns whether there
    /// are any parts.
    fn write_in_parts(&mut self, at: usize, now: Instant) -> bool {
        let mut whole = [0; limits::DATAGRAM_MAX];
        let Some(mut packet) = self.begin(&mut whole, self.config.packet_max, now) else {
            return false;
        };
        let send = &mut self.sends[at];
        let critical = send.is_time_critical();
        send.fill(packet.writer(), &mut self.outstanding, true);
        if packet.is_empty() {
            return false;
        }
        if critical {
            packet.mark_time_critical();
        }
        let len = packet.finish();
        self.handle_sent(critical, now);
        self.list(at, now);
        self.fragmented += 1;
        let head = chunk::HEADER_LEN + 2 + vlu::len(self.fragmented);
        let parts = whole[..len].chunks(self.path.good() - HEADER_MAX - head);
        let last = parts.len() - 1;
        for (index, bytes) in parts.enumerate() {
            let mut buffer = [0; limits::DATAGRAM_MAX];
            let mut out = Writer::new(&mut buffer);
            let part = PacketFragment {
                more: index < last,
                packet: self.fragmented,
                index: index as u64,
                bytes,
            };
            // It is shorter than the whole packet.
            if Chunk::PacketFragment(part).write(&mut out).is_ok() {
                self.control
                    .push_back(Bytes::copy_from_slice(out.written()));
            }
        }
        true
    }

    /// Writes pending acknowledgements as far as they fit (§3.6.3.4.5). Only the first may be
    /// truncated.
    fn write_acks(&mut self, packet: &mut PacketWriter<'_>) {
        let mut first = true;
        while let Some(flow) = self.acks.front().copied() {
            if let Some(at) = self.receive_at(flow) {
                let receive = &mut self.receives[at];
                if receive.write_ack(packet.writer(), !first).is_err() {
                    return;
                }
                first = false;
            }
            self.acks.pop_front();
        }
        self.acked();
    }

    fn acked(&mut self) {
        self.ack_now = false;
        self.ack_at = None;
        self.data_packets = 0;
    }

    fn write_control(&mut self, packet: &mut PacketWriter<'_>, now: Instant) {
        while let Some(message) = self.replies.front() {
            if packet.chunk(&Chunk::PingReply(message)).is_err() {
                return;
            }
            self.replies.pop_front();
        }
        while let Some(chunk) = self.control.front() {
            if packet.writer().bytes(chunk).is_err() {
                return;
            }
            self.control.pop_front();
        }
        if self.ping_due && packet.chunk(&Chunk::Ping(&[])).is_ok() {
            self.ping_due = false;
            self.pinged = Some(now);
            self.pings_unanswered = self.pings_unanswered.saturating_add(1);
        }
    }

    fn write_probes(&mut self, packet: &mut PacketWriter<'_>, now: Instant) {
        if !self.probe_due {
            return;
        }
        let timeout = self.trip.timeout();
        for send in &mut self.sends {
            if send.probe_at().is_some_and(|at| at <= now)
                && send.write_probe(now, timeout, packet.writer()).is_err()
            {
                return;
            }
        }
        self.probe_due = false;
        self.probe_at = self.next_probe();
    }

    /// Removes the next flow from its list, if the window permits sending.
    fn select(&mut self, now: Instant) -> Option<usize> {
        let outstanding = self.outstanding.bytes();
        let near = self.trip.is_near();
        if !self.congestion.allows(outstanding, near) {
            // Without a measured round trip, wait for the next acknowledgement.
            let paced = self.congestion.has_room(outstanding)
                && self.trip.smoothed().is_some()
                && self.ready.iter().any(|list| !list.is_empty());
            if paced {
                self.begin_pause(now);
            }
            return None;
        }
        'from_the_top: loop {
            for priority in Priority::ALL {
                while let Some((flow, ticket)) = self.ready[priority.index()].pop_front() {
                    let Some(at) = self.send_at(flow) else {
                        continue;
                    };
                    let (send, events) = (&mut self.sends[at], &mut self.events);
                    if send.ticket != ticket || send.listed != Some(priority) {
                        continue;
                    }
                    send.listed = None;
                    let flow = send.id();
                    let late = |message| events.push_back(Event::Late { flow, message });
                    match send.ready(now, late) {
                        Some(found) if found == priority => return Some(at),
                        Some(_) => {
                            self.list(at, now);
                            continue 'from_the_top;
                        }
                        None => {}
                    }
                }
            }
            return None;
        }
    }

    /// Lists a flow with remaining data again: at the end, or at the front if nothing of it was
    /// sent in this turn.
    fn put_back(&mut self, at: usize, had_turn: bool, now: Instant) {
        self.list(at, now);
        let send = &self.sends[at];
        if let Some(priority) = send.listed
            && !had_turn
        {
            let list = &mut self.ready[priority.index()];
            if list.back() == Some(&(send.id().0, send.ticket)) {
                list.rotate_right(1);
            }
        }
    }
}
