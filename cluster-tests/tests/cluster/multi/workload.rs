//! Rust and JavaScript clients open, close, share and abandon objects, and use all operations, while edges and origins are killed,
//! frozen and partitioned. Some clients are killed, too. When the faults have ended, [`check`] requires:
//!
//! * every command has exactly one answer;
//! * counters and lists have each accepted operation once, and no refused one;
//! * every handle has received a gapless part of one sequence of messages, or a report of the gap, which only a killed origin may cause;
//! * exactly the clients that should be present are;
//! * all clients have the same slots.
//!
//! ```text
//! SELVAGE_ROOMS_SECONDS=60 SELVAGE_ROOMS_SEED=1 SELVAGE_ROOMS_RUNS=5 cluster-tests/run --tier all multi::workload:: --no-capture
//! ```
//!
//! The seed determines the faults and the random choices of the clients. Needs the permissions for a netlab.
#![allow(clippy::print_stdout, reason = "a run reports what it has done")]

mod check;
mod client;
mod plain;
mod worker;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use selvage_cluster_tests::dice::Dice;
use selvage_cluster_tests::lab::field::Field;
use selvage_cluster_tests::lab::{Cadence, PLAYER, SOON, until, until_ok};
use selvage_cluster_tests::nemesis::{Fault, Nemesis, Step, Tempo, Who};
use selvage_cluster_tests::target::target_dir;

use self::client::Client;
use super::program::Language;

const OBJECTS: [&str; 2] = ["a", "b"];
const EDGES: usize = 3;

/// Clients that live for the whole run. Each keeps one handle open, so each object has one such handle in each language.
const LASTING: usize = 4;

/// The approximate interval between two commands of a client.
const THINK: Duration = Duration::from_millis(100);

/// How often one of the other clients is killed or quits, and is replaced.
const MORTAL_EVERY: Duration = Duration::from_secs(5);

/// Longer than the timeouts of a client and of the cluster for a silent edge.
const FREEZE: Duration = Duration::from_secs(7);

fn plan(seed: u64, time: Duration) -> Nemesis {
    let tempo = Tempo {
        lasts: (500, 6_000),
        between: (500, 2_500),
    };
    let mut nemesis = Nemesis::new(seed, 3, EDGES, time.saturating_sub(FREEZE), tempo);
    let of_disks = |it: &Step| matches!(it.fault, Fault::FullDisk(_) | Fault::SlowDisk(_));
    nemesis.plan.retain(|it| !of_disks(it));
    nemesis.plan.iter_mut().for_each(|it| it.at += FREEZE);
    // Even the shortest run makes all clients change edges.
    let second = Duration::from_secs(1);
    nemesis.plan.extend(
        [
            (second / 2, second, Fault::Kill(Who::Edge(0))),
            (second, FREEZE - second, Fault::Freeze(Who::Edge(1))),
            (second * 3, second * 2, Fault::Alone(Who::Leader)),
        ]
        .map(|(at, lasts, fault)| Step { at, lasts, fault }),
    );
    nemesis
}

fn run(seed: u64, time: Duration) {
    let (mut field, mut nemesis) = (
        Field::start(3, EDGES, seed, seed.is_multiple_of(2)),
        plan(seed, time),
    );
    let urls = Vec::from_iter(
        field
            .edges
            .iter()
            .map(|it| format!("rtmp://{}/rooms", it.addr)),
    );
    // Origins keep messages in memory, so a killed origin loses them. All other faults end before the messages expire.
    let kills_origin =
        |it: &Step| matches!(&it.fault, Fault::Kill(who) if !matches!(who, Who::Edge(_)));
    let may_miss = nemesis.plan.iter().any(kills_origin);
    let [has_begun, is_calm] = [false, false].map(AtomicBool::new);
    let verdict = std::thread::scope(|scope| {
        let clients = scope.spawn(|| drive(seed, &urls, may_miss, &has_begun, &is_calm));
        until("the clients have begun", PLAYER, || {
            has_begun.load(Ordering::Relaxed) || clients.is_finished()
        });
        nemesis.haunt(&mut field, time);
        nemesis.calm(&mut field);
        let ready = field.until_ready();
        is_calm.store(true, Ordering::Relaxed);
        let verdict = clients.join().map_err(|_| "see above".to_owned());
        ready.and(verdict)
    });
    let verdict = verdict.and_then(|it| match nemesis.fallen.is_empty() {
        true => Ok(it),
        false => Err(format!("processes have ended: {:?}", nemesis.fallen)),
    });
    match verdict {
        Ok(summary) => println!("seed {seed}: {summary}; faults: {:?}", nemesis.counts),
        Err(why) => {
            let folder = target_dir().join(format!("judge/rooms-{seed}"));
            field.keep(&folder);
            panic!(
                "seed {seed}: {why}\nlogs: {}\n{}",
                folder.display(),
                nemesis.log.join("\n")
            );
        }
    }
}

