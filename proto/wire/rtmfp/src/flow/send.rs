//! The sending side of a flow (RFC 7016 §3.6.2).
//!
//! ```text
//!  messages   ─ in order, with a deadline each; split when it is their turn ─▶
//!  fragments  ─ numbered; waiting, in flight, or done ─▶ removed once acknowledged
//! ```
//!
//! A message whose deadline passes is abandoned, even if parts of it were sent. Its numbers
//! remain as gaps, and the forward sequence number tells the far end not to wait for them. It
//! travels with the next fragment or, if there is none, in a chunk of its own that is repeated
//! until it is acknowledged. So no flow blocks at a gap.
//!
//! In a flow of video, frames that depend on an abandoned one are abandoned as well, up to the
//! next key frame: they could not be decoded, and would only use bandwidth.

mod cut;
mod late;
mod write;

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::queue::{FrameRole, Message, Piece, PieceState, SendState, position};
use super::{Lost, MessageId, Options, Outstanding, Payload, Priority, SendId, SendStats};
use crate::limits;
use crate::option;
use crate::vlu;
use crate::wire::Writer;

pub(crate) use write::Filled;

/// The initial window in bytes, until the far end announces one (§3.6.2).
const WINDOW_INITIAL: u64 = 65_536;

/// The initial and the maximum interval of probes of a closed window (§3.6.2.9.1).
const PROBE_EVERY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));

#[derive(Clone, Copy, Debug)]
struct Probe {
    at: Instant,
    every: Duration,
}

/// The sending side of one flow.
#[derive(Debug)]
pub(crate) struct Send {
    id: u64,
    /// The encoded options, until the first acknowledgement.
    startup: Option<Bytes>,
    time_critical: bool,
    /// Whether messages depend on each other, see [`FrameRole`].
    pictures: bool,
    /// The newest group of pictures has a gap: frames that depend on it are abandoned.
    broken: bool,
    state: SendState,
    rejected: bool,
    messages: VecDeque<Message>,
    /// The number of the first message in `messages`.
    first_message: u64,
    /// The message to split next, and how much of it was split.
    cut: (u64, usize),
    pieces: VecDeque<Piece>,
    /// The sequence number of the first piece in `pieces`.
    first: u64,
    /// No piece before this number waits, except abandoned ones.
    resend_from: u64,
    last: Option<u64>,
    /// The far end has received or skipped everything up to this number.
    acknowledged: u64,
    window: u64,
    outstanding: u64,
    probe: Option<Probe>,
    /// No unfinished message has a deadline before this.
    pub(crate) expires: Option<Instant>,
    /// Whether a message was refused, so that free space has to be reported.
    pub(crate) wanted: bool,
    /// The session's list of ready flows that contains this one, and its ticket there: entries
    /// with another ticket are stale.
    pub(crate) listed: Option<Priority>,
    pub(crate) ticket: u32,
    stats: SendStats,
}

impl Send {
    pub(crate) fn new(id: SendId, metadata: &[u8], options: Options) -> Self {
        let mut buffer = [0; limits::METADATA_MAX + 4 * vlu::LEN_MAX];
        let mut out = Writer::new(&mut buffer);
        let association = options.association.map(|flow| flow.0);
        // The buffer is long enough for the longest metadata that the session accepts.
        let _ = option::write_flow_options(&mut out, metadata, association);
        Self {
            id: id.0,
            startup: Some(Bytes::copy_from_slice(out.written())),
            time_critical: options.time_critical,
            pictures: false,
            broken: false,
            state: SendState::Open,
            rejected: false,
            messages: VecDeque::new(),
            first_message: 0,
            cut: (0, 0),
            pieces: VecDeque::new(),
            first: 1,
            resend_from: 1,
            last: None,
            acknowledged: 0,
            window: WINDOW_INITIAL,
            outstanding: 0,
            probe: None,
            expires: None,
            wanted: false,
            listed: None,
            ticket: 0,
            stats: SendStats::default(),
        }
    }

    pub(crate) const fn id(&self) -> SendId {
        SendId(self.id)
    }

    pub(crate) const fn is_open(&self) -> bool {
        matches!(self.state, SendState::Open)
    }

    /// Whether the far end has acknowledged everything, including the end.
    pub(crate) const fn is_over(&self) -> bool {
        matches!(self.state, SendState::Over)
    }

    pub(crate) const fn is_time_critical(&self) -> bool {
        self.time_critical
    }

    pub(crate) const fn queued_bytes(&self) -> usize {
        self.stats.queued_bytes
    }

    /// About how many bytes are queued and not in flight.
    pub(crate) const fn unsent_bytes(&self) -> u64 {
        (self.stats.queued_bytes as u64).saturating_sub(self.outstanding)
    }

    pub(crate) fn queued_messages(&self) -> usize {
        self.messages.len()
    }

    pub(crate) const fn stats(&self) -> SendStats {
        self.stats
    }

    /// Whether nothing was sent, so that the far end does not know the flow.
    pub(crate) fn is_unknown(&self) -> bool {
        self.first == 1 && self.pieces.iter().all(|piece| !piece.ever_sent)
    }

    /// Queues a message.
    pub(crate) fn write(
        &mut self,
        payload: Payload,
        priority: Priority,
        deadline: Option<Instant>,
    ) -> MessageId {
        let len = payload.len();
        let message = Message {
            payload,
            len,
            priority,
            deadline,
            first: None,
            open: 0,
            wholly_cut: false,
            abandoned: false,
        };
        self.broken &= message.role() != FrameRole::Key;
        self.messages.push_back(message);
        self.stats.queued_bytes += len;
        self.expires = match (self.expires, deadline) {
            (Some(old), Some(new)) => Some(old.min(new)),
            (old, new) => old.or(new),
        };
        MessageId(self.first_message + self.messages.len() as u64 - 1)
    }

