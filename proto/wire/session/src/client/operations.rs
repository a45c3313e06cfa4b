//! The client's end of [increment, append and presence](crate::room).
//!
//! Each operation is a call with a number. The Raft log applies a number of a session once, so an operation without a result is
//! repeated at the next edge. Presence is a state and not an event: the newest one is sent, always under a new number.
//!
//! After every mutation, drain [`Operations::poll_call`] and [`Operations::poll_result`]. Call [`Operations::handle_timeout`] at
//! [`Operations::deadline`].

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use amf::Value;
use model::{ObjectName, SlotName};

use super::{Error, Status};
use crate::numbered::number;
use crate::room::{self, Code, NUMBERS_MAX, UNANSWERED_MAX};

/// The code of an operation whose outcome is unknown.
pub const UNDECIDED: &str = Code::Undecided.as_str();

const UNAVAILABLE: &str = Code::Unavailable.as_str();

/// The most operations that wait to be sent.
const WAITING_MAX: usize = 4096;

/// The bytes of an item or a state that are worth sending. The edge's limits are lower, and it names them; a much larger call would
/// end the connection.
const VALUE_BYTES_MAX: usize = 32 << 10;

/// How long an operation waits to be sent, and then for its result.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The pause before an undecided operation or a presence is sent again.
const REPEAT_PAUSE: Duration = Duration::from_millis(1200);

/// Identifies an operation of the program until its result.
pub type Ticket = u64;

/// What a client asks the Raft log to do with an object.
#[derive(Clone, Debug, PartialEq)]
pub enum Operation {
    /// Adds to the number in a slot.
    Increment {
        /// The slot.
        slot: SlotName,
        /// May be negative.
        by: f64,
    },
    /// Adds an item to the list in a slot.
    Append {
        /// The slot.
        slot: SlotName,
        /// The item.
        item: Value,
        /// The oldest items beyond this length are dropped.
        max: u32,
    },
    /// Removes items from the list in a slot.
    Remove {
        /// The slot.
        slot: SlotName,
        /// An item, or some properties of the items.
        pattern: Value,
    },
    /// Sets this client's presence; null and undefined end it.
    Presence(Value),
}

impl Operation {
    /// The slot that it changes, unless that is the client's presence.
    #[must_use]
    pub const fn slot(&self) -> Option<&SlotName> {
        match self {
            Self::Increment { slot, .. }
            | Self::Append { slot, .. }
            | Self::Remove { slot, .. } => Some(slot),
            Self::Presence(_) => None,
        }
    }

    const fn method(&self) -> &'static str {
        match self {
            Self::Increment { .. } => room::INCREMENT,
            Self::Append { .. } => room::APPEND,
            Self::Remove { .. } => room::REMOVE,
            Self::Presence(_) => room::PRESENCE,
        }
    }

    fn args(&self) -> Vec<Value> {
        match self {
            Self::Increment { slot, by } => vec![slot.as_str().into(), (*by).into()],
            Self::Append { slot, item, max } => {
                vec![slot.as_str().into(), item.clone(), f64::from(*max).into()]
            }
            Self::Remove { slot, pattern } => vec![slot.as_str().into(), pattern.clone()],
            Self::Presence(state) => vec![state.clone()],
        }
    }
}

/// Why an operation has no result. Only after [`UNDECIDED`] may it have been applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// `SharedObject.NoWriteAccess` and others.
    pub code: String,
    /// For people.
    pub description: String,
}

impl Refusal {
    /// A refusal by the client itself.
    #[must_use]
    pub fn new(code: &str, description: &str) -> Self {
        Self {
            code: code.to_owned(),
            description: description.to_owned(),
        }
    }

    /// The refusal for a server without these operations.
    #[must_use]
    pub fn unsupported() -> Self {
        let why = "increment, append and presence need Selvage 0.4.0 or later, and this server is older or of another vendor";
        Self::new(Code::Unsupported.as_str(), why)
    }

