//! Workers run the jobs that a scheduler offers them. Each worker shares the faults of one origin.
//!
//! The lead moves at any time, and plans of the former leader may still arrive. Two of the workers have an exchange
//! with a group, which some leaders do not schedule. Some runs are repeated with a flood of invented names for a pull on demand.
//!
//! A WebRTC viewer at the first node needs both conversions of a stream, and each worker has one transcode slot.
//!
//! Each job is a real [`Runner`], and its attempt is one connection. These rules hold at every tick:
//!
//! * Only the holder of a lease opens a connection, and it closes the connection before it gives the lease back.
//! * A former holder that has learned of its successor has no connection. A job may run twice until then.
//! * A worker closes no connection without a successor.
//! * The source of a failed trial is not asked again during the trial's pause.

mod worker;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use jobs::conversion::Conversion;
use jobs::limits::{REPORT_EVERY, REST_AFTER_ANSWER, TRIALS_PER_ADDRESS};
use jobs::via::Via;
use jobs::wire::{JobId, Plan, Report, Role};
use jobs::{Definition, Kind, Rule, Scheduler};
use ledger::lease::{self, Holder, Observer};
use ledger::{Command, Effect};
use model::{LogIndex, StreamKey, VhostName};

use self::worker::{Job, Outcome};
use super::Durable;
use super::log::{Fault, Log, ORIGINS};
use crate::dice::Dice;

const TICK: Duration = Duration::from_millis(100);

/// Longer than a takeover. The jobs get this time after the last back-off.
const CALM: Duration = Duration::from_secs(8);

/// The calm is never shorter, because a back-off may begin just after the last fault.
const CALM_MIN: Duration = Duration::from_secs(12);

const STREAMS: [&str; 2] = ["live/a", "live/b"];

/// A stream on demand that exists, and the beginning of the names that do not.
const REAL: &str = "cams/real";
const INVENTED: &str = "cams/invented";

/// How many nodes have the exchange in their configuration.
const EXCHANGERS: usize = 2;

struct Node {
    /// The exchange, if it is configured here.
    exchange: Option<Rule>,
    holder: Holder,
    observer: Observer,
    /// The number and the sequence number of its newest request.
    asked: (u64, u64),
    zero: Instant,
    /// The speed of its clock, in thousandths.
    rate: u32,
    is_draining: bool,
    reported: Duration,
    jobs: BTreeMap<JobId, Job>,
    scheduler: Scheduler,
}

enum Message {
    Proposal(Command),
    Report(usize, Report),
    Plan(usize, Plan),
    Heard(usize),
    Superseded(usize, Vec<(JobId, u64)>),
}

struct JobSimulation {
    dice: Dice,
    now: Duration,
    log: Log,
    nodes: Vec<Node>,
    rules: BTreeMap<String, Rule>,
    published: BTreeSet<String>,
    /// The streams that viewers ask for at the first node, each with its viewer.
    demand: BTreeMap<String, Vec<IpAddr>>,
    leader: usize,
    /// What is on its way, and when it arrives.
    messages: Vec<(Duration, Message)>,
    numbers: u64,
    /// Who last opened a connection under each lease.
    workers: BTreeMap<String, usize>,
    trace: bool,
}

pub(super) fn run(
    dice: Dice,
    trouble: Duration,
    trace: bool,
    counts: &mut Durable,
) -> Result<(), String> {
    let mut second = dice.clone();
    run_once(dice, false, trouble, trace, counts)?;
    match second.split().in_thousand(100) {
        true => run_once(second.split(), true, trouble, trace, counts),
        false => Ok(()),
    }
}

