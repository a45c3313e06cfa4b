//! Origins compete for the leases of application instances. A holder answers calls, and writes to a shared object.

use std::time::{Duration, Instant};

use bytes::Bytes;
use ledger::lease::{self, Fence, Holder, Observer, Standing, TERM};
use ledger::{Answer, Command, Effect, Proposal, Request, edge, object};
use model::{AppInstance, EdgeId, EdgeLife, Epoch, ObjectKey, ObjectName, SessionId, VhostName};

use super::Durable;
use super::log::{Fault, Log, ORIGINS};
use crate::dice::Dice;

const TICK: Duration = Duration::from_millis(50);

const NAMES: [&str; 2] = ["app chat/a", "app chat/b"];

struct Node {
    holder: Holder,
    observer: Observer,
    wants: [bool; NAMES.len()],
    /// The number and the sequence number of its newest request.
    asked: (u64, u64),
    zero: Instant,
    /// The speed of its clock, in thousandths.
    rate: u32,
}

struct LeaseSimulation {
    dice: Dice,
    now: Duration,
    log: Log,
    nodes: Vec<Node>,
    /// Proposals on their way, and when they arrive.
    proposals: Vec<(Duration, Command)>,
    numbers: u64,
    /// The node that used each lease last, and its epoch.
    users: [Option<(usize, Epoch)>; NAMES.len()],
    trace: bool,
}

pub(super) fn run(
    mut dice: Dice,
    trouble: Duration,
    trace: bool,
    counts: &mut Durable,
) -> Result<(), String> {
    let base = Instant::now();
    let nodes = (0..ORIGINS).map(|number| Node::new(number, base, &mut dice));
    let mut world = LeaseSimulation {
        nodes: nodes.collect(),
        dice,
        now: Duration::ZERO,
        log: Log::default(),
        proposals: Vec::new(),
        numbers: 0,
        users: [None; NAMES.len()],
        trace,
    };
    let register = world.proposal(edge::Request::Register.into());
    world.log.commit(&register);
    let played = world.play(trouble, counts);
    played.map_err(|error| format!("{:?}: {error}", world.now))
}

impl Node {
    fn new(number: usize, base: Instant, dice: &mut Dice) -> Self {
        Self {
            holder: Holder::new(dice.draw(), format!("origin-{number}")),
            observer: Observer::default(),
            wants: [false; NAMES.len()],
            asked: (0, 0),
            zero: base + dice.between(Duration::ZERO, Duration::from_secs(3_600)),
            rate: 960 + dice.below(81) as u32,
        }
    }

    fn clock(&self, now: Duration) -> Instant {
        self.zero + now * self.rate / 1_000
    }

    /// The epoch under which it may use a lease now.
    fn usable(&self, name: &str, now: Duration) -> Option<Epoch> {
        match self.holder.standing(name) {
            Standing::Held { epoch, until } if self.clock(now) < until => Some(epoch),
            _ => None,
        }
    }
}

impl LeaseSimulation {
    fn play(&mut self, trouble: Duration, counts: &mut Durable) -> Result<(), String> {
        while self.now < trouble {
            self.disturb();
            self.tick(true, counts)?;
        }
        self.log.faults = Default::default();
        while self.now < trouble + 4 * TERM {
            self.tick(false, counts)?;
        }
        for (index, name) in NAMES.into_iter().enumerate() {
            let is_wanted = self.nodes.iter().any(|node| node.wants[index]);
            let mut nodes = self.nodes.iter();
            if is_wanted != nodes.any(|node| node.usable(name, self.now).is_some()) {
                return Err(format!("nobody gets the lease {name}"));
            }
        }
        Ok(())
    }

    fn disturb(&mut self) {
        let origin = self.dice.below(ORIGINS);
        if self.dice.in_thousand(25) {
            let is_well = self.log.faults[origin] == Fault::None;
            let fault = if is_well {
                Fault::draw(&mut self.dice)
            } else {
                Fault::None
            };
            self.note(format_args!("origin-{origin}: {fault:?}"));
            self.log.faults[origin] = fault;
        } else if self.dice.in_thousand(3) {
            self.note(format_args!("origin-{origin} is killed and starts again"));
            self.nodes[origin] = Node::new(origin, self.nodes[origin].zero, &mut self.dice);
        }
        let (node, index) = (&mut self.nodes[origin], self.dice.below(NAMES.len()));
        let chance = if node.wants[index] { 20 } else { 200 };
        if self.log.faults[origin] != Fault::Paused && self.dice.in_thousand(chance) {
            let now = node.clock(self.now);
            node.wants[index] ^= true;
            match node.wants[index] {
                true => node.holder.acquire(NAMES[index], now),
                false => node.holder.release(NAMES[index], now),
            }
        }
    }

