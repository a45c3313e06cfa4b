//! Numbered requests, and how their results are recognised among other updates.

mod answers;
mod outcomes;

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use model::object::{ObjectAsk, ObjectEvent, ObjectStatus, ObjectUpdate};
use model::{ObjectKind, ObjectName, SlotName, SlotOp, SlotValue, Version};
use session::client::object::MARK;

use super::{Output, Settled, Ticket};
use crate::multi::history::{Dirty, Expected, History, Verdict};
use crate::multi::limits::{ANSWER_PATIENCE, REQUEST_BYTES_MAX, WINDOW};

/// A slot that programs do not use: removing it changes nothing and uses up a request number.
const NO_SLOT: &str = "\u{0}selvage.void";

/// Requests without a final result, in the order of their numbers, without gaps.
#[derive(Debug)]
pub(super) struct Requests {
    next: u64,
    rows: VecDeque<Request>,
    /// All requests up to this number are applied, because a later one was answered.
    applied: u64,
    /// The primary does not support numbered requests.
    plain: bool,
    /// How long a request waits for its outcome, if it is repeated after the answer `Undecided`.
    outcome_wait: Option<Duration>,
    /// When such requests are repeated.
    repeat_at: Option<Instant>,
}

#[derive(Clone, Debug)]
pub(super) struct Request {
    seq: u64,
    object: ObjectName,
    kind: ObjectKind,
    /// The object's version at the time of the request.
    base: Version,
    ask: Ask,
    /// It has a change that was computed from the slot's value.
    has_update: bool,
    state: State,
    tickets: Vec<(Option<SlotName>, Ticket)>,
    first: Instant,
    /// When the current primary received it.
    sent: Option<Instant>,
    /// It was sent before: to another server, or with the answer `Undecided`.
    again: bool,
    /// When a change by another client counts as the answer, after one was seen that may be it.
    merged: Option<Instant>,
    /// An equal message was delivered, perhaps from another client.
    delivered: bool,
    /// It was repeated only for its number, and the primary may still refuse that repetition.
    is_filler: bool,
}

#[derive(Clone, Debug)]
enum Ask {
    Write(Vec<SlotOp>),
    Send(Bytes),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Not answered.
    Open,
    /// Answered. Kept until it is known to be applied, because numbers have no gaps.
    Done,
    /// Answered as unavailable or undecided. Its number must be used up by a request without effect.
    Void,
}

/// The results of a request.
pub(super) type Answered = (Vec<Verdict>, Vec<(Ticket, Settled)>);

impl Default for Requests {
    fn default() -> Self {
        Self {
            next: 1,
            rows: VecDeque::new(),
            applied: 0,
            plain: false,
            outcome_wait: None,
            repeat_at: None,
        }
    }
}

impl Requests {
    /// The number of the oldest request that is not known to be applied.
    pub(super) fn first(&self) -> u64 {
        self.rows.front().map_or(self.next, |row| row.seq)
    }

    /// Another server is the primary and has received nothing yet.
    pub(super) fn unsent(&mut self) {
        self.plain = false;
        self.repeat_at = None;
        for row in &mut self.rows {
            row.again |= row.sent.take().is_some();
            row.merged = None;
        }
    }

    /// All requests to repeat to the current primary. If it does not support numbers, only those
    /// without an answer; a delivered message counts as one, and its ticket is returned.
    pub(super) fn again(
        &mut self,
        numbered: bool,
        now: Instant,
    ) -> (Vec<Request>, Vec<(ObjectName, Ticket)>) {
        self.plain = !numbered;
        let mut delivered = Vec::new();
        if !numbered {
            delivered = self.delivered();
            self.rows.retain(|row| row.state == State::Open);
        }
        for row in &mut self.rows {
            row.sent = Some(now);
            row.is_filler = !row.is_open();
        }
        (self.rows.iter().cloned().collect(), delivered)
    }

