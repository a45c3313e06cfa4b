//! Increments, appends and presence of the edge's clients.
//!
//! One entry is under way at a time, and the next takes everything that has arrived meanwhile. So the number of entries
//! does not grow with the number of clients. Entries for crowded objects also have a minimum interval: otherwise a steady flow of
//! operations would keep the origins writing small entries as fast as they can.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::time::Instant;

use bytes::Bytes;
use model::ObjectKey;

use super::interface::{CallId, Operated, Output, Subscriber, SubscriberId};
use super::timers::Timer;
use super::{Replica, limited, limits};
use crate::effect::Answer;
use crate::limits::OPERATIONS_MAX;
use crate::room::{self, Action, Operation, Verdict};

/// Operations without a verdict.
#[derive(Debug, Default)]
pub(super) struct Operations {
    queues: BTreeMap<ObjectKey, Queue>,
    /// The operations of the entry that is under way.
    proposed: Vec<Waiting>,
    /// The object that the last entry ended with. The next entry begins after it, so that each object gets its turn.
    last: Option<ObjectKey>,
    /// When the last entry was proposed. `None` after a full entry, which the next one follows at once.
    gathering_since: Option<Instant>,
    /// [`Action::Depart`] for clients that may still reconnect, in the order of their times.
    departures: VecDeque<(Instant, Waiting)>,
    /// Bytes of all of them.
    bytes: usize,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: VecDeque<Waiting>,
    /// The object was locked. Its operations are proposed again at the next tick.
    is_paused: bool,
}

#[derive(Debug)]
struct Waiting {
    operation: Operation,
    /// `None` for the edge's own operations, and once the client has an answer.
    asker: Option<Asker>,
    /// Whether an earlier incarnation of the edge has proposed the operation.
    is_repeated: bool,
}

#[derive(Clone, Copy, Debug)]
struct Asker {
    subscriber: SubscriberId,
    call: CallId,
    due: Instant,
}

/// The bytes of an operation in an entry, at most. It takes less in memory.
fn weight(operation: &Operation) -> usize {
    let ObjectKey { name, at } = &operation.key;
    let names = [at.vhost.as_str(), at.app.as_str(), at.instance.as_str()];
    let names: usize = names.iter().map(|it| it.len()).sum();
    256 + names + name.as_str().len() + operation.action.bytes()
}

impl Waiting {
    const fn is_own(&self) -> bool {
        matches!(self.operation.action, Action::Depart | Action::Adopt)
    }
}

impl Operations {
    /// Whether an operation on the object waits to be proposed, or may have to be proposed again.
    pub(super) fn concern(&self, key: &ObjectKey) -> bool {
        self.queues.contains_key(key)
    }

    pub(super) fn has_waiting_clients(&self) -> bool {
        let mut all = self.queues.values().flat_map(|queue| &queue.waiting);
        all.any(|waiting| waiting.asker.is_some())
    }

    fn queue(&mut self, key: &ObjectKey) -> &mut Queue {
        self.queues.entry(key.clone()).or_default()
    }

    /// An operation of the edge itself, about a present client.
    fn own(&mut self, present: Operation, action: Action) -> Waiting {
        let operation = Operation { action, ..present };
        self.bytes += weight(&operation);
        Waiting {
            operation,
            asker: None,
            is_repeated: false,
        }
    }

    fn push(&mut self, waiting: Waiting) {
        let queue = self.queue(&waiting.operation.key);
        queue.waiting.push_back(waiting);
    }
}

