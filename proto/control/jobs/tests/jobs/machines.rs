//! The scheduler.
#![allow(
    clippy::disallowed_methods,
    reason = "a test needs one instant to count from"
)]

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use selvage_jobs::ladder::Renditions;
use selvage_jobs::via::Via;
use selvage_jobs::wire::{JobId, Report, Status};
use selvage_jobs::{Definition, Kind, Rule, Scheduler};

const SECOND: Duration = Duration::from_secs(1);

pub(crate) fn worker(edge: &str, definition: Definition) -> Report {
    let about = Rule::new(Definition {
        name: "r".to_owned(),
        ..definition
    })
    .unwrap()
    .about;
    Report {
        edge: edge.to_owned(),
        is_worker: true,
        transcodes: 1,
        rules: [("r".to_owned(), about)].into(),
        ..Report::default()
    }
}

pub(crate) fn offered(scheduler: &Scheduler, edge: &str) -> Vec<String> {
    scheduler
        .plan(edge, 1)
        .offers
        .into_iter()
        .map(|it| it.id.stream)
        .collect()
}

#[test]
fn a_new_leader_adopts_a_job_and_a_silent_worker_that_returns_keeps_it() {
    let pull = Definition {
        kind: Kind::Pull,
        streams: "live/a".to_owned(),
        urls: vec!["rtmp://a/b/c".into()],
        ..Definition::default()
    };
    let (mut scheduler, now) = (Scheduler::default(), Instant::now());
    let id = JobId {
        rule: "r".to_owned(),
        stream: "live/a".to_owned(),
    };
    let running = Report {
        jobs: vec![Status {
            id,
            epoch: 5,
            ..Status::default()
        }],
        ..worker("b", pull.clone())
    };
    for (seconds, is_heard, counts) in [(0, true, [0, 1]), (4, false, [1, 1]), (5, true, [0, 1])] {
        let now = now + seconds * SECOND;
        scheduler.handle_report(worker("a", pull.clone()), now);
        if is_heard {
            scheduler.handle_report(running.clone(), now);
        }
        scheduler.schedule(&BTreeSet::new(), now);
        assert_eq!(
            ["a", "b"].map(|edge| offered(&scheduler, edge).len()),
            counts,
            "after {seconds} s"
        );
    }
}

#[test]
fn a_push_stays_at_a_draining_worker_only_while_it_runs() {
    use selvage_jobs::wire::State;

    let push = Definition {
        streams: "live/a".to_owned(),
        urls: vec!["rtmp://a/b/c".into()],
        ..Definition::default()
    };
    let (mut scheduler, now) = (Scheduler::default(), Instant::now());
    for (state, counts) in [(State::Running, [0, 1]), (State::Waiting, [1, 0])] {
        let id = JobId {
            rule: "r".to_owned(),
            stream: "live/a".to_owned(),
        };
        let draining = Report {
            is_worker: false,
            is_draining: true,
            jobs: vec![Status {
                id,
                state,
                epoch: 5,
                ..Status::default()
            }],
            ..worker("b", push.clone())
        };
        scheduler.handle_report(worker("a", push.clone()), now);
        scheduler.handle_report(draining, now);
        scheduler.schedule(&["live/a".to_owned()].into(), now);
        assert_eq!(["a", "b"].map(|it| offered(&scheduler, it).len()), counts);
    }
}

#[test]
fn a_paused_push_is_offered_to_nobody_even_if_a_worker_still_runs_it() {
    let push = Rule::new(Definition {
        name: "r".to_owned(),
        streams: "live/a".to_owned(),
        urls: vec!["rtmp://a/b/c".into()],
        ..Definition::default()
    });
    let id = JobId {
        rule: "r".to_owned(),
        stream: "live/a".to_owned(),
    };
    let running = Report {
        edge: "a".to_owned(),
        is_worker: true,
        hosts: vec!["*".to_owned()],
        jobs: vec![Status {
            id,
            epoch: 5,
            ..Status::default()
        }],
        ..Report::default()
    };
    let (mut scheduler, now) = (Scheduler::default(), Instant::now());
    scheduler.set_stored([push.unwrap()]);
    scheduler.handle_report(running, now);
    for (paused, offers) in [(Some("r".to_owned()), 0), (None, 1)] {
        scheduler.set_paused(paused);
        scheduler.schedule(&["live/a".to_owned()].into(), now);
        assert_eq!(offered(&scheduler, "a").len(), offers);
    }
}

#[test]
fn late_reports_do_not_make_a_push_to_one_url_alternate_between_streams() {
    let push = Definition {
        streams: "live".to_owned(),
        urls: vec!["rtmp://a/b/c".into()],
        ..Definition::default()
    };
    let published = ["live/1", "live/2"].map(str::to_owned).into();
    let (mut scheduler, zero) = (Scheduler::default(), Instant::now());
    // A report that persists is adopted after all, since another origin may lead.
    for (seconds, reported, chosen) in [
        (0, "live/1", "live/1"),
        (1, "live/2", "live/2"),
        (2, "live/1", "live/2"),
        (5, "live/1", "live/1"),
    ] {
        let id = JobId {
            rule: "r".to_owned(),
            stream: reported.to_owned(),
        };
        let report = Report {
            jobs: vec![Status {
                id,
                ..Status::default()
            }],
            ..worker("a", push.clone())
        };
        scheduler.handle_report(report, zero + seconds * SECOND);
        scheduler.schedule(&published, zero + seconds * SECOND);
        assert_eq!(offered(&scheduler, "a"), [chosen], "after {seconds} s");
    }
}

#[test]
fn transcodes_are_spread_and_those_beyond_the_limit_are_not_listed_as_variants() {
    let renditions = Renditions {
        default_ladder: true,
        ..Renditions::default()
    };
    let rule = Definition {
        kind: Kind::Renditions,
        streams: "live".to_owned(),
        renditions,
        ..Definition::default()
    };
    let (mut scheduler, now) = (Scheduler::default(), Instant::now());
    for edge in ["a", "b"] {
        scheduler.handle_report(worker(edge, rule.clone()), now);
    }
    scheduler.schedule(
        &["live/1", "live/2", "live/3", "other/4"]
            .map(str::to_owned)
            .into(),
        now,
    );
    assert_eq!(
        ["a", "b"].map(|edge| offered(&scheduler, edge)),
        [["live/1"], ["live/2"]]
    );
    assert_eq!(
        scheduler.plan("a", 1).unserved,
        ["live/3".to_owned()].into()
    );
    assert!(
        scheduler.list()[2]
            .worker
            .unwrap_err()
            .contains("jobs.transcodes")
    );
}

#[test]
fn a_job_finds_itself_among_the_newest_hops() {
    let pass = |via: Via, cluster| Via::parse(&via.flash_ver("LNX 9,0,124,2", cluster, "r"));
    let via = (1..=20).fold(Via::default(), pass);
    assert!(via.has(20, "r") && via.has(9, "r") && !via.has(8, "r") && !via.has(20, "other"));
}