    /// Takes an object's queued messages and changes. Those that end without a request are returned second.
    pub(super) fn take(
        &mut self,
        object: &ObjectName,
        history: &mut History,
        is_held: impl Fn(&Dirty) -> bool,
        now: Instant,
    ) -> (Vec<Request>, Vec<(Ticket, Settled)>) {
        if self.repeat_at.is_some() {
            // They would be pending when the session is resumed.
            return Default::default();
        }
        let (begin, mut settled) = (self.rows.len(), Vec::new());
        let is_too_large = |bytes: usize| bytes > REQUEST_BYTES_MAX;
        let refused = Settled::Refused(ObjectStatus::NoWriteAccess);
        let mut room = WINDOW.saturating_sub(self.rows.iter().filter(|r| r.is_open()).count());
        while room > 0
            && let Some(queued) = history.queue.pop_front()
        {
            if !self.plain && is_too_large(queued.payload.len()) {
                settled.push((queued.ticket, refused.clone()));
                continue;
            }
            room -= 1;
            let ask = Ask::Send(queued.payload);
            self.push(object, history, ask, vec![(None, queued.ticket)], now);
        }
        // One batch at a time, as players do.
        let busy = self.rows.iter().any(|row| row.is_write_of(object));
        let mut batch = Vec::new();
        if room > 0 && !busy {
            let dirty = &mut history.dirty;
            let large = dirty.extract_if(.., |it| !self.plain && is_too_large(it.bytes()));
            settled.extend(large.map(|it| (it.ticket, refused.clone())));
            let stale;
            (batch, stale) = history.take_batch(is_held);
            let stale = stale.into_iter();
            settled.extend(stale.map(|(ticket, value)| (ticket, Settled::Reject(value))));
        }
        if !batch.is_empty() {
            let has_update = batch.iter().any(|it| it.expected != Expected::Any);
            let mut ops = Vec::with_capacity(batch.len() + 1);
            let mut tickets = Vec::with_capacity(batch.len());
            for dirty in batch {
                tickets.push((Some(dirty.slot.clone()), dirty.ticket));
                ops.push(match dirty.value {
                    Some(value) => SlotOp::Set {
                        slot: dirty.slot,
                        value,
                    },
                    None => SlotOp::Remove { slot: dirty.slot },
                });
            }
            let mark = SlotName::new(MARK).ok().filter(|_| !self.plain);
            ops.extend(mark.map(|slot| SlotOp::Remove { slot }));
            self.push(object, history, Ask::Write(ops), tickets, now);
            if let Some(row) = self.rows.back_mut() {
                row.has_update = has_update;
            }
        }
        (self.rows.iter().skip(begin).cloned().collect(), settled)
    }

    /// Sends a request without effect to a new primary if there is nothing to repeat. The log
    /// assigns the session to the edge of its latest request; otherwise the old edge would end the
    /// session when it reports its client as gone.
    pub(super) fn take_along(&mut self, object: &ObjectName, history: &History, now: Instant) {
        if !self.rows.is_empty() || self.next == 1 {
            return;
        }
        self.use_number(object, history, now);
    }

    /// Counts a request that has no result here, and is repeated without its content.
    pub(super) fn use_number(&mut self, object: &ObjectName, history: &History, now: Instant) {
        self.push(object, history, Ask::Write(Vec::new()), Vec::new(), now);
        if let Some(row) = self.rows.back_mut() {
            row.state = State::Void;
        }
    }

    fn push(
        &mut self,
        object: &ObjectName,
        history: &History,
        ask: Ask,
        tickets: Vec<(Option<SlotName>, Ticket)>,
        now: Instant,
    ) {
        self.rows.push_back(Request {
            seq: self.next,
            object: object.clone(),
            kind: history.kind,
            base: history.version,
            ask,
            has_update: false,
            state: State::Open,
            tickets,
            first: now,
            sent: Some(now),
            again: false,
            merged: None,
            delivered: false,
            is_filler: false,
        });
        self.next += 1;
    }

