//! Three origins and two edges that report to each other, while nodes restart, links fail and the leader changes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use selvage_problems::{
    Answer, Attempt, Code, Cursor, EVENTS_MAX, End, Happening, Identity, Lead, Node, Now, OnAir,
    Published, Receipt, Settings, Subject, Tracing,
};

use crate::bench::{EPOCH_MS, PROMISED, STEP};

const NAMES: [&str; 5] = ["origin-0", "origin-1", "origin-2", "edge-0", "edge-1"];
const ORIGINS: usize = 3;

struct Process {
    node: Node,
    started: Duration,
    receipts: BTreeMap<usize, Receipt>,
}

#[derive(Default)]
struct Cluster {
    time: Duration,
    processes: [Option<Process>; 5],
    /// Milliseconds by which the clock of each node is ahead.
    offsets_ms: [u64; 5],
    starts: u32,
    leader: usize,
    /// The links, as reporter and origin, that lose their messages.
    cut: BTreeSet<(usize, usize)>,
    /// The nodes whose disk is full.
    full: BTreeSet<usize>,
    published: BTreeMap<String, Published>,
    is_webhook_down: bool,
    /// The events that the webhook has taken, as source, number and JSON.
    webhook: Vec<(u32, u64, serde_json::Value)>,
}

impl Cluster {
    fn start() -> Self {
        let mut cluster = Self::default();
        (0..NAMES.len()).for_each(|index| cluster.restart(index));
        cluster.run(5);
        cluster
    }

    fn restart(&mut self, index: usize) {
        self.starts += 1;
        let identity = Identity {
            name: NAMES[index].to_owned(),
            source: self.starts,
            is_origin: index < ORIGINS,
            has_webhook: index < ORIGINS,
        };
        self.processes[index] = Some(Process {
            node: Node::new(identity, Settings::default()),
            started: self.time,
            receipts: BTreeMap::new(),
        });
    }

    fn at(&mut self, index: usize) -> Option<(&mut Process, Now)> {
        let process = self.processes[index].as_mut()?;
        let now = Now {
            uptime: self.time.checked_sub(process.started)?,
            wall_ms: EPOCH_MS
                + self.offsets_ms[index]
                + u64::try_from(self.time.as_millis()).unwrap(),
        };
        Some((process, now))
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..2 * seconds {
            self.time += STEP;
            for index in 0..NAMES.len() {
                self.inspect(index);
                for origin in (0..ORIGINS).filter(|it| *it != index) {
                    self.report(index, origin);
                }
                self.deliver(index);
            }
        }
    }

    fn inspect(&mut self, index: usize) {
        let others = (0..ORIGINS).filter(|it| *it != index);
        let lead = (index == self.leader).then(|| Lead {
            origins: others
                .map(|it| (NAMES[it].to_owned(), self.processes[it].is_some()))
                .collect(),
            published: self.published.clone(),
            unserved: Vec::new(),
            held: Vec::new(),
        });
        let is_full = self.full.contains(&index);
        if let Some((process, now)) = self.at(index) {
            let mut inspection = process.node.inspection(now);
            if is_full {
                inspection.find_here(Code::DiskFull, "/data", "It is full.");
            }
            process.node.observe(inspection, lead.as_ref());
        }
    }

    fn report(&mut self, from: usize, to: usize) {
        let is_cut = self.cut.contains(&(from, to));
        let Some((process, now)) = self.at(from) else {
            return;
        };
        // The driver forgets the receipt when a call fails.
        let report = process
            .node
            .report(process.receipts.remove(&to).as_ref(), now);
        let Some((origin, now)) = self.at(to).filter(|_| !is_cut) else {
            return;
        };
        let receipt = origin.node.handle_report(report, now);
        let (process, _) = self.at(from).unwrap();
        process.node.handle_receipt(&receipt);
        process.receipts.insert(to, receipt);
    }

    fn deliver(&mut self, index: usize) {
        let is_up = !self.is_webhook_down;
        while let Some((process, now)) = self.at(index).filter(|_| is_up)
            && let Some(Attempt { event, .. }) = process.node.next_attempt(now)
        {
            process.node.handle_answer(&event, Answer::Accepted, now);
            self.webhook
                .push((event.source, event.number, event.show()));
        }
    }

