//! Timeouts of a session.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use super::{Closed, Event, Paced, PathLength, Session, State, earliest};
use crate::congestion::{BURST, SEGMENT};
use crate::flow::Send;
use crate::limits;

/// The interval of close requests, and how long they are repeated (§3.5.5).
const CLOSE_EVERY: Duration = Duration::from_secs(5);
pub(super) const CLOSE_FOR: Duration = Duration::from_secs(90);

impl Session {
    /// When to call [`Self::handle_timeout`].
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        match self.state {
            State::Closed => None,
            State::FarCloseLinger { until } => Some(until),
            State::NearClose { since, due } => Some(due.min(since + CLOSE_FOR)),
            State::Open => {
                let unacknowledged = self.unacknowledged_since;
                let timers = [
                    Some(self.lost_at()),
                    Some(self.ping_at()),
                    self.ack_at,
                    self.resend_at,
                    self.paced.map(|paced| paced.until),
                    self.expire_at,
                    self.probe_at,
                    self.forget_at,
                    self.mobility.deadline(),
                    self.path.deadline(),
                    unacknowledged.map(|since| since + self.config.unacknowledged_max),
                ];
                timers.into_iter().flatten().min()
            }
        }
    }

    /// Handles everything that is due at `now`.
    pub fn handle_timeout(&mut self, now: Instant) {
        match self.state {
            State::Open => self.handle_open_timeout(now),
            State::NearClose { since, .. } if since + CLOSE_FOR <= now => {
                self.state = State::Closed;
            }
            State::FarCloseLinger { until } if until <= now => self.state = State::Closed,
            State::NearClose { .. } | State::FarCloseLinger { .. } | State::Closed => {}
        }
    }

    /// When the far end is lost, if it stays silent.
    fn lost_at(&self) -> Instant {
        let silent = self.last_received + self.config.silence_max;
        self.first_due.map_or(silent, |due| due.min(silent))
    }

    fn handle_open_timeout(&mut self, now: Instant) {
        let is_due = |at: Option<Instant>| at.is_some_and(|at| at <= now);
        if self.lost_at() <= now {
            return self.give_up(Closed::Silent);
        }
        let unacknowledged = self.unacknowledged_since;
        if is_due(unacknowledged.map(|since| since + self.config.unacknowledged_max)) {
            return self.give_up(Closed::Unacknowledged);
        }
        if is_due(self.ack_at) {
            self.ack_at = None;
            self.ack_now = true;
        }
        if is_due(self.resend_at) {
            self.handle_resend(now);
        }
        if let Some(paced) = self.paced.filter(|paced| paced.until <= now) {
            self.handle_pace(paced, now);
        }
        if is_due(self.expire_at) {
            self.expire_messages(now);
        }
        if is_due(self.probe_at) {
            self.probe_at = None;
            self.probe_due = true;
        }
        if is_due(self.forget_at) {
            self.forget_ended(now);
        }
        if self.ping_at() <= now {
            self.ping_due = true;
            self.save_memory(now);
        }
    }

    fn give_up(&mut self, why: Closed) {
        self.end(why);
        self.close_ack_due = why == Closed::Unacknowledged;
        self.state = State::Closed;
    }

    /// Adds a ping to the next packet.
    pub(crate) fn ask_at_once(&mut self) {
        self.ping_due = true;
    }

    /// When to send a ping. With data in flight, silence triggers one early; the intervals of
    /// further pings grow.
    pub(super) fn ping_at(&self) -> Instant {
        let alert = self.alert || !self.outstanding.is_empty();
        match self.pinged {
            Some(pinged) if self.pings_unanswered > 0 => {
                let doubled = (self.pings_unanswered - 1).min(6);
                let wait = self.config.stall.max(self.trip.timeout()) * (1 << doubled);
                pinged + wait.min(self.config.keepalive)
            }
            Some(_) | None if alert => {
                self.last_received + self.config.stall.min(self.config.keepalive)
            }
            Some(_) | None => self.last_received + self.config.keepalive,
        }
    }

    /// Treats everything in flight as lost (§3.6.2.6).
    fn handle_resend(&mut self, now: Instant) {
        self.resend_at = None;
        let lost = self.lose_all(now);
        if lost {
            self.path.handle_timeout();
            self.trip.back_off();
        }
        let next = self.outstanding.next();
        self.congestion.handle_timeout(lost, next);
    }

    /// Pauses after a burst. Packets are due one by one, but sent in groups: waking up and
    /// sending costs more than most packets. A group is no longer than a burst, and only as long
    /// as there are packets for it.
    pub(super) fn begin_pause(&mut self, now: Instant) {
        if self.paced.is_some() {
            return;
        }
        let most = u64::from(BURST) * SEGMENT;
        let mut waiting = 0;
        for (flow, _) in self.ready.iter().flatten() {
            let send = self.send_at(*flow).map(|at| &self.sends[at]);
            waiting += send.map_or(0, Send::unsent_bytes);
            if waiting >= most {
                break;
            }
        }
        let room = self.congestion.window() - self.outstanding.bytes();
        let packets = waiting.min(room).min(most).div_ceil(SEGMENT).max(1);
        let packets = u32::try_from(packets).unwrap_or(1);
        let until = now + self.pace() * packets;
        self.paced = Some(Paced { since: now, until });
    }

    /// Allows as many packets after a burst as the elapsed time permits.
    fn handle_pace(&mut self, paced: Paced, now: Instant) {
        self.paced = None;
        let elapsed = now.saturating_duration_since(paced.since).as_nanos();
        let due = elapsed.checked_div(self.pace().as_nanos());
        let packets = due.unwrap_or(u128::MAX).clamp(1, BURST.into());
        self.congestion
            .handle_pace(u8::try_from(packets).unwrap_or(BURST));
    }

    /// The interval of packets that spreads a window evenly over a round trip.
    fn pace(&self) -> Duration {
        self.congestion
            .pace(self.trip.smoothed().unwrap_or_default())
    }

    fn lose_all(&mut self, now: Instant) -> bool {
        let sends = &mut self.sends;
        let any = self.outstanding.take_all(|lost| {
            if let Ok(at) = sends.binary_search_by_key(&lost.flow, |send| send.id().0) {
                sends[at].handle_lost(lost);
            }
        });
        if any {
            for at in 0..self.sends.len() {
                self.list(at, now);
            }
        }
        any
    }

    /// Changes the far end's address, after it was verified.
    pub(super) fn move_to(&mut self, to: SocketAddr, now: Instant) {
        if to == self.far {
            return;
        }
        let from = std::mem::replace(&mut self.far, to);
        self.events.push_back(Event::Moved { from, to });
        // Data in flight went to the old address, and measurements apply to the old path.
        self.resend_at = None;
        self.lose_all(now);
        self.trip.restore();
        self.path = PathLength::new(self.config.packet_max);
        let next = self.outstanding.next();
        self.congestion.reset(next);
    }

    fn expire_messages(&mut self, now: Instant) {
        for at in 0..self.sends.len() {
            let (send, events) = (&mut self.sends[at], &mut self.events);
            if send.expires.is_some_and(|expires| expires <= now) {
                let flow = send.id();
                send.expire(now, |message| {
                    events.push_back(Event::Late { flow, message });
                });
                self.tell_writable(at);
                self.list(at, now);
            }
        }
        self.expire_at = self.sends.iter().filter_map(|send| send.expires).min();
    }

    /// Reports a flow that refused a message once half of its queue was sent.
    pub(super) fn tell_writable(&mut self, at: usize) {
        let send = &mut self.sends[at];
        if send.wanted
            && send.is_open()
            && send.queued_bytes() <= self.config.queue_max / 2
            && send.queued_messages() <= limits::QUEUED_MESSAGES_MAX / 2
        {
            send.wanted = false;
            let flow = send.id();
            self.events.push_back(Event::Writable { flow });
        }
    }

    fn forget_ended(&mut self, now: Instant) {
        let is_past = |until: Instant| until <= now;
        self.receives
            .retain(|receive| !receive.lingers_until().is_some_and(is_past));
        let ended = self
            .receives
            .iter()
            .filter_map(|receive| receive.lingers_until());
        self.ended_receives = ended.clone().count();
        self.forget_at = ended.min();
        self.received_bytes = self.receives.iter().map(|receive| receive.buffered()).sum();
    }

    /// Forgets the oldest finished flow, to make room for another.
    pub(super) fn forget_oldest(&mut self) {
        let ended = self
            .receives
            .iter()
            .filter_map(|receive| receive.lingers_until());
        if let Some(oldest) = ended.min() {
            self.forget_ended(oldest);
        }
    }

    /// Frees memory after a burst, when the session is idle.
    fn save_memory(&mut self, now: Instant) {
        self.outstanding.shrink();
        for send in &mut self.sends {
            send.shrink();
        }
        for list in &mut self.ready {
            if list.is_empty() {
                *list = std::collections::VecDeque::new();
            }
        }
        self.reassembly.expire(now);
    }

    /// Returns whether a close request is due, and schedules the next one.
    pub(super) fn take_close_due(&mut self, now: Instant) -> bool {
        match &mut self.state {
            State::NearClose { due, .. } if *due <= now => {
                *due = now + CLOSE_EVERY;
                true
            }
            State::Open
            | State::NearClose { .. }
            | State::FarCloseLinger { .. }
            | State::Closed => false,
        }
    }

    /// When the next closed window is probed.
    pub(super) fn next_probe(&self) -> Option<Instant> {
        self.sends
            .iter()
            .map(|send| send.probe_at())
            .fold(None, earliest)
    }
}
