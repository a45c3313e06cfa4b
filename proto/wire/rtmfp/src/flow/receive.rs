//! The receiving side of a flow (RFC 7016 §3.6.3).
//!
//! Fragments that arrive in order are appended to the current message and never stored. Others
//! are stored by number; with the order of arrival, a message is delivered as soon as all of
//! its fragments are there. Data is copied once, out of the packet.

mod assembly;

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::ReceiveId;
use super::seen::{Seen, SequenceSet};
use crate::chunk::{Chunk, UserData, write_ack};
use crate::wire::{NoRoom, Writer};
use assembly::{Assembly, Stored};

/// The order in which a flow's messages are delivered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Order {
    /// As they were written; a message waits for the earlier ones.
    #[default]
    Original,
    /// As they are completed.
    Arrival,
}

/// A delivered message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivered {
    /// Its bytes.
    pub bytes: Bytes,
    /// The number of its first fragment. Later messages have larger numbers.
    pub sequence: u64,
    /// With original order: whether the sender abandoned something before it.
    pub gap: bool,
    /// When its first fragment arrived.
    pub began: Instant,
}

/// The result of a received fragment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Arrival {
    /// It has to be acknowledged at once (§3.6.3.4.1).
    pub(crate) urgent: bool,
    /// It was dropped because the buffer is full, and counts as not received.
    pub(crate) dropped: bool,
}

/// How a flow ended, for its owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// Everything was received and delivered.
    Complete,
    /// The flow was rejected, because a message exceeded the maximum length.
    TooLong,
}

/// How long the number of a finished flow is remembered (§3.6.3.8).
const LINGER: Duration = Duration::from_secs(120);

/// Bytes that a sender may send before the first acknowledgement (§3.6.2).
const WINDOW_INITIAL: usize = 65_536;

/// Memory that a stored fragment takes besides its data, in bytes.
const FRAGMENT_COST: usize = 64;

/// A sender may have sent a full window before it learned of a smaller one, and counts headers
/// where this end counts overhead. Above this multiple of the buffer, it ignores the window.
const PATIENCE: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReceiveState {
    Open,
    Rejected,
    /// Everything was received. The number is remembered until then.
    Lingering(Instant),
}

/// The receiving side of one flow.
#[derive(Debug)]
pub(crate) struct Receive {
    id: u64,
    state: ReceiveState,
    /// The code for the sender, if the flow was rejected.
    exception: Option<u64>,
    order: Order,
    suspended: bool,
    seen: SequenceSet,
    last: Option<u64>,
    /// The next number for the message that is being assembled.
    head: u64,
    assembly: Option<Assembly>,
    gap: bool,
    stored: BTreeMap<u64, Stored>,
    /// With the order of arrival: runs of adjacent stored fragments, by first and last number.
    runs: BTreeMap<u64, u64>,
    /// Complete messages, which stay here while the flow is suspended.
    ready: VecDeque<Delivered>,
    buffered: usize,
    capacity: usize,
    /// The window in the last acknowledgement, in blocks.
    advertised: Option<u64>,
    complete_reported: bool,
    too_long: bool,
    /// Whether an acknowledgement is pending.
    pub(crate) ack_pending: bool,
}

impl Receive {
    pub(crate) fn new(id: ReceiveId, capacity: usize) -> Self {
        Self {
            id: id.0,
            state: ReceiveState::Open,
            exception: None,
            order: Order::Original,
            suspended: false,
            seen: SequenceSet::default(),
            last: None,
            head: 1,
            assembly: None,
            gap: false,
            stored: BTreeMap::new(),
            runs: BTreeMap::new(),
            ready: VecDeque::new(),
            buffered: 0,
            capacity,
            advertised: None,
            complete_reported: false,
            too_long: false,
            ack_pending: false,
        }
    }

    pub(crate) const fn id(&self) -> ReceiveId {
        ReceiveId(self.id)
    }

    pub(crate) const fn is_open(&self) -> bool {
        matches!(self.state, ReceiveState::Open)
    }

    pub(crate) const fn lingers_until(&self) -> Option<Instant> {
        match self.state {
            ReceiveState::Lingering(until) => Some(until),
            ReceiveState::Open | ReceiveState::Rejected => None,
        }
    }

    /// Buffered bytes, including overhead.
    pub(crate) const fn buffered(&self) -> usize {
        self.buffered
    }

    /// Changes the order of delivery.
    pub(crate) fn set_order(&mut self, order: Order) {
        if self.order == order {
            return;
        }
        self.order = order;
        self.runs = BTreeMap::new();
        if order == Order::Arrival {
            let stored: Vec<_> = self.stored.keys().copied().collect();
            for sequence in stored {
                self.join_runs(sequence);
            }
        }
    }

    /// Suspends or resumes delivery.
    pub(crate) const fn suspend(&mut self, suspended: bool) {
        self.suspended = suspended;
    }

    /// Rejects the flow (§3.6.3.7).
    pub(crate) fn reject(&mut self, code: u64) {
        if self.is_open() {
            self.state = ReceiveState::Rejected;
            self.exception = Some(code);
            self.complete_reported = true;
            self.clear();
        }
    }

    fn clear(&mut self) {
        self.assembly = None;
        self.stored = BTreeMap::new();
        self.runs = BTreeMap::new();
        self.ready = VecDeque::new();
        self.buffered = 0;
    }