    fn record(&mut self, index: usize, happening: &Happening) {
        if let Some((process, now)) = self.at(index) {
            process.node.record(happening, Tracing::default(), now);
        }
    }

    fn publish(&mut self, edge: usize, epoch: u64) {
        self.publish_as(edge, epoch, OnAir::Main);
    }

    fn publish_as(&mut self, edge: usize, epoch: u64, source: OnAir) {
        let (name, claim) = (
            "live/a".to_owned(),
            Published {
                epoch,
                edge: NAMES[edge].to_owned(),
            },
        );
        self.published.insert(name.clone(), claim);
        self.record(
            edge,
            &Happening::StreamBegan {
                name,
                epoch,
                source: Some(source),
            },
        );
    }

    fn unpublish(&mut self, edge: usize, reason: End) {
        let (name, Published { epoch, .. }) = self.published.pop_first().unwrap();
        self.record(
            edge,
            &Happening::StreamEnded {
                name,
                epoch,
                reason,
            },
        );
    }

    /// The problems as `code subject`. Every origin that runs must list the same.
    #[track_caller]
    fn problems(&mut self) -> Vec<String> {
        let mut lists = Vec::<Vec<_>>::new();
        for index in 0..ORIGINS {
            if let Some((process, now)) = self.at(index) {
                let all = process.node.problems(now).into_iter();
                lists.push(
                    all.map(|it| format!("{} {}", it.code, it.subject.name))
                        .collect(),
                );
            }
        }
        assert!(lists.iter().all(|it| *it == lists[0]), "{lists:?}");
        lists.remove(0)
    }

    /// What the webhook has got, as type and code or reason.
    fn told(&self) -> Vec<String> {
        let show = |it: &serde_json::Value| {
            let words = ["type", "code", "reason"]
                .into_iter()
                .filter_map(|key| it[key].as_str());
            words.collect::<Vec<_>>().join(" ")
        };
        self.webhook.iter().map(|(.., it)| show(it)).collect()
    }
}

#[test]
fn a_lost_edge_and_its_stream_are_reported_once_although_the_leader_changes() {
    let mut cluster = Cluster::start();
    cluster.publish(3, 1);
    cluster.run(5);
    cluster.processes[3] = None;
    // The Raft log frees the name when the edge's lease has run out.
    cluster.run(6);
    cluster.published.clear();
    cluster.run(PROMISED - 6);
    let expected = ["node_silent edge-0", "publisher_lost live/a"];
    assert_eq!(cluster.problems(), expected);
    cluster.leader = 2;
    cluster.run(60);
    assert_eq!(cluster.problems(), expected);
    cluster.restart(3);
    cluster.publish(3, 2);
    cluster.run(5);
    assert!(cluster.problems().is_empty());
    let mut told = cluster.told();
    told.sort();
    let expected = [
        "problem.began node_silent",
        "problem.began publisher_lost",
        "problem.ended node_silent",
        "problem.ended publisher_lost",
        "stream.began",
        "stream.began",
        "stream.ended edge_lost",
    ];
    assert_eq!(told, expected);
}

#[test]
fn a_rolling_update_and_an_encoder_that_reconnects_raise_no_alarm() {
    let mut cluster = Cluster::start();
    for (index, epoch) in (0..NAMES.len()).zip(1..) {
        cluster.publish(3 + index % 2, epoch);
        cluster.leader = (index + 1) % ORIGINS;
        cluster.run(20);
        cluster.unpublish(3 + index % 2, End::Lost);
        cluster.run(5);
        cluster.publish(3 + (index + 1) % 2, 10 + epoch);
        cluster.at(index).unwrap().0.node.leave();
        cluster.run(1);
        cluster.unpublish(3 + (index + 1) % 2, End::Unpublished);
        cluster.run(1);
        cluster.processes[index] = None;
        cluster.run(60);
        cluster.restart(index);
        cluster.run(5);
    }
    assert!(
        cluster.told().iter().all(|it| it.starts_with("stream.")),
        "{:?}",
        cluster.told()
    );
}

#[test]
fn an_origin_that_has_shut_down_is_missed_after_a_while_and_a_lost_edge_is_forgotten() {
    let mut cluster = Cluster::start();
    cluster.at(2).unwrap().0.node.leave();
    cluster.run(1);
    (cluster.processes[2], cluster.processes[4]) = (None, None);
    cluster.run(90);
    assert_eq!(
        cluster.problems(),
        ["node_silent edge-1", "node_silent origin-2"]
    );
    cluster.run(300);
    assert_eq!(cluster.problems(), ["node_silent origin-2"]);
}