    fn undecided() -> Self {
        let why = "it is not known whether the operation was applied, and it may still be";
        Self::new(UNDECIDED, why)
    }

    fn unsent() -> Self {
        Self::new(UNAVAILABLE, "no server has taken the operation")
    }

    fn is_temporary(&self) -> bool {
        [UNAVAILABLE, UNDECIDED, Code::TooFast.as_str()].contains(&self.code.as_str())
    }
}

/// The new number, the new length of the list, the number of removed items, or the ID of this client's presence.
pub type Outcome = Result<Value, Refusal>;

/// A call to make. Its answer goes to [`Operations::handle_answer`].
#[derive(Clone, Debug, PartialEq)]
pub struct Call {
    /// The number of the operation.
    pub number: u64,
    /// The method.
    pub method: &'static str,
    /// Its arguments.
    pub args: Vec<Value>,
}

/// An operation without a result.
#[derive(Debug)]
pub struct Pending {
    /// Its object.
    pub object: ObjectName,
    /// What it does.
    pub operation: Operation,
    /// Several if it has replaced earlier states of presence; none if the client sends its presence again.
    pub tickets: Vec<Ticket>,
    /// When it was queued, or first sent.
    since: Instant,
    attempt: Attempt,
    /// An earlier attempt may have been applied.
    is_doubtful: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Attempt {
    Due,
    Paused { until: Instant },
    Sent { at: Instant },
}

/// This client's presence in one object.
#[derive(Debug)]
struct Presence {
    /// Null until the server has confirmed that the client has left.
    wanted: Value,
    confirmed: Value,
    /// When to send `wanted` again.
    due: Option<Instant>,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub struct Operations {
    last: u64,
    waiting: VecDeque<Pending>,
    open: BTreeMap<u64, Pending>,
    presences: BTreeMap<ObjectName, Presence>,
    own_slot: Option<SlotName>,
    outcome_wait: Option<Duration>,
    results: VecDeque<(Ticket, Outcome)>,
}

impl Operations {
    /// How long an undecided operation is repeated. Only for a client with a session.
    pub const fn await_outcomes(&mut self, limit: Option<Duration>) {
        self.outcome_wait = limit;
    }

    /// Queues an operation.
    ///
    /// # Errors
    /// Its value cannot be encoded, or too many operations wait.
    pub fn push(
        &mut self,
        object: &ObjectName,
        operation: Operation,
        ticket: Ticket,
        now: Instant,
    ) -> Result<(), Error> {
        let encoded = amf::amf0::write_all(&operation.args()).map_err(Error::Unwritable)?;
        if encoded.len() > VALUE_BYTES_MAX {
            let refusal = Refusal::new(Code::BadRequest.as_str(), "the value is too large");
            self.results.push_back((ticket, Err(refusal)));
            return Ok(());
        }
        if self.waiting.len() >= WAITING_MAX {
            return Err(Error::LimitExceeded("operations"));
        }
        if let Operation::Presence(state) = &operation {
            let before = self.presences.remove(object);
            let presence = Presence {
                wanted: state.clone(),
                confirmed: before.map_or(Value::Null, |it| it.confirmed),
                due: None,
            };
            self.presences.insert(object.clone(), presence);
            self.queue_presence(object, vec![ticket], now);
        } else {
            self.queue(object, operation, vec![ticket], now);
        }
        Ok(())
    }

    /// Ends this client's presence in an object, if it has one.
    pub fn leave(&mut self, object: &ObjectName, now: Instant) {
        if let Some(presence) = self.presences.get_mut(object) {
            presence.wanted = Value::Null;
            self.queue_presence(object, Vec::new(), now);
        }
    }

    /// The object is released, which ends this client's presence in it.
    pub fn forget(&mut self, object: &ObjectName) {
        self.presences.remove(object);
    }

