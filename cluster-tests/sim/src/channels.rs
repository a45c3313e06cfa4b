//! Requests that change a channel, while the leader is killed after any one step: a message, a sync of a disk, or a tick.
//!
//! Three members run the real Raft log, and an edge follows the tables of one of them. These rules must hold:
//!
//! * At every origin and at the edge, the channel is always entirely old or entirely new.
//! * In the end, all have the same channel. It is the new one if the request was acknowledged.
//! * A request is acknowledged if its origin survives.

mod cluster;
mod requests;

use std::sync::Arc;

use ledger::Command;
use ledger::tables::{Outcome, Tables, Write};
use model::LogIndex;
use settings::channel::Channel;
use settings::request::Change;
use settings::{Draft, follow};

use self::cluster::{Cluster, ORIGINS};
use self::requests::{NOW_MS, name};
use crate::dice::Dice;

/// Steps for which a run may go on. An election takes some hundred.
const STEPS_MAX: usize = 20_000;

/// What became of the requests whose leader was killed.
#[derive(Clone, Copy, Debug, Default)]
pub struct ChannelCounts {
    /// Requests that were lost with their origin.
    pub lost: u64,
    /// Requests that took effect, although their origin could not answer.
    pub unanswered: u64,
    /// Requests that were acknowledged.
    pub acknowledged: u64,
}

/// One run.
#[derive(Clone, Copy, Debug)]
struct Case {
    /// The position in [`requests::all`]. The earlier requests run without a fault.
    request: usize,
    is_at_leader: bool,
    kill_after: usize,
    /// The killed leader loses the writes that it has not synced.
    loses_writes: bool,
}

/// Kills the leader after every step of every request.
///
/// # Errors
/// The rule that was broken.
pub fn every_step() -> Result<ChannelCounts, String> {
    let mut counts = ChannelCounts::default();
    for request in 0..requests::all().len() {
        for (is_at_leader, loses_writes) in [(true, true), (true, false), (false, true)] {
            let case = |kill_after| Case {
                request,
                is_at_leader,
                kill_after,
                loses_writes,
            };
            let mut step = 0;
            while play(case(step), 1, &mut counts)? {
                step += 1;
            }
        }
    }
    Ok(counts)
}

/// Plays one case, which the seed chooses.
pub(crate) fn run(seed: u64) -> Result<(), String> {
    let mut dice = Dice::new(seed ^ 0xc4a2_2e15);
    let case = Case {
        request: dice.below(requests::all().len()),
        is_at_leader: dice.in_thousand(500),
        kill_after: dice.below(24),
        loses_writes: dice.in_thousand(500),
    };
    play(case, seed, &mut ChannelCounts::default()).map(drop)
}

/// Returns whether the request was still running when the leader was killed.
fn play(case: Case, seed: u64, counts: &mut ChannelCounts) -> Result<bool, String> {
    let (mut cluster, requests) = (Cluster::elected(seed), requests::all());
    let leader = cluster.leader().unwrap();
    cluster.commit(leader, &requests::before_the_channel());
    for request in &requests[..case.request] {
        let mut call = Call::new(request, leader);
        while !call.advance(&mut cluster)? {
            cluster.step();
        }
    }
    cluster.settle();

    let request = &requests[case.request];
    let mut judge = Judge::new(cluster.tables(leader).unwrap(), request)?;
    let origin = (leader + usize::from(!case.is_at_leader)) % ORIGINS;
    let (mut call, mut was_running) = (Call::new(request, origin), false);
    let fail = |why: String| format!("{case:?}, {request:?}: {why}");
    for step in 0..STEPS_MAX {
        let is_acknowledged = call.advance(&mut cluster).map_err(fail)?;
        if step == case.kill_after {
            was_running = !is_acknowledged;
            call.is_lost = was_running && case.is_at_leader;
            cluster.kill(leader, case.loses_writes);
        }
        judge.look(&cluster).map_err(fail)?;
        if step >= case.kill_after
            && (is_acknowledged || call.is_lost)
            && cluster.leader().is_some()
        {
            cluster.start(leader);
            cluster.settle();
            let is_new = judge.conclude(&cluster).map_err(fail)?;
            match (is_acknowledged, is_new) {
                (true, true) => counts.acknowledged += 1,
                (true, false) => return Err(fail("an acknowledged change is lost".into())),
                (false, true) => counts.unanswered += 1,
                (false, false) => counts.lost += 1,
            }
            return Ok(was_running);
        }
        cluster.step();
    }
    Err(fail("the request has no answer".into()))
}

/// A request at its origin: a read barrier, the chunks of a poster, and one transaction.
struct Call<'a> {
    request: &'a Change,
    origin: usize,
    step: Step,
    is_lost: bool,
}

enum Step {
    New,
    Barrier(u64),
    Chunks(Vec<u64>),
    Transaction(u64),
    Acknowledged,
}

impl<'a> Call<'a> {
    const fn new(request: &'a Change, origin: usize) -> Self {
        Self {
            request,
            origin,
            step: Step::New,
            is_lost: false,
        }
    }

