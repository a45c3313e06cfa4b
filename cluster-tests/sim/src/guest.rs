//! A client of rooms: it increments, appends, votes, is present and follows messages, and changes edges without waiting for
//! answers. It behaves as `session::room` requires, and checks what it receives.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use ledger::object::presence_slot;
use ledger::replica::{Mark, Operated, Position, SubscriberId};
use ledger::room::{Action, Operation};
use ledger::wire::Place;
use model::object::{ObjectAsk, ObjectEvent, ObjectStatus, ObjectUpdate};
use model::{ObjectKey, ObjectKind, SessionId, SlotName, SlotOp, SlotValue, Version};

use crate::dice::Dice;
use crate::rooms::{LIST_MAX, Rooms, decode, encode, slot};
use crate::truth::{Slots, Truth};

/// Operations without a result that a guest has at most.
const UNSETTLED_MAX: usize = 8;

/// The voters of the poll.
const VOTERS: usize = 24;

/// What a guest sends to its edge.
#[derive(Clone, Debug)]
pub(super) enum Call {
    Follow(ObjectKey, Option<Position>),
    Ask(ObjectKey, ObjectAsk),
    Operate(Operation),
    Lock(ObjectKey),
    Close,
}

/// A guest.
#[derive(Debug)]
pub(super) struct Guest {
    pub(super) id: SessionId,
    /// Whether it repeats operations, as a `MultiConnection` does.
    pub(super) is_durable: bool,
    pub(super) connection: Option<(usize, SubscriberId)>,
    pub(super) dice: Dice,
    views: BTreeMap<ObjectKey, View>,
    numbers: u64,
    /// Operations without a result, and whether a call is under way.
    unsettled: BTreeMap<u64, (Operation, bool)>,
    /// Its increments and appends that were applied, and those with an unknown outcome.
    pub(super) increments: (u64, u64),
    pub(super) appends: (u64, u64),
    /// The voters for whom the guest has asked to vote.
    pub(super) voters: BTreeSet<u64>,
}

/// What a guest knows of one object.
#[derive(Debug, Default)]
struct View {
    is_requested: bool,
    is_synced: bool,
    version: Version,
    slots: Slots,
    /// The guest has received all messages up to this position, or a report of the gap.
    last: Option<Position>,
    has_notice: bool,
    /// The value that its presence slot should have.
    wanted: Option<SlotValue>,
    /// The presence call under way, and when it was made.
    calling: Option<(u64, Duration)>,
    /// When the presence call was made that this connection has confirmed.
    confirmed: Option<Duration>,
}

impl Guest {
    pub(super) fn new(number: usize, dice: Dice, objects: &[ObjectKey]) -> Self {
        Self {
            id: SessionId(number as u128 + 1),
            is_durable: number % 4 != 3,
            connection: None,
            dice,
            views: (objects.iter().map(|key| (key.clone(), View::default()))).collect(),
            numbers: 0,
            unsettled: BTreeMap::new(),
            increments: (0, 0),
            appends: (0, 0),
            voters: BTreeSet::new(),
        }
    }

    /// The slot that it increments. Guests that repeat nothing have their own, so that the other count is exact.
    pub(super) fn counter(&self) -> SlotName {
        slot(if self.is_durable { "likes" } else { "plain" })
    }

    pub(super) fn list(&self) -> SlotName {
        slot(&format!("list{}", self.id.0 % (1 << 8)))
    }

    /// Its connection has ended. A guest that is not durable comes back as another client.
    pub(super) fn handle_lost(&mut self) {
        self.connection = None;
        for view in self.views.values_mut() {
            (view.is_requested, view.is_synced) = (false, false);
            (view.calling, view.confirmed) = (None, None);
            view.last = view.last.filter(|_| self.is_durable);
        }
        self.unsettled.values_mut().for_each(|it| it.1 = false);
        if !self.is_durable {
            self.id.0 += 1 << 8;
            for (operation, _) in std::mem::take(&mut self.unsettled).into_values() {
                if !matches!(operation.action, Action::Vote { .. }) {
                    self.count(&operation).1 += 1;
                }
            }
        }
    }

    fn count(&mut self, operation: &Operation) -> &mut (u64, u64) {
        match operation.action {
            Action::Increment { .. } => &mut self.increments,
            _ => &mut self.appends,
        }
    }

    /// The calls that bring it up to date: subscriptions, repetitions and its presence.
    pub(super) fn catch_up(&mut self, now: Duration) -> Vec<Call> {
        let mut calls = Vec::new();
        for (key, view) in &mut self.views {
            if !std::mem::replace(&mut view.is_requested, true) {
                calls.push(Call::Follow(key.clone(), view.last));
            }
        }
        let first = self.first();
        for (operation, is_called) in self.unsettled.values_mut() {
            if !std::mem::replace(is_called, true) {
                let first = Some(first);
                calls.push(Call::Operate(Operation {
                    first,
                    ..operation.clone()
                }));
            }
        }
        for key in self.views.keys().cloned().collect::<Vec<_>>() {
            let view = &self.views[&key];
            let is_shown = view.slots.get(&presence_slot(self.id)) == view.wanted.as_ref();
            let is_due = view.confirmed.is_none() || (view.is_synced && !is_shown);
            if view.calling.is_none() && is_due && self.has_numbers() {
                let action = view.wanted.clone().map_or(Action::Leave, Action::Enter);
                let operation = self.operation(&key, action);
                self.view(&key).calling = Some((operation.number, now));
                calls.push(Call::Operate(operation));
            }
        }
        calls
    }