    /// The changes of an object that the primary has received and not answered.
    pub(super) fn open_write(&self, object: &ObjectName) -> &[SlotOp] {
        self.rows
            .iter()
            .find(|row| row.sent.is_some() && row.is_write_of(object))
            .map_or(&[], Request::ops)
    }

    /// Whether a request about the object has no answer.
    pub(super) fn is_open_for(&self, object: &ObjectName) -> bool {
        let mut rows = self.rows.iter();
        rows.any(|row| row.is_open() && row.object == *object)
    }

    /// The slots of an object with an unanswered change of our own.
    pub(super) fn open_slots(&self, object: &ObjectName) -> BTreeSet<SlotName> {
        self.rows
            .iter()
            .filter(|row| row.is_write_of(object))
            .flat_map(|row| row.ops().iter().filter_map(slot_of))
            .map(|(slot, _)| slot.clone())
            .collect()
    }

    /// The value of an unanswered change to a slot.
    pub(super) fn wanted(&self, object: &ObjectName, slot: &SlotName) -> Option<Option<SlotValue>> {
        self.rows
            .iter()
            .filter(|row| row.is_write_of(object))
            .flat_map(|row| row.ops().iter().rev().filter_map(slot_of))
            .find_map(|(of, value)| (of == slot).then(|| value.cloned()))
    }

    /// When something is due.
    pub(super) fn deadline(&self, primary: bool, others: bool) -> Option<Instant> {
        let open = || self.rows.iter().filter(|row| row.is_open());
        let merged = open().filter_map(|row| row.merged);
        let expire = open()
            .filter(|row| !row.tickets.is_empty())
            .map(|row| row.first + self.settle_timeout());
        let overdue = open()
            .filter(|row| primary && others && row.must_be_answered())
            .filter_map(|row| row.sent)
            .map(|sent| sent + ANSWER_PATIENCE);
        let repeat = self.repeat_deadline().filter(|_| primary);
        merged.chain(expire).chain(overdue).chain(repeat).min()
    }

    /// When to conclude that the Raft log has forgotten the session: the edge then delivers our messages, and confirms none.
    pub(super) fn forgotten_at(&self) -> Option<Instant> {
        let unconfirmed = self
            .rows
            .iter()
            .filter(|row| row.is_open() && row.delivered);
        let sent = unconfirmed.filter_map(|row| row.sent).min();
        sent.filter(|_| !self.plain).map(|it| it + ANSWER_PATIENCE)
    }

    /// Ends all requests, and starts the numbers over.
    pub(super) fn restart(&mut self) -> Vec<(Ticket, Settled)> {
        let settled = self.abandon();
        *self = Self {
            outcome_wait: self.outcome_wait,
            ..Self::default()
        };
        settled
    }

    /// Whether a request to the primary has timed out.
    pub(super) fn overdue(&self, now: Instant) -> bool {
        self.rows.iter().any(|row| {
            row.is_open()
                && row.must_be_answered()
                && row.sent.is_some_and(|sent| sent + ANSWER_PATIENCE <= now)
        })
    }

    /// Settles old requests as undecided. They are kept: they may be applied, and their numbers are
    /// in use.
    pub(super) fn expire(&mut self, now: Instant) -> Vec<(Ticket, Settled)> {
        let (mut settled, timeout) = (Vec::new(), self.settle_timeout());
        for row in &mut self.rows {
            if row.is_open() && row.first + timeout <= now {
                let tickets = row.tickets.drain(..);
                settled.extend(tickets.map(|(_, ticket)| (ticket, Settled::Undecided)));
                if matches!(row.ask, Ask::Send(_)) && self.outcome_wait.is_none() {
                    // It needs no further result.
                    row.state = State::Done;
                }
            }
        }
        settled
    }

    /// Ends everything.
    pub(super) fn abandon(&mut self) -> Vec<(Ticket, Settled)> {
        let rows = self.rows.drain(..);
        rows.flat_map(|row| row.tickets)
            .map(|(_, ticket)| (ticket, Settled::Undecided))
            .collect()
    }

