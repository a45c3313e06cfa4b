//! A simulated ledger with its edges; the test controls every message.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use model::object::{ObjectAsk, ObjectEvent, ObjectUpdate};
use model::{ObjectKind, SlotName, SlotOp, SlotValue, Version};

use super::super::*;
use crate::multi::history::{Dirty, Expected};

/// The state that all edges share: one object, with requests applied once and in order.
#[derive(Default)]
pub(super) struct Ledger {
    pub(super) version: u32,
    pub(super) slots: BTreeMap<SlotName, (SlotValue, u32)>,
    pub(super) removed: BTreeMap<SlotName, u32>,
    /// The refused slots of each request.
    pub(super) done: BTreeMap<u64, Vec<SlotName>>,
    pub(super) sends: Vec<Bytes>,
    pub(super) log: Vec<Entry>,
    pub(super) policy_last_wins: bool,
}

/// An entry of the log, which every edge delivers in order.
#[derive(Clone)]
pub(super) enum Entry {
    Slots {
        version: u32,
        slots: Vec<(SlotName, Option<SlotValue>)>,
    },
    Send(Bytes),
}

/// One edge with the client's connection to it.
#[derive(Default)]
pub(super) struct Edge {
    /// How much of the ledger's log it has applied.
    pub(super) seen: usize,
    pub(super) subscribed: bool,
    pub(super) next: u64,
    /// Requests that the edge has not read.
    pub(super) asks: VecDeque<(ObjectAsk, Version)>,
    /// Updates that the client has not read.
    pub(super) updates: VecDeque<ObjectUpdate>,
}

pub(super) struct Lab {
    pub(super) machine: Machine,
    pub(super) now: Instant,
    pub(super) ledger: Ledger,
    pub(super) edges: Vec<Edge>,
    pub(super) dials: Vec<usize>,
    pub(super) hung_up: Vec<usize>,
    pub(super) reported: Vec<Notice>,
    pub(super) settled: BTreeMap<Ticket, Settled>,
    /// Resumes that the test answers itself.
    pub(super) resumes: Vec<usize>,
    pub(super) answer_resumes: bool,
    pub(super) tickets: Ticket,
    /// Outputs for edges with operations, which the test answers itself.
    pub(super) of_rooms: Vec<Output>,
}

pub(super) fn object() -> ObjectName {
    ObjectName::new("o").unwrap()
}

pub(super) fn slot(name: &str) -> SlotName {
    SlotName::new(name).unwrap()
}

pub(super) fn value(text: &str) -> SlotValue {
    SlotValue(Bytes::from(text.as_bytes().to_vec()))
}

impl Lab {
    pub(super) fn new(edges: usize) -> Self {
        let now = Instant::now();
        let mut lab = Self {
            machine: Machine::new(edges, Need::All, now),
            now,
            ledger: Ledger::default(),
            edges: (0..edges).map(|_| Edge::default()).collect(),
            dials: Vec::new(),
            hung_up: Vec::new(),
            reported: Vec::new(),
            settled: BTreeMap::new(),
            resumes: Vec::new(),
            answer_resumes: true,
            tickets: 0,
            of_rooms: Vec::new(),
        };
        lab.ledger.version = 1;
        lab.drain();
        lab
    }

    /// All servers are connected and the object is set up.
    pub(super) fn running(edges: usize) -> Self {
        let mut lab = Self::new(edges);
        for edge in 0..edges {
            lab.up(edge);
        }
        lab.machine
            .object(&object(), ObjectKind::Temporary, lab.now);
        lab.drain();
        lab.settle_all();
        lab
    }

    /// One server, which does not continue the numbers of requests.
    pub(super) fn unnumbered() -> Self {
        let mut lab = Self::running(1);
        lab.answer_resumes = false;
        lab.lose(0);
        lab.up(0);
        lab.machine.resumed(0, Err("it cannot".to_owned()), lab.now);
        lab.drain();
        lab.settle_all();
        lab
    }

