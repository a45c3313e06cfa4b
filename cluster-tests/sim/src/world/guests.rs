//! Connects guests to edges. Their calls wait at a paused edge, and are carried out even if the guest has moved on.

use std::time::Duration;

use bytes::Bytes;
use ledger::object::{is_presence_slot, presence_slot};
use ledger::replica::{Access, CallId, Output, Paced, Subscriber, SubscriberId};
use ledger::{Applied, Effect, edge};
use model::object::ObjectAsk;
use model::{Policy, Version};

use super::{Event, LedgerSimulation, Outcome};
use crate::guest::{Call, Guest};
use crate::net::Host;
use crate::rooms::{LIST_MAX, decode, items};
use crate::truth::Slots;

/// A connection of a guest.
#[derive(Clone, Copy, Debug)]
pub(super) struct Line {
    guest: usize,
    pub(super) edge: usize,
    life: u64,
    id: SubscriberId,
}

impl LedgerSimulation {
    /// Adds guests, which use two objects of their own.
    #[must_use]
    pub fn with_guests(mut self) -> Self {
        let objects = [self.rooms.stage.clone(), self.rooms.lobby.clone()];
        for guest in 0..4 + self.dice.below(3) {
            self.guests
                .push(Guest::new(guest, self.dice.split(), &objects));
            self.at(Duration::ZERO, Event::Guest { guest });
        }
        self
    }

    pub(super) fn guest_acts(&mut self, guest: usize) {
        let dice = &mut self.guests[guest].dice;
        let pause = dice.between(Duration::from_millis(5), Duration::from_millis(90));
        let (chance, edge) = (dice.below(1000), dice.below(self.edges.len()));
        // The old edge detects the end of the connection at once, or after the guest has arrived elsewhere.
        let notices = dice.between(Duration::ZERO, Duration::from_secs(chance as u64 % 3));
        self.at(pause, Event::Guest { guest });
        if !self.healed && chance >= 997 {
            self.count_as_lost(edge);
        }
        if let Some(line) = self.line_of(guest) {
            let is_frozen = self.edges[line.edge].paused.is_some();
            if !self.healed && chance < if is_frozen { 100 } else { 10 } {
                self.rooms.counts.switches += 1;
                self.guests[guest].handle_lost();
                let call = Box::new(Call::Close);
                self.at(notices, Event::Call { line, call });
            }
            return self.guest_calls(guest);
        }
        if self.edges[edge].replica.is_some() && self.edges[edge].paused.is_none() {
            self.next_subscriber += 1;
            self.guests[guest].connection = Some((edge, SubscriberId(self.next_subscriber)));
        }
        self.guest_calls(guest);
    }

    /// A leader that has not heard of an edge counts it as lost, although the edge is attached to another origin.
    fn count_as_lost(&mut self, edge: usize) {
        let life = self.edges[edge]
            .replica
            .as_ref()
            .map(|it| it.life().clone());
        let mut running = self.origins.iter_mut().filter(|it| it.paused.is_none());
        if let (Some(life), Some(member)) = (life, running.find_map(|it| it.member.as_mut())) {
            member.handle_proposal(&ledger::Command::EdgeLost(life));
        }
    }

    fn line_of(&self, guest: usize) -> Option<Line> {
        let (edge, id) = self.guests[guest].connection?;
        let life = self.edges[edge].life;
        Some(Line {
            guest,
            edge,
            life,
            id,
        })
    }

    fn guest_calls(&mut self, guest: usize) {
        let Some(line) = self.line_of(guest) else {
            return;
        };
        let mut calls = self.guests[guest].catch_up(self.now);
        if !self.healed {
            calls.extend(self.guests[guest].act(&self.rooms));
        }
        for call in calls {
            let call = Box::new(call);
            // The call is scheduled as an event, so that it comes after the calls that waited for a paused edge.
            self.at(Duration::ZERO, Event::Call { line, call });
        }
    }