    /// The next call. An operation that `is_ready` declines holds up the later ones of its object.
    pub fn poll_call(&mut self, now: Instant, is_ready: impl Fn(&Pending) -> bool) -> Option<Call> {
        if self.open.values().filter(|it| it.is_sent()).count() >= UNANSWERED_MAX {
            return None;
        }
        let mut held = BTreeSet::new();
        let mut may_go = |pending: &Pending, is_free: bool| {
            let may_go = is_free && !held.contains(&pending.object) && is_ready(pending);
            if !may_go {
                held.insert(pending.object.clone());
            }
            may_go
        };
        let mut unsent = self.open.iter().filter(|(_, it)| !it.is_sent());
        let repeated = unsent.find(|(_, it)| may_go(it, it.attempt == Attempt::Due));
        let first = self.open.keys().next().copied().unwrap_or(self.last + 1);
        let own = match repeated {
            Some((&own, _)) => own,
            None if self.last + 1 - first >= NUMBERS_MAX => return None,
            None => {
                let place = self.waiting.iter().position(|it| {
                    let mut open = self.open.values();
                    let is_second = it.operation.slot().is_none()
                        && open.any(|other| other.is_presence_in(&it.object));
                    !is_second && may_go(it, !self.follows_open_append(it))
                })?;
                let mut pending = self.waiting.remove(place)?;
                pending.since = now;
                self.last += 1;
                self.open.insert(self.last, pending);
                self.last
            }
        };
        let pending = self.open.get_mut(&own)?;
        pending.attempt = Attempt::Sent { at: now };
        let mut args = vec![pending.object.as_str().into()];
        args.extend(pending.operation.args());
        args.extend([number(own), number(first)]);
        Some(Call {
            number: own,
            method: pending.operation.method(),
            args,
        })
    }

    /// Whether an append or a removal must wait for an earlier one to the same list. If both were under way, the edge could apply the second and
    /// leave the first undecided, whose repetition would then follow it.
    fn follows_open_append(&self, pending: &Pending) -> bool {
        let is_earlier = |it: &Pending| {
            it.object == pending.object && it.operation.slot() == pending.operation.slot()
        };
        matches!(
            pending.operation,
            Operation::Append { .. } | Operation::Remove { .. }
        ) && self.outcome_wait.is_some()
            && self.open.values().any(is_earlier)
    }

    /// The next result.
    pub fn poll_result(&mut self) -> Option<(Ticket, Outcome)> {
        self.results.pop_front()
    }

    /// The server has answered a call.
    pub fn handle_answer(&mut self, number: u64, answer: Result<Value, Box<Status>>, now: Instant) {
        let Some(mut pending) = self.open.remove(&number) else {
            return;
        };
        let outcome = outcome_of(answer);
        let code = outcome.as_ref().err().map(|it| it.code.as_str());
        pending.is_doubtful |= code == Some(UNDECIDED);
        let may_be_decided = outcome.as_ref().is_err_and(Refusal::is_temporary);
        if pending.is_doubtful
            && may_be_decided
            && self.outcome_wait.is_some()
            && pending.operation.slot().is_some()
        {
            let until = now + REPEAT_PAUSE;
            pending.attempt = Attempt::Paused { until };
            self.open.insert(number, pending);
            return;
        }
        self.settle(pending, outcome, now);
    }

    /// The connection that has taken the calls is lost. The next one gets them again, and this client's presence.
    pub fn handle_switch(&mut self, now: Instant) {
        for pending in self.open.values_mut() {
            pending.is_doubtful |= pending.is_sent();
            pending.attempt = Attempt::Due;
        }
        let presences = self
            .open
            .extract_if(.., |_, it| it.operation.slot().is_none());
        let mut tickets: BTreeMap<_, _> =
            presences.map(|(_, it)| (it.object, it.tickets)).collect();
        for object in Vec::from_iter(self.presences.keys().cloned()) {
            let tickets = tickets.remove(&object).unwrap_or_default();
            self.queue_presence(&object, tickets, now);
        }
    }

    /// The client continues in another session, where a repetition would be applied again.
    pub fn handle_new_session(&mut self, now: Instant) {
        self.handle_switch(now);
        for pending in std::mem::take(&mut self.open).into_values() {
            self.report(pending, Err(Refusal::undecided()));
        }
    }