    pub(super) fn drain(&mut self) {
        while let Some(output) = self.machine.poll_output() {
            match output {
                Output::Dial(server) => self.dials.push(server),
                Output::HangUp(server) => {
                    self.hung_up.push(server);
                    self.edges[server] = Edge::default();
                }
                Output::Ping(_) => {}
                Output::Resume { server, next } => {
                    self.edges[server].next = next;
                    if self.answer_resumes {
                        self.machine.resumed(server, Ok(()), self.now);
                    } else {
                        self.resumes.push(server);
                    }
                }
                Output::Ask {
                    server,
                    ask,
                    version,
                    ..
                } => self.edges[server].asks.push_back((ask, version)),
                output @ (Output::Renew
                | Output::Follow { .. }
                | Output::Operate { .. }
                | Output::Operated(..)) => {
                    self.of_rooms.push(output);
                }
                Output::Notify(reported) => self.reported.push(reported),
                Output::Settle(ticket, settled) => {
                    assert!(
                        self.settled.insert(ticket, settled).is_none(),
                        "{ticket} is settled twice"
                    );
                }
            }
        }
    }

    pub(super) fn up(&mut self, server: usize) {
        self.edges[server] = Edge {
            // A new edge catches up before it serves clients.
            seen: self.ledger.log.len(),
            ..Edge::default()
        };
        self.machine.up(server, self.now);
        self.drain();
    }

    pub(super) fn lose(&mut self, server: usize) {
        self.edges[server] = Edge::default();
        self.machine.down(server, "connection lost", self.now);
        self.drain();
    }

    /// The server requests a reconnect.
    pub(super) fn leave(&mut self, server: usize) {
        self.machine.asked_to_leave(server, self.now);
        self.drain();
    }

    pub(super) fn set(&mut self, name: &str, text: &str) -> Ticket {
        self.tickets += 1;
        self.machine
            .set(&object(), self.change(name, text, self.tickets))
            .unwrap();
        self.drain();
        self.tickets
    }

    /// An empty text removes the slot.
    pub(super) fn change(&self, name: &str, text: &str, ticket: Ticket) -> Dirty {
        Dirty {
            slot: slot(name),
            value: (!text.is_empty()).then(|| value(text)),
            expected: Expected::Any,
            ticket,
            since: self.now,
        }
    }

    pub(super) fn send(&mut self, text: &str) -> Ticket {
        self.tickets += 1;
        let payload = Bytes::from(text.as_bytes().to_vec());
        self.machine
            .send(&object(), payload, self.tickets, self.now)
            .unwrap();
        self.drain();
        self.tickets
    }

    /// A write by another client. An empty text removes the slot.
    pub(super) fn other(&mut self, name: &str, text: &str) {
        self.ledger.version += 1;
        let version = self.ledger.version;
        let new = (!text.is_empty()).then(|| value(text));
        if let Some(new) = new.clone() {
            self.ledger.removed.remove(&slot(name));
            self.ledger.slots.insert(slot(name), (new, version));
        } else {
            self.ledger.slots.remove(&slot(name));
            self.ledger.removed.insert(slot(name), version);
        }
        self.ledger.log.push(Entry::Slots {
            version,
            slots: vec![(slot(name), new)],
        });
    }

    /// A message from another client.
    pub(super) fn other_send(&mut self, text: &str) {
        let payload = Bytes::from(text.as_bytes().to_vec());
        self.ledger.sends.push(payload.clone());
        self.ledger.log.push(Entry::Send(payload));
    }

    /// An edge reads one request of the client.
    pub(super) fn read(&mut self, server: usize) {
        let Some((ask, base)) = self.edges[server].asks.pop_front() else {
            return;
        };
        match ask {
            ObjectAsk::Use => {
                // It answers after it has caught up with the client's version.
                self.catch_up(server);
                let mut events = vec![ObjectEvent::UseSuccess];
                if base.0 == 0 {
                    events.push(ObjectEvent::Clear);
                }
                for (slot, at) in &self.ledger.removed {
                    if *at > base.0 && base.0 > 0 {
                        events.push(ObjectEvent::Remove { slot: slot.clone() });
                    }
                }
                for (slot, (value, at)) in &self.ledger.slots {
                    if *at > base.0 {
                        events.push(ObjectEvent::Change {
                            slot: slot.clone(),
                            value: value.clone(),
                        });
                    }
                }
                self.edges[server].subscribed = true;
                self.push_update(server, events);
            }
            ObjectAsk::Release => {}
            ObjectAsk::Write(ops) => {
                let seq = self.edges[server].next;
                self.edges[server].next += 1;
                self.write(server, seq, base, &ops);
            }
            ObjectAsk::Send(payload) => {
                let seq = self.edges[server].next;
                self.edges[server].next += 1;
                if !self.ledger.done.contains_key(&seq) {
                    self.in_order(seq);
                    self.ledger.sends.push(payload.clone());
                    self.ledger.log.push(Entry::Send(payload));
                }
                // Confirmed when it is applied at this edge, after the message itself.
                self.catch_up(server);
                self.push_update(server, vec![ObjectEvent::Sent { seq }]);
            }
        }
    }

