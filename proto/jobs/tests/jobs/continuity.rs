//! Running jobs go on without their lease, and whatever a scheduler has missed.
#![allow(
    clippy::disallowed_methods,
    reason = "a test needs one instant to count from"
)]

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use selvage_jobs::via::Via;
use selvage_jobs::wire::{JobId, Report, State, Status};
use selvage_jobs::{Definition, Kind, Runner, Scheduler, Standing, Step, is_busy};

use crate::machines::{offered, worker};

const SECOND: Duration = Duration::from_secs(1);
const STREAM: &str = "live/a";

const fn held(epoch: u64, until: Instant) -> Standing {
    Standing::Held { epoch, until }
}

#[test]
fn an_attempt_begins_under_a_confirmed_lease_and_ends_only_for_a_successor() {
    let (mut runner, zero) = (Runner::new(Kind::Push, SECOND, 7), Instant::now());
    let at = |seconds| zero + seconds * SECOND;
    for (lease, successor, now, step) in [
        (Standing::Taken, 0, 0, Step::Confirm),
        (held(5, at(2)), 0, 2, Step::Confirm),
        (held(5, at(4)), 0, 3, Step::Work),
        (held(5, at(4)), 4, 600, Step::Work),
        // The lease has expired, and is granted again.
        (Standing::Absent, 0, 601, Step::Work),
        (held(9, at(603)), 8, 601, Step::Work),
        (Standing::Taken, 0, 700, Step::Reacquire),
        (Standing::Taken, 0, 700, Step::Confirm),
        (held(12, at(703)), 0, 701, Step::Work),
        (held(12, at(703)), 13, 800, Step::Reacquire),
    ] {
        runner.handle_successor(successor);
        assert_eq!(runner.poll(lease, at(now)), step, "at {now}");
    }
    assert_eq!(runner.epoch(), 0);
}

#[test]
fn a_busy_destination_is_tried_every_2_s() {
    let (mut runner, mut now) = (Runner::new(Kind::Push, 30 * SECOND, 7), Instant::now());
    let lease = held(1, now + 3_600 * SECOND);
    for _ in 0..10 {
        assert_eq!(runner.poll(lease, now), Step::Work);
        runner.handle_busy(now);
        assert_eq!(runner.poll(lease, now), Step::Rest(now + 2 * SECOND));
        now += 2 * SECOND;
    }
    assert!(is_busy("NetStream.Publish.BadName", "Already publishing"));
    assert!(!is_busy("NetStream.Publish.BadName", "Invalid stream key"));
}

fn id() -> JobId {
    JobId {
        rule: "r".to_owned(),
        stream: STREAM.to_owned(),
    }
}

/// The report of a worker that runs the job in this epoch, or has no job if that is 0.
fn report(edge: &str, kind: Kind, epoch: u64) -> Report {
    let rule = Definition {
        kind,
        on_demand: kind == Kind::Pull,
        streams: STREAM.to_owned(),
        urls: vec!["rtmp://a/b/c".into()],
        ..Definition::default()
    };
    let status = Status {
        id: id(),
        epoch,
        state: State::Running,
        ..Status::default()
    };
    Report {
        jobs: (epoch > 0).then_some(status).into_iter().collect(),
        ..worker(edge, rule)
    }
}

#[test]
fn a_watched_pull_outlasts_a_pause_of_a_follower_or_of_the_leader() {
    let published = BTreeSet::from([STREAM.to_owned()]);
    let pulling = report("a", Kind::Pull, 5);
    let watching = Report {
        demand: [(STREAM.to_owned(), Via::default())].into(),
        ..report("b", Kind::Pull, 0)
    };
    // The origin wakes up, hears the worker and then the viewers' edge. It leads from one of these steps on.
    for leads_from in 0..5 {
        let (mut scheduler, zero) = (Scheduler::default(), Instant::now());
        let steps: [(_, &[_]); 5] = [
            (0, &[&pulling, &watching]),
            (20, &[]),
            (21, &[&pulling]),
            (22, &[&watching]),
            (23, &[&pulling, &watching]),
        ];
        for (step, (seconds, reports)) in steps.into_iter().enumerate() {
            let now = zero + seconds * SECOND;
            for report in reports {
                scheduler.handle_report((*report).clone(), now);
            }
            scheduler.set_lead(step >= leads_from, now);
            scheduler.schedule(&published, now);
            if step >= leads_from || step >= 3 {
                assert_eq!(offered(&scheduler, "a"), [STREAM], "{leads_from} {step}");
            }
        }
    }
}

#[test]
fn a_push_stays_with_a_silent_worker_while_the_edge_of_its_publisher_is_silent_too() {
    let published = BTreeSet::from([STREAM.to_owned()]);
    for (publisher, moves_after) in [("b", 3), ("a", 13)] {
        let (mut scheduler, zero) = (Scheduler::default(), Instant::now());
        scheduler.set_publishers([(STREAM.to_owned(), publisher.to_owned())].into());
        scheduler.handle_report(report("a", Kind::Push, 5), zero);
        for seconds in 0..20 {
            let now = zero + seconds * SECOND;
            scheduler.handle_report(report("b", Kind::Push, 0), now);
            scheduler.schedule(&published, now);
            let has_moved = !offered(&scheduler, "b").is_empty();
            assert_eq!(has_moved, seconds >= moves_after, "{publisher} {seconds}");
            assert_eq!(scheduler.plan("a", 1).keeps_jobs, seconds >= 3);
        }
    }
}

#[test]
fn any_origin_names_a_successor_that_answers() {
    let (mut scheduler, now) = (Scheduler::default(), Instant::now());
    scheduler.handle_report(report("a", Kind::Push, 5), now);
    scheduler.handle_report(report("b", Kind::Push, 9), now);
    scheduler.schedule(&BTreeSet::new(), now);
    assert_eq!(scheduler.successors(), [("a", vec![(id(), 9)])].into());
    scheduler.handle_report(report("a", Kind::Push, 5), now + 4 * SECOND);
    scheduler.schedule(&BTreeSet::new(), now + 4 * SECOND);
    assert!(scheduler.successors().is_empty());
}