    pub(super) fn handle_call(&mut self, line: Line, call: Call) -> Outcome {
        self.trace(format_args!("g{} at e{}: {call:?}", line.guest, line.edge));
        let now = self.instant(Host::Edge(line.edge));
        let (guest, edge) = (&self.guests[line.guest], &mut self.edges[line.edge]);
        let Some(replica) = edge.replica.as_mut().filter(|_| edge.life == line.life) else {
            return Ok(());
        };
        let by = Subscriber {
            id: line.id,
            session: guest.id,
            durable: guest.is_durable,
        };
        let mut ask = |key: &model::ObjectKey, ask| {
            let (kind, policy) = (self.rooms.kind(key), Policy::LastWriterWins);
            let (asks, trace) = (vec![ask], Bytes::new());
            replica.handle_ask(
                by,
                key.clone(),
                kind,
                Version(0),
                Access::FULL,
                policy,
                asks,
                trace,
                now,
            );
        };
        match call {
            Call::Follow(key, since) => {
                ask(&key, ObjectAsk::Use);
                replica.handle_follow(line.id, &key, since);
            }
            Call::Ask(key, what) => ask(&key, what),
            Call::Operate(operation) => {
                replica.handle_operation(by, CallId(operation.number), operation, now);
            }
            // The lock belongs to a client that does nothing else, and ends with its lease.
            Call::Lock(key) => {
                let locker = SubscriberId(u64::MAX);
                let by = Subscriber {
                    id: locker,
                    durable: false,
                    ..by
                };
                let (kind, asks, trace) =
                    (self.rooms.kind(&key), vec![ObjectAsk::Use], Bytes::new());
                let policy = Policy::Optimistic;
                replica.handle_ask(
                    by,
                    key.clone(),
                    kind,
                    Version(0),
                    Access::FULL,
                    policy,
                    asks,
                    trace,
                    now,
                );
                replica.handle_lock(by, key, Access::FULL, 150, CallId(0), Bytes::new(), now);
            }
            Call::Close => replica.handle_left(line.id, now),
        }
        self.drain_edge(line.edge)
    }

    /// Passes what an edge's pacer has released to the guests.
    pub(super) fn drain_pacer(&mut self, place: usize) -> Outcome {
        while let Some(paced) = self.edges[place].pacer.poll_output() {
            if let Paced::Batch(batch) = &paced {
                self.rooms.counts.batches += u64::from(batch.update.events.len() > 1);
            }
            for (number, guest) in self.guests.iter_mut().enumerate() {
                let Some((_, id)) = guest.connection.filter(|it| it.0 == place) else {
                    continue;
                };
                let (truth, rooms) = (&self.truth, &mut self.rooms);
                let handled = match &paced {
                    Paced::Batch(batch) if batch.to.contains(&id) => {
                        let positions = batch.positions.iter().copied();
                        guest.handle_update(&batch.key, &batch.update, positions, truth, rooms)
                    }
                    Paced::Output(Output::Update {
                        to,
                        key,
                        update,
                        position,
                        ..
                    }) if to.iter().any(|one| one == id) => {
                        guest.handle_update(key, update, std::iter::repeat(*position), truth, rooms)
                    }
                    Paced::Output(Output::Mark { to, key, mark, .. }) if to.contains(&id) => {
                        guest.handle_mark(key, *mark, rooms)
                    }
                    Paced::Output(Output::Operated {
                        subscriber,
                        call,
                        result,
                        ..
                    }) if *subscriber == id => guest.handle_result(call.0, result, rooms),
                    _ => Ok(()),
                };
                handled.map_err(|error| format!("g{number} at e{place}: {error}"))?;
            }
        }
        Ok(())
    }

