//! Shared objects: what the program writes, and what the primary reports.

use std::collections::BTreeMap;
use std::time::Instant;

use bytes::Bytes;
use model::object::{ObjectAsk, ObjectEvent, ObjectUpdate};
use model::{ObjectKind, ObjectName, SlotName, SlotValue, Version};
use session::client::operations::Refusal;
use session::object::{Position, status};

use super::requests::is_of_nothing;
use super::server::Server;
use super::{Full, Machine, Notice, Output, Settled, Ticket};
use crate::multi::history::{Dirty, Expected, History, Queued};
use crate::multi::limits::{REOPEN_PAUSE, SETTLE_PATIENCE, WAITING_MAX};
use crate::multi::mirror::{Delivery, Folded, Mirror, Receipt};

impl Machine {
    /// The program subscribes to an object.
    pub(in crate::multi) fn object(&mut self, name: &ObjectName, kind: ObjectKind, now: Instant) {
        if let Some(history) = self.objects.get_mut(name) {
            history.users += 1;
            if history.users == 1 {
                history.begun = false;
                self.follow(name, None, now);
            }
            return;
        }
        self.objects.insert(name.clone(), History::new(kind));
        for server in 0..self.servers.len() {
            if self.servers.get(server).is_some_and(Server::is_up) {
                self.subscribe(server, name);
            }
        }
    }

    /// The program undoes one [`Self::object`].
    pub(in crate::multi) fn close_object(&mut self, name: &ObjectName, now: Instant) {
        if let Some(history) = self.objects.get_mut(name) {
            history.users = history.users.saturating_sub(1);
            if history.users == 0 {
                self.operations.leave(name, now);
            }
        }
        self.flush(now);
    }

    /// Releases closed objects once their requests are answered: an edge answers no request after the release.
    fn release_closed(&mut self) {
        let (requests, operations) = (&self.requests, &self.operations);
        let closed = self.objects.extract_if(.., |name, history| {
            history.users == 0
                && history.waiting() == 0
                && !requests.is_open_for(name)
                && operations.pending().all(|it| it.object != *name)
                && operations.present_in().all(|it| it != name)
        });
        for (object, history) in closed {
            self.last.remove(&object);
            for (server, this) in self.servers.iter_mut().enumerate() {
                this.refreshes.remove(&object);
                if this.mirrors.remove(&object).is_some() {
                    self.output.push_back(Output::Ask {
                        server,
                        object: object.clone(),
                        kind: history.kind,
                        version: history.version,
                        ask: ObjectAsk::Release,
                    });
                }
            }
        }
    }

    pub(super) fn reopen_deadline(&self) -> Option<Instant> {
        let mirrors = self.servers.iter().flat_map(|it| it.mirrors.values());
        mirrors.filter_map(|it| it.reopen_at).min()
    }

    /// Subscribes again where an edge could not open an object, as happens while the origins have no majority.
    pub(super) fn reopen_failed(&mut self, now: Instant) {
        let mut due = Vec::new();
        for (server, this) in self.servers.iter().enumerate() {
            let mirrors = this.mirrors.iter();
            let failed = mirrors.filter(|(_, it)| it.reopen_at.is_some_and(|at| at <= now));
            due.extend(failed.map(|(object, _)| (server, object.clone())));
        }
        for (server, object) in due {
            self.subscribe(server, &object);
        }
    }

    /// How many objects are set up.
    pub(in crate::multi) fn objects(&self) -> usize {
        self.objects.len()
    }

    pub(in crate::multi) fn kind(&self, name: &ObjectName) -> Option<ObjectKind> {
        self.objects.get(name).map(|it| it.kind)
    }

    /// Whether the object is set up.
    pub(in crate::multi) fn has_object(&self, name: &ObjectName) -> bool {
        self.objects.get(name).is_some_and(|it| it.users > 0)
    }

