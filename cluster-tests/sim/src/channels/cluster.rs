//! Three members that advance one step at a time. Messages and syncs happen in order, and time passes only when none is left.

use std::collections::{BTreeMap, VecDeque};
use std::num::NonZeroU64;
use std::time::{Duration, Instant};

use bytes::Bytes;
use consensus::Role;
use ledger::tables::{self, Outcome, Tables, Transaction};
use ledger::{Command, Effect};
use member::{Member, Output, Restored, Setup, State};
use model::{LogIndex, NodeId};

use crate::dice::Dice;
use crate::disk::{Disk, Saved};

pub(super) const ORIGINS: usize = 3;

const TICK: Duration = Duration::from_millis(20);

/// An origin repeats a question that has no answer after this time.
const REPEAT_AFTER: Duration = Duration::from_millis(500);

pub(super) struct Cluster {
    now: Instant,
    dice: Dice,
    members: [Option<Member>; ORIGINS],
    disks: [Disk; ORIGINS],
    events: VecDeque<Event>,
    questions: BTreeMap<u64, Question>,
}

enum Event {
    /// A message, which may come with a snapshot.
    Message(usize, usize, Bytes, Option<Bytes>),
    Sync(usize),
}

struct Question {
    origin: usize,
    /// `None` is a read barrier.
    command: Option<Command>,
    repeat_at: Instant,
    answer: Option<Outcome>,
}

fn id(origin: usize) -> NodeId {
    NodeId(NonZeroU64::MIN.saturating_add(origin as u64))
}

impl Cluster {
    pub(super) fn elected(seed: u64) -> Self {
        let about = |origin| member::about::write(id(origin).0.get(), &format!("o{origin}"), "");
        let founding = Restored::founding((0..ORIGINS).map(|it| (id(it), about(it))));
        let mut cluster = Self {
            now: Instant::now(),
            dice: Dice::new(seed),
            members: [const { None }; ORIGINS],
            disks: std::array::from_fn(|_| Disk::new(founding.clone())),
            events: VecDeque::new(),
            questions: BTreeMap::new(),
        };
        (0..ORIGINS).for_each(|origin| cluster.start(origin));
        cluster.settle();
        cluster
    }

    pub(super) fn start(&mut self, origin: usize) {
        let setup = Setup::new(id(origin), id(origin).0.get(), self.dice.draw());
        let member = Member::new(setup, self.disks[origin].restored(), self.now);
        self.members[origin] = Some(member.unwrap());
        self.drain(origin);
    }

    /// Messages that the origin has sent still arrive.
    pub(super) fn kill(&mut self, origin: usize, loses_writes: bool) {
        self.members[origin] = None;
        self.disks[origin].crash(if loses_writes { 0 } else { usize::MAX });
        self.questions.retain(|_, it| it.origin != origin);
    }

    pub(super) fn leader(&self) -> Option<usize> {
        let leads = |it: &Option<Member>| it.as_ref().is_some_and(|it| it.role().0 == Role::Leader);
        self.members.iter().position(leads)
    }

    pub(super) fn tables(&self, origin: usize) -> Option<&Tables> {
        Some(self.members[origin].as_ref()?.ledger().tables())
    }

    pub(super) fn applied(&self, origin: usize) -> Option<LogIndex> {
        Some(self.members[origin].as_ref()?.ledger().applied())
    }

    /// Proposes the command with a new number, or asks for a read barrier. Returns the number.
    pub(super) fn ask(
        &mut self,
        origin: usize,
        command: impl FnOnce(u64) -> Option<Command>,
    ) -> u64 {
        let number = self.dice.draw() >> 2;
        let question = Question {
            origin,
            command: command(number),
            repeat_at: self.now,
            answer: None,
        };
        self.questions.insert(number, question);
        self.repeat();
        number
    }

    pub(super) fn answer(&self, number: u64) -> Option<Outcome> {
        self.questions.get(&number)?.answer
    }