#[test]
fn an_encoder_that_keeps_losing_its_connection_is_one_problem() {
    let mut cluster = Cluster::start();
    for epoch in 1..20 {
        cluster.publish(3, epoch);
        cluster.run(6);
        cluster.unpublish(3, End::Lost);
        cluster.run(1);
    }
    assert_eq!(cluster.problems(), ["publisher_lost live/a"]);
    cluster.publish(3, 20);
    cluster.run(30);
    let told = cluster.told();
    let told: Vec<_> = told
        .iter()
        .filter(|it| it.starts_with("problem."))
        .collect();
    assert_eq!(
        told,
        [
            "problem.began publisher_lost",
            "problem.ended publisher_lost"
        ]
    );
}

#[test]
fn a_fallback_hides_neither_an_unsteady_encoder_nor_one_that_never_returns() {
    for reason in [End::Lost, End::Closed] {
        let mut cluster = Cluster::start();
        for round in 1..=4 {
            assert_eq!(
                cluster.problems().len(),
                usize::from(round > 3),
                "{reason:?}"
            );
            cluster.publish(3, 2 * round);
            cluster.run(1);
            cluster.unpublish(3, reason);
            cluster.publish_as(3, 2 * round + 1, OnAir::Fallback);
            cluster.run(1);
            cluster.unpublish(3, End::Closed);
            cluster.run(4);
        }
        cluster.publish_as(3, 20, OnAir::Fallback);
        cluster.run(60);
        assert!(cluster.problems().is_empty());
        cluster.unpublish(3, End::Expired);
        cluster.run(5);
        assert_eq!(cluster.problems(), ["publisher_lost live/a"]);
    }
}

#[test]
fn a_lost_worker_ends_its_job_once_and_stays_a_problem_while_the_origins_restart() {
    let mut cluster = Cluster::start();
    let [name, kind, stream] = ["youtube", "push", "live/a"].map(str::to_owned);
    let began = Happening::JobBegan { name, kind, stream };
    cluster.record(3, &began);
    cluster.run(5);
    cluster.processes[3] = None;
    cluster.run(3);
    cluster.record(4, &began);
    for origin in 0..ORIGINS {
        cluster.run(PROMISED);
        cluster.leader = (origin + 1) % ORIGINS;
        cluster.restart(origin);
    }
    cluster.run(60);
    assert_eq!(cluster.problems(), ["node_silent edge-0"]);
    assert_eq!(
        cluster.told(),
        [
            "job.began",
            "job.began",
            "job.ended",
            "problem.began node_silent"
        ]
    );
}

#[test]
fn the_node_with_the_wrong_clock_is_blamed_even_if_it_leads() {
    for index in [0, 1, 3] {
        let mut cluster = Cluster::start();
        cluster.offsets_ms[index] = 30_000;
        cluster.run(PROMISED);
        assert_eq!(cluster.problems(), [format!("clock_skew {}", NAMES[index])]);
        cluster.offsets_ms[index] = 1_000;
        cluster.run(5);
        assert!(cluster.problems().is_empty());
    }
}

#[test]
fn a_client_that_is_too_far_behind_is_told_of_the_gap() {
    let mut cluster = Cluster::start();
    let (stream, epoch) = ("live/a".to_owned(), 1);
    let event = Happening::RecordingBegan { stream, epoch };
    (0..=EVENTS_MAX).for_each(|_| cluster.record(0, &event));
    let node = &cluster.at(0).unwrap().0.node;
    let first = node.events(&Cursor::default(), 10);
    assert!(first.has_gap && first.events[0].number == 2);
    assert!(!node.events(&first.next, 10).has_gap);
}