    pub(super) fn in_order(&mut self, seq: u64) {
        let expected = self.ledger.done.len() as u64 + 1;
        assert_eq!(seq, expected, "a number is left out");
        self.ledger.done.insert(seq, Vec::new());
    }

    pub(super) fn write(&mut self, server: usize, seq: u64, base: Version, ops: &[SlotOp]) {
        if let Some(refused) = self.ledger.done.get(&seq).cloned() {
            self.catch_up(server);
            self.answer(server, ops, &refused);
            return;
        }
        self.in_order(seq);
        let mut refused = Vec::new();
        let mut changed = Vec::new();
        for op in ops {
            let (of, wanted) = match op {
                SlotOp::Set { slot, value } => (slot, Some(value)),
                SlotOp::Remove { slot } => (slot, None),
                SlotOp::Clear => continue,
            };
            let now = self.ledger.slots.get(of);
            let at = now
                .map(|(_, at)| *at)
                .or(self.ledger.removed.get(of).copied());
            if at.is_some_and(|at| at > base.0) && !self.ledger.policy_last_wins {
                refused.push(of.clone());
            } else if now.map(|(value, _)| value) != wanted {
                changed.push((of.clone(), wanted.cloned()));
            }
        }
        self.ledger.done.insert(seq, refused.clone());
        if changed.is_empty() {
            self.catch_up(server);
            self.answer(server, ops, &refused);
            return;
        }
        self.ledger.version += 1;
        let version = self.ledger.version;
        for (slot, wanted) in &changed {
            match wanted {
                Some(value) => {
                    self.ledger.removed.remove(slot);
                    self.ledger
                        .slots
                        .insert(slot.clone(), (value.clone(), version));
                }
                None => {
                    self.ledger.slots.remove(slot);
                    self.ledger.removed.insert(slot.clone(), version);
                }
            }
        }
        self.catch_up(server);
        self.ledger.log.push(Entry::Slots {
            version,
            slots: changed,
        });
        self.edges[server].seen += 1;
        self.answer(server, ops, &refused);
    }

    pub(super) fn answer(&mut self, server: usize, ops: &[SlotOp], refused: &[SlotName]) {
        // As edges do, it names what was accepted first.
        let mut ops = ops.to_vec();
        ops.sort_by_key(|op| {
            matches!(op, SlotOp::Set { slot, .. } | SlotOp::Remove { slot } if refused.contains(slot))
        });
        let events = ops
            .iter()
            .filter_map(|op| {
                let (of, set) = match op {
                    SlotOp::Set { slot, .. } => (slot, true),
                    SlotOp::Remove { slot } => (slot, false),
                    SlotOp::Clear => return None,
                };
                let of = of.clone();
                Some(if !refused.contains(&of) {
                    if set {
                        ObjectEvent::Success { slot: of }
                    } else {
                        ObjectEvent::Remove { slot: of }
                    }
                } else if let Some((value, _)) = self.ledger.slots.get(&of) {
                    let value = value.clone();
                    ObjectEvent::Change { slot: of, value }
                } else {
                    ObjectEvent::Remove { slot: of }
                })
            })
            .collect();
        self.push_update(server, events);
    }

    /// An edge applies the rest of the log and updates its subscriber.
    pub(super) fn catch_up(&mut self, server: usize) {
        while self.edges[server].seen < self.ledger.log.len() {
            self.step(server);
        }
    }

