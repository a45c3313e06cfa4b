//! What viewers can cause through the scheduler, and the memory of child processes.
#![allow(
    clippy::disallowed_methods,
    reason = "a test needs one instant to count from"
)]

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use selvage_jobs::demand::{Wanted, select};
use selvage_jobs::ffmpeg::{Overrun, overrun};
use selvage_jobs::ladder::Renditions;
use selvage_jobs::limits::{
    JOBS_MAX, TRIALS_PER_ADDRESS, TRIALS_PER_RULE, TRIALS_PER_WORKER, WAITING_MAX,
    WAITING_PER_ADDRESS,
};
use selvage_jobs::memory::{Children, Size};
use selvage_jobs::via::Via;
use selvage_jobs::wire::{Failure, Offer, Report, State, Status};
use selvage_jobs::{Definition, Kind, Reason, Rule, Scheduler};

const TICK: Duration = Duration::from_millis(200);

/// A scheduler and one worker. Streams with `real` in their names deliver, those with `gone` fail, and others hang.
struct World {
    scheduler: Scheduler,
    report: Report,
    published: BTreeSet<String>,
    now: Instant,
    /// The streams of all jobs that the worker has started.
    started: Vec<String>,
}

fn address(number: usize) -> IpAddr {
    (0x0a00_0000_u32 + u32::try_from(number).unwrap())
        .to_be_bytes()
        .into()
}

fn rule(kind: Kind, streams: &str) -> Definition {
    let is_transcode = kind == Kind::Renditions;
    Definition {
        kind,
        streams: streams.to_owned(),
        urls: Vec::from_iter((!is_transcode).then(|| "rtmp://a/b/{name}".into())),
        on_demand: kind == Kind::Pull,
        renditions: Renditions {
            default_ladder: is_transcode,
            ..Renditions::default()
        },
        ..Definition::default()
    }
}

impl World {
    fn new(rules: impl IntoIterator<Item = Definition>) -> Self {
        let rules = rules.into_iter().map(|it| Rule::new(it).unwrap().about);
        Self {
            scheduler: Scheduler::default(),
            report: Report {
                is_worker: true,
                transcodes: 1,
                rules: rules.map(|it| (it.name.clone(), it)).collect(),
                ..Report::default()
            },
            published: BTreeSet::new(),
            now: Instant::now(),
            started: Vec::new(),
        }
    }

    fn ask(&mut self, path: &str, viewer: usize) {
        self.report.demand.insert(path.to_owned(), Via::default());
        let viewers = self.report.viewers.entry(path.to_owned()).or_default();
        viewers.push(address(viewer));
    }

    /// Returns the last offers. Only the first report has the rules.
    fn run(&mut self, ticks: usize) -> Vec<Offer> {
        let mut offers = Vec::new();
        for _ in 0..ticks {
            self.now += TICK;
            self.scheduler.handle_report(self.report.clone(), self.now);
            self.report.rules.clear();
            self.report.has_same_rules = true;
            self.scheduler.schedule(&self.published, self.now);
            offers = self.scheduler.plan("", 1).offers;
            let before: BTreeSet<_> = self.report.jobs.drain(..).map(|it| it.id).collect();
            for Offer { id, .. } in &offers {
                let has_failed = id.stream.contains("gone");
                let state = match (id.stream.contains("real"), has_failed) {
                    (true, _) => State::Running,
                    (false, true) => State::Waiting,
                    (false, false) => State::Connecting,
                };
                self.started
                    .extend((!before.contains(id)).then(|| id.stream.clone()));
                self.report.jobs.push(Status {
                    id: id.clone(),
                    state,
                    failures: has_failed.into(),
                    error: has_failed.then(|| Failure::new("ffmpeg", "404")),
                    ..Status::default()
                });
            }
        }
        offers
    }

    fn reasons(&self) -> Vec<Reason> {
        let shortfalls = self.scheduler.shortfalls();
        shortfalls.iter().map(|it| it.reason).collect()
    }
}

fn has(offers: &[Offer], stream: &str) -> bool {
    offers.iter().any(|it| it.id.stream == stream)
}

#[test]
fn a_flood_from_one_address_delays_neither_a_push_nor_a_name_that_another_address_wants() {
    let mut world = World::new([rule(Kind::Pull, "cams/*"), rule(Kind::Push, "live/*")]);
    (0..4_096).for_each(|it| world.ask(&format!("cams/{it}"), 1));
    assert_eq!(world.run(2).len(), TRIALS_PER_ADDRESS);
    assert_eq!(world.scheduler.list().len(), 4_096);
    assert_eq!(world.reasons(), [Reason::Trials]);
    world.ask("cams/999", 2);
    world.published.insert("live/a".to_owned());
    let offers = world.run(1);
    assert!(has(&offers, "cams/999") && has(&offers, "live/a"));
}