fn run_once(
    mut dice: Dice,
    is_flooded: bool,
    trouble: Duration,
    trace: bool,
    counts: &mut Durable,
) -> Result<(), String> {
    let rules = [
        (Kind::Push, "live/*", "rtmp://each.example/live/{name}"),
        (Kind::Push, "live/*", "rtmp://one.example/live/key"),
        (Kind::Pull, "cameras/a", "rtmp://camera.example/live/a"),
        (Kind::Pull, "cams/*", "rtmp://recorder.example/live/{name}"),
    ];
    let rules = rules.map(|(kind, streams, url)| {
        let (streams, urls) = (streams.to_owned(), vec![url.into()]);
        let rule = Rule::new(Definition {
            kind,
            on_demand: streams == "cams/*",
            streams,
            urls,
            ..Definition::default()
        })
        .unwrap();
        (rule.about.name.clone(), rule)
    });
    let invented = (0..5 * TRIALS_PER_ADDRESS).map(|it| (format!("{INVENTED}{it}"), 1));
    let demand = invented
        .chain([(REAL.to_owned(), 2)])
        .filter(|_| is_flooded);
    let demand = demand.map(|(path, host)| (path, vec![IpAddr::from([192, 0, 2, host])]));
    let base = Instant::now();
    let mut world = JobSimulation {
        nodes: (0..ORIGINS)
            .map(|number| Node::new(number, base, &mut dice))
            .collect(),
        dice,
        now: Duration::ZERO,
        log: Log::default(),
        rules: rules.into(),
        published: STREAMS.map(str::to_owned).into(),
        demand: demand.collect(),
        leader: 0,
        messages: Vec::new(),
        numbers: 0,
        workers: BTreeMap::new(),
        trace,
    };
    world
        .play(trouble, counts)
        .map_err(|error| format!("{:?}: {error}", world.now))
}

impl Node {
    fn new(number: usize, base: Instant, dice: &mut Dice) -> Self {
        let stream = StreamKey::at_path(VhostName::default_vhost(), STREAMS[0]).unwrap();
        let exchange = Rule::exchange(&stream, "hall", "into-group", "a");
        Self {
            exchange: (number < EXCHANGERS).then_some(exchange),
            holder: Holder::new(dice.draw(), format!("edge-{number}")),
            observer: Observer::default(),
            asked: (0, 0),
            zero: base + dice.between(Duration::ZERO, Duration::from_secs(3_600)),
            rate: 960 + dice.below(81) as u32,
            is_draining: false,
            reported: Duration::ZERO,
            jobs: BTreeMap::new(),
            scheduler: Scheduler::default(),
        }
    }

    fn clock(&self, now: Duration) -> Instant {
        self.zero + now * self.rate / 1_000
    }

    /// The part of its report that concerns exchanges.
    fn report(&self) -> Report {
        let exchanges = self.exchange.iter().map(|it| &it.about);
        let exchanges = exchanges.map(|it| (it.name.clone(), it.streams.as_str().to_owned()));
        Report {
            is_draining: self.is_draining,
            exchanges: exchanges.collect(),
            ..Report::default()
        }
    }

    fn follow(&mut self, mut plan: Plan, rules: &BTreeMap<String, Rule>, seed: u64, now: Instant) {
        if plan.keeps_jobs {
            return;
        }
        let is_kept = |id: &JobId| {
            let (job, rule) = (self.jobs.get(id), rules.get(&id.rule));
            job.zip(rule)
                .is_some_and(|(job, rule)| job.status().outlasts_drain(rule.about.kind))
        };
        plan.offers
            .retain(|it| !self.is_draining || is_kept(&it.id));
        let is_over = |id: &JobId, _: &mut Job| plan.offers.iter().all(|it| it.id != *id);
        for (_, job) in self.jobs.extract_if(.., is_over) {
            job.end(&mut self.holder, now);
        }
        for offer in plan.offers {
            if let Some(job) = self.jobs.get_mut(&offer.id) {
                job.handle_offer(&offer);
                continue;
            }
            let conversion = jobs::conversion::rule(&offer.id.rule);
            let mut known = rules.values().chain(&self.exchange).chain(&conversion);
            let rule = known.find(|it| it.about.name == offer.id.rule).unwrap();
            let id = offer.id.clone();
            self.jobs.insert(id, Job::new(rule, offer, seed, now));
        }
    }

    /// The rest of the longest back-off among the jobs for real streams.
    fn back_off(&self, now: Duration) -> Duration {
        let jobs = self
            .jobs
            .iter()
            .filter(|it| !it.0.stream.starts_with(INVENTED));
        let end = jobs.filter_map(|(_, job)| job.back_off_end()).max();
        end.map_or(Duration::ZERO, |end| {
            end.saturating_duration_since(self.clock(now))
        })
    }
}

