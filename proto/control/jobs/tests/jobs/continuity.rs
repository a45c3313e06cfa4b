//! Running jobs continue, whatever a scheduler has missed.
#![allow(
    clippy::disallowed_methods,
    reason = "a test needs one instant to count from"
)]

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use selvage_jobs::via::Via;
use selvage_jobs::wire::{JobId, Report, State, Status};
use selvage_jobs::{Definition, Kind, Scheduler};

use crate::machines::{offered, worker};

const SECOND: Duration = Duration::from_secs(1);
const STREAM: &str = "live/a";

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