impl Replica {
    /// A client asks for an operation on an object that it subscribes to. The answer is an [`Output::Operated`].
    pub fn handle_operation(
        &mut self,
        subscriber: Subscriber,
        call: CallId,
        mut operation: Operation,
        now: Instant,
    ) {
        let (who, key) = (subscriber.id, operation.key.clone());
        // A client that has resumed another session has another public ID. Its slot under the old ID would stay for ever.
        let present = self
            .subscribers
            .get(&who)
            .and_then(|it| it.present.get(&key));
        if present.is_some_and(|(_, it)| it.client != operation.client) {
            self.end_presence(who, &key, now);
        }
        let member = self.subscribers.get_mut(&who);
        let Some(member) = member.filter(|member| member.keys.contains(&key)) else {
            return self.answer_operation(who, call, key, Operated::NotSubscribed);
        };
        if self.shortage.refuses(operation.action.may_grow()) {
            let why = self.shortage.why().to_owned();
            return self.answer_operation(who, call, key, Operated::Full(why));
        }
        if self.operations.bytes >= limits::OPERATION_BYTES_MAX {
            let what = "bytes of an edge's unanswered operations";
            let why = limited::text((what, limits::OPERATION_BYTES_MAX));
            return self.answer_operation(who, call, key, Operated::Full(why));
        }
        operation.session = member.session;
        operation.first = operation.first.filter(|_| subscriber.durable);
        if let Action::Enter(_) | Action::Leave = operation.action {
            // The record stays after a `Leave`, which may fail.
            let (_, present) = member.present.entry(key).or_insert_with(|| {
                let (first, action) = (None, Action::Depart);
                let present = Operation {
                    first,
                    action,
                    ..operation.clone()
                };
                (subscriber.durable, present)
            });
            present.number = present.number.max(operation.number);
        }
        self.operations.bytes += weight(&operation);
        self.operations.push(Waiting {
            operation,
            asker: Some(Asker {
                subscriber: who,
                call,
                due: now + self.setup.write_wait,
            }),
            is_repeated: false,
        });
        self.wake_operations(now);
    }

    /// The client's presence in an object ends, because its subscription has ended.
    pub(super) fn end_presence(&mut self, who: SubscriberId, key: &ObjectKey, now: Instant) {
        let member = self.subscribers.get_mut(&who);
        if let Some((_, present)) = member.and_then(|member| member.present.remove(key)) {
            self.depart_from(present, false, now);
        }
    }

    /// A present client is gone. One that `may_return` gets time to set its presence through another connection.
    pub(super) fn depart_from(&mut self, present: Operation, may_return: bool, now: Instant) {
        let waiting = self.operations.own(present, Action::Depart);
        if may_return {
            let due = now + limits::PRESENCE_KEPT;
            self.operations.departures.push_back((due, waiting));
        } else {
            self.operations.push(waiting);
        }
        self.wake_operations(now);
    }

    /// The edge has begun a new incarnation, so the entry that was under way gets no answer.
    pub(super) fn operations_anew(&mut self, now: Instant) {
        self.handle_verdicts(None, now);
        let members = self.subscribers.values();
        for (_, present) in members.flat_map(|member| member.present.values()) {
            let waiting = self.operations.own(present.clone(), Action::Adopt);
            self.operations.push(waiting);
        }
        if !self.operations.queues.is_empty() {
            self.wake_operations(now);
        }
    }

    fn wake_operations(&mut self, now: Instant) {
        let tick = now + limits::OPERATIONS_TICK;
        self.timers.start(Timer::Operations, tick);
        if !self.has_operations() && !self.probe.is_answered {
            self.probe();
        }
        self.pump_operations(now);
    }

    /// Proposes the queued operations, unless an earlier proposal is still unanswered.
    pub(super) fn pump_operations(&mut self, now: Instant) {
        let is_ready = self.has_operations() && self.is_connected() && self.registered;
        if !is_ready || !self.operations.proposed.is_empty() {
            return;
        }
        if let Some(at) = self.gather_until().filter(|at| now < *at) {
            return self.timers.set(Timer::Gathered, at);
        }
        self.fill_entry();
        let proposed = self.operations.proposed.iter();
        let operations: Vec<_> = proposed.map(|it| it.operation.clone()).collect();
        if !operations.is_empty() {
            let is_full = self.operations.last.is_some();
            self.operations.gathering_since = (!is_full).then_some(now);
            self.push_own(room::Request::Operate(operations).into(), Bytes::new());
            self.pump(self.own, now);
        }
    }