    /// The program sets or removes a slot.
    pub(in crate::multi) fn set(&mut self, object: &ObjectName, change: Dirty) -> Result<(), Full> {
        let now = change.since;
        let waiting = self.waiting();
        let Some(history) = self.objects.get_mut(object) else {
            return Err(Full);
        };
        let replaces = history.dirty.iter().rfind(|d| d.slot == change.slot);
        let replaces = replaces
            .is_some_and(|d| d.expected == Expected::Any && change.expected == Expected::Any);
        if waiting >= WAITING_MAX && !replaces {
            return Err(Full);
        }
        if let Some(before) = history.want(change) {
            self.output
                .push_back(Output::Settle(before, Settled::Replaced));
        }
        self.flush(now);
        Ok(())
    }

    /// The program sends a message to all subscribers.
    pub(in crate::multi) fn send(
        &mut self,
        object: &ObjectName,
        payload: Bytes,
        ticket: Ticket,
        now: Instant,
    ) -> Result<(), Full> {
        let waiting = self.waiting();
        let Some(history) = self.objects.get_mut(object) else {
            return Err(Full);
        };
        if waiting >= WAITING_MAX {
            return Err(Full);
        }
        history.queue.push_back(Queued {
            payload,
            ticket,
            since: now,
        });
        self.flush(now);
        Ok(())
    }

    /// The slot's value as the program sees it: its own latest value, or the reported one.
    pub(in crate::multi) fn value(
        &self,
        object: &ObjectName,
        slot: &SlotName,
    ) -> Option<SlotValue> {
        let history = self.objects.get(object)?;
        if let Some(dirty) = history.dirty.iter().rfind(|d| d.slot == *slot) {
            return dirty.value.clone();
        }
        match self.requests.wanted(object, slot) {
            Some(wanted) => wanted,
            None => history.reported.get(slot).cloned(),
        }
    }

    /// All slots as they were reported.
    pub(in crate::multi) fn reported(
        &self,
        object: &ObjectName,
    ) -> Option<(Version, &BTreeMap<SlotName, SlotValue>)> {
        let history = self.objects.get(object)?;
        Some((history.version, &history.reported))
    }

    /// When the primary accepted the subscription to an object.
    pub(in crate::multi) fn subscribed_since(&self, object: &ObjectName) -> Option<Instant> {
        self.servers.get(self.primary?)?.mirrors.get(object)?.since
    }

    /// A server sent an update of an object, with the positions of its messages if it names them.
    pub(in crate::multi) fn update(
        &mut self,
        server: usize,
        update: &ObjectUpdate,
        positions: &[Position],
        now: Instant,
    ) {
        if self.redial_if_refused(server, update, now) {
            return;
        }
        let is_primary = self.primary == Some(server);
        let own = if is_primary {
            self.requests.open_write(&update.name)
        } else {
            &[]
        };
        let Some(mirror) = self
            .servers
            .get_mut(server)
            .and_then(|s| s.mirrors.get_mut(&update.name))
        else {
            return;
        };
        let mut folded = mirror.fold(update, positions, own);
        if is_primary && mirror.live {
            let has = |slot: &_| mirror.slots.contains_key(slot);
            self.operations.handle_slots(&update.name, has, now);
        }
        mirror.since = mirror.since.or(mirror.live.then_some(now));
        let reopen_at = mirror.reopen_at.unwrap_or(now + REOPEN_PAUSE);
        mirror.reopen_at = (mirror.has_failed && !mirror.live).then_some(reopen_at);
        for event in &update.events {
            if let ObjectEvent::Status(status) = event
                && !is_of_nothing(update)
            {
                let reported = Notice::Status {
                    object: update.name.clone(),
                    server,
                    status: *status,
                };
                self.notify(reported);
            }
        }
        self.keep_gapless(server, &update.name, &mut folded);
        if is_primary {
            self.follow(&update.name, Some((update, &folded)), now);
            for receipt in &folded.receipts {
                self.sent(&update.name, *receipt);
            }
            self.subscribe_again(server, &update.name);
            self.report_stall(&update.name);
            self.fill_gap(server, &update.name);
            self.flush(now);
        } else if let Some(history) = self.objects.get_mut(&update.name) {
            let sends = folded.sends.iter();
            let news = sends.flat_map(|it| history.messages.handle_standby(it));
            for payload in news.collect::<Vec<_>>() {
                self.notify_send(&update.name, payload);
            }
        }
    }

