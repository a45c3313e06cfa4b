//! Exchanges with groups: their rules, their roles, and their handover.
#![allow(
    clippy::disallowed_methods,
    reason = "a test needs one instant to count from"
)]

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use model::{StreamKey, VhostName};
use selvage_jobs::wire::Role::{Reserve, Standby, Worker};
use selvage_jobs::wire::{JobId, Report, Role, State, Status};
use selvage_jobs::{Definition, Kind, Rule, Scheduler};

const SECOND: Duration = Duration::from_secs(1);

fn rule(group: &str, direction: &str, name: &str) -> Rule {
    let stream = StreamKey::at_path(VhostName::default_vhost(), "live/a").unwrap();
    Rule::exchange(&stream, group, direction, name)
}

/// The report of an edge that has the exchange and takes no other jobs.
fn configured(edge: &str) -> Report {
    Report {
        edge: edge.to_owned(),
        exchanges: [("x".to_owned(), "live/a".to_owned())].into(),
        ..Report::default()
    }
}

/// The same, after the edge was offered the exchange.
fn offered(edge: &str, role: Role, epoch: u64, state: State) -> Report {
    let id = JobId {
        rule: "x".to_owned(),
        stream: "live/a".to_owned(),
    };
    Report {
        jobs: vec![Status {
            id,
            role,
            epoch,
            state,
            ..Status::default()
        }],
        ..configured(edge)
    }
}

/// `c` runs the exchange, and `b` stands by.
fn settled() -> [Report; 3] {
    [
        offered("a", Reserve, 0, State::Idle),
        offered("b", Standby, 0, State::Idle),
        offered("c", Worker, 5, State::Running),
    ]
}

/// The roles of the edges `a`, `b` and `c` after these reports.
fn roles(scheduler: &mut Scheduler, reports: &[Report], now: Instant) -> [Option<Role>; 3] {
    for report in reports {
        scheduler.handle_report(Report::decode(&report.encode()).unwrap(), now);
    }
    scheduler.schedule(&BTreeSet::new(), now);
    ["a", "b", "c"].map(|edge| scheduler.plan(edge, 1).offers.first().map(|it| it.role))
}

#[test]
fn an_exchange_goes_only_to_edges_that_have_it_even_if_they_are_no_workers() {
    let worker = Report {
        edge: "a".to_owned(),
        is_worker: true,
        ..Report::default()
    };
    let (mut scheduler, now) = (Scheduler::default(), Instant::now());
    let reports = [worker, configured("b"), configured("c")];
    assert_eq!(
        roles(&mut scheduler, &reports, now),
        [None, Some(Worker), Some(Standby)]
    );
    assert_eq!(scheduler.rules()[0].kind, Kind::Exchange);
    assert!(scheduler.is_configured("x"));
    assert_eq!(scheduler.list()[0].worker, Ok("b"));

    let draining = ["b", "c"].map(|edge| Report {
        is_draining: true,
        ..configured(edge)
    });
    assert_eq!(roles(&mut scheduler, &draining, now)[0], None);
    assert!(scheduler.list()[0].worker.unwrap_err().contains("drains"));
}

#[test]
fn a_new_leader_adopts_the_roles_and_the_standby_follows_a_lost_worker() {
    let (mut scheduler, now) = (Scheduler::default(), Instant::now());
    // As a follower, this origin has made a choice that no edge obeyed.
    roles(&mut scheduler, &["a", "b", "c"].map(configured), now);
    assert_eq!(
        roles(&mut scheduler, &settled(), now),
        [Reserve, Standby, Worker].map(Some)
    );
    assert_eq!(scheduler.list()[0].status.unwrap().epoch, 5);
    scheduler.handle_gone("c");
    assert_eq!(
        roles(&mut scheduler, &[], now),
        [Some(Standby), Some(Worker), None]
    );
}

#[test]
fn silent_edges_keep_their_roles_and_a_worker_that_returns_with_its_lease_stays() {
    let (mut scheduler, zero) = (Scheduler::default(), Instant::now());
    let before = roles(&mut scheduler, &settled(), zero);
    let now = zero + 4 * SECOND;
    assert_eq!(roles(&mut scheduler, &[], now), before);
    assert_eq!(
        roles(&mut scheduler, &settled()[..2], now),
        [Standby, Worker, Worker].map(Some)
    );
    assert_eq!(roles(&mut scheduler, &settled(), now), before);
}

#[test]
fn late_reports_do_not_make_the_standby_alternate() {
    let (mut scheduler, now) = (Scheduler::default(), Instant::now());
    let swapped =
        [("a", Standby), ("b", Reserve)].map(|(edge, role)| offered(edge, role, 0, State::Idle));
    roles(&mut scheduler, &settled(), now);
    let adopted = roles(&mut scheduler, &swapped, now);
    assert_eq!(adopted, [Standby, Reserve, Worker].map(Some));
    assert_eq!(roles(&mut scheduler, &settled(), now + SECOND), adopted);
}

#[test]
fn other_edges_try_an_exchange_while_its_worker_backs_off() {
    let (mut scheduler, now) = (Scheduler::default(), Instant::now());
    roles(&mut scheduler, &settled(), now);
    let failed = |edge| [offered(edge, Worker, 0, State::Waiting)];
    assert_eq!(
        roles(&mut scheduler, &failed("c"), now),
        [Standby, Worker, Reserve].map(Some)
    );
    assert_eq!(roles(&mut scheduler, &failed("b"), now)[0], Some(Worker));
}

#[test]
fn edges_that_all_act_as_workers_are_reduced_to_the_one_with_the_lease() {
    let (mut scheduler, now) = (Scheduler::default(), Instant::now());
    let reports = [("a", 0), ("b", 0), ("c", 9)]
        .map(|(edge, epoch)| offered(edge, Worker, epoch, State::Idle));
    assert_eq!(
        roles(&mut scheduler, &reports, now),
        [Standby, Reserve, Worker].map(Some)
    );
}

#[test]
fn exchanges_of_one_stream_and_group_have_their_own_names_and_one_lease() {
    let rules = [
        rule("hall", "into-group", "a"),
        rule("hall", "into-group", "b"),
        rule("hall", "from-group", "a"),
        rule("yard", "into-group", "a"),
    ];
    let names: BTreeSet<_> = rules.iter().map(|it| &it.about.name).collect();
    assert_eq!(names.len(), rules.len());
    assert_eq!(
        rules.map(|it| it.about.lease("live/a")),
        ["group hall", "group hall", "group hall", "group yard"]
    );
}

#[test]
fn no_definition_makes_an_exchange() {
    let definition = Definition {
        urls: vec!["rtmp://a/b/c".into()],
        ..rule("hall", "into-group", "a").definition
    };
    assert_eq!(Rule::new(definition).unwrap_err().field, "kind");
}