    /// The earliest time for the next entry, if all waiting operations are for objects with many subscribers. The object with the
    /// fewest subscribers sets the delay.
    fn gather_until(&self) -> Option<Instant> {
        let since = self.operations.gathering_since?;
        let queues = self.operations.queues.iter();
        let waiting = queues.filter(|(_, it)| !it.waiting.is_empty());
        let crowds =
            waiting.map(|(key, _)| self.objects.get(key).map_or(0, |it| it.subscribers.len()));
        let smallest = crowds.min().filter(|it| *it >= limits::GATHER_FROM)?;
        let time =
            limits::GATHER_PER_SUBSCRIBER.saturating_mul(smallest.try_into().unwrap_or(u32::MAX));
        Some(since + time.min(limits::GATHER_MAX))
    }

    fn fill_entry(&mut self) {
        let Operations {
            queues,
            proposed,
            last,
            ..
        } = &mut self.operations;
        let start = last.take();
        let after = start.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        let wrapped = start
            .as_ref()
            .map(|it| (Bound::Unbounded, Bound::Included(it)));
        let (mut bytes, mut appends) = (0, 0);
        for range in [(after, Bound::Unbounded)].into_iter().chain(wrapped) {
            for (key, queue) in queues.range_mut(range).filter(|(_, it)| !it.is_paused) {
                let is_opening = self.objects.get(key).is_some_and(|object| !object.open);
                let is_ready = |it: &mut Waiting| !is_opening || !it.operation.action.needs_open();
                while let Some(waiting) = queue.waiting.pop_front_if(is_ready) {
                    bytes += weight(&waiting.operation);
                    appends += usize::from(matches!(
                        waiting.operation.action,
                        Action::Append { .. } | Action::Remove { .. } | Action::EndPoll(_)
                    ));
                    proposed.push(waiting);
                    if proposed.len() == OPERATIONS_MAX
                        || bytes >= limits::ENTRY_BYTES
                        || appends == limits::ENTRY_APPENDS
                    {
                        *last = Some(key.clone());
                        return;
                    }
                }
            }
        }
    }

    /// The ledger has answered the entry that was under way. Returns whether the answer fits it.
    pub(super) fn operated(&mut self, answer: Answer, now: Instant) -> bool {
        let count = self.operations.proposed.len();
        let verdicts = match answer {
            Answer::Room(room::Answer::Operated(all)) if all.len() == count => Some(all),
            Answer::Forgotten => None,
            Answer::Room(_)
            | Answer::Done
            | Answer::Full { .. }
            | Answer::OutOfOrder { .. }
            | Answer::UnknownEdge
            | Answer::Nothing
            | Answer::Edge(_)
            | Answer::Object(_)
            | Answer::Claim(_) => return false,
        };
        self.handle_verdicts(verdicts, now);
        true
    }

    /// Ends the entry that is under way. Without verdicts, each operation may or may not have been applied.
    fn handle_verdicts(&mut self, verdicts: Option<Vec<Verdict>>, now: Instant) {
        let mut again = Vec::new();
        let mut verdicts = verdicts.into_iter().flatten();
        for mut waiting in std::mem::take(&mut self.operations.proposed) {
            let is_awaited = waiting.asker.is_some();
            let is_repeatable = waiting.is_own() || is_awaited && waiting.operation.first.is_some();
            let result = match verdicts.next() {
                Some(Verdict::Locked) if is_awaited => {
                    self.operations.queue(&waiting.operation.key).is_paused = true;
                    again.push(waiting);
                    continue;
                }
                None if is_repeatable => {
                    waiting.is_repeated = true;
                    again.push(waiting);
                    continue;
                }
                Some(Verdict::Number(number)) => Operated::Number(number),
                Some(Verdict::Done) => Operated::Done,
                Some(Verdict::WrongType) => Operated::WrongType,
                Some(Verdict::Full { limit }) => {
                    Operated::Full(limited::text(limited::of_ledger(limit)))
                }
                Some(Verdict::Locked | Verdict::NotOpen) => Operated::Unavailable,
                Some(Verdict::Late) | None => Operated::Undecided,
            };
            self.end_operation(waiting, result);
        }
        for waiting in again.into_iter().rev() {
            let queue = self.operations.queue(&waiting.operation.key);
            queue.waiting.push_front(waiting);
        }
        self.pump_operations(now);
    }