    fn first(&self) -> u64 {
        let presence = self.views.values().filter_map(|view| view.calling);
        let numbers = self
            .unsettled
            .keys()
            .copied()
            .chain(presence.map(|it| it.0));
        numbers.min().unwrap_or(self.numbers + 1)
    }

    fn has_numbers(&self) -> bool {
        self.numbers + 1 - self.first() < ledger::limits::WINDOW
    }

    fn operation(&mut self, key: &ObjectKey, action: Action) -> Operation {
        let first = Some(self.first());
        self.numbers += 1;
        Operation {
            key: key.clone(),
            client: self.id,
            number: self.numbers,
            first,
            session: None,
            action,
        }
    }

    fn view(&mut self, key: &ObjectKey) -> &mut View {
        self.views.get_mut(key).unwrap()
    }

    /// Chooses the guest's next call. Counters and lists are in the persistent object; the temporary one is also cleared.
    pub(super) fn act(&mut self, rooms: &Rooms) -> Option<Call> {
        let key = [&rooms.stage, &rooms.lobby][self.dice.below(2)].clone();
        let unique = encode(
            &format!("g{}.{}", self.id.0, self.dice.draw())
                .as_str()
                .into(),
        );
        let other = presence_slot(SessionId(1 + self.dice.below(4) as u128));
        let write = |op| Some(Call::Ask(rooms.lobby.clone(), ObjectAsk::Write(vec![op])));
        let action = match self.dice.below(200) {
            ..80 => Action::Increment {
                slot: self.counter(),
                by: 1.0.into(),
            },
            80..110 => Action::Append {
                slot: self.list(),
                item: unique,
                max: LIST_MAX,
            },
            110..180 => return Some(Call::Ask(key, ObjectAsk::Send(unique.0))),
            180 => return write(SlotOp::Clear),
            181 => return write(SlotOp::Remove { slot: other }),
            182 => {
                return write(SlotOp::Set {
                    slot: other,
                    value: unique,
                });
            }
            183 => return Some(Call::Lock(rooms.stage.clone())),
            184..188 => {
                let wanted = self.dice.in_thousand(800).then_some(unique);
                let view = self.view(&key);
                if view.calling.is_none() {
                    (view.wanted, view.confirmed) = (wanted, None);
                }
                return None;
            }
            // Guests share the voters, so that one voter often votes at two edges at once.
            188..198 => Action::Vote {
                poll: slot("likes"),
                slot: slot(["yes", "no"][self.dice.below(2)]),
                voter: 128 * self.dice.below(VOTERS) as u64,
            },
            _ => return None,
        };
        if self.unsettled.len() >= UNSETTLED_MAX || !self.has_numbers() {
            return None;
        }
        if let Action::Vote { voter, .. } = action {
            self.voters.insert(voter);
        }
        let operation = self.operation(&rooms.stage, action);
        self.unsettled
            .insert(operation.number, (operation.clone(), true));
        Some(Call::Operate(operation))
    }

    /// Handles the result of an operation.
    pub(super) fn handle_result(
        &mut self,
        number: u64,
        result: &Operated,
        rooms: &mut Rooms,
    ) -> Result<(), String> {
        let mut views = self.views.values_mut();
        if let Some(view) = views.find(|view| view.calling.is_some_and(|it| it.0 == number)) {
            let called = view.calling.take().map(|it| it.1);
            view.confirmed = called.filter(|_| *result == Operated::Done);
            return Ok(());
        }
        let Some((operation, true)) = self.unsettled.remove(&number) else {
            return Err(format!(
                "operation {number} gets a second result: {result:?}"
            ));
        };
        if let Action::Vote { voter, .. } = operation.action {
            let is_open = matches!(
                result,
                Operated::Undecided | Operated::NotSubscribed | Operated::Unavailable
            );
            if is_open && self.is_durable {
                self.unsettled.insert(number, (operation, false));
            }
            return rooms.handle_vote(voter, result);
        }
        match result {
            Operated::Number(value) => {
                self.count(&operation).0 += 1;
                if let Action::Increment { slot, .. } = &operation.action {
                    let (value, view) = (f64::from(*value), &self.views[&operation.key]);
                    rooms.handle_count(slot, value)?;
                    let seen = view.slots.get(slot).and_then(|it| decode(it).as_f64());
                    if view.is_synced && seen < Some(value) {
                        return Err(format!(
                            "{slot} is {seen:?} when an increment returns {value}"
                        ));
                    }
                }
            }
            Operated::Unavailable | Operated::NotSubscribed | Operated::Undecided => {
                if self.is_durable {
                    self.unsettled.insert(number, (operation, false));
                } else if *result == Operated::Undecided {
                    self.count(&operation).1 += 1;
                }
            }
            _ => return Err(format!("{operation:?} gets {result:?}")),
        }
        Ok(())
    }