/// Runs the clients until the faults have ended, and checks the results. Returns a summary.
fn drive(
    seed: u64,
    urls: &[String],
    may_miss: bool,
    has_begun: &AtomicBool,
    is_calm: &AtomicBool,
) -> String {
    let mut dice = Dice::new(seed, 55);
    let start = |number: usize| {
        let language = [Language::Rust, Language::JavaScript][number % 2];
        Client::start(language, number, urls, Dice::new(seed, 100 + number as u64))
    };
    let mut clients = Vec::from_iter((0..LASTING + 2).map(start));
    until("all clients are ready", SOON, || {
        clients.iter_mut().all(Client::is_ready)
    });
    for (number, client) in clients.iter_mut().take(LASTING).enumerate() {
        client.anchor(OBJECTS[number / 2]);
    }
    settle(&mut clients);
    let plain = plain::Clients::start(urls, Dice::new(seed, 56));
    has_begun.store(true, Ordering::Relaxed);

    let (mut cadence, mut replaced) = (Cadence::every(THINK), Instant::now());
    while !is_calm.load(Ordering::Relaxed) {
        cadence.tick();
        clients.iter_mut().for_each(Client::act);
        if replaced.elapsed() >= MORTAL_EVERY {
            replaced = Instant::now();
            if let Some(oldest) = clients.iter_mut().skip(LASTING).find(|it| it.is_alive()) {
                oldest.end(dice.percent(50));
            }
            clients.push(start(clients.len()));
        }
    }
    let plain = plain.stop();
    for client in clients.iter_mut().filter(|it| it.is_alive()) {
        if !client.is_ready() {
            // Its setup may have failed.
            client.end(true);
        }
    }
    settle(&mut clients);
    clients.iter_mut().for_each(Client::open_all);
    settle(&mut clients);
    clients.iter_mut().for_each(Client::resolve_presence);
    until_ok(SOON, || {
        clients.iter_mut().for_each(Client::ask_states);
        settle(&mut clients);
        check::check(&clients, &plain, may_miss)
    })
}

/// Waits until every command has its answer.
fn settle(clients: &mut [Client]) {
    until_ok(PLAYER, || {
        let open = Vec::from_iter(clients.iter_mut().flat_map(Client::unanswered));
        match open.is_empty() {
            true => Ok(()),
            false => Err(format!(
                "{} commands never settle: {:#?}",
                open.len(),
                &open[..open.len().min(20)]
            )),
        }
    });
}

mod needs_system {
    use super::*;

    #[test]
    fn clients_in_both_languages_lose_nothing_under_faults() {
        let number = |name: &str, usual: u64| match std::env::var(name) {
            Ok(text) => text.parse().unwrap_or_else(|_| panic!("{name}={text:?}")),
            Err(_) => usual,
        };
        let first = number("SELVAGE_ROOMS_SEED", 1);
        let time = Duration::from_secs(number("SELVAGE_ROOMS_SECONDS", 12));
        (first..first + number("SELVAGE_ROOMS_RUNS", 1)).for_each(|seed| run(seed, time));
    }
}