impl JobSimulation {
    fn play(&mut self, trouble: Duration, counts: &mut Durable) -> Result<(), String> {
        while self.now < trouble {
            self.disturb();
            self.tick(true, counts)?;
        }
        self.log.faults = Default::default();
        self.published = STREAMS.map(str::to_owned).into();
        self.nodes[0].is_draining = false;
        let mut working = 0;
        let back_offs = self.nodes.iter().map(|it| it.back_off(self.now));
        let calm = (back_offs.max().unwrap() + CALM).max(CALM_MIN);
        while self.now < trouble + calm {
            working = self.tick(false, counts)?;
        }
        let jobs = self.nodes.iter().flat_map(|it| &it.jobs);
        let (trials, jobs): (Vec<_>, Vec<_>) =
            jobs.partition(|(id, _)| id.stream.starts_with(INVENTED));
        // Each leader may have started its own, and workers follow a plan only after a delay.
        if trials.len() > ORIGINS * TRIALS_PER_ADDRESS {
            return Err(format!("one address has {} trials", trials.len()));
        }
        let count = |role| {
            jobs.iter()
                .filter(|(_, it)| it.status().role == role)
                .count()
        };
        let able = self.nodes[..EXCHANGERS].iter().filter(|it| !it.is_draining);
        // Two pushes of one rule, one of the other, the pull, the exchange, the conversions, and perhaps the real stream on demand.
        let wanted = 7 + usize::from(!self.demand.is_empty());
        match (working, count(Role::Worker), count(Role::Standby)) {
            found if found == (wanted, wanted, able.count() - 1) => Ok(()),
            (working, offered, standbys) => Err(format!(
                "{working} of {wanted} jobs run, {offered} are offered, and {standbys} edges stand by"
            )),
        }
    }

    fn disturb(&mut self) {
        let node = self.dice.below(ORIGINS);
        if self.dice.in_thousand(40) {
            let is_well = self.log.faults[node] == Fault::None;
            self.log.faults[node] = if is_well {
                Fault::draw(&mut self.dice)
            } else {
                Fault::None
            };
            self.note(format_args!("node {node}: {:?}", self.log.faults[node]));
        } else if self.dice.in_thousand(8) {
            self.note(format_args!("node {node} is killed and starts again"));
            self.nodes[node] = Node::new(node, self.nodes[node].zero, &mut self.dice);
        } else if self.dice.in_thousand(8) {
            self.nodes[node].is_draining = true;
        } else if self.dice.in_thousand(20) {
            self.leader = node;
        } else if self.dice.in_thousand(20) {
            let stream = STREAMS[self.dice.below(STREAMS.len())];
            if !self.published.remove(stream) {
                self.published.insert(stream.to_owned());
            }
        }
    }

    /// Returns how many jobs are worked on, without those of invented names.
    fn tick(&mut self, is_troubled: bool, counts: &mut Durable) -> Result<usize, String> {
        self.now += TICK;
        let now = self.now;
        for (_, message) in self
            .messages
            .extract_if(.., |(at, _)| *at <= now)
            .collect::<Vec<_>>()
        {
            match message {
                Message::Proposal(command) => drop(self.log.commit(&command)),
                Message::Report(to, report) if self.log.faults[to].hears() => {
                    let now = self.nodes[to].clock(now);
                    let (node, from) = (&mut self.nodes[to], report.edge.parse().unwrap());
                    let since = LogIndex(report.leases_since.unwrap());
                    (node.observer).handle_contact(format!("edge-{from}"), since, now);
                    node.scheduler.handle_report(report, now);
                    if to == self.leader && self.log.faults[to].is_heard() {
                        self.messages.push((self.now, Message::Heard(from)));
                    }
                }
                Message::Heard(to) if self.log.faults[to].hears() => {
                    let until = self.nodes[to].clock(now) + REST_AFTER_ANSWER;
                    self.nodes[to].holder.rest_until(until);
                }
                Message::Superseded(to, successors) if self.log.faults[to].hears() => {
                    for (id, epoch) in successors {
                        if let Some(job) = self.nodes[to].jobs.get_mut(&id) {
                            job.handle_successor(epoch);
                        }
                    }
                }
                Message::Plan(to, plan) if self.log.faults[to].hears() => {
                    let now = self.nodes[to].clock(now);
                    self.nodes[to].follow(plan, &self.rules, self.dice.draw(), now);
                }
                Message::Report(..)
                | Message::Plan(..)
                | Message::Heard(_)
                | Message::Superseded(..) => {}
            }
        }
        for node in 0..ORIGINS {
            if self.log.faults[node] != Fault::Paused {
                self.step(node, is_troubled, counts)?;
            }
        }
        let jobs = self.nodes.iter().flat_map(|it| &it.jobs);
        let working = jobs.filter(|(id, it)| it.is_connected() && !id.stream.starts_with(INVENTED));
        Ok(working.count())
    }