    /// Handles a fragment. `room` is the free buffer space of the session.
    pub(crate) fn handle_data(
        &mut self,
        data: &UserData<'_>,
        room: usize,
        now: Instant,
    ) -> Arrival {
        let mut urgent = !self.is_open()
            || self.advertised.is_some_and(|blocks| blocks < 2)
            || data.abandoned
            || self.seen.has_gaps();
        // Invalid: beyond the last number.
        if self.last.is_some_and(|last| data.sequence > last) {
            return Arrival {
                urgent: true,
                dropped: true,
            };
        }
        // The last number is new information even if the forward sequence number covers it.
        let new = !self.seen.contains(data.sequence);
        self.advance(data.forward);
        let in_order = data.sequence == self.seen.cumulative().saturating_add(1);
        if new && !self.takes(data, in_order, room) {
            return Arrival {
                urgent: true,
                dropped: true,
            };
        }
        if new && data.last && self.last.is_none() {
            self.last = Some(data.sequence);
            urgent = true;
        }
        match self.seen.insert(data.sequence) {
            Seen::New => {}
            Seen::Before => {
                self.finish(now);
                return Arrival {
                    urgent: true,
                    dropped: false,
                };
            }
        }
        if self.is_open() {
            if data.abandoned {
                self.drain();
            } else if in_order {
                self.feed(data.sequence, data.fragment, data.data, now);
                self.drain();
            } else {
                self.store(data, now);
            }
        }
        urgent |= self.seen.has_gaps() || self.capacity < self.buffered + 1024;
        urgent |= self.finish(now);
        Arrival {
            urgent,
            dropped: false,
        }
    }

    /// Returns the next complete message.
    pub(crate) fn poll_message(&mut self) -> Option<Delivered> {
        if self.suspended {
            return None;
        }
        let delivered = self.ready.pop_front()?;
        self.buffered -= delivered.bytes.len();
        if self.ready.is_empty() {
            self.ready = VecDeque::new();
        }
        Some(delivered)
    }

    /// Returns a change that was not reported yet. Call when no message is ready.
    pub(crate) fn poll_end(&mut self) -> Option<End> {
        if self.too_long {
            self.too_long = false;
            return Some(End::TooLong);
        }
        if self.lingers_until().is_some() && !self.complete_reported && self.ready.is_empty() {
            self.complete_reported = true;
            return Some(End::Complete);
        }
        None
    }

    /// Writes the exception, if there is one, and the acknowledgement. With `whole`, nothing is
    /// written unless everything fits.
    pub(crate) fn write_ack(&mut self, out: &mut Writer<'_>, whole: bool) -> Result<(), NoRoom> {
        let begun = out.len();
        if let Some(code) = self.exception {
            Chunk::FlowException {
                flow: self.id,
                code,
            }
            .write(out)?;
        }
        let blocks = self.window_blocks();
        let ranges = self.seen.beyond();
        let runs = ranges.clone().count();
        let written = write_ack(out, self.id, blocks, self.seen.cumulative(), ranges);
        if written.is_err() || (whole && written.is_ok_and(|written| written < runs)) {
            out.truncate(begun);
            return Err(NoRoom);
        }
        self.advertised = Some(blocks);
        self.ack_pending = false;
        Ok(())
    }

    /// Whether the window has opened since the sender was told that it is almost closed.
    pub(crate) fn window_opened(&self) -> bool {
        self.is_open()
            && self.advertised.is_some_and(|blocks| blocks < 2)
            && self.window_blocks() >= 2
    }

    /// §3.6.3.5. At least one block, so that a message longer than the buffer is received
    /// completely; none only while delivery is suspended.
    fn window_blocks(&self) -> u64 {
        let free = self.capacity.saturating_sub(self.buffered);
        let least = u64::from(!self.suspended);
        (free.div_ceil(1024) as u64).max(least)
    }

    fn limit(&self) -> usize {
        self.capacity.max(WINDOW_INITIAL)
    }

    /// Whether a new fragment can be stored. The next one in order always can, so that the flow
    /// makes progress, unless delivery is suspended.
    fn takes(&self, data: &UserData<'_>, in_order: bool, room: usize) -> bool {
        let cost = data.data.len() + FRAGMENT_COST;
        let kept = self.is_open() && !data.abandoned;
        if in_order {
            return !kept
                || (room > 0 && (!self.suspended || self.buffered < PATIENCE * self.limit()));
        }
        self.seen.has_room(data.sequence)
            && (!kept || (cost <= room && self.buffered + cost <= PATIENCE * self.limit()))
    }

    /// Handles the forward sequence number: numbers up to it will not be sent again.
    fn advance(&mut self, forward: u64) {
        if forward > self.seen.cumulative() {
            self.seen.advance(forward);
            if self.is_open() {
                self.drain();
            }
        }
    }

    /// Finishes the flow if everything was received. Returns whether it did.
    fn finish(&mut self, now: Instant) -> bool {
        let complete = self.lingers_until().is_none()
            && self.last.is_some_and(|last| last <= self.seen.cumulative());
        if complete {
            self.state = ReceiveState::Lingering(now + LINGER);
            self.assembly = None;
            self.stored = BTreeMap::new();
            self.runs = BTreeMap::new();
            self.buffered = self.ready.iter().map(|ready| ready.bytes.len()).sum();
        }
        complete
    }
}