    /// The primary has failed to open an object that another server had. The second attempt names the version, so an edge waits
    /// for the majority of the origins.
    fn subscribe_again(&mut self, server: usize, object: &ObjectName) {
        let mirror = self.servers.get(server).and_then(|s| s.mirrors.get(object));
        let has_failed = mirror.is_some_and(|it| it.has_failed && it.version == Version(0));
        if has_failed
            && self
                .last
                .get(object)
                .is_some_and(|it| it.version > Version(0))
        {
            self.subscribe(server, object);
        }
    }

    pub(super) fn subscribe(&mut self, server: usize, object: &ObjectName) {
        let Some(history) = self.objects.get_mut(object) else {
            return;
        };
        // The answer may repeat all slots. As after a switch, the program gets only the differences.
        history.behind |= self.primary == Some(server);
        let known = self
            .primary
            .and_then(|primary| self.servers.get(primary)?.mirrors.get(object))
            .filter(|mirror| mirror.live)
            .or_else(|| self.last.get(object));
        let mut mirror = known.map(Mirror::handed_on).unwrap_or_default();
        mirror.passed = history.messages.count();
        mirror.follows = self.servers.get(server).is_some_and(|it| it.has_rooms);
        mirror.from = history.messages.last();
        let (kind, version) = (history.kind, mirror.version);
        self.output.push_back(match mirror.follows {
            true => Output::Follow {
                server,
                object: object.clone(),
                kind,
                version,
                after: mirror.from,
            },
            false => Output::Ask {
                server,
                object: object.clone(),
                kind,
                version,
                ask: ObjectAsk::Use,
            },
        });
        if let Some(this) = self.servers.get_mut(server) {
            this.mirrors.insert(object.clone(), mirror);
        }
    }

    pub(super) fn switch(&mut self, server: usize, object: &ObjectName, now: Instant) {
        self.report_gap(server, object);
        let Some(mirror) = self.servers.get(server).and_then(|s| s.mirrors.get(object)) else {
            return;
        };
        let Some(history) = self.objects.get_mut(object) else {
            return;
        };
        for payload in history.switch(mirror) {
            self.notify_send(object, payload);
        }
        self.follow(object, None, now);
        self.subscribe_again(server, object);
        self.report_stall(object);
        self.fill_gap(server, object);
    }

    /// Reports the differences between the primary's copy and what was reported.
    pub(super) fn follow(
        &mut self,
        object: &ObjectName,
        update: Option<(&ObjectUpdate, &Folded)>,
        now: Instant,
    ) {
        let Some(mirror) = self
            .primary
            .and_then(|primary| self.servers.get(primary)?.mirrors.get(object))
        else {
            return;
        };
        let Some(history) = self.objects.get_mut(object) else {
            return;
        };
        let (verdicts, settled) = match update {
            Some((update, folded)) => self.requests.answer(update, folded, now),
            None => self.requests.judge(object, mirror, now),
        };
        let open = self.requests.open_slots(object);
        let named = update.map(|(_, folded)| folded.named.as_slice());
        let cleared = update.is_some_and(|(_, folded)| folded.cleared);
        let steps = history.follow(mirror, named, cleared, verdicts, &open);
        let mut sends = Vec::new();
        for delivery in update.iter().flat_map(|(_, folded)| &folded.sends) {
            sends.extend(history.messages.handle_primary(delivery));
        }
        if let Some(steps) = steps {
            let version = history.version;
            self.notify(Notice::Sync {
                object: object.clone(),
                version,
                steps,
            });
        }
        for payload in sends {
            self.notify_send(object, payload);
        }
        for (ticket, settled) in settled {
            self.output.push_back(Output::Settle(ticket, settled));
        }
    }

