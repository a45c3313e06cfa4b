//! The course of one cell: start, fault, recovery, end. The checks of each [`Phase`] run in between.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use selvage_cluster_tests::lab::field::{Field, Post};
use selvage_cluster_tests::lab::{Cadence, SOON, http, instances, origins, stays, until_costly};
use selvage_cluster_tests::target::target_dir;

use super::checks::{Evidence, GUARANTEES, Phase};
use super::faults::{Cell, EDGES, LEADER};
use super::pushes::Destination;
use super::workload::{STREAMS, Workload};

/// The checks of [`Phase::Fault`] begin this long before the planned end of the fault.
const PROBING: Duration = Duration::from_secs(3);

/// The interval of checks that have not passed yet. Some of them download recordings.
const CHECK_EVERY: Duration = Duration::from_millis(400);

/// The result for one guarantee in one cell.
#[derive(Clone)]
pub(super) enum Outcome {
    Holds,
    Broken(String),
    NotApplicable,
}

/// A field that keeps its logs if the cell fails.
struct Logged {
    field: Field,
    folder: PathBuf,
    has_passed: bool,
}

impl Drop for Logged {
    fn drop(&mut self) {
        if !self.has_passed {
            self.field.keep(&self.folder);
        }
    }
}

/// Returns the outcome for each of [`GUARANTEES`].
pub(super) fn run(cell: &Cell, seed: u64) -> Vec<Outcome> {
    let fault = cell.fault;
    let apps = tempfile::tempdir().unwrap();
    instances::write_app(apps.path());
    let mut logged = Logged {
        field: Field::prepare(3, 2, seed),
        folder: target_dir()
            .join("guarantees")
            .join(cell.name.replace(' ', "-")),
        has_passed: false,
    };
    let field = &mut logged.field;
    for origin in &mut field.origins {
        origin.set("apps.folder", apps.path().to_str().unwrap());
    }
    let destination = Destination::start(field);
    let push = destination.rules(STREAMS.into_iter().map(|(name, _)| name));
    for edge in &mut field.edges {
        edge.configure(&format!("[[access.allow]]\nmay = ['delete']\n{push}"));
        // A fault lasts longer on a slow machine.
        edge.set("publish.keep", "10m");
        edge.set("play.interrupted", "10m");
    }
    let disk = fault.prepare(field);
    let mut folders: Vec<PathBuf> = field.origins.iter().map(Post::data).collect();
    folders.extend(disk.iter().map(|disk| disk.path().to_owned()));
    field.launch();
    settle(field);
    let workload = Workload::start(field, &folders, seed);
    let pushes = STREAMS.map(|(name, _)| destination.watch(field, name));

    fault.begin(field, disk.as_ref());
    let began = Instant::now();
    let mut evidence = Evidence {
        fault,
        workload,
        pushes: pushes.into(),
        folders,
        metrics: field.edges.iter().map(|it| it.http).collect(),
        during: began..began,
        since: began,
    };
    let mut outcomes = vec![Outcome::NotApplicable; GUARANTEES.len()];
    evidence.workload.use_recordings();
    hold(field, began + cell.lasts - PROBING);
    evidence.workload.contest(1);
    check(Phase::Fault, &mut evidence, &mut outcomes);
    hold(field, began + cell.lasts);
    evidence.during.end = Instant::now();
    fault.end(field, disk.as_ref());

    field.until_ready().unwrap();
    if fault.kills(EDGES[0]) {
        evidence.workload.reconnect();
    }
    check(Phase::Recovered, &mut evidence, &mut outcomes);
    evidence.workload.contest(0);
    evidence.workload.change_edges();
    check(Phase::Returned, &mut evidence, &mut outcomes);
    let history = evidence.workload.finish();
    check(Phase::Finished, &mut evidence, &mut outcomes);
    hold(field, Instant::now());
    logged.has_passed = !outcomes.iter().any(|it| matches!(it, Outcome::Broken(_)));
    if !logged.has_passed {
        std::fs::create_dir_all(&logged.folder).unwrap();
        history.write(&logged.folder.join("objects.jsonl")).unwrap();
    }
    outcomes
}

/// Makes [`LEADER`] the leader, and waits until the edges can place streams at all origins.
fn settle(field: &Field) {
    until_costly("the first origin is the leader", SOON, || {
        origins::command(field.origins[0].addr, &["transfer", LEADER]);
        (field.leader() == Some(0)).then_some(())
    });
    until_costly("every edge reaches every origin", SOON, || {
        let reached = |http| http::metric(http, "selvage_origins_reachable");
        let mut edges = field.edges.iter();
        edges.all(|it| reached(it.http) == Some(3)).then_some(())
    });
}

/// Lets the cluster run until `end`. No node may exit.
fn hold(field: &mut Field, end: Instant) {
    let period = end.saturating_duration_since(Instant::now());
    stays("every node runs", period, || {
        let ended = field.posts().find_map(Post::ended_by_itself);
        ended.inspect(|how| println!("{how}")).is_none()
    });
}

/// Repeats each check of a phase until it passes. A check that has not passed after [`SOON`] breaks its guarantee.
fn check(phase: Phase, evidence: &mut Evidence, outcomes: &mut [Outcome]) {
    evidence.since = Instant::now();
    let mut open = Vec::new();
    for (number, guarantee) in GUARANTEES.iter().enumerate() {
        let checks = guarantee.checks.iter();
        let checks = checks.filter(|it| it.phase == phase && (it.applies)(evidence.fault));
        open.extend(checks.map(|check| (number, check)));
    }
    let mut cadence = Cadence::every(CHECK_EVERY);
    while !open.is_empty() {
        cadence.tick();
        let is_last = evidence.since.elapsed() > SOON;
        open.retain(|(number, check)| {
            let outcome = match (check.run)(evidence) {
                Ok(()) => Outcome::Holds,
                Err(why) if is_last => Outcome::Broken(format!("{phase:?}: {why}")),
                Err(_) => return true,
            };
            if !matches!(outcomes[*number], Outcome::Broken(_)) {
                outcomes[*number] = outcome;
            }
            false
        });
    }
}
