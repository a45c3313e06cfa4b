//! Jobs that fail, stand and lag.

use selvage_problems::Subject;
use selvage_problems::job::{Activity, Progress, Watch};

use crate::bench::{Bench, PROMISED};

struct Job {
    bench: Bench,
    watch: Watch,
    progress: Progress<'static>,
}

type Step = fn(&mut Progress<'static>);

fn works(it: &mut Progress<'_>) {
    (it.activity, it.is_behind, it.bytes) = (Activity::Running, false, it.bytes + 1_000);
}

fn fails(it: &mut Progress<'_>) {
    (it.activity, it.failures, it.error) = (Activity::BackingOff, it.failures + 1, "Refused.");
}

impl Job {
    fn running() -> Self {
        let mut job = Self {
            bench: Bench::new(),
            watch: Watch::default(),
            progress: Progress::default(),
        };
        assert_eq!(job.run(30, works), "");
        job
    }

    /// `step` changes the progress before each inspection.
    fn run(&mut self, seconds: u64, step: Step) -> String {
        self.bench.run(seconds, |inspection| {
            step(&mut self.progress);
            let subject = || Subject::job("youtube", "live/a");
            self.watch.inspect(&self.progress, &subject, inspection);
        })
    }
}

#[test]
fn each_failure_begins_one_problem_which_ends_after_the_repair() {
    let failures: [(Step, _); 6] = [
        (fails, "job_failed"),
        (
            |it| {
                fails(it);
                it.is_destination_busy = true;
            },
            "destination_busy",
        ),
        (|it| it.activity = Activity::Connecting, "job_stalled"),
        (|it| it.activity = Activity::AwaitingLease, "job_stalled"),
        (|it| it.is_behind = true, "job_stalled"),
        (
            |it| (it.is_behind, it.bytes) = (true, it.bytes + 1),
            "job_lagging",
        ),
    ];
    for (failure, code) in failures {
        let mut job = Job::running();
        assert_eq!(job.run(PROMISED, failure), format!("+{code}"));
        assert_eq!(job.run(600, failure), "");
        assert_eq!(job.run(PROMISED, works), format!("-{code}"));
    }
}

#[test]
fn one_lost_connection_is_no_problem_but_one_in_each_few_seconds_is() {
    let mut job = Job::running();
    for _ in 0..10 {
        assert_eq!(job.run(1, fails) + &job.run(60, works), "");
    }
    let flapping: String = (0..20)
        .map(|_| job.run(1, fails) + &job.run(4, works))
        .collect();
    assert_eq!(
        (flapping, job.bench.cause()),
        ("+job_failed".into(), "Refused.".into())
    );
}

#[test]
fn a_job_without_input_is_not_to_blame() {
    let waits: [Step; 3] = [
        |_| {},
        |it| it.activity = Activity::Idle,
        |it| (it.activity, it.may_wait) = (Activity::Connecting, true),
    ];
    for wait in waits {
        assert_eq!(Job::running().run(3_600, wait), "");
    }
}

#[test]
fn a_destination_that_has_missed_frames_lags_for_a_while() {
    let mut job = Job::running();
    job.progress.skips += 1;
    assert_eq!(job.run(60, works), "", "the stream had a gap");
    job.run(1, |it| it.is_behind = true);
    job.progress.skips += 1;
    assert_eq!(job.run(60, works), "+job_lagging -job_lagging");
}

#[test]
fn a_source_that_hangs_after_each_connection_and_one_that_drops_often_are_one_problem() {
    let mut job = Job::running();
    job.progress.has_timed_out = true;
    let hangs: String = (0..20)
        .map(|_| job.run(1, fails) + &job.run(1, works) + &job.run(10, |_| {}))
        .collect();
    assert_eq!(hangs, "+job_failed");

    let mut job = Job::running();
    let drops: String = (0..20)
        .map(|_| job.run(1, fails) + &job.run(11, works))
        .collect();
    assert_eq!(drops + &job.run(80, works), "+job_failed-job_failed");
}

#[test]
fn a_fallback_and_a_name_that_a_viewer_has_invented_are_only_warnings() {
    let mut job = Job::running();
    job.progress.is_on_fallback = true;
    assert_eq!(job.run(PROMISED, works), "+on_fallback");
    let mut job = Job::running();
    (job.progress.is_unproven, job.progress.bytes) = (true, 0);
    assert_eq!(job.run(PROMISED, fails), "+demand_unmet");
}

#[test]
fn an_srt_listener_reports_its_lost_encoder_and_a_wrong_passphrase() {
    let (mut job, listens): (_, Step) = (Job::running(), |it| it.activity = Activity::Listening);
    assert_eq!(job.run(PROMISED, listens), "+publisher_lost");
    job.progress.wrong_passphrases += 1;
    job.run(PROMISED, listens);
    assert!(job.bench.cause().contains("passphrases"));
    assert_eq!(job.run(PROMISED, works), "-wrong_passphrase");
    assert_eq!(job.run(600, listens), "+publisher_lost -publisher_lost");
}