    fn tick(&mut self, is_troubled: bool, counts: &mut Durable) -> Result<(), String> {
        self.now += TICK;
        let now = self.now;
        let arrived: Vec<_> = self
            .proposals
            .extract_if(.., |(at, _)| *at <= now)
            .collect();
        for (_, command) in arrived {
            self.commit(&command, counts)?;
        }
        for origin in 0..ORIGINS {
            if self.log.faults[origin] != Fault::Paused {
                self.step(origin, is_troubled);
            }
        }
        for (index, name) in NAMES.into_iter().enumerate() {
            // A paused node counts, too: it would go on if it woke now.
            let users = self.nodes.iter().enumerate();
            let users = users.filter_map(|(origin, node)| Some((origin, node.usable(name, now)?)));
            match users.collect::<Vec<_>>()[..] {
                [] => {}
                [(origin, epoch)] => {
                    let before = self.users[index].replace((origin, epoch));
                    counts.takeovers += u64::from(before.is_some_and(|it| it.0 != origin));
                    if is_troubled && self.dice.in_thousand(100) {
                        self.write(origin, name, epoch);
                    }
                }
                ref several => {
                    return Err(format!("several nodes use the lease {name}: {several:?}"));
                }
            }
        }
        Ok(())
    }

    fn step(&mut self, origin: usize, is_troubled: bool) {
        let node = &mut self.nodes[origin];
        let now = node.clock(self.now);
        while let Some(applied) = self.log.apply_next(origin) {
            for effect in applied.effects {
                if let Effect::Lease(lease::Effect::Kept { number, reply }) = effect
                    && let Some(reply) = reply.filter(|_| number == node.asked.0)
                {
                    node.holder.handle_reply(node.asked.1, reply, now);
                }
            }
        }
        let leases = self.log.ledgers[origin].leases();
        node.observer.handle_leases(leases, now);
        if let Some(keep) = node.holder.poll_request(now) {
            self.numbers += 1;
            node.asked = (self.numbers, keep.seq);
            let command = Command::Lease(node.observer.entry(self.numbers, keep, leases, now));
            if is_troubled && self.dice.in_thousand(50) {
                self.propose(origin, command.clone(), true);
            }
            self.propose(origin, command, is_troubled);
        }
    }

    fn write(&mut self, origin: usize, name: &str, epoch: Epoch) {
        let key = ObjectKey {
            at: AppInstance::at_path(VhostName::default_vhost(), "chat").unwrap(),
            name: ObjectName::new("count").unwrap(),
        };
        let name = name.to_owned();
        let command = self.proposal(Request::Fenced {
            fence: Fence { name, epoch },
            request: object::Request::Unlock { key },
        });
        self.propose(origin, command, true);
    }

    fn proposal(&mut self, request: Request) -> Command {
        self.numbers += 1;
        Command::Propose(Proposal {
            session: SessionId(self.numbers.into()),
            seq: 1,
            edge: EdgeLife {
                edge: EdgeId::new("apps").unwrap(),
                incarnation: 1,
            },
            durable: true,
            trace: Bytes::new(),
            request,
        })
    }

    fn propose(&mut self, origin: usize, command: Command, may_be_late: bool) {
        let longest = match may_be_late && self.dice.in_thousand(100) {
            true => 2 * TERM,
            false => 2 * TICK,
        };
        if self.log.faults[origin].is_heard() {
            let at = self.now + self.dice.between(Duration::ZERO, longest);
            self.proposals.push((at, command));
        }
    }

    fn commit(&mut self, command: &Command, counts: &mut Durable) -> Result<(), String> {
        let applied = self.log.commit(command);
        self.note(format_args!("{command:?}: {:?}", applied.effects));
        let Command::Propose(Proposal {
            request: Request::Fenced { fence, .. },
            ..
        }) = command
        else {
            return Ok(());
        };
        let index = NAMES.iter().position(|name| *name == fence.name).unwrap();
        let Some(Effect::Answer { answer, .. }) = applied.effects.first() else {
            return Err("a request has no answer".to_owned());
        };
        counts.fenced += u64::from(*answer == Answer::Nothing);
        match self.users[index] {
            Some((_, epoch)) if epoch > fence.epoch && *answer != Answer::Nothing => Err(format!(
                "a request under {fence:?} is applied in epoch {}",
                epoch.0
            )),
            _ => Ok(()),
        }
    }

    fn note(&self, what: std::fmt::Arguments<'_>) {
        if self.trace {
            println!("{:>10?} {what}", self.now);
        }
    }
}