    /// The primary confirms that our message was delivered.
    fn sent(&mut self, object: &ObjectName, receipt: Receipt) {
        let Receipt {
            seq,
            position,
            follows,
        } = receipt;
        // If the primary has skipped the message, another server may have it.
        let history = self.objects.get_mut(object).zip(position);
        let skipped = history.map(|(history, position)| history.messages.pass(position));
        for payload in skipped.unwrap_or_default() {
            self.notify_send(object, payload);
        }
        let (ticket, unheard) = self.requests.sent(seq);
        if let Some(payload) = unheard.filter(|_| !follows) {
            if let Some(history) = self.objects.get_mut(object) {
                let payload = payload.clone();
                history.messages.record(&Delivery { payload, position });
            }
            self.notify(Notice::Send {
                object: object.clone(),
                payload,
            });
        }
        self.settle_send(object, ticket);
    }

    pub(super) fn settle_send(&mut self, object: &ObjectName, ticket: Option<Ticket>) {
        if let Some(ticket) = ticket {
            let version = self.objects.get(object).map(|history| history.version);
            let settled = Settled::Success(version.unwrap_or_default());
            self.output.push_back(Output::Settle(ticket, settled));
        }
    }

    pub(super) fn notify_send(&mut self, object: &ObjectName, payload: Bytes) {
        let ticket = self.requests.echoed(object, &payload);
        self.settle_send(object, ticket);
        self.notify(Notice::Send {
            object: object.clone(),
            payload,
        });
    }

    /// Sends queued changes and messages, as far as the primary accepts them.
    pub(super) fn flush(&mut self, now: Instant) {
        self.request_waiting(now);
        self.release_closed();
    }

    fn request_waiting(&mut self, now: Instant) {
        let Some(server) = self.resumed_primary() else {
            return;
        };
        let mirrors = self.servers.get(server).map(|it| &it.mirrors);
        for (object, history) in &mut self.objects {
            if let Some(refusal) = mirrors.and_then(|it| it.get(object)?.refusal) {
                let settle = |ticket| Output::Settle(ticket, Settled::Refused(refusal));
                self.output.extend(history.take_waiting().map(settle));
                let why = "the server has refused the object";
                (self.operations).refuse(Some(object), &Refusal::new(status::code(refusal), why));
            }
            if history.behind {
                continue;
            }
            // The edge does not keep the order between operations and writes.
            let is_held = |dirty: &Dirty| {
                self.operations.pending().any(|it| {
                    it.object == *object
                        && it.operation.slot() == Some(&dirty.slot)
                        && it.tickets.first() < Some(&dirty.ticket)
                })
            };
            let (requests, settled) = self.requests.take(object, history, is_held, now);
            self.output
                .extend(requests.iter().map(|it| it.output(server)));
            let settled = settled.into_iter();
            self.output
                .extend(settled.map(|(ticket, how)| Output::Settle(ticket, how)));
        }
        self.request_operations(server, now);
    }

    fn waiting(&self) -> usize {
        self.objects.values().map(History::waiting).sum()
    }

    pub(super) fn expire_waiting(&mut self, now: Instant) {
        let late = |since: &Instant| *since + SETTLE_PATIENCE <= now;
        let mut over = Vec::new();
        for history in self.objects.values_mut() {
            history.dirty.retain(|d| {
                let late = late(&d.since);
                over.extend(late.then_some(d.ticket));
                !late
            });
            history.queue.retain(|q| {
                let late = late(&q.since);
                over.extend(late.then_some(q.ticket));
                !late
            });
        }
        for ticket in over {
            self.output
                .push_back(Output::Settle(ticket, Settled::Unreachable));
        }
    }
}
