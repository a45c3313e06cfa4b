//! Writes datagrams.

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use super::{
    BATCH_MAX, Batch, Endpoint, Entry, Event, Near, Output, QueuedDatagram, SessionId, queue,
};
use crate::crypto::{Shape, Suite};
use crate::limits;
use crate::packet::{SESSION_ID_LEN, seal_multiplex};
use crate::session;
use crate::startup::Opening;

/// Deadlines later than this are not urgent: they belong to idle sessions.
const FAR: Duration = Duration::from_secs(5);

/// Deadlines that are not urgent are rounded up to a multiple of this, so that the pings of
/// many sessions share one wake-up.
const TOGETHER: Duration = Duration::from_millis(125);

/// Returns when to handle a deadline.
fn together(origin: Instant, at: Instant, now: Instant) -> Instant {
    if at < now + FAR {
        return at;
    }
    let late = at.saturating_duration_since(origin).as_millis() % TOGETHER.as_millis();
    let rest = TOGETHER.saturating_sub(Duration::from_millis(u64::try_from(late).unwrap_or(0)));
    // Whole milliseconds of the clock as well.
    let part = at.saturating_duration_since(origin).subsec_nanos() % 1_000_000;
    at + rest - Duration::from_nanos(u64::from(part))
}

impl Endpoint {
    /// Returns the next datagram, event or deadline. `buffer` has at least
    /// [`limits::STARTUP_DATAGRAM_MAX`] bytes.
    pub fn poll_output(&mut self, now: Instant, buffer: &mut [u8]) -> Output {
        self.poll_batch(now, buffer, 1).output
    }

    /// The same, with up to `max` datagrams of a session at once, limited by `buffer` and
    /// [`BATCH_MAX`].
    pub fn poll_batch(&mut self, now: Instant, buffer: &mut [u8], max: usize) -> Batch {
        self.run_openings(now);
        let alone = |output, segment, near| Batch {
            output,
            segment,
            near,
        };
        loop {
            if let Some(event) = self.events.pop_front() {
                return alone(Output::Event(event), 0, None);
            }
            if let Some(batch) = self.poll_acks(buffer, max) {
                return batch;
            }
            if let Some(queued) = self.outbox.pop_front() {
                let (to, len) = (queued.to, queued.datagram.len());
                if let Some(room) = buffer.get_mut(..len) {
                    room.copy_from_slice(&queued.datagram);
                    return alone(Output::Transmit { to, len }, len, queued.near);
                }
                continue;
            }
            if let Some(id) = self.ready.pop_front() {
                if let Some(batch) = self.poll_session(id, now, buffer, max) {
                    return batch;
                }
                continue;
            }
            match self.timers.first() {
                Some(&(at, id)) if at <= now => {
                    self.timers.pop_first();
                    if let Some(entry) = self.sessions.get_mut(&id) {
                        entry.deadline = None;
                        entry.session.handle_timeout(now);
                        queue(&mut self.ready, id, entry);
                    }
                }
                first => {
                    let session = first.map(|(at, _)| *at);
                    let opening = self.openings.values().map(Opening::next_deadline).min();
                    let due = match (session, opening) {
                        (Some(a), Some(b)) => Some(a.min(b)),
                        (a, b) => a.or(b),
                    };
                    return alone(Output::Timeout(due), 0, None);
                }
            }
        }
    }

    /// Writes the acknowledgement of a session that received a datagram, if it should not be
    /// delayed. It leaves at the next poll, together with others. Returns whether the owner must
    /// poll before the next datagram, because the session has events, or too many wait.
    ///
    /// Senders count acknowledgements: a single one for everything that arrived together would
    /// slow them down.
    pub fn acknowledge(&mut self, id: SessionId, now: Instant) -> bool {
        let Some(entry) = self.sessions.get_mut(&id.0) else {
            return false;
        };
        if !entry.session.has_urgent_ack() {
            return false;
        }
        if entry.session.has_events() || self.acks.len() >= BATCH_MAX {
            return true;
        }
        let mut buffer = [0; limits::DATAGRAM_MAX];
        if let Some((batch, _)) = entry.transmit(&mut buffer, 1, now)
            && let Output::Transmit { to, len } = batch.output
        {
            self.acks.push_back(QueuedDatagram {
                to,
                near: batch.near,
                datagram: buffer[..len].to_vec(),
            });
        }
        false
    }

    /// Returns acknowledgements of one length for one address.
    fn poll_acks(&mut self, buffer: &mut [u8], max: usize) -> Option<Batch> {
        let first = self.acks.front()?;
        let (to, near, segment) = (first.to, first.near, first.datagram.len());
        let is_next = |ack: &mut QueuedDatagram| {
            ack.to == to && ack.near == near && ack.datagram.len() == segment
        };
        let mut len = 0;
        for room in buffer.chunks_exact_mut(segment).take(max.max(1)) {
            let Some(ack) = self.acks.pop_front_if(is_next) else {
                break;
            };
            room.copy_from_slice(&ack.datagram);
            len += segment;
        }
        Some(Batch {
            output: Output::Transmit { to, len },
            segment,
            near,
        })
    }