    pub(super) fn step(&mut self, server: usize) {
        let Some(entry) = self.ledger.log.get(self.edges[server].seen).cloned() else {
            return;
        };
        self.edges[server].seen += 1;
        if !self.edges[server].subscribed {
            return;
        }
        let (version, events) = match entry {
            Entry::Send(payload) => (0, vec![ObjectEvent::Send(payload)]),
            Entry::Slots { version, slots, .. } => {
                let events = slots.into_iter().map(|(slot, value)| match value {
                    Some(value) => ObjectEvent::Change { slot, value },
                    None => ObjectEvent::Remove { slot },
                });
                (version, events.collect())
            }
        };
        self.edges[server]
            .updates
            .push_back(update(version, events));
    }

    pub(super) fn push_update(&mut self, server: usize, events: Vec<ObjectEvent>) {
        let version = self.ledger.version;
        self.edges[server]
            .updates
            .push_back(update(version, events));
    }

    /// The client reads one update of an edge.
    pub(super) fn deliver(&mut self, server: usize) {
        if let Some(updates) = self.edges[server].updates.pop_front() {
            self.machine.update(server, &updates, &[], self.now);
            self.drain();
        }
    }

    pub(super) fn is_quiet(&self) -> bool {
        self.edges.iter().enumerate().all(|(index, edge)| {
            let up = self.machine.servers[index].is_up();
            !up || (edge.asks.is_empty()
                && edge.updates.is_empty()
                && edge.seen == self.ledger.log.len())
        })
    }

    /// All edges and the client read everything.
    pub(super) fn settle_all(&mut self) {
        while !self.is_quiet() {
            for server in 0..self.edges.len() {
                if self.machine.servers[server].is_up() {
                    self.read(server);
                    self.catch_up(server);
                    self.deliver(server);
                }
            }
        }
    }

    pub(super) fn pass(&mut self, time: Duration) {
        let until = self.now + time;
        while let Some(at) = self.machine.deadline().filter(|at| *at <= until) {
            self.now = at.max(self.now);
            self.machine.handle_timeout(self.now);
            self.drain();
        }
        self.now = until;
    }

    /// The reported changes in short: `success a`, with the version.
    pub(super) fn steps(&self) -> Vec<(u32, String)> {
        let mut all = Vec::new();
        for reported in &self.reported {
            if let Notice::Sync { version, steps, .. } = reported {
                for step in steps {
                    let slot = step.slot.as_ref().map_or("", SlotName::as_str);
                    let text = format!("{:?} {slot}", step.code).to_lowercase();
                    all.push((version.0, text.trim_end().to_owned()));
                }
            }
        }
        all
    }

    pub(super) fn is(&self, steps: &[(u32, &str)]) {
        let expected: Vec<_> = steps.iter().map(|(v, s)| (*v, (*s).to_owned())).collect();
        assert_eq!(self.steps(), expected);
    }

    pub(super) fn judge(&self) {
        let mut version = 0;
        let mut folded: BTreeMap<SlotName, SlotValue> = BTreeMap::new();
        for reported in &self.reported {
            let Notice::Sync {
                version: at, steps, ..
            } = reported
            else {
                continue;
            };
            assert!(at.0 >= version, "the history goes back to {at}");
            version = at.0;
            for step in steps {
                match (&step.slot, &step.value) {
                    (Some(slot), Some(value)) => drop(folded.insert(slot.clone(), value.clone())),
                    (Some(slot), None) => drop(folded.remove(slot)),
                    (None, _) => folded.clear(),
                }
            }
        }
        let truth: BTreeMap<SlotName, SlotValue> = self
            .ledger
            .slots
            .iter()
            .map(|(slot, (value, _))| (slot.clone(), value.clone()))
            .collect();
        assert_eq!(folded, truth, "what was reported is not what there is");
        let reported: Vec<&Bytes> = self
            .reported
            .iter()
            .filter_map(|reported| match reported {
                Notice::Send { payload, .. } => Some(payload),
                Notice::Setup { .. }
                | Notice::Server { .. }
                | Notice::Sync { .. }
                | Notice::Missed { .. }
                | Notice::Stalled { .. }
                | Notice::Status { .. } => None,
            })
            .collect();
        assert_eq!(reported, self.ledger.sends.iter().collect::<Vec<_>>());
    }
}

pub(super) fn update(version: u32, events: Vec<ObjectEvent>) -> ObjectUpdate {
    ObjectUpdate {
        name: object(),
        kind: ObjectKind::Temporary,
        version: Version(version),
        events,
    }
}