    /// Answers clients that have waited too long, and tries again what could not be proposed.
    pub(super) fn tick_operations(&mut self, now: Instant) {
        let departures = &mut self.operations.departures;
        let due = departures.partition_point(|(due, _)| *due <= now);
        let due: Vec<_> = departures.drain(..due).collect();
        for (_, waiting) in due {
            self.operations.push(waiting);
        }
        let mut late = Vec::new();
        for waiting in &mut self.operations.proposed {
            let asker = waiting.asker.take_if(|asker| asker.due <= now);
            late.extend(asker.map(|asker| (asker, waiting.operation.key.clone())));
        }
        for (asker, key) in late {
            self.answer_operation(asker.subscriber, asker.call, key, Operated::Undecided);
        }
        self.refuse_operations(|asker| asker.due <= now);
        let operations = &mut self.operations;
        let is_idle = operations.proposed.is_empty();
        // An empty queue keeps its object open while the operations are under way.
        operations.queues.retain(|_, queue| {
            queue.is_paused = false;
            !queue.waiting.is_empty()
        });
        for waiting in &operations.proposed {
            let key = waiting.operation.key.clone();
            operations.queues.entry(key).or_default();
        }
        if !is_idle || !operations.queues.is_empty() || !operations.departures.is_empty() {
            let tick = now + limits::OPERATIONS_TICK;
            self.timers.set(Timer::Operations, tick);
        }
        if !self.has_operations() && self.operations.has_waiting_clients() {
            self.probe();
        }
        self.pump_operations(now);
    }

    /// Refuses all operations of clients that were not proposed.
    pub(super) fn refuse_queued_operations(&mut self) {
        self.refuse_operations(|_| true);
    }

    /// Refuses the oldest operations that were not proposed, up to the first one whose client does not satisfy `is_due`.
    fn refuse_operations(&mut self, is_due: impl Fn(&Asker) -> bool) {
        let is_enabled = self.has_operations();
        let mut refused = Vec::new();
        for queue in self.operations.queues.values_mut() {
            let mut own = Vec::new();
            let is_over = |it: &mut Waiting| it.asker.as_ref().is_none_or(&is_due);
            while let Some(waiting) = queue.waiting.pop_front_if(is_over) {
                // While operations are not enabled, nobody is present, and the edge's own operations have nothing to do.
                match waiting.is_own() && is_enabled {
                    true => own.push(waiting),
                    false => refused.push(waiting),
                }
            }
            for waiting in own.into_iter().rev() {
                queue.waiting.push_front(waiting);
            }
        }
        for waiting in refused {
            self.end_operation(waiting, Operated::Unavailable);
        }
    }

    fn end_operation(&mut self, waiting: Waiting, result: Operated) {
        self.operations.bytes -= weight(&waiting.operation);
        let is_refused = matches!(result, Operated::Unavailable);
        let result = match is_refused && waiting.is_repeated {
            true => Operated::Undecided,
            false => result,
        };
        if let Some(asker) = waiting.asker {
            self.answer_operation(asker.subscriber, asker.call, waiting.operation.key, result);
        }
    }

    fn answer_operation(
        &mut self,
        subscriber: SubscriberId,
        call: CallId,
        key: ObjectKey,
        result: Operated,
    ) {
        self.outputs.push_back(Output::Operated {
            subscriber,
            call,
            key,
            result,
        });
    }
}