    /// Returns whether the request is acknowledged.
    fn advance(&mut self, cluster: &mut Cluster) -> Result<bool, String> {
        let origin = self.origin;
        let is_done = |number: &u64| cluster.answer(*number).is_some();
        self.step = match &self.step {
            _ if self.is_lost => return Ok(false),
            Step::New => Step::Barrier(cluster.ask(origin, |_| None)),
            Step::Barrier(number) if is_done(number) => {
                let writes = requests::chunks(self.request)
                    .into_iter()
                    .map(|(key, chunk)| {
                        let write = Some(Write::new(&key, LogIndex(0), Some(&chunk)));
                        let entry = |number| ledger::tables::Entry { number, write };
                        cluster.ask(origin, |number| Some(Command::Tables(entry(number))))
                    });
                Step::Chunks(writes.collect())
            }
            Step::Chunks(numbers) if numbers.iter().all(is_done) => {
                let draft = draft(cluster.tables(origin).unwrap(), self.request)?;
                let transaction = settings::finish(draft).map_err(|why| format!("{why:?}"))?;
                let command = |number| Some(Command::Transaction(transaction.numbered(number)));
                Step::Transaction(cluster.ask(origin, command))
            }
            Step::Transaction(number) => match cluster.answer(*number) {
                None => return Ok(false),
                Some(Outcome::Done) => Step::Acknowledged,
                Some(other) => return Err(format!("the only writer gets {other:?}")),
            },
            Step::Acknowledged => return Ok(true),
            Step::Barrier(_) | Step::Chunks(_) => return Ok(false),
        };
        Ok(matches!(self.step, Step::Acknowledged))
    }
}

fn draft<'a>(tables: &'a Tables, request: &Change) -> Result<Draft<'a>, String> {
    let mut draft = Draft::new(tables);
    let changed = settings::request::change(&mut draft, &name(), request, NOW_MS);
    changed.map_err(|why| format!("the request is refused: {why:?}"))?;
    Ok(draft)
}

/// Knows the old and the new channel, as origins and as edges have them.
struct Judge {
    at_origins: [String; 2],
    at_edges: [String; 2],
    edge: Arc<Tables>,
    /// The origin that the edge follows, and the tables that this origin has sent.
    followed: Option<(usize, Tables)>,
    /// The last entry of each origin that was judged.
    judged: [Option<LogIndex>; ORIGINS],
}

impl Judge {
    /// The new channel is that of the draft, so it does not depend on how the ledger applies a transaction.
    fn new(old: &Tables, request: &Change) -> Result<Self, String> {
        let mut uploaded = Draft::new(old);
        for (key, chunk) in requests::chunks(request) {
            uploaded.put(&key, Some(&chunk));
        }
        let new = draft(uploaded.peek(), request)?;
        let both = [old, new.peek()];
        let at_origins = both.map(describe);
        if at_origins[0] == at_origins[1] {
            return Err(format!("{request:?} changes nothing"));
        }
        Ok(Self {
            at_origins,
            at_edges: both.map(|it| describe(&send(Arc::default(), None, it))),
            edge: Arc::default(),
            followed: None,
            judged: [None; ORIGINS],
        })
    }

    fn look(&mut self, cluster: &Cluster) -> Result<(), String> {
        for origin in 0..ORIGINS {
            let (applied, tables) = (cluster.applied(origin), cluster.tables(origin));
            let is_new = std::mem::replace(&mut self.judged[origin], applied) != applied;
            let Some(tables) = tables else {
                self.followed.take_if(|it| it.0 == origin);
                continue;
            };
            if is_new && !self.at_origins.contains(&describe(tables)) {
                return Err(format!(
                    "origin {origin} has half a change: {}",
                    describe(tables)
                ));
            }
            if self
                .followed
                .as_ref()
                .is_none_or(|it| it.0 == origin && is_new)
            {
                let sent = self.followed.replace((origin, tables.clone()));
                self.edge = send(self.edge.clone(), sent.as_ref().map(|it| &it.1), tables);
                if !self.at_edges.contains(&describe(&self.edge)) {
                    return Err(format!(
                        "the edge has half a change: {}",
                        describe(&self.edge)
                    ));
                }
            }
        }
        Ok(())
    }

    /// Returns whether the channel is the new one everywhere.
    fn conclude(&mut self, cluster: &Cluster) -> Result<bool, String> {
        self.look(cluster)?;
        let at_origin = |origin| describe(cluster.tables(origin).unwrap());
        let is_everywhere = |version: &usize| {
            (0..ORIGINS).all(|it| at_origin(it) == self.at_origins[*version])
                && describe(&self.edge) == self.at_edges[*version]
        };
        let version = (0..2).find(is_everywhere);
        Ok(version.ok_or("the nodes end with different channels")? == 1)
    }
}

fn send(copy: Arc<Tables>, sent: Option<&Tables>, now: &Tables) -> Arc<Tables> {
    let (mut receiver, messages) = (follow::Receiver::new(copy), follow::messages(sent, now));
    let copies = messages.into_iter().filter_map(|it| receiver.handle(it));
    copies.last().unwrap()
}

/// Everything that belongs to the channel, wherever it is stored.
fn describe(tables: &Tables) -> String {
    let row = tables.get::<Channel>(name().as_str()).row;
    let poster = row
        .as_ref()
        .and_then(|it| it.poster.as_ref()?.upload().read(tables));
    let rules = settings::rule::all(tables).into_iter();
    let rules = Vec::from_iter(rules.map(|it| it.rule.definition.encode()));
    format!(
        "{row:?}, poster {:?}, {:?}, {:?}, {rules:?}, {:?}",
        poster.map(|it| (it.len(), it[0])),
        settings::link::of(tables, &name()),
        settings::key::all(tables),
        settings::record::of(tables, &name().stream()),
    )
}