    /// An object has changed. `has` returns whether the object has a given slot. The cluster removes the presence of a client that was cut
    /// off.
    pub fn handle_slots(
        &mut self,
        object: &ObjectName,
        has: impl FnOnce(&SlotName) -> bool,
        now: Instant,
    ) {
        if let (Some(presence), Some(own)) = (self.presences.get_mut(object), &self.own_slot)
            && !has(own)
        {
            presence.due.get_or_insert(now + REPEAT_PAUSE);
        }
    }

    /// Ends the operations of one object or of all, which cannot be sent for this reason.
    pub fn refuse(&mut self, object: Option<&ObjectName>, refusal: &Refusal) {
        let is_meant = |name: &ObjectName| object.is_none_or(|it| it == name);
        self.presences.retain(|name, _| !is_meant(name));
        for pending in self.take(|it| is_meant(&it.object)) {
            self.report(pending, Err(refusal.clone()));
        }
    }

    /// The server has no operations. Presence is kept for the next server.
    pub fn handle_unsupported(&mut self) {
        self.presences
            .retain(|_, it| !it.confirmed.is_nothing() && !it.wanted.is_nothing());
        for presence in self.presences.values_mut() {
            presence.wanted = presence.confirmed.clone();
        }
        for pending in self.take(|_| true) {
            self.report(pending, Err(Refusal::unsupported()));
        }
    }

    /// Ends everything, because the connection is closed.
    pub fn close(&mut self) {
        self.refuse(None, &Refusal::unsent());
    }

    /// The operations without a result.
    pub fn pending(&self) -> impl Iterator<Item = &Pending> {
        self.open.values().chain(&self.waiting)
    }

    /// The objects in which this client may be present.
    pub fn present_in(&self) -> impl Iterator<Item = &ObjectName> {
        self.presences.keys()
    }

    /// When the oldest call without an answer was made.
    #[must_use]
    pub fn unanswered_since(&self) -> Option<Instant> {
        let sent = self.open.values().filter_map(|it| match it.attempt {
            Attempt::Sent { at } => Some(at),
            Attempt::Due | Attempt::Paused { .. } => None,
        });
        sent.min()
    }

    /// When to call [`Self::handle_timeout`].
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let limit = self.outcome_wait.unwrap_or(TIMEOUT);
        let open = self.open.values().map(|it| match it.attempt {
            Attempt::Paused { until } => until.min(it.since + limit),
            Attempt::Due | Attempt::Sent { .. } => it.since + limit,
        });
        let waiting = self.waiting.front().map(|it| it.since + limit.max(TIMEOUT));
        let presences = self.presences.values().filter_map(|it| it.due);
        open.chain(waiting).chain(presences).min()
    }

    /// Handles everything that is due.
    pub fn handle_timeout(&mut self, now: Instant) {
        let limit = self.outcome_wait.unwrap_or(TIMEOUT);
        let late = self.open.extract_if(.., |_, it| it.since + limit <= now);
        for (_, pending) in Vec::from_iter(late) {
            self.settle(pending, Err(Refusal::undecided()), now);
        }
        let is_late = |it: &mut Pending| it.since + limit.max(TIMEOUT) <= now;
        while self.waiting.front_mut().is_some_and(is_late)
            && let Some(pending) = self.waiting.pop_front()
        {
            self.settle(pending, Err(Refusal::unsent()), now);
        }
        for pending in self.open.values_mut() {
            if matches!(pending.attempt, Attempt::Paused { until } if until <= now) {
                pending.attempt = Attempt::Due;
            }
        }
        let due = self
            .presences
            .iter_mut()
            .filter_map(|(object, it)| it.due.take_if(|at| *at <= now).map(|_| object.clone()));
        for object in Vec::from_iter(due) {
            if !self.pending().any(|it| it.is_presence_in(&object)) {
                self.queue_presence(&object, Vec::new(), now);
            }
        }
    }