    fn step(
        &mut self,
        number: usize,
        is_troubled: bool,
        counts: &mut Durable,
    ) -> Result<(), String> {
        let node = &mut self.nodes[number];
        let (now, mut sent) = (node.clock(self.now), Vec::new());
        while let Some(applied) = self.log.apply_next(number) {
            for effect in applied.effects {
                if let Effect::Lease(lease::Effect::Kept { number, reply }) = effect
                    && let Some(reply) = reply.filter(|_| number == node.asked.0)
                {
                    node.holder.handle_reply(node.asked.1, reply, now);
                }
            }
        }
        for (id, job) in &mut node.jobs {
            let is_invented = id.stream.starts_with(INVENTED);
            if job.is_connected() {
                // The source refuses some invented names, and never answers for the others.
                let outcome = if is_troubled && self.dice.in_thousand(20)
                    || is_invented && id.stream.ends_with(['0', '1', '2', '3', '4'])
                {
                    Outcome::Failure
                } else if self.published.contains(&id.stream) || id.stream == REAL {
                    Outcome::Media
                } else {
                    Outcome::Nothing
                };
                job.work(outcome, now);
            }
            let Some(fence) = job.poll(&mut node.holder, now)? else {
                continue;
            };
            if !self.log.head.leases().admits(&fence) {
                return Err(format!(
                    "node {number} connects without the lease {}",
                    fence.name
                ));
            }
            let before = self.workers.insert(fence.name, number);
            counts.moves += u64::from(before.is_some_and(|it| it != number));
        }
        let leases = self.log.ledgers[number].leases();
        node.observer.handle_leases(leases, now);
        if let Some(keep) = node.holder.poll_request(now) {
            self.numbers += 1;
            node.asked = (self.numbers, keep.seq);
            sent.push(Message::Proposal(Command::Lease(node.observer.entry(
                self.numbers,
                keep,
                leases,
                now,
            ))));
        }
        if self.now >= node.reported + REPORT_EVERY {
            node.reported = self.now;
            let jobs = node.jobs.values().map(|it| it.status().clone());
            let rules = self.rules.iter();
            let viewers = if number == 0 {
                self.demand.clone()
            } else {
                Default::default()
            };
            let report = Report {
                demand: viewers
                    .keys()
                    .map(|it| (it.clone(), Via::default()))
                    .collect(),
                viewers,
                edge: number.to_string(),
                leases_since: Some(node.holder.since().0),
                is_worker: !node.is_draining,
                transcodes: 1,
                conversions: (Conversion::ALL.iter().filter(|_| number == 0))
                    .map(|it| JobId {
                        rule: it.name().to_owned(),
                        stream: STREAMS[0].to_owned(),
                    })
                    .collect(),
                rules: rules
                    .map(|(name, it)| (name.clone(), it.about.clone()))
                    .collect(),
                jobs: jobs.collect(),
                ..node.report()
            };
            sent.extend((0..ORIGINS).map(|to| Message::Report(to, report.clone())));
            node.scheduler.set_lead(number == self.leader, now);
            node.scheduler.schedule(&self.published, now);
            for (to, successors) in node.scheduler.successors() {
                sent.push(Message::Superseded(to.parse().unwrap(), successors));
            }
            if number == self.leader {
                for to in 0..ORIGINS {
                    let plan = node.scheduler.plan(&to.to_string(), 1);
                    sent.push(Message::Plan(to, plan));
                }
            }
        }
        self.send(number, sent, is_troubled);
        Ok(())
    }

    fn send(&mut self, number: usize, sent: Vec<Message>, is_troubled: bool) {
        for message in sent
            .into_iter()
            .filter(|_| self.log.faults[number].is_heard())
        {
            let longest = if is_troubled && self.dice.in_thousand(100) {
                2 * lease::TERM
            } else {
                TICK
            };
            self.messages.push((
                self.now + self.dice.between(Duration::ZERO, longest),
                message,
            ));
        }
    }

    fn note(&self, what: std::fmt::Arguments<'_>) {
        if self.trace {
            println!("{:>10?} {what}", self.now);
        }
    }
}