    pub(super) fn commit(&mut self, origin: usize, transaction: &Transaction) {
        self.ask(origin, |it| {
            Some(Command::Transaction(transaction.clone().numbered(it)))
        });
        self.settle();
    }

    /// Runs until all members have applied the leader's whole log.
    pub(super) fn settle(&mut self) {
        let is_settled = |this: &Self| {
            let leader = this.leader().and_then(|it| this.members[it].as_ref());
            let last = leader.map(|it| it.status().log.last);
            last.is_some() && (0..ORIGINS).all(|it| this.applied(it) == last)
        };
        let until = self.now + Duration::from_secs(60);
        while !(self.events.is_empty() && is_settled(self)) {
            assert!(self.now < until, "the members do not agree");
            self.step();
        }
    }

    pub(super) fn step(&mut self) {
        let now = self.now;
        match self.events.pop_front() {
            Some(Event::Message(from, to, message, state)) => {
                let Some(member) = &mut self.members[to] else {
                    return;
                };
                let handled = match state.and_then(|it| State::decode(&it)) {
                    Some(state) => member.handle_snapshot(id(from), &message, state, now),
                    None => member.handle_peer(id(from), &message, now),
                };
                handled.unwrap();
                self.drain(to);
            }
            Some(Event::Sync(origin)) => {
                self.disks[origin].begin_sync();
                let synced = self.disks[origin].end_sync();
                if let Some((ticket, member)) = synced.zip(self.members[origin].as_mut()) {
                    member.handle_persisted(ticket, now);
                    self.drain(origin);
                }
            }
            None => {
                self.now += TICK;
                for origin in 0..ORIGINS {
                    if let Some(member) = self.members[origin]
                        .as_mut()
                        .filter(|it| it.deadline() <= self.now)
                    {
                        member.handle_timeout(self.now);
                        self.drain(origin);
                    }
                }
                self.repeat();
            }
        }
    }

    fn repeat(&mut self) {
        for (number, question) in &mut self.questions {
            if question.answer.is_none() && question.repeat_at <= self.now {
                question.repeat_at = self.now + REPEAT_AFTER;
                let member = self.members[question.origin].as_mut().unwrap();
                match &question.command {
                    Some(command) => member.handle_proposal(command),
                    None => member.handle_read(*number),
                }
            }
        }
        (0..ORIGINS).for_each(|origin| self.drain(origin));
    }

    fn drain(&mut self, origin: usize) {
        let position = |node: NodeId| node.0.get() as usize - 1;
        while let Some(output) = self.members[origin].as_mut().and_then(Member::poll_output) {
            match output {
                Output::ToPeer { to, message } => {
                    self.events
                        .push_back(Event::Message(origin, position(to), message, None));
                }
                Output::SnapshotToPeer {
                    to, message, state, ..
                } => {
                    let state = Some(state.encode());
                    self.events
                        .push_back(Event::Message(origin, position(to), message, state));
                }
                Output::Persist {
                    ticket,
                    write,
                    state,
                } => {
                    self.disks[origin].write(ticket, write, state.map(|it| Saved::of(&it)));
                    self.events.push_back(Event::Sync(origin));
                }
                Output::SaveSnapshot { state } => self.disks[origin].save(Saved::of(&state)),
                Output::Read(number) => self.note_answer(origin, number, Outcome::Done),
                Output::Applied(applied) => {
                    for effect in &applied.effects {
                        if let Effect::Tables(
                            tables::Effect::Written {
                                number, outcome, ..
                            }
                            | tables::Effect::Transacted {
                                number, outcome, ..
                            },
                        ) = effect
                        {
                            self.note_answer(origin, *number, *outcome);
                        }
                    }
                }
                _ => {}
            }
        }
    }

    fn note_answer(&mut self, origin: usize, number: u64, outcome: Outcome) {
        if let Some(question) = self
            .questions
            .get_mut(&number)
            .filter(|it| it.origin == origin)
        {
            question.answer.get_or_insert(outcome);
        }
    }
}