#[test]
fn the_first_batch_reports_the_gaps_of_all_sources() {
    let mut cluster = Cluster::start();
    let (stream, epoch) = ("live/a".to_owned(), 1);
    let event = Happening::RecordingBegan { stream, epoch };
    cluster.record(3, &event);
    cluster.record(4, &event);
    cluster.run(PROMISED);
    (0..EVENTS_MAX).for_each(|_| cluster.record(0, &event));
    cluster.record(4, &event);
    cluster.run(2);
    let node = &cluster.at(0).unwrap().0.node;
    let first = node.events(&Cursor::default(), 10);
    let rest = node.events(&first.next, EVENTS_MAX);
    assert!(first.has_gap && !rest.has_gap);
    let again = node.events(&first.start, 10);
    assert!(!again.has_gap && again.events == first.events);
    assert_eq!(first.events.len() + rest.events.len(), EVENTS_MAX);
    assert_eq!(rest.events.last().unwrap().node, NAMES[4]);
}

#[test]
fn causes_have_no_control_characters_and_a_limited_length() {
    let mut cluster = Cluster::start();
    let (process, now) = cluster.at(0).unwrap();
    let (mut inspection, cause) = (process.node.inspection(now), "a\r\n\u{1b}".repeat(1_000));
    let found = inspection.find(Code::JobFailed, Subject::job("a", "live/a"), &cause);
    assert_eq!(found.cause, "a   ".repeat(250));
}

#[derive(Clone, Debug)]
enum Step {
    Kill(usize),
    Restart(usize),
    Cut(usize, usize),
    Heal,
    Lead(usize),
    Fill(usize),
    Webhook,
    Record(usize),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        (0..5_usize).prop_map(Step::Kill),
        (0..5_usize).prop_map(Step::Restart),
        (0..5_usize, 0..ORIGINS).prop_map(|(from, to)| Step::Cut(from, to)),
        Just(Step::Heal),
        (0..ORIGINS).prop_map(Step::Lead),
        (0..5_usize).prop_map(Step::Fill),
        Just(Step::Webhook),
        (0..5_usize).prop_map(Step::Record),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(49), cases: 100, ..ProptestConfig::default() })]

    /// After any faults: the problems are those that exist, every event that a node still has has reached the webhook and a
    /// client that polls changing origins, and the client has got none twice.
    #[test]
    fn problems_and_events_converge_after_faults(steps in prop::collection::vec((step(), 0..12_u64), 1..25)) {
        let (mut cluster, mut cursor, mut polled) = (Cluster::start(), Cursor::default(), Vec::new());
        let mut poll = |cluster: &mut Cluster, origin| {
            if let Some((process, _)) = cluster.at(origin) {
                let batch = process.node.events(&cursor, EVENTS_MAX);
                polled.extend(batch.events.iter().map(|it| (it.source, it.number)));
                cursor = batch.next.to_string().parse().unwrap();
            }
        };
        for (number, (step, seconds)) in steps.into_iter().enumerate() {
            match step {
                Step::Kill(index) => cluster.processes[index] = None,
                Step::Restart(index) => cluster.restart(index),
                Step::Cut(from, to) => drop(cluster.cut.insert((from, to))),
                Step::Heal => cluster.cut.clear(),
                Step::Lead(index) => cluster.leader = index,
                Step::Fill(index) => cluster.full = &cluster.full ^ &BTreeSet::from([index]),
                Step::Webhook => cluster.is_webhook_down ^= true,
                Step::Record(index) => {
                    let (stream, epoch) = ("live/a".to_owned(), number as u64);
                    cluster.record(index, &Happening::RecordingBegan { stream, epoch });
                }
            }
            cluster.run(seconds);
            poll(&mut cluster, number % ORIGINS);
        }
        cluster.cut.clear();
        cluster.is_webhook_down = false;
        for index in 0..NAMES.len() {
            if cluster.processes[index].is_none() {
                cluster.restart(index);
            }
        }
        cluster.run(PROMISED);
        poll(&mut cluster, 0);

        let expected: BTreeSet<_> = cluster.full.iter().map(|it| format!("disk_full {}", NAMES[*it])).collect();
        prop_assert_eq!(cluster.problems(), Vec::from_iter(expected));
        let once = BTreeSet::from_iter(polled.iter().copied());
        prop_assert_eq!(once.len(), polled.len());
        let delivered: BTreeSet<_> = cluster.webhook.iter().map(|it| (it.0, it.1)).collect();
        for process in cluster.processes.iter().flatten() {
            for event in process.node.events(&Cursor::default(), EVENTS_MAX).events {
                let id = (event.source, event.number);
                prop_assert!(once.contains(&id) && delivered.contains(&id), "{event:?}");
            }
        }
    }
}