    fn queue(
        &mut self,
        object: &ObjectName,
        operation: Operation,
        tickets: Vec<Ticket>,
        now: Instant,
    ) {
        self.waiting.push_back(Pending {
            object: object.clone(),
            operation,
            tickets,
            since: now,
            attempt: Attempt::Due,
            is_doubtful: false,
        });
    }

    /// Queues the wanted state, in place of one that waits.
    fn queue_presence(&mut self, object: &ObjectName, tickets: Vec<Ticket>, now: Instant) {
        let wanted = self.presences.get(object).map(|it| it.wanted.clone());
        let operation = Operation::Presence(wanted.unwrap_or(Value::Null));
        match self.waiting.iter_mut().find(|it| it.is_presence_in(object)) {
            Some(waiting) => {
                waiting.operation = operation;
                waiting.tickets.extend(tickets);
            }
            None => self.queue(object, operation, tickets, now),
        }
    }

    fn take(&mut self, is_meant: impl Fn(&Pending) -> bool) -> Vec<Pending> {
        let open = self.open.extract_if(.., |_, it| is_meant(it));
        let mut taken: Vec<Pending> = open.map(|(_, it)| it).collect();
        for pending in &mut taken {
            pending.is_doubtful |= pending.is_sent();
        }
        for pending in std::mem::take(&mut self.waiting) {
            match is_meant(&pending) {
                true => taken.push(pending),
                false => self.waiting.push_back(pending),
            }
        }
        taken
    }

    fn settle(&mut self, pending: Pending, outcome: Outcome, now: Instant) {
        if let Operation::Presence(state) = &pending.operation {
            self.settle_presence(&pending, state, &outcome, now);
        }
        self.report(pending, outcome);
    }

    fn settle_presence(&mut self, call: &Pending, state: &Value, outcome: &Outcome, now: Instant) {
        let has_successor = self.pending().any(|it| it.is_presence_in(&call.object));
        let Some(presence) = self.presences.get_mut(&call.object) else {
            return;
        };
        presence.due = None;
        match outcome {
            Ok(id) => {
                presence.confirmed = state.clone();
                let id = id.as_str().unwrap_or_default();
                self.own_slot = SlotName::new(&format!("{}{id}", room::PRESENCE_SLOT)).ok();
            }
            Err(_) if has_successor => {}
            Err(refusal) if refusal.is_temporary() => presence.due = Some(now + REPEAT_PAUSE),
            // A state that was accepted before is refused now, so sending it again would never end.
            Err(_) if call.tickets.is_empty() => presence.wanted = Value::Null,
            Err(_) => presence.wanted = presence.confirmed.clone(),
        }
        if presence.wanted.is_nothing() && presence.due.is_none() && !has_successor {
            self.presences.remove(&call.object);
        }
    }

    fn report(&mut self, pending: Pending, outcome: Outcome) {
        // A refusal says nothing about the earlier attempts.
        let outcome = outcome.map_err(|refusal| match pending.is_doubtful {
            true if refusal.code != UNDECIDED => Refusal::undecided(),
            true | false => refusal,
        });
        let tickets = pending.tickets.into_iter();
        self.results.extend(tickets.map(|it| (it, outcome.clone())));
    }
}

impl Pending {
    const fn is_sent(&self) -> bool {
        matches!(self.attempt, Attempt::Sent { .. })
    }

    fn is_presence_in(&self, object: &ObjectName) -> bool {
        self.operation.slot().is_none() && self.object == *object
    }
}

fn outcome_of(answer: Result<Value, Box<Status>>) -> Outcome {
    // An edge fails the call itself only if it has not passed it on.
    let answer = answer.map_err(|status| Refusal::new(UNAVAILABLE, &status.description))?;
    let text = |key| answer.get(key).and_then(Value::as_str);
    match (text("code"), answer.get("value")) {
        (Some(code), _) => Err(Refusal::new(code, text("description").unwrap_or_default())),
        (None, Some(value)) => Ok(value.clone()),
        (None, None) => Err(Refusal::undecided()),
    }
}