    /// A request was answered: if it is applied, so are all before it.
    fn applied(&mut self, seq: u64, status: Option<ObjectStatus>) {
        if status.is_none() {
            self.applied = self.applied.max(seq);
        }
        while self.rows.front().is_some_and(|row| {
            !row.is_open() && (row.seq <= self.applied || self.rows.len() > ROWS_MAX)
        }) {
            self.rows.pop_front();
        }
    }
}

/// The limit of remembered requests. Without a majority every answer is a refusal, which does not
/// confirm earlier requests; the edge uses up their numbers.
const ROWS_MAX: usize = WINDOW * 8;

impl Request {
    /// The request as it is sent. An answered one is only repeated for its number and without its
    /// content: a second answer would be taken for that of a later request.
    pub(super) fn output(&self, server: usize) -> Output {
        let ask = match (&self.ask, self.state) {
            (_, State::Void | State::Done) => {
                let slot = SlotName::new(NO_SLOT);
                ObjectAsk::Write(
                    slot.map(|slot| SlotOp::Remove { slot })
                        .into_iter()
                        .collect(),
                )
            }
            (Ask::Write(ops), State::Open) => ObjectAsk::Write(ops.clone()),
            (Ask::Send(payload), State::Open) => ObjectAsk::Send(payload.clone()),
        };
        Output::Ask {
            server,
            object: self.object.clone(),
            kind: self.kind,
            version: self.base,
            ask,
        }
    }

    fn ops(&self) -> &[SlotOp] {
        match &self.ask {
            Ask::Write(ops) => ops,
            Ask::Send(_) => &[],
        }
    }

    /// Whether its answer is the message with the [`MARK`].
    fn is_marked(&self) -> bool {
        matches!(self.ops().last(), Some(SlotOp::Remove { slot }) if slot.as_str() == MARK)
    }

    fn is_open(&self) -> bool {
        self.state == State::Open
    }

    fn is_write_of(&self, object: &ObjectName) -> bool {
        self.is_open() && matches!(self.ask, Ask::Write(_)) && self.object == *object
    }

    /// Servers without numbered requests do not deliver a repeated message twice, so silence means
    /// nothing.
    const fn must_be_answered(&self) -> bool {
        matches!(self.ask, Ask::Write(_)) || !self.again
    }

    /// Marks a message as answered and returns its ticket.
    fn end(&mut self) -> Option<Ticket> {
        self.state = State::Done;
        self.tickets.pop().map(|(_, ticket)| ticket)
    }

    fn close(&mut self, status: Option<ObjectStatus>) {
        self.merged = None;
        self.tickets.clear();
        self.state = match status {
            Some(ObjectStatus::Unavailable | ObjectStatus::Undecided) => State::Void,
            Some(
                ObjectStatus::BadPersistence
                | ObjectStatus::NoReadAccess
                | ObjectStatus::NoWriteAccess
                | ObjectStatus::CreationFailed,
            )
            | None => State::Done,
        };
    }
}

/// The program's slot of an operation, and its new value.
fn slot_of(op: &SlotOp) -> Option<(&SlotName, Option<&SlotValue>)> {
    match op {
        SlotOp::Set { slot, value } => Some((slot, Some(value))),
        SlotOp::Remove { slot } if slot.as_str() != MARK => Some((slot, None)),
        SlotOp::Remove { .. } | SlotOp::Clear => None,
    }
}

/// Whether the update is about a request without effect.
pub(super) fn is_of_nothing(update: &ObjectUpdate) -> bool {
    let of_nothing = |event: &ObjectEvent| match event {
        ObjectEvent::Remove { slot } => slot.as_str() == NO_SLOT,
        ObjectEvent::UseSuccess
        | ObjectEvent::Clear
        | ObjectEvent::Change { .. }
        | ObjectEvent::Success { .. }
        | ObjectEvent::Send(_)
        | ObjectEvent::Sent { .. }
        | ObjectEvent::Status(_) => false,
    };
    update.events.iter().any(of_nothing)
}