    /// Closes the flow (§3.6.2.11).
    pub(crate) fn close(&mut self) {
        if self.is_open() {
            self.state = SendState::Closing;
            self.settle_last();
        }
    }

    /// Handles a rejection by the far end (§3.6.2.10). Returns whether it is the first one.
    pub(crate) fn handle_exception(&mut self) -> bool {
        let news = self.is_open();
        self.rejected = true;
        self.probe = None;
        for number in self.first_message..self.first_message + self.messages.len() as u64 {
            self.abandon(MessageId(number));
        }
        for piece in &mut self.pieces {
            piece.abandoned = true;
        }
        self.close();
        news
    }

    /// Handles the acknowledgement of these numbers. Returns the acknowledged bytes in flight.
    pub(crate) fn acknowledge(&mut self, from: u64, to: u64, outstanding: &mut Outstanding) -> u64 {
        let before = self.outstanding;
        let from = position(from.max(self.first), self.first).unwrap_or(usize::MAX);
        let to = match to.checked_sub(self.first) {
            Some(to) => usize::try_from(to).map_or(usize::MAX, |to| to.saturating_add(1)),
            None => 0,
        };
        let to = to.min(self.pieces.len());
        if from >= to {
            return 0;
        }
        for piece in self.pieces.range_mut(from..to) {
            match piece.state {
                PieceState::InFlight(transmission) => {
                    self.outstanding -= outstanding.acknowledge(transmission);
                }
                // It was considered lost, but arrived.
                PieceState::Waiting if piece.ever_sent => {}
                PieceState::Waiting | PieceState::Done => continue,
            }
            piece.state = PieceState::Done;
            let message = position(piece.message, self.first_message)
                .and_then(|at| self.messages.get_mut(at))
                .filter(|message| !message.abandoned);
            if let Some(message) = message {
                message.open -= 1;
                if message.is_over() {
                    message.payload = Payload::EMPTY;
                    self.stats.queued_bytes -= message.len;
                    self.stats.delivered += 1;
                }
            }
        }
        before - self.outstanding
    }

    /// Handles the cumulative number and the window of an acknowledgement.
    pub(crate) fn handle_window(
        &mut self,
        cumulative: u64,
        window: u64,
        now: Instant,
        timeout: Duration,
    ) {
        self.startup = None;
        let highest = self.next_sequence() - 1;
        // An acknowledgement that was overtaken by a newer one has an outdated window.
        if cumulative >= self.acknowledged {
            self.acknowledged = cumulative.min(highest);
            self.window = window;
            if window > 0 || self.rejected {
                self.probe = None;
            } else if self.probe.is_none() {
                let every = PROBE_EVERY.0.max(timeout);
                self.probe = Some(Probe {
                    at: now + every,
                    every,
                });
            }
        }
        self.forget_pieces();
        self.forget_messages();
        self.repeat_news();
        if self.state == SendState::Closing && self.last.is_some() && self.pieces.is_empty() {
            self.state = SendState::Over;
        }
    }

    /// Handles a lost transmission.
    pub(crate) fn handle_lost(&mut self, lost: Lost) {
        let found = position(lost.sequence, self.first).and_then(|at| self.pieces.get_mut(at));
        if let Some(piece) = found
            && piece.state == PieceState::InFlight(lost.transmission)
        {
            piece.state = PieceState::Waiting;
            self.outstanding -= lost.size;
            self.resend_from = self.resend_from.min(lost.sequence);
        }
    }

    /// When a probe of the closed window is due.
    pub(crate) fn probe_at(&self) -> Option<Instant> {
        let probe = self.probe.filter(|_| self.has_unsent())?;
        Some(probe.at)
    }

    fn next_sequence(&self) -> u64 {
        self.first + self.pieces.len() as u64
    }

    fn has_unsent(&self) -> bool {
        self.has_uncut()
            || self
                .pieces
                .iter()
                .any(|piece| piece.state == PieceState::Waiting)
    }

    fn has_uncut(&self) -> bool {
        self.cut.0 < self.first_message + self.messages.len() as u64
    }

    /// A fragment that carried a forward sequence number may be acknowledged because of an
    /// earlier transmission that did not carry it. If nothing else is left to carry it and the
    /// far end still waits, the last number is sent again as abandoned.
    fn repeat_news(&mut self) {
        if self.pieces.is_empty() && self.acknowledged + 1 < self.first {
            self.pieces.push_front(Piece::gap());
            self.first -= 1;
        }
    }

    fn forget_pieces(&mut self) {
        while self
            .pieces
            .pop_front_if(|piece| piece.state == PieceState::Done)
            .is_some()
        {
            self.first += 1;
        }
    }

    fn forget_messages(&mut self) {
        while self.cut.0 > self.first_message && self.messages.front().is_some_and(Message::is_over)
        {
            self.messages.pop_front();
            self.first_message += 1;
        }
        // Frees memory: most flows are idle, and there are many.
        if self.messages.is_empty() {
            self.messages = VecDeque::new();
        }
    }

    /// Frees memory after a burst.
    pub(crate) fn shrink(&mut self) {
        if self.pieces.is_empty() {
            self.pieces = VecDeque::new();
        }
    }
}