#[test]
fn many_addresses_fill_a_rule_and_a_worker_but_a_name_that_has_delivered_still_starts() {
    let mut world = World::new(["cams/*", "more/*"].map(|it| rule(Kind::Pull, it)));
    world.ask("cams/real", 0);
    world.run(2);
    world.report.demand.clear();
    assert!(world.run(60).is_empty());
    for (app, trials) in [("cams", TRIALS_PER_RULE), ("more", TRIALS_PER_WORKER)] {
        (1..200).for_each(|it| world.ask(&format!("{app}/{it}"), it));
        assert_eq!(world.run(2).len(), trials);
    }
    world.ask("cams/real", 0);
    assert!(has(&world.run(1), "cams/real"));
}

#[test]
fn names_that_fail_are_tried_at_a_bounded_rate_and_each_with_a_back_off() {
    let mut world = World::new([rule(Kind::Pull, "cams/*")]);
    world.ask("cams/gone", 1);
    world.run(5 * 100);
    // After 0, 2, 6, 14, 30, 60 and 90 s.
    assert_eq!(world.started.len(), 7);
    assert_eq!(world.reasons(), [Reason::Failed]);
    assert_eq!(world.scheduler.plan("", 1).failing["cams/gone"], "ffmpeg");
    let name = world.scheduler.rules()[0].name.clone();
    world.scheduler.restart(&name);
    assert!(has(&world.run(1), "cams/gone"));

    world.started.clear();
    (0..500).for_each(|it| world.ask(&format!("cams/gone{it}"), 2));
    world.run(5 * 20);
    let started = world.started.iter().filter(|it| *it != "cams/gone");
    assert_eq!(started.count(), 5 * TRIALS_PER_ADDRESS);
}

#[test]
fn the_operators_stream_takes_the_transcode_slot_of_a_stream_that_a_viewer_has_started() {
    let transcodes = ["cams/*", "live/*"].map(|it| rule(Kind::Renditions, it));
    let mut world = World::new(transcodes.into_iter().chain([rule(Kind::Pull, "cams/*")]));
    world.ask("cams/real", 1);
    world.run(2);
    world.published.insert("cams/real".to_owned());
    let offers = world.run(2);
    assert!(offers.len() == 2 && offers.iter().all(|it| it.is_for_viewers));
    world.published.insert("live/a".to_owned());
    assert!(has(&world.run(1), "live/a"));
    let unserved = world.scheduler.plan("", 1).unserved;
    assert_eq!(unserved, ["cams/real".to_owned()].into());
}

#[test]
fn a_job_beyond_the_limit_of_the_cluster_is_listed_and_viewers_have_their_own_limit() {
    let mut world = World::new([rule(Kind::Pull, "cams/*"), rule(Kind::Push, "live/*")]);
    world.published = (0..=JOBS_MAX).map(|it| format!("live/{it}")).collect();
    world.ask("cams/real", 1);
    let offers = world.run(2);
    assert!(offers.len() == JOBS_MAX + 1 && has(&offers, "cams/real"));
    let listed = world.scheduler.list();
    let held = listed.iter().find(|it| it.is_held).unwrap();
    assert_eq!(held.status.unwrap().error.as_ref().unwrap().code, "limit");
    assert_eq!(world.reasons(), [Reason::Jobs]);
}

#[test]
fn an_edge_reports_served_streams_and_a_share_of_each_address() {
    let now = Instant::now();
    let wanted = |count: usize, addresses: usize| {
        let one = |number: usize| Wanted {
            path: number.to_string(),
            viewers: vec![address(if number < 2 {
                9_999
            } else {
                number % addresses
            })],
            asked: now + TICK * u32::try_from(number).unwrap(),
        };
        (0..count).map(one).collect()
    };
    let served = ["0", "2"].map(str::to_owned).into();
    for (addresses, waiting) in [(1, WAITING_PER_ADDRESS + 1), (100, WAITING_MAX)] {
        let selected = select(wanted(5_000, addresses), &served);
        assert_eq!(selected.len(), 2 + waiting);
        for path in ["0", "1", "2", "4999"] {
            assert!(selected.iter().any(|it| it.path == path), "{path}");
        }
    }
}

#[test]
fn the_children_of_viewers_leave_room_for_those_of_the_operator() {
    let mut children = Children::default();
    assert!(children.take(400, true, 1_200) && !children.take(1, true, 1_200));
    assert!(children.take(500, false, 1_200) && !children.take(1, false, 1_200));
    children.give_back(400, true);
    assert!(children.take(400, false, 1_200) && !children.take(1, true, 1_200));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(51), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_size_of_a_refused_frame_is_found_among_other_lines(width: u16, height: u16, other in "[ -~]{0,40}") {
        let said = format!(
            "{other}\nget_buffer() failed\n[IMGUTILS @ 0x7f] Picture size {width}x{height} exceeds specified max pixel count 9\n"
        );
        prop_assert_eq!(overrun(&said), Some(Overrun::Frame(Size(width, height))));
        prop_assert_eq!(overrun(&other), None);
    }
}