    /// Checks an entry that was applied for the first time.
    pub(super) fn check_rooms(&mut self, applied: &Applied) -> Outcome {
        for effect in &applied.effects {
            if let Effect::Edge(edge::Effect::Lost { edge }) = effect {
                let place = edge.edge.as_str().trim_start_matches("edge-");
                self.edges[place.parse::<usize>().unwrap()].lost_at = self.now;
            }
        }
        for (key, slot) in self.rooms.handle_applied(applied)? {
            if let Some(guest) = self.guests.iter().find(|it| presence_slot(it.id) == slot)
                && let (Some(since), Some((edge, _))) =
                    (guest.present_since(&key), guest.connection)
                && self.edges[edge].lost_at < since
            {
                return Err(format!(
                    "{slot} leaves {key}, and its guest is present at e{edge}"
                ));
            }
        }
        Ok(())
    }

    /// Checks that the guests wait for nothing, and that the objects are as they should be.
    pub(super) fn check_guests(&self) -> Outcome {
        let mut members = self
            .present()
            .into_iter()
            .filter_map(|it| self.origins[it].member.as_ref());
        let Some(member) = members.next().filter(|_| !self.guests.is_empty()) else {
            return Ok(());
        };
        for key in [&self.rooms.lobby, &self.rooms.stage] {
            let all = member.ledger().sync(key, None).map(|sync| sync.slots);
            let all = all.into_iter().flatten();
            let slots: Slots = all.map(|(slot, value, _)| (slot, value)).collect();
            for (number, guest) in self.guests.iter().enumerate() {
                let quiet = guest.check_quiet(key, &slots, &self.rooms);
                quiet.map_err(|error| format!("g{number}: {error}"))?;
            }
            let present = slots.iter().filter(|(slot, _)| is_presence_slot(slot));
            let wanted = self.guests.iter();
            let wanted = wanted.filter_map(|it| Some((presence_slot(it.id), it.wanted(key)?)));
            let wanted: std::collections::BTreeMap<_, _> = wanted.collect();
            if !present
                .map(|(slot, value)| (slot.clone(), value))
                .eq(wanted)
            {
                return Err(format!("the presence in {key} is wrong: {slots:?}"));
            }
            if *key == self.rooms.stage {
                self.check_counts(&slots)?;
            }
        }
        Ok(())
    }

    #[expect(
        clippy::cast_sign_loss,
        reason = "counters start at 0, and only increase"
    )]
    fn check_counts(&self, slots: &Slots) -> Outcome {
        let votes = ["yes", "no"].map(|it| decode(slots.get(&crate::rooms::slot(it))?).as_f64());
        let votes = votes.into_iter().flatten().sum::<f64>() as usize;
        let asked =
            std::collections::BTreeSet::from_iter(self.guests.iter().flat_map(|it| &it.voters));
        let (sure, most) = (self.rooms.voters.len(), asked.len());
        if !(sure..=most).contains(&votes) {
            return Err(format!(
                "the poll has {votes} votes of {sure} to {most} voters"
            ));
        }
        for guest in &self.guests {
            let (counter, list) = (guest.counter(), guest.list());
            let same = self.guests.iter().filter(|it| it.counter() == counter);
            let (sure, unsure) = same.fold((0, 0), |sum, it| {
                (sum.0 + it.increments.0, sum.1 + it.increments.1)
            });
            let count = slots.get(&counter).and_then(|it| decode(it).as_f64());
            if !(sure..=sure + unsure).contains(&(count.unwrap_or(0.0) as u64)) {
                return Err(format!(
                    "{counter} is {count:?} after {sure} increments and {unsure} undecided ones"
                ));
            }
            let length = slots.get(&list).map_or(0, |it| items(it).len() as u64);
            let ((sure, unsure), max) = (guest.appends, u64::from(LIST_MAX));
            if !(sure.min(max)..=(sure + unsure).min(max)).contains(&length) {
                return Err(format!(
                    "{list} has {length} items after {sure} appends and {unsure} undecided ones"
                ));
            }
        }
        Ok(())
    }
}