    /// Handles an update. `positions` has one position for each message.
    pub(super) fn handle_update(
        &mut self,
        key: &ObjectKey,
        update: &ObjectUpdate,
        mut positions: impl Iterator<Item = Position>,
        truth: &Truth,
        rooms: &mut Rooms,
    ) -> Result<(), String> {
        let view = self.view(key);
        let mut has_slots = false;
        for event in &update.events {
            match event {
                ObjectEvent::UseSuccess => view.is_synced = true,
                ObjectEvent::Clear => view.slots.clear(),
                ObjectEvent::Change { slot, value } => {
                    view.slots.insert(slot.clone(), value.clone());
                    has_slots = true;
                }
                ObjectEvent::Remove { slot } => drop(view.slots.remove(slot)),
                ObjectEvent::Send(payload) => {
                    let position = positions.next().ok_or("a message has no position")?;
                    view.handle_message(key, position, payload, rooms)?;
                }
                ObjectEvent::Success { slot } => return Err(format!("it has written {slot}")),
                ObjectEvent::Status(ObjectStatus::CreationFailed) if !view.is_synced => {
                    view.is_requested = false;
                }
                ObjectEvent::Status(_) | ObjectEvent::Sent { .. } => {}
            }
        }
        // Nobody writes to the persistent object, so no change is held back there.
        if has_slots && update.kind == ObjectKind::Persistent {
            let right = truth.at(key, update.version);
            if update.version < view.version || right.is_some_and(|it| *it != view.slots) {
                return Err(format!(
                    "it sees {key} at version {} after {} as {:?}, and it is {right:?}",
                    update.version, view.version, view.slots
                ));
            }
            view.version = update.version;
        }
        Ok(())
    }

    pub(super) fn handle_mark(
        &mut self,
        key: &ObjectKey,
        mark: Mark,
        rooms: &mut Rooms,
    ) -> Result<(), String> {
        let view = self.view(key);
        match mark {
            Mark::Missed => {
                view.has_notice = true;
                rooms.handle_notice(view.last)
            }
            Mark::Passed(position) => {
                view.pass(key, position, false, rooms)?;
                view.has_notice = false;
                Ok(())
            }
            Mark::Stalled | Mark::Continued => Ok(()),
        }
    }

    /// When the presence call was made that keeps the guest in the object.
    pub(super) fn present_since(&self, key: &ObjectKey) -> Option<Duration> {
        let view = self.views.get(key).filter(|view| view.wanted.is_some())?;
        view.confirmed.filter(|_| view.calling.is_none())
    }

    pub(super) fn wanted(&self, key: &ObjectKey) -> Option<&SlotValue> {
        self.views[key].wanted.as_ref()
    }

    /// Checks that it has all results and all messages, and sees these slots.
    pub(super) fn check_quiet(
        &self,
        key: &ObjectKey,
        slots: &Slots,
        rooms: &Rooms,
    ) -> Result<(), String> {
        let view = &self.views[key];
        if !self.unsettled.is_empty() || view.calling.is_some() || !view.is_synced {
            return Err(format!("it waits: {:?}, {view:?}", self.unsettled));
        }
        if view.slots != *slots {
            return Err(format!(
                "it sees {:?} in {key}, and not {slots:?}",
                view.slots
            ));
        }
        let last = view.last.ok_or("it has no position")?;
        match rooms.next_message(key, place(last)) {
            Some(missing) => Err(format!("it lacks the message {missing:?} of {key}")),
            None => Ok(()),
        }
    }
}

impl View {
    fn handle_message(
        &mut self,
        key: &ObjectKey,
        position: Position,
        payload: &Bytes,
        rooms: &mut Rooms,
    ) -> Result<(), String> {
        if !rooms.is_at(key, place(position), payload) {
            return Err(format!(
                "it gets another message than {position:?} of {key}"
            ));
        }
        if self.last.is_some_and(|last| place(last) >= place(position)) {
            return Err(format!("it gets the message {position:?} of {key} twice"));
        }
        rooms.counts.messages += 1;
        self.pass(key, position, true, rooms)
    }

    /// Moves to a position, which must not skip a message.
    fn pass(
        &mut self,
        key: &ObjectKey,
        to: Position,
        is_message: bool,
        rooms: &Rooms,
    ) -> Result<(), String> {
        let next = self
            .last
            .and_then(|last| rooms.next_message(key, place(last)));
        if let Some(next) = next
            && !self.has_notice
            && (next < place(to) || (next == place(to) && !is_message))
        {
            return Err(format!(
                "it misses the message {next:?} of {key}, without a notice"
            ));
        }
        if self.last.is_none_or(|last| place(last) < place(to)) {
            self.last = Some(to);
        }
        Ok(())
    }
}

const fn place(position: Position) -> Place {
    let Position { index, ordinal, .. } = position;
    Place { index, ordinal }
}