    /// Returns the next output of a listed session. `None` if it has none for the owner.
    fn poll_session(
        &mut self,
        id: u32,
        now: Instant,
        buffer: &mut [u8],
        max: usize,
    ) -> Option<Batch> {
        let entry = self.sessions.get_mut(&id)?;
        entry.queued = false;
        if let Some(event) = entry.session.poll_event() {
            queue(&mut self.ready, id, entry);
            let output = self.session_event(id, event, now).map(Output::Event)?;
            return Some(Batch {
                output,
                segment: 0,
                near: None,
            });
        }
        if let Some((batch, rest)) = entry.transmit(buffer, max, now) {
            queue(&mut self.ready, id, entry);
            self.outbox.extend(rest);
            return Some(batch);
        }
        if entry.session.is_closed() {
            self.forget(id);
            return None;
        }
        let due = entry.session.next_deadline();
        let due = due.map(|at| together(self.origin, at, now));
        let changes = match (due, entry.deadline) {
            // Deadlines move with every packet. One that moves to a later time keeps its old
            // wake-up, unless that would wake an idle session.
            (Some(due), Some(before)) => due < before || due > before + FAR,
            (due, before) => due != before,
        };
        if changes {
            if let Some(before) = entry.deadline {
                self.timers.remove(&(before, id));
            }
            entry.deadline = due;
            self.timers.extend(due.map(|at| (at, id)));
        }
        None
    }

    /// Handles events that concern the endpoint, and forwards the others.
    fn session_event(&mut self, id: u32, event: session::Event, now: Instant) -> Option<Event> {
        if let session::Event::ForwardedHello {
            discriminator,
            reply,
            tag,
        } = &event
        {
            let hello = crate::chunk::InitiatorHello { discriminator, tag };
            if !self.forwarded.take(now) {
                self.stats.limited += 1;
                return None;
            }
            self.answer_hello(&hello, reply.at, limits::DATAGRAM_MAX, now);
            return None;
        }
        if let session::Event::Moved { to, .. } = &event
            && let Some(entry) = self.sessions.get_mut(&id)
        {
            if self.by_address.get(&entry.bound) == Some(&id) {
                self.by_address.remove(&entry.bound);
            }
            entry.bound = *to;
            entry.near.far = entry.near.other.or(entry.near.far);
            self.by_address.insert(*to, id);
        }
        let session = SessionId(id);
        let notified = self.sessions.get(&id).is_some_and(|entry| entry.notified);
        notified.then_some(Event::Session { session, event })
    }
}

impl Near {
    /// Records that a datagram arrived at `near`, from the session's address or from another
    /// one.
    pub(super) const fn handle(&mut self, near: IpAddr, from_far: bool) {
        *(if from_far {
            &mut self.far
        } else {
            &mut self.other
        }) = Some(near);
    }

    /// The local address for datagrams to `to`, which is the session's address or another one.
    /// The system refuses an address of the other family.
    fn towards(self, to: SocketAddr, is_far: bool) -> Option<IpAddr> {
        let is_v4 = |ip: IpAddr| ip.to_canonical().is_ipv4();
        let fits = |near: &IpAddr| is_v4(*near) == is_v4(to.ip());
        let other = self.other.filter(|_| !is_far).filter(fits);
        other.or(self.far.filter(fits))
    }
}

impl Entry {
    /// Writes up to `max` consecutive datagrams, all of the same length except the last. A
    /// datagram that is longer or has another destination is sent on its own after them.
    fn transmit(
        &mut self,
        buffer: &mut [u8],
        max: usize,
        now: Instant,
    ) -> Option<(Batch, Option<QueuedDatagram>)> {
        let plain_max = self.suite.plain_max(limits::DATAGRAM_MAX - SESSION_ID_LEN);
        let (mut to, mut stride) = (None, 0);
        let mut plain = [0; BATCH_MAX];
        let (mut count, mut rest) = (0, None);
        while count < max.clamp(1, BATCH_MAX) {
            let at = count * stride;
            let Some(room) = buffer.get_mut(at..at + limits::DATAGRAM_MAX) else {
                break;
            };
            let begin = SESSION_ID_LEN + self.suite.head_len_ahead(count);
            let end = room.len().min(begin + plain_max);
            let Some(packet) = self.session.poll_transmit(&mut room[begin..end], now) else {
                break;
            };
            let len = SESSION_ID_LEN + self.suite.sealed_len(count, packet.len);
            if count == 0 {
                (to, stride) = (Some(packet.to), len);
            } else if to != Some(packet.to) || len > stride {
                rest = Some((at, packet));
                break;
            }
            plain[count] = packet.len;
            count += 1;
            if len < stride {
                break;
            }
        }
        let to = to?;
        let skip = SESSION_ID_LEN;
        let row_len = rest.map_or(count * stride, |(at, _)| at);
        let row = buffer.get_mut(..row_len)?;
        let len = self
            .suite
            .seal_row(row, Shape { stride, skip }, &plain[..count]);
        let len = len.ok()?;
        for datagram in row[..len].chunks_mut(stride) {
            seal_multiplex(datagram, self.far_id);
        }
        let rest = rest.and_then(|(at, packet)| {
            let sealed = buffer.get_mut(at + skip..)?;
            let len = skip + self.suite.seal(sealed, packet.len).ok()?;
            let datagram = buffer.get_mut(at..at + len)?;
            seal_multiplex(datagram, self.far_id);
            Some(QueuedDatagram {
                to: packet.to,
                near: self
                    .near
                    .towards(packet.to, packet.to == self.session.far()),
                datagram: datagram.to_vec(),
            })
        });
        let batch = Batch {
            output: Output::Transmit { to, len },
            segment: stride,
            near: self.near.towards(to, to == self.session.far()),
        };
        Some((batch, rest))
    }
}
